//! Groups the tasks of a service by slot, in order of creation.

use std::time::Duration;

use crate::{SlotKey, Task, TaskState, Timestamp};

/// The tasks of one service, sorted by slot and then from oldest to newest.
///
/// The order uses creation times, because a node that reconnects reports the states of its old
/// tasks again with new timestamps.
pub struct TaskHistory<'t> {
    tasks: Vec<&'t Task>,
}

impl<'t> TaskHistory<'t> {
    pub fn new(tasks: impl IntoIterator<Item = &'t Task>) -> Self {
        let mut tasks: Vec<&Task> = tasks.into_iter().collect();
        tasks.sort_unstable_by_key(|task| (task.slot_key(), task.created, &task.id));
        Self { tasks }
    }

    pub fn tasks(&self) -> &[&'t Task] {
        &self.tasks
    }

    /// Returns every slot that has at least one task.
    pub fn slots(&self) -> impl Iterator<Item = SlotHistory<'_, 't>> {
        self.tasks.chunk_by(|a, b| a.slot_key() == b.slot_key()).map(SlotHistory)
    }

    /// Returns the history of one slot, which may be empty.
    pub fn slot(&self, key: SlotKey<'_>) -> SlotHistory<'_, 't> {
        SlotHistory(slot_range(&self.tasks, key, |task| task.slot_key()))
    }

    /// Counts the tasks in the slot of `task` that were created after it and have terminated.
    pub fn terminated_after(&self, task: &Task) -> usize {
        let newer = self.slot(task.slot_key()).tasks().rev().take_while(|t| t.id != task.id);
        newer.filter(|t| t.state.is_terminal()).count()
    }
}

/// Returns the items of one slot from a list that is sorted by slot.
pub(super) fn slot_range<'i, T>(
    items: &'i [T],
    key: SlotKey<'_>,
    key_of: impl Fn(&T) -> SlotKey<'_>,
) -> &'i [T] {
    let rest = &items[items.partition_point(|item| key_of(item) < key)..];
    &rest[..rest.iter().take_while(|item| key_of(item) == key).count()]
}

/// The tasks of one slot, oldest first.
#[derive(Clone, Copy)]
pub struct SlotHistory<'h, 't>(pub(super) &'h [&'t Task]);

impl<'h, 't> SlotHistory<'h, 't> {
    pub fn tasks(self) -> std::iter::Copied<std::slice::Iter<'h, &'t Task>> {
        self.0.iter().copied()
    }

    /// Returns the newest task that matches `predicate`.
    pub fn newest(self, predicate: impl Fn(&Task) -> bool) -> Option<&'t Task> {
        self.tasks().rfind(|task| predicate(task))
    }

    /// Returns the longest time that the terminated or stopping task at `index` can have run. This
    /// is the time since its creation, minus the restart delay if it replaced another task.
    pub(super) fn run_time(self, index: usize) -> Duration {
        let task = self.0[index];
        let delay = if index > 0 { task.spec.restart.delay } else { Duration::ZERO };
        let lifetime = task.created.zip(self.ended_at(index)).map(|(from, to)| from.age(to));
        lifetime.unwrap_or_default().saturating_sub(delay)
    }

    /// Returns when the task at `index` terminated or was told to stop.
    pub(super) fn ended_at(self, index: usize) -> Option<Timestamp> {
        let task = self.0[index];
        match task.state {
            TaskState::Running => task.updated,
            TaskState::Shutdown => task.since,
            // An exit may be reported again later, but it can't have followed its replacement.
            _ if task.state.is_terminal() => {
                let replaced_at = self.0.get(index + 1).and_then(|next| next.created);
                task.since.into_iter().chain(replaced_at).min()
            }
            _ => None,
        }
    }
}
