//! Detects start-first updates in which a new task can't start alongside the old one.

use super::{host_bindings, is_at_replica_limit, is_eligible};
use crate::{Node, Resources, Service, Store, Task, TaskState, Timestamp};

/// The reason why no eligible node can run a new task alongside the old tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartFirstConflict {
    /// The old task holds this host port.
    Port(u32),
    /// The node can't fit the reservations of both tasks.
    Reservation,
    /// A second task would exceed `--replicas-max-per-node`.
    MaxPerNode,
}

impl StartFirstConflict {
    /// Returns a short label for the conflict.
    pub fn label(self) -> String {
        match self {
            Self::Port(port) => format!("old task holds host port {port}"),
            Self::Reservation => "no room for a second reservation".into(),
            Self::MaxPerNode => "replicas-max-per-node".into(),
        }
    }

    /// Explains the conflict in a clause that can follow the service name.
    pub fn explain(self) -> String {
        match self {
            Self::Port(port) => {
                format!("the old task holds host port {port} until the new one runs")
            }
            Self::Reservation => "the reservations do not fit while the old task is running".into(),
            Self::MaxPerNode => "replicas-max-per-node leaves no room for a second task".into(),
        }
    }
}

/// Returns the conflict that would block a start-first update to the spec in `service` forever.
///
/// Returns `None` if the new task fits or the update order is stop-first. Only resources held by
/// the service's own tasks count, because other services may release theirs.
pub fn start_first_conflict(service: &Service, store: &Store) -> Option<StartFirstConflict> {
    if &*service.update_config.order != "start-first" || service.mode.is_job() {
        return None;
    }

    let mut last_conflict = None;
    for node in store.nodes().filter(|node| is_eligible(service, node)) {
        let own_tasks: Vec<&Task> = store
            .tasks_of(&service.id)
            .filter(|t| t.node.as_ref() == Some(&node.id) && store.is_running(t) && t.is_wanted())
            .collect();

        // A global task must be replaced on the same node. Other tasks can use any free node.
        match conflict_on_node(service, node, &own_tasks, store) {
            Some(conflict) => last_conflict = Some(conflict),
            None if service.mode.is_global() => {}
            None => return None,
        }
    }
    last_conflict
}

/// A start-first update that is stuck because a new task can't be placed.
#[derive(Clone, Copy, Debug)]
pub struct Stall<'s> {
    /// The newest task that is waiting for a node.
    pub task: &'s Task,
    /// The conflict with the old task, if that is the cause.
    pub conflict: Option<StartFirstConflict>,
}

impl Stall<'_> {
    /// Returns the time when the task started waiting.
    pub fn started_at(&self) -> Option<Timestamp> {
        self.task.created
    }

    /// Explains the stall in a clause, falling back to the engine's error if the cause is unknown.
    pub fn explain(&self) -> String {
        self.conflict.map_or_else(
            || format!("the new task can't be scheduled: {}", self.task.err),
            StartFirstConflict::explain,
        )
    }
}

/// Returns the stall if a start-first update can't place a new task while the old one is running,
/// and the update is making no other progress.
pub fn stalled_update<'s>(service: &Service, store: &'s Store) -> Option<Stall<'s>> {
    let stall = blocked_replacement(service, store)?;

    // Once another new task is running, its predecessor stops and releases its resources.
    if is_making_progress(service, store) {
        return None;
    }
    Some(stall)
}

/// Returns true if a new task is starting or an old task is stopping.
pub(super) fn is_making_progress(service: &Service, store: &Store) -> bool {
    let is_up = |t: &Task| t.node.as_ref().and_then(|id| store.node(id)).is_some_and(Node::is_up);
    let is_starting = |t: &Task| {
        let is_placed = t.state.ordinal() > TaskState::Pending.ordinal() && !t.state.is_terminal();
        t.spec.template == service.template && is_placed && t.state != TaskState::Running
    };
    let is_stopping = |t: &Task| t.state == TaskState::Running && !t.is_wanted();
    let is_progressing = |t: &Task| (is_starting(t) || is_stopping(t)) && is_up(t);
    store.tasks_of(&service.id).any(is_progressing)
}

/// Returns the newest task of a start-first update that is pending while its predecessor runs.
pub fn blocked_replacement<'s>(service: &Service, store: &'s Store) -> Option<Stall<'s>> {
    if !service.is_updating() || &*service.update_config.order != "start-first" {
        return None;
    }

    let tasks = || store.tasks_of(&service.id).filter(|t| t.is_wanted());
    let is_new_and_pending =
        |t: &&Task| t.spec.template == service.template && t.state == TaskState::Pending;
    let pending = tasks()
        .filter(is_new_and_pending)
        .filter(|t| !t.err.is_empty())
        .max_by_key(|t| t.created)?;

    let is_predecessor = |t: &Task| store.is_running(t) && t.slot_key() == pending.slot_key();
    if !tasks().any(is_predecessor) {
        return None;
    }
    Some(Stall { task: pending, conflict: start_first_conflict(service, store) })
}

/// Returns the conflict between a new task and the service's existing tasks on `node`.
fn conflict_on_node(
    service: &Service,
    node: &Node,
    own_tasks: &[&Task],
    store: &Store,
) -> Option<StartFirstConflict> {
    if own_tasks.is_empty() {
        return None;
    }

    if let Some(port) = host_bindings(service).next() {
        return Some(StartFirstConflict::Port(port.published));
    }
    if is_at_replica_limit(service.max_per_node, own_tasks.len() as u64) {
        return Some(StartFirstConflict::MaxPerNode);
    }
    if store.has_room_on(node, &service.reserved) {
        return None;
    }

    let free = store.free_on(node);
    let mut reserved_by_own = Resources::default();
    for task in own_tasks {
        reserved_by_own.add(&task.spec.reserved);
    }
    let is_blocked = service.reserved.amounts().any(|(kind, needed)| {
        let free = free.get(&kind);
        needed > free && needed <= free.saturating_add(reserved_by_own.get(&kind))
    });
    is_blocked.then_some(StartFirstConflict::Reservation)
}
