//! History that the API does not provide, such as when a node entered its state, how often it was
//! lost, and when the leader changed. All of it is bounded in size.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{Entry, EntryCategory, Period, Subject};
use crate::{
    MAX_LEADER_FAILOVER_TIME, NetworkId, NodeId, Service, ServiceId, Task, Timestamp, UpdateState,
    overlay::StandaloneContainer, spec::endpoint_fingerprint,
};

/// The maximum number of items in each history list.
const MAX_HISTORY: usize = 16;
const SAME_OCCURRENCE_WINDOW: Duration = Duration::from_secs(5);
/// The maximum number of disruptions to store, across all services.
const MAX_DISRUPTIONS: usize = 128;

/// The observed history of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeObservations {
    /// The time when the node entered its state, or `None` if skep has seen no state change.
    pub state_since: Option<Timestamp>,
    /// The time when the manager's reachability last changed.
    pub reachability_since: Option<Timestamp>,
    /// The last time that the node was the leader, or `None` if it has not lost the leadership
    /// since it became a manager.
    pub leader_until: Option<Timestamp>,
    /// The times when the node was lost, oldest first.
    pub losses: VecDeque<Timestamp>,
    /// The times when the node became unreachable from the other managers, oldest first.
    pub manager_losses: VecDeque<Timestamp>,
    /// The time when the node last recovered.
    pub recovered_at: Option<Timestamp>,
}

/// The observed history of the whole Swarm.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    nodes: HashMap<NodeId, NodeObservations>,
    leader_changes: VecDeque<Timestamp>,
    /// The current leader, and the time of the last node list that confirmed it.
    leader: Option<(NodeId, Timestamp)>,
    changes: HashMap<Subject, VecDeque<PastChange>>,
    /// The times at which each service was written, including those that only an event shows.
    updates: HashMap<ServiceId, VecDeque<Timestamp>>,
    /// How far back the manager's stored events reach, if that has been read.
    pub oldest_event: Option<Timestamp>,
    disruptions: VecDeque<Disruption>,
    /// A counter that increases whenever a disruption starts or ends.
    disruption_revision: u64,
    onsets: Option<HashMap<String, ProblemOnset>>,
    /// The periods in which skep was watching, oldest first, once they have been loaded.
    pub(super) coverage: Option<Vec<Period>>,
    /// The standalone containers that a network check has found.
    pub(crate) standalone: Vec<StandaloneContainer>,
    removed: HashMap<ServiceId, VecDeque<Task>>,
    /// The endpoint history of services whose ports changed in an unfinished update. Each item has
    /// the time when an endpoint spec took effect (unknown for the first) and its fingerprint.
    endpoints: HashMap<ServiceId, Vec<(Option<Timestamp>, u64)>>,
}

/// The time when a problem started, as observed by skep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemOnset {
    /// The key that identifies the problem.
    #[serde(rename = "key")]
    pub key: String,
    #[serde(rename = "since")]
    pub since: Timestamp,
    /// True if the problem started at `since`. If false, it may have started earlier.
    #[serde(rename = "exactly")]
    pub exactly: bool,
    /// The time when the problem was last seen.
    #[serde(rename = "seen")]
    pub seen: Timestamp,
}

/// A past change that may explain a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastChange {
    pub at: Timestamp,
    /// Distinguishes spec and label changes by anyone from actions performed through skep.
    pub category: EntryCategory,
    /// A human-readable description.
    pub text: Arc<str>,
    /// The user who made the change, if known.
    pub user: Option<Arc<str>>,
}

/// The way in which a service was disrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisruptionKind {
    /// The service was scaled to 0 from this number of replicas.
    Stopped(u64),
    /// The service was removed.
    Removed,
    /// The service's tasks were replaced with tasks of a new spec.
    Updated,
}

/// A change to a service that may affect the services that depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disruption {
    pub at: Timestamp,
    pub service: ServiceId,
    /// The service name.
    pub name: Arc<str>,
    pub kind: DisruptionKind,
    /// A description such as `replicas 1 → 0`.
    pub text: Arc<str>,
    /// The time when a stopped service was scaled up again.
    pub until: Option<Timestamp>,
    stack: Option<Arc<str>>,
    networks: Vec<NetworkId>,
}

impl Disruption {
    pub(crate) fn new(service: &Service, kind: DisruptionKind, text: &str, at: Timestamp) -> Self {
        Self {
            at,
            service: service.id.clone(),
            name: service.name.clone(),
            kind,
            text: text.into(),
            until: None,
            stack: service.stack.clone(),
            networks: service.networks.clone(),
        }
    }

    /// Returns true if `service` may depend on the disrupted service, because they share a stack or
    /// a network.
    pub fn may_affect(&self, service: &Service) -> bool {
        let shares_network =
            || service.networks.iter().any(|network| self.networks.contains(network));
        service.id != self.service
            && (service.stack.is_some() && service.stack == self.stack || shares_network())
    }
}

fn insert_bounded(list: &mut VecDeque<Timestamp>, at: Timestamp) {
    let index = list.partition_point(|t| *t < at);
    if list.get(index) != Some(&at) {
        list.insert(index, at);
    }
    if list.len() > MAX_HISTORY {
        list.pop_front();
    }
}

/// Adds an occurrence, unless an event or a poll has already shown it a moment apart.
fn insert_distinct(list: &mut VecDeque<Timestamp>, at: Timestamp) {
    if list.iter().all(|known| known.age(at).max(at.age(*known)) > SAME_OCCURRENCE_WINDOW) {
        insert_bounded(list, at);
    }
}

impl Observations {
    /// Returns the observed history of a node.
    pub fn node(&self, id: &NodeId) -> Option<&NodeObservations> {
        self.nodes.get(id)
    }

    /// Returns the start of a problem as recorded by an earlier skep session.
    pub fn onset(&self, key: &str) -> Option<&ProblemOnset> {
        self.onsets.as_ref()?.get(key)
    }

    /// Returns true once the problems from earlier sessions have been loaded, even if
    /// there were none.
    pub fn has_loaded_onsets(&self) -> bool {
        self.onsets.is_some()
    }

    pub(crate) fn load_onsets(&mut self, onsets: Vec<ProblemOnset>) {
        self.onsets
            .get_or_insert_default()
            .extend(onsets.into_iter().map(|onset| (onset.key.clone(), onset)));
    }

    /// Returns the times at which `service` was last written, oldest first.
    pub fn updates(&self, service: &ServiceId) -> impl Iterator<Item = Timestamp> {
        self.updates.get(service).into_iter().flatten().copied()
    }

    pub(super) fn record_update(&mut self, service: &ServiceId, at: Timestamp) {
        insert_distinct(self.updates.entry(service.clone()).or_default(), at);
    }

    pub(super) fn record_election(&mut self, at: Timestamp) {
        insert_distinct(&mut self.leader_changes, at);
    }

    /// Returns the times of leader changes, oldest first.
    pub fn leader_changes(&self) -> &VecDeque<Timestamp> {
        &self.leader_changes
    }

    pub(crate) fn state_changed(&mut self, id: &NodeId, at: Timestamp) {
        self.nodes.entry(id.clone()).or_default().state_since = Some(at);
    }

    pub(crate) fn reachability_changed(&mut self, id: &NodeId, at: Timestamp) {
        self.nodes.entry(id.clone()).or_default().reachability_since = Some(at);
    }

    /// Forgets the node's earlier leadership, because it joins the managers as a new member.
    pub(crate) fn promoted(&mut self, id: &NodeId) {
        self.nodes.entry(id.clone()).or_default().leader_until = None;
    }

    /// Records that the node is the leader at time `at`.
    pub(crate) fn record_leader(&mut self, id: &NodeId, at: Timestamp) {
        if let Some((before, last)) = self.leader.replace((id.clone(), at))
            && before != *id
        {
            // The gap between node lists may be longer than the time without a leader.
            let earliest = at.add_nanos(-(MAX_LEADER_FAILOVER_TIME.as_nanos() as i64));
            self.nodes.entry(before).or_default().leader_until = Some(last.max(earliest));
        }
    }

    /// Returns the recent changes to a service or node, oldest first.
    pub fn changes(&self, subject: &Subject) -> impl DoubleEndedIterator<Item = &PastChange> {
        self.changes.get(subject).into_iter().flatten()
    }

    /// Returns the tasks that the manager has deleted from a service with a local volume, oldest
    /// first. For a service that was scaled to 0, these are the only record of where its data is.
    pub fn removed_tasks(&self, service: &ServiceId) -> impl Iterator<Item = &Task> {
        self.removed.get(service).into_iter().flatten()
    }

    pub(crate) fn record_removed_task(&mut self, task: Task) {
        let tasks = self.removed.entry(task.service.clone()).or_default();
        tasks.push_back(task);
        if tasks.len() > MAX_HISTORY {
            tasks.pop_front();
        }
    }

    /// Returns the fingerprint of the endpoint spec that `task` was created with. This is known
    /// only while the service's tasks may have different endpoint specs.
    pub fn endpoint_of(&self, task: &Task) -> Option<u64> {
        let history = self.endpoints.get(&task.service)?;
        history.iter().rfind(|(since, _)| *since <= task.created).map(|(_, endpoint)| *endpoint)
    }

    /// Returns true if `task` was created before its service's ports last changed.
    pub(crate) fn has_old_endpoint(&self, task: &Task) -> bool {
        let current = self.endpoints.get(&task.service).and_then(|history| history.last());
        current.is_some_and(|(_, current)| self.endpoint_of(task) != Some(*current))
    }

    /// Records the endpoint spec of a new or changed service.
    pub(crate) fn record_endpoint(&mut self, existing: Option<&Service>, current: &Service) {
        let update = current.update.as_ref();
        let is_finished = |state: &UpdateState| {
            matches!(state, UpdateState::Completed | UpdateState::RollbackCompleted)
        };
        if update.is_some_and(|update| is_finished(&update.state)) {
            self.endpoints.remove(&current.id);
            return;
        }
        let before = match existing {
            Some(existing) => Some(&existing.spec)
                .filter(|spec| !existing.is_unreadable && **spec != current.spec),
            // During a rollback, there is no way to know which tasks already had the reverted spec.
            None => current
                .previous
                .as_ref()
                .filter(|_| update.is_some_and(|status| !status.is_rollback())),
        };
        let Some(before) = before.filter(|_| !current.is_unreadable) else { return };
        let before = endpoint_fingerprint(before);
        let after = endpoint_fingerprint(&current.spec);
        if before == after {
            return;
        }
        let since = if current.was_auto_rolled_back() {
            current.updated
        } else {
            current.spec_changed_at()
        };
        let history =
            self.endpoints.entry(current.id.clone()).or_insert_with(|| vec![(None, before)]);
        history.push((since.or(current.updated), after));
        if history.len() > MAX_HISTORY {
            history.remove(0);
        }
    }

    /// Returns the recent service disruptions, oldest first.
    pub fn disruptions(&self) -> impl DoubleEndedIterator<Item = &Disruption> {
        self.disruptions.iter()
    }

    /// Returns a counter that increases whenever a disruption starts or ends.
    pub fn disruption_revision(&self) -> u64 {
        self.disruption_revision
    }

    /// Records that a stopped service was scaled up again.
    pub(crate) fn record_resume(&mut self, service: &ServiceId, at: Timestamp) {
        let stopped = |disruption: &&mut Disruption| {
            disruption.service == *service && matches!(disruption.kind, DisruptionKind::Stopped(_))
        };
        for disruption in self.disruptions.iter_mut().filter(stopped) {
            self.disruption_revision += u64::from(disruption.until.is_none());
            disruption.until.get_or_insert(at);
        }
    }

    pub(crate) fn record_disruption(&mut self, new: Disruption) {
        let index = self.disruptions.partition_point(|existing| existing.at <= new.at);
        self.disruptions.insert(index, new);
        if self.disruptions.len() > MAX_DISRUPTIONS {
            self.disruptions.pop_front();
        }
        self.disruption_revision += 1;
    }

    pub(crate) fn forget(&mut self, subject: &Subject) {
        self.changes.remove(subject);
        if let Subject::Service(id) = subject {
            self.removed.remove(id);
            self.updates.remove(id);
            self.endpoints.remove(id);
        }
        if let Subject::Node(id) = subject {
            self.nodes.remove(id);
        }
    }

    /// Updates the observations from a live or historical journal entry.
    pub(crate) fn observe(&mut self, entry: &Entry) {
        let Entry { at, meaning: category, ref subject, .. } = *entry;
        if let (EntryCategory::Change, Subject::Service(id)) = (category, subject) {
            self.record_update(id, at);
        }
        match (category, subject) {
            (EntryCategory::NodeLost, Subject::Node(id)) => {
                insert_bounded(&mut self.nodes.entry(id.clone()).or_default().losses, at);
            }
            (EntryCategory::ManagerLost, Subject::Node(id)) => {
                insert_bounded(&mut self.nodes.entry(id.clone()).or_default().manager_losses, at);
            }
            (EntryCategory::NodeBack, Subject::Node(id)) => {
                let node = self.nodes.entry(id.clone()).or_default();
                node.recovered_at = node.recovered_at.max(Some(at));
            }
            (EntryCategory::Leader, _) => self.record_election(at),
            (EntryCategory::Change | EntryCategory::Labels | EntryCategory::Action, _) => {
                let changes = self.changes.entry(subject.clone()).or_default();
                let index = changes.partition_point(|c| c.at <= at);
                let text = Arc::clone(&entry.text);
                let user = entry.who.clone();
                changes.insert(index, PastChange { at, category, text, user });
                if changes.len() > MAX_HISTORY {
                    changes.pop_front();
                }
            }
            _ => {}
        }
    }
}
