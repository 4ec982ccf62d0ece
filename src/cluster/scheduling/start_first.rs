//! Detects start-first updates in which a new task can't start alongside the old one.

use super::eligible;
use crate::cluster::{Node, PublishMode, Resources, Service, Store, Task, TaskState, Timestamp};

/// The reason why no eligible node can run a new task alongside the old tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRoom {
    /// The old task holds this host port.
    Port(u32),
    /// The node can't fit the reservations of both tasks.
    Reservation,
    /// A second task would exceed `--replicas-max-per-node`.
    MaxPerNode,
}

impl NoRoom {
    /// Returns a short label for the conflict.
    pub fn brief(self) -> String {
        match self {
            Self::Port(port) => format!("old task holds host port {port}"),
            Self::Reservation => "no room for a second reservation".into(),
            Self::MaxPerNode => "replicas-max-per-node".into(),
        }
    }

    /// Explains the conflict in a clause that can follow the service name.
    pub fn why(self) -> String {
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
pub fn no_room_beside(service: &Service, store: &Store) -> Option<NoRoom> {
    if &*service.update_config.order != "start-first" || service.mode.is_job() {
        return None;
    }
    let own = |node: &Node| -> Vec<&Task> {
        let here = store.tasks_of(&service.id).filter(|t| t.node.as_ref() == Some(&node.id));
        here.filter(|t| store.is_running(t) && t.is_wanted()).collect()
    };
    let mut found = None;
    let mut nodes = store.nodes().filter(|n| eligible(service, n)).peekable();
    nodes.peek()?;
    for node in nodes {
        let own = own(node);
        // A global task must be replaced on the same node. Other tasks can use any free node.
        if own.is_empty() && !service.mode.is_global() {
            return None;
        }
        match held(service, node, &own, store) {
            Some(why) => found = Some(why),
            None if service.mode.is_global() => {}
            None => return None,
        }
    }
    found
}

/// A start-first update that is stuck because a new task can't be placed.
#[derive(Clone, Copy, Debug)]
pub struct Stall<'s> {
    /// The newest task that is waiting for a node.
    pub task: &'s Task,
    /// The conflict with the old task, if that is the cause.
    pub why: Option<NoRoom>,
}

impl Stall<'_> {
    /// Returns the time when the task started waiting.
    pub fn began(&self) -> Option<Timestamp> {
        self.task.created
    }

    /// Explains the stall in a clause, falling back to the engine's error if the cause is unknown.
    pub fn words(&self) -> String {
        self.why.map_or_else(
            || format!("the new task can't be scheduled: {}", self.task.err),
            NoRoom::why,
        )
    }
}

/// Returns the stall if a start-first update can't place a new task while the old one is running,
/// and the update is making no other progress.
pub fn stalled<'s>(service: &Service, store: &'s Store) -> Option<Stall<'s>> {
    // Once another new task is running, its predecessor stops and releases its resources.
    waits_beside_old(service, store).filter(|_| !gets_on(service, store))
}

/// Returns true if a new task is starting or an old task is stopping.
pub(super) fn gets_on(service: &Service, store: &Store) -> bool {
    let is_up = |t: &Task| t.node.as_ref().and_then(|id| store.node(id)).is_some_and(Node::is_up);
    let starts = |t: &Task| {
        let is_placed = t.state.number() > TaskState::Pending.number() && !t.state.is_terminal();
        t.spec.template == service.template && is_placed && t.state != TaskState::Running
    };
    let stops = |t: &Task| t.state == TaskState::Running && !t.is_wanted();
    let moves = |t: &Task| (starts(t) || stops(t)) && is_up(t);
    store.tasks_of(&service.id).any(moves)
}

/// Returns the newest task of a start-first update that is pending while its predecessor runs.
pub fn waits_beside_old<'s>(service: &Service, store: &'s Store) -> Option<Stall<'s>> {
    if !service.is_updating() || &*service.update_config.order != "start-first" {
        return None;
    }
    let tasks = || store.tasks_of(&service.id).filter(|t| t.is_wanted());
    let place = |t: &Task| (t.slot, t.node.clone().filter(|_| t.slot == 0));
    let new = |t: &&Task| t.spec.template == service.template && t.state == TaskState::Pending;
    let waits = tasks().filter(new).filter(|t| !t.err.is_empty()).max_by_key(|t| t.created)?;
    let old = |t: &Task| store.is_running(t) && place(t) == place(waits);
    tasks().any(old).then(|| Stall { task: waits, why: no_room_beside(service, store) })
}

/// Returns the conflict between a new task and the service's existing tasks on `node`.
fn held(service: &Service, node: &Node, own: &[&Task], store: &Store) -> Option<NoRoom> {
    if own.is_empty() {
        return None;
    }
    let mut ports = service.ports.iter().filter(|p| p.mode == PublishMode::Host && p.published > 0);
    if let Some(port) = ports.next() {
        return Some(NoRoom::Port(port.published));
    }
    if service.max_per_node > 0 && own.len() as u64 >= service.max_per_node {
        return Some(NoRoom::MaxPerNode);
    }
    let free = store.free_on(node);
    let mut held = Resources::default();
    for task in own {
        held.add(&task.spec.reserved);
    }
    let short = service.reserved.parts().any(|(kind, want)| {
        let free = free.of(&kind);
        want > free && want <= free.saturating_add(held.of(&kind))
    });
    short.then_some(NoRoom::Reservation)
}
