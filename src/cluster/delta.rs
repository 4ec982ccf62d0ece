//! Updates that can be applied to the store.

use std::{net::IpAddr, sync::Arc};

use super::{
    Config, Drift, Leaderless, Network, NetworkId, Node, NodeId, Secret, Service, ServiceId,
    StatePart, Task, Timestamp,
    evidence::Reading,
    hosts::{Machine, NodeFacts},
    usage::{PastSamples, SampleBatch},
};

/// Identifies one task list request. Later requests have larger IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ListId(pub u64);

/// The set of tasks that a list request covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListScope {
    /// Every task in the Swarm.
    All,
    /// All tasks of these services.
    Services(Vec<ServiceId>),
    /// All tasks on these nodes.
    Nodes(Vec<NodeId>),
}

/// A condition by which the engine can filter the service list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceFilter {
    /// The services whose names start with one of these.
    NamePrefixes(Vec<String>),
    /// The services of the stack with this name.
    Stack(String),
}

impl ServiceFilter {
    pub fn matches(&self, service: &Service) -> bool {
        match self {
            Self::NamePrefixes(prefixes) => {
                prefixes.iter().any(|prefix| service.name.starts_with(prefix))
            }
            Self::Stack(stack) => service.stack.as_deref() == Some(stack),
        }
    }
}

/// Details from `/info` about the Swarm and the connected manager.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The cluster ID. Endpoints that report the same ID belong to the same Swarm.
    pub id: Arc<str>,
    /// The hostname of the connected manager.
    pub manager: Arc<str>,
    /// The node ID of the connected manager.
    pub manager_id: Arc<str>,
    /// The engine version of the connected manager.
    pub engine: Arc<str>,
    /// The negotiated API version.
    pub api: Arc<str>,
    /// True if the connected manager is known to reject API version 1.24, as Engine 29 does.
    pub rejects_oldest_api: bool,
    /// The validity period of node certificates.
    pub cert_expiry: std::time::Duration,
    /// The Swarm's `TaskHistoryRetentionLimit` setting.
    pub history_limit: u64,
}

impl ClusterInfo {
    /// Returns how many terminated tasks the manager retains per slot, if it reported its history
    /// limit. The limit includes the live task.
    pub fn terminated_tasks_per_slot(&self) -> Option<usize> {
        let retained = self.history_limit.checked_sub(1)?.max(1);
        Some(usize::try_from(retained).unwrap_or(usize::MAX))
    }
}

/// A Swarm-scoped event from `GET /events`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineEvent {
    /// The time of the event, by the manager's clock.
    pub at: Timestamp,
    /// The object type, such as `service`, `node`, `network`, `secret` or `config`.
    pub kind: Arc<str>,
    /// The action, such as `create`, `update` or `remove`.
    pub action: Arc<str>,
    /// The ID of the affected object.
    pub id: Arc<str>,
    /// Key-value pairs with keys such as `name`, `image.old` and `image.new`.
    pub attributes: Vec<(Arc<str>, Arc<str>)>,
}

impl EngineEvent {
    /// Returns the value of an attribute, or an empty string if it is absent.
    pub fn attribute(&self, key: &str) -> &str {
        self.attributes.iter().find(|(k, _)| &**k == key).map_or("", |(_, v)| v)
    }
}

/// An update to the store.
///
/// A task list is streamed as `TasksBegin`, any number of `Tasks` chunks, and `TasksEnd`. The last
/// step removes the tasks in the list's scope that the list did not include. An interrupted list
/// never reaches `TasksEnd`, so it removes nothing.
#[derive(Clone, Debug)]
pub enum Delta {
    /// Identifies the Swarm and the connected manager.
    Cluster(ClusterInfo),
    /// The complete node list.
    Nodes(Vec<Node>),
    /// The Swarm has no leader, so list requests fail.
    Leaderless(Leaderless),
    /// The complete service list.
    Services(Vec<Arc<Service>>),
    /// All services that match the filter. The others stay as they are.
    SomeServices(ServiceFilter, Vec<Arc<Service>>),
    /// The complete network list.
    Networks(Vec<Network>),
    /// A network that is missing from the list and was fetched by ID because a service uses it.
    UnlistedNetwork(Network),
    /// The peers of an overlay network, according to the connected manager.
    Peers(NetworkId, Vec<IpAddr>),
    /// A node has responded to the manager after the peers were read.
    NodeResponded(NodeId),
    /// The complete secret list.
    Secrets(Vec<Secret>),
    /// The complete config list.
    Configs(Vec<Config>),
    /// A service references an object that does not exist. The lookup happened after the service
    /// was read.
    Absent(StatePart, Arc<str>),
    /// A part can't be read through this connection, for the given reason.
    Unavailable(StatePart, Arc<str>),
    /// Requests for a part have been failing for the given reason since the given time.
    Unresponsive(StatePart, Arc<str>, Timestamp),
    /// Some items of a part are unreadable. The readable items arrive in a separate delta.
    Incomplete(StatePart, Arc<str>),
    /// A part was read successfully, which clears any earlier error.
    Available(StatePart),
    /// Starts a task list.
    TasksBegin(ListId, ListScope),
    /// One chunk of a task list.
    Tasks(ListId, Vec<Task>),
    /// Some tasks in the list are unreadable, for the given reason.
    TasksIncomplete(ListId, Arc<str>),
    /// The task list is complete.
    TasksEnd(ListId),
    /// The task list was interrupted.
    TasksAbort(ListId),
    /// Evidence that was collected on demand.
    Evidence(Reading),
    /// Usage samples from one source, or the reason that it has none.
    Samples(SampleBatch),
    /// The last hour of tasks that have just been sampled.
    PastSamples(Vec<PastSamples>),
    /// The host metrics of a node, read from the node itself.
    Machine(NodeId, Arc<Machine>),
    /// The complete list of stacks that have drifted from their last deploy.
    Drifts(Vec<Drift>),
    /// The results of the latest plan's lookups on the nodes.
    NodeFacts(Arc<NodeFacts>),
    /// The engine reported an event.
    Event(EngineEvent),
}
