//! Handles app-level requests, such as opening, switching and merging clusters.

use crate::{
    cluster::EntryLevel,
    grant::ClusterNo,
    triage::Severity,
    ui::app::{
        App, AvailableCluster, Effect,
        cluster::Cluster,
        settings::{OtherClusterAlert, Request},
    },
    watcher::ClusterHealth,
};

impl App {
    pub(in crate::ui) fn handle_requests(&mut self) {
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
                    if let Some(path) = self.help_marker.take() {
                        let (text, success_message) = (String::new(), String::new());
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
    pub(in crate::ui) fn update_available_clusters(
        &mut self,
        change: impl Fn(&mut AvailableCluster),
    ) {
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

    /// Merges `source` into `target` after both turn out to be the same Swarm.
    pub(in crate::ui) fn merge(&mut self, source: ClusterNo, target: ClusterNo, read_only: bool) {
        let count = self.clusters.len();
        if source.0 >= count || target.0 >= count {
            return;
        }
        self.clusters[source.0].is_open = false;
        let mut other = self.clusters[source.0].settings.clone();
        if read_only {
            other.grant = None;
            other.shell = None;
        }
        // Manually opening a second endpoint of an open cluster must not rename it.
        let available = &self.clusters[target.0].others.available_clusters;
        other.has_custom_name &= available.iter().all(|entry| entry.cluster_no != Some(source));
        let cluster = &mut self.clusters[target.0];
        let message = format!("merged with '{}', which is the same Swarm", other.name);
        cluster.model.watcher.record_note(cluster.now(), message, EntryLevel::Note);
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
    pub(in crate::ui) fn sync_cluster_list(&mut self) {
        let names: Vec<String> =
            self.open_clusters().map(|cluster| cluster.settings.name.clone()).collect();
        let open: Vec<ClusterNo> = self.open_clusters().map(|cluster| cluster.no).collect();
        for cluster in &mut self.clusters {
            cluster.others.open.clone_from(&open);
            cluster.others.names.clone_from(&names);
        }
    }

    /// Updates the header's summary of problems in other clusters.
    pub(in crate::ui) fn update_other_cluster_alert(&mut self) {
        let has_problems = |cluster: &&Cluster| {
            cluster.watcher().health() == ClusterHealth::Lost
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
            (cluster.watcher().health() != ClusterHealth::Lost, urgency.is_none(), urgency)
        };
        let others =
            others.iter().min_by_key(|cluster| rank(cluster)).map(|cluster| OtherClusterAlert {
                name: cluster.settings.name.clone(),
                critical: cluster.watcher().health() == ClusterHealth::Lost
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
