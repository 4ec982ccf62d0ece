//! Failures that are over: something else came after them in their place.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use super::{Context, ServiceContext, nanos};
use crate::cluster::{Place, Task, TaskId, TaskState, Timestamp};

/// A task that ran for so long had recovered from what failed before it.
const RECOVERED: Duration = Duration::from_secs(60);
/// The tasks of a service that keeps failing are read again within this time.
const READ_AGAIN: Duration = Duration::from_secs(45);

impl<'a> ServiceContext<'a> {
    /// Whether a failure says nothing about now.
    pub fn is_over(&self, task: &Task) -> bool {
        self.over.contains(&task.id)
    }

    /// Failures after which their place ran for much longer, whatever became of that since: it runs on, was moved, or
    /// its node was lost. So are those after which the work was done, and those whose next task is no retry.
    pub(super) fn find_over(&self, failed: &[&'a Task]) -> HashSet<&'a TaskId> {
        let mut over = HashSet::new();
        if failed.is_empty() {
            return over;
        }
        let grace = self.cx.thresholds.grace;
        // After a single failure no other is expected, and its service is not read for that.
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
            // Going back in time: the task that runs now, and the longest run of one that has ended.
            let (mut running, mut ran) = (None, Duration::ZERO);
            // Once the latest failures are over, so are the earlier ones: the shortest proof counts for all.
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
                // A retry is made at once, or after the delay that a rejected one waited for. A later task comes of a
                // scale-up, and what ran in between is gone.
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
                // One that ran for minutes and fails now has ended the failures before it.
                if life >= RECOVERED {
                    ran = ran.max(life);
                }
            }
        }
        over
    }

    /// Longest time that a task can have run which does not go on; for ever if its work is done or its node is lost.
    fn ran(&self, task: &Task) -> Duration {
        let end = match task.state {
            TaskState::Running if !self.cx.store.is_running(task) => return Duration::MAX,
            TaskState::Complete if !task.ended_though_it_serves() => return Duration::MAX,
            // It is being stopped.
            TaskState::Running => task.updated,
            _ if task.state.is_terminal() => task.since,
            _ => return Duration::ZERO,
        };
        lived(task, end).saturating_sub(task.spec.restart.delay)
    }
}

/// Whether a task was listed as running when it had run for so long. The clock alone proves nothing: it may have failed
/// like those before it since its service was last read.
pub(super) fn was_seen_to_last(cx: &Context<'_>, task: &Task, limit: Duration) -> bool {
    let since = cx.runs_since(task);
    if !cx.lasts(since, limit) {
        return false;
    }
    let heard = since.zip(cx.store.tasks_heard(&task.service));
    let is_seen = heard.is_none_or(|(since, heard)| since.age(heard) >= limit)
        || cx.lasts(since, limit.saturating_add(READ_AGAIN));
    if !is_seen {
        // A list that changes nothing has no rule look again.
        cx.again_at(cx.now.later(Duration::from_secs(1)));
    }
    is_seen
}

/// When a task failed. A node that comes back may tell that anew, but the next task was made right after it.
fn end(task: &Task, next: Option<&Task>) -> Option<Timestamp> {
    task.since.into_iter().chain(next.and_then(|next| next.created)).min()
}

/// The time from a task's creation to its end.
fn lived(task: &Task, end: Option<Timestamp>) -> Duration {
    task.created.zip(end).map_or(Duration::ZERO, |(created, end)| created.age(end))
}
