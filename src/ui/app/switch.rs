//! Handles app-level requests, such as opening, switching and merging clusters.

use crate::{
    grant::ClusterNo,
    triage::Severity,
    ui::app::{
        App, Effect, Openable,
        cluster::Cluster,
        link::ClusterHealth,
        settings::{Elsewhere, Request},
    },
};

impl App {
    pub(in crate::ui) fn answer_requests(&mut self) {
        for request in std::mem::take(&mut self.clusters[self.current].requests) {
            match request {
                Request::Open(no, subject) => {
                    self.open_later(no);
                    self.switch(no.0);
                    if let Some(subject) = subject {
                        self.workspace(no.0).jump_to(&subject);
                    }
                }
                Request::Greet => {
                    let clusters = &self.clusters;
                    let all = clusters[self.current].others.openable.iter();
                    let closed = |no: &ClusterNo| clusters.get(no.0).is_some_and(|c| !c.is_open);
                    let asked: Vec<ClusterNo> =
                        all.filter_map(|one| one.no).filter(closed).collect();
                    self.clusters[self.current]
                        .effects
                        .extend(asked.into_iter().map(Effect::Greet));
                }
                Request::Named(name) => {
                    let found = self.open().find(|b| b.settings.name == name).map(|b| b.no.0);
                    if let Some(no) = found {
                        self.switch(no);
                    }
                }
                Request::Turn(by) => {
                    let open: Vec<usize> = self.open().map(|b| b.no.0).collect();
                    let at = open.iter().position(|no| *no == self.current).unwrap_or(0);
                    if open.len() > 1 {
                        let next = (at as isize + by).rem_euclid(open.len() as isize) as usize;
                        self.switch(open[next]);
                    } else {
                        self.clusters[self.current].say(
                            "Only one cluster is open. Add more with -H, -c or the config file.",
                        );
                    }
                }
                Request::HelpUsed => {
                    if let Some(path) = self.hint.take() {
                        let (text, done) = (String::new(), String::new());
                        let write = Effect::Write { path, text, fresh: true, done };
                        self.clusters[self.current].effects.push(write);
                    }
                    for cluster in &mut self.clusters {
                        cluster.settings.hint = false;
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
    fn open_later(&mut self, no: ClusterNo) {
        let Some(cluster) = self.clusters.get_mut(no.0).filter(|c| !c.is_open) else { return };
        cluster.is_open = true;
        cluster.effects.push(Effect::Open(no));
        self.tell_siblings();
    }

    /// Applies `change` to every entry in each cluster's list of available clusters.
    pub(in crate::ui) fn change_openable(&mut self, change: impl Fn(&mut Openable)) {
        for cluster in &mut self.clusters {
            cluster.others.openable.iter_mut().for_each(&change);
        }
        self.dirty = true;
    }

    /// Selects and displays the cluster at index `to`.
    fn switch(&mut self, to: usize) {
        for no in [self.current, to] {
            self.clusters[no].now = self.now;
            self.clusters[no].has_news = true;
        }
        self.current = to;
        self.together.over = None;
        self.dirty = true;
    }

    /// Merges `gone` into `into` after both turn out to be the same Swarm.
    pub(in crate::ui) fn merge(&mut self, gone: ClusterNo, into: ClusterNo, read_only: bool) {
        let known = self.clusters.len();
        if gone.0 >= known || into.0 >= known {
            return;
        }
        self.clusters[gone.0].is_open = false;
        let mut other = self.clusters[gone.0].settings.clone();
        if read_only {
            other.grant = None;
            other.shell = None;
        }
        // Manually opening a second endpoint of an open cluster must not rename it.
        let openable = &self.clusters[into.0].others.openable;
        other.named &= openable.iter().all(|one| one.no != Some(gone));
        self.clusters[into.0].joined(other);
        self.change_openable(|one| {
            if one.no == Some(gone) {
                one.no = Some(into);
            }
        });
        if self.current == gone.0 {
            let over = self.together.over;
            self.switch(into.0);
            self.together.over = over;
        }
        self.tell_siblings();
        self.dirty = true;
    }

    /// Gives every cluster the current list of open clusters and their names.
    pub(in crate::ui) fn tell_siblings(&mut self) {
        let names: Vec<String> = self.open().map(|b| b.settings.name.clone()).collect();
        let open: Vec<ClusterNo> = self.open().map(|b| b.no).collect();
        for cluster in &mut self.clusters {
            cluster.others.open.clone_from(&open);
            cluster.others.names.clone_from(&names);
        }
    }

    /// Updates the header's summary of problems in other clusters.
    pub(in crate::ui) fn look_elsewhere(&mut self) {
        let is_in_trouble = |b: &&Cluster| {
            b.health() == ClusterHealth::Lost
                || b.loud().next().is_some()
                || b.model.live().unread().has_gaps()
        };
        let others: Vec<_> =
            self.open().filter(|b| b.no.0 != self.current).filter(is_in_trouble).collect();
        let rank = |b: &Cluster| {
            let urgency = b.loud().map(|p| p.urgency().0).min();
            (b.health() != ClusterHealth::Lost, urgency.is_none(), urgency)
        };
        let others = others.iter().min_by_key(|b| rank(b)).map(|b| Elsewhere {
            name: b.settings.name.clone(),
            critical: b.health() == ClusterHealth::Lost
                || b.loud().any(|p| p.severity == Severity::Critical),
            more: others.len() - 1,
        });
        let cluster = &mut self.clusters[self.current];
        if cluster.others.worst != others {
            cluster.others.worst = others;
            self.dirty = true;
        }
    }
}
