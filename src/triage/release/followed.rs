//! Judges the rollouts that the user follows in the UI, while they run and for a while afterward.

use std::{sync::Arc, time::Duration};

use skep_cluster::{ServiceId, Since, Store, Timestamp};

use super::{ReleaseRead, ReleaseWatch, RequestFault, RequestWatch, has_outside_cause};
use crate::{
    facts::errors::{ErrorQuery, LoggedError, ServiceErrors},
    problem::{Problem, SiteRequests},
};

/// How long the logs are read after a rollout has ended.
pub(super) const WATCH_AFTER_END: Duration = Duration::from_secs(180);
/// How long failing requests must outlast a rollout before they count.
const MIN_FAULT_TIME: Duration = Duration::from_secs(10);
const ACCESS_LOG_INTERVAL: Duration = Duration::from_secs(20);

/// The errors of one service's rollout.
pub struct FollowedRollout {
    pub watch: ReleaseWatch,
    /// When the action that wrote the release started.
    started_at: Timestamp,
    /// When the rollout was last seen in progress.
    active_at: Timestamp,
}

impl FollowedRollout {
    pub fn new(watch: ReleaseWatch, started_at: Timestamp, now: Timestamp) -> Self {
        Self { watch, started_at, active_at: now }
    }

    /// Records that the rollout is still in progress.
    pub fn mark_active(&mut self, now: Timestamp) {
        self.active_at = now;
    }

    /// Returns the query that is due, unless the rollout has ended too long ago.
    pub fn next_query(&mut self, store: &Store, now: Timestamp) -> Option<ErrorQuery> {
        if self.active_at.age(now) >= WATCH_AFTER_END {
            return None;
        }
        self.watch.next_query(store, now)
    }

    /// Returns the new errors that count against the action that started at `action_start`. An
    /// earlier action is not to blame, and neither is any for errors that end by `excused_until`.
    pub fn errors_against(
        &self,
        action_start: Timestamp,
        excused_until: Option<Timestamp>,
    ) -> Vec<&LoggedError> {
        if action_start < self.started_at {
            return Vec::new();
        }
        let errors = self.watch.report().into_iter().flat_map(ServiceErrors::new_errors);
        errors.filter(|error| Some(error.last) > excused_until).collect()
    }

    /// Returns true if tasks logged `error` only while they started, and have stopped logging it. A
    /// database, for example, rejects the clients that connect before it is ready.
    pub fn has_ended_with_startup(&self, error: &LoggedError) -> bool {
        let Some(report) = self.watch.report() else { return false };
        let period = self.started_at..=*report.period.end();
        error.is_part_of_restart && !error.keeps_occurring(&period)
    }
}

/// The requests that depend on the services of one action.
pub struct FollowedRequests {
    watch: RequestWatch,
    pub services: Vec<ServiceId>,
    pub started_at: Timestamp,
    pub verdict: RequestVerdict,
    /// The last time at which the trouble of these services was traced to something else.
    caused_elsewhere_at: Option<Timestamp>,
}

/// How the requests after a rollout compare with those before it.
pub enum RequestVerdict {
    /// Describes each comparison. There are none until the rollout has converged.
    NoFaults(Vec<String>),
    /// Nothing got worse, but a site fails as it did before. The clauses say what was compared.
    StillFailing(Vec<String>),
    Failing(Vec<RequestFault>),
    /// Requests fail, but the cause is known to lie outside the release.
    CausedElsewhere,
}

impl FollowedRequests {
    /// Starts following the requests of `services`, which are about to be written.
    pub fn new(
        services: Vec<ServiceId>,
        site_requests: SiteRequests,
        store: &Store,
        now: Timestamp,
    ) -> Self {
        let mut watch = RequestWatch::new(site_requests);
        watch.add(services.clone(), store, now);
        let verdict = RequestVerdict::NoFaults(Vec::new());
        Self { watch, services, started_at: now, verdict, caused_elsewhere_at: None }
    }

    /// Returns the reads that are due. The first ones are those of the baseline.
    pub fn next_reads(&mut self, store: &Store, now: Timestamp) -> Vec<ReleaseRead> {
        let sites = self.watch.next_site_read(store, now);
        let due = Since::Ago(ACCESS_LOG_INTERVAL).resolve(now);
        let logs = self.watch.next_log_read(store, due, now);
        sites.into_iter().chain(logs).collect()
    }

    /// Updates the verdict once all services have converged, and returns the reads that are due.
    pub fn advance(
        &mut self,
        has_converged: impl Fn(&ServiceId) -> bool,
        problems: &[Arc<Problem>],
        store: &Store,
        now: Timestamp,
    ) -> Vec<ReleaseRead> {
        self.watch.collect_responses(store);
        if self.watch.converged_at().is_none() && self.services.iter().all(has_converged) {
            self.watch.start([], store, now);
        }
        let converged_at = self.watch.converged_at().filter(|at| at.age(now) < WATCH_AFTER_END);
        let Some(converged_at) = converged_at else { return Vec::new() };
        let judged_from = converged_at.max(self.caused_elsewhere_at.unwrap_or(converged_at));
        let decisive_from = judged_from.saturating_add(MIN_FAULT_TIME);
        let mut faults = self.watch.faults(store, decisive_from);
        faults.extend(self.watch.closed_ports(store, decisive_from));

        let changed = self.services.iter().cloned().collect();
        let is_elsewhere = |service| has_outside_cause(problems, service, &changed);
        let is_caused_elsewhere = if faults.is_empty() {
            self.watch.observed_services().any(is_elsewhere)
        } else {
            faults.iter().map(|fault| &fault.service).all(is_elsewhere)
        };
        self.verdict = if is_caused_elsewhere {
            self.caused_elsewhere_at = Some(now);
            RequestVerdict::CausedElsewhere
        } else if faults.is_empty() && self.watch.is_still_failing(now) {
            RequestVerdict::StillFailing(self.watch.comparisons(now))
        } else if faults.is_empty() {
            RequestVerdict::NoFaults(self.watch.comparisons(now))
        } else {
            RequestVerdict::Failing(faults)
        };
        self.next_reads(store, now)
    }

    pub fn record_access_log(&mut self, result: ServiceErrors) {
        self.watch.record_log(result);
    }

    pub fn has_faults(&self) -> bool {
        matches!(self.verdict, RequestVerdict::Failing(_))
    }

    /// Returns the time until which errors belong to an incident with another cause, if there was one.
    pub fn excused_until(&self) -> Option<Timestamp> {
        Some(self.caused_elsewhere_at?.saturating_add(MIN_FAULT_TIME))
    }
}
