//! Task counts per service, per node and for the whole Swarm, updated incrementally.

use super::{Kind, Store};
use crate::cluster::{IdleSlots, Node, NodeId, NodeState, ServiceId, Task, TaskState};

/// Cluster-wide counts of nodes, services and tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwarmHealth {
    /// The number of nodes that are ready.
    pub ready: usize,
    /// The number of nodes in state `unknown`, which all nodes briefly enter after a leader change.
    pub unknown: usize,
    /// The total number of managers.
    pub managers: usize,
    /// The number of managers that count toward quorum.
    pub reachable: usize,
    pub leader: Option<NodeId>,
    /// The number of services that have converged.
    pub converged: usize,
    /// The number of services with an update in progress.
    pub updating: usize,
    /// The number of running tasks on nodes that are up.
    pub running: u64,
    /// The number of tasks that should be running but are not.
    pub missing: u64,
}

/// Task counts for a service, a node or the whole Swarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Running tasks on nodes that are up.
    pub running: u64,
    /// Tasks that the orchestrator wants to be alive.
    pub wanted: u64,
    /// Tasks that completed successfully, such as those of a job.
    pub complete: u64,
    /// Failed tasks that are still in the task history.
    pub failed: u64,
    /// All tasks, including task history.
    pub all: u64,
    /// The CPU reserved by desired tasks, in billionths of a CPU.
    pub nano_cpus: u64,
    /// The memory reserved by desired tasks, in bytes.
    pub memory: u64,
}

/// The cap on each value in a sum, so that a million values can be added without overflow.
///
/// The engine accepts arbitrarily large numbers. The cap is 16 TiB or 17,592 CPUs, which exceeds
/// any real reservation or task count.
const LARGEST: u64 = u64::MAX >> 20;

impl Tally {
    pub(super) fn add(&mut self, one: Self, add: bool) {
        let pairs = [
            (&mut self.running, one.running),
            (&mut self.wanted, one.wanted),
            (&mut self.complete, one.complete),
            (&mut self.failed, one.failed),
            (&mut self.all, one.all),
            (&mut self.nano_cpus, one.nano_cpus),
            (&mut self.memory, one.memory),
        ];
        for (sum, n) in pairs {
            *sum = if add { *sum + n } else { sum.saturating_sub(n) };
        }
    }

    pub(super) fn swap(&mut self, was: Self, is: Self) {
        self.add(was, false);
        self.add(is, true);
    }
}

/// The properties of a node that affect how its tasks are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    is_up: bool,
    never_joined: bool,
}

impl Standing {
    /// Returns the status of `node`. An unknown node is assumed to be up.
    pub(super) fn of(node: Option<&Node>) -> Self {
        Self {
            is_up: node.is_none_or(Node::is_up),
            never_joined: node.is_some_and(Node::never_joined),
        }
    }

    fn weigh(self, task: &Task) -> Tally {
        let reserved = &task.spec.reserved;
        let wanted = task.is_wanted() && !self.never_joined;
        let (nano_cpus, memory) =
            if wanted { (reserved.nano_cpus, reserved.memory) } else { (0, 0) };
        let (nano_cpus, memory) = (nano_cpus.min(LARGEST), memory.min(LARGEST));
        Tally {
            running: u64::from(task.state == TaskState::Running && self.is_up),
            wanted: u64::from(wanted),
            complete: u64::from(task.state == TaskState::Complete),
            failed: u64::from(task.state.is_failure()),
            all: 1,
            nano_cpus,
            memory,
        }
    }
}

/// A service's running tasks compared with its desired tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The number of running tasks on nodes that are up.
    pub running: u64,
    /// The number of tasks that should be running, including those that have finished their work.
    pub desired: u64,
    /// The completed and total task counts, if the service is a job.
    pub job: Option<(u64, u64)>,
    /// The idle slots. Always empty for a job.
    pub rests: IdleSlots,
}

impl Missing {
    /// Returns true if the service is not missing any tasks.
    pub fn none(&self) -> bool {
        match self.job {
            Some((done, total)) => done >= total || self.running >= self.desired,
            None => self.lacking() == 0,
        }
    }

    /// Returns the number of tasks that should be running now but are not.
    pub fn lacking(&self) -> u64 {
        let well = self.running + self.rests.done + self.rests.waiting;
        self.desired.saturating_sub(well)
    }
}

impl Store {
    pub(super) fn count_nodes(&mut self) {
        let mut health = SwarmHealth {
            converged: self.health.converged,
            updating: self.health.updating,
            running: self.health.running,
            missing: self.health.missing,
            ..SwarmHealth::default()
        };
        for node in self.nodes.values() {
            health.ready += usize::from(node.state == NodeState::Ready);
            health.unknown += usize::from(node.state == NodeState::Unknown);
            if node.is_leader() {
                health.leader = Some(node.id.clone());
            }
        }
        let quorum = self.quorum();
        (health.managers, health.reachable) = (quorum.total(), quorum.kept());
        self.health = health;
    }

    /// Returns the contribution of `task` to the task counts.
    pub(super) fn weigh(&self, task: &Task) -> Tally {
        let node = task.node.as_ref().and_then(|id| self.nodes.get(id));
        Standing::of(node).weigh(task)
    }

    /// Returns true if `task` is assigned to a node that never finished joining. Global services
    /// create such tasks, and they never start.
    pub fn is_for_nobody(&self, task: &Task) -> bool {
        task.node.as_ref().and_then(|id| self.nodes.get(id)).is_some_and(Node::never_joined)
    }

    /// Marks the task's service and node as dirty. Does nothing before the first full task list,
    /// because services use the engine's counts until then and that list marks everything dirty.
    pub(super) fn touch(&mut self, task: &Task) {
        if !self.tasks_known {
            return;
        }
        if let Some(node) = &task.node
            && !self.touched.loads.contains(node)
        {
            self.touched.loads.insert(node.clone());
        }
        if !self.unreckoned.contains(&task.service) {
            self.unreckoned.insert(task.service.clone());
        }
        if !self.touched.services.contains(&task.service) {
            self.touched.services.insert(task.service.clone());
        }
    }

    /// Recounts the tasks on a node whose status has changed.
    pub(super) fn recount_on(&mut self, node: &NodeId, was: Standing, is: Standing) {
        let Some(group) = self.by_node.get(node).filter(|_| was != is) else { return };
        let places = group.tasks.clone();
        self.moved(Kind::Tasks);
        for place in places {
            let Some(row) = self.tasks.row(place) else { continue };
            let (was, is) = (was.weigh(&row.task), is.weigh(&row.task));
            if was == is {
                continue;
            }
            let service = &row.task.service;
            self.total.swap(was, is);
            if let Some(group) = self.by_node.get_mut(node) {
                group.tally.swap(was, is);
            }
            if let Some(group) = self.by_service.get_mut(service) {
                group.tally.swap(was, is);
                group.revision = self.revision;
            }
            self.unreckoned.insert(service.clone());
            self.touched.services.insert(service.clone());
        }
    }

    /// Recounts the tasks of a job's current iteration, ignoring those from earlier iterations.
    fn reckon_job(&mut self, id: &ServiceId) {
        let Some(service) = self.services.get(id).filter(|s| s.mode.is_job()) else { return };
        let (mut done, mut wanted) = (0, 0);
        for task in self.tasks_of(id).filter(|t| service.is_of_this_run(t)) {
            done += u64::from(task.state == TaskState::Complete);
            wanted += u64::from(task.is_wanted() && !self.is_for_nobody(task));
        }
        self.by_service.entry_ref(id).or_default().last_run = (done, wanted);
    }

    /// Updates the cluster-wide totals for all services that need a recount.
    pub(super) fn reckon(&mut self) {
        if self.unreckoned.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.unreckoned) {
            self.reckon_job(&id);
            if !self.reckon_rests(&id) {
                self.unreckoned.insert(id.clone());
            }
            let fresh = self.services.get(&id).map(|service| {
                let m = self.missing(service);
                let missing = if m.none() { 0 } else { m.lacking() };
                let converged = usize::from(self.is_converged(service));
                let updating = usize::from(service.is_updating());
                let (running, missing) = (m.running.min(LARGEST), missing.min(LARGEST));
                SwarmHealth { converged, updating, running, missing, ..SwarmHealth::default() }
            });
            let is_gone = fresh.is_none();
            let group = self.by_service.entry_ref(&id).or_default();
            let before = std::mem::replace(&mut group.health, fresh.unwrap_or_default());
            let (after, sum) = (&group.health, &mut self.health);
            sum.converged = sum.converged + after.converged - before.converged;
            sum.updating = sum.updating + after.updating - before.updating;
            sum.running = sum.running + after.running - before.running;
            sum.missing = sum.missing + after.missing - before.missing;
            if is_gone && group.tasks.is_empty() {
                self.by_service.remove(&id);
            }
        }
    }
}
