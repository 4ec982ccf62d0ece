//! Predicts which tasks can be rescheduled when they are evicted from a node, as in a drain.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{NoRestart, eligible, no_restart, spec_fails, supports, unmet};
use crate::cluster::{
    Availability, Node, NodeId, NodeState, PublishMode, Resources, Service, ServiceId, Store, Task,
    TaskState,
};

/// The effect of an eviction on one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    pub service: ServiceId,
    /// The number of evicted tasks that should be running on the node now.
    pub tasks: u64,
    /// The number of tasks in their restart delay. They move only after the delay ends.
    pub waiting: u64,
    /// The number of evicted tasks that are running.
    pub running: u64,
    /// The number of evicted tasks that fit on no other node.
    pub homeless: u64,
    /// The number of tasks that the restart policy will not replace.
    pub not_restarted: u64,
    /// The reason why those tasks are not replaced.
    pub no_restart: Option<NoRestart>,
    /// True if any task fits on no other node, including tasks in their restart delay.
    pub is_bound: bool,
    /// True for a global service, whose tasks are stopped and need no replacement.
    pub global: bool,
    /// The number of the service's tasks that are running on other nodes.
    pub elsewhere: u64,
    /// The error with which the current spec is failing. Replacements will fail with it too, even
    /// if the evicted tasks run an older spec.
    pub fails: Option<Arc<str>>,
}

impl Leaving {
    /// Returns the number of tasks that are expected to run successfully on other nodes.
    pub fn moves(&self) -> u64 {
        if self.fails.is_some() { 0 } else { self.starts() }
    }

    /// Returns the number of tasks that will be started on other nodes, even if they then fail.
    pub fn starts(&self) -> u64 {
        if self.global { 0 } else { self.tasks.saturating_sub(self.homeless + self.not_restarted) }
    }
}

/// A node that can accept tasks, and its remaining capacity.
struct FreeNode<'s> {
    node: &'s Node,
    free: Resources,
    /// The host ports that are in use.
    ports: Vec<u32>,
    /// The task count of each service that has a per-node replica limit.
    limited: HashMap<&'s ServiceId, u64>,
}

/// Returns true if the Swarm would evict `task` because `node` violates its constraints.
///
/// Constraints are rechecked whenever a node changes, unless the node is paused (swarmkit
/// `orchestrator/constraintenforcer`).
pub fn breaks_constraints(store: &Store, node: &Node, task: &Task) -> bool {
    let breaks = |service: &Service| unmet(&service.constraints, node).is_some();
    node.availability == Availability::Active && store.service(&task.service).is_some_and(breaks)
}

/// Simulates evicting the tasks on `node` that match `leaves`, and returns the effect per service.
///
/// Each task is placed on the eligible node with the most free memory, largest task first. Tasks in
/// their restart delay are placed last.
pub fn leaving(store: &Store, node: &Node, leaves: impl Fn(&Task) -> bool) -> Vec<Leaving> {
    let mut places: Vec<FreeNode<'_>> =
        store.nodes().filter(|n| n.id != node.id).filter_map(|n| place(store, n)).collect();
    let wanted = |t: &&Task| t.is_wanted() && !t.state.is_terminal() && leaves(t);
    let here = store.tasks_on(&node.id);
    let here = here.map(|task| next_here(task, node, store).unwrap_or(task));
    let mut tasks: Vec<&Task> = here.filter(wanted).collect();
    tasks.sort_by_key(|t| {
        let size = (t.spec.reserved.memory, t.spec.reserved.nano_cpus);
        (t.waits_for_its_delay(), std::cmp::Reverse(size), &t.id)
    });
    let mut found: BTreeMap<&ServiceId, Leaving> = BTreeMap::new();
    for task in tasks {
        let Some(service) = store.service(&task.service) else { continue };
        let one = found.entry(&task.service).or_insert_with(|| Leaving {
            service: service.id.clone(),
            tasks: 0,
            waiting: 0,
            running: 0,
            homeless: 0,
            not_restarted: 0,
            no_restart: None,
            is_bound: false,
            global: service.mode.is_global(),
            elsewhere: running_elsewhere(store, &service.id, &node.id),
            fails: spec_fails(service, store).map(|task| match &*task.err {
                "" => task.state.word().into(),
                _ => Arc::clone(&task.err),
            }),
        });
        let no_restart = no_restart(task, service, store);
        one.no_restart = one.no_restart.or(no_restart);
        let is_homeless = !one.global && no_restart.is_none() && !takes(&mut places, service, task);
        one.is_bound |= is_homeless;
        // A global task is tied to its node, so it stops immediately even during a restart delay.
        if task.waits_for_its_delay() && !one.global {
            one.waiting += 1;
            continue;
        }
        one.tasks += 1;
        one.running += u64::from(store.is_running(task));
        one.homeless += u64::from(is_homeless);
        one.not_restarted += u64::from(no_restart.is_some());
    }
    found.into_values().collect()
}

/// Returns the pending replacement for a stopping task. The replacement may be waiting for
/// something that the old task holds on `node`, such as a host port.
fn next_here<'s>(task: &Task, node: &Node, store: &'s Store) -> Option<&'s Task> {
    let service = store.service(&task.service)?;
    if !task.is_stopping() || !eligible(service, node) {
        return None;
    }
    let waits = |next: &Task| next.state == TaskState::Pending && next.node.is_none();
    let mut tasks = store.tasks_of(&service.id).filter(|next| next.is_wanted() && waits(next));
    tasks.find(|next| next.place() == task.place())
}

/// Counts the service's tasks that are running on other nodes, excluding drained nodes.
pub fn running_elsewhere(store: &Store, service: &ServiceId, node: &NodeId) -> u64 {
    let drains =
        |id: &NodeId| store.node(id).is_some_and(|n| n.availability == Availability::Drain);
    let stays = |t: &&Task| t.node.as_ref().is_some_and(|id| id != node && !drains(id));
    let running = store.tasks_of(service).filter(|t| store.is_running(t) && t.is_wanted());
    running.filter(stays).count() as u64
}

fn place<'s>(store: &'s Store, node: &'s Node) -> Option<FreeNode<'s>> {
    if node.state != NodeState::Ready || node.availability != Availability::Active {
        return None;
    }
    let free = store.free_on(node);
    let mut place = FreeNode { node, free, ports: Vec::new(), limited: HashMap::new() };
    for task in store.tasks_on(&node.id).filter(|t| t.is_wanted()) {
        if let Some(service) = store.service(&task.service) {
            place.note(service);
        }
    }
    Some(place)
}

fn host_ports(service: &Service) -> impl Iterator<Item = u32> {
    let host = service.ports.iter().filter(|p| p.mode == PublishMode::Host && p.published > 0);
    host.map(|p| p.published)
}

impl<'s> FreeNode<'s> {
    fn note(&mut self, service: &'s Service) {
        self.ports.extend(host_ports(service));
        if service.max_per_node > 0 {
            *self.limited.entry(&service.id).or_default() += 1;
        }
    }

    fn fits(&self, service: &Service, task: &Task) -> bool {
        let here = self.limited.get(&service.id).copied().unwrap_or(0);
        task.spec.reserved.fits(&self.free)
            && (service.max_per_node == 0 || here < service.max_per_node)
            && host_ports(service).all(|port| !self.ports.contains(&port))
            && eligible(service, self.node)
            && supports(&task.spec.platforms, self.node)
    }
}

/// Places `task` on the best candidate node. Returns false if it fits on none of them.
fn takes<'s>(places: &mut [FreeNode<'s>], service: &'s Service, task: &Task) -> bool {
    let fitting = places.iter_mut().filter(|place| place.fits(service, task));
    let Some(place) = fitting.max_by_key(|place| place.free.memory) else { return false };
    place.free = place.free.less(&task.spec.reserved);
    place.note(service);
    true
}
