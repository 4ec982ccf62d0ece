//! History that the API does not provide, such as when a node entered its state, how often it was
//! lost, and when the leader changed. All of it is bounded in size.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{Entry, Meaning, Subject};
use crate::cluster::{
    NetworkId, NodeId, SUCCESSION, Service, ServiceId, Task, Timestamp, UpdateState, endpoint_of,
};

/// The maximum number of items in each history list.
const KEPT: usize = 16;
/// The maximum number of disruptions to store, across all services.
const DISRUPTIONS: usize = 128;

/// The observed history of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeObservations {
    /// The time when the node entered its state, or `None` if skep has seen no state change.
    pub state_since: Option<Timestamp>,
    /// The time when the manager's reachability last changed.
    pub reach_since: Option<Timestamp>,
    /// The last time that the node was the leader, or `None` if it never lost the leadership.
    pub led_until: Option<Timestamp>,
    /// The times when the node was lost, oldest first.
    pub losses: VecDeque<Timestamp>,
    /// The times when the node became unreachable from the other managers, oldest first.
    pub manager_losses: VecDeque<Timestamp>,
    /// The time when the node last recovered.
    pub back: Option<Timestamp>,
}

/// The observed history of the whole Swarm.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    nodes: HashMap<NodeId, NodeObservations>,
    leaders: VecDeque<Timestamp>,
    /// The current leader, and the time of the last node list that confirmed it.
    leader: Option<(NodeId, Timestamp)>,
    changes: HashMap<Subject, VecDeque<PastChange>>,
    disruptions: VecDeque<Disruption>,
    /// A counter that increases whenever a disruption starts or ends.
    disrupted: u64,
    beginnings: Option<HashMap<String, Beginning>>,
    removed: HashMap<ServiceId, VecDeque<Task>>,
    /// The endpoint history of services whose ports changed in an unfinished update. Each item has
    /// the time when an endpoint spec took effect (unknown for the first) and its fingerprint.
    endpoints: HashMap<ServiceId, Vec<(Option<Timestamp>, u64)>>,
}

/// The time when a problem started, as observed by skep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beginning {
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
    pub meaning: Meaning,
    /// A human-readable description.
    pub text: Arc<str>,
    /// The user who made the change, if known.
    pub who: Option<Arc<str>>,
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
    pub(in crate::cluster) fn new(
        service: &Service,
        kind: DisruptionKind,
        text: &str,
        at: Timestamp,
    ) -> Self {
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
    pub fn may_reach(&self, service: &Service) -> bool {
        let shares = || service.networks.iter().any(|network| self.networks.contains(network));
        service.id != self.service
            && (service.stack.is_some() && service.stack == self.stack || shares())
    }
}

fn keep(list: &mut VecDeque<Timestamp>, at: Timestamp) {
    let place = list.partition_point(|t| *t < at);
    if list.get(place) != Some(&at) {
        list.insert(place, at);
    }
    if list.len() > KEPT {
        list.pop_front();
    }
}

impl Observations {
    /// Returns the observed history of a node.
    pub fn node(&self, id: &NodeId) -> Option<&NodeObservations> {
        self.nodes.get(id)
    }

    /// Returns the start of a problem as recorded by an earlier skep session.
    pub fn beginning(&self, key: &str) -> Option<&Beginning> {
        self.beginnings.as_ref()?.get(key)
    }

    /// Returns true once the problems from earlier sessions have been loaded, even if there were
    /// none.
    pub fn is_recalled(&self) -> bool {
        self.beginnings.is_some()
    }

    pub(in crate::cluster) fn recall_beginnings(&mut self, all: Vec<Beginning>) {
        self.beginnings
            .get_or_insert_default()
            .extend(all.into_iter().map(|one| (one.key.clone(), one)));
    }

    /// Returns the times of leader changes, oldest first.
    pub fn leaders(&self) -> &VecDeque<Timestamp> {
        &self.leaders
    }

    pub(in crate::cluster) fn state_changed(&mut self, id: &NodeId, at: Timestamp) {
        self.nodes.entry(id.clone()).or_default().state_since = Some(at);
    }

    pub(in crate::cluster) fn reach_changed(&mut self, id: &NodeId, at: Timestamp) {
        self.nodes.entry(id.clone()).or_default().reach_since = Some(at);
    }

    /// Records that the node is the leader at time `at`.
    pub(in crate::cluster) fn leads(&mut self, id: &NodeId, at: Timestamp) {
        if let Some((before, last)) = self.leader.replace((id.clone(), at))
            && before != *id
        {
            // The gap between node lists may be longer than the time without a leader.
            let earliest = at.shifted(-(SUCCESSION.as_nanos() as i64));
            self.nodes.entry(before).or_default().led_until = Some(last.max(earliest));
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

    pub(in crate::cluster) fn keep_removed(&mut self, task: Task) {
        let kept = self.removed.entry(task.service.clone()).or_default();
        kept.push_back(task);
        if kept.len() > KEPT {
            kept.pop_front();
        }
    }

    /// Returns the fingerprint of the endpoint spec that `task` was created with. This is known
    /// only while the service's tasks may have different endpoint specs.
    pub fn endpoint_of(&self, task: &Task) -> Option<u64> {
        let all = self.endpoints.get(&task.service)?;
        all.iter().rfind(|(since, _)| *since <= task.created).map(|(_, endpoint)| *endpoint)
    }

    /// Returns true if `task` was created before its service's ports last changed.
    pub(in crate::cluster) fn has_old_endpoint(&self, task: &Task) -> bool {
        let now = self.endpoints.get(&task.service).and_then(|all| all.last());
        now.is_some_and(|(_, now)| self.endpoint_of(task) != Some(*now))
    }

    /// Records the endpoint spec of a new or changed service.
    pub(in crate::cluster) fn note_endpoint(&mut self, known: Option<&Service>, now: &Service) {
        let update = now.update.as_ref();
        let is_over = |state: &UpdateState| {
            matches!(state, UpdateState::Completed | UpdateState::RollbackCompleted)
        };
        if update.is_some_and(|update| is_over(&update.state)) {
            self.endpoints.remove(&now.id);
            return;
        }
        let before = match known {
            Some(known) => Some(&known.spec).filter(|spec| !known.is_unread && **spec != now.spec),
            // During a rollback, there is no way to know which tasks already had the reverted spec.
            None => now.previous.as_ref().filter(|_| update.is_some_and(|one| !one.is_rollback())),
        };
        let Some(before) = before.filter(|_| !now.is_unread) else { return };
        let (before, after) = (endpoint_of(before), endpoint_of(&now.spec));
        if before == after {
            return;
        }
        let since = if now.was_undone() { now.updated } else { now.changed() };
        let all = self.endpoints.entry(now.id.clone()).or_insert_with(|| vec![(None, before)]);
        all.push((since.or(now.updated), after));
        if all.len() > KEPT {
            all.remove(0);
        }
    }

    /// Returns the recent service disruptions, oldest first.
    pub fn disruptions(&self) -> impl DoubleEndedIterator<Item = &Disruption> {
        self.disruptions.iter()
    }

    /// Returns a counter that increases whenever a disruption starts or ends.
    pub fn disrupted(&self) -> u64 {
        self.disrupted
    }

    /// Records that a stopped service was scaled up again.
    pub(in crate::cluster) fn resume(&mut self, service: &ServiceId, at: Timestamp) {
        let stopped = |one: &&mut Disruption| {
            one.service == *service && matches!(one.kind, DisruptionKind::Stopped(_))
        };
        for one in self.disruptions.iter_mut().filter(stopped) {
            self.disrupted += u64::from(one.until.is_none());
            one.until.get_or_insert(at);
        }
    }

    pub(in crate::cluster) fn disrupt(&mut self, new: Disruption) {
        let place = self.disruptions.partition_point(|known| known.at <= new.at);
        self.disruptions.insert(place, new);
        if self.disruptions.len() > DISRUPTIONS {
            self.disruptions.pop_front();
        }
        self.disrupted += 1;
    }

    pub(in crate::cluster) fn forget(&mut self, subject: &Subject) {
        self.changes.remove(subject);
        if let Subject::Service(id) = subject {
            self.removed.remove(id);
            self.endpoints.remove(id);
        }
        if let Subject::Node(id) = subject {
            self.nodes.remove(id);
        }
    }

    /// Updates the observations from a live or historical journal entry.
    pub(in crate::cluster) fn read(&mut self, entry: &Entry) {
        let Entry { at, meaning, ref subject, .. } = *entry;
        match (meaning, subject) {
            (Meaning::NodeLost, Subject::Node(id)) => {
                keep(&mut self.nodes.entry(id.clone()).or_default().losses, at);
            }
            (Meaning::ManagerLost, Subject::Node(id)) => {
                keep(&mut self.nodes.entry(id.clone()).or_default().manager_losses, at);
            }
            (Meaning::NodeBack, Subject::Node(id)) => {
                let node = self.nodes.entry(id.clone()).or_default();
                node.back = node.back.max(Some(at));
            }
            (Meaning::Leader, _) => keep(&mut self.leaders, at),
            (Meaning::Change | Meaning::Labels | Meaning::Action, _) => {
                let changes = self.changes.entry(subject.clone()).or_default();
                let place = changes.partition_point(|c| c.at <= at);
                let (text, who) = (Arc::clone(&entry.text), entry.who.clone());
                changes.insert(place, PastChange { at, meaning, text, who });
                if changes.len() > KEPT {
                    changes.pop_front();
                }
            }
            _ => {}
        }
    }
}
