//! Routes alerts to their targets, runs the deliveries and saves the alert state.

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use skep_base::text::{format_duration, pluralize};
use skep_cluster::Timestamp;
use skep_config::TargetKind;
use skep_state::{DISK, History};

use super::metrics::{Exposition, Family, labels};
use crate::notify::{
    AlertTracker, DeliveryError, DeliveryOutcome, Message, Observation, Outbox, Policy, Target,
};

/// A target with its name and settings.
#[derive(Clone)]
pub struct NamedTarget {
    /// A name that is unique among the targets.
    pub name: String,
    pub policy: Policy,
    pub target: Target,
}

/// The stored alerts of one cluster for one target.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RouteState {
    pub target: String,
    pub alerts: AlertTracker,
    pub outbox: Outbox,
}

/// The alerts of one cluster for one target.
struct Route {
    cluster: usize,
    policy: Policy,
    target: Target,
    state: RouteState,
    is_unsaved: bool,
    sent_messages: u64,
    failed_attempts: u64,
    dropped_notices: usize,
}

/// A finished attempt to send a message.
pub(super) struct Delivery {
    route: usize,
    title: String,
    result: Result<(), DeliveryError>,
}

pub(super) struct Notifier {
    clusters: Vec<String>,
    routes: Vec<Route>,
    deliveries: FuturesUnordered<BoxFuture<'static, Delivery>>,
    history: History,
    /// True if the last attempt to save failed and was reported.
    is_save_failing: bool,
    log: fn(String),
}

impl Notifier {
    /// Creates a route for each cluster and each target that accepts it, and restores their state.
    pub fn load(
        clusters: &[String],
        targets: Vec<NamedTarget>,
        history: History,
        log: fn(String),
    ) -> Self {
        let mut routes = Vec::new();
        for (cluster, name) in clusters.iter().enumerate() {
            let files = history.clone();
            let file_name = name.clone();
            let stored = DISK.run(move || files.alerts::<RouteState>(&file_name), drop);
            let stored = stored.unwrap_or_else(|error| {
                log(format!("{name}: open alerts may be sent again: {error}"));
                Vec::new()
            });
            for NamedTarget { name: target_name, policy, target } in targets.iter().cloned() {
                if !policy.filter.clusters.is_empty() && !policy.filter.clusters.contains(name) {
                    continue;
                }
                let state = stored.iter().find(|state| state.target == target_name).cloned();
                routes.push(Route {
                    cluster,
                    policy,
                    target,
                    state: RouteState { target: target_name, ..state.unwrap_or_default() },
                    is_unsaved: false,
                    sent_messages: 0,
                    failed_attempts: 0,
                    dropped_notices: 0,
                });
            }
        }
        let clusters = clusters.to_vec();
        let deliveries = FuturesUnordered::new();
        Self { clusters, routes, deliveries, history, is_save_failing: false, log }
    }

    pub fn has_targets(&self, cluster: usize) -> bool {
        self.routes.iter().any(|route| route.cluster == cluster)
    }

    pub fn needs_logs(&self, cluster: usize) -> bool {
        self.routes.iter().any(|route| route.cluster == cluster && route.policy.includes_logs)
    }

    /// Queues the notices that result from an observation of a cluster.
    pub fn update(&mut self, cluster: usize, observation: &Observation, now: Timestamp) {
        for route in self.routes.iter_mut().filter(|route| route.cluster == cluster) {
            let RouteState { target, alerts, outbox } = &mut route.state;
            let notices = alerts.update(observation, &route.policy, now);
            route.is_unsaved |= alerts.take_unsaved();
            let dropped =
                outbox.push(notices) + outbox.push_resends(alerts.take_resends(&route.policy, now));
            if dropped > 0 {
                route.dropped_notices += dropped;
                let alerts = pluralize(dropped, "alert", "alerts");
                (self.log)(format!("{target}: the queue is full. Dropped the oldest {alerts}."));
            }
        }
    }

    /// Starts sending each route's next message if it is due.
    pub fn send_due(&mut self, now: Timestamp) {
        for (index, route) in self.routes.iter_mut().enumerate() {
            let Some(notices) = route.state.outbox.start(route.policy.kind, now) else { continue };
            let cluster = self.clusters[route.cluster].clone();
            let message = Message { cluster, notices, sent_at: now };
            let title = message.title();
            let task = tokio::spawn(route.target.clone().send(message));
            self.deliveries.push(Box::pin(async move {
                let result =
                    task.await.unwrap_or_else(|error| Err(DeliveryError::temporary(error)));
                Delivery { route: index, title, result }
            }));
        }
    }

    /// Waits for an attempt to finish. Returns `None` if none is running. This is cancel safe.
    pub async fn next_delivery(&mut self) -> Option<Delivery> {
        self.deliveries.next().await
    }

    pub fn finish(&mut self, Delivery { route, title, result }: Delivery, now: Timestamp) {
        let route = &mut self.routes[route];
        let outcome = route.state.outbox.finish(&result, route.policy.kind, now);
        route.is_unsaved |= !matches!(outcome, DeliveryOutcome::RetryIn(_));
        let target = route.state.target.clone();
        let Err(error) = result else {
            route.sent_messages += 1;
            // Alertmanager receives the same alerts every minute.
            if route.policy.kind != TargetKind::Alertmanager {
                (self.log)(format!("{target}: sent {title}"));
            }
            return;
        };
        route.failed_attempts += 1;
        match outcome {
            DeliveryOutcome::RetryIn(delay) => {
                (self.log)(format!("{target}: {error}. Retrying in {}.", format_duration(delay)));
            }
            DeliveryOutcome::Dropped(count) => {
                route.dropped_notices += count;
                (self.log)(format!("{target}: {error}. Dropped {title}"));
            }
            DeliveryOutcome::Delivered => {}
        }
        // `Retry-After` applies to the receiver, and so to the messages of all clusters.
        if let Some(wait) = error.retry_after() {
            for route in self.routes.iter_mut().filter(|route| route.state.target == target) {
                route.state.outbox.postpone(now.saturating_add(wait));
            }
        }
    }

    /// Writes the state of the clusters whose alerts have changed. A failed write is retried by the
    /// next call.
    pub fn save(&mut self) {
        for (cluster, name) in self.clusters.iter().enumerate() {
            let routes = || self.routes.iter().filter(|route| route.cluster == cluster);
            if DISK.is_stalled() || !routes().any(|route| route.is_unsaved) {
                continue;
            }
            let states: Vec<RouteState> = routes().map(|route| route.state.clone()).collect();
            let history = self.history.clone();
            let file_name = name.clone();
            let result = DISK.run(move || history.store_alerts(&file_name, &states), drop);
            if let (Err(error), false) = (&result, self.is_save_failing) {
                (self.log)(format!("{name}: a restart would repeat open alerts: {error}"));
            }
            self.is_save_failing = result.is_err();
            for route in self.routes.iter_mut().filter(|route| route.cluster == cluster) {
                route.is_unsaved = result.is_err();
            }
        }
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        for route in &self.routes {
            let cluster = self.clusters[route.cluster].as_str();
            let labels = labels(&[("cluster", cluster), ("target", route.state.target.as_str())]);
            out.add(Family::NotificationsSent, &[&labels], route.sent_messages);
            out.add(Family::NotificationErrors, &[&labels], route.failed_attempts);
            out.add(Family::NotificationsDropped, &[&labels], route.dropped_notices);
            out.add(Family::NotificationsQueued, &[&labels], route.state.outbox.pending());
        }
    }
}
