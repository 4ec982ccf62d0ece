//! Queries on a service's task history. The manager retains only the last few tasks of each slot.

use std::{collections::HashMap, time::Duration};

use super::ServiceContext;
use crate::cluster::{SlotKey, Task, Timestamp};

/// The maximum expected delay between the creation of a service and that of its first task.
const FIRST_TASK_DELAY: Duration = Duration::from_secs(60);

impl<'a> ServiceContext<'a> {
    /// Returns the crash-looping tasks that are within the task history limit.
    pub fn retained_loop_tasks(&self) -> Vec<&'a Task> {
        self.looping.iter().copied().filter(|task| self.is_retained(task)).collect()
    }

    /// Returns true if `task` is live or within its slot's history limit. The manager sometimes
    /// retains one extra task, which would make failure counts fluctuate during a crash loop.
    pub(super) fn is_retained(&self, task: &Task) -> bool {
        let cutoffs = self.history_cutoffs.get_or_init(|| self.compute_history_cutoffs());
        !task.state.is_terminal()
            || cutoffs.get(&task.slot_key()).is_none_or(|at| task.since >= *at)
    }

    /// Returns the end time of the oldest task to count, for each slot that exceeds the limit.
    fn compute_history_cutoffs(&self) -> HashMap<SlotKey<'a>, Option<Timestamp>> {
        let mut end_times: HashMap<SlotKey<'_>, Vec<Option<Timestamp>>> = HashMap::new();
        for task in self.tasks.iter().filter(|task| task.state.is_terminal()) {
            end_times.entry(task.slot_key()).or_default().push(task.since);
        }
        let limit = self.max_retained();
        if self.cx.store.info().history_limit == 0 {
            // The manager did not report its history limit.
            return HashMap::new();
        }
        let full = end_times.into_iter().filter(|(_, end_times)| end_times.len() > limit);
        full.map(|(slot, mut end_times)| {
            end_times.sort_unstable_by_key(|at| std::cmp::Reverse(*at));
            (slot, end_times[limit - 1])
        })
        .collect()
    }

    /// Returns how many finished tasks the manager retains per slot. Its limit includes the live
    /// task. In testing, it retained all tasks of a job.
    fn max_retained(&self) -> usize {
        if self.service.mode.is_job() {
            return usize::MAX;
        }
        let retained = self.cx.store.info().history_limit.saturating_sub(1).max(1);
        usize::try_from(retained).unwrap_or(usize::MAX)
    }

    /// Returns true if the manager may have pruned tasks of this single-replica service.
    pub fn may_have_pruned_tasks(&self) -> bool {
        let ended = self.tasks.iter().filter(|task| task.state.is_terminal()).count();
        let oldest = self.tasks.iter().filter_map(|task| task.created).min();
        let ages = self.service.created.zip(oldest).map(|(service, task)| service.age(task));
        ended >= self.max_retained() && ages.is_none_or(|age| age > FIRST_TASK_DELAY)
    }

    /// Returns true if a slot's history is full and its oldest task is part of the current
    /// failures.
    fn history_starts_with_failure(&self) -> bool {
        let mut ended: HashMap<SlotKey<'_>, (usize, Option<&Task>)> = HashMap::new();
        for task in self.tasks.iter().copied().filter(|task| task.state.is_terminal()) {
            let (count, oldest) = ended.entry(task.slot_key()).or_default();
            *count += 1;
            *oldest = oldest.filter(|current| current.since <= task.since).or(Some(task));
        }
        self.failure_streak.iter().any(|(task, _)| {
            let retained = ended.get(&task.slot_key());
            retained.is_some_and(|(count, oldest)| {
                *count >= self.max_retained() && oldest.is_some_and(|oldest| oldest.id == task.id)
            })
        })
    }

    /// Returns true if failures fill a slot's entire history, so earlier ones may have been pruned.
    pub fn history_is_full(&self) -> bool {
        let mut slots = HashMap::new();
        let ended = self.looping.iter().filter(|t| !t.state.is_failure());
        for task in self.failure_streak.iter().map(|(task, _)| task).chain(ended) {
            *slots.entry(task.slot_key()).or_insert(0_usize) += 1;
        }
        slots.values().any(|failed| *failed >= self.max_retained())
            || self.history_starts_with_failure()
    }
}
