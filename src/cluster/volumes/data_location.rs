//! Determines where a service's data is, and which copies of a volume are current.

use std::{collections::BTreeSet, fmt, time::Duration};

use serde_json::Value;
use skep_base::{sort::SharedSort, text::format_bytes};

use super::{Staleness, Storage, Stray, VolumeCopy};
use crate::{
    Mode, Mount, Node, NodeId, Service, Store, Task, TaskState, Timestamp,
    scheduling::unmet_constraint,
    spec::{STOPPED_CONSTRAINT, STOPPED_LABEL, STOPPED_NODE_LABEL, items},
};

/// Swarm creates the replacement of a task within this time after the task's last change.
const REPLACEMENT_DELAY: Duration = Duration::from_secs(2);

/// Where a service has the data in its local volumes and host paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataLocation {
    /// No node is known to have any data.
    Unknown,
    /// The service uses the copies on these nodes.
    Current(BTreeSet<NodeId>),
    /// Any of these nodes may have the copy that was written last.
    Ambiguous(BTreeSet<NodeId>),
}

impl DataLocation {
    /// Returns the nodes that are known to have current data.
    pub fn current(&self) -> impl Iterator<Item = &NodeId> {
        let nodes = if let Self::Current(nodes) = self { Some(nodes) } else { None };
        nodes.into_iter().flatten()
    }

    /// Returns the node with the current data, if there is exactly one.
    pub fn node(&self) -> Option<&NodeId> {
        self.current().next().filter(|_| self.current().count() == 1)
    }

    fn includes(&self, node: &NodeId) -> bool {
        matches!(self, Self::Current(nodes) | Self::Ambiguous(nodes) if nodes.contains(node))
    }
}

/// Locates the data of `service`. Each step applies only if the stronger evidence before
/// it is missing.
pub fn locate_data(service: &Service, store: &Store) -> DataLocation {
    let running = running_nodes(service, store);
    let allowed = allowed_nodes(service, store);
    // A global service has its own data on every node.
    if service.mode.is_global() {
        return DataLocation::Current(&running | &allowed);
    }
    // A running task writes to the copy on its node.
    if !running.is_empty() {
        return DataLocation::Current(running);
    }

    // The node that was used last has the data, even if it has left the Swarm. If the constraints
    // now exclude that node, someone may have copied the data elsewhere.
    let previous = service.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
    let last = recorded_node(service, previous.as_ref()).or_else(|| last_task_node(service, store));
    let last = last.map(|id| store.current_id_of_host(&id, service));
    if let Some(id) = last.as_ref().filter(|id| allowed.contains(*id) || store.node(id).is_none()) {
        return DataLocation::Current(BTreeSet::from([id.clone()]));
    }

    let possible = possible_holders(service, last.as_ref(), &allowed, store);
    let mut known = possible.clone();
    known.retain(|id| is_known_holder(service, id, last.as_ref(), store));
    // A pin decides if no other node is known to have a copy, or if the last task ran under it.
    if allowed.len() == 1 && allowed.is_subset(&possible) {
        let has_run_pinned = last.is_none() && was_scaled_to_zero_in_place(service, previous);
        if known.is_subset(&allowed) || has_run_pinned {
            return DataLocation::Current(allowed);
        }
    }

    // Only the copies remain as evidence, and a node that was not read may have one too.
    match possible.len() {
        _ if known.is_empty() => DataLocation::Unknown,
        1 => DataLocation::Current(possible),
        _ => DataLocation::Ambiguous(possible),
    }
}

fn running_nodes(service: &Service, store: &Store) -> BTreeSet<NodeId> {
    let running = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    running.filter_map(|task| task.node.clone()).collect()
}

/// Returns the nodes that meet the constraints that `service` has when it is not stopped.
fn allowed_nodes(service: &Service, store: &Store) -> BTreeSet<NodeId> {
    let mut constraints = service.constraints.clone();
    constraints.retain(|constraint| &**constraint != STOPPED_CONSTRAINT);
    let allowed = store.nodes().filter(|node| unmet_constraint(&constraints, node).is_none());
    allowed.map(|node| node.id.clone()).collect()
}

/// Returns the nodes that may have the current copy. `last` is the node that was used last.
fn possible_holders(
    service: &Service,
    last: Option<&NodeId>,
    allowed: &BTreeSet<NodeId>,
    store: &Store,
) -> BTreeSet<NodeId> {
    let mut nodes: BTreeSet<NodeId> = match last {
        Some(last) => allowed.iter().chain([last]).cloned().collect(),
        None => store.nodes().map(|node| node.id.clone()).collect(),
    };
    nodes.retain(|id| has_copy(service, id, store) != Some(false));
    nodes
}

/// Returns true if `node` has a copy, or if it was not read and the service has run there.
fn is_known_holder(service: &Service, node: &NodeId, last: Option<&NodeId>, store: &Store) -> bool {
    has_copy(service, node, store).unwrap_or_else(|| {
        last == Some(node) || started_tasks(service, store).any(|task| is_on(task, node))
    })
}

/// Returns the node that the stop recorded, unless the service was started by other means since.
fn recorded_node(service: &Service, previous: Option<&Value>) -> Option<NodeId> {
    let has_outlived_stop = |node: &NodeId| {
        previous.is_some_and(|spec| {
            spec["Labels"][STOPPED_NODE_LABEL] == node.as_str()
                && spec["Mode"]["Replicated"]["Replicas"] != 0
        })
    };
    service.stopped_on().filter(|node| service.transfer().is_some() || !has_outlived_stop(node))
}

/// Returns true if the last update stopped the tasks and left their constraints unchanged.
fn was_scaled_to_zero_in_place(service: &Service, previous: Option<Value>) -> bool {
    let had_same_placement = |spec: Value| {
        let constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]).iter();
        spec["Mode"]["Replicated"]["Replicas"] != 0
            && constraints.filter_map(Value::as_str).eq(service.constraints.iter().map(|c| &**c))
    };
    service.mode == Mode::Replicated(0)
        && service.label(STOPPED_NODE_LABEL).is_none()
        && previous.is_none_or(had_same_placement)
}

fn is_on(task: &Task, node: &NodeId) -> bool {
    task.node.as_ref() == Some(node)
}

fn all_tasks<'s>(service: &'s Service, store: &'s Store) -> impl Iterator<Item = &'s Task> {
    store.tasks_of(&service.id).chain(store.observations().removed_tasks(&service.id))
}

/// Returns the tasks that have had a process, including those that were deleted under observation.
pub fn started_tasks<'s>(service: &'s Service, store: &'s Store) -> impl Iterator<Item = &'s Task> {
    let has_started = |task: &&Task| task.state.is_terminal() || task.state == TaskState::Running;
    all_tasks(service, store).filter(|task| task.container.is_some()).filter(has_started)
}

/// Returns the node of the newest task, unless a newer one may have been deleted. Scaling down
/// deletes the running task, but not its predecessors.
pub fn last_task_node(service: &Service, store: &Store) -> Option<NodeId> {
    let task = started_tasks(service, store).max_by_key(|task| task.created)?;
    let node = task.node.as_ref()?;
    let ended = task.updated.max(task.since)?;
    let later = all_tasks(service, store).filter_map(|other| other.created);
    let is_newest = match later.filter(|created| Some(*created) > task.created).min() {
        _ if service.mode == Mode::Replicated(0) => service.updated <= Some(ended),
        Some(next) => next <= ended.saturating_add(REPLACEMENT_DELAY),
        None => true,
    };
    // A task may have failed because it found no data on its node.
    let may_have_strayed = task.state.is_failure()
        && store
            .nodes()
            .any(|n| n.id != *node && unmet_constraint(&service.constraints, n).is_none())
        && started_tasks(service, store).any(|other| !is_on(other, node));
    (is_newest && !may_have_strayed && !service.has_several_replicas()).then(|| node.clone())
}

/// Returns whether `node` has a local volume of `service`, or `None` if that is unknown.
fn has_copy(service: &Service, node: &NodeId, store: &Store) -> Option<bool> {
    let survey = store.node_facts().surveys.get(node)?.as_ref().ok()?;
    let is_named = |mount: &&Mount| mount.is_local_volume() && !mount.source.contains("{{");
    let volumes = service.mounts.iter().filter(is_named);
    volumes.map(|mount| survey.volume(&mount.source).is_some()).max()
}

impl Service {
    /// Returns true if the service has more than one replica, or had before it was stopped.
    pub fn has_several_replicas(&self) -> bool {
        match self.mode {
            Mode::Replicated(0) => self.label(STOPPED_LABEL).is_some_and(|count| count != "1"),
            _ => matches!(self.mode, Mode::Replicated(2..)),
        }
    }
}

/// The services that mount a volume by its name, each with the location of its data.
pub struct VolumeUse<'s> {
    name: &'s str,
    store: &'s Store,
    services: Vec<(&'s Service, DataLocation)>,
}

impl<'s> VolumeUse<'s> {
    pub fn new(name: &'s str, store: &'s Store) -> Self {
        let services = store.services_with_volume(name).into_iter();
        let services = services.map(|service| (service, locate_data(service, store))).collect();
        Self { name, store, services }
    }

    fn copy_on(&self, node: &NodeId) -> Option<&'s VolumeCopy> {
        self.store.node_facts().surveys.get(node)?.as_ref().ok()?.volume(self.name)
    }

    /// Identifies the storage that the volume has on `node`. An existing volume keeps its options,
    /// whatever the specs say.
    pub fn storage_on(&self, node: &NodeId) -> Storage {
        let in_specs =
            || self.services.iter().find_map(|(s, _)| s.volume(self.name, self.store)?.storage());
        let storage = self.copy_on(node).map_or_else(in_specs, |copy| copy.storage.clone());
        storage.unwrap_or_else(|| Storage::Local(self.name.to_owned()))
    }

    fn is_in_use_on(&self, node: &NodeId) -> bool {
        self.copy_on(node).is_some_and(|copy| copy.users.iter().any(|user| user.is_running))
    }

    /// Returns the services whose data the copy on `node` is or may be, sorted by name.
    pub fn users_on(&self, node: &NodeId) -> Vec<&'s Service> {
        let is_share = matches!(self.storage_on(node), Storage::Share(_));
        let located = self.services.iter().filter(|(_, location)| {
            is_share || *location == DataLocation::Unknown || location.includes(node)
        });
        let running = self.copy_on(node).into_iter().flat_map(|copy| &copy.users);
        let running = running.filter(|user| user.is_running).filter_map(|u| u.service.as_ref());
        let mut users: Vec<&Service> = located.map(|(service, _)| *service).collect();
        users.extend(running.filter_map(|id| self.store.service(id)));
        users.shared_sort_by_key(|service| &service.name);
        users.dedup_by_key(|service| service.id.clone());
        users
    }

    /// Returns true if a task or another container uses the copy on `node`.
    pub fn is_current(&self, node: &NodeId) -> bool {
        let mut nodes = self.services.iter().flat_map(|(_, location)| location.current());
        self.is_in_use_on(node) || nodes.any(|id| id == node)
    }

    /// Returns the reason why the copy on `node` must not be read or replaced, if there is one.
    pub fn staleness(&self, node: &NodeId) -> Option<Staleness> {
        let recorded = self.store.stale_copy(self.name, node).map(|record| record.staleness);
        let uses_another = |(service, location): &(&Service, DataLocation)| {
            !service.mode.is_global() && matches!(location, DataLocation::Current(_))
        };
        let is_unused = matches!(self.storage_on(node), Storage::Local(_))
            && self.services.iter().any(uses_another)
            && self.services.iter().all(|(_, location)| !location.includes(node));
        match recorded {
            Some(Staleness::Incomplete) => recorded,
            _ if self.is_current(node) => None,
            Some(Staleness::Superseded | Staleness::Unused) => recorded,
            None => is_unused.then_some(Staleness::Unused),
        }
    }

    /// Returns true if the copy on `node` may have data that the current copy lacks, because a
    /// service went to another node without it.
    pub fn is_left_behind(&self, node: &NodeId) -> bool {
        let is_recorded = |id: &NodeId| self.store.stale_copy(self.name, id).is_some();
        let has_left = |(service, location): &(&Service, DataLocation)| {
            let stays =
                service.volume(self.name, self.store).map(|mount| self.store.stays(service, mount));
            let has_run_here = started_tasks(service, self.store).any(|task| is_on(task, node))
                || stays.iter().flatten().any(|stay| stay.node == *node);
            !service.is_disposable()
                && location.node().is_some_and(|id| has_run_here || is_recorded(id))
        };
        self.staleness(node) == Some(Staleness::Unused) && self.services.iter().any(has_left)
    }

    /// Returns the nodes whose data the services on `node` have strayed from.
    pub fn strayed_from(&self, node: &NodeId) -> BTreeSet<NodeId> {
        let strays =
            self.services.iter().filter_map(|(s, _)| Stray::of_volume(s, self.name, self.store));
        strays.filter(|stray| stray.node == *node).flat_map(|s| s.left).map(|(id, _)| id).collect()
    }

    /// Returns the nodes that have, or may have, a copy that is not stale. A share counts once.
    pub fn candidates(&self) -> BTreeSet<NodeId> {
        let surveys = &self.store.node_facts().surveys;
        let is_unread = |id: &NodeId| !surveys.get(id).is_some_and(Result::is_ok);
        let mut nodes: BTreeSet<NodeId> = self.store.nodes().map(|node| node.id.clone()).collect();
        nodes.retain(|id| is_unread(id) || self.copy_on(id).is_some());
        let is_located = |id: &NodeId| {
            self.is_in_use_on(id) || self.services.iter().any(|(_, found)| found.includes(id))
        };
        let is_superseded = |id: &NodeId| self.staleness(id) == Some(Staleness::Superseded);
        let is_settled = self.services.iter().all(|(_, found)| *found != DataLocation::Unknown);
        if is_settled && !self.services.is_empty() && nodes.iter().any(is_located) {
            nodes.retain(is_located);
        } else if !nodes.iter().all(is_superseded) {
            nodes.retain(|id| !is_superseded(id));
        }
        let mut readable = nodes.iter().filter(|id| !is_unread(id));
        match readable.next().map(|id| (id, self.storage_on(id))) {
            Some((id, share @ Storage::Share(_)))
                if readable.all(|other| self.storage_on(other) == share) =>
            {
                BTreeSet::from([id.clone()])
            }
            _ => nodes,
        }
    }

    /// Describes the copies on `nodes`, for the user to choose from.
    pub fn describe(&self, nodes: &BTreeSet<NodeId>) -> Copies {
        let describe = |id: &NodeId| {
            let tasks = self.services.iter().flat_map(|(s, _)| started_tasks(s, self.store));
            let last = tasks.filter(|task| is_on(task, id)).filter_map(|task| task.since).max();
            let size = self.copy_on(id).and_then(|copy| copy.size);
            let state = match self.copy_on(id) {
                None => CopyState::Unread,
                Some(_) if self.is_in_use_on(id) => CopyState::InUse,
                Some(_) if self.staleness(id) == Some(Staleness::Superseded) => {
                    CopyState::Superseded
                }
                Some(_) => CopyState::Idle(last),
            };
            CopySummary { node: self.store.node_label(id), size, state }
        };
        let mut copies: Vec<CopySummary> = nodes.iter().map(describe).collect();
        copies.shared_sort_by(|a, b| a.node.cmp(&b.node));
        Copies(copies)
    }
}

/// The copies of a volume among which the evidence does not decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copies(pub Vec<CopySummary>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopySummary {
    pub node: String,
    pub size: Option<u64>,
    pub state: CopyState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// The node could not be read, so it may have no copy.
    Unread,
    InUse,
    Superseded,
    /// Holds the end of the last task that Swarm still lists. A deleted task may have run later.
    Idle(Option<Timestamp>),
}

impl fmt::Display for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |CopySummary { node, size, state }: &CopySummary| {
            let size = size.map_or_else(|| "size unknown".to_owned(), format_bytes);
            match state {
                CopyState::Unread => format!("{node} (can't be read)"),
                CopyState::InUse => format!("{node} ({size}, in use)"),
                CopyState::Superseded => format!("{node} ({size}, superseded by a move)"),
                CopyState::Idle(None) => format!("{node} ({size}, last use unknown)"),
                CopyState::Idle(Some(at)) => {
                    format!("{node} ({size}, last known use {})", at.format_date_time())
                }
            }
        };
        f.write_str(&self.0.iter().map(describe).collect::<Vec<_>>().join(", "))
    }
}

/// A local volume that several services mount, although they may run on different nodes.
pub struct SplitVolume<'s> {
    pub name: &'s str,
    /// The services, sorted by name.
    pub services: Vec<&'s Service>,
    /// The nodes on which the services have their data now.
    pub nodes: BTreeSet<NodeId>,
}

impl SplitVolume<'_> {
    /// Returns a node on which all of the services can run without leaving data behind.
    pub fn meeting_node<'s>(&self, store: &'s Store) -> Option<&'s Node> {
        let contents = store.node_facts().nodes.iter();
        let holders = contents.filter(|(_, node)| node.volumes.contains_key(self.name));
        let homes = if self.nodes.is_empty() {
            holders.map(|(id, _)| id.clone()).collect()
        } else {
            self.nodes.clone()
        };
        let suits_all = |node: &&Node| {
            homes.iter().all(|id| *id == node.id)
                && self.services.iter().all(|service| crate::scheduling::may_run(service, node))
        };
        store.nodes().filter(suits_all).min_by_key(|node| &node.hostname)
    }
}

/// Returns the local volumes that one of `services` writes and another may see a different copy of.
pub fn split_volumes<'s>(
    services: impl IntoIterator<Item = &'s Service>,
    store: &Store,
) -> Vec<SplitVolume<'s>> {
    let is_exempt = |service: &Service| {
        service.mode.is_global()
            || service.mode == Mode::Replicated(0)
            || service.is_disposable()
            || service.is_one_off()
    };
    let mut mounts: Vec<(&Mount, &Service)> = Vec::new();
    for service in services.into_iter().filter(|service| !is_exempt(service)) {
        let is_plain = |m: &&Mount| m.is_local_volume() && m.device.is_empty();
        let plain = service.mounts.iter().filter(is_plain);
        mounts.extend(plain.filter(|m| !m.source.contains("{{")).map(|mount| (mount, service)));
    }
    mounts.shared_sort_by_key(|(mount, service)| (&mount.source, &service.name, mount.read_only));
    mounts.dedup_by_key(|(mount, service)| (mount.source.clone(), service.name.clone()));
    let to_split = |group: &[(&'s Mount, &'s Service)]| {
        let [(mount, _), _, ..] = group else { return None };
        let services: Vec<&Service> = group.iter().map(|(_, service)| *service).collect();
        let is_allowed = |node: &&Node| {
            services.iter().any(|service| unmet_constraint(&service.constraints, node).is_none())
        };
        if group.iter().all(|(m, _)| m.read_only) || store.nodes().filter(is_allowed).count() < 2 {
            return None;
        }
        let existing = services.iter().filter_map(|service| store.service(&service.id));
        let locations: Vec<DataLocation> = existing.map(|s| locate_data(s, store)).collect();
        let nodes = locations.iter().flat_map(DataLocation::current).cloned().collect();
        Some(SplitVolume { name: &mount.source, services, nodes })
    };
    mounts.chunk_by(|a, b| a.0.source == b.0.source).filter_map(to_split).collect()
}
