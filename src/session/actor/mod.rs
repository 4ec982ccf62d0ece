//! The actor for one cluster. It connects to the fastest manager and watches the cluster until the
//! connection is lost, then fails over to another manager or retries after a backoff.

mod commands;
mod connection;
mod forward;
mod history;
mod jobs;
mod logins;
mod logs;
mod managers;
mod storage;
mod swarm;
pub(crate) mod writes;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use skep_action::{audit::Audit, execute::Executor};
use skep_base::backoff::Backoff;
use skep_cluster::{
    Leaderless, NodeId, ServiceId,
    grant::{ClusterNo, ShellGrant, WriteGrant},
};
use skep_engine::{
    Engine, EngineError, Probe, TaskExit,
    connect::{Connector, CredentialStore, NodeSettings},
};
use skep_state::{History, HistoryWriter};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
};

use crate::{
    LocalSources,
    access::Consent,
    access::{
        clock::wall_clock,
        exit_feed::MAX_QUEUED_EXITS,
        nodes::{NodeAccessStatus, NodeEngines},
        shell::{OpenShells, ShellStarter},
    },
    actor::writes::PlanWriter,
    connection::{
        leaderless::leaderless,
        managers::{ConnectFailure, Managers},
        race::Winner,
        swarm_claims::{Join, SwarmClaims},
    },
    logs::{access::LogAccess, follow::Tails, search::Searches, watch::LogWatcher},
    poller::{budget::Budget, containers::ContainerPoller, failover_reason::FailoverReason},
    protocol::{
        Command, ConnectionStatus, Event, FollowedLog, Generation, Token,
        outbox::{EventSender, UiClosed},
    },
    sampler::{SampleSources, Sampler},
    stacks::drift::DriftTask,
};

/// Interval between attempts while the Swarm has no leader.
const ELECTION_RETRY_INTERVAL: Duration = Duration::from_millis(700);
/// Time after which a connection counts as stable. This is also the minimum interval between
/// switches away from a slow manager.
const STABLE_AFTER: Duration = Duration::from_secs(15);
/// Interval for probing the standby managers, which also keeps their connections warm.
const PROBE_INTERVAL: Duration = Duration::from_secs(20);
/// Probe interval when there is only one manager. The probe refreshes its latency and Swarm ID.
const SINGLE_MANAGER_PROBE_INTERVAL: Duration = Duration::from_secs(90);
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(500);

/// Configuration of a session.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// The managers of one cluster. A session with no managers is a spare, which waits for managers
    /// that a [`Self::allow_multiple_swarms`] session hands over.
    pub managers: Vec<Connector>,
    /// Whether the managers may belong to different Swarms, each of which becomes its own cluster.
    pub allow_multiple_swarms: bool,
    /// Permission to write. Without it, the session never creates an executor.
    pub grant: Option<WriteGrant>,
    /// Permission to run commands in the cluster's containers.
    pub shell: Option<ShellGrant>,
    /// The audit file and the history that persists across runs.
    pub history: History,
    /// The user name recorded in the audit file.
    pub user: String,
    /// Limits the load on the managers and the network.
    pub budget: Budget,
    /// Settings for node access.
    pub nodes: NodeSettings,
    /// The user's registry credentials.
    pub credentials: CredentialStore,
    pub tag_source: super::TagSource,
    pub configured: crate::ConfiguredClusters,
    /// The configured clusters whose protections apply if they turn out to be this Swarm.
    pub uncompared: Vec<skep_engine::connect::ClusterTarget>,
}

pub(super) struct Actor {
    config: SessionConfig,
    out: EventSender,
    inbox: mpsc::Receiver<Command>,
    claims: SwarmClaims,
    join_sender: mpsc::Sender<Join>,
    joins: mpsc::Receiver<Join>,
    managers: Managers,
    /// ID of the Swarm, known once a manager has responded.
    swarm: Option<String>,
    generation: Generation,
    /// The services that the UI asked to poll. Like `logs`, this survives a reconnect.
    polled: Vec<ServiceId>,
    /// Whether the cluster is off screen.
    is_background: bool,
    logs: (Token, Vec<FollowedLog>),
    tails: Tails,
    preview_logs: (Token, Vec<FollowedLog>),
    preview_tails: Tails,
    watcher: LogWatcher,
    searches: Searches,
    /// Log access through the manager that was last in use.
    last_log_access: Option<LogAccess>,
    own_requests: super::OwnRequests,
    nodes: NodeEngines,
    node_settings: Arc<NodeSettings>,
    swarm_consent: Consent,
    exit_sender: mpsc::Sender<TaskExit>,
    /// The task exits that the manager's engine and the connected nodes report.
    exits: mpsc::Receiver<TaskExit>,
    containers: ContainerPoller,
    /// The tasks that relay the events of port forwards. A forward stops with its task.
    forward_tasks: JoinSet<()>,
    forwards: HashMap<Token, AbortHandle>,
    sampler: Sampler,
    drift: DriftTask,
    local: Arc<LocalSources>,
    history_writer: HistoryWriter,
    /// The Swarm whose stored history has been sent to the UI.
    history_loaded_for: Option<String>,
    open_shells: OpenShells,
    /// Whether the cleanup of shells left by an earlier skep process has been started.
    shells_cleaned_up: bool,
    /// Whether the check for writes interrupted in an earlier skep process has been started.
    pending_writes_checked: bool,
    /// The last endpoint at which two different Swarms responded.
    split_endpoint: Option<String>,
    /// Whether the previous connection ended before its tasks were loaded.
    missed_tasks: bool,
}

/// The reason that a connection to a manager ended.
enum ConnectionEnd {
    UiClosed,
    Lost(EngineError),
    /// The session is switching to another manager for the given reason.
    Switched(String, Box<Winner>),
}

/// The reason that a session stopped watching.
enum SessionEnd {
    UiClosed,
    Lost(EngineError),
    /// Another session already owns this Swarm.
    Merged(ClusterNo, mpsc::Sender<Join>),
}

/// The reason that a race has no winner.
#[derive(Debug, thiserror::Error)]
enum RaceError {
    #[error("the Swarm ID has changed to {}", short_id(.0))]
    SwarmRecreated(String),
    #[error("all managers now belong to another Swarm")]
    OnlyForeignManagers,
    #[error(transparent)]
    Failed(ConnectFailure),
}

/// Forwards node access updates to the UI.
async fn forward_node_updates(
    mut updates: mpsc::UnboundedReceiver<(NodeId, NodeAccessStatus)>,
    out: EventSender,
) {
    while let Some((node, status)) = updates.recv().await {
        let Ok(()) = out.send(Event::Node(node, Box::new(status))).await else { return };
    }
}

impl Actor {
    /// Creates an actor that is not connected yet.
    pub fn new(
        mut config: SessionConfig,
        out: EventSender,
        inbox: mpsc::Receiver<Command>,
        claims: SwarmClaims,
        open_shells: OpenShells,
    ) -> Self {
        let (join_sender, joins) = mpsc::channel(8);
        let sender = out.clone();
        let runtime = tokio::runtime::Handle::current();
        let local = Arc::new(LocalSources {
            versions: config.history.versions.clone(),
            timeline: config.history.timeline.clone(),
            credentials: config.credentials.clone(),
            tag_source: config.tag_source,
            debug_image: config.nodes.config.debug_image.clone(),
        });
        let prometheus = config.nodes.prometheus.take();
        let node_settings = Arc::new(config.nodes.clone());
        let swarm_consent =
            Consent::in_advance(config.nodes.config.is_via_swarm(), config.shell.as_ref());
        let (nodes, updates) = NodeEngines::start(std::mem::take(&mut config.nodes));
        let sampler = Sampler::new(SampleSources { nodes: nodes.clone(), prometheus }, out.clone());
        tokio::spawn(forward_node_updates(updates, out.clone()));
        let (exit_sender, exits) = mpsc::channel(MAX_QUEUED_EXITS);
        nodes.report_exits(exit_sender.clone());
        let history_writer = HistoryWriter::new(config.history.clone(), move |reason| {
            let sender = sender.clone();
            runtime.spawn(async move { sender.send(Event::SaveFailed(reason)).await });
        });
        let drift = DriftTask::start(&config.history.versions, &out);
        Self {
            managers: Managers::new(std::mem::take(&mut config.managers)),
            watcher: LogWatcher::start(out.clone()),
            config,
            out,
            inbox,
            claims,
            join_sender,
            joins,
            swarm: None,
            generation: Generation(0),
            polled: Vec::new(),
            is_background: false,
            logs: (Token(0), Vec::new()),
            tails: Tails::default(),
            preview_logs: (Token(0), Vec::new()),
            preview_tails: Tails::for_preview(),
            searches: Searches::default(),
            last_log_access: None,
            own_requests: Default::default(),
            nodes,
            node_settings,
            swarm_consent,
            exit_sender,
            exits,
            containers: ContainerPoller::default(),
            forward_tasks: JoinSet::new(),
            forwards: HashMap::new(),
            sampler,
            drift,
            local,
            open_shells,
            history_writer,
            history_loaded_for: None,
            shells_cleaned_up: false,
            pending_writes_checked: false,
            split_endpoint: None,
            missed_tasks: false,
        }
    }

    /// Runs until the UI closes or the session is merged into another.
    pub async fn run(mut self) {
        let mut backoff = Backoff::default();
        // The reason that the last connection ended.
        let mut reason = String::from("not connected yet");
        if !self.wait_for_managers().await {
            return;
        }
        loop {
            self.restore_login_of_command().await;
            self.generation.0 += 1;
            let first = self.managers.endpoint(0);
            self.report_connection_status(ConnectionStatus::Connecting { endpoint: first }).await;
            let race = self.race(None).run(self.managers.candidates(None));
            let outcome = match self.wait_disconnected(async { Some(race.await) }, &reason).await {
                Ok(Some(outcome)) => outcome,
                // The user asked to retry, which abandons the race.
                Ok(None) => continue,
                Err(UiClosed) => return,
            };
            // An election takes only seconds and probes are cheap, so retry quickly.
            let electing = outcome.failed.iter().any(|(_, e)| e.is_leaderless());
            let mut leaderless_status =
                leaderless(outcome.failed.iter().map(|(_, e)| e), wall_clock());
            let error = match self.record_race(outcome).await {
                Err(error) => error.to_string(),
                Ok(winner) => match self.stay_connected(winner, &mut backoff).await {
                    SessionEnd::UiClosed => return,
                    SessionEnd::Merged(into, join_sender) => {
                        return self.merge(into, &join_sender).await;
                    }
                    // Fail over immediately, unless recent connections have also been unstable.
                    SessionEnd::Lost(error) if self.managers.len() > 1 && backoff.is_fresh() => {
                        backoff.next_delay();
                        reason = error.to_string();
                        self.report_connection_lost(reason.clone(), Duration::ZERO, None).await;
                        continue;
                    }
                    SessionEnd::Lost(error) => {
                        leaderless_status = leaderless([&error], wall_clock());
                        self.managers.failure_summary(&[(0, error)]).to_string()
                    }
                },
            };
            let is_first_failure = backoff.is_fresh();
            let delay = if electing {
                backoff.next_delay().min(ELECTION_RETRY_INTERVAL)
            } else {
                backoff.next_delay()
            };
            if is_first_failure || error != reason {
                tracing::warn!(error, ?delay, "connection lost");
            }
            self.report_connection_lost(error.clone(), delay, leaderless_status).await;
            reason = error;
            let Ok(()) = self.wait_disconnected(tokio::time::sleep(delay), &reason).await else {
                return;
            };
        }
    }

    async fn report_connection_lost(
        &mut self,
        reason: String,
        delay: Duration,
        leaderless: Option<Leaderless>,
    ) {
        let endpoint = self.managers.endpoint(0);
        let leaderless = leaderless.map(Box::new);
        self.report_connection_status(ConnectionStatus::Lost {
            endpoint,
            reason,
            retry_in: delay,
            leaderless,
        })
        .await;
        self.report_managers().await;
    }

    async fn report_connection_status(&self, status: ConnectionStatus) {
        let _ = self.out.send(Event::Connection(self.generation, status)).await;
    }

    /// Returns the sender through which other sessions hand over managers of this Swarm.
    pub fn join_sender(&self) -> mpsc::Sender<Join> {
        self.join_sender.clone()
    }

    /// Creates the plan writer with its own write transport. Returns `None` without a write grant.
    fn plan_writer(&self, engine: &Engine, probe: &Probe) -> Option<PlanWriter> {
        let grant = self.config.grant.as_ref()?;
        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        // If the Swarm ID is unknown, record writes under the endpoint instead.
        let id = &probe.info.id;
        let cluster = if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() };
        let history_writer = self.history_writer.clone();
        let versions = self.config.history.versions.clone();
        let executor =
            Executor::new(engine, grant, audit, cluster).with_history(history_writer, versions);
        Some(PlanWriter::new(executor, &self.out))
    }

    /// Creates the shell starter. Returns `None` without a shell grant.
    fn shell_starter(&self, engine: &Engine, probe: &Probe) -> Option<ShellStarter> {
        let grant = self.config.shell.clone()?;
        let id = &probe.info.id;
        Some(ShellStarter {
            grant,
            audit: Audit::new(self.config.history.audit.clone(), self.config.user.clone()),
            records: self.config.history.shells(),
            open_shells: self.open_shells.clone(),
            swarm: if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() },
            nodes: self.nodes.on_request(),
            debug_image: self.local.debug_image.clone(),
        })
    }

    /// Resolves writes that were pending when an earlier skep process exited. Runs only once.
    fn resolve_pending_writes(&mut self, writes: Option<&PlanWriter>) {
        if let (Some(writes), Some(swarm), false) =
            (writes, &self.swarm, self.pending_writes_checked)
        {
            writes.resolve_pending_writes(self.config.history.clone(), swarm.clone());
            self.pending_writes_checked = true;
        }
    }

    /// Terminates shells that an earlier skep process left in this Swarm. Runs only once.
    fn clean_up_shells(&mut self, starter: Option<&ShellStarter>) {
        let Some(starter) = starter.filter(|_| !self.shells_cleaned_up).cloned() else { return };
        self.shells_cleaned_up = true;
        let out = self.out.clone();
        tokio::spawn(async move {
            let messages = starter.clean_up().await;
            if !messages.is_empty() {
                let _ = out.send(Event::OrphanedShells(messages)).await;
            }
        });
    }
}

/// Returns the first 12 characters of an ID.
fn short_id(id: &str) -> String {
    id.chars().take(12).collect()
}

/// Waits until a failover is due. Never completes if `due` is `None`.
async fn wait_until_due(due: Option<(Instant, FailoverReason)>) -> FailoverReason {
    let Some((deadline, reason)) = due else { return std::future::pending().await };
    tokio::time::sleep_until(deadline.into()).await;
    reason
}
