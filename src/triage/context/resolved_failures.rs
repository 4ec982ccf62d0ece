//! Identifies failures that a service has since recovered from.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use super::{Context, ServiceContext, nanos};
use crate::cluster::{SlotKey, Task, TaskId, TaskState, Timestamp};

/// A task that runs this long shows that its slot recovered from earlier failures.
const RECOVERY_TIME: Duration = Duration::from_secs(60);
/// The maximum time between two fetches of a failing service's tasks.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(45);

impl<'a> ServiceContext<'a> {
    /// Returns true if the service has recovered from this task's failure.
    pub fn is_resolved(&self, task: &Task) -> bool {
        self.resolved_failures.contains(&task.id)
    }

    /// Returns the failures that are resolved.
    ///
    /// A failure is resolved if a later task in its slot ran much longer, even if that task has
    /// since been moved or lost with its node. It is also resolved if a later task completed its
    /// work, or if the next task was not a retry.
    pub(super) fn find_resolved_failures(&self, failed: &[&'a Task]) -> HashSet<&'a TaskId> {
        let mut resolved = HashSet::new();
        if failed.is_empty() {
            return resolved;
        }
        let grace = self.cx.thresholds.grace;
        // A single failure does not trigger extra polling, so rely on the clock in that case.
        let has_run_for = |task: &Task, required| match failed.len() {
            1 => self.cx.has_elapsed(self.cx.running_since(task), required),
            _ => was_seen_running_for(self.cx, task, required),
        };
        let ids: HashSet<&TaskId> = failed.iter().map(|t| &t.id).collect();
        let mut slots: HashMap<SlotKey<'_>, Vec<&Task>> =
            failed.iter().map(|t| (t.slot_key(), Vec::new())).collect();
        for task in self.tasks.iter().copied() {
            slots.entry(task.slot_key()).and_modify(|slot_tasks| slot_tasks.push(task));
        }
        for mut slot_tasks in slots.into_values() {
            slot_tasks.sort_by_key(|t| (t.created, &t.id));
            // Walk backward in time, tracking the running task and the longest finished run.
            let (mut running, mut longest_run) = (None, Duration::ZERO);
            // Resolving a failure also resolves earlier ones, so use the shortest required run
            // time.
            let mut required = Duration::MAX;
            for (index, task) in slot_tasks.iter().copied().enumerate().rev() {
                if !ids.contains(&task.id) {
                    if task.is_wanted() && self.cx.store.is_running(task) {
                        running = Some(task);
                    } else {
                        longest_run = longest_run.max(self.max_run_time(task));
                    }
                    continue;
                }
                let next = slot_tasks.get(index + 1);
                let end = end_time(task, next.copied());
                // A retry is created immediately, or after the restart delay for a rejected task.
                // A task created later comes from a scale-up, and the tasks in between are gone.
                let rejected = task.state == TaskState::Rejected;
                let delay = if rejected { task.spec.restart.delay } else { Duration::ZERO };
                let retried_until =
                    end.map(|end| end.add_nanos(nanos(grace.saturating_add(delay))));
                let is_scaled_since =
                    |next: &Task| self.changed_at > end && next.since > self.changed_at;
                let is_new = |next: &&Task| {
                    next.created > retried_until
                        && (!ids.contains(&next.id) || is_scaled_since(next))
                };
                if retried_until.is_some() && next.is_some_and(is_new) {
                    longest_run = Duration::MAX;
                }
                let delay = if index > 0 { task.spec.restart.delay } else { Duration::ZERO };
                let run_time = lifetime(task, end).saturating_sub(delay);
                required = required.min(run_time.saturating_mul(2).max(grace));
                if longest_run >= required
                    || running.is_some_and(|task| has_run_for(task, required))
                {
                    resolved.insert(&task.id);
                }
                // A task that ran for a long time resolves earlier failures, even if it then
                // failed.
                if run_time >= RECOVERY_TIME {
                    longest_run = longest_run.max(run_time);
                }
            }
        }
        resolved
    }

    /// Returns the longest time that a finished or stopping task can have run. Returns
    /// `Duration::MAX` if it completed its work or its node was lost.
    fn max_run_time(&self, task: &Task) -> Duration {
        let end = match task.state {
            TaskState::Running if !self.cx.store.is_running(task) => return Duration::MAX,
            TaskState::Complete if !task.completed_unexpectedly() => return Duration::MAX,
            // The task is being stopped.
            TaskState::Running => task.updated,
            _ if task.state.is_terminal() => task.since,
            _ => return Duration::ZERO,
        };
        lifetime(task, end).saturating_sub(task.spec.restart.delay)
    }
}

/// Returns true if `task` was observed running at least `limit` after it started. Elapsed time
/// alone is not enough, because the task may have failed since the last fetch.
pub(super) fn was_seen_running_for(cx: &Context<'_>, task: &Task, limit: Duration) -> bool {
    let since = cx.running_since(task);
    if !cx.has_elapsed(since, limit) {
        return false;
    }
    let fetched_at = since.zip(cx.store.tasks_listed_at(&task.service));
    let is_seen = fetched_at.is_none_or(|(since, fetched_at)| since.age(fetched_at) >= limit)
        || cx.has_elapsed(since, limit.saturating_add(MAX_POLL_INTERVAL));
    if !is_seen {
        // A fetch that changes nothing does not trigger a re-evaluation, so schedule one.
        cx.schedule_check(cx.now.saturating_add(Duration::from_secs(1)));
    }
    is_seen
}

/// Returns when a task failed. A node that reconnects may report the failure again with a later
/// timestamp, so the result is capped at the creation time of the next task.
fn end_time(task: &Task, next: Option<&Task>) -> Option<Timestamp> {
    task.since.into_iter().chain(next.and_then(|next| next.created)).min()
}

/// Returns the time from a task's creation to `end`.
fn lifetime(task: &Task, end: Option<Timestamp>) -> Duration {
    task.created.zip(end).map_or(Duration::ZERO, |(created, end)| created.age(end))
}
