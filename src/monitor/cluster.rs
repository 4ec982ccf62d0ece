//! Drives the observer of one monitored cluster, and keeps the data derived from it up to date.

use std::time::Duration;

use skep_cluster::{
    Timestamp,
    usage::{MAX_SAMPLED_TASKS, SampleTarget},
};
use skep_config::MonitorConfig;
use skep_session::{
    Command, Event,
    observer::{Notification, Observer},
};
use skep_state::{DISK, History, Record};
use skep_triage::{SiteRequests, SuppressedProblem, evidence::BackgroundReads};

use super::{
    blind_spots,
    hosts::HostPoller,
    metrics::{ClusterMetrics, Exposition, has_current_data},
};
use crate::notify::{CommandTarget, Observation};

/// How often the request statistics and the list of sampled tasks are refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct MonitoredCluster {
    pub name: String,
    /// True if another configured cluster is the same Swarm and has taken over the session.
    pub is_duplicate: bool,
    pub command_target: CommandTarget,
    observer: Observer,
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
        mut observer: Observer,
        config: &MonitorConfig,
        log: fn(String),
    ) -> Self {
        let sites = observer.thresholds().site_requests == SiteRequests::Always;
        observer.ignore_rule(skep_triage::RuleId::SiteSlow);
        let connected_nodes = !config.host_interval.is_zero();
        observer.read_in_background(BackgroundReads {
            connected_nodes,
            sites,
            logs: sites,
            ..BackgroundReads::default()
        });
        Self {
            metrics: ClusterMetrics::new(&name, observer.now()),
            name,
            is_duplicate: false,
            command_target: CommandTarget::default(),
            observer,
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
        self.observer.set_now(now);
        if let Event::Node(node, status) = &event
            && let Some(message) = self.hosts.record(self.observer.store(), node, status)
        {
            (self.log)(format!("{}: {message}", self.name));
        }
        let was_lost = self.observer.connection().is_lost();
        let message = match self.observer.handle_event(event) {
            Some(Notification::Connected { endpoint, .. }) => format!("connected to {endpoint}"),
            Some(Notification::SwarmChanged) => "the endpoint serves a different Swarm".to_owned(),
            Some(Notification::Unhandled(Event::SaveFailed(message))) => message,
            Some(Notification::Unhandled(_)) | None => match self.observer.disconnect_reason() {
                Some(reason) if !was_lost => format!("not connected: {reason}"),
                _ => return,
            },
        };
        (self.log)(format!("{}: {message}", self.name));
    }

    /// Reads the mutes that a UI with the same state directory has stored. If they are unreadable,
    /// the previous mutes remain.
    pub fn reload_mutes(&mut self, history: &History) {
        let history = history.clone();
        let swarm = self.observer.store().info().id.clone();
        if !DISK.is_stalled()
            && let Ok(mutes) = DISK.run(move || history.muted(&swarm), drop)
        {
            self.mutes = mutes;
        }
    }

    /// Brings the problems and the metrics up to date.
    pub fn update(&mut self, now: Timestamp, config: &MonitorConfig) {
        self.observer.set_now(now);
        self.observer.update_problems();
        while self.observer.has_work() {
            self.observer.update_problems();
        }
        self.metrics.refresh(self.observer.store());
        for command in self.observer.take_commands() {
            if let Command::Store(Record::Entries(entries, _)) = &command {
                self.metrics.count_failures(entries, self.observer.connection().skew);
            }
            self.commands.push(command);
        }
        let is_due = self.refreshed_at.is_none_or(|at| now < at || at.age(now) >= REFRESH_INTERVAL);
        if is_due && self.observer.is_live() {
            self.refreshed_at = Some(now);
            self.commands.push(Command::Usage);
            if config.usage {
                self.sample_running_tasks();
            }
        }
        if self.observer.is_live() && self.observer.store().is_loaded() {
            let nodes = self.hosts.take_due(self.observer.store(), now);
            self.commands.extend(nodes.into_iter().map(Command::PollNode));
            self.log_new_blind_spots();
        }
    }

    fn log_new_blind_spots(&mut self) {
        let store = self.observer.store();
        let lines = blind_spots::in_cluster(store).chain(self.hosts.limitation(store)).collect();
        let logged = std::mem::replace(&mut self.blind_spots, lines);
        for line in self.blind_spots.iter().filter(|line| !logged.contains(line)) {
            (self.log)(format!("{}: {line}", self.name));
        }
    }

    fn sample_running_tasks(&mut self) {
        let store = self.observer.store();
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
        let mut observation = Observation::new(&self.observer, &self.mutes);
        let connected = self.observer.connection().last_endpoint.as_deref();
        observation.direct_commands(&self.command_target, connected);
        if self.hosts.is_enabled() {
            observation.require_host_metrics(self.observer.store(), self.observer.manager_now());
        }
        if with_logs {
            observation.attach_logs(&self.observer);
        }
        observation
    }

    /// Returns the commands to send to the cluster's session.
    pub fn take_commands(&mut self) -> Vec<Command> {
        std::mem::take(&mut self.commands)
    }

    pub fn is_current(&mut self, now: Timestamp) -> bool {
        self.observer.set_now(now);
        has_current_data(&self.observer)
    }

    pub fn write_metrics(&mut self, out: &mut Exposition, config: &MonitorConfig, now: Timestamp) {
        self.observer.set_now(now);
        self.metrics.write(out, &self.observer, &self.mutes, config);
    }
}
