//! Applies task lists to the store and maintains the task indexes by service and by node.

use super::{DataKind, OpenList, Store, Tally};
use crate::{
    ContainerExit, ListId, ListScope, Mode, NodeId, Service, ServiceId, StatePart, Task, TaskId,
    TaskState, Timestamp,
};

fn abnormal_end(task: &Task) -> Option<Timestamp> {
    task.since.filter(|_| task.state.is_failure() || task.completed_unexpectedly())
}

impl Store {
    pub(super) fn upsert_task(&mut self, list: ListId, task: Task, at: Timestamp) {
        let Some(index) = self.tasks.find(&task.id) else {
            return self.insert_task(list, task, at);
        };
        let Some(row) = self.tasks.row_mut(index) else { return };
        row.last_seen = row.last_seen.max(list);
        if task.version < row.task.version || task == row.task {
            return;
        }
        let before = std::mem::replace(&mut row.task, task.clone());
        let in_service = row.service_position;
        let in_node = row.node_position;
        self.bump_revision(DataKind::Tasks);
        let old_tally = self.tally_task(&before);
        let new_tally = self.tally_task(&task);
        self.total.replace(old_tally, new_tally);
        if before.service == task.service {
            let group = self.by_service.entry_ref(&task.service).or_default();
            group.tally.replace(old_tally, new_tally);
            group.revision = self.revision;
        } else {
            self.remove_from_service(&before.service, in_service, old_tally);
            self.add_to_service(&task.service, index, new_tally);
        }
        if before.node == task.node {
            if let Some(node) = &task.node {
                self.by_node.entry_ref(node).or_default().tally.replace(old_tally, new_tally);
            }
        } else {
            self.remove_from_node(before.node.as_ref(), in_node, old_tally);
            self.add_to_node(task.node.as_ref(), index, new_tally);
        }
        if let Some(at) = abnormal_end(&before) {
            self.abnormal_ends.remove(&(at, index));
        }
        self.abnormal_ends.extend(abnormal_end(&task).map(|at| (at, index)));
        self.mark_dirty(&before);
        self.mark_dirty(&task);
        if before.state != task.state {
            self.journal_task(Some(&before.state), &task, at);
        } else if before.err.is_empty() && !task.err.is_empty() && !task.state.is_terminal() {
            self.journal_task(None, &task, at);
        }
    }

    fn insert_task(&mut self, list: ListId, task: Task, at: Timestamp) {
        if self.by_service.get(&task.service).is_some_and(|group| group.latest_list > list) {
            return;
        }
        // Ignore the tasks of a removed service. They linger until they stop, and no event reports
        // when that happens. Network attachment tasks never have a service, so keep those.
        let is_removed = !self.services.contains_key(&task.service)
            && !task.service.as_str().is_empty()
            && self.services_listed
            && self.services_known();
        if is_removed {
            return;
        }
        self.bump_revision(DataKind::Tasks);
        if self.hidden_values.get().is_some() && !self.has_current_template(&task) {
            self.hidden_values.take();
        }
        if self.tasks_known {
            self.journal_task(None, &task, at);
        }
        self.mark_dirty(&task);
        let service = task.service.clone();
        let node = task.node.clone();
        let tally = self.tally_task(&task);
        self.total.add(tally, true);
        let ended_at = abnormal_end(&task);
        let index = self.tasks.insert(task, list);
        self.abnormal_ends.extend(ended_at.map(|at| (at, index)));
        self.add_to_service(&service, index, tally);
        self.add_to_node(node.as_ref(), index, tally);
    }

    pub(super) fn end_list(&mut self, list: ListId, at: Timestamp) {
        let Some(OpenList { scope, is_incomplete: has_gaps }) = self.lists.remove(&list) else {
            return;
        };
        self.mark_loaded(&scope);
        let removed: Vec<u32> = match &scope {
            ListScope::All => {
                self.tasks_listed_at = Some(at);
                if !self.tasks_known && !has_gaps {
                    self.bump_part_revision(StatePart::Tasks);
                    self.unavailable.remove(StatePart::Tasks);
                    self.tasks_known = true;
                    self.dirty.all = true;
                    self.pending_recount.extend(self.services.keys().cloned());
                    self.backfill_journal();
                }
                self.tasks
                    .rows()
                    .filter(|(_, row)| row.last_seen < list)
                    .map(|(at, _)| at)
                    .collect()
            }
            ListScope::Services(services) => {
                let mut removed = Vec::new();
                for service in services {
                    let Some(group) = self.by_service.get_mut(service) else { continue };
                    group.latest_list = list;
                    group.listed_at = Some(at);
                    let unseen =
                        |at: &&u32| self.tasks.row(**at).is_some_and(|r| r.last_seen < list);
                    removed.extend(group.tasks.iter().filter(unseen).copied());
                }
                removed
            }
            ListScope::Nodes(nodes) => {
                let groups = nodes.iter().filter_map(|node| self.by_node.get(node));
                let unseen = |at: &u32| self.tasks.row(*at).is_some_and(|r| r.last_seen < list);
                groups.flat_map(|group| group.tasks.iter().copied()).filter(unseen).collect()
            }
        };
        for index in removed {
            let service = self.tasks.row(index).map(|row| row.task.service.clone());
            self.record_data_location(index, at);
            self.remove_task(index);
            let group = service.and_then(|service| self.by_service.get_mut(&service));
            if let Some(group) = group.filter(|group| group.tasks.is_empty()) {
                group.emptied_at = Some(at);
            }
        }
    }

    /// Records a task that is about to be removed if its service may have left data on its node.
    fn record_data_location(&mut self, index: u32, at: Timestamp) {
        let Some(row) = self.tasks.row(index) else { return };
        let service = self.services.get(&row.task.service);
        let has_local_data = |service: &Service| {
            matches!(service.mode, Mode::Replicated(0..=1)) && service.local_volume().is_some()
        };
        if row.task.node.is_none() || !service.is_some_and(|service| has_local_data(service)) {
            return;
        }
        let mut task = row.task.clone();
        if !task.state.is_terminal() {
            task.state = TaskState::Shutdown;
            task.since = Some(at);
        }
        self.observations.record_removed_task(task);
    }

    /// Returns the time when a service's last task disappeared, or `None` if it has tasks. A recent
    /// time suggests that the service was just scaled.
    pub fn emptied_at(&self, service: &ServiceId) -> Option<Timestamp> {
        self.by_service.get(service).filter(|group| group.tasks.is_empty())?.emptied_at
    }

    pub(super) fn remove_task(&mut self, index: u32) {
        let Some(row) = self.tasks.row(index) else { return };
        let task = row.task.clone();
        let in_service = row.service_position;
        let in_node = row.node_position;
        self.bump_revision(DataKind::Tasks);
        let tally = self.tally_task(&task);
        self.total.add(tally, false);
        self.remove_from_service(&task.service, in_service, tally);
        self.remove_from_node(task.node.as_ref(), in_node, tally);
        self.mark_dirty(&task);
        self.container_exits.remove(&task.id);
        if let Some(at) = abnormal_end(&task) {
            self.abnormal_ends.remove(&(at, index));
        }
        self.tasks.remove(index);
    }

    /// Returns the tasks that have failed or have exited unexpectedly since `since`, newest first.
    pub fn abnormal_ends_since(&self, since: Timestamp) -> impl Iterator<Item = &Task> {
        self.note_read_of_all();
        let ends = self.abnormal_ends.range((since, 0)..).rev();
        ends.filter_map(|(_, index)| Some(&self.tasks.row(*index)?.task))
    }

    /// Stores the exit details that a node reported for a task's container.
    pub(crate) fn set_container_exit(&mut self, id: TaskId, mut exit: ContainerExit) {
        let Some(task) = self.task(&id).cloned() else { return };
        self.secrets_of(&task.service).hide_in([&mut exit.health_output].into_iter());
        self.container_exits.insert(id, exit);
        self.bump_revision(DataKind::Tasks);
        self.mark_dirty(&task);
    }

    /// Returns the exit details of a task's container, if they have been fetched from its node.
    pub fn container_exit(&self, id: &TaskId) -> Option<&ContainerExit> {
        self.container_exits.get(id)
    }

    // The methods below maintain the per-service and per-node indexes and their task counts.

    fn add_to_service(&mut self, service: &ServiceId, index: u32, tally: Tally) {
        let group = self.by_service.entry_ref(service).or_default();
        group.revision = self.revision;
        group.tally.add(tally, true);
        group.tasks.push(index);
        if let Some(row) = self.tasks.row_mut(index) {
            row.service_position = group.tasks.len() as u32 - 1;
        }
    }

    fn remove_from_service(&mut self, service: &ServiceId, position: u32, tally: Tally) {
        let Some(group) = self.by_service.get_mut(service) else { return };
        group.revision = self.revision;
        group.tally.add(tally, false);
        group.tasks.swap_remove(position as usize);
        if let Some(moved) = group.tasks.get(position as usize)
            && let Some(row) = self.tasks.row_mut(*moved)
        {
            row.service_position = position;
        }
    }

    fn add_to_node(&mut self, node: Option<&NodeId>, index: u32, tally: Tally) {
        let Some(node) = node else { return };
        let group = self.by_node.entry_ref(node).or_default();
        group.tally.add(tally, true);
        group.tasks.push(index);
        if let Some(row) = self.tasks.row_mut(index) {
            row.node_position = group.tasks.len() as u32 - 1;
        }
    }

    fn remove_from_node(&mut self, node: Option<&NodeId>, position: u32, tally: Tally) {
        let Some(node) = node else { return };
        let Some(group) = self.by_node.get_mut(node) else { return };
        group.tally.add(tally, false);
        group.tasks.swap_remove(position as usize);
        if let Some(moved) = group.tasks.get(position as usize)
            && let Some(row) = self.tasks.row_mut(*moved)
        {
            row.node_position = position;
        }
        if group.tasks.is_empty() {
            self.by_node.remove(node);
        }
    }
}
