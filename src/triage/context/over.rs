//! Identifies failures that a service has since recovered from.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use super::{Context, ServiceContext, nanos};
use crate::cluster::{Place, Task, TaskId, TaskState, Timestamp};

/// A task that runs this long shows that its slot recovered from earlier failures.
const RECOVERED: Duration = Duration::from_secs(60);
/// The maximum time between two fetches of a failing service's tasks.
const READ_AGAIN: Duration = Duration::from_secs(45);

impl<'a> ServiceContext<'a> {
    /// Returns true if the service has recovered from this task's failure.
    pub fn is_over(&self, task: &Task) -> bool {
        self.over.contains(&task.id)
    }

    /// Returns the failures that are resolved.
    ///
    /// A failure is resolved if a later task in its slot ran much longer, even if that task has
    /// since been moved or lost with its node. It is also resolved if a later task completed its
    /// work, or if the next task was not a retry.
    pub(super) fn find_over(&self, failed: &[&'a Task]) -> HashSet<&'a TaskId> {
        let mut over = HashSet::new();
        if failed.is_empty() {
            return over;
        }
        let grace = self.cx.thresholds.grace;
        // A single failure does not trigger extra polling, so rely on the clock in that case.
        let lasts = |task: &Task, least| match failed.len() {
            1 => self.cx.lasts(self.cx.runs_since(task), least),
            _ => was_seen_to_last(self.cx, task, least),
        };
        let ids: HashSet<&TaskId> = failed.iter().map(|t| &t.id).collect();
        let mut places: HashMap<Place<'_>, Vec<&Task>> =
            failed.iter().map(|t| (t.place(), Vec::new())).collect();
        for task in self.tasks.iter().copied() {
            places.entry(task.place()).and_modify(|all| all.push(task));
        }
        for mut all in places.into_values() {
            all.sort_by_key(|t| (t.created, &t.id));
            // Walk backward in time, tracking the running task and the longest finished run.
            let (mut running, mut ran) = (None, Duration::ZERO);
            // Resolving a failure also resolves earlier ones, so use the shortest required run
            // time.
            let mut least = Duration::MAX;
            for (at, task) in all.iter().copied().enumerate().rev() {
                if !ids.contains(&task.id) {
                    if task.is_wanted() && self.cx.store.is_running(task) {
                        running = Some(task);
                    } else {
                        ran = ran.max(self.ran(task));
                    }
                    continue;
                }
                let next = all.get(at + 1);
                let end = end(task, next.copied());
                // A retry is created immediately, or after the restart delay for a rejected task.
                // A task created later comes from a scale-up, and the tasks in between are gone.
                let rejected = task.state == TaskState::Rejected;
                let delay = if rejected { task.spec.restart.delay } else { Duration::ZERO };
                let retried_until = end.map(|end| end.shifted(nanos(grace.saturating_add(delay))));
                let is_scaled_since = |next: &Task| self.changed > end && next.since > self.changed;
                let is_new = |next: &&Task| {
                    next.created > retried_until
                        && (!ids.contains(&next.id) || is_scaled_since(next))
                };
                if retried_until.is_some() && next.is_some_and(is_new) {
                    ran = Duration::MAX;
                }
                let delay = if at > 0 { task.spec.restart.delay } else { Duration::ZERO };
                let life = lived(task, end).saturating_sub(delay);
                least = least.min(life.saturating_mul(2).max(grace));
                if ran >= least || running.is_some_and(|task| lasts(task, least)) {
                    over.insert(&task.id);
                }
                // A task that ran for a long time resolves earlier failures, even if it then
                // failed.
                if life >= RECOVERED {
                    ran = ran.max(life);
                }
            }
        }
        over
    }

    /// Returns the longest time that a finished or stopping task can have run. Returns
    /// `Duration::MAX` if it completed its work or its node was lost.
    fn ran(&self, task: &Task) -> Duration {
        let end = match task.state {
            TaskState::Running if !self.cx.store.is_running(task) => return Duration::MAX,
            TaskState::Complete if !task.ended_though_it_serves() => return Duration::MAX,
            // The task is being stopped.
            TaskState::Running => task.updated,
            _ if task.state.is_terminal() => task.since,
            _ => return Duration::ZERO,
        };
        lived(task, end).saturating_sub(task.spec.restart.delay)
    }
}

/// Returns true if `task` was observed running at least `limit` after it started. Elapsed time
/// alone is not enough, because the task may have failed since the last fetch.
pub(super) fn was_seen_to_last(cx: &Context<'_>, task: &Task, limit: Duration) -> bool {
    let since = cx.runs_since(task);
    if !cx.lasts(since, limit) {
        return false;
    }
    let heard = since.zip(cx.store.tasks_heard(&task.service));
    let is_seen = heard.is_none_or(|(since, heard)| since.age(heard) >= limit)
        || cx.lasts(since, limit.saturating_add(READ_AGAIN));
    if !is_seen {
        // A fetch that changes nothing does not trigger a re-evaluation, so schedule one.
        cx.again_at(cx.now.later(Duration::from_secs(1)));
    }
    is_seen
}

/// Returns when a task failed. A node that reconnects may report the failure again with a later
/// timestamp, so the result is capped at the creation time of the next task.
fn end(task: &Task, next: Option<&Task>) -> Option<Timestamp> {
    task.since.into_iter().chain(next.and_then(|next| next.created)).min()
}

/// Returns the time from a task's creation to `end`.
fn lived(task: &Task, end: Option<Timestamp>) -> Duration {
    task.created.zip(end).map_or(Duration::ZERO, |(created, end)| created.age(end))
}
