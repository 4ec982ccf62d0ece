//! Opens task logs through the manager, and container logs and journals on the node itself.

use std::sync::Arc;

use skep_cluster::{ContainerId, Node, NodeId};
use skep_engine::{
    Engine, EngineError, JournalKind, LogRequest, LogStream,
    connect::{Connector, Endpoint, NodeSettings},
    open_journal,
};
use skep_triage::evidence::Purpose;

use crate::{
    OwnRequests,
    access::nodes::{NodeEngines, login::route_to},
    protocol::LogSourceId,
};

/// The engines and hosts from which logs are read.
#[derive(Clone, Debug)]
pub struct LogAccess {
    /// The manager in use.
    pub(crate) manager: Engine,
    pub nodes: NodeEngines,
    pub(crate) settings: Arc<NodeSettings>,
    /// The requests to sites, whose traces in the logs are not evidence.
    pub own_requests: OwnRequests,
    pub purpose: Purpose,
}

impl LogAccess {
    /// Creates access for a command that has no session. `manager` runs on `manager_node`.
    pub fn new(manager: Engine, manager_node: NodeId, settings: NodeSettings) -> Self {
        let (nodes, _) = NodeEngines::start(settings.clone());
        nodes.use_manager(manager.clone(), manager_node);
        Self {
            manager,
            nodes,
            settings: Arc::new(settings),
            own_requests: OwnRequests::default(),
            purpose: Purpose::Request,
        }
    }

    /// Returns the access for a log that the user has opened, and that only its node has.
    #[must_use]
    pub fn on_request(&self) -> Self {
        let settings = Arc::new(self.settings.on_request());
        Self { nodes: self.nodes.on_request(), settings, ..self.clone() }
    }

    #[must_use]
    pub(crate) fn with_purpose(&self, purpose: Purpose) -> Self {
        Self { purpose, ..self.clone() }
    }

    /// Switches to another `manager`, which runs on `manager_node`.
    pub(crate) fn use_manager(&mut self, manager: Engine, manager_node: NodeId) {
        self.nodes.use_manager(manager.clone(), manager_node);
        self.manager = manager;
    }

    /// Returns the manager's endpoint.
    pub fn endpoint(&self) -> String {
        self.manager.endpoint().to_string()
    }

    /// Opens a log where it is served.
    ///
    /// # Errors
    /// Fails if the node is inaccessible or rejects the request.
    pub async fn open(
        &self,
        source: &LogSourceId,
        request: LogRequest,
    ) -> Result<LogStream, EngineError> {
        match source {
            LogSourceId::Task(task) => {
                if request.follow || self.purpose == Purpose::Request {
                    self.manager.task_logs(task, request).await
                } else {
                    self.manager.task_logs_so_far(task, request).await
                }
            }
            LogSourceId::Container(node, container) => {
                self.engine(node).await?.container_logs(container, request).await
            }
            LogSourceId::Journal(node, kind) => self.open_journal(node, *kind, request).await,
        }
    }

    /// Returns true if `node` is connected, or if the user has set up a way to reach the nodes.
    /// Work that the user didn't aim at a node tries no other logins.
    pub(super) async fn expects_access(&self, node: &NodeId) -> bool {
        matches!(self.manager.endpoint(), Endpoint::Ssh(_))
            || self.settings.config.is_set()
            || self.nodes.connected_engine(node).await.is_some()
    }

    pub(super) async fn engine(&self, node: &NodeId) -> Result<Engine, EngineError> {
        let engine = self.nodes.engine(node).await;
        engine.map_err(|error| EngineError::NodeInaccessible { message: error.message() })
    }

    async fn open_journal(
        &self,
        node: &NodeId,
        kind: JournalKind,
        request: LogRequest,
    ) -> Result<LogStream, EngineError> {
        let error = match self.engine(node).await {
            // The simulated Swarm has no hosts, so its engines serve the journals.
            Ok(engine) if self.is_simulated(&engine, node).await => {
                let name = ContainerId::from(&*format!("{}.journal", kind.as_str()));
                return engine.container_logs(&name, request).await;
            }
            Ok(engine) => return engine.journal(kind, request).await,
            Err(error) => error,
        };
        // The journal matters most when the engine is down, and SSH may still work then.
        let Ok(details) = self.manager.node(node).await else { return Err(error) };
        let Some(host) = self.ssh_host(&details) else { return Err(error) };
        open_journal(&host, Some(&details.hostname), kind, request).await.map_err(|_| error)
    }

    /// Returns a connector to the host of `node`, which works even while its engine is down.
    pub(crate) fn ssh_host(&self, node: &Node) -> Option<Connector> {
        let route = route_to(&self.settings, node, &self.manager).ok()?;
        (matches!(route.endpoint, Endpoint::Ssh(_)) && !node.is_embedded())
            .then(|| Connector::to_node(&route, self.manager.connector()))
    }

    async fn is_simulated(&self, engine: &Engine, node: &NodeId) -> bool {
        matches!(engine.endpoint(), Endpoint::Unix(_))
            && self.manager.node(node).await.is_ok_and(|node| node.is_embedded())
    }
}
