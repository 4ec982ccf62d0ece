//! Tasks that leave a node, as with a drain: which move, and which have no place.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{NoRestart, eligible, no_restart, spec_fails, supports, unmet};
use crate::cluster::{
    Availability, Node, NodeId, NodeState, PublishMode, Resources, Service, ServiceId, Store, Task,
    TaskState,
};

/// Effect on the tasks of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// The service.
    pub service: ServiceId,
    /// Tasks that are meant to run there now.
    pub tasks: u64,
    /// Tasks that wait for their restart delay: they stay until it is over, and then start elsewhere.
    pub waiting: u64,
    /// Number of those that run.
    pub running: u64,
    /// Number of wanted tasks that fit on no other node.
    pub homeless: u64,
    /// The number of tasks that the restart policy will not replace.
    pub not_restarted: u64,
    /// The reason why those tasks are not replaced.
    pub no_restart: Option<NoRestart>,
    /// Some of all those, waiting ones too, fit on no other node.
    pub is_bound: bool,
    /// One a node: they end with it, and are not missed.
    pub global: bool,
    /// Its tasks that run on other nodes.
    pub elsewhere: u64,
    /// Error of the spec in force: what starts elsewhere fails, also in the place of a task of an earlier spec.
    pub fails: Option<Arc<str>>,
}

impl Leaving {
    /// Number of tasks that go on elsewhere.
    pub fn moves(&self) -> u64 {
        if self.fails.is_some() { 0 } else { self.starts() }
    }

    /// Number of tasks that start elsewhere, whether they run or fail.
    pub fn starts(&self) -> u64 {
        if self.global { 0 } else { self.tasks.saturating_sub(self.homeless + self.not_restarted) }
    }
}

/// A node that could take tasks, and its free resources.
struct FreeNode<'s> {
    node: &'s Node,
    free: Resources,
    /// Host ports that are held.
    ports: Vec<u32>,
    /// Tasks of services that have a limit for each node.
    limited: HashMap<&'s ServiceId, u64>,
}

/// Whether the Swarm stops a task on `node`, as that stands, for its constraints: it looks at them whenever a node
/// changes, unless that is paused (swarmkit `orchestrator/constraintenforcer`).
pub fn breaks_constraints(store: &Store, node: &Node, task: &Task) -> bool {
    let breaks = |service: &Service| unmet(&service.constraints, node).is_some();
    node.availability == Availability::Active && store.service(&task.service).is_some_and(breaks)
}

/// Effect on those tasks of a node that leave it, by service: each is placed, the largest first, on the node with
/// the most free memory that the scheduler's rules allow; those that move later after the others.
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
        // One of a global service ends at once: its node is its place.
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

/// The task that waits until the one before it has stopped there, as for its host port.
fn next_here<'s>(task: &Task, node: &Node, store: &'s Store) -> Option<&'s Task> {
    let service = store.service(&task.service)?;
    if !task.is_stopping() || !eligible(service, node) {
        return None;
    }
    let waits = |next: &Task| next.state == TaskState::Pending && next.node.is_none();
    let mut tasks = store.tasks_of(&service.id).filter(|next| next.is_wanted() && waits(next));
    tasks.find(|next| next.place() == task.place())
}

/// A service's tasks that run on other nodes, and stay there.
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

/// Puts a task where it fits; false if it fits nowhere.
fn takes<'s>(places: &mut [FreeNode<'s>], service: &'s Service, task: &Task) -> bool {
    let fitting = places.iter_mut().filter(|place| place.fits(service, task));
    let Some(place) = fitting.max_by_key(|place| place.free.memory) else { return false };
    place.free = place.free.less(&task.spec.reserved);
    place.note(service);
    true
}
