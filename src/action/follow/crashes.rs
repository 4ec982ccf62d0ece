//! Detects crash loops. The engine keeps restarting such tasks and still reports the update as
//! completed.

use std::collections::HashMap;

use super::Follow;
use crate::cluster::{
    Place, Service, Store, Task, TaskState, Timestamp, ended_too_soon, spec_ends,
};

/// Number of failures in one slot that indicates a crash loop rather than a slow start. A lower
/// threshold applies if the manager's task history is too short to show this many.
const AGAIN: u64 = 3;

impl Follow {
    /// Ignores task failures up to `now`. While other services in the stack are still starting, a
    /// task may fail only because a dependency isn't ready.
    pub fn excuse_failures(&mut self, now: Timestamp) {
        self.alone_since = now;
    }

    /// Returns a failure message if the update has finished and the new tasks are crash-looping.
    /// Newly created services are exempt, because they may be waiting for other new services.
    pub(super) fn keeps_crashing(&self, service: &Service, store: &Store) -> Option<String> {
        let is_first = service.update.is_none() && service.previous.is_none();
        if is_first || service.is_updating() || service.mode.is_job() {
            return None;
        }
        let last = spec_ends(service, store)?;
        let mut places: HashMap<Place<'_>, u64> = HashMap::new();
        let has_ended = |t: &Task| t.failed() || ended_too_soon(t, service);
        let is_of_it = |t: &&Task| t.spec.template == service.template && has_ended(t);
        let failed = store.tasks_of(&service.id).filter(is_of_it);
        for task in failed.filter(|t| t.since > Some(self.alone_since)) {
            *places.entry(task.place()).or_default() += 1;
        }
        let kept = store.info().history_limit.saturating_sub(1);
        let is_often = places.into_values().any(|n| n >= kept.clamp(2, AGAIN));
        let ended = if service.update.is_some() { "the update finished, but " } else { "" };
        let how = match last.state {
            TaskState::Complete => "keep exiting with code 0",
            _ => "keep failing",
        };
        is_often.then(|| format!("{ended}its tasks {how}"))
    }
}
