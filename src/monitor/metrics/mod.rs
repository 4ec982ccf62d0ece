//! Derives Prometheus series from the state of a cluster. This module is pure.

mod exposition;
mod nodes;
mod services;

use std::{collections::BTreeMap, time::Duration};

use skep_cluster::{Entry, EntryCategory, Store, Timestamp, sites::SiteState};
use skep_config::MonitorConfig;
use skep_session::{Reachability, observer::Observer};
use skep_triage::{RuleId, Severity, SuppressedProblem, facts::sites::site_state};

pub use self::exposition::{Exposition, Family, MAX_SERIES_PER_FAMILY, labels};
use self::{nodes::NodeMetrics, services::ServiceMetrics};
use crate::notify::{is_muted, stack_of};

/// The age of the data at which its series disappear and the cluster counts as unhealthy.
const STALE_AFTER: Duration = Duration::from_secs(60);

fn has_recent_data(observer: &Observer) -> bool {
    observer.store().is_loaded() && observer.data_age() < STALE_AFTER
}

/// Returns true if the nodes, services and tasks are all known and recent.
pub fn has_current_data(observer: &Observer) -> bool {
    has_recent_data(observer) && observer.store().unavailable().essential_names().is_none()
}

/// The counters of one cluster, and the values that are too slow to compute for each scrape.
#[derive(Debug)]
pub struct ClusterMetrics {
    /// The `cluster` label, which every series has.
    cluster: String,
    started_at: Timestamp,
    services: ServiceMetrics,
    nodes: NodeMetrics,
}

impl ClusterMetrics {
    /// Creates the metrics of a cluster. Failures are counted from the local time `started_at`.
    pub fn new(name: &str, started_at: Timestamp) -> Self {
        let services = ServiceMetrics::default();
        let nodes = NodeMetrics::default();
        Self { cluster: labels(&[("cluster", name)]), started_at, services, nodes }
    }

    /// Recomputes the values of the objects that have changed.
    pub fn refresh(&mut self, store: &Store) {
        self.services.refresh(store);
        self.nodes.refresh(store);
    }

    /// Counts the task failures among new journal entries. `skew` is the manager's clock minus the
    /// local clock, in nanoseconds.
    pub fn count_failures(&mut self, entries: &[Entry], skew: i64) {
        let since = self.started_at.add_nanos(skew);
        let failures =
            entries.iter().filter(|e| e.meaning == EntryCategory::Failure && e.at >= since);
        for service in failures.filter_map(|entry| entry.subject.service()) {
            self.services.count_failure(service);
        }
    }

    /// Adds the cluster's series to `out`. Unknown and stale values have no series.
    pub fn write(
        &mut self,
        out: &mut Exposition,
        observer: &Observer,
        mutes: &[SuppressedProblem],
        config: &MonitorConfig,
    ) {
        let store = observer.store();
        self.refresh(store);
        self.write_connection(out, observer);
        self.write_problems(out, observer, mutes);
        if !has_recent_data(observer) {
            return;
        }
        if store.services_known() {
            self.services.write(out, &self.cluster, store, config.zeros_up_to);
            self.write_sites(out, store, observer.manager_now());
            if config.usage {
                self.services.write_usage(out, &self.cluster, store, observer.manager_now());
            }
        }
        if store.nodes_known() {
            self.nodes.write(out, &self.cluster, store);
            if !config.host_interval.is_zero() {
                self.nodes.write_hosts(out, &self.cluster, store, observer.manager_now());
            }
        }
    }

    fn write_connection(&self, out: &mut Exposition, observer: &Observer) {
        let cluster = self.cluster.as_str();
        let connection = observer.connection();
        out.add(Family::Health, &[cluster], u8::from(has_current_data(observer)));
        if connection.last_update.is_some() {
            out.add(Family::DataAge, &[cluster], observer.data_age().as_secs_f64());
        }
        for manager in &connection.managers {
            let is_up = match manager.reachability {
                Reachability::Untried => continue,
                Reachability::InUse { .. } | Reachability::Ready { .. } => true,
                Reachability::Unreachable { .. }
                | Reachability::Locked { .. }
                | Reachability::Worker { .. } => false,
            };
            let endpoint = labels(&[("endpoint", manager.endpoint.as_str())]);
            out.add(Family::EndpointUp, &[cluster, &endpoint], u8::from(is_up));
        }
        for stats in connection.usage.iter().flat_map(|usage| &usage.stats) {
            let request = labels(&[("request", stats.name)]);
            let time = stats.time.as_secs_f64();
            out.add_summary(Family::RequestTime, &[cluster, &request], time, stats.requests);
        }
    }

    fn write_sites(&self, out: &mut Exposition, store: &Store, now: Timestamp) {
        for site in store.wiring().sites() {
            let state = site_state(store, site, now);
            let service = store.service(&site.service).filter(|_| state != SiteState::Untested);
            let Some(service) = service else { continue };
            let names = labels(&[("site", &site.address), ("service", &service.name)]);
            out.add(Family::SiteUp, &[&self.cluster, &names], u8::from(state.is_up()));
        }
    }

    fn write_problems(
        &self,
        out: &mut Exposition,
        observer: &Observer,
        mutes: &[SuppressedProblem],
    ) {
        let is_recent = has_recent_data(observer);
        // Managers without a leader deliver no data, but they keep confirming the lost quorum.
        let is_known =
            |rule| is_recent || (rule == RuleId::QuorumLost && observer.leaderless().is_some());
        let mut totals = BTreeMap::from(
            [Severity::Advice, Severity::Warning, Severity::Critical]
                .map(|severity| (severity, 0_u32)),
        );
        // Two nodes can have the same hostname, so equal series are added up.
        let mut series: BTreeMap<String, u32> = BTreeMap::new();
        for problem in observer.problems().iter().filter(|problem| {
            problem.resolved_at.is_none()
                && is_known(problem.rule)
                && !is_muted(problem, mutes, observer.manager_now())
        }) {
            *totals.entry(problem.severity).or_default() += 1;
            if problem.severity > Severity::Advice {
                let labels = labels(&[
                    ("rule", problem.rule.as_str()),
                    ("severity", problem.severity.as_str()),
                    ("object", problem.object.as_str()),
                    ("stack", stack_of(observer.store(), &problem.subject).unwrap_or_default()),
                    ("cause", problem.cause.map_or("", RuleId::as_str)),
                ]);
                *series.entry(labels).or_default() += 1;
            }
        }
        for (labels, count) in series {
            out.add(Family::Problem, &[&self.cluster, &labels], count);
        }
        for (severity, count) in totals.into_iter().filter(|_| is_recent) {
            let severity = labels(&[("severity", severity.as_str())]);
            out.add(Family::Problems, &[&self.cluster, &severity], count);
        }
    }
}
