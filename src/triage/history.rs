//! Queries on a service's task history. The manager retains only the last few tasks of each slot.

use std::{collections::HashMap, time::Duration};

use super::ServiceContext;
use crate::cluster::{Place, Task, Timestamp};

/// The maximum expected delay between the creation of a service and that of its first task.
const FIRST: Duration = Duration::from_secs(60);

impl<'a> ServiceContext<'a> {
    /// Returns the crash-looping tasks that are within the task history limit.
    pub fn loop_kept(&self) -> Vec<&'a Task> {
        self.looping.iter().copied().filter(|task| self.is_kept(task)).collect()
    }

    /// Returns true if `task` is live or within its slot's history limit. The manager sometimes
    /// retains one extra task, which would make failure counts fluctuate during a crash loop.
    pub(super) fn is_kept(&self, task: &Task) -> bool {
        let from = self.kept_from.get_or_init(|| self.kept_from());
        !task.state.is_terminal() || from.get(&task.place()).is_none_or(|at| task.since >= *at)
    }

    /// Returns the end time of the oldest task to count, for each slot that exceeds the limit.
    fn kept_from(&self) -> HashMap<Place<'a>, Option<Timestamp>> {
        let mut ends: HashMap<Place<'_>, Vec<Option<Timestamp>>> = HashMap::new();
        for task in self.tasks.iter().filter(|task| task.state.is_terminal()) {
            ends.entry(task.place()).or_default().push(task.since);
        }
        let most = self.most_kept();
        if self.cx.store.info().history_limit == 0 {
            // The manager did not report its history limit.
            return HashMap::new();
        }
        let full = ends.into_iter().filter(|(_, ends)| ends.len() > most);
        full.map(|(place, mut ends)| {
            ends.sort_unstable_by_key(|at| std::cmp::Reverse(*at));
            (place, ends[most - 1])
        })
        .collect()
    }

    /// Returns how many finished tasks the manager retains per slot. Its limit includes the live
    /// task. In testing, it retained all tasks of a job.
    fn most_kept(&self) -> usize {
        if self.service.mode.is_job() {
            return usize::MAX;
        }
        let kept = self.cx.store.info().history_limit.saturating_sub(1).max(1);
        usize::try_from(kept).unwrap_or(usize::MAX)
    }

    /// Returns true if the manager may have pruned tasks of this single-replica service.
    pub fn forgets(&self) -> bool {
        let ended = self.tasks.iter().filter(|task| task.state.is_terminal()).count();
        let oldest = self.tasks.iter().filter_map(|task| task.created).min();
        let ages = self.service.created.zip(oldest).map(|(service, task)| service.age(task));
        ended >= self.most_kept() && ages.is_none_or(|age| age > FIRST)
    }

    /// Returns true if a slot's history is full and its oldest task is part of the current
    /// failures.
    fn begins_with_failures(&self) -> bool {
        let mut ended: HashMap<Place<'_>, (usize, Option<&Task>)> = HashMap::new();
        for task in self.tasks.iter().copied().filter(|task| task.state.is_terminal()) {
            let (count, oldest) = ended.entry(task.place()).or_default();
            *count += 1;
            *oldest = oldest.filter(|known| known.since <= task.since).or(Some(task));
        }
        self.series.iter().any(|(task, _)| {
            let kept = ended.get(&task.place());
            kept.is_some_and(|(count, oldest)| {
                *count >= self.most_kept() && oldest.is_some_and(|oldest| oldest.id == task.id)
            })
        })
    }

    /// Returns true if failures fill a slot's entire history, so earlier ones may have been pruned.
    pub fn history_is_full(&self) -> bool {
        let mut slots = HashMap::new();
        let ended = self.looping.iter().filter(|t| !t.state.is_failure());
        for task in self.series.iter().map(|(task, _)| task).chain(ended) {
            *slots.entry(task.place()).or_insert(0_usize) += 1;
        }
        slots.values().any(|failed| *failed >= self.most_kept()) || self.begins_with_failures()
    }
}
