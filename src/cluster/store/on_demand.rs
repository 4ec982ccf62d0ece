//! A store that has only some of the tasks, for commands that are about a few objects.
//!
//! Tasks that were not loaded are unknown, and not absent. The store therefore records each read of
//! such tasks. Its owner discards the result, loads [`Store::take_missed_tasks`] and tries again, so
//! that a result is always the one that the complete store would give.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
};

use super::Store;
use crate::{ListScope, Mode, Node, NodeId, RestartCondition, Service, ServiceId, TaskState};

/// A part of a Swarm's tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskScope {
    /// True for every task, whatever the other fields have.
    pub is_all: bool,
    pub services: BTreeSet<ServiceId>,
    pub nodes: BTreeSet<NodeId>,
}

impl TaskScope {
    pub fn all() -> Self {
        Self { is_all: true, ..Self::default() }
    }

    pub fn of_services(services: impl IntoIterator<Item = ServiceId>) -> Self {
        Self { services: services.into_iter().collect(), ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn extend(&mut self, other: Self) {
        self.is_all |= other.is_all;
        self.services.extend(other.services);
        self.nodes.extend(other.nodes);
    }

    fn has_service(&self, id: &ServiceId) -> bool {
        self.is_all || self.services.contains(id)
    }

    fn has_node(&self, id: &NodeId) -> bool {
        self.is_all || self.nodes.contains(id)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct OnDemand {
    loaded: TaskScope,
    /// Shared with the copies of the store, in which plans simulate their changes.
    missed: Arc<Mutex<TaskScope>>,
    /// True while the store updates its own counts, which depend on whatever it has.
    pub is_applying: bool,
}

impl Store {
    /// Returns an empty store whose tasks are loaded as they turn out to be needed.
    pub fn on_demand() -> Self {
        Self { on_demand: Some(OnDemand::default()), ..Self::default() }
    }

    /// Returns true if reading any task needs no further request.
    pub fn has_all_tasks(&self) -> bool {
        self.on_demand.as_ref().is_none_or(|on_demand| on_demand.loaded.is_all)
    }

    /// Returns the tasks that were read since the last call, although they were not loaded. Every
    /// result that was computed from the store in that time is invalid unless this is empty.
    #[must_use]
    pub fn take_missed_tasks(&self) -> TaskScope {
        let Some(on_demand) = &self.on_demand else { return TaskScope::default() };
        std::mem::take(&mut on_demand.missed.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the tasks that a store on demand has loaded. From now on they count as outdated, so
    /// that reading one is a miss until it has been loaded again.
    pub fn expire_tasks(&mut self) -> TaskScope {
        let on_demand = self.on_demand.as_mut();
        on_demand.map(|on_demand| std::mem::take(&mut on_demand.loaded)).unwrap_or_default()
    }

    /// Counts the tasks in `scope` as loaded, without reading them again.
    pub fn keep_tasks(&mut self, scope: TaskScope) {
        if let Some(on_demand) = &mut self.on_demand {
            on_demand.loaded.extend(scope);
        }
    }

    pub(super) fn mark_loaded(&mut self, list: &ListScope) {
        let Some(on_demand) = &mut self.on_demand else { return };
        match list {
            ListScope::All => on_demand.loaded.is_all = true,
            ListScope::Services(ids) => on_demand.loaded.services.extend(ids.iter().cloned()),
            ListScope::Nodes(ids) => on_demand.loaded.nodes.extend(ids.iter().cloned()),
        }
    }

    /// Calls `record` with the missed tasks, unless `is_loaded` accepts the loaded ones.
    fn note_read(
        &self,
        is_loaded: impl FnOnce(&TaskScope) -> bool,
        record: impl FnOnce(&mut TaskScope),
    ) {
        let Some(on_demand) = &self.on_demand else { return };
        if on_demand.is_applying || is_loaded(&on_demand.loaded) || self.tasks_unavailable() {
            return;
        }
        record(&mut on_demand.missed.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(super) fn note_read_of_all(&self) {
        self.note_read(|loaded| loaded.is_all, |missed| missed.is_all = true);
    }

    pub(super) fn note_read_of_service(&self, id: &ServiceId) {
        // The store has no tasks of removed services, and the engine rejects a request for them.
        self.note_read(
            |loaded| loaded.has_service(id) || !self.services.contains_key(id),
            |missed| missed.services.extend([id.clone()]),
        );
    }

    pub(super) fn note_read_of_node(&self, id: &NodeId) {
        self.note_read(|loaded| loaded.has_node(id), |missed| missed.nodes.extend([id.clone()]));
    }

    /// Returns true if the counts of `service` come from its tasks, and not from the engine.
    pub(super) fn counts_tasks_of(&self, service: &Service) -> bool {
        match &self.on_demand {
            Some(on_demand) if self.tasks_known() => {
                on_demand.loaded.has_service(&service.id) || !self.has_exact_counts(service)
            }
            _ => self.tasks_known,
        }
    }

    /// Returns true if counting the tasks of `service` would only confirm the engine's counts.
    fn has_exact_counts(&self, service: &Service) -> bool {
        let Some(counts) = service.counts else { return false };
        let are_all_nodes_ready = self.health.ready == self.nodes.len();
        let is_complete = match service.mode {
            Mode::Replicated(replicas) => counts.running == replicas,
            // The engine doesn't count the slots of finished tasks as desired.
            Mode::Global => {
                are_all_nodes_ready
                    && counts.running == counts.desired
                    && service.restart.condition == RestartCondition::Any
                    && service.restart.max_attempts == 0
            }
            Mode::ReplicatedJob { .. } | Mode::GlobalJob | Mode::Other(_) => false,
        };
        is_complete && (are_all_nodes_ready || !self.has_task_on_lost_node(&service.id))
    }

    /// Returns true if the engine counts a task of `service` as running although its node is down.
    fn has_task_on_lost_node(&self, service: &ServiceId) -> bool {
        let is_lost = |node: &&Node| !node.is_up();
        let mut tasks = self.nodes().filter(is_lost).flat_map(|node| self.tasks_on(&node.id));
        tasks.any(|task| task.service == *service && task.state == TaskState::Running)
    }
}
