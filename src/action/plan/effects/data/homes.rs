//! Finds the nodes on which a service has its data before a change.

use std::collections::{BTreeMap, BTreeSet};

use skep_cluster::{
    Mode, Mount, NodeId, Service, Store, Task,
    spec::Placeholders,
    volumes::{DataLocation, locate_data, started_tasks},
};

use crate::plan::effects::{Turnover, running_tasks};

/// The maximum number of slots that are checked for a service without running tasks.
const MAX_IDLE_SLOTS: u64 = 32;

/// A slot that has its data on `node`, or may have.
pub(super) struct User<'a> {
    pub slot: u64,
    pub node: NodeId,
    /// The running task, if there is one.
    pub task: Option<&'a Task>,
    /// The mounts, with their templates resolved.
    pub mounts: Vec<Mount>,
}

/// Where a service has its data.
pub(super) struct Homes<'a> {
    /// The slots that the change affects.
    pub users: Vec<User<'a>>,
    /// The nodes with data, each with its number of running tasks.
    pub nodes: BTreeMap<NodeId, u64>,
    /// True if only some of `nodes` have the current data, and it is unknown which.
    pub is_ambiguous: bool,
}

impl<'a> User<'a> {
    pub fn of_task(task: &'a Task, service: &Service, store: &Store) -> Option<Self> {
        let node = task.node.as_ref()?;
        // A task of an unfinished update has the mounts of an earlier spec.
        let is_current = task.spec.template == service.template;
        let mounts = if is_current { &service.mounts } else { &task.spec.mounts };

        let slot = task.slot.max(1);
        let placeholders =
            Placeholders { service, slot, task: Some(&task.id), node: store.node(node) };
        let mounts = mounts.iter().map(|mount| placeholders.resolve_mount(mount)).collect();
        Some(Self { slot, node: node.clone(), task: Some(task), mounts })
    }

    fn idle(slot: u64, node: &NodeId, service: &Service, store: &Store) -> Self {
        let placeholders = Placeholders { service, slot, task: None, node: store.node(node) };
        let passed_on = service.mounts.iter().filter(|mount| !mount.is_per_task());
        let mounts = passed_on.map(|mount| placeholders.resolve_mount(mount)).collect();
        Self { slot, node: node.clone(), task: None, mounts }
    }
}

impl<'a> Homes<'a> {
    /// Returns `None` if the service is not known to have run with any mount.
    pub fn find(change: &'a Turnover<'a>, store: &'a Store) -> Option<Self> {
        let before = change.before.filter(|before| !before.mounts.is_empty())?;
        let running = running_tasks(before, store);
        if running.is_empty() {
            return Self::of_idle(change, before, store);
        }

        let mut nodes = BTreeMap::new();
        for node in running.iter().filter_map(|task| task.node.clone()) {
            *nodes.entry(node).or_default() += 1;
        }
        let is_partial = !change.stopping.is_empty() || change.vacated.is_some();
        let affected = if is_partial { &change.stopping } else { &running };

        // The tasks on one node mostly have the same mounts, and one of them stands for the others.
        let mut users: Vec<User<'a>> = Vec::new();
        for user in affected.iter().filter_map(|task| User::of_task(task, before, store)) {
            if !users.iter().any(|other| other.node == user.node && other.mounts == user.mounts) {
                users.push(user);
            }
        }
        Some(Self { users, nodes, is_ambiguous: false })
    }

    fn of_idle(change: &Turnover<'_>, before: &Service, store: &Store) -> Option<Self> {
        let started = started_tasks(before, store).filter_map(|task| task.node.as_ref());
        let started = BTreeSet::from_iter(started.map(|id| store.current_id_of_host(id, before)));
        // Swarm deletes the tasks of a service that is scaled to 0.
        let has_lost_history = before.is_stopped()
            || before.mode == Mode::Replicated(0) && before.previous_replicas() > Some(0);
        if started.is_empty() && !has_lost_history && before.previous.is_none() {
            return None;
        }

        let (nodes, is_ambiguous) = match locate_data(before, store) {
            DataLocation::Current(nodes) => (nodes, false),
            _ if has_lost_history => (store.nodes().map(|node| node.id.clone()).collect(), true),
            _ if started.is_empty() => return None,
            _ => (started, true),
        };

        let mut users = Vec::new();
        for node in nodes.iter().filter(|node| change.vacated.is_none_or(|id| id == *node)) {
            let slots = distinct_slots(change.service);
            users.extend(slots.map(|slot| User::idle(slot, node, before, store)));
        }
        Some(Self { users, nodes: nodes.into_iter().map(|node| (node, 0)).collect(), is_ambiguous })
    }
}

/// Returns the slots of `service` whose mounts differ from each other.
pub(super) fn distinct_slots(service: &Service) -> impl Iterator<Item = u64> {
    match service.mode {
        Mode::Replicated(replicas) if service.mounts.iter().any(Mount::is_per_slot) => {
            1..=replicas.clamp(1, MAX_IDLE_SLOTS)
        }
        _ => 1..=1,
    }
}
