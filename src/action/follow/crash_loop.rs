//! Detects crash loops. The engine keeps restarting such tasks and still reports the update as
//! completed.

use std::collections::HashMap;

use super::ActionTracker;
use crate::cluster::{
    Service, SlotKey, Store, Task, TaskState, Timestamp, current_spec_exit, exited_prematurely,
};

/// Number of failures in one slot that indicates a crash loop rather than a slow start. A lower
/// threshold applies if the manager's task history is too short to show this many.
const CRASH_LOOP_THRESHOLD: u64 = 3;

impl ActionTracker {
    /// Ignores task failures up to `now`. While other services in the stack are still starting, a
    /// task may fail only because a dependency isn't ready.
    pub fn ignore_failures_so_far(&mut self, now: Timestamp) {
        self.ignore_failures_until = now;
    }

    /// Returns a failure message if the update has finished and the new tasks are crash-looping.
    /// Newly created services are exempt, because they may be waiting for other new services.
    pub(super) fn crash_loop_message(&self, service: &Service, store: &Store) -> Option<String> {
        let is_new_service = service.update.is_none() && service.previous.is_none();
        if is_new_service || service.is_updating() || service.mode.is_job() {
            return None;
        }
        let last = current_spec_exit(service, store)?;
        let mut failures_by_slot: HashMap<SlotKey<'_>, u64> = HashMap::new();
        let has_exited = |t: &Task| t.failed() || exited_prematurely(t, service);
        let is_current_failure = |t: &&Task| t.spec.template == service.template && has_exited(t);
        let failed = store.tasks_of(&service.id).filter(is_current_failure);
        for task in failed.filter(|t| t.since > Some(self.ignore_failures_until)) {
            *failures_by_slot.entry(task.slot_key()).or_default() += 1;
        }
        let retained = store.info().history_limit.saturating_sub(1);
        let is_crash_loop =
            failures_by_slot.into_values().any(|n| n >= retained.clamp(2, CRASH_LOOP_THRESHOLD));
        let prefix = if service.update.is_some() { "the update finished, but " } else { "" };
        let symptom = match last.state {
            TaskState::Complete => "keep exiting with code 0",
            _ => "keep failing",
        };
        is_crash_loop.then(|| format!("{prefix}its tasks {symptom}"))
    }
}
