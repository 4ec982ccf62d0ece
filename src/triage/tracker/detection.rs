//! Tracks when problems were detected, so that new ones can be listed first.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::Timestamp;

use crate::problem::{Problem, RuleId, Severity, urgency::rank};

/// How long a problem counts as new.
const NEW_PROBLEM_WINDOW: Duration = Duration::from_secs(5 * 60);
/// A warning that has occurred more often than this no longer counts as new when it recurs.
const MAX_NEW_OCCURRENCES: u32 = 2;

impl Problem {
    /// Returns true if the problem needs attention and was detected recently.
    pub fn is_new(&self, now: Timestamp) -> bool {
        self.needs_attention()
            && self.detected_at.is_some_and(|at| at.age(now) < NEW_PROBLEM_WINDOW)
    }
}

/// Sorts like [`rank`], but within each severity, puts failing sites first by their traffic, and
/// then the newest problems.
pub(crate) fn rank_new_first(problems: &mut [Arc<Problem>], now: Timestamp) {
    rank(problems);
    problems.shared_sort_by_key(|problem| {
        let new = problem.detected_at.filter(|_| problem.is_new(now));
        // Without quorum, no site can be fixed.
        let reaches_users = |p: &Problem| p.is_about_requests() || p.rule == RuleId::QuorumLost;
        let traffic = if problem.rule == RuleId::QuorumLost { usize::MAX } else { problem.traffic };
        Reverse(
            problem.needs_attention().then(|| {
                (problem.severity, problem.with_related().any(reaches_users), traffic, new)
            }),
        )
    });
}

/// Records when a problem was detected or last escalated.
#[derive(Debug)]
pub(crate) struct Detection {
    at: Option<Timestamp>,
    /// The highest severity seen during this occurrence.
    max_severity: Severity,
    /// The rules that have reported the problem during this occurrence.
    rules: Vec<RuleId>,
}

impl Detection {
    /// Starts tracking `problem`. `at` is `None` if the problem existed before skep started.
    pub fn new(problem: &Problem, at: Option<Timestamp>) -> Self {
        Self { at, max_severity: problem.severity, rules: vec![problem.rule] }
    }

    /// Returns the detection time, or `None` if the problem existed before skep started.
    pub fn at(&self) -> Option<Timestamp> {
        self.at
    }

    /// Records that a resolved problem has recurred.
    pub fn record_recurrence(&mut self, problem: &Problem, occurrences: u32, now: Timestamp) {
        let counts_as_new =
            problem.severity == Severity::Critical || occurrences <= MAX_NEW_OCCURRENCES;
        *self = Self::new(problem, if counts_as_new { Some(now) } else { self.at });
    }

    /// Records that the problem is still open. It counts as new again if its severity rises or if
    /// another rule reports the same severity, as when an update pauses while a replica is missing.
    pub fn record_ongoing(&mut self, problem: &Problem, now: Timestamp) {
        let is_new_rule = !self.rules.contains(&problem.rule);
        if problem.severity > self.max_severity
            || (is_new_rule && problem.severity == self.max_severity)
        {
            self.at = Some(now);
        }
        self.max_severity = self.max_severity.max(problem.severity);
        if is_new_rule {
            self.rules.push(problem.rule);
        }
    }
}
