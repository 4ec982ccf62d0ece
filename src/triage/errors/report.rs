//! The distinct errors of a service.

use std::{cmp::Reverse, collections::BTreeSet, ops::RangeInclusive, sync::Arc, time::Duration};

use super::{Baseline, BaselineGap, Novelty};
use crate::{
    cluster::{RecentErrors, RunningError, ServiceId, TaskId, Timestamp},
    logs::{Histogram, ParsedLine, ProxyError, Quote, StatedError, TREND_CELLS},
    order::Order,
    text::sparkline,
};

/// The number of occurrences from which an error can count as recurring.
const MIN_RECURRENCES: u64 = 3;
/// An error has ceased once it is this many intervals overdue, but not before [`MIN_ABSENCE`].
const MISSED_OCCURRENCES: u32 = 8;
const MIN_ABSENCE: Duration = Duration::from_secs(60);
const MAX_ERRORS_AS_EVIDENCE: usize = 20;

/// One distinct error. All of its text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedError {
    /// The message, with `…` for the parts that vary.
    pub pattern: Quote,
    /// The line that states the last occurrence.
    pub example: Quote,
    pub example_task: TaskId,
    /// The time of the example in its log.
    pub example_at: Timestamp,
    pub count: u64,
    pub first: Timestamp,
    pub last: Timestamp,
    /// The occurrences in equal spans of the period.
    pub trend: [u64; TREND_CELLS],
    /// The nodes whose tasks log the error.
    pub hosts: BTreeSet<String>,
    pub novelty: Novelty,
    /// The only node that logs the error, although replicas on other nodes were read.
    pub only_on: Option<String>,
}

impl LoggedError {
    pub fn is_new(&self) -> bool {
        self.novelty == Novelty::New
    }

    /// Returns true if the error occurred at least three times, and still in the second half of
    /// `period`. A burst while a dependency restarts doesn't meet that.
    pub fn keeps_occurring(&self, period: &RangeInclusive<Timestamp>) -> bool {
        let middle = period.start().saturating_add(period.start().age(*period.end()) / 2);
        self.count >= MIN_RECURRENCES && self.last >= middle
    }

    /// Returns true if the error has been absent for much longer than its usual interval.
    fn has_ceased(&self, now: Timestamp) -> bool {
        let interval = self.first.age(self.last).div_f64(self.count.max(1) as f64);
        self.last.age(now) > interval.saturating_mul(MISSED_OCCURRENCES).max(MIN_ABSENCE)
    }

    /// Returns the key that sorts new errors first, then those of one node, then frequent ones.
    pub(super) fn rank(&self) -> (bool, bool, Reverse<u64>, &str) {
        (!self.is_new(), self.only_on.is_none(), Reverse(self.count), &self.pattern)
    }
}

/// A log that was not read in full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadLog {
    pub task: TaskId,
    pub name: String,
    pub host: String,
    pub reason: String,
}

/// The result of an [`super::ErrorQuery`].
#[derive(Clone, Debug)]
pub struct ServiceErrors {
    pub service: ServiceId,
    pub name: Arc<str>,
    pub period: RangeInclusive<Timestamp>,
    /// The image tag of the current spec, or the time of its rollout if that kept the tag.
    pub release: String,
    pub released_at: Option<Timestamp>,
    /// The errors, most important first.
    pub errors: Vec<LoggedError>,
    /// The number of occurrences that are in no group, because there were too many groups.
    pub ungrouped: u64,
    /// The number of logs, including the unread ones.
    pub logs: usize,
    pub unread: Vec<UnreadLog>,
    /// The time of the oldest line that was read.
    pub oldest: Option<Timestamp>,
    pub baseline: Baseline,
}

impl ServiceErrors {
    /// Returns the most important errors, in the form in which the rules use them.
    pub fn to_evidence(&self) -> RecentErrors {
        let (start, end) = (*self.period.start(), *self.period.end());
        let period = self.released_at.map_or(start, |at| at.max(start))..=end;
        let keeps_occurring =
            |error: &LoggedError| error.keeps_occurring(&period) && !error.has_ceased(end);
        let mut errors: Vec<&LoggedError> = self.errors.iter().collect();
        // An access log only shows that a request failed, whereas another line may show why.
        errors.order_by_cached_key(|error| {
            (!keeps_occurring(error), ParsedLine::parse(&error.example).request.is_some())
        });
        // A proxy has errors for many sites, and logs most of them only once.
        let proxy_object =
            |error: &LoggedError| ProxyError::parse(&error.example)?.labeled_object();
        let rare = errors.split_off(MAX_ERRORS_AS_EVIDENCE.min(errors.len()));
        errors.extend(rare.into_iter().filter(|error| proxy_object(error).is_some()));
        let errors = errors.into_iter().map(|error| RunningError {
            proxy_object: proxy_object(error),
            error: StatedError::parse(&error.example).into(),
            task: error.example_task.clone(),
            count: error.count,
            first: error.first,
            last: error.last,
            keeps_occurring: keeps_occurring(error),
            new_since: self.released_at.filter(|_| error.is_new()),
            only_on: error.only_on.clone(),
        });
        RecentErrors {
            service: self.service.clone(),
            read_at: end,
            errors: errors.collect(),
            unread: self.unread.iter().map(|log| (log.task.clone(), log.reason.clone())).collect(),
        }
    }

    pub fn new_errors(&self) -> impl Iterator<Item = &LoggedError> {
        self.errors.iter().filter(|error| error.is_new())
    }

    /// Returns the reason that some errors are neither new nor old, if there are such errors.
    pub fn novelty_gap(&self) -> Option<&BaselineGap> {
        self.baseline.gap().filter(|_| self.errors.iter().any(|e| e.novelty == Novelty::Unknown))
    }

    /// Describes what sets `error` apart, such as `new since 1.9`. The text may be empty.
    pub fn note(&self, error: &LoggedError) -> String {
        match (error.is_new(), &error.only_on) {
            (true, Some(host)) => format!("new, only on {host}"),
            (true, None) => format!("new since {}", self.release),
            (false, Some(host)) => format!("only on {host}"),
            (false, None) => String::new(),
        }
    }

    /// Draws the occurrences of `error` over the period. `▲` marks the rollout of the current spec.
    pub fn trend(&self, error: &LoggedError) -> String {
        let mut cells: Vec<char> = sparkline(&error.trend, TREND_CELLS).chars().collect();
        if let Some(at) = self.released_at.filter(|at| self.period.contains(at)) {
            let period = self.period.start().nanos()..=self.period.end().nanos();
            cells.insert(Histogram::cell_of(at.nanos(), &period, TREND_CELLS), '▲');
        }
        cells.into_iter().collect()
    }
}

/// Returns the errors of all `services`, most important first.
pub fn ranked_errors(services: &[ServiceErrors]) -> Vec<(&ServiceErrors, &LoggedError)> {
    let mut errors = Vec::new();
    for service in services {
        errors.extend(service.errors.iter().map(|error| (service, error)));
    }
    errors.order_by(|a, b| (a.1.rank(), &a.0.name).cmp(&(b.1.rank(), &b.0.name)));
    errors
}
