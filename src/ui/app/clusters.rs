//! Opens, switches and merges clusters, and informs each about the others.

use skep_cluster::{EntryLevel, grant::ClusterNo};
use skep_session::observer::ClusterHealth;
use skep_triage::Severity;

use crate::{
    app::App,
    state::{
        cluster::Cluster,
        effect::Effect,
        other_clusters::{AvailableCluster, OtherClusterAlert, Request},
    },
};

/// Shortens an endpoint to its host or socket path, such as `10.0.0.1`, for use as a name.
pub(crate) fn short_endpoint(endpoint: &str) -> String {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    if endpoint.starts_with("unix://") {
        return rest.to_owned();
    }
    let host = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    host.split('/').next().unwrap_or(host).to_owned()
}

impl App {
    pub(crate) fn handle_requests(&mut self) {
        for request in std::mem::take(&mut self.clusters[self.current].requests) {
            match request {
                Request::Open(no, subject) => {
                    self.open_cluster(no);
                    self.switch(no.0);
                    if let Some(subject) = subject {
                        self.workspace(no.0).jump_to(&subject);
                    }
                }
                Request::Probe => {
                    let clusters = &self.clusters;
                    let available = clusters[self.current].others.available_clusters.iter();
                    let closed = |no: &ClusterNo| clusters.get(no.0).is_some_and(|c| !c.is_open);
                    let to_probe: Vec<ClusterNo> =
                        available.filter_map(|entry| entry.cluster_no).filter(closed).collect();
                    self.clusters[self.current]
                        .effects
                        .extend(to_probe.into_iter().map(Effect::Probe));
                }
                Request::SwitchTo(name) => {
                    let found = self
                        .open_clusters()
                        .find(|cluster| cluster.settings.name == name)
                        .map(|cluster| cluster.no.0);
                    if let Some(no) = found {
                        self.switch(no);
                    }
                }
                Request::Cycle(offset) => {
                    let open: Vec<usize> =
                        self.open_clusters().map(|cluster| cluster.no.0).collect();
                    let position = open.iter().position(|no| *no == self.current).unwrap_or(0);
                    if open.len() > 1 {
                        let next =
                            (position as isize + offset).rem_euclid(open.len() as isize) as usize;
                        self.switch(open[next]);
                    } else {
                        self.clusters[self.current].show_toast(
                            "Only one cluster is open. Add more with -H, -c or the config file.",
                        );
                    }
                }
                Request::HelpUsed => {
                    if let Some(path) =
                        self.help_marker.clone().filter(|_| self.cluster().settings.show_help_hint)
                    {
                        let text = String::new();
                        let success_message = String::new();
                        let write = Effect::Write { path, text, create_new: true, success_message };
                        self.clusters[self.current].effects.push(write);
                    }
                    for cluster in &mut self.clusters {
                        cluster.settings.show_help_hint = false;
                    }
                }
                Request::Theme(theme) => {
                    for cluster in &mut self.clusters {
                        cluster.settings.appearance.theme = theme.clone();
                    }
                }
            }
        }
    }

    /// Opens a cluster after startup. Does nothing if it is already open.
    fn open_cluster(&mut self, no: ClusterNo) {
        let Some(cluster) = self.clusters.get_mut(no.0).filter(|c| !c.is_open) else { return };
        cluster.is_open = true;
        cluster.effects.push(Effect::Open(no));
        self.sync_cluster_list();
    }

    /// Applies `change` to every entry in each cluster's list of available clusters.
    pub(crate) fn update_available_clusters(&mut self, change: impl Fn(&mut AvailableCluster)) {
        for cluster in &mut self.clusters {
            cluster.others.available_clusters.iter_mut().for_each(&change);
        }
        self.dirty = true;
    }

    /// Selects and displays the cluster at index `to`.
    fn switch(&mut self, to: usize) {
        for no in [self.current, to] {
            self.clusters[no].set_now(self.now);
            self.clusters[no].needs_refresh = true;
        }
        self.current = to;
        self.multi_cluster.active = None;
        self.dirty = true;
    }

    /// Applies the protections of the configured cluster `name`, which is the same Swarm as `no`.
    pub(crate) fn protect(&mut self, no: ClusterNo, name: &str, read_only: bool, production: bool) {
        let Some(cluster) = self.clusters.get_mut(no.0) else { return };
        if read_only {
            cluster.settings.drop_grants();
        }
        if production {
            cluster.settings.mark_as_production();
        }

        let mark = if read_only { "read-only" } else { "production" };
        let message = format!("the config file marks this cluster ({name}) as {mark}");
        cluster.model.observer.record_note(cluster.now(), message, EntryLevel::Note);
        self.sync_cluster_list();
        self.dirty = true;
    }

    /// Merges `source` into `target` after both turn out to be the same Swarm.
    pub(crate) fn merge(&mut self, source: ClusterNo, target: ClusterNo, read_only: bool) {
        let count = self.clusters.len();
        if source.0 >= count || target.0 >= count {
            return;
        }

        self.clusters[source.0].is_open = false;
        let mut other = self.clusters[source.0].settings.clone();
        if read_only {
            other.drop_grants();
        }
        // Manually opening a second endpoint of an open cluster must not rename it.
        let available = &self.clusters[target.0].others.available_clusters;
        other.has_custom_name &= available.iter().all(|entry| entry.cluster_no != Some(source));

        let cluster = &mut self.clusters[target.0];
        let message = format!("merged with '{}', which is the same Swarm", other.name);
        cluster.model.observer.record_note(cluster.now(), message, EntryLevel::Note);
        cluster.settings.merge(other);
        self.update_available_clusters(|entry| {
            if entry.cluster_no == Some(source) {
                entry.cluster_no = Some(target);
            }
        });

        if self.current == source.0 {
            let overlay = self.multi_cluster.active;
            self.switch(target.0);
            self.multi_cluster.active = overlay;
        }
        self.sync_cluster_list();
        self.dirty = true;
    }

    /// Gives every cluster the current list of open clusters and their names.
    pub(crate) fn sync_cluster_list(&mut self) {
        let names: Vec<String> =
            self.open_clusters().map(|cluster| cluster.settings.name.clone()).collect();
        let open: Vec<ClusterNo> = self.open_clusters().map(|cluster| cluster.no).collect();
        for cluster in &mut self.clusters {
            cluster.others.open.clone_from(&open);
            cluster.others.names.clone_from(&names);
        }
    }

    /// Records whether other clusters have unfinished actions, for the quit confirmation.
    pub(crate) fn update_other_clusters(&mut self) {
        let (busy, failed_stack) = {
            let mut others = self.open_clusters().filter(|cluster| cluster.no.0 != self.current);
            let busy = others.clone().any(Cluster::is_busy);
            let failed = others.find_map(|cluster| cluster.operations.failed_stack());
            (busy, failed.map(str::to_owned))
        };
        let has_running_job = self.open_clusters().any(|other| other.operations.has_running_job());
        let forwards = self.open_clusters().map(|cluster| cluster.forwards.len()).sum();
        let others = &mut self.clusters[self.current].others;
        others.has_running_job = has_running_job;
        others.forwards = forwards;
        others.busy = busy;
        others.failed_stack = failed_stack;
    }

    /// Updates the header's summary of problems in other clusters.
    pub(crate) fn update_other_cluster_alert(&mut self) {
        let has_problems = |cluster: &&Cluster| {
            cluster.observer().health() == ClusterHealth::Lost
                || cluster.active_problems().next().is_some()
                || cluster.model.live().unavailable().has_read_errors()
        };
        let others: Vec<_> = self
            .open_clusters()
            .filter(|cluster| cluster.no.0 != self.current)
            .filter(has_problems)
            .collect();

        let rank = |cluster: &Cluster| {
            let urgency = cluster.active_problems().map(|p| p.urgency().0).min();
            (cluster.observer().health() != ClusterHealth::Lost, urgency.is_none(), urgency)
        };
        let others =
            others.iter().min_by_key(|cluster| rank(cluster)).map(|cluster| OtherClusterAlert {
                name: cluster.settings.name.clone(),
                critical: cluster.observer().health() == ClusterHealth::Lost
                    || cluster.active_problems().any(|p| p.severity == Severity::Critical),
                more: others.len() - 1,
            });

        let cluster = &mut self.clusters[self.current];
        if cluster.others.worst != others {
            cluster.others.worst = others;
            self.dirty = true;
        }
    }
}
