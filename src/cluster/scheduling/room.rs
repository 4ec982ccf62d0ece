//! Calculates how many tasks of a service the scheduler can place, and what limits that number.
//! Plugins and CSI volumes are not modeled.

use std::{collections::HashMap, sync::Arc};

use super::{may_run, supports, unmet};
use crate::cluster::{
    Availability, Mode, Node, NodeId, Port, PublishMode, Resource, Resources, Service, ServiceId,
    Store, Task, TaskState,
};

/// What happens to a service's existing tasks while new tasks are placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldTasks {
    /// They keep running and count as placed.
    Stay,
    /// Each one stops before its replacement starts, which frees its resources.
    StopFirst,
    /// Each one runs until its replacement is running, so at least one new task must fit.
    StopLast,
}

/// A reason why tasks can't be scheduled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Limit {
    /// No ready, active node meets the constraints.
    Nodes,
    /// No eligible node has a platform that the image supports.
    Platform,
    /// There is not enough of a resource left to reserve.
    Resource {
        kind: Resource,
        /// The hostname of the node with the largest free amount.
        best: Arc<str>,
        /// The free amount on that node.
        left: u64,
    },
    /// The `--replicas-max-per-node` limit.
    MaxPerNode,
    /// A host-mode port, which only one task per node can bind.
    Port(u32),
    /// No single limit is too low, but the limits in combination are.
    Together,
}

/// The cluster's capacity for the tasks of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Room {
    /// The number of tasks that fit.
    pub tasks: u64,
    /// The number of tasks that need a node.
    pub wanted: u64,
    /// The number of nodes that are eligible to run the tasks.
    pub nodes: u64,
    /// Each limit that allows too few tasks, with the number that it allows.
    pub limits: Vec<(Limit, u64)>,
}

/// An eligible node and its free resources.
struct Candidate<'s> {
    node: &'s Node,
    free: Resources,
}

/// Calculates the capacity for the planned spec in `service`. The services in `gone` are assumed to
/// be removed, which frees their resources.
pub fn room(service: &Service, old: OldTasks, gone: &[ServiceId], store: &Store) -> Room {
    let leaves =
        |id: &ServiceId| gone.contains(id) || old != OldTasks::StopLast && *id == service.id;
    let mut freed: HashMap<&NodeId, Resources> = HashMap::new();
    let services = gone.iter().chain([&service.id]).filter(|id| leaves(id));
    for task in services.flat_map(|id| store.tasks_of(id)).filter(|t| t.is_wanted()) {
        if let Some(node) = &task.node {
            freed.entry(node).or_default().add(&task.spec.reserved);
        }
    }
    let place = |node: &'_ Node| {
        let reserved = store.reserved_on(node);
        let stays = freed.get(&node.id).map_or(reserved.clone(), |freed| reserved.less(freed));
        node.capacity().less(&stays)
    };
    let meant = store.nodes().filter(|node| may_run(service, node));
    let mut places: Vec<Candidate<'_>> =
        meant.map(|node| Candidate { node, free: place(node) }).collect();
    let nodes = places.len() as u64;
    let stay = if old == OldTasks::Stay { on_paused(service, store) } else { 0 };
    let wanted = match service.mode {
        Mode::Replicated(0) | Mode::ReplicatedJob { total: 0, .. } => 0,
        // A job needs room for only one task, because the others can wait their turn.
        Mode::ReplicatedJob { .. } => 1,
        _ if old == OldTasks::StopLast => 1,
        Mode::Replicated(replicas) => replicas,
        Mode::Global | Mode::GlobalJob | Mode::Other(_) => (nodes + stay).max(1),
    };
    let all = Room { tasks: u64::MAX, wanted, nodes, limits: Vec::new() };
    // The node list is unavailable or has not loaded yet.
    if store.nodes().len() == 0 {
        return all;
    }
    places.retain(|place| supports(&service.platforms, place.node));
    if places.is_empty() {
        let limit = if nodes == 0 { Limit::Nodes } else { Limit::Platform };
        let limits = if stay < wanted { vec![(limit, stay)] } else { Vec::new() };
        return Room { tasks: stay, limits, ..all };
    }
    let room_on = |place: &Candidate<'_>, limit: &Limit| match limit {
        Limit::Resource { kind, .. } => place.free.of(kind) / service.reserved.of(kind).max(1),
        Limit::MaxPerNode => {
            let is_own = |t: &&Task| t.service == service.id && t.is_wanted();
            let here = store.tasks_on(&place.node.id).filter(is_own).count() as u64;
            match old {
                // The limit applies only when a task is scheduled, so lowering it evicts nothing.
                OldTasks::Stay => service.max_per_node.max(here),
                OldTasks::StopFirst => service.max_per_node,
                OldTasks::StopLast => service.max_per_node.saturating_sub(here),
            }
        }
        Limit::Port(port) => u64::from(!is_taken(*port, service, place.node, leaves, store)),
        Limit::Nodes | Limit::Platform | Limit::Together => u64::MAX,
    };
    let most = if service.mode.is_global() { 1 } else { u64::MAX };
    let sum = |on: &dyn Fn(&Candidate<'_>) -> u64| {
        places.iter().map(|place| on(place).min(most)).fold(stay, u64::saturating_add)
    };
    let limits = limits(service, &places);
    let tasks =
        sum(&|place| limits.iter().map(|limit| room_on(place, limit)).min().unwrap_or(u64::MAX));
    let rooms = limits.into_iter().map(|limit| {
        let room = sum(&|place| room_on(place, &limit));
        (limit, room)
    });
    let mut limits: Vec<(Limit, u64)> = rooms.filter(|(_, room)| *room < wanted).collect();
    if limits.is_empty() && tasks < wanted {
        limits.push((Limit::Together, tasks));
    }
    Room { tasks, limits, ..all }
}

/// Returns every limit that could apply to `service` on the candidate nodes.
fn limits(service: &Service, places: &[Candidate<'_>]) -> Vec<Limit> {
    let of_kind = |(kind, _): (Resource, u64)| {
        let best = places.iter().max_by(|a, b| {
            let by_name = || b.node.hostname.cmp(&a.node.hostname);
            a.free.of(&kind).cmp(&b.free.of(&kind)).then_with(by_name)
        })?;
        let (left, best) = (best.free.of(&kind), Arc::clone(&best.node.hostname));
        Some(Limit::Resource { kind, best, left })
    };
    let mut limits: Vec<Limit> = service.reserved.parts().filter_map(of_kind).collect();
    limits.extend((service.max_per_node > 0).then_some(Limit::MaxPerNode));
    let mut ports: Vec<u32> = host_ports(service).map(|port| port.published).collect();
    ports.sort_unstable();
    ports.dedup();
    limits.extend(ports.into_iter().map(Limit::Port));
    limits
}

/// Counts the service's running tasks on paused nodes, which keep their existing tasks.
fn on_paused(service: &Service, store: &Store) -> u64 {
    let keeps = |node: &Node| {
        node.availability == Availability::Pause && unmet(&service.constraints, node).is_none()
    };
    let is_there = |t: &&Task| t.node.as_ref().and_then(|id| store.node(id)).is_some_and(keeps);
    let own = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    own.filter(is_there).count() as u64
}

fn host_ports(service: &Service) -> impl Iterator<Item = &Port> {
    service.ports.iter().filter(|p| p.mode == PublishMode::Host && p.published > 0)
}

/// Returns true if a task on `node` already binds the host port that `service` needs.
fn is_taken(
    number: u32,
    service: &Service,
    node: &Node,
    leaves: impl Fn(&ServiceId) -> bool,
    store: &Store,
) -> bool {
    let is_asked = |port: &Port| {
        let mut asked = host_ports(service).filter(|asked| asked.published == number);
        port.published == number && asked.any(|asked| asked.protocol == port.protocol)
    };
    let is_placed = |t: &&Task| t.is_wanted() && t.state.number() > TaskState::Pending.number();
    let mut others = store.tasks_on(&node.id).filter(is_placed).filter(|t| !leaves(&t.service));
    others.any(|t| store.service(&t.service).is_some_and(|other| host_ports(other).any(is_asked)))
}
