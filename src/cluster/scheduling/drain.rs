//! Predicts which tasks can be rescheduled when they are evicted from a node, as in a drain.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use skep_base::sort::SharedSort;

use super::{
    NoRestart, conflicts_with_port, host_bindings, is_at_replica_limit, is_available, is_eligible,
    meets_constraints, no_restart, replica_limit, supports_platform,
};
use crate::{
    Availability, Node, NodeId, Port, Resources, Service, ServiceId, Store, Task, TaskState,
    history::current_spec_failure,
};

/// The effect of an eviction on one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionImpact {
    pub service: ServiceId,
    /// The number of evicted tasks that should be running on the node now.
    pub tasks: u64,
    /// The number of tasks in their restart delay. They move only after the delay ends.
    pub waiting: u64,
    /// The number of evicted tasks that are running.
    pub running: u64,
    /// The number of evicted tasks that fit on no other node.
    pub unschedulable: u64,
    /// The number of tasks that the restart policy will not replace.
    pub not_restarted: u64,
    /// The reason why those tasks are not replaced.
    pub no_restart: Option<NoRestart>,
    /// True if any task fits on no other node, including tasks in their restart delay.
    pub has_unschedulable: bool,
    /// True for a global service, whose tasks are stopped and need no replacement.
    pub global: bool,
    /// The number of the service's tasks that are running on other nodes.
    pub running_elsewhere: u64,
    /// The error with which the current spec is failing. Replacements will fail with it too, even
    /// if the evicted tasks run an older spec.
    pub spec_error: Option<Arc<str>>,
}

impl EvictionImpact {
    /// Creates the impact on `service` before any of its tasks on `node` has been counted.
    fn new(service: &Service, node: &Node, store: &Store) -> Self {
        Self {
            service: service.id.clone(),
            tasks: 0,
            waiting: 0,
            running: 0,
            unschedulable: 0,
            not_restarted: 0,
            no_restart: None,
            has_unschedulable: false,
            global: service.mode.is_global(),
            running_elsewhere: running_elsewhere(store, &service.id, &node.id),
            spec_error: current_spec_failure(service, store).map(|task| match &*task.err {
                "" => task.state.as_str().into(),
                _ => Arc::clone(&task.err),
            }),
        }
    }

    /// Returns the number of tasks that are expected to run successfully on other nodes.
    pub fn successful_moves(&self) -> u64 {
        if self.spec_error.is_some() { 0 } else { self.rescheduled() }
    }

    /// Returns the number of tasks that will be started on other nodes, even if they then fail.
    pub fn rescheduled(&self) -> u64 {
        if self.global {
            0
        } else {
            self.tasks.saturating_sub(self.unschedulable + self.not_restarted)
        }
    }
}

/// A node that can accept tasks, and its remaining capacity.
struct CandidateNode<'s> {
    node: &'s Node,
    free: Resources,
    /// The host ports that are in use.
    ports: Vec<&'s Port>,
    /// The task count of each service that has a per-node replica limit.
    limited_task_counts: HashMap<&'s ServiceId, u64>,
}

/// Returns true if the Swarm would evict `task` because `node` violates its constraints.
///
/// Constraints are rechecked whenever a node changes, unless the node is
/// paused (swarmkit `orchestrator/constraintenforcer`).
pub fn violates_constraints(store: &Store, node: &Node, task: &Task) -> bool {
    let is_violated = |service: &Service| !meets_constraints(&service.constraints, node);
    node.availability == Availability::Active
        && store.service(&task.service).is_some_and(is_violated)
}

/// Simulates evicting the tasks on `node` that match `is_evicted`, and returns the
/// effect per service.
///
/// Each task is placed on the eligible node with the most free memory, largest task first. Tasks in
/// their restart delay are placed last.
pub fn simulate_eviction(
    store: &Store,
    node: &Node,
    is_evicted: impl Fn(&Task) -> bool,
) -> Vec<EvictionImpact> {
    let mut candidates: Vec<CandidateNode<'_>> = store
        .nodes()
        .filter(|other| other.id != node.id && is_available(other))
        .map(|other| CandidateNode::new(other, store))
        .collect();

    let mut impacts: BTreeMap<&ServiceId, EvictionImpact> = BTreeMap::new();
    for task in evicted_tasks(store, node, is_evicted) {
        let Some(service) = store.service(&task.service) else { continue };
        let impact = impacts
            .entry(&task.service)
            .or_insert_with(|| EvictionImpact::new(service, node, store));

        let no_restart = no_restart(task, service, store);
        impact.no_restart = impact.no_restart.or(no_restart);
        let is_unschedulable =
            !impact.global && no_restart.is_none() && !try_place(&mut candidates, service, task);
        impact.has_unschedulable |= is_unschedulable;

        // A global task is tied to its node, so it stops immediately even during a restart delay.
        if task.is_in_restart_delay() && !impact.global {
            impact.waiting += 1;
            continue;
        }

        impact.tasks += 1;
        impact.running += u64::from(store.is_running(task));
        impact.unschedulable += u64::from(is_unschedulable);
        impact.not_restarted += u64::from(no_restart.is_some());
    }
    impacts.into_values().collect()
}

/// Returns the tasks that have to leave `node`, in the order in which they are placed.
fn evicted_tasks<'s>(
    store: &'s Store,
    node: &Node,
    is_evicted: impl Fn(&Task) -> bool,
) -> Vec<&'s Task> {
    let mut tasks: Vec<&Task> = store
        .tasks_on(&node.id)
        .map(|task| pending_replacement(task, node, store).unwrap_or(task))
        .filter(|task| task.is_wanted() && !task.state.is_terminal() && is_evicted(task))
        .collect();

    tasks.shared_sort_by_key(|task| {
        let size = (task.spec.reserved.memory, task.spec.reserved.nano_cpus);
        (task.is_in_restart_delay(), std::cmp::Reverse(size), &task.id)
    });
    tasks
}

/// Returns the pending replacement for a stopping task. The replacement may be waiting for
/// something that the old task holds on `node`, such as a host port.
fn pending_replacement<'s>(task: &Task, node: &Node, store: &'s Store) -> Option<&'s Task> {
    let service = store.service(&task.service)?;
    if !task.is_stopping() || !is_eligible(service, node) {
        return None;
    }

    let is_unassigned = |next: &Task| next.state == TaskState::Pending && next.node.is_none();
    let mut tasks =
        store.tasks_of(&service.id).filter(|next| next.is_wanted() && is_unassigned(next));
    tasks.find(|next| next.slot_key() == task.slot_key())
}

/// Counts the service's tasks that are running on other nodes, excluding drained nodes.
pub fn running_elsewhere(store: &Store, service: &ServiceId, node: &NodeId) -> u64 {
    let is_drained =
        |id: &NodeId| store.node(id).is_some_and(|n| n.availability == Availability::Drain);
    let is_unaffected = |t: &&Task| t.node.as_ref().is_some_and(|id| id != node && !is_drained(id));
    let running = store.tasks_of(service).filter(|t| store.is_running(t) && t.is_wanted());
    running.filter(is_unaffected).count() as u64
}

impl<'s> CandidateNode<'s> {
    fn new(node: &'s Node, store: &'s Store) -> Self {
        let free = store.free_on(node);
        let mut candidate =
            Self { node, free, ports: Vec::new(), limited_task_counts: HashMap::new() };

        for task in store.tasks_on(&node.id).filter(|task| task.is_wanted()) {
            if let Some(service) = store.service(&task.service) {
                candidate.record_task(service);
            }
        }
        candidate
    }

    fn record_task(&mut self, service: &'s Service) {
        self.ports.extend(host_bindings(service));
        if replica_limit(service.max_per_node).is_some() {
            *self.limited_task_counts.entry(&service.id).or_default() += 1;
        }
    }

    fn fits(&self, service: &Service, task: &Task) -> bool {
        let task_count = self.limited_task_counts.get(&service.id).copied().unwrap_or(0);
        task.spec.reserved.fits_in(&self.free)
            && !is_at_replica_limit(service.max_per_node, task_count)
            && !self.ports.iter().any(|bound| conflicts_with_port(service, bound))
            && is_eligible(service, self.node)
            && supports_platform(&task.spec.platforms, self.node)
    }
}

/// Places `task` on the best candidate node. Returns false if it fits on none of them.
fn try_place<'s>(candidates: &mut [CandidateNode<'s>], service: &'s Service, task: &Task) -> bool {
    let fitting = candidates.iter_mut().filter(|place| place.fits(service, task));
    let Some(place) = fitting.max_by_key(|place| place.free.memory) else { return false };
    place.free = place.free.saturating_sub(&task.spec.reserved);
    place.record_task(service);
    true
}
