//! Decides the result of `--verify`, from the state of services before a write and after it.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use skep_cluster::{Service, ServiceId, Store, Timestamp, wiring::SocketCheck};

use super::{ReleaseCheck, ReleaseFault, ReleaseRead, ReleaseWatch, RequestFault, RequestWatch};
use crate::{
    facts::errors::{BaselineGap, LoggedError, ServiceErrors},
    problem::SiteRequests,
};

/// How long to wait for the task list, and for the reads before the write and after the period.
pub const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// If a command changes nothing, it verifies the releases of this long ago. It may be a retry.
const RETRY_WINDOW: Duration = Duration::from_secs(3_600);

/// The verification of the services that one command changes.
pub struct Verification {
    pub duration: Duration,
    checks: Vec<ReleaseCheck>,
    requests: RequestWatch,
    /// The period of the verification, once it has started.
    period: Option<RangeInclusive<Timestamp>>,
}

/// The result of a verification.
pub enum Verdict<'v> {
    /// The release is bad, and a rollback is justified.
    Failed { faults: Vec<(&'v ReleaseCheck, Vec<ReleaseFault>)>, requests: Vec<RequestFault> },
    /// The release can't be called good, but a rollback isn't justified either.
    Doubtful(Doubt<'v>),
    /// No fault was found in the period that ended at `end`. `comparisons` is `None` if no log and
    /// no port could be read, which leaves the release unverified.
    NoFaults { end: Timestamp, comparisons: Option<Comparisons> },
}

pub enum Doubt<'v> {
    /// The service was changed or removed meanwhile. A rollback would undo someone else's change.
    Superseded(&'v ReleaseCheck),
    /// No manager has listed the tasks since the period ended.
    TasksNotListed,
    /// Requests have become worse, but the release may not be the cause.
    Requests(Vec<RequestFault>),
    /// A path fails that was not seen to work before.
    UnusualPath(&'v ReleaseCheck, &'v LoggedError),
    /// A new error has stopped, but the usual log lines have not resumed.
    ErrorBeforeSilence(&'v ReleaseCheck, &'v LoggedError),
    /// An error keeps occurring, and the gap hides whether it is new.
    UnjudgedError(&'v ReleaseCheck, &'v LoggedError, &'v BaselineGap),
}

/// What a verification without faults has compared.
pub struct Comparisons {
    /// Describes each comparison of sites and access logs.
    pub requests: Vec<String>,
    /// True if requests fail as they did before the release.
    pub is_still_failing: bool,
    /// Whether the new tasks have logged new errors that then stopped. `None` if they had no line
    /// that could be judged.
    pub has_passing_errors: Option<bool>,
    pub has_read_ports: bool,
}

impl Verification {
    pub fn new(duration: Duration, site_requests: SiteRequests) -> Self {
        let requests = RequestWatch::new(site_requests);
        Self { duration, checks: Vec::new(), requests, period: None }
    }

    pub fn checks(&self) -> &[ReleaseCheck] {
        &self.checks
    }

    /// Returns the services that are verified.
    pub fn services(&self) -> BTreeSet<ServiceId> {
        self.checks.iter().map(|check| check.watch.service.clone()).collect()
    }

    pub fn has_check(&self, service: &ServiceId) -> bool {
        self.checks.iter().any(|check| check.watch.service == *service)
    }

    fn check_mut(&mut self, service: &ServiceId) -> Option<&mut ReleaseCheck> {
        self.checks.iter_mut().find(|check| check.watch.service == *service)
    }

    /// Adds the services that are about to be written, and returns the reads of their baselines.
    pub fn add(&mut self, ids: &[&ServiceId], store: &Store, now: Timestamp) -> [ReleaseRead; 3] {
        let mut errors = Vec::new();
        let mut sockets = Vec::new();
        for service in ids.iter().filter_map(|id| store.service(id)) {
            let (watch, query) = ReleaseWatch::before_write(service, store, now);
            let mut check = ReleaseCheck::new(service, watch);
            errors.push(query);
            sockets.extend(check.next_socket_query(store, now, now));
            self.checks.push(check);
        }
        self.requests.add(self.services(), store, now);
        [
            ReleaseRead::AccessLogs(self.requests.next_queries(store, now, now)),
            ReleaseRead::Errors(errors),
            ReleaseRead::Sockets(sockets),
        ]
    }

    pub fn has_baselines(&self) -> bool {
        !self.checks.iter().any(ReleaseCheck::is_reading) && self.requests.has_baseline()
    }

    /// Selects the services named `written`. If there are none, selects the recent releases that
    /// are `in_scope`.
    pub fn select(
        &mut self,
        written: &[String],
        in_scope: impl Fn(&Service) -> bool,
        store: &Store,
        now: Timestamp,
    ) {
        let is_written = |name: &str| written.iter().any(|written| written == name);
        self.checks.retain(|check| is_written(&check.name));
        for service in store.services() {
            let is_recent =
                || store.spec_changed_at(service).is_some_and(|at| at.age(now) < RETRY_WINDOW);
            let is_verified = if written.is_empty() {
                in_scope(service) && is_recent()
            } else {
                is_written(&service.name)
            };
            if is_verified && !self.has_check(&service.id) {
                let watch = ReleaseWatch::after_write(service, store, now);
                self.checks.push(ReleaseCheck::new(service, watch));
            }
        }
    }

    /// Starts the period. `converged` is the cluster's state at the end of the rollout.
    pub fn start(&mut self, converged: &Store, store: &Store, now: Timestamp) {
        self.checks.iter_mut().for_each(|check| check.start(converged));
        self.requests.start(self.services(), store, now);
        self.period = Some(now..=now.saturating_add(self.duration));
    }

    /// Returns the requests to the sites that are due, both for the baseline and in the period.
    pub fn next_site_read(&mut self, store: &Store, now: Timestamp) -> Option<ReleaseRead> {
        self.requests.next_site_read(store, now)
    }

    /// Returns the next read of the period that is due.
    pub fn next_read(&mut self, store: &Store, now: Timestamp) -> Option<ReleaseRead> {
        let end = *self.period.as_ref()?.end();
        if let Some(read) = self.next_site_read(store, now) {
            return Some(read);
        }
        // Read the access logs only after each site has a verdict. Until then, the proxy may still
        // be sending requests to the old tasks.
        if self.requests.are_sites_decided(end)
            && let Some(read) = self.requests.next_log_read(store, end, now)
        {
            return Some(read);
        }
        let checks = self.checks.iter_mut();
        let sockets = Vec::from_iter(checks.filter_map(|c| c.next_socket_query(store, now, end)));
        if !sockets.is_empty() {
            return Some(ReleaseRead::Sockets(sockets));
        }
        let mut errors = Vec::new();
        for check in &mut self.checks {
            if check.final_report(end).is_none() {
                check.watch.read_by(end);
                errors.extend(check.watch.next_query(store, now));
            }
        }
        (!errors.is_empty()).then_some(ReleaseRead::Errors(errors))
    }

    pub fn record_access_log(&mut self, result: ServiceErrors) {
        self.requests.record_log(result);
    }

    pub fn record_errors(&mut self, result: ServiceErrors, now: Timestamp) {
        if let Some(check) = self.check_mut(&result.service) {
            check.watch.record(result, now);
        }
    }

    pub fn record_sockets(&mut self, sockets: &SocketCheck, store: &Store) {
        if let Some(check) = self.check_mut(&sockets.query.service) {
            check.record_sockets(sockets, store);
        }
    }

    /// Returns the result, or `None` if there is still something to wait for.
    pub fn verdict(&self, store: &Store, now: Timestamp) -> Option<Verdict<'_>> {
        let period = self.period.as_ref()?;
        if let Some(check) = self.checks.iter().find(|check| check.watch.is_superseded(store)) {
            return Some(Verdict::Doubtful(Doubt::Superseded(check)));
        }

        let middle = period.start().saturating_add(self.duration / 2);
        let mut requests = self.requests.faults(store, middle);
        requests.extend(self.closed_ports(store, *period.end()));
        let faults = self.checks.iter().map(|check| (check, check.faults(store, period)));
        let faults = Vec::from_iter(faults.filter(|(_, faults)| !faults.is_empty()));
        if !faults.is_empty() || requests.iter().any(RequestFault::justifies_rollback) {
            return Some(Verdict::Failed { faults, requests });
        }

        let end = *period.end();
        let is_listed =
            |check: &ReleaseCheck| store.tasks_listed_at(&check.watch.service) >= Some(end);
        let are_tasks_current = self.checks.iter().all(is_listed);
        let is_complete = self.checks.iter().all(|check| check.is_complete(store, end))
            && self.requests.is_complete(end);
        if !(are_tasks_current && is_complete) && end.age(now) < READ_TIMEOUT {
            return None;
        }

        let doubt = if !are_tasks_current {
            Some(Doubt::TasksNotListed)
        } else if !requests.is_empty() {
            Some(Doubt::Requests(requests))
        } else {
            self.checks.iter().find_map(|check| doubt_about_errors(check, period))
        };
        Some(match doubt {
            Some(doubt) => Verdict::Doubtful(doubt),
            None => Verdict::NoFaults { end, comparisons: self.comparisons(store, end) },
        })
    }

    /// Returns the ports that refuse connections, unless the sockets of their service show the
    /// reason or may still show it.
    fn closed_ports(&self, store: &Store, end: Timestamp) -> Vec<RequestFault> {
        let mut closed = self.requests.closed_ports(store, end);
        closed.retain(|fault| {
            let mut own = self.checks.iter().filter(|check| check.watch.service == fault.service);
            own.any(|check| check.has_final_ports(end) && !check.has_closed_port())
        });
        closed
    }

    /// Describes the sites and the access logs that could not be compared. The text is untrusted.
    pub fn request_gaps(&self, end: Timestamp) -> Vec<String> {
        self.requests.gaps(end)
    }

    /// Returns `None` if there were logs or ports to read, and none of them could be read.
    fn comparisons(&self, store: &Store, end: Timestamp) -> Option<Comparisons> {
        let has_read = self.checks.iter().any(|check| check.read_counts(end) != (0, 0));
        if !has_read && self.checks.iter().any(|check| check.has_anything_to_read(store)) {
            return None;
        }
        let reports = self.checks.iter().filter_map(|check| check.final_report(end));
        let judged =
            reports.filter(|report| report.oldest.is_some() && report.novelty_gap().is_none());
        let has_read_ports = self.checks.iter().any(|check| check.read_counts(end).1 > 0);
        let mut requests = self.requests.comparisons(end);
        requests.extend(self.requests.describe_open_ports().filter(|_| !has_read_ports));
        Some(Comparisons {
            requests,
            is_still_failing: self.requests.is_still_failing(end),
            has_passing_errors: judged.map(|report| report.new_errors().next().is_some()).max(),
            has_read_ports,
        })
    }
}

fn doubt_about_errors<'v>(
    check: &'v ReleaseCheck,
    period: &RangeInclusive<Timestamp>,
) -> Option<Doubt<'v>> {
    if let Some(error) = check.failing_unusual_path(period) {
        return Some(Doubt::UnusualPath(check, error));
    }
    if let Some(error) = check.error_before_silence(*period.end()) {
        return Some(Doubt::ErrorBeforeSilence(check, error));
    }
    let (error, gap) = check.unjudged_error(period)?;
    Some(Doubt::UnjudgedError(check, error, gap))
}
