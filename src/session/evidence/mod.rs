//! Collects the evidence that the rules ask for. The UI, the monitor and the commands all use it.

pub(crate) mod investigate;
pub(crate) mod own_requests;
pub(crate) mod proxy_files;
pub(crate) mod sites;

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    stream::{BoxStream, FuturesUnordered},
};
use skep_cluster::{
    Delta, NodeId, Task,
    evidence::{Reading, TaskOutput},
    hosts::{HostQuery, HostReading, Liveness, Login},
    wiring::{SocketCheck, SocketQuery},
};
use skep_engine::{
    Engine,
    connect::{Connector, Endpoint, RouteError},
};
use skep_triage::evidence::{EvidenceKey, EvidenceRequest};
use tokio::{
    sync::{OnceCell, Semaphore},
    time::{Instant, timeout_at},
};

use crate::{
    LogAccess,
    access::{
        clock::wall_clock,
        nodes::{permits::NodePermits, sockets::read_sockets},
        panics::catch_panic,
    },
    connect_and_probe,
    evidence::sites::{read_port, read_site},
    logs::{
        ends::read_log_tail,
        errors::ErrorReader,
        follow::NODE_NOT_RESPONDING,
        watch::{LogWatcher, read_activity},
    },
};

/// The number of requests that run at once on one node. sshd allows ten sessions per connection.
const MAX_READS_PER_NODE: usize = 4;
const MAX_CONCURRENT_READS: usize = 32;
/// The number of journals that are read at once.
const MAX_CONCURRENT_JOURNALS: usize = 4;
const MAX_CONCURRENT_SITES: usize = 16;
/// How long the host of a node that is down gets to respond.
const LOST_HOST_TIMEOUT: Duration = Duration::from_secs(5);

/// The response to one request. It has no delta if nothing was learned.
pub type Collected = (EvidenceKey, Option<Delta>);

/// Reads evidence from one cluster until a deadline. It never prompts and never writes.
pub struct Collector {
    pub(super) access: LogAccess,
    /// The endpoints of the cluster's other managers, each with its node once it has responded.
    managers: Vec<(Endpoint, OnceCell<Option<EngineOfNode>>)>,
    /// The nodes that may be behind those endpoints.
    manager_nodes: Vec<NodeId>,
    pub(super) deadline: Instant,
    permits: NodePermits,
    journal_permits: Semaphore,
    site_permits: Semaphore,
    errors: ErrorReader,
}

type EngineOfNode = (NodeId, Engine);

impl Collector {
    /// Creates a collector. It also reads through the endpoints `managers` of the `manager_nodes`,
    /// so that the result doesn't depend on which of them has responded first.
    pub fn new(
        access: LogAccess,
        managers: (&[Endpoint], Vec<NodeId>),
        deadline: Instant,
    ) -> Arc<Self> {
        Self::with_watcher(access, None, managers, deadline)
    }

    /// Like [`Self::new`], for a session that may follow logs.
    pub(crate) fn with_watcher(
        access: LogAccess,
        watcher: Option<LogWatcher>,
        (managers, manager_nodes): (&[Endpoint], Vec<NodeId>),
        deadline: Instant,
    ) -> Arc<Self> {
        let others = managers.iter().filter(|endpoint| *endpoint != access.manager.endpoint());
        Arc::new(Self {
            managers: others.map(|endpoint| (endpoint.clone(), OnceCell::new())).collect(),
            manager_nodes,
            deadline,
            permits: NodePermits::new(MAX_READS_PER_NODE, MAX_CONCURRENT_READS),
            journal_permits: Semaphore::new(MAX_CONCURRENT_JOURNALS),
            site_permits: Semaphore::new(MAX_CONCURRENT_SITES),
            errors: ErrorReader::for_evidence(access.clone(), watcher, deadline),
            access,
        })
    }

    /// Starts `requests` in their order. Each gets exactly one response, by the deadline.
    pub fn collect(
        self: &Arc<Self>,
        requests: Vec<EvidenceRequest>,
    ) -> BoxStream<'static, Collected> {
        let responses = FuturesUnordered::new();
        for request in requests {
            let collector = Arc::clone(self);
            responses.push(async move {
                let key = request.key();
                let endpoint = collector.access.endpoint();
                let reading = catch_panic(&endpoint, collector.read(request).boxed()).await;
                (key, reading.ok().flatten().map(Delta::Evidence))
            });
        }
        responses.boxed()
    }

    async fn read(&self, request: EvidenceRequest) -> Option<Reading> {
        match request {
            EvidenceRequest::ContainerExit(task) => {
                self.on_node(task.node.as_ref(), self.container_exit(&task)).await.ok()?
            }
            EvidenceRequest::TaskOutput(task) => {
                let read = read_log_tail(&self.access, &task.id, self.deadline);
                let tail = self.on_node(task.node.as_ref(), read).await.and_then(|tail| tail);
                Some(Reading::TaskOutput(TaskOutput { task, tail }.into()))
            }
            EvidenceRequest::OutageCause(outage) => {
                let _permit = self.journal_permits.acquire().await;
                let cause =
                    timeout_at(self.deadline, self.access.explain_outage(&outage)).await.ok()?;
                Some(Reading::OutageExplained(outage.node, cause))
            }
            EvidenceRequest::Volumes(node) => {
                let read = async {
                    self.engine(&node, Login::Always).await.ok()?.volume_copies().await.ok()
                };
                let volumes = self.on_node(Some(&node), read).await.ok()??;
                Some(Reading::Volumes(node, volumes))
            }
            EvidenceRequest::Host(query) => {
                let reading = self.host(&query).await.unwrap_or_else(HostReading::Unreadable);
                Some(Reading::Host(query.node.id, reading.into()))
            }
            EvidenceRequest::OldestEvent(now) => {
                timeout_at(self.deadline, self.access.manager.oldest_event(now))
                    .await
                    .ok()?
                    .map(Reading::OldestEvent)
            }
            EvidenceRequest::Sockets(query) => {
                Some(Reading::Sockets(self.sockets(query).await?.into()))
            }
            EvidenceRequest::Vitals(task) => {
                let (node, container) = task.node.as_ref().zip(task.container.as_ref())?;
                let read = async {
                    self.engine(node, Login::Always)
                        .await?
                        .vitals(container)
                        .await
                        .map_err(|error| error.brief())
                };
                let vitals = self.on_node(Some(node), read).await.and_then(|vitals| vitals);
                Some(Reading::Vitals(task.id, vitals.map(Box::new)))
            }
            EvidenceRequest::Resources(node, period) => {
                let read = async {
                    let mut engine = self.engine(&node, Login::Always).await.ok()?;
                    let info = engine.node_info(wall_clock).await.ok()?;
                    Some(tokio::join!(engine.machine(&info), engine.memory_kills(period)))
                };
                let (machine, kills) = self.on_node(Some(&node), read).await.ok()??;
                Some(Reading::Resources(
                    node,
                    machine.read_error.is_none().then(|| machine.into()),
                    kills,
                ))
            }
            EvidenceRequest::Site(query) => {
                let test = async {
                    let _permit = self.site_permits.acquire().await;
                    read_site(&self.access, *query).await
                };
                timeout_at(self.deadline, test).await.ok()
            }
            EvidenceRequest::Port(query) => {
                timeout_at(self.deadline, read_port(&self.access, *query)).await.ok()
            }
            EvidenceRequest::EarlierResponses => {
                Some(Reading::EarlierResponses(self.access.own_requests.earlier_responses().await))
            }
            EvidenceRequest::ProxyFiles(query, login) => {
                let files =
                    timeout_at(self.deadline, self.proxy_files(&query, login)).await.ok()?;
                Some(Reading::ProxyFiles(query.service, files.into()))
            }
            EvidenceRequest::AccessLog(query) => {
                Some(Reading::AccessLog(self.errors.read_access_log(&query).await.into()))
            }
            EvidenceRequest::LogActivity(service) => {
                let log = service.logs.first()?;
                let node = log.container.as_ref().map(|(node, _)| node);
                let read = read_activity(&self.access, &service, log);
                Some(Reading::LogActivity(self.on_node(node, read).await.ok()??.into()))
            }
            EvidenceRequest::EarlierErrors(query) => {
                let errors = self.errors.read_service(&query).await;
                // A log that was cut off by the deadline lacks its newest lines.
                (Instant::now() < self.deadline)
                    .then(|| Reading::RecentErrors(errors.into_evidence()))
            }
            EvidenceRequest::RecentErrors(query) => {
                Some(Reading::RecentErrors(self.errors.read_service(&query).await.into_evidence()))
            }
        }
    }

    /// Runs `read` when it is the node's turn, unless the deadline passes first.
    async fn on_node<T>(
        &self,
        node: Option<&NodeId>,
        read: impl Future<Output = T>,
    ) -> Result<T, String> {
        let read_in_turn = async {
            let _permit = self.permits.acquire(node).await;
            read.await
        };
        timeout_at(self.deadline, read_in_turn).await.map_err(|_| NODE_NOT_RESPONDING.to_owned())
    }

    async fn container_exit(&self, task: &Task) -> Option<Reading> {
        let (node, container) = task.node.as_ref().zip(task.container.as_ref())?;
        let login = if task.needs_exit_details() { Login::Always } else { Login::IfConfigured };
        let engine = self.engine(node, login).await.ok()?;
        let exit = engine.container_exit_details(container).await.ok()?;
        Some(Reading::ContainerExited(task.id.clone(), exit))
    }

    async fn sockets(&self, query: SocketQuery) -> Option<SocketCheck> {
        let read = read_sockets(self.access.nodes.clone(), vec![query.clone()], false);
        match self.on_node(Some(&query.node), read).await {
            Ok(mut checks) => checks.pop(),
            Err(reason) => Some(SocketCheck::unreadable(query, &reason)),
        }
    }

    async fn host(&self, query: &HostQuery) -> Result<HostReading, String> {
        let node = &query.node;
        if node.is_up() {
            let read = async {
                self.engine(&node.id, query.login)
                    .await?
                    .host_contents(query)
                    .await
                    .map_err(|error| error.brief())
            };
            return self.on_node(Some(&node.id), read).await?.map(HostReading::Contents);
        }

        let host = self.access.ssh_host(node).filter(|_| self.allows(query.login));
        let host = host.ok_or_else(|| self.no_access())?;
        let deadline = self.deadline.min(Instant::now() + LOST_HOST_TIMEOUT);
        liveness(host, &node.id, deadline).await.map(HostReading::Lost)
    }

    /// Returns the reason that skep has not tried to log in to a node.
    fn no_access(&self) -> String {
        if self.access.settings.manager_only {
            RouteError::ManagerOnly.to_string()
        } else {
            "node access is not configured".to_owned()
        }
    }

    fn allows(&self, login: Login) -> bool {
        let is_over_ssh = matches!(self.access.manager.endpoint(), Endpoint::Ssh(_));
        self.access.settings.config.is_set()
            || login == Login::Always
            || login == Login::IfExpected && is_over_ssh
    }

    pub(super) async fn engine(&self, node: &NodeId, login: Login) -> Result<Engine, String> {
        let nodes = &self.access.nodes;
        let manager = nodes.manager().await.filter(|(_, id)| id == node).map(|(engine, _)| engine);
        if let Some(engine) = manager.or(nodes.connected_engine(node).await) {
            return Ok(engine);
        }

        let login = async {
            if self.allows(login) {
                nodes.engine(node).await.map_err(|error| error.reason)
            } else {
                Err(self.no_access())
            }
        };

        // Whichever way reaches the node first is used.
        let through_endpoint = self.manager_engine(node).shared();
        tokio::select! {
            Some(engine) = through_endpoint.clone() => Ok(engine),
            result = login => match result {
                Ok(engine) => Ok(engine),
                Err(reason) => through_endpoint.await.ok_or(reason),
            },
        }
    }

    /// Returns the engine of `node`, if it is behind one of the other managers' endpoints.
    async fn manager_engine(&self, node: &NodeId) -> Option<Engine> {
        if !self.manager_nodes.contains(node) {
            return None;
        }
        let mut probes = FuturesUnordered::new();
        for (endpoint, identity) in &self.managers {
            probes.push(identity.get_or_init(|| identify(endpoint.clone())));
        }
        while let Some(identity) = probes.next().await {
            if let Some((_, engine)) = identity.as_ref().filter(|(id, _)| id == node) {
                return Some(engine.clone());
            }
        }
        None
    }
}

async fn identify(endpoint: Endpoint) -> Option<EngineOfNode> {
    let (engine, probe) = connect_and_probe(Connector::new(endpoint)).await.ok()?;
    Some((NodeId::from(&*probe.info.manager_id), engine))
}

/// Tests what responds at the address of a node that is down.
async fn liveness(host: Connector, node: &NodeId, deadline: Instant) -> Result<Liveness, String> {
    // Starting a shell logs in. Unlike `log_in`, it doesn't also wait for the engine.
    match timeout_at(deadline, host.shell("true")).await {
        Ok(Some(Ok(_))) => {}
        Ok(Some(Err(error))) if error.needs_prompt() => {
            // A rejected login is rarely repeated, and an old one doesn't prove that the
            // host is up.
            let is_recent = error.at.elapsed() < LOST_HOST_TIMEOUT;
            return if is_recent { Ok(Liveness::HostResponds) } else { Err(error.to_string()) };
        }
        Ok(Some(Err(_)) | None) | Err(_) => return Ok(Liveness::NoResponse),
    }

    // The host responds, so its engine shows why the node is down.
    Ok(match timeout_at(deadline, Engine::new(host).node_info(wall_clock)).await {
        Ok(Ok(info)) if info.node.as_ref() == Some(node) => Liveness::EngineResponds,
        Ok(Ok(_)) => Liveness::LeftSwarm,
        Ok(Err(_)) | Err(_) => Liveness::EngineStopped,
    })
}
