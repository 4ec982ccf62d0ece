//! The recent requests in the access logs that skep keeps reading.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    DataKind, Period, Service, ServiceId, Store, TaskId, Timestamp,
    evidence::{FailingRequests, RecentErrors},
    logs::{Fingerprint, LoggedRequest, NameId, Names, RequestLog},
    wiring::Route,
};

/// How long the failures that an investigation has found take precedence. It reads further back.
const INVESTIGATION_LEAD: Duration = Duration::from_secs(30);
/// How long failures must last before a regular reading reports them. A deploy causes shorter gaps.
const MIN_FAILURE_TIME: Duration = Duration::from_secs(15);

/// The host, the router and the upstream that the requests of one site share in a proxy's log.
pub type RequestGroup = [Option<NameId>; 3];

/// The access log of one service, across its tasks.
#[derive(Clone, Debug)]
pub struct AccessLog {
    /// The failures and slowdowns among the requests. Its list of logged errors is always empty.
    pub summary: RecentErrors,
    /// The requests of each group, oldest first.
    pub requests: BTreeMap<RequestGroup, Vec<LoggedRequest>>,
    pub names: Names,
    /// The task behind each value of [`LoggedRequest::log`].
    pub tasks: BTreeMap<u32, LogPosition>,
    /// The groups from which skep's own requests were removed, by the time at which each finished.
    pub own_requests: BTreeMap<Timestamp, RequestGroup>,
    /// How long the last reading took.
    pub cost: Duration,
    /// True if the log was read only because its service is on screen. Which problems are reported
    /// must not depend on that.
    pub is_for_display: bool,
}

/// A request that skep has sent to a site of `service`.
#[derive(Clone, Debug)]
pub struct OwnRequest {
    pub service: ServiceId,
    pub finished_at: Timestamp,
    pub fingerprint: Fingerprint,
}

impl OwnRequest {
    /// Removes the request from `log`, which `writer` has written.
    pub fn remove_from(&self, log: &mut RequestLog, writer: &ServiceId) -> Option<LoggedRequest> {
        log.remove_own(&self.fingerprint, self.finished_at.nanos(), self.service == *writer)
    }
}

/// How much of one task's log has been read.
#[derive(Clone, Debug)]
pub struct LogPosition {
    pub task: TaskId,
    /// The time of the last line, by the node's clock.
    pub last_line: Option<Timestamp>,
    pub lines_per_second: f64,
    /// True if the task has logged any request, even one of skep.
    pub has_requests: bool,
    /// The periods whose lines were skipped or could not be read.
    pub gaps: Vec<Period>,
}

impl AccessLog {
    /// Returns true if the lines name the site of each request.
    pub fn names_sites(&self) -> bool {
        self.requests.keys().any(|group| *group != [None; 3])
    }
}

impl Store {
    pub fn access_log(&self, service: &ServiceId) -> Option<&Arc<AccessLog>> {
        self.proxies.access_logs.get(service)
    }

    pub fn access_logs(&self) -> impl Iterator<Item = &Arc<AccessLog>> {
        self.proxies.access_logs.values()
    }

    /// Returns the latest judgment of a service's requests, from an investigation or
    /// a regular reading.
    pub fn logged_requests(&self, service: &ServiceId) -> Option<&RecentErrors> {
        let regular =
            self.access_log(service).filter(|log| !log.is_for_display).map(|log| &log.summary);
        let is_better = |investigated: &&RecentErrors| {
            regular.is_none_or(|regular| {
                let both_fail =
                    investigated.has_failing_requests() && regular.has_failing_requests();
                investigated.read_at.age(regular.read_at)
                    <= if both_fail { INVESTIGATION_LEAD } else { Duration::ZERO }
            })
        };
        self.recent_errors(service).filter(is_better).or(regular)
    }

    /// Returns true if `failures` in the log of `service` have lasted, or if a user has
    /// asked about them.
    pub fn are_confirmed(&self, service: &ServiceId, failures: &FailingRequests) -> bool {
        self.recent_errors(service).is_some_and(RecentErrors::has_failing_requests)
            || self
                .access_log(service)
                .is_some_and(|log| failures.first.age(log.summary.read_at) >= MIN_FAILURE_TIME)
    }

    /// Returns the service whose log has the requests of `route`. A proxy's log takes precedence.
    pub fn traffic_source(&self, route: &Route) -> Option<&Service> {
        let proxy =
            self.proxy_of(route).filter(|proxy| proxy.probe() != Some(crate::wiring::Probe::Off));
        proxy
            .filter(|proxy| self.access_log(&proxy.id).is_none_or(|log| log.names_sites()))
            .filter(|_| self.gap_in_settings(route).is_none())
            .or(self.service(&route.service))
    }

    pub(crate) fn record_access_log(&mut self, log: Arc<AccessLog>) {
        let id = log.summary.service.clone();
        self.dirty.swarm |= log.summary.has_request_trouble()
            || self.logged_requests(&id).is_some_and(RecentErrors::has_request_trouble);
        self.bump_revision(DataKind::Swarm);
        // An investigation also finds hosts in a proxy's errors, which a regular reading
        // must not drop.
        if log.names_sites() && !log.is_for_display {
            self.record_logged_hosts(&log.summary);
        }
        let mut all = std::mem::take(&mut self.proxies.access_logs);
        all.retain(|id, known| {
            self.service_or_proxy(id).is_some()
                && known.summary.read_at.age(log.summary.read_at).as_secs() < 3_600
        });
        all.insert(id, log);
        self.proxies.access_logs = all;
    }
}
