//! Drives the watcher of one monitored cluster, and keeps the data derived from it up to date.

use std::time::Duration;

use super::metrics::{ClusterMetrics, Exposition, has_current_data};
use crate::{
    cluster::{MAX_SAMPLED_TASKS, SampleTarget, Timestamp},
    config::MonitorConfig,
    notify::{LogExcerpts, Observation},
    session::{Command, Event},
    state::{DISK, History},
    triage::SuppressedProblem,
    watcher::{Notification, Watcher},
};

/// How often the request statistics and the list of sampled tasks are refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct MonitoredCluster {
    pub name: String,
    /// True if another configured cluster is the same Swarm and has taken over the session.
    pub is_duplicate: bool,
    watcher: Watcher,
    metrics: ClusterMetrics,
    logs: LogExcerpts,
    mutes: Vec<SuppressedProblem>,
    sampled: Vec<SampleTarget>,
    refreshed_at: Option<Timestamp>,
    commands: Vec<Command>,
    log: fn(String),
}

impl MonitoredCluster {
    pub fn new(name: String, watcher: Watcher, log: fn(String)) -> Self {
        Self {
            metrics: ClusterMetrics::new(&name, watcher.now()),
            name,
            is_duplicate: false,
            watcher,
            logs: LogExcerpts::default(),
            mutes: Vec::new(),
            sampled: Vec::new(),
            refreshed_at: None,
            commands: Vec::new(),
            log,
        }
    }

    pub fn handle_event(&mut self, event: Event, now: Timestamp) {
        self.watcher.set_now(now);
        let was_lost = self.watcher.connection().is_lost();
        let message = match self.watcher.handle_event(event) {
            Some(Notification::Connected { endpoint, .. }) => format!("connected to {endpoint}"),
            Some(Notification::SwarmChanged) => "the endpoint serves a different Swarm".to_owned(),
            Some(Notification::Unhandled(Event::SaveFailed(message))) => message,
            Some(Notification::Unhandled(Event::LastLines(task, frames))) => {
                return self.logs.record(&task, &frames.unwrap_or_default());
            }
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
            if let Command::StoreTimeline(entries) = &command {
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
            return Observation { conditions: Vec::new(), is_complete: true };
        }
        let mut observation = Observation::new(&self.watcher, &self.mutes);
        if with_logs {
            let tasks = self.logs.attach(&mut observation, self.watcher.now());
            self.commands.extend(tasks.into_iter().map(Command::LastLines));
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
