//! The store, which holds the last known state of a Swarm and the counters and indexes for views.

mod apply;
mod availability;
mod changes;
mod counts;
mod hidden_values;
mod lookup;
mod nodes;
mod objects;
mod on_demand;
mod peers;
mod revisions;
mod services;
mod task_slab;
mod tasks;
mod usage;

use std::sync::{Arc, OnceLock};

use hashbrown::{HashMap, HashSet};

use task_slab::TaskSlab;

use super::{
    ClusterInfo, Config, ConfigId, Container, ContainerExit, Drift, Entry, EntryCategory, Journal,
    Leaderless, ListId, ListScope, Membership, Mode, Network, NetworkId, Node, NodeId,
    Observations, Relations, Resources, Secret, SecretId, Service, ServiceId, StatePart, Subject,
    Task, TaskId, TaskState, Timestamp, UnavailableParts, UpdateStatus, history::IdleSlots,
    usage::UsageSamples,
};
use crate::{
    RestartCondition,
    history::{IdleState, classify_idle_slots},
};

pub use counts::{ServiceProgress, SwarmHealth, Tally};
pub use lookup::{LookupError, LookupKind, ServiceOrStack, ServiceOrTask, matches_id};
pub use objects::StackProgress;
pub use on_demand::TaskScope;
pub use peers::{Absence, PeerList};
pub use revisions::DataKind;
pub use task_slab::TaskRef;

/// The last known state of one Swarm. Reads have no side effects, and all updates from the cluster
/// go through [`Store::apply`].
#[derive(Clone, Debug, Default)]
pub struct Store {
    pub(super) info: ClusterInfo,
    pub(super) leaderless: Option<Leaderless>,
    pub(super) nodes: HashMap<NodeId, Node>,
    /// The nodes that are not up. Every look at a task needs this, and the set is usually empty.
    pub(super) down_nodes: HashSet<NodeId>,
    pub(super) services: HashMap<ServiceId, Arc<Service>>,
    pub(super) tasks: TaskSlab,
    pub(super) by_service: HashMap<ServiceId, TaskGroup>,
    pub(super) by_node: HashMap<NodeId, TaskGroup>,
    /// The end time and the slab index of each task that has failed or has exited unexpectedly.
    abnormal_ends: std::collections::BTreeSet<(Timestamp, u32)>,
    pub(super) total: Tally,
    pub(super) health: SwarmHealth,
    /// Services whose contribution to `health` needs to be recalculated.
    pub(super) pending_recount: HashSet<ServiceId>,
    /// A counter that increases when a service or node is added, removed or renamed.
    pub(super) names_revision: u64,
    pub(super) lists: HashMap<ListId, OpenList>,
    /// True once a full task list has been read.
    pub(super) tasks_known: bool,
    /// Set if the tasks are loaded as they are needed.
    on_demand: Option<on_demand::OnDemand>,
    /// True once a service list has been received.
    pub(super) services_listed: bool,
    /// The time when the last full task list was received.
    pub(super) tasks_listed_at: Option<Timestamp>,
    pub(super) unavailable: UnavailableParts,
    pub(super) networks: HashMap<NetworkId, Network>,
    /// Networks that services use but that are missing from the network list.
    pub(super) unlisted: HashMap<NetworkId, Network>,
    /// The names of the networks that were removed last. Earlier specs still have their IDs.
    removed_networks: Vec<(NetworkId, Arc<str>)>,
    peer_lists: HashMap<NetworkId, PeerList>,
    pub(super) secrets: HashMap<SecretId, Secret>,
    pub(super) configs: HashMap<ConfigId, Config>,
    /// Which of the network, secret and config lists have been received.
    pub(super) listed: HashSet<StatePart>,
    /// Nonexistent objects that services reference, with the time when each was found missing.
    pub(super) absent: HashMap<(StatePart, Arc<str>), Timestamp>,
    /// Built from the services on first use.
    pub(super) relations: OnceLock<Relations>,
    /// Built from the specs and the networks on first use.
    pub(super) wiring: OnceLock<super::wiring::Wiring>,
    /// Collected from the specs on first use.
    hidden_values: OnceLock<super::spec::HiddenValues>,
    /// The specs that were replaced or removed last, oldest first.
    retired_specs: std::collections::VecDeque<Arc<str>>,
    /// Stacks that have drifted from their last deploy.
    pub(super) drifts: Option<Vec<Drift>>,
    /// The results of the latest plan's lookups on the nodes.
    pub(super) node_facts: Arc<super::hosts::NodeFacts>,
    pub(super) volumes: super::volumes::stays::VolumeEvidence,
    /// Container exit details, for the tasks whose nodes have been queried.
    pub(super) container_exits: HashMap<TaskId, ContainerExit>,
    /// What the nodes' own logs show about their outages.
    pub(super) outage_causes: HashMap<NodeId, Vec<super::hosts::OutageCause>>,
    pub(super) evidence: super::evidence::EvidenceByService,
    pub(super) evidence_revision: u64,
    pub(super) hosts: std::collections::BTreeMap<NodeId, super::hosts::Host>,
    /// The latest response of each site, by its address.
    pub(super) site_checks: HashMap<String, super::sites::SiteCheck>,
    pub(super) site_statuses: std::collections::BTreeMap<String, super::sites::SiteStatus>,
    pub(super) earlier_responses: Vec<super::sites::EarlierResponse>,
    pub(super) proxies: super::sites::proxies::ProxyEvidence,
    usage: UsageSamples,
    pub(super) dirty: DirtySet,
    pub(super) observations: Observations,
    pub(super) journal: Journal,
    revision: u64,
    revisions: revisions::Revisions,
}

/// The objects that have changed since the last call to [`Store::take_dirty`].
#[derive(Clone, Debug, Default)]
pub struct DirtySet {
    /// Services that changed or whose tasks changed.
    pub services: HashSet<ServiceId>,
    /// Nodes that changed.
    pub nodes: HashSet<NodeId>,
    /// Nodes whose tasks or containers changed.
    pub node_tasks: HashSet<NodeId>,
    /// True if cluster-wide rules need to run again.
    pub swarm: bool,
    /// True if a change may affect every object, as when a node joins, leaves or becomes active.
    pub all: bool,
}

impl DirtySet {
    /// Returns true if nothing has changed.
    pub fn is_empty(&self) -> bool {
        !self.all
            && !self.swarm
            && self.services.is_empty()
            && self.nodes.is_empty()
            && self.node_tasks.is_empty()
    }
}

/// A task list that is still being received.
#[derive(Clone, Debug)]
pub(super) struct OpenList {
    pub scope: ListScope,
    /// True if some tasks in the list were unreadable.
    pub is_incomplete: bool,
}

/// The tasks of one service or one node.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskGroup {
    /// The slab indexes of the tasks, unordered.
    pub tasks: Vec<u32>,
    pub tally: Tally,
    /// The newest completed list for this service. It prevents an older list that is still
    /// streaming from restoring a deleted task.
    pub latest_list: ListId,
    /// The time when that list was received.
    pub listed_at: Option<Timestamp>,
    /// The time when a list first showed that no tasks were left.
    pub emptied_at: Option<Timestamp>,
    /// The store revision at which a task in the group last changed.
    pub revision: u64,
    /// The service's contribution to the cluster-wide totals.
    pub health: SwarmHealth,
    /// The completed and desired task counts of a job's current iteration.
    pub job_progress: (u64, u64),
    pub idle: IdleSlots,
}

impl Store {
    /// Returns details about the Swarm and the connected manager.
    pub fn info(&self) -> &ClusterInfo {
        &self.info
    }

    /// Returns the state of the managers if the Swarm has no leader. In that case, the rest of the
    /// store holds the last known state.
    pub fn leaderless(&self) -> Option<&Leaderless> {
        self.leaderless.as_ref()
    }

    /// Returns the time when the service's tasks were last listed.
    pub fn tasks_listed_at(&self, service: &ServiceId) -> Option<Timestamp> {
        self.note_read_of_service(service);
        self.by_service.get(service).and_then(|group| group.listed_at).max(self.tasks_listed_at)
    }

    /// Returns true if tasks can be counted, because a full list has been read or they are loaded
    /// on demand.
    pub fn tasks_known(&self) -> bool {
        self.tasks_known || self.on_demand.is_some() && !self.tasks_unavailable()
    }

    /// Returns the parts that can't be read through the current connection.
    pub fn unavailable(&self) -> &UnavailableParts {
        &self.unavailable
    }

    /// Returns false if the node list is unavailable, so nodes may be missing from the store.
    pub fn nodes_known(&self) -> bool {
        self.unavailable.reason(StatePart::Nodes).is_none()
    }

    /// Returns true unless the service list is unavailable or incomplete.
    pub fn services_known(&self) -> bool {
        self.unavailable.reason(StatePart::Services).is_none()
    }

    /// Returns true if the task list is unavailable or incomplete, so that only the engine's task
    /// counts are reliable.
    pub fn tasks_unavailable(&self) -> bool {
        self.unavailable.reason(StatePart::Tasks).is_some()
    }

    /// Returns true once everything that is available has been read, so that rules can run.
    pub fn is_loaded(&self) -> bool {
        self.tasks_known() || self.tasks_unavailable()
    }

    /// Returns the number of running tasks, using the engine's counts until tasks have loaded.
    /// Returns `None` if both tasks and services are unavailable.
    pub fn running(&self) -> Option<u64> {
        self.note_read_of_all();
        let is_available = self.services_known() || self.tasks_known && !self.tasks_unavailable();
        is_available.then_some(if self.tasks_known {
            self.total.running
        } else {
            self.health.running
        })
    }

    /// Returns all nodes in arbitrary order.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.nodes.values()
    }

    /// Returns all services in arbitrary order.
    pub fn services(&self) -> impl ExactSizeIterator<Item = &Service> {
        self.services.values().map(|s| &**s)
    }

    /// Returns all tasks in arbitrary order, including task history.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.note_read_of_all();
        self.tasks.rows().map(|(_, row)| &row.task)
    }

    /// Returns the number of tasks, including task history.
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// Returns true if the cluster is so large that work on all of its tasks can delay a frame.
    pub fn is_large(&self) -> bool {
        const LARGE_CLUSTER_TASKS: usize = 10_000;
        self.task_count() > LARGE_CLUSTER_TASKS
    }

    /// Returns true if a node has changed since the last call to [`Self::take_dirty`].
    pub fn has_dirty_nodes(&self) -> bool {
        !self.dirty.nodes.is_empty()
    }

    pub fn node(&self, id: &NodeId) -> Option<&Node> {
        self.nodes.get(id)
    }

    pub fn service(&self, id: &ServiceId) -> Option<&Service> {
        self.services.get(id).map(|s| &**s)
    }

    pub fn service_by_name(&self, name: &str) -> Option<&Service> {
        self.services().find(|s| &*s.name == name)
    }

    pub fn task(&self, id: &TaskId) -> Option<&Task> {
        self.tasks.row(self.tasks.find(id)?).map(|row| &row.task)
    }

    /// Returns the referenced task, if it is still in the store.
    pub fn task_at(&self, task_ref: TaskRef) -> Option<&Task> {
        self.tasks.get(task_ref)
    }

    /// Returns a compact reference to the task with this ID.
    pub fn task_ref(&self, id: &TaskId) -> Option<TaskRef> {
        self.tasks.task_ref(self.tasks.find(id)?)
    }

    /// Returns a service's tasks in arbitrary order, including task history.
    pub fn tasks_of(&self, service: &ServiceId) -> impl Iterator<Item = &Task> {
        self.task_refs_of(service).map(|(_, task)| task)
    }

    /// Like [`Self::tasks_of`], but also returns a reference to each task.
    pub fn task_refs_of(&self, service: &ServiceId) -> impl Iterator<Item = (TaskRef, &Task)> {
        self.note_read_of_service(service);
        self.group_tasks(self.by_service.get(service))
    }

    /// Returns a node's tasks in arbitrary order, including task history.
    pub fn tasks_on(&self, node: &NodeId) -> impl Iterator<Item = &Task> {
        self.task_refs_on(node).map(|(_, task)| task)
    }

    /// Like [`Self::tasks_on`], but also returns a reference to each task.
    pub fn task_refs_on(&self, node: &NodeId) -> impl Iterator<Item = (TaskRef, &Task)> {
        self.note_read_of_node(node);
        self.group_tasks(self.by_node.get(node))
    }

    fn group_tasks<'s>(
        &'s self,
        group: Option<&'s TaskGroup>,
    ) -> impl Iterator<Item = (TaskRef, &'s Task)> {
        let indexes = group.map_or(&[][..], |g| &g.tasks);
        indexes
            .iter()
            .filter_map(|index| Some((self.tasks.task_ref(*index)?, &self.tasks.row(*index)?.task)))
    }

    /// Returns the IDs of services that have tasks, including removed services, in arbitrary order.
    pub fn services_with_tasks(&self) -> impl Iterator<Item = &ServiceId> {
        self.note_read_of_all();
        self.by_service.iter().filter(|(_, g)| !g.tasks.is_empty()).map(|(id, _)| id)
    }

    /// Returns a revision that changes whenever one of the service's tasks changes.
    pub fn tasks_revision(&self, service: &ServiceId) -> u64 {
        self.by_service.get(service).map_or(0, |g| g.revision)
    }

    /// Returns a revision that changes when a service or node is added, removed or renamed.
    pub fn names_revision(&self) -> u64 {
        self.names_revision
    }

    /// Returns the task counts for a service.
    pub fn tally(&self, service: &ServiceId) -> Tally {
        self.note_read_of_service(service);
        self.by_service.get(service).map(|g| g.tally).unwrap_or_default()
    }

    /// Returns the task counts for a node.
    pub fn node_tally(&self, node: &NodeId) -> Tally {
        self.note_read_of_node(node);
        self.by_node.get(node).map(|g| g.tally).unwrap_or_default()
    }

    /// Returns the time of the last spec change, from the service object or from
    /// skep's own observations.
    pub fn spec_changed_at(&self, service: &Service) -> Option<Timestamp> {
        let is_available = service.update.is_some() || service.previous.is_none();
        let subject = Subject::Service(service.id.clone());
        let mut observed = self
            .observations
            .changes(&subject)
            .rev()
            .filter(|c| c.category == EntryCategory::Change);
        match observed.next() {
            Some(change) if !is_available => Some(change.at),
            _ => service.spec_changed_at(),
        }
    }

    /// Returns the latest failed task of the previous spec, if several of them failed in the
    /// minutes before that spec was replaced.
    pub fn failed_before_change(&self, service: &Service) -> Option<&Task> {
        const WINDOW: std::time::Duration = std::time::Duration::from_secs(180);
        let template = service.previous_template.filter(|t| *t != service.template)?;
        let changed_at = self.spec_changed_at(service)?;
        let is_shortly_before = |at: Timestamp| at <= changed_at && at.age(changed_at) <= WINDOW;
        let failed = self.tasks_of(&service.id).filter(|t| {
            t.failed() && t.spec.template == template && t.since.is_some_and(is_shortly_before)
        });
        let failed: Vec<&Task> = failed.collect();
        failed.iter().copied().max_by_key(|t| t.since).filter(|_| failed.len() > 1)
    }

    /// Returns the latest failed task of the previous spec, if that spec was already rolled back
    /// once. Another rollback would restore it.
    pub fn failed_before_rollback(&self, service: &Service) -> Option<&Task> {
        let template = service.previous_template.filter(|t| *t != service.template)?;
        let failed = self
            .tasks_of(&service.id)
            .filter(|t| t.state.is_failure() && t.spec.template == template);
        failed.filter(|_| service.was_rolled_back()).max_by_key(|t| t.since)
    }

    /// Returns the resources reserved by the tasks on `node`. Generic resources are counted only if
    /// the node has any.
    pub fn reserved_on(&self, node: &Node) -> Resources {
        // Callers compare the nodes, and one list costs less than a list for each.
        self.note_read_of_all();
        let tally = self.node_tally(&node.id);
        let nano_cpus = tally.nano_cpus;
        let memory_bytes = tally.memory;
        let mut sum = Resources { nano_cpus, memory: memory_bytes, generic: Vec::new() };
        // Few nodes have generic resources, so this scan rarely runs.
        if !node.generic.is_empty() {
            for (kind, n) in self
                .tasks_on(&node.id)
                .filter(|t| t.is_wanted())
                .flat_map(|t| &t.spec.reserved.generic)
            {
                sum.add_generic(kind, *n);
            }
        }
        sum
    }

    /// Returns the unreserved resources of `node`.
    pub fn free_on(&self, node: &Node) -> Resources {
        node.capacity().saturating_sub(&self.reserved_on(node))
    }

    /// Returns true if the unreserved resources of `node` cover `needed`.
    pub fn has_room_on(&self, node: &Node, needed: &Resources) -> bool {
        needed.is_empty() || needed.fits_in(&self.free_on(node))
    }

    /// Returns cluster-wide health counters.
    pub fn health(&self) -> &SwarmHealth {
        &self.health
    }

    /// Returns the task counts for the whole Swarm.
    pub fn total(&self) -> Tally {
        self.note_read_of_all();
        self.total
    }

    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the history that skep has observed and that the API does not provide.
    pub fn observations(&self) -> &Observations {
        &self.observations
    }

    /// Returns the objects that have changed since the last call.
    pub fn take_dirty(&mut self) -> DirtySet {
        std::mem::take(&mut self.dirty)
    }

    /// Returns the journal entries that have not been written to disk yet.
    pub fn take_unpersisted(&mut self) -> Vec<Entry> {
        self.journal.take_unpersisted()
    }

    /// Returns a service's progress, using the engine's counts until tasks have loaded.
    pub fn service_progress(&self, service: &Service) -> ServiceProgress {
        let (running, global, (done, remaining), idle) = if self.counts_tasks_of(service) {
            let tally = self.tally(&service.id);
            let group = self.by_service.get(&service.id);
            let idle = group.filter(|_| !service.mode.is_job()).map(|group| group.idle);
            let idle = idle.unwrap_or_default();
            // A global service's finished tasks are no longer desired, but their slots still count.
            let slots = tally.desired + idle.done + idle.given_up;
            (tally.running, slots, group.map_or((0, 0), |group| group.job_progress), idle)
        } else {
            let counts = service.counts.unwrap_or_default();
            let job_progress = (counts.completed, counts.desired);
            (counts.running, counts.desired, job_progress, IdleSlots::default())
        };
        let (desired, job) = match service.mode {
            // A one-off command's task is never missing. Whoever runs the command gets its result.
            Mode::Replicated(_) if service.is_one_off() => (running, None),
            Mode::Replicated(n) => (n, None),
            Mode::Global | Mode::Other(_) => (global, None),
            Mode::ReplicatedJob { concurrent, total } => {
                (concurrent.min(total.saturating_sub(done)), Some((done, total)))
            }
            Mode::GlobalJob => (remaining, Some((done, done + remaining))),
        };
        ServiceProgress { running, desired, job, idle }
    }

    /// Returns true if the service is a one-shot whose tasks have ended. A task that may not
    /// restart counts even if it failed, because it may have done part of its work.
    pub fn has_finished(&self, service: &Service) -> bool {
        let runs_once = service.restart.condition == RestartCondition::None;
        let idle = classify_idle_slots(self.tasks_of(&service.id));
        !self.tasks_of(&service.id).any(|task| self.is_running(task) && task.is_wanted())
            && idle.values().any(|slot| runs_once || matches!(slot, IdleState::Done))
    }

    /// Returns true if all desired tasks are running and no update is unfinished.
    pub fn is_converged(&self, service: &Service) -> bool {
        let is_unfinished = service.update.as_ref().is_some_and(UpdateStatus::is_unfinished);
        !service.is_unreadable && !is_unfinished && self.service_progress(service).is_satisfied()
    }

    /// Replaces task IDs in an engine message with task names.
    pub fn replace_task_ids(&self, message: &str) -> String {
        let replace_id = |word: &str| match self.task(&word.into()) {
            Some(task) => self.task_name(task),
            None => word.to_owned(),
        };
        message.split(' ').map(replace_id).collect::<Vec<_>>().join(" ")
    }

    /// Returns a task's name in the style of the Docker CLI, such as `web.2`.
    ///
    /// A global task is named after its node's hostname, as in `agent.node3`, and the first task of
    /// a job is named after slot 0. The CLI prints the node ID in both cases.
    pub fn task_name(&self, task: &Task) -> String {
        let service = self.services.get(&task.service);
        let name = service.map_or(task.service.as_str(), |s| &*s.name);
        if task.slot > 0 || service.is_some_and(|s| s.mode.has_zero_based_slots()) {
            format!("{name}.{}", task.slot)
        } else if let Some(node) = &task.node {
            format!("{name}.{}", self.hostname(node))
        } else {
            format!("{name}.{}", task.id.short())
        }
    }

    /// Returns a node's hostname, or its short ID if the node is unknown.
    pub fn hostname<'s>(&'s self, id: &'s NodeId) -> &'s str {
        self.nodes.get(id).map_or(id.short(), |n| &*n.hostname)
    }

    /// Returns true if another node has the same hostname, so that only the ID is unambiguous.
    pub fn has_duplicate_hostname(&self, node: &Node) -> bool {
        self.nodes().any(|other| other.id != node.id && other.hostname == node.hostname)
    }

    /// Returns a node's hostname, followed by its short ID if the hostname is ambiguous.
    pub fn node_label(&self, id: &NodeId) -> String {
        match self.nodes.get(id) {
            Some(node) if self.has_duplicate_hostname(node) => {
                format!("{} ({})", node.hostname, id.short())
            }
            _ => self.hostname(id).to_owned(),
        }
    }

    /// Returns true if the task is running and its node is not down.
    pub fn is_running(&self, task: &Task) -> bool {
        task.state == TaskState::Running && self.is_up(task.node.as_ref())
    }

    /// Returns how a container on `node` relates to the Swarm. Anyone can set container labels, so
    /// the task must also refer back to the container.
    pub fn membership(&self, container: &Container, node: &NodeId) -> Membership {
        let Some(id) = &container.task else { return Membership::Standalone };
        let owns_container = |task: &Task| {
            task.node.as_ref() == Some(node)
                && task
                    .container
                    .as_deref()
                    .is_none_or(|container_id| container_id == container.id.as_str())
        };
        match self.task(id) {
            Some(task) if owns_container(task) => Membership::Task(id.clone()),
            Some(_) => Membership::Standalone,
            None if !self.is_loaded() || self.tasks_unavailable() => Membership::Unknown,
            None if container.node.as_ref() == Some(node) => Membership::Unlisted,
            None => Membership::OtherSwarm,
        }
    }

    pub fn is_up(&self, node: Option<&NodeId>) -> bool {
        node.is_none_or(|id| !self.down_nodes.contains(id))
    }
}
