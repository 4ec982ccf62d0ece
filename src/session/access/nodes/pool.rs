//! The task that owns the connection state of every node.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use skep_base::backoff::Backoff;
use skep_cluster::{NodeId, hosts::Machine};
use skep_engine::{Engine, EngineError, TaskExit};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::Instant,
};

use super::{
    NodeAccess, NodeAccessError, NodeAccessStatus, NodeAccessUpdate,
    node_entry::{ConnectionState, NodeConnection, NodeEntry, Waiter},
};
use crate::access::{exit_feed::ExitFeed, panics::catch_panic};

/// The pool's timeouts and intervals.
#[derive(Clone, Copy, Debug)]
pub(super) struct PoolTimings {
    /// How long a node may go unused before it is disconnected.
    idle_timeout: Duration,
    /// The interval between health checks of a watched node. Including the check's timeout, a lost
    /// node is reported within 15 s.
    check_interval: Duration,
    /// The minimum interval between host metric reads when more than [`MAX_FAST_POLLED_NODES`]
    /// nodes are watched.
    slow_metrics_interval: Duration,
    /// The metrics interval is also at least this long per watched node, because each read spawns
    /// one local process and several remote ones.
    metrics_interval_per_node: Duration,
    /// The same for meters that are on screen, which are read on every check of up to 25 nodes.
    live_interval_per_node: Duration,
    /// The time between a node's first two readings, which give the first share of its CPU.
    second_reading_delay: Duration,
    /// How long a failure is cached before a request triggers a new attempt.
    failure_ttl: Duration,
    /// How often the engine's identity is verified again when there is no persistent connection.
    reverify_interval: Duration,
    tick: Duration,
}

impl Default for PoolTimings {
    fn default() -> Self {
        Self {
            idle_timeout: Duration::from_secs(300),
            check_interval: Duration::from_secs(5),
            slow_metrics_interval: Duration::from_secs(30),
            metrics_interval_per_node: Duration::from_secs(1),
            live_interval_per_node: Duration::from_millis(200),
            second_reading_delay: Duration::from_secs(1),
            failure_ttl: Duration::from_secs(2),
            reverify_interval: Duration::from_secs(20),
            tick: Duration::from_millis(500),
        }
    }
}

/// With up to this many watched nodes, host metrics are read on every health check.
const MAX_FAST_POLLED_NODES: usize = 2;

/// The current manager's engine and node ID.
pub(super) type EngineAndNode = (Engine, NodeId);

#[derive(Debug)]
pub(super) enum NodeRequest {
    Manager(Engine, NodeId),
    CurrentManager(oneshot::Sender<Option<EngineAndNode>>),
    Engine(NodeId, oneshot::Sender<Result<Engine, NodeAccessError>>),
    Status(NodeId, oneshot::Sender<NodeAccessStatus>),
    /// Requests a node's engine only if it is already connected.
    ConnectedEngine(NodeId, oneshot::Sender<Option<Engine>>),
    SetPolled(Vec<NodeId>),
    /// Sets whether the host metrics of the polled nodes are on screen as meters.
    ShowMeters(bool),
    /// Reads a node's host metrics once.
    Poll(NodeId),
    /// Sets the channel for the task exits on connected nodes.
    ReportExits(mpsc::Sender<TaskExit>),
    AwaitingUser(oneshot::Sender<BTreeMap<NodeId, NodeAccessError>>),
    /// Retries all failed connections.
    Retry,
}

enum JobResult {
    Login(Result<Arc<NodeConnection>, NodeAccessError>),
    /// The result of a health check: the host metrics if they were requested.
    HealthCheck(Result<Option<Arc<Machine>>, EngineError>),
}

/// Manages the connections to nodes. `L` is the function that connects to one node.
pub(super) struct NodePool<L> {
    login: L,
    updates: mpsc::UnboundedSender<NodeAccessUpdate>,
    /// The channel for task exits. One-shot commands have none, and open no event streams.
    exits: Option<mpsc::Sender<TaskExit>>,
    manager: Option<EngineAndNode>,
    nodes: HashMap<NodeId, NodeEntry>,
    polled: Vec<NodeId>,
    shows_meters: bool,
    timings: PoolTimings,
    jobs: JoinSet<(NodeId, u64, JobResult)>,
}

impl<L, F> NodePool<L>
where
    L: Fn(Option<EngineAndNode>, NodeId) -> F + Send + 'static,
    F: Future<Output = Result<NodeConnection, NodeAccessError>> + Send + 'static,
{
    pub fn new(
        login: L,
        updates: mpsc::UnboundedSender<NodeAccessUpdate>,
        timings: PoolTimings,
    ) -> Self {
        let nodes = HashMap::new();
        let polled = Vec::new();
        Self {
            login,
            updates,
            exits: None,
            manager: None,
            nodes,
            polled,
            shows_meters: false,
            timings,
            jobs: JoinSet::new(),
        }
    }

    /// Handles requests until all handles are dropped, then closes every connection.
    pub async fn run(mut self, mut request_rx: mpsc::UnboundedReceiver<NodeRequest>) {
        loop {
            let is_idle = self.nodes.is_empty();
            tokio::select! {
                request = request_rx.recv() => match request {
                    Some(request) => self.request(request),
                    None => return,
                },
                Some(Ok((node, generation, result))) = self.jobs.join_next() => {
                    self.handle_job_result(&node, generation, result);
                }
                () = tokio::time::sleep(self.timings.tick), if !is_idle => self.tick(),
            }
        }
    }

    fn request(&mut self, request: NodeRequest) {
        match request {
            NodeRequest::Manager(engine, node) => {
                let before = self
                    .manager
                    .replace((engine, node.clone()))
                    .map(|(_, manager_node)| manager_node);
                for manager_node in before.into_iter().chain([node]) {
                    if let Some(entry) = self.nodes.get_mut(&manager_node)
                        && entry.waiters.is_empty()
                    {
                        entry.set_state(ConnectionState::Untried);
                    }
                }
            }
            NodeRequest::Engine(node, reply) => {
                // No verification is needed, because the manager reported its own node ID.
                if let Some((engine, manager_node)) = &self.manager
                    && *manager_node == node
                {
                    let _ = reply.send(Ok(engine.clone()));
                    return;
                }
                self.add_waiter(node, Waiter::Engine(reply));
            }
            NodeRequest::Status(node, reply) => {
                self.add_waiter(node, Waiter::Status(reply));
            }
            NodeRequest::Poll(node) => {
                if let Some(entry) = self.nodes.get_mut(&node) {
                    entry.machine = None;
                    entry.clear_failure();
                }
                let (unused_reply, _) = oneshot::channel();
                self.add_waiter(node, Waiter::Status(unused_reply));
            }
            NodeRequest::ConnectedEngine(node, reply) => {
                let _ = reply.send(self.connected_engine(&node));
            }
            NodeRequest::CurrentManager(reply) => {
                let _ = reply.send(self.manager.clone());
            }
            NodeRequest::ShowMeters(shows_meters) => self.shows_meters = shows_meters,
            NodeRequest::ReportExits(exits) => self.exits = Some(exits),
            NodeRequest::AwaitingUser(reply) => {
                let errors = self.nodes.iter().filter_map(|(node, entry)| {
                    Some((node.clone(), entry.error_awaiting_user()?.clone()))
                });
                let _ = reply.send(errors.collect());
            }
            NodeRequest::Retry => {
                for entry in self.nodes.values_mut() {
                    entry.clear_failure();
                }
                self.tick();
            }
            NodeRequest::SetPolled(nodes) => {
                for node in &nodes {
                    let entry = self.nodes.entry(node.clone()).or_insert_with(NodeEntry::new);
                    entry.last_used = Instant::now();
                    // The user may have logged in since this node was last watched.
                    let is_old = entry.state_changed_at.elapsed() >= self.timings.reverify_interval;
                    if is_old && !self.polled.contains(node) {
                        entry.clear_failure();
                    }
                }
                self.polled = nodes;
                self.tick();
            }
        }
    }

    fn connected_engine(&self, node: &NodeId) -> Option<Engine> {
        if let Some((engine, manager_node)) = &self.manager
            && manager_node == node
        {
            return Some(engine.clone());
        }
        let ConnectionState::Connected(connection) = &self.nodes.get(node)?.state else {
            return None;
        };
        let is_alive = match connection.access {
            NodeAccess::Ssh { .. } => connection.engine.connector().is_logged_in(),
            _ => true,
        };
        is_alive.then(|| connection.engine.clone())
    }

    /// Replies to `waiter` with the cached state if it is still valid, or after connecting.
    fn add_waiter(&mut self, node: NodeId, waiter: Waiter) {
        let entry = self.nodes.entry(node.clone()).or_insert_with(NodeEntry::new);
        entry.last_used = Instant::now();
        let is_state_valid = match &entry.state {
            ConnectionState::Connected(connection) => match connection.access {
                NodeAccess::Ssh { .. } => connection.engine.connector().is_logged_in(),
                _ => entry.state_changed_at.elapsed() < self.timings.reverify_interval,
            },
            ConnectionState::Failed(_) => {
                entry.state_changed_at.elapsed() < self.timings.failure_ttl
            }
            ConnectionState::Connecting => true,
            ConnectionState::Untried => false,
        };
        entry.waiters.push(waiter);
        if is_state_valid {
            self.notify_waiters(&node);
        } else {
            self.log_in(&node);
        }
    }

    fn log_in(&mut self, node: &NodeId) {
        let Some(entry) = self.nodes.get_mut(node) else { return };
        entry.set_state(ConnectionState::Connecting);
        let generation = entry.generation;
        let id = node.clone();
        let login = (self.login)(self.manager.clone(), node.clone());
        self.jobs.spawn(async move {
            let result = catch_panic(id.short(), login).await;
            let result = result.unwrap_or_else(|e| {
                Err(NodeAccessError::new(e.to_string(), "please report this bug"))
            });
            (id, generation, JobResult::Login(result.map(Arc::new)))
        });
        self.updates(node);
    }

    /// Replies to a node's waiters if its connection attempt has finished.
    fn notify_waiters(&mut self, node: &NodeId) {
        let Some(entry) = self.nodes.get_mut(node) else { return };
        let mut status_waiters = Vec::new();
        match &entry.state {
            ConnectionState::Untried | ConnectionState::Connecting => return,
            ConnectionState::Connected(connection) => {
                for waiter in entry.waiters.drain(..) {
                    match waiter {
                        Waiter::Engine(reply) => drop(reply.send(Ok(connection.engine.clone()))),
                        Waiter::Status(reply) => status_waiters.push(reply),
                    }
                }
            }
            ConnectionState::Failed(error) => {
                for waiter in entry.waiters.drain(..) {
                    match waiter {
                        Waiter::Engine(reply) => drop(reply.send(Err(error.clone()))),
                        Waiter::Status(reply) => {
                            let access = error.clone().into();
                            let _ = reply.send(NodeAccessStatus { access, machine: None });
                        }
                    }
                }
            }
        }
        let has_metrics = entry.machine.is_some();
        for reply in status_waiters {
            if has_metrics {
                let _ = reply.send(entry.status());
            } else {
                entry.waiters.push(Waiter::Status(reply));
            }
        }
        if !entry.waiters.is_empty() && !entry.is_checking {
            self.start_health_check(&node.clone(), true);
        }
    }

    /// Starts a health check, which also reads the host metrics if `with_metrics` is true.
    fn start_health_check(&mut self, node: &NodeId, with_metrics: bool) {
        let Some(entry) = self.nodes.get_mut(node) else { return };
        let ConnectionState::Connected(connection) = &entry.state else { return };
        let now = Instant::now();
        entry.is_checking = true;
        // A caller needn't wait for a ping if its login has just shown that the engine is alive.
        let is_new = entry.last_check.is_none() && !entry.waiters.is_empty();
        entry.last_check = Some(now);
        if with_metrics {
            // A first reading says nothing about the CPU, and one after a pause only its average.
            let pause = self.timings.slow_metrics_interval * 2;
            entry.needs_second_reading = entry.last_metrics.is_none_or(|last| now - last > pause);
            entry.last_metrics = Some(now);
        }
        let connection = Arc::clone(connection);
        let generation = entry.generation;
        let id = node.clone();
        self.jobs.spawn(async move {
            let check = async {
                if !is_new {
                    connection.engine.sign_of_life().await?;
                }
                Ok(if with_metrics {
                    Some(Arc::new(connection.engine.machine(&connection.info).await))
                } else {
                    None
                })
            };
            let check = catch_panic(id.short(), check).await.and_then(|check| check);
            (id, generation, JobResult::HealthCheck(check))
        });
    }

    fn handle_job_result(&mut self, node: &NodeId, generation: u64, result: JobResult) {
        let Some(entry) = self.nodes.get_mut(node) else { return };
        if entry.generation != generation {
            return;
        }
        match result {
            JobResult::Login(Ok(connection)) => {
                let engine = connection.engine.clone();
                entry.set_state(ConnectionState::Connected(connection));
                let is_manager = self.manager.as_ref().is_some_and(|(_, manager)| manager == node);
                let exits = self.exits.clone().filter(|_| !is_manager);
                entry.exit_feed = exits.map(|exits| ExitFeed::start(engine, exits));
                entry.backoff = Backoff::default();
            }
            JobResult::Login(Err(error)) => {
                // Rarely retry a failure that needs a prompt, because sshd counts failed attempts.
                let wait = if error.needs_prompt() {
                    self.timings.idle_timeout
                } else {
                    entry.backoff.next_delay()
                };
                entry.set_state(ConnectionState::Failed(error));
                entry.retry_at = Instant::now() + wait;
            }
            JobResult::HealthCheck(Ok(machine)) => {
                entry.is_checking = false;
                if let Some(machine) = machine {
                    entry.machine = Some(machine);
                } else {
                    return;
                }
            }
            JobResult::HealthCheck(Err(error)) => {
                entry.set_state(ConnectionState::Failed(NodeAccessError::new(
                    error.to_string(),
                    "skep will retry automatically",
                )));
                entry.retry_at = Instant::now() + entry.backoff.next_delay();
            }
        }
        self.notify_waiters(node);
        self.updates(node);
        self.tick();
    }

    fn updates(&self, node: &NodeId) {
        if let Some(entry) = self.nodes.get(node) {
            let _ = self.updates.send((node.clone(), entry.status()));
        }
    }

    /// Returns the time between two readings of each polled node's host metrics.
    fn metrics_interval(&self) -> Duration {
        let timings = &self.timings;
        let count = self.polled.len();
        if self.shows_meters || count <= MAX_FAST_POLLED_NODES {
            timings.check_interval.max(timings.live_interval_per_node * count as u32)
        } else {
            timings.slow_metrics_interval.max(timings.metrics_interval_per_node * count as u32)
        }
    }

    /// Starts the logins and health checks that are due, and disconnects unused nodes.
    fn tick(&mut self) {
        let now = Instant::now();
        let interval = self.metrics_interval();
        let is_due =
            |last: Option<Instant>, interval| last.is_none_or(|last| now - last >= interval);
        for node in self.polled.clone() {
            let Some(entry) = self.nodes.get_mut(&node) else { continue };
            entry.last_used = now;
            match &entry.state {
                ConnectionState::Untried => self.log_in(&node),
                ConnectionState::Failed(_) if now >= entry.retry_at => self.log_in(&node),
                ConnectionState::Connected(_) if !entry.is_checking => {
                    let is_second_reading = self.shows_meters
                        && entry.needs_second_reading
                        && is_due(entry.last_metrics, self.timings.second_reading_delay);
                    if is_second_reading || is_due(entry.last_check, self.timings.check_interval) {
                        let with_metrics =
                            is_second_reading || is_due(entry.last_metrics, interval);
                        self.start_health_check(&node, with_metrics);
                    }
                }
                _ => {}
            }
        }
        let is_unused = |entry: &NodeEntry| {
            entry.waiters.is_empty()
                && now - entry.last_used >= self.timings.idle_timeout
                && entry.may_expire()
        };
        let unused = self.nodes.extract_if(|_, entry| is_unused(entry));
        for (node, entry) in unused {
            if !matches!(entry.state, ConnectionState::Untried) {
                let _ = self.updates.send((node, NodeAccessStatus::default()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use skep_engine::{
        NodeInfo,
        connect::{Connector, Endpoint},
    };

    use super::{super::NodeEngines, *};

    /// Returns an engine whose socket does not exist.
    fn engine() -> Engine {
        Engine::new(Connector::new(Endpoint::Unix("/nowhere".into())))
    }

    fn connected_engine() -> NodeConnection {
        let info = NodeInfo::default();
        NodeConnection { engine: engine(), info, access: NodeAccess::Local }
    }

    /// Starts a pool in which login attempt `n` fails if `fails(n)` is true. Also returns the
    /// status updates and the attempt counter.
    fn pool(
        timings: PoolTimings,
        fails: impl Fn(usize) -> bool + Send + Sync + 'static,
    ) -> (NodeEngines, mpsc::UnboundedReceiver<NodeAccessUpdate>, Arc<AtomicUsize>) {
        let count = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&count);
        let login = move |_, _| {
            let fails = fails(counter.fetch_add(1, Relaxed));
            async move {
                tokio::task::yield_now().await;
                if fails {
                    Err(NodeAccessError::new("no", "fix it"))
                } else {
                    Ok(connected_engine())
                }
            }
        };
        let (requests, request_rx) = mpsc::unbounded_channel();
        let (update_tx, update_rx) = mpsc::unbounded_channel();
        tokio::spawn(NodePool::new(login, update_tx, timings).run(request_rx));
        (
            NodeEngines { pool: requests, pool_on_request: None, swarm_route: Arc::default() },
            update_rx,
            count,
        )
    }

    /// Waits for the next status update and returns a label for it.
    async fn next_status(
        update_rx: &mut mpsc::UnboundedReceiver<NodeAccessUpdate>,
    ) -> &'static str {
        match update_rx.recv().await.expect("the pool is running").1.access {
            NodeAccess::Untried => "untried",
            NodeAccess::Connecting => "connecting",
            NodeAccess::Unreachable { .. } => "failed",
            _ => "connected",
        }
    }

    const SHORT: Duration = Duration::from_millis(5);
    const LONG: Duration = Duration::from_secs(3600);

    #[tokio::test]
    async fn node_is_connected_once_and_disconnected_when_unused() {
        let timings = PoolTimings { idle_timeout: SHORT, tick: SHORT, ..PoolTimings::default() };
        let (engines, mut update_rx, count) = pool(timings, |_| false);
        let node = NodeId::from("n1");
        let (a, b) = tokio::join!(engines.engine(&node), engines.engine(&node));
        assert!(a.is_ok() && b.is_ok() && count.load(Relaxed) == 1, "both wait for one login");
        assert_eq!(next_status(&mut update_rx).await, "connecting");
        assert_eq!(next_status(&mut update_rx).await, "connected");
        assert_eq!(next_status(&mut update_rx).await, "untried", "an unused node is disconnected");
        assert!(engines.engine(&node).await.is_ok() && count.load(Relaxed) == 2);
    }

    #[tokio::test]
    async fn failure_is_cached_for_requests_but_retried_while_polled() {
        let timings = PoolTimings {
            failure_ttl: LONG,
            tick: SHORT,
            check_interval: LONG,
            ..PoolTimings::default()
        };
        let (engines, mut update_rx, count) = pool(timings, |n| n < 2);
        let node = NodeId::from("n1");
        let error = engines.engine(&node).await.unwrap_err();
        assert_eq!((&*error.reason, &*error.hint), ("no", "fix it"));
        assert_eq!(engines.engine(&node).await.unwrap_err(), error, "the failure is cached");
        assert_eq!(count.load(Relaxed), 1);
        engines.set_polled(vec![node]);
        for expected in ["connecting", "failed", "connecting", "failed", "connecting", "connected"]
        {
            assert_eq!(next_status(&mut update_rx).await, expected);
        }
    }

    #[tokio::test]
    async fn failed_node_is_retried_on_request_or_when_polled_again() {
        let timings =
            PoolTimings { reverify_interval: Duration::ZERO, tick: LONG, ..PoolTimings::default() };
        let (engines, mut update_rx, count) = pool(timings, |n| n < 3);
        let node = NodeId::from("n1");
        let mut expect_statuses = async |expected: [&str; 2]| {
            for expected in expected {
                assert_eq!(next_status(&mut update_rx).await, expected);
            }
        };
        engines.set_polled(vec![node.clone()]);
        expect_statuses(["connecting", "failed"]).await;
        engines.retry();
        expect_statuses(["connecting", "failed"]).await;
        engines.set_polled(Vec::new());
        engines.set_polled(vec![node.clone()]);
        expect_statuses(["connecting", "failed"]).await;
        engines.retry();
        expect_statuses(["connecting", "connected"]).await;
        assert_eq!(count.load(Relaxed), 4);
    }

    #[tokio::test]
    async fn failed_health_check_is_reported() {
        // The login succeeds, but the health check fails because the socket does not exist.
        let timings = PoolTimings { tick: SHORT, ..PoolTimings::default() };
        let (engines, mut update_rx, _) = pool(timings, |n| n > 0);
        engines.set_polled(vec![NodeId::from("n1")]);
        for expected in ["connecting", "connected", "failed", "connecting"] {
            assert_eq!(next_status(&mut update_rx).await, expected);
        }
    }

    #[tokio::test]
    async fn exits_are_reported_until_the_node_is_disconnected() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("d.sock");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let node_engine = Engine::new(Connector::new(Endpoint::Unix(socket)));
        let login = move |_, _| {
            let connection = NodeConnection { engine: node_engine.clone(), ..connected_engine() };
            std::future::ready(Ok::<_, NodeAccessError>(connection))
        };
        let (requests, request_rx) = mpsc::unbounded_channel();
        let (update_tx, _update_rx) = mpsc::unbounded_channel();
        tokio::spawn(NodePool::new(login, update_tx, PoolTimings::default()).run(request_rx));
        let engines =
            NodeEngines { pool: requests, pool_on_request: None, swarm_route: Arc::default() };
        let node = NodeId::from("n1");
        let (exit_tx, mut exit_rx) = mpsc::channel(1);
        engines.report_exits(exit_tx);
        assert!(engines.engine(&node).await.is_ok());

        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        let labels = serde_json::json!({
            "com.docker.swarm.service.id": "web",
            "com.docker.swarm.task.id": "t1",
        });
        let event = serde_json::json!({
            "Type": "container",
            "Action": "die",
            "Actor": { "Attributes": labels },
        });
        stream.write_all(format!("HTTP/1.1 200 OK\r\n\r\n{event}\n").as_bytes()).await.unwrap();
        let expected = TaskExit { service: "web".into(), task: "t1".into() };
        assert_eq!(exit_rx.recv().await, Some(expected));

        // A node that becomes the current manager loses its separate connection.
        engines.use_manager(engine(), node);
        assert!(stream.read_u8().await.is_err(), "the stream is closed");
    }

    #[tokio::test]
    async fn current_manager_node_needs_no_login() {
        let (engines, _news, count) = pool(PoolTimings::default(), |_| true);
        let manager_node = NodeId::from("n1");
        engines.use_manager(engine(), manager_node.clone());
        assert!(engines.engine(&manager_node).await.is_ok());
        assert!(engines.engine(&NodeId::from("n2")).await.is_err());
        assert_eq!(count.load(Relaxed), 1);
    }
}
