//! Calculates how many tasks of a service the scheduler can place, and what limits that number.
//! Plugins and CSI volumes are not modeled.

use std::{collections::HashMap, sync::Arc};

use skep_base::sort::SharedSort;

use super::{may_run, supports_platform, unmet_constraint};
use crate::{
    Availability, Mode, Node, NodeId, Port, PublishMode, Resource, Resources, Service, ServiceId,
    Store, Task, TaskState,
};

/// What happens to a service's existing tasks while new tasks are placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldTasks {
    /// They keep running and count as placed.
    KeepRunning,
    /// Each one stops before its replacement starts, which frees its resources.
    StopFirst,
    /// Each old task runs until its replacement is running, so at least one new task must fit.
    StartFirst,
}

/// A reason why tasks can't be scheduled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CapacityLimit {
    /// No ready, active node meets the constraints.
    Nodes,
    /// No eligible node has a platform that the image supports.
    Platform,
    /// There is not enough of a resource left to reserve.
    Resource {
        kind: Resource,
        /// The hostname of the node with the largest free amount.
        best_node: Arc<str>,
        /// The free amount on that node.
        available: u64,
    },
    /// The `--replicas-max-per-node` limit.
    MaxPerNode,
    /// A host-mode port, which only one task per node can bind.
    Port(u32),
    /// No single limit is too low, but the limits in combination are.
    Combined,
}

/// The cluster's capacity for the tasks of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementCapacity {
    /// The number of tasks that fit.
    pub tasks: u64,
    /// The number of tasks that need a node.
    pub desired: u64,
    /// The number of nodes that are eligible to run the tasks.
    pub nodes: u64,
    /// Each limit that allows too few tasks, with the number that it allows.
    pub limits: Vec<(CapacityLimit, u64)>,
}

/// An eligible node and its free resources.
struct Candidate<'s> {
    node: &'s Node,
    free: Resources,
}

/// Calculates the capacity for the planned spec in `service`. The services in `removed` are assumed
/// to be removed, which frees their resources.
pub fn placement_capacity(
    service: &Service,
    old: OldTasks,
    removed: &[ServiceId],
    store: &Store,
) -> PlacementCapacity {
    let frees_resources =
        |id: &ServiceId| removed.contains(id) || old != OldTasks::StartFirst && *id == service.id;
    let mut freed: HashMap<&NodeId, Resources> = HashMap::new();
    let services = removed.iter().chain([&service.id]).filter(|id| frees_resources(id));
    for task in services.flat_map(|id| store.tasks_of(id)).filter(|t| t.is_wanted()) {
        if let Some(node) = &task.node {
            freed.entry(node).or_default().add(&task.spec.reserved);
        }
    }
    let candidate = |node: &'_ Node| {
        // The other services' tasks don't matter to a service that reserves nothing.
        if service.reserved.is_empty() {
            return node.capacity();
        }
        let reserved = store.reserved_on(node);
        let remaining =
            freed.get(&node.id).map_or(reserved.clone(), |freed| reserved.saturating_sub(freed));
        node.capacity().saturating_sub(&remaining)
    };
    let eligible_nodes = store.nodes().filter(|node| may_run(service, node));
    let mut candidates: Vec<Candidate<'_>> =
        eligible_nodes.map(|node| Candidate { node, free: candidate(node) }).collect();
    let nodes = candidates.len() as u64;
    let paused_tasks =
        if old == OldTasks::KeepRunning { tasks_on_paused_nodes(service, store) } else { 0 };
    let desired = match service.mode {
        Mode::Replicated(0) | Mode::ReplicatedJob { total: 0, .. } => 0,
        // A job needs room for only one task, because the others can wait their turn.
        Mode::ReplicatedJob { .. } => 1,
        _ if old == OldTasks::StartFirst => 1,
        Mode::Replicated(replicas) => replicas,
        Mode::Global | Mode::GlobalJob | Mode::Other(_) => (nodes + paused_tasks).max(1),
    };
    let unlimited = PlacementCapacity { tasks: u64::MAX, desired, nodes, limits: Vec::new() };
    // The node list is unavailable or has not loaded yet.
    if store.nodes().len() == 0 {
        return unlimited;
    }
    candidates.retain(|candidate| supports_platform(&service.platforms, candidate.node));
    if candidates.is_empty() {
        let limit = if nodes == 0 { CapacityLimit::Nodes } else { CapacityLimit::Platform };
        let limits = if paused_tasks < desired { vec![(limit, paused_tasks)] } else { Vec::new() };
        return PlacementCapacity { tasks: paused_tasks, limits, ..unlimited };
    }
    let capacity_on = |candidate: &Candidate<'_>, limit: &CapacityLimit| match limit {
        CapacityLimit::Resource { kind, .. } => {
            candidate.free.get(kind) / service.reserved.get(kind).max(1)
        }
        CapacityLimit::MaxPerNode => {
            let is_here = |t: &&Task| t.node.as_ref() == Some(&candidate.node.id) && t.is_wanted();
            let existing = store.tasks_of(&service.id).filter(is_here).count() as u64;
            match old {
                // The limit applies only when a task is scheduled, so lowering it evicts nothing.
                OldTasks::KeepRunning => service.max_per_node.max(existing),
                OldTasks::StopFirst => service.max_per_node,
                OldTasks::StartFirst => service.max_per_node.saturating_sub(existing),
            }
        }
        CapacityLimit::Port(port) => {
            u64::from(!is_port_in_use(*port, service, candidate.node, frees_resources, store))
        }
        CapacityLimit::Nodes | CapacityLimit::Platform | CapacityLimit::Combined => u64::MAX,
    };
    let max_per_node = if service.mode.is_global() { 1 } else { u64::MAX };
    let sum = |capacity_of: &dyn Fn(&Candidate<'_>) -> u64| {
        candidates
            .iter()
            .map(|candidate| capacity_of(candidate).min(max_per_node))
            .fold(paused_tasks, u64::saturating_add)
    };
    let limits = limits(service, &candidates);
    let tasks = sum(&|candidate| {
        limits.iter().map(|limit| capacity_on(candidate, limit)).min().unwrap_or(u64::MAX)
    });
    let capacities = limits.into_iter().map(|limit| {
        let capacity = sum(&|candidate| capacity_on(candidate, &limit));
        (limit, capacity)
    });
    let mut limits: Vec<(CapacityLimit, u64)> =
        capacities.filter(|(_, capacity)| *capacity < desired).collect();
    if limits.is_empty() && tasks < desired {
        limits.push((CapacityLimit::Combined, tasks));
    }
    PlacementCapacity { tasks, limits, ..unlimited }
}

/// Returns every limit that could apply to `service` on the candidate nodes.
fn limits(service: &Service, candidates: &[Candidate<'_>]) -> Vec<CapacityLimit> {
    let resource_limit = |(kind, _): (Resource, u64)| {
        let best = candidates.iter().max_by(|a, b| {
            let by_name = || b.node.hostname.cmp(&a.node.hostname);
            a.free.get(&kind).cmp(&b.free.get(&kind)).then_with(by_name)
        })?;
        let available = best.free.get(&kind);
        let best = Arc::clone(&best.node.hostname);
        Some(CapacityLimit::Resource { kind, best_node: best, available })
    };
    let mut limits: Vec<CapacityLimit> =
        service.reserved.amounts().filter_map(resource_limit).collect();
    limits.extend((service.max_per_node > 0).then_some(CapacityLimit::MaxPerNode));
    let mut ports: Vec<u32> = host_ports(service).map(|port| port.published).collect();
    ports.shared_sort();
    ports.dedup();
    limits.extend(ports.into_iter().map(CapacityLimit::Port));
    limits
}

/// Counts the service's running tasks on paused nodes, which keep their existing tasks.
fn tasks_on_paused_nodes(service: &Service, store: &Store) -> u64 {
    let keeps_tasks = |node: &Node| {
        node.availability == Availability::Pause
            && unmet_constraint(&service.constraints, node).is_none()
    };
    let is_on_paused_node =
        |t: &&Task| t.node.as_ref().and_then(|id| store.node(id)).is_some_and(keeps_tasks);
    let running = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    running.filter(is_on_paused_node).count() as u64
}

fn host_ports(service: &Service) -> impl Iterator<Item = &Port> {
    service.ports.iter().filter(|p| p.mode == PublishMode::Host && p.published > 0)
}

/// Returns true if a task on `node` already binds the host port that `service` needs.
fn is_port_in_use(
    number: u32,
    service: &Service,
    node: &Node,
    frees_resources: impl Fn(&ServiceId) -> bool,
    store: &Store,
) -> bool {
    let conflicts = |port: &Port| {
        let mut requested = host_ports(service).filter(|requested| requested.published == number);
        port.published == number && requested.any(|requested| requested.protocol == port.protocol)
    };
    let is_placed_here = |task: &Task| {
        task.node.as_ref() == Some(&node.id)
            && task.is_wanted()
            && task.state.ordinal() > TaskState::Pending.ordinal()
    };
    let mut rivals = store
        .services()
        .filter(|other| host_ports(other).any(conflicts) && !frees_resources(&other.id));
    rivals.any(|rival| store.tasks_of(&rival.id).any(is_placed_here))
}
