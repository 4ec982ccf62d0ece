//! Compares timestamps with the current time, and records when each result will change.

use std::{cell::Cell, time::Duration};

use crate::Timestamp;

/// The time of one evaluation of the model. Triage uses the recorded deadline to evaluate an object
/// again only when the passage of time can change the result.
pub struct Clock {
    /// The current time on the manager's clock.
    pub now: Timestamp,
    next_check: Cell<Option<Timestamp>>,
}

impl Clock {
    pub fn new(now: Timestamp) -> Self {
        Self { now, next_check: Cell::new(None) }
    }

    /// Returns true if at least `limit` has passed since `since`, or if `since` is unknown.
    /// Otherwise, schedules a check for when the limit is reached.
    pub fn has_elapsed(&self, since: Option<Timestamp>, limit: Duration) -> bool {
        let Some(since) = since.filter(|since| since.age(self.now) < limit) else { return true };
        self.schedule_check(since.saturating_add(limit));
        false
    }

    /// Returns true if `at` is at most `within` ago, and schedules a check for when that stops
    /// being true.
    pub fn is_recent(&self, at: Option<Timestamp>, within: Duration) -> bool {
        let Some(at) = at.filter(|at| at.age(self.now) <= within) else { return false };
        self.schedule_check(at.saturating_add(within));
        true
    }

    pub(crate) fn schedule_check(&self, at: Timestamp) {
        if at > self.now && self.next_check.get().is_none_or(|scheduled| at < scheduled) {
            self.next_check.set(Some(at));
        }
    }

    /// Takes the next time at which a result may change without any change to the model.
    pub fn take_next_check(&self) -> Option<Timestamp> {
        self.next_check.take()
    }
}
