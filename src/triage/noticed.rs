//! Tracks when problems were detected, so that new ones can be listed first.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use super::{Problem, Severity, urgency::rank};
use crate::cluster::Timestamp;

/// How long a problem counts as new.
const NEW: Duration = Duration::from_secs(5 * 60);
/// A warning that has occurred more often than this no longer counts as new when it recurs.
const OFTEN: u32 = 2;

impl Problem {
    /// Returns true if the problem needs attention and was detected recently.
    pub fn is_new(&self, now: Timestamp) -> bool {
        self.is_loud() && self.noticed.is_some_and(|at| at.age(now) < NEW)
    }
}

/// Sorts like [`rank`], but puts new problems first within each severity, newest first.
pub(super) fn rank_new_first(problems: &mut [Arc<Problem>], now: Timestamp) {
    rank(problems);
    problems.sort_by_key(|problem| {
        let new = problem.noticed.filter(|_| problem.is_new(now));
        Reverse(problem.is_loud().then_some((problem.severity, new)))
    });
}

/// Records when a problem was detected or last escalated.
#[derive(Debug)]
pub(super) struct Noticed {
    at: Option<Timestamp>,
    /// The highest severity seen during this occurrence.
    worst: Severity,
    /// The rules that have reported the problem during this occurrence.
    rules: Vec<&'static str>,
}

impl Noticed {
    /// Starts tracking `problem`. `at` is `None` if the problem existed before skep started.
    pub fn new(problem: &Problem, at: Option<Timestamp>) -> Self {
        Self { at, worst: problem.severity, rules: vec![problem.rule] }
    }

    /// Returns the detection time, or `None` if the problem existed before skep started.
    pub fn at(&self) -> Option<Timestamp> {
        self.at
    }

    /// Records that a resolved problem has recurred.
    pub fn comes_again(&mut self, problem: &Problem, times: u32, now: Timestamp) {
        let is_news = problem.severity == Severity::Critical || times <= OFTEN;
        *self = Self::new(problem, if is_news { Some(now) } else { self.at });
    }

    /// Records that the problem is still open. It counts as new again if its severity rises or if
    /// another rule reports the same severity, as when an update pauses while a replica is missing.
    pub fn goes_on(&mut self, problem: &Problem, now: Timestamp) {
        let is_other = !self.rules.contains(&problem.rule);
        if problem.severity > self.worst || (is_other && problem.severity == self.worst) {
            self.at = Some(now);
        }
        self.worst = self.worst.max(problem.severity);
        if is_other {
            self.rules.push(problem.rule);
        }
    }
}
