//! The headless monitor. It watches clusters, serves their metrics and sends notifications.
//!
//! One loop owns all state. The HTTP server and the deliveries run as separate tasks and exchange
//! messages with that loop, so a slow client or receiver blocks nothing else.
//!
//! `metrics` builds the series, and `server` serves them. `notify` decides which alerts open,
//! change and resolve, and delivers them.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod blind_spots;
mod cluster;
mod hosts;
pub mod metrics;
mod notifier;
pub mod notify;
mod server;

use std::time::Duration;

use skep_cluster::{Timestamp, grant::ClusterNo};
use skep_config::MonitorConfig;
use skep_session::{SessionEvent, Sessions, observer::Observer};
use skep_state::History;
use skep_triage::Thresholds;
use tokio::{net::TcpListener, time::MissedTickBehavior};

use self::{
    cluster::MonitoredCluster,
    metrics::{Exposition, Family},
    notifier::Notifier,
    server::Request,
};
pub use self::{
    hosts::{HostPoller, MAX_CONCURRENT_POLLS},
    notifier::{NamedTarget, RouteState},
};
use crate::notify::CommandTarget;

const TICK: Duration = Duration::from_secs(1);
/// How long messages that are being sent may delay the exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The input of a [`Monitor`].
pub struct MonitorOptions {
    /// The name of each cluster, in the order of the sessions.
    pub clusters: Vec<String>,
    /// How suggested commands reach each cluster, in the same order.
    pub command_targets: Vec<CommandTarget>,
    pub targets: Vec<NamedTarget>,
    pub config: MonitorConfig,
    pub thresholds: Thresholds,
    pub history: History,
    /// Prints one line for the operator.
    pub log: fn(String),
}

/// The state of `skep monitor`.
pub struct Monitor {
    clusters: Vec<MonitoredCluster>,
    notifier: Notifier,
    config: MonitorConfig,
    history: History,
    log: fn(String),
}

fn now() -> Timestamp {
    jiff::Timestamp::now().into()
}

impl Monitor {
    /// Creates a monitor and loads the alerts of its previous run.
    pub fn new(options: MonitorOptions) -> Self {
        let MonitorOptions { clusters, command_targets, targets, config, thresholds, history, log } =
            options;
        let notifier = Notifier::load(&clusters, targets, history.clone(), log);
        blind_spots::in_settings(&config, &thresholds).into_iter().for_each(log);
        let watch = |(name, command_target): (String, CommandTarget)| {
            let observer = Observer::new(name.clone(), thresholds.clone(), now());
            let mut cluster = MonitoredCluster::new(name, observer, &config, log);
            cluster.command_target = command_target;
            cluster
        };
        let clusters = clusters.into_iter().zip(command_targets).map(watch).collect();
        Self { clusters, notifier, config, history, log }
    }

    /// Runs until `stop` completes.
    pub async fn run(mut self, mut sessions: Sessions, listener: TcpListener, stop: impl Future) {
        let mut requests = server::start(listener);
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        tokio::pin!(stop);
        loop {
            tokio::select! {
                _ = &mut stop => break,
                Some(event) = sessions.events.recv() => self.handle_session_event(event),
                Some(request) = requests.recv() => self.respond(request),
                Some(delivery) = self.notifier.next_delivery() => {
                    self.notifier.finish(delivery, now());
                }
                _ = ticks.tick() => self.tick(&sessions),
            }
        }
        let finish_deliveries = async {
            while let Some(delivery) = self.notifier.next_delivery().await {
                self.notifier.finish(delivery, now());
            }
        };
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, finish_deliveries).await;
        self.notifier.save();
    }

    fn handle_session_event(&mut self, event: SessionEvent) {
        match event {
            SessionEvent::Cluster(ClusterNo(index), event) => {
                if let Some(cluster) = self.clusters.get_mut(index) {
                    cluster.handle_event(event, now());
                }
            }
            SessionEvent::Merged { from, into, .. } => {
                if let Ok([from, into]) = self.clusters.get_disjoint_mut([from.0, into.0]) {
                    from.is_duplicate = true;
                    let from = &from.name;
                    let into = &into.name;
                    (self.log)(format!("{from} is the same Swarm as {into}. Remove one of them."));
                }
            }
            SessionEvent::Opened { .. }
            | SessionEvent::Probed { .. }
            | SessionEvent::Protected { .. } => {}
        }
    }

    fn tick(&mut self, sessions: &Sessions) {
        for (index, cluster) in self.clusters.iter_mut().enumerate() {
            let now = now();
            cluster.reload_mutes(&self.history);
            cluster.update(now, &self.config);
            if self.notifier.has_targets(index) {
                let observation = cluster.observe(self.notifier.needs_logs(index));
                self.notifier.update(index, &observation, now);
            }
            for command in cluster.take_commands() {
                sessions.send(ClusterNo(index), command);
            }
        }
        self.notifier.save();
        self.notifier.send_due(now());
    }

    /// Answers from memory, without a request to any manager.
    fn respond(&mut self, request: Request) {
        let clusters = self.clusters.iter_mut().filter(|cluster| !cluster.is_duplicate);
        match request {
            Request::Metrics(reply) => {
                let mut out = Exposition::default();
                let version = metrics::labels(&[("version", env!("CARGO_PKG_VERSION"))]);
                out.add(Family::BuildInfo, &[&version], 1);
                for cluster in clusters {
                    cluster.write_metrics(&mut out, &self.config, now());
                }
                self.notifier.write_metrics(&mut out);
                let _ = reply.send(out.finish());
            }
            Request::Health(reply) => {
                let health =
                    clusters.map(|cluster| (cluster.name.clone(), cluster.is_current(now())));
                let _ = reply.send(health.collect());
            }
        }
    }
}
