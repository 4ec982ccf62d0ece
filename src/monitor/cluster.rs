//! Drives the watcher of one monitored cluster, and keeps the data derived from it up to date.

use std::time::Duration;

use super::{
    blind_spots,
    hosts::HostPoller,
    metrics::{ClusterMetrics, Exposition, has_current_data},
};
use crate::{
    cluster::{
        Timestamp,
        usage::{MAX_SAMPLED_TASKS, SampleTarget},
    },
    config::MonitorConfig,
    notify::{CommandTarget, Observation},
    session::{Command, Event},
    state::{DISK, History, Record},
    triage::{SiteRequests, SuppressedProblem, evidence::Watchlist},
    watcher::{Notification, Watcher},
};

/// How often the request statistics and the list of sampled tasks are refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct MonitoredCluster {
    pub name: String,
    /// True if another configured cluster is the same Swarm and has taken over the session.
    pub is_duplicate: bool,
    pub command_target: CommandTarget,
    watcher: Watcher,
    metrics: ClusterMetrics,
    hosts: HostPoller,
    /// The limitations that have been logged and still apply.
    blind_spots: Vec<String>,
    mutes: Vec<SuppressedProblem>,
    sampled: Vec<SampleTarget>,
    refreshed_at: Option<Timestamp>,
    commands: Vec<Command>,
    log: fn(String),
}

impl MonitoredCluster {
    pub fn new(
        name: String,
        mut watcher: Watcher,
        config: &MonitorConfig,
        log: fn(String),
    ) -> Self {
        let sites = watcher.thresholds().site_requests == SiteRequests::Always;
        watcher.ignore_rule(crate::triage::RuleId::SiteSlow);
        let connected_nodes = !config.host_interval.is_zero();
        watcher.watch(Watchlist { connected_nodes, sites, ..Watchlist::default() });
        Self {
            metrics: ClusterMetrics::new(&name, watcher.now()),
            name,
            is_duplicate: false,
            command_target: CommandTarget::default(),
            watcher,
            hosts: HostPoller::new(config.host_interval),
            blind_spots: Vec::new(),
            mutes: Vec::new(),
            sampled: Vec::new(),
            refreshed_at: None,
            commands: Vec::new(),
            log,
        }
    }

    pub fn handle_event(&mut self, event: Event, now: Timestamp) {
        self.watcher.set_now(now);
        if let Event::Node(node, status) = &event
            && let Some(message) = self.hosts.record(self.watcher.store(), node, status)
        {
            (self.log)(format!("{}: {message}", self.name));
        }
        let was_lost = self.watcher.connection().is_lost();
        let message = match self.watcher.handle_event(event) {
            Some(Notification::Connected { endpoint, .. }) => format!("connected to {endpoint}"),
            Some(Notification::SwarmChanged) => "the endpoint serves a different Swarm".to_owned(),
            Some(Notification::Unhandled(Event::SaveFailed(message))) => message,
            Some(Notification::Unhandled(_)) | None => match self.watcher.disconnect_reason() {
                Some(reason) if !was_lost => format!("not connected: {reason}"),
                _ => return,
            },
        };
        (self.log)(format!("{}: {message}", self.name));
    }

    /// Reads the mutes that a UI with the same state directory has stored. If they are unreadable,
    /// the previous mutes remain.
    pub fn reload_mutes(&mut self, history: &History) {
        let (history, swarm) = (history.clone(), self.watcher.store().info().id.clone());
        if !DISK.is_stalled()
            && let Ok(mutes) = DISK.run(move || history.muted(&swarm), drop)
        {
            self.mutes = mutes;
        }
    }

    /// Brings the problems and the metrics up to date.
    pub fn update(&mut self, now: Timestamp, config: &MonitorConfig) {
        self.watcher.set_now(now);
        self.watcher.update_problems();
        while self.watcher.has_work() {
            self.watcher.update_problems();
        }
        self.metrics.refresh(self.watcher.store());
        for command in self.watcher.take_commands() {
            if let Command::Store(Record::Entries(entries)) = &command {
                self.metrics.count_failures(entries, self.watcher.connection().skew);
            }
            self.commands.push(command);
        }
        let is_due = self.refreshed_at.is_none_or(|at| now < at || at.age(now) >= REFRESH_INTERVAL);
        if is_due && self.watcher.is_live() {
            self.refreshed_at = Some(now);
            self.commands.push(Command::Usage);
            if config.usage {
                self.sample_running_tasks();
            }
        }
        if self.watcher.is_live() && self.watcher.store().is_loaded() {
            let nodes = self.hosts.take_due(self.watcher.store(), now);
            self.commands.extend(nodes.into_iter().map(Command::PollNode));
            self.log_new_blind_spots();
        }
    }

    fn log_new_blind_spots(&mut self) {
        let store = self.watcher.store();
        let lines = blind_spots::in_cluster(store).chain(self.hosts.limitation(store)).collect();
        let logged = std::mem::replace(&mut self.blind_spots, lines);
        for line in self.blind_spots.iter().filter(|line| !logged.contains(line)) {
            (self.log)(format!("{}: {line}", self.name));
        }
    }

    fn sample_running_tasks(&mut self) {
        let store = self.watcher.store();
        let targets = store.tasks().filter_map(|task| store.sample_target(task));
        let targets: Vec<SampleTarget> = targets.take(MAX_SAMPLED_TASKS).collect();
        if targets != self.sampled {
            self.sampled.clone_from(&targets);
            self.commands.push(Command::Sample(targets));
        }
    }

    pub fn observe(&mut self, with_logs: bool) -> Observation {
        if self.is_duplicate {
            return Observation::empty();
        }
        let mut observation = Observation::new(&self.watcher, &self.mutes);
        let connected = self.watcher.connection().last_endpoint.as_deref();
        observation.direct_commands(&self.command_target, connected);
        if self.hosts.is_enabled() {
            observation.require_host_metrics(self.watcher.store(), self.watcher.manager_now());
        }
        if with_logs {
            observation.attach_logs(&self.watcher);
        }
        observation
    }

    /// Returns the commands to send to the cluster's session.
    pub fn take_commands(&mut self) -> Vec<Command> {
        std::mem::take(&mut self.commands)
    }

    pub fn is_current(&mut self, now: Timestamp) -> bool {
        self.watcher.set_now(now);
        has_current_data(&self.watcher)
    }

    pub fn write_metrics(&mut self, out: &mut Exposition, config: &MonitorConfig, now: Timestamp) {
        self.watcher.set_now(now);
        self.metrics.write(out, &self.watcher, &self.mutes, config);
    }
}
