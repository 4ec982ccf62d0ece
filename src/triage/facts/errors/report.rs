//! The distinct errors of a service.

use std::{cmp::Reverse, collections::BTreeSet, ops::RangeInclusive, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{
    ServiceId, TaskId, Timestamp,
    evidence::{RecentErrors, RunningError},
    logs::{
        ErrorKind, GroupKind, LabeledObject, ProxyError, Quote, Recurrence, StatedError,
        TREND_CELLS, host_in, package_in,
    },
};

use super::{Baseline, BaselineGap, Novelty, Trigger, line_changes::LogReach};
use crate::facts::{
    periods::NEW_ERROR_PERIOD,
    sites::{Traffic, traffic::RATE_LIMITED},
};

/// The number of occurrences from which an error can count as recurring.
pub(crate) const MIN_RECURRENCES: u64 = 3;
const MAX_ERRORS_AS_EVIDENCE: usize = 20;

/// One distinct error. All of its text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedError {
    pub kind: GroupKind,
    /// The message, with `…` for the parts that vary.
    pub pattern: Quote,
    /// The line that states the last occurrence.
    pub example: Quote,
    /// The message of the example. For a request, it is the method and the pattern of the path.
    pub message: Quote,
    pub(super) outer_host: Option<String>,
    pub example_task: TaskId,
    /// The time of the example in its log.
    pub example_at: Timestamp,
    pub count: u64,
    pub first: Timestamp,
    pub last: Timestamp,
    pub recurrence: Recurrence,
    /// The occurrences in equal spans of the period.
    pub trend: [u64; TREND_CELLS],
    /// The nodes whose tasks log the error.
    pub hosts: BTreeSet<String>,
    pub novelty: Novelty,
    pub trigger: Trigger,
    /// True if tasks log the line only while they start or stop.
    pub is_part_of_restart: bool,
    /// True if no task of an earlier spec is known to have logged the line.
    pub(super) is_only_in_release: bool,
    /// The only node that logs the error, although replicas on other nodes were read.
    pub only_on: Option<String>,
}

impl LoggedError {
    pub fn is_new(&self) -> bool {
        self.novelty == Novelty::New
    }

    /// Returns true if skep, a scanner or a bot causes the error. A server error on a path that has
    /// never succeeded may also be that of a new or rarely used page.
    pub fn is_harmless(&self) -> bool {
        let is_server_error = matches!(self.kind, GroupKind::FailedPath(status) | GroupKind::FailedRequests(status) if status != RATE_LIMITED);
        self.trigger != Trigger::Unknown && !is_server_error
    }

    /// Returns true if the error occurred at least three times, and still in the second half of
    /// `period`. A burst while a dependency restarts doesn't meet that.
    pub fn keeps_occurring(&self, period: &RangeInclusive<Timestamp>) -> bool {
        let middle = period.start().saturating_add(period.start().age(*period.end()) / 2);
        self.count >= MIN_RECURRENCES && self.last >= middle
    }

    /// Returns what the example states, in the form in which it is quoted.
    pub fn stated(&self) -> StatedError {
        if self.kind.is_request() {
            StatedError::parse(&self.example)
        } else {
            StatedError::with_message(&self.example, &self.message)
        }
    }

    pub(super) fn proxy_object(&self) -> Option<LabeledObject> {
        ProxyError::parse(&self.example)?.labeled_object()
    }

    /// Returns the key that sorts the most important error first.
    pub(super) fn rank(&self, now: Timestamp) -> impl Ord {
        let is_warning = self.kind == GroupKind::Warning;
        // A failed request is a symptom, whereas another error may be its cause.
        let is_symptom = self.kind.is_request();
        // New errors rank first, because a path that a release broke can be mistaken for one that
        // only scanners request.
        let distinction = (!self.is_new(), self.trigger, is_symptom, self.only_on.is_none());
        (
            is_warning,
            self.recurrence.has_ceased(now.nanos()),
            distinction,
            Reverse(self.count),
            &self.pattern,
        )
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
    /// The warnings, most important first. They never count as errors.
    pub warnings: Vec<LoggedError>,
    /// The kinds of line below the warning level. Only investigations and releases group them.
    pub(crate) infos: Vec<LoggedError>,
    pub(super) reach: LogReach,
    /// The failed requests for each status. `errors` has those for each path.
    pub failed_requests: Vec<LoggedError>,
    /// The number of requests with any status.
    pub requests: u64,
    pub traffic: Traffic,
    /// The number of occurrences that are in no group, because there were too many groups.
    pub ungrouped: u64,
    /// The number of logs, including the unread ones.
    pub logs: usize,
    pub unread: Vec<UnreadLog>,
    /// The time of the oldest line that was read.
    pub oldest: Option<Timestamp>,
    /// True if a log seems to have lost the start of the period to a rotation.
    pub has_rotated_log: bool,
    pub baseline: Baseline,
}

impl ServiceErrors {
    /// Returns the most important errors, in the form in which the rules use them.
    pub fn into_evidence(mut self) -> RecentErrors {
        (self.errors, self.warnings) =
            (self.merge_variants(&self.errors), self.merge_variants(&self.warnings));
        let start = *self.period.start();
        let end = *self.period.end();
        let period = self.released_at.map_or(start, |at| at.max(start))..=end;
        let keeps_occurring = |error: &LoggedError| {
            error.keeps_occurring(&period)
                && !error.recurrence.has_ceased(self.reach.read_until(end).nanos())
                && error.trigger == Trigger::Unknown
                && !self.has_work_resumed(error)
        };
        let is_evidence = |error: &&LoggedError| error.trigger != Trigger::Skep;
        let mut errors = Vec::from_iter(self.errors.iter().filter(is_evidence));
        // An access log only shows that a request failed, whereas another line may show why.
        errors
            .shared_sort_by_cached_key(|error| (!keeps_occurring(error), error.kind.is_request()));
        // A proxy has errors for many sites, and logs most of them only once.
        let rare = errors.split_off(MAX_ERRORS_AS_EVIDENCE.min(errors.len()));
        errors.extend(rare.into_iter().filter(|error| error.proxy_object().is_some()));
        let mut warnings = Vec::from_iter(self.warnings.iter().filter(is_evidence));
        // The most frequent warnings are usually those that never stop, which explain nothing.
        warnings.shared_sort_by_cached_key(|w| {
            (!keeps_occurring(w), w.count < 2, Reverse(w.recurrence.resumed_at()))
        });
        warnings.truncate(MAX_ERRORS_AS_EVIDENCE);
        let is_release_recent = self.released_at.is_some_and(|at| at.age(end) < NEW_ERROR_PERIOD);
        let to_evidence = |error: &LoggedError| RunningError {
            peer: (!error.kind.is_request())
                .then(|| host_in(&error.example).or(error.outer_host.clone()))
                .flatten(),
            package: package_in(&error.example),
            recurrence: error.recurrence.clone(),
            is_warning: error.kind == GroupKind::Warning,
            is_request: error.kind.is_request(),

            proxy_object: error.proxy_object(),
            error: error.stated().into(),
            task: error.example_task.clone(),
            count: error.count,
            first: error.first,
            last: error.last,
            keeps_occurring: keeps_occurring(error),
            is_triggered: error.trigger != Trigger::Unknown,
            has_onset: is_release_recent && error.is_new() || self.shows_onset(error),
            has_displaced_work: self.has_displaced_work(error),
            has_ended_work: self.has_ended_work(error),
            new_since: self.released_at.filter(|_| error.is_new()),
            only_on: error.only_on.clone(),
        };
        let requests = self.traffic.to_evidence(self.service.clone(), &self.period);
        // Only the log since the release shows whether a new error began with it.
        let has_undated_error = self.reach.sampled_since.is_none()
            && self.released_at.is_some_and(|at| at < start)
            && self.new_errors().any(|error| keeps_occurring(error) && error.trend[0] > 0);
        // A disk stays full until someone notices, which can take longer than the period.
        let has_undated_full_disk = self.reach.sampled_since.is_none()
            && self.errors.iter().any(|error| {
                let is_undated = keeps_occurring(error) && error.trend[0] > 0;
                is_undated && error.stated().kind == Some(ErrorKind::DiskFull)
            });
        RecentErrors {
            sampled_since: self.reach.sampled_since,
            moment: self.reach.moment,
            comparable_since: self.reach.comparable_since(),
            observations: [self.line_changes(), requests.observations].concat(),
            release_line: self.release_line(),

            may_have_failed_earlier: has_undated_error
                || has_undated_full_disk
                || self.traffic.may_have_failed_earlier(end),

            errors: errors.into_iter().map(to_evidence).collect(),
            warnings: warnings.into_iter().map(to_evidence).collect(),
            unread: self.unread.iter().map(|log| (log.task.clone(), log.reason.clone())).collect(),
            ..requests
        }
    }

    /// Returns the paths that make up one of [`Self::failed_requests`], most frequent first.
    pub fn failed_paths(&self, requests: &LoggedError) -> Vec<&LoggedError> {
        let GroupKind::FailedRequests(status) = requests.kind else { return Vec::new() };
        let paths = self.errors.iter().filter(|error| error.kind == GroupKind::FailedPath(status));
        let mut paths = Vec::from_iter(paths);
        paths.shared_sort_by_key(|path| Reverse(path.count));
        paths
    }

    /// Returns the new errors that may affect users.
    pub fn new_errors(&self) -> impl Iterator<Item = &LoggedError> {
        self.errors.iter().filter(|error| error.is_new() && !error.is_harmless())
    }

    /// Returns the reason that some errors are neither new nor old, if there are such errors.
    pub fn novelty_gap(&self) -> Option<&BaselineGap> {
        self.baseline.gap().filter(|_| self.errors.iter().any(|e| e.novelty == Novelty::Unknown))
    }
}
