//! Handles data that has become unavailable, discarding it where stale data would mislead.

use std::sync::Arc;

use super::{Store, counts::Standing};
use crate::cluster::{ListId, Part, Scope, Timestamp};

/// A limit above the size of any real Swarm. Interrupted lists never remove tasks, so a long series
/// of them could otherwise grow the store without bound.
const MOST_TASKS: usize = 1_500_000;

impl Store {
    /// Records that some items of `part` are unreadable. The readable items are stored, but no
    /// conclusions are drawn from them.
    pub(super) fn has_gaps(&mut self, part: Part, why: Arc<str>, of_all: bool) {
        // An error from a per-service list must not replace one that is already recorded.
        if self.unread.why(part).is_some_and(|known| !of_all || *known == *why) {
            return;
        }
        self.moved_part(part);
        self.touched.all = true;
        if part == Part::Tasks {
            // Counts based on an incomplete list would be wrong.
            self.tasks_known = false;
            self.unreckoned.extend(self.services.keys().cloned());
        }
        self.unread.add_gaps(part, why);
    }

    /// Records that some tasks in `list` are unreadable.
    pub(super) fn list_has_gaps(&mut self, list: ListId, why: Arc<str>) {
        let Some(open) = self.lists.get_mut(&list) else { return };
        open.has_gaps = true;
        let of_all = open.scope == Scope::All;
        self.has_gaps(Part::Tasks, why, of_all);
    }

    /// Records that `part` was read completely, which clears any earlier error.
    pub(super) fn is_read(&mut self, part: Part) {
        if self.unread.remove(part) {
            self.moved_part(part);
            self.touched.all = true;
        }
    }

    /// Discards all tasks if their number exceeds `MOST_TASKS`.
    pub(super) fn bound_tasks(&mut self) {
        if self.tasks.len() > MOST_TASKS {
            self.lists.clear();
            let why = format!("more than {MOST_TASKS} tasks were listed");
            self.cannot_read(Part::Tasks, why.into());
        }
    }

    /// Records that requests for `part` are failing. Stale tasks are discarded because they would
    /// be mistaken for the current state. Other data keeps its last known value.
    pub(super) fn falls_silent(&mut self, part: Part, why: Arc<str>, since: Timestamp) {
        if part == Part::Tasks {
            self.cannot_read(part, Arc::clone(&why));
        } else {
            self.moved_part(part);
            self.touched.all = true;
        }
        self.unread.add_silent(part, why, since);
    }

    /// Marks `part` as unavailable and discards its data, which may be left from an earlier
    /// connection.
    pub(super) fn cannot_read(&mut self, part: Part, why: Arc<str>) {
        self.moved_part(part);
        self.roll += 1;
        self.touched.all = true;
        match part {
            Part::Nodes => {
                for (id, gone) in std::mem::take(&mut self.nodes) {
                    self.recount_on(&id, Standing::of(Some(&gone)), Standing::of(None));
                }
                self.count_nodes();
            }
            Part::Tasks => {
                let all: Vec<u32> = self.tasks.rows().map(|(place, _)| place).collect();
                for place in all {
                    self.remove_task(place);
                }
                // Lists that are still streaming would now be incomplete.
                self.lists.clear();
                self.tasks_known = false;
                self.unreckoned.extend(self.services.keys().cloned());
            }
            Part::Networks | Part::Secrets | Part::Configs => self.forget_objects(part),
            Part::Info | Part::Services | Part::Events => {}
        }
        self.unread.add(part, why);
    }
}
