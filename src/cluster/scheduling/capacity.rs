//! Calculates how many tasks of a service the scheduler can place, and what limits that number.
//! Plugins and CSI volumes are not modeled.

use std::{cmp::Reverse, collections::HashMap, sync::Arc};

use skep_base::sort::SharedSort;

use super::{
    conflicts_with_port, holds_host_ports, host_bindings, host_ports, may_run, meets_constraints,
    replica_limit, supports_platform,
};
use crate::{
    Availability, Mode, Node, NodeId, Port, Resource, Resources, Service, ServiceId, Store, Task,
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
    let scenario = Scenario { service, old, removed, store };
    let mut candidates = scenario.eligible_nodes();
    let nodes = candidates.len() as u64;
    let paused_tasks =
        if old == OldTasks::KeepRunning { tasks_on_paused_nodes(service, store) } else { 0 };
    let desired = scenario.desired_tasks(nodes + paused_tasks);

    // The node list is unavailable or has not loaded yet.
    if store.nodes().len() == 0 {
        return PlacementCapacity { tasks: u64::MAX, desired, nodes, limits: Vec::new() };
    }

    candidates.retain(|candidate| supports_platform(&service.platforms, candidate.node));
    if candidates.is_empty() {
        let limit = if nodes == 0 { CapacityLimit::Nodes } else { CapacityLimit::Platform };
        let limits = if paused_tasks < desired { vec![(limit, paused_tasks)] } else { Vec::new() };
        return PlacementCapacity { tasks: paused_tasks, desired, nodes, limits };
    }

    let capacity_under = |limits: &[CapacityLimit]| {
        let per_node = candidates.iter().map(|candidate| scenario.capacity_on(candidate, limits));
        per_node.fold(paused_tasks, u64::saturating_add)
    };
    let possible_limits = possible_limits(service, &candidates);
    let tasks = capacity_under(&possible_limits);

    let mut limits = Vec::new();
    for limit in possible_limits {
        let capacity = capacity_under(std::slice::from_ref(&limit));
        if capacity < desired {
            limits.push((limit, capacity));
        }
    }
    if limits.is_empty() && tasks < desired {
        limits.push((CapacityLimit::Combined, tasks));
    }
    PlacementCapacity { tasks, desired, nodes, limits }
}

/// The arguments of [`placement_capacity`].
struct Scenario<'s> {
    service: &'s Service,
    old: OldTasks,
    removed: &'s [ServiceId],
    store: &'s Store,
}

impl<'s> Scenario<'s> {
    /// Returns true if the ports and reservations of the service `id` are available to new tasks.
    fn frees_resources(&self, id: &ServiceId) -> bool {
        self.removed.contains(id) || (self.old != OldTasks::StartFirst && *id == self.service.id)
    }

    /// Returns the reservations on each node that are available to new tasks.
    fn freed_reservations(&self) -> HashMap<&'s NodeId, Resources> {
        let services = self.removed.iter().chain([&self.service.id]);
        let tasks =
            services.filter(|id| self.frees_resources(id)).flat_map(|id| self.store.tasks_of(id));

        let mut freed: HashMap<&NodeId, Resources> = HashMap::new();
        for task in tasks.filter(|task| task.is_wanted()) {
            if let Some(node) = &task.node {
                freed.entry(node).or_default().add(&task.spec.reserved);
            }
        }
        freed
    }

    /// Returns the nodes that may run the service, regardless of their platform.
    fn eligible_nodes(&self) -> Vec<Candidate<'s>> {
        let freed = self.freed_reservations();
        self.store
            .nodes()
            .filter(|node| may_run(self.service, node))
            .map(|node| Candidate { node, free: self.free_on(node, freed.get(&node.id)) })
            .collect()
    }

    /// Returns the resources that new tasks can reserve on `node`.
    fn free_on(&self, node: &Node, freed: Option<&Resources>) -> Resources {
        // The other services' tasks don't matter to a service that reserves nothing.
        if self.service.reserved.is_empty() {
            return node.capacity();
        }

        let mut reserved = self.store.reserved_on(node);
        if let Some(freed) = freed {
            reserved = reserved.saturating_sub(freed);
        }
        node.capacity().saturating_sub(&reserved)
    }

    /// Returns the number of tasks that need a node. A global service has `global_tasks`.
    fn desired_tasks(&self, global_tasks: u64) -> u64 {
        let total = match self.service.mode {
            Mode::Replicated(replicas) => replicas,
            // A job needs room for only one task, because the others can wait their turn.
            Mode::ReplicatedJob { total, .. } => total.min(1),
            Mode::Global | Mode::GlobalJob | Mode::Other(_) => global_tasks.max(1),
        };
        if self.old == OldTasks::StartFirst { total.min(1) } else { total }
    }

    /// Returns the number of tasks that fit on `candidate` under all of the `limits`.
    fn capacity_on(&self, candidate: &Candidate<'_>, limits: &[CapacityLimit]) -> u64 {
        let max = if self.service.mode.is_global() { 1 } else { u64::MAX };
        limits.iter().map(|limit| self.allowed_by(limit, candidate)).fold(max, u64::min)
    }

    /// Returns the number of tasks that `limit` allows on `candidate`.
    fn allowed_by(&self, limit: &CapacityLimit, candidate: &Candidate<'_>) -> u64 {
        match limit {
            CapacityLimit::Resource { kind, .. } => {
                candidate.free.get(kind) / self.service.reserved.get(kind).max(1)
            }
            CapacityLimit::MaxPerNode => self.allowed_by_replica_limit(candidate.node),
            CapacityLimit::Port(port) => u64::from(!self.is_port_in_use(*port, candidate.node)),
            CapacityLimit::Nodes | CapacityLimit::Platform | CapacityLimit::Combined => u64::MAX,
        }
    }

    fn allowed_by_replica_limit(&self, node: &Node) -> u64 {
        let is_here = |task: &&Task| task.node.as_ref() == Some(&node.id) && task.is_wanted();
        let existing = self.store.tasks_of(&self.service.id).filter(is_here).count() as u64;

        let limit = self.service.max_per_node;
        match self.old {
            // The limit applies only when a task is scheduled, so lowering it evicts nothing.
            OldTasks::KeepRunning => limit.max(existing),
            OldTasks::StopFirst => limit,
            OldTasks::StartFirst => limit.saturating_sub(existing),
        }
    }

    /// Returns true if a task on `node` already binds the service's host port `number`.
    fn is_port_in_use(&self, number: u32, node: &Node) -> bool {
        let conflicts =
            |bound: &Port| bound.published == number && conflicts_with_port(self.service, bound);
        self.store
            .services()
            .filter(|other| host_bindings(other).any(conflicts) && !self.frees_resources(&other.id))
            .flat_map(|rival| self.store.tasks_of(&rival.id))
            .any(|task| task.node.as_ref() == Some(&node.id) && holds_host_ports(task))
    }
}

/// Returns every limit that could apply to `service` on the candidate nodes.
fn possible_limits(service: &Service, candidates: &[Candidate<'_>]) -> Vec<CapacityLimit> {
    let mut limits: Vec<CapacityLimit> = service
        .reserved
        .amounts()
        .filter_map(|(kind, _)| resource_limit(kind, candidates))
        .collect();

    if replica_limit(service.max_per_node).is_some() {
        limits.push(CapacityLimit::MaxPerNode);
    }

    let mut ports = host_ports(service);
    ports.shared_sort();
    ports.dedup();
    limits.extend(ports.into_iter().map(CapacityLimit::Port));
    limits
}

/// Returns the limit for a resource, which names the candidate with the largest free amount.
fn resource_limit(kind: Resource, candidates: &[Candidate<'_>]) -> Option<CapacityLimit> {
    let best = candidates
        .iter()
        .max_by_key(|candidate| (candidate.free.get(&kind), Reverse(&candidate.node.hostname)))?;
    let available = best.free.get(&kind);
    Some(CapacityLimit::Resource { kind, best_node: Arc::clone(&best.node.hostname), available })
}

/// Counts the service's running tasks on paused nodes, which keep their existing tasks.
fn tasks_on_paused_nodes(service: &Service, store: &Store) -> u64 {
    let keeps_tasks = |node: &Node| {
        node.availability == Availability::Pause && meets_constraints(&service.constraints, node)
    };
    let is_on_paused_node =
        |t: &&Task| t.node.as_ref().and_then(|id| store.node(id)).is_some_and(keeps_tasks);
    let running = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    running.filter(is_on_paused_node).count() as u64
}
