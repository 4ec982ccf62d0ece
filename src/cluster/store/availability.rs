//! Handles data that has become unavailable, discarding it where stale data would mislead.

use std::sync::Arc;

use super::{Store, counts::NodeStatus};
use crate::{ListId, ListScope, StatePart, Timestamp};

/// A limit above the size of any real Swarm. Interrupted lists never remove tasks, so a long series
/// of them could otherwise grow the store without bound.
const MAX_TASKS: usize = 1_500_000;

impl Store {
    /// Records that some items of `part` are unreadable. The readable items are stored, but no
    /// conclusions are drawn from them.
    pub(super) fn mark_incomplete(
        &mut self,
        part: StatePart,
        reason: Arc<str>,
        is_full_list: bool,
    ) {
        // An error from a per-service list must not replace one that is already recorded.
        if self
            .unavailable
            .reason(part)
            .is_some_and(|existing| !is_full_list || *existing == *reason)
        {
            return;
        }
        self.bump_part_revision(part);
        self.dirty.all = true;
        if part == StatePart::Tasks {
            // Counts based on an incomplete list would be wrong.
            self.tasks_known = false;
            self.pending_recount.extend(self.services.keys().cloned());
        }
        self.unavailable.add_incomplete(part, reason);
    }

    /// Records that some tasks in `list` are unreadable.
    pub(super) fn mark_list_incomplete(&mut self, list: ListId, reason: Arc<str>) {
        let Some(open) = self.lists.get_mut(&list) else { return };
        open.is_incomplete = true;
        let is_full_list = open.scope == ListScope::All;
        self.mark_incomplete(StatePart::Tasks, reason, is_full_list);
    }

    /// Records that `part` was read completely, which clears any earlier error.
    pub(super) fn mark_available(&mut self, part: StatePart) {
        if self.unavailable.remove(part) {
            self.bump_part_revision(part);
            self.dirty.all = true;
        }
    }

    /// Discards all tasks if their number exceeds `MOST_TASKS`.
    pub(super) fn enforce_task_limit(&mut self) {
        if self.tasks.len() > MAX_TASKS {
            self.lists.clear();
            let reason = format!("more than {MAX_TASKS} tasks were listed");
            self.mark_unavailable(StatePart::Tasks, reason.into());
        }
    }

    /// Records that requests for `part` are failing. Stale tasks are discarded because they would
    /// be mistaken for the current state. Other data keeps its last known value.
    pub(super) fn mark_unresponsive(
        &mut self,
        part: StatePart,
        reason: Arc<str>,
        since: Timestamp,
    ) {
        if part == StatePart::Tasks {
            self.mark_unavailable(part, Arc::clone(&reason));
        } else {
            self.bump_part_revision(part);
            self.dirty.all = true;
        }
        self.unavailable.add_unresponsive(part, reason, since);
    }

    /// Marks `part` as unavailable and discards its data, which may be left from
    /// an earlier connection.
    pub(super) fn mark_unavailable(&mut self, part: StatePart, reason: Arc<str>) {
        self.bump_part_revision(part);
        self.names_revision += 1;
        self.dirty.all = true;
        match part {
            StatePart::Nodes => {
                for (id, removed) in std::mem::take(&mut self.nodes) {
                    self.recount_on(
                        &id,
                        NodeStatus::from_node(Some(&removed)),
                        NodeStatus::from_node(None),
                    );
                }
                self.count_nodes();
            }
            StatePart::Tasks => {
                let indexes: Vec<u32> = self.tasks.rows().map(|(index, _)| index).collect();
                for index in indexes {
                    self.remove_task(index);
                }
                // Lists that are still streaming would now be incomplete.
                self.lists.clear();
                self.expire_tasks();
                self.tasks_known = false;
                self.pending_recount.extend(self.services.keys().cloned());
            }
            StatePart::Networks | StatePart::Secrets | StatePart::Configs => {
                self.forget_objects(part)
            }
            StatePart::Info | StatePart::Services | StatePart::Events => {}
        }
        self.unavailable.add_rejected(part, reason);
    }
}
