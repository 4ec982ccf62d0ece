//! Task counts per service, per node and for the whole Swarm, updated incrementally.

use super::{DataKind, Store};
use crate::{Node, NodeId, NodeState, ServiceId, Task, TaskState, history::IdleSlots};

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
    /// The managers that don't count toward quorum.
    pub lost_managers: Vec<NodeId>,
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
    pub desired: u64,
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
const MAX_SUMMAND: u64 = u64::MAX >> 20;

impl Tally {
    pub(super) fn add(&mut self, other: Self, add: bool) {
        let pairs = [
            (&mut self.running, other.running),
            (&mut self.desired, other.desired),
            (&mut self.complete, other.complete),
            (&mut self.failed, other.failed),
            (&mut self.all, other.all),
            (&mut self.nano_cpus, other.nano_cpus),
            (&mut self.memory, other.memory),
        ];
        for (sum, n) in pairs {
            *sum = if add { *sum + n } else { sum.saturating_sub(n) };
        }
    }

    pub(super) fn replace(&mut self, old: Self, new: Self) {
        self.add(old, false);
        self.add(new, true);
    }
}

/// The properties of a node that affect how its tasks are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NodeStatus {
    is_up: bool,
    never_joined: bool,
}

impl NodeStatus {
    /// Returns the status of `node`. An unknown node is assumed to be up.
    pub(super) fn from_node(node: Option<&Node>) -> Self {
        Self {
            is_up: node.is_none_or(Node::is_up),
            never_joined: node.is_some_and(Node::never_joined),
        }
    }

    fn tally_task(self, task: &Task) -> Tally {
        let reserved = &task.spec.reserved;
        let is_desired = task.is_wanted() && !self.never_joined;
        let (nano_cpus, memory) =
            if is_desired { (reserved.nano_cpus, reserved.memory) } else { (0, 0) };
        let nano_cpus = nano_cpus.min(MAX_SUMMAND);
        let memory = memory.min(MAX_SUMMAND);
        Tally {
            running: u64::from(task.state == TaskState::Running && self.is_up),
            desired: u64::from(is_desired),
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
pub struct ServiceProgress {
    /// The number of running tasks on nodes that are up.
    pub running: u64,
    /// The number of tasks that should be running, including those that have finished their work.
    pub desired: u64,
    /// The completed and total task counts, if the service is a job.
    pub job: Option<(u64, u64)>,
    /// The idle slots. Always empty for a job.
    pub idle: IdleSlots,
}

impl ServiceProgress {
    /// Returns true if the service is not missing any tasks.
    pub fn is_satisfied(&self) -> bool {
        match self.job {
            Some((done, total)) => done >= total || self.running >= self.desired,
            None => self.shortfall() == 0,
        }
    }

    /// Returns the number of tasks that should be running now but are not.
    pub fn shortfall(&self) -> u64 {
        let healthy = self.running + self.idle.done + self.idle.waiting;
        self.desired.saturating_sub(healthy)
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
        let down_nodes = self.nodes.values().filter(|node| !node.is_up());
        self.down_nodes = down_nodes.map(|node| node.id.clone()).collect();

        let quorum = self.quorum();
        health.managers = quorum.total();
        health.reachable = quorum.reachable();
        health.lost_managers = quorum.lost().iter().map(|voter| voter.node.id.clone()).collect();
        self.health = health;
    }

    /// Returns the contribution of `task` to the task counts.
    pub(super) fn tally_task(&self, task: &Task) -> Tally {
        let node = task.node.as_ref().and_then(|id| self.nodes.get(id));
        NodeStatus::from_node(node).tally_task(task)
    }

    /// Returns true if `task` is assigned to a node that never finished joining. Global services
    /// create such tasks, and they never start.
    pub fn is_on_unjoined_node(&self, task: &Task) -> bool {
        task.node.as_ref().and_then(|id| self.nodes.get(id)).is_some_and(Node::never_joined)
    }

    /// Marks the task's service and node as dirty. Does nothing before the first full task list,
    /// because services use the engine's counts until then and that list marks everything dirty.
    pub(super) fn mark_dirty(&mut self, task: &Task) {
        if !self.tasks_known() {
            return;
        }
        if let Some(node) = &task.node
            && !self.dirty.node_tasks.contains(node)
        {
            self.dirty.node_tasks.insert(node.clone());
        }
        if !self.pending_recount.contains(&task.service) {
            self.pending_recount.insert(task.service.clone());
        }
        if !self.dirty.services.contains(&task.service) {
            self.dirty.services.insert(task.service.clone());
        }
    }

    /// Recounts the tasks on a node whose status has changed.
    pub(super) fn recount_on(&mut self, node: &NodeId, old: NodeStatus, new: NodeStatus) {
        let Some(group) = self.by_node.get(node).filter(|_| old != new) else { return };
        let indexes = group.tasks.clone();
        self.bump_revision(DataKind::Tasks);
        for index in indexes {
            let Some(row) = self.tasks.row(index) else { continue };
            let old = old.tally_task(&row.task);
            let new = new.tally_task(&row.task);
            if old == new {
                continue;
            }
            let service = &row.task.service;
            self.total.replace(old, new);
            if let Some(group) = self.by_node.get_mut(node) {
                group.tally.replace(old, new);
            }
            if let Some(group) = self.by_service.get_mut(service) {
                group.tally.replace(old, new);
                group.revision = self.revision;
            }
            self.pending_recount.insert(service.clone());
            self.dirty.services.insert(service.clone());
        }
    }

    /// Recounts the tasks of a job's current iteration, ignoring those from earlier iterations.
    fn recount_job(&mut self, id: &ServiceId) {
        let Some(service) = self.services.get(id).filter(|s| s.mode.is_job()) else { return };
        let mut done = 0;
        let mut desired = 0;
        for task in self.tasks_of(id).filter(|t| service.is_current_iteration(t)) {
            done += u64::from(task.state == TaskState::Complete);
            desired += u64::from(task.is_wanted() && !self.is_on_unjoined_node(task));
        }
        self.by_service.entry_ref(id).or_default().job_progress = (done, desired);
    }

    /// Updates the cluster-wide totals for all services that need a recount.
    pub(super) fn recount_pending(&mut self) {
        if self.pending_recount.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.pending_recount) {
            self.recount_job(&id);
            if !self.recount_idle_slots(&id) {
                self.pending_recount.insert(id.clone());
            }
            let fresh = self.services.get(&id).map(|service| {
                let progress = self.service_progress(service);
                let missing = if progress.is_satisfied() { 0 } else { progress.shortfall() };
                let converged = usize::from(self.is_converged(service));
                let updating = usize::from(service.is_updating());
                let running = progress.running.min(MAX_SUMMAND);
                let missing = missing.min(MAX_SUMMAND);
                SwarmHealth { converged, updating, running, missing, ..SwarmHealth::default() }
            });
            let is_removed = fresh.is_none();
            let group = self.by_service.entry_ref(&id).or_default();
            let before = std::mem::replace(&mut group.health, fresh.unwrap_or_default());
            let after = &group.health;
            let sum = &mut self.health;
            sum.converged = sum.converged + after.converged - before.converged;
            sum.updating = sum.updating + after.updating - before.updating;
            sum.running = sum.running + after.running - before.running;
            sum.missing = sum.missing + after.missing - before.missing;
            if is_removed && group.tasks.is_empty() {
                self.by_service.remove(&id);
            }
        }
    }
}
