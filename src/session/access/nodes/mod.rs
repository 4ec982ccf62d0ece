//! Node access: direct connections to the engines on a cluster's nodes.
//!
//! A connection is opened on first use, verified against the node ID, and closed after a period of
//! inactivity. Until a node is needed, skep connects only to the manager.

mod anonymous_volumes;
pub mod facts;
pub mod login;
mod node_entry;
pub(crate) mod permits;
pub(crate) mod pool;
pub mod sockets;
pub mod storage;
pub mod survey;
pub mod swarm_route;

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use skep_base::sort::SharedSort;
use skep_cluster::{NodeId, hosts::Machine};
use skep_engine::{
    Engine, TaskExit,
    connect::{
        NodeSettings, Transport,
        prompts::{PendingLogin, can_prompt, request_logins},
    },
};
use tokio::sync::{mpsc, oneshot};

use self::{
    pool::{NodePool, NodeRequest, PoolTimings},
    swarm_route::{SwarmAccess, SwarmRoute},
};

/// The reason that a node's engine can't be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAccessError {
    /// A one-line description of the error.
    pub reason: String,
    /// A one-line suggestion for fixing the error.
    pub hint: String,
    /// The interactive login that might resolve the error.
    pub login: Option<PendingLogin>,
    /// The node's name, if the route through the Swarm might resolve the error.
    pub offered_host: Option<String>,
    /// Whether the node has been removed from the Swarm.
    pub node_removed: bool,
}

/// How skep is connected to a node's engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NodeAccess {
    /// No connection has been attempted.
    #[default]
    Untried,
    /// A connection attempt is in progress.
    Connecting,
    /// Connected through a local socket.
    Local,
    /// Connected over SSH.
    Ssh {
        /// How the engine is accessed on the remote host.
        transport: Transport,
        /// Whether the current manager is used as a jump host.
        jump: bool,
    },
    /// Connected over TCP, with or without TLS.
    Tcp {
        /// The transport, which determines whether the connection is secure.
        transport: Transport,
    },
    /// The node is unreachable.
    Unreachable {
        /// A one-line description of the error.
        reason: String,
        /// A one-line suggestion for fixing the error.
        hint: String,
    },
}

impl NodeAccess {
    /// Returns `local`, `ssh` or `tcp` for a connected node, and `none` otherwise.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Ssh { .. } => "ssh",
            Self::Tcp { .. } => "tcp",
            Self::Untried | Self::Connecting | Self::Unreachable { .. } => "none",
        }
    }

    /// Returns true if the node's engine is connected.
    pub fn is_connected(&self) -> bool {
        matches!(self, Self::Local | Self::Ssh { .. } | Self::Tcp { .. })
    }

    fn from_transport(transport: Transport, jump: bool) -> Self {
        match transport {
            Transport::Local => Self::Local,
            Transport::Ssh | Transport::SshSocket | Transport::SshStdio | Transport::ViaSwarm => {
                Self::Ssh { transport, jump }
            }
            Transport::Tls
            | Transport::TlsUnverified
            | Transport::TcpLocal
            | Transport::TcpPlain => Self::Tcp { transport },
        }
    }
}

/// A node's connection status and latest host metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeAccessStatus {
    pub access: NodeAccess,
    /// The host metrics. Only available while the node is connected.
    pub machine: Option<Arc<Machine>>,
}

/// A change to a node's status.
pub type NodeAccessUpdate = (NodeId, NodeAccessStatus);

type PoolHandle = mpsc::UnboundedSender<NodeRequest>;

/// A handle for obtaining the engines of a cluster's nodes. Clones share the same connections,
/// which close when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct NodeEngines {
    pool: PoolHandle,
    /// In manager-only mode, `pool` reaches only the manager, and this second pool reaches all
    /// nodes. The two share no connection, so background reads can't use one that an action opened.
    pool_on_request: Option<PoolHandle>,
    swarm_route: Arc<SwarmRoute>,
}

/// Starts an empty pool. Returns its handle and a receiver for node status updates.
fn start_pool(
    settings: NodeSettings,
    swarm_route: Arc<SwarmRoute>,
) -> (PoolHandle, mpsc::UnboundedReceiver<NodeAccessUpdate>) {
    let (requests, request_rx) = mpsc::unbounded_channel();
    let (update_tx, update_rx) = mpsc::unbounded_channel();
    let settings = Arc::new(settings);
    let login = move |manager, node| {
        login::log_in(Arc::clone(&settings), Arc::clone(&swarm_route), manager, node)
    };
    tokio::spawn(NodePool::new(login, update_tx, PoolTimings::default()).run(request_rx));
    (requests, update_rx)
}

impl NodeEngines {
    /// Returns a handle without any connection, and a receiver for node status updates.
    pub fn start(settings: NodeSettings) -> (Self, mpsc::UnboundedReceiver<NodeAccessUpdate>) {
        let swarm_route = Arc::<SwarmRoute>::default();
        let start = |settings| start_pool(settings, Arc::clone(&swarm_route));
        let pool_on_request = settings.manager_only.then(|| start(settings.on_request()).0);
        let (pool, updates) = start(settings);
        (Self { pool, pool_on_request, swarm_route }, updates)
    }

    /// Sets what the route through the Swarm needs. With `None`, no helper starts or is offered.
    pub fn set_swarm_access(&self, access: Option<SwarmAccess>) {
        self.swarm_route.set_access(access);
    }

    /// Returns what is needed to create temporary services, unless the cluster is read-only.
    pub(crate) fn swarm_access(&self) -> Option<SwarmAccess> {
        self.swarm_route.access()
    }

    /// Returns the handle for an action that the user has aimed at particular nodes. It reaches
    /// them even in manager-only mode.
    #[must_use]
    pub fn on_request(&self) -> Self {
        let pool = self.pool_on_request.as_ref().unwrap_or(&self.pool).clone();
        Self { pool, pool_on_request: None, swarm_route: Arc::clone(&self.swarm_route) }
    }

    fn pools(&self) -> impl Iterator<Item = &PoolHandle> {
        std::iter::once(&self.pool).chain(&self.pool_on_request)
    }

    /// Sets the current manager and its node ID. The manager's engine is used for its own node and
    /// to look up the addresses of the other nodes.
    pub fn use_manager(&self, engine: Engine, node: NodeId) {
        for pool in self.pools() {
            let _ = pool.send(NodeRequest::Manager(engine.clone(), node.clone()));
        }
    }

    /// Returns the current manager and its node ID.
    pub async fn manager(&self) -> Option<(Engine, NodeId)> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.pool.send(NodeRequest::CurrentManager(reply_tx));
        reply_rx.await.ok().flatten()
    }

    /// Sends the task exits on every node that connects from now on to `exits`, for as long as the
    /// node stays connected. The current manager's node is left to the caller.
    pub fn report_exits(&self, exits: mpsc::Sender<TaskExit>) {
        let _ = self.pool.send(NodeRequest::ReportExits(exits));
    }

    /// Returns a node's engine, connecting and verifying its identity if necessary.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable or a different engine responds.
    pub async fn engine(&self, node: &NodeId) -> Result<Engine, NodeAccessError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.pool.send(NodeRequest::Engine(node.clone(), reply_tx));
        reply_rx.await.unwrap_or_else(|_| Err(NodeAccessError::shutting_down()))
    }

    /// Connects to `nodes`. Where that is necessary and possible, ssh prompts, and then the route
    /// through the Swarm is offered. Call this only for nodes that the user's current action needs.
    /// [`Self::engine`] reports any failure.
    pub async fn log_in(&self, nodes: &[NodeId]) {
        if !can_prompt() {
            return;
        }
        let mut errors = self.connect_all(nodes).await;
        let mut logins = Vec::from_iter(errors.iter().filter_map(|error| error.login.clone()));
        logins.shared_sort_by(|a, b| a.name.cmp(&b.name));
        logins.dedup();
        if !logins.is_empty() {
            let canceled = !request_logins(logins).await;
            self.retry();
            if canceled {
                return;
            }
            errors = self.connect_all(nodes).await;
        }

        let mut hosts = Vec::from_iter(errors.into_iter().filter_map(|error| error.offered_host));
        hosts.shared_sort();
        hosts.dedup();
        if !hosts.is_empty() && self.swarm_route.offer(hosts).await {
            self.retry();
            self.connect_all(nodes).await;
        }
    }

    /// Connects to `nodes` without prompts, and returns the errors.
    async fn connect_all(&self, nodes: &[NodeId]) -> Vec<NodeAccessError> {
        let results = join_all(nodes.iter().map(|node| self.engine(node))).await;
        results.into_iter().filter_map(Result::err).collect()
    }

    /// Returns the nodes that have failed for lack of a prompt or of a consent, as of this call.
    pub fn nodes_awaiting_user(&self) -> oneshot::Receiver<BTreeMap<NodeId, NodeAccessError>> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.pool.send(NodeRequest::AwaitingUser(reply_tx));
        reply_rx
    }

    /// Returns a node's engine if it is already connected. Never opens a new connection.
    pub async fn connected_engine(&self, node: &NodeId) -> Option<Engine> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.pool.send(NodeRequest::ConnectedEngine(node.clone(), reply_tx));
        reply_rx.await.ok().flatten()
    }

    /// Returns a node's connection status and host metrics, connecting if necessary.
    pub async fn status(&self, node: &NodeId) -> NodeAccessStatus {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.pool.send(NodeRequest::Status(node.clone(), reply_tx));
        reply_rx.await.unwrap_or_else(|_| NodeAccessStatus {
            access: NodeAccessError::shutting_down().into(),
            machine: None,
        })
    }

    /// Reads a node's host metrics again, and reports the result as a status update.
    pub fn poll(&self, node: NodeId) {
        let _ = self.pool.send(NodeRequest::Poll(node));
    }

    /// Retries all failed connections.
    pub fn retry(&self) {
        self.swarm_route.forget_failures();
        for pool in self.pools() {
            let _ = pool.send(NodeRequest::Retry);
        }
    }

    /// Sets whether the polled nodes have meters on screen, for which they are read more often.
    pub fn show_meters(&self, shows_meters: bool) {
        let _ = self.pool.send(NodeRequest::ShowMeters(shows_meters));
    }

    /// Replaces the set of nodes that are kept connected and polled for host metrics.
    pub fn set_polled(&self, nodes: Vec<NodeId>) {
        let _ = self.pool.send(NodeRequest::SetPolled(nodes));
    }
}

impl NodeAccessError {
    pub fn needs_prompt(&self) -> bool {
        self.login.is_some()
    }

    /// Returns the reason, followed by the hint if the user only has to agree to another route.
    pub(crate) fn message(self) -> String {
        match self.offered_host {
            Some(_) => format!("{}; {}", self.reason, self.hint),
            None => self.reason,
        }
    }

    fn shutting_down() -> Self {
        Self::new("skep is shutting down", "restart skep")
    }

    pub(crate) fn new(reason: impl Into<String>, hint: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            hint: hint.into(),
            login: None,
            offered_host: None,
            node_removed: false,
        }
    }
}

impl From<NodeAccessError> for NodeAccess {
    fn from(error: NodeAccessError) -> Self {
        Self::Unreachable { reason: error.reason, hint: error.hint }
    }
}
