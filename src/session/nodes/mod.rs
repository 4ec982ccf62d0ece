//! Node access: direct connections to the engines on a cluster's nodes.
//!
//! A connection is opened on first use, verified against the node ID, and closed after a period of
//! inactivity. Until a node is needed, skep connects only to the manager.

pub(in crate::session) mod containers;
pub(in crate::session) mod ends;
mod known_node;
mod login;
mod registry;

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use self::registry::{NodeRequest, ReachTimes, Registry};
use crate::{
    cluster::{Machine, NodeId},
    connect::{NodeSettings, SshPrompts, Way},
    engine::Engine,
};

/// The reason that a node's engine can't be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoReach {
    /// A one-line description of the error.
    pub why: String,
    /// A one-line suggestion for fixing the error.
    pub hint: String,
    /// Whether an interactive SSH prompt might resolve the error.
    pub answerable: bool,
    /// Whether the node has been removed from the Swarm.
    pub gone: bool,
}

/// How skep is connected to a node's engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NodeReach {
    /// No connection has been attempted.
    #[default]
    Untried,
    /// A connection attempt is in progress.
    Reaching,
    /// Connected through a local socket.
    Local,
    /// Connected over SSH.
    Ssh {
        /// How the engine is accessed on the remote host.
        way: Way,
        /// Whether the current manager is used as a jump host.
        jump: bool,
    },
    /// Connected over TCP, with or without TLS.
    Tcp {
        /// The transport, which determines whether the connection is secure.
        way: Way,
    },
    /// The node is unreachable.
    None {
        /// A one-line description of the error.
        why: String,
        /// A one-line suggestion for fixing the error.
        hint: String,
    },
}

impl NodeReach {
    /// Returns `local`, `ssh` or `tcp` for a connected node, and `none` otherwise.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Ssh { .. } => "ssh",
            Self::Tcp { .. } => "tcp",
            Self::Untried | Self::Reaching | Self::None { .. } => "none",
        }
    }

    /// Returns true if the node's engine is connected.
    pub fn is_within(&self) -> bool {
        matches!(self, Self::Local | Self::Ssh { .. } | Self::Tcp { .. })
    }

    fn over(way: Way, jump: bool) -> Self {
        match way {
            Way::Local => Self::Local,
            Way::Ssh | Way::SshSocket | Way::SshStdio => Self::Ssh { way, jump },
            Way::Tls | Way::TlsUnverified | Way::TcpLocal | Way::TcpPlain => Self::Tcp { way },
        }
    }
}

/// A node's connection status and latest host metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSeen {
    pub reach: NodeReach,
    /// The host metrics. Only available while the node is connected.
    pub machine: Option<Arc<Machine>>,
}

/// A change to a node's status.
pub(in crate::session) type NodeNews = (NodeId, NodeSeen);

/// A handle for obtaining the engines of a cluster's nodes. Clones share the same connections,
/// which close when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct NodeEngines(mpsc::UnboundedSender<NodeRequest>);

impl NodeEngines {
    /// Starts an empty registry. Returns a handle and a receiver for node status updates.
    pub fn start(settings: NodeSettings) -> (Self, mpsc::UnboundedReceiver<(NodeId, NodeSeen)>) {
        let (requests, asked) = mpsc::unbounded_channel();
        let (tell, news) = mpsc::unbounded_channel();
        let settings = Arc::new(settings);
        let login =
            move |manager, node, ask| login::log_in(Arc::clone(&settings), manager, node, ask);
        tokio::spawn(Registry::new(login, tell, ReachTimes::default()).run(asked));
        (Self(requests), news)
    }

    /// Sets the current manager and its node ID. The manager's engine is used for its own node and
    /// to look up the addresses of the other nodes.
    pub fn use_manager(&self, engine: Engine, node: NodeId) {
        let _ = self.0.send(NodeRequest::Manager(engine, node));
    }

    /// Returns a node's engine, connecting and verifying its identity if necessary.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable or a different engine responds.
    pub async fn engine(&self, node: &NodeId) -> Result<Engine, NoReach> {
        self.engine_asking(node, SshPrompts::Never).await
    }

    /// Like [`Self::engine`], but `ask` can allow SSH to prompt on the terminal. Prompts must not
    /// be allowed while the UI owns the terminal.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable or a different engine responds.
    pub async fn engine_asking(&self, node: &NodeId, ask: SshPrompts) -> Result<Engine, NoReach> {
        let (answer, answered) = oneshot::channel();
        let _ = self.0.send(NodeRequest::Engine(node.clone(), ask, answer));
        answered.await.unwrap_or_else(|_| Err(NoReach::ended()))
    }

    /// Returns a node's engine if it is already connected. Never opens a new connection.
    pub async fn within_reach(&self, node: &NodeId) -> Option<Engine> {
        let (answer, answered) = oneshot::channel();
        let _ = self.0.send(NodeRequest::Within(node.clone(), answer));
        answered.await.ok().flatten()
    }

    /// Returns all connected engines with their node IDs.
    pub async fn all_within_reach(&self) -> Vec<(Engine, NodeId)> {
        let (answer, answered) = oneshot::channel();
        let _ = self.0.send(NodeRequest::AllWithin(answer));
        answered.await.unwrap_or_default()
    }

    /// Returns a node's connection status and host metrics, connecting if necessary.
    pub async fn look(&self, node: &NodeId) -> NodeSeen {
        let (answer, answered) = oneshot::channel();
        let _ = self.0.send(NodeRequest::Look(node.clone(), answer));
        answered
            .await
            .unwrap_or_else(|_| NodeSeen { reach: NoReach::ended().into(), machine: None })
    }

    /// Retries all failed connections.
    pub fn retry(&self) {
        let _ = self.0.send(NodeRequest::Retry);
    }

    /// Replaces the set of nodes that are kept connected and polled for host metrics.
    pub fn watch(&self, nodes: Vec<NodeId>) {
        let _ = self.0.send(NodeRequest::Watch(nodes));
    }
}

impl NoReach {
    fn ended() -> Self {
        Self::new("skep is shutting down", "restart skep")
    }

    fn new(why: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { why: why.into(), hint: hint.into(), answerable: false, gone: false }
    }
}

impl From<NoReach> for NodeReach {
    fn from(no: NoReach) -> Self {
        Self::None { why: no.why, hint: no.hint }
    }
}
