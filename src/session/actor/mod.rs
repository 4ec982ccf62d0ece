//! The actor for one cluster. It connects to the fastest manager and watches the cluster until the
//! connection is lost, then fails over to another manager or retries after a backoff.

mod commands;
mod forward;
mod logs;
mod network;
mod registry;
mod storage;
mod swarm;
mod tasks;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
};

use crate::{
    action::{audit::Audit, execute::Executor},
    cluster::{Leaderless, NodeId, Period, ServiceId, Timestamp},
    connect::{Connector, CredentialStore, NodeSettings, SshPrompts},
    engine::{Engine, EngineError, Probe, TaskExit},
    grant::{ClusterNo, ShellGrant, WriteGrant},
    session::{
        clock::wall_clock,
        connection::{
            backoff::Backoff,
            failover::Failover,
            leaderless::leaderless,
            managers::{ConnectFailure, Managers},
            race::{Race, RaceOutcome, Winner},
            selector::{Manager, Rating},
        },
        drift::DriftWatch,
        exit_feed::{ExitFeed, MAX_QUEUED_EXITS},
        jobs::catch_panic,
        logs::{access::LogAccess, follow::Tails, search::Searches},
        nodes::{NodeAccessStatus, NodeEngines, containers::ContainerPoller},
        operations::PlanRunner,
        outbox::{EventSender, UiClosed},
        protocol::{Command, ConnectionStatus, Event, FollowedLog, Generation, Token},
        registrar::{Join, Registrar},
        sampler::{SampleSources, Sampler},
        shell::{OpenShells, ShellStarter},
        stacks::StackRecorder,
        watch::{Watch, budget::Budget, failover_reason::FailoverReason},
    },
    state::{History, HistoryWriter, Record, SpecHistory},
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
}

pub(super) struct Actor {
    config: SessionConfig,
    out: EventSender,
    inbox: mpsc::Receiver<Command>,
    registrar: Registrar,
    join_sender: mpsc::Sender<Join>,
    joins: mpsc::Receiver<Join>,
    managers: Managers,
    /// ID of the Swarm, known once a manager has responded.
    swarm: Option<String>,
    generation: Generation,
    /// The services that the UI asked to watch. Like `logs`, this survives a reconnect.
    watched: Vec<ServiceId>,
    logs: (Token, Vec<FollowedLog>),
    tails: Tails,
    searches: Searches,
    /// Log access through the manager that was last in use.
    last_log_access: Option<LogAccess>,
    nodes: NodeEngines,
    node_settings: Arc<NodeSettings>,
    exit_sender: mpsc::Sender<TaskExit>,
    /// The task exits that the manager's engine and the connected nodes report.
    exits: mpsc::Receiver<TaskExit>,
    containers: ContainerPoller,
    /// The tasks that relay the events of port forwards. A forward stops with its task.
    forward_tasks: JoinSet<()>,
    forwards: HashMap<Token, AbortHandle>,
    sampler: Sampler,
    recorder: StackRecorder,
    drift: DriftWatch,
    /// The image for debug containers, which are used when a container has no shell.
    debug_image: Option<String>,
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
        registrar: Registrar,
        open_shells: OpenShells,
    ) -> Self {
        let (join_sender, joins) = mpsc::channel(8);
        let (sender, runtime) = (out.clone(), tokio::runtime::Handle::current());
        let debug_image = config.nodes.config.debug_image.clone();
        let prometheus = config.nodes.prometheus.take();
        let node_settings = Arc::new(config.nodes.clone());
        let (nodes, updates) = NodeEngines::start(std::mem::take(&mut config.nodes));
        let sampler = Sampler::new(SampleSources { nodes: nodes.clone(), prometheus }, out.clone());
        tokio::spawn(forward_node_updates(updates, out.clone()));
        let (exit_sender, exits) = mpsc::channel(MAX_QUEUED_EXITS);
        nodes.report_exits(exit_sender.clone());
        let history_writer = HistoryWriter::new(config.history.clone(), move |reason| {
            let sender = sender.clone();
            runtime.spawn(async move { sender.send(Event::SaveFailed(reason)).await });
        });
        let drift = DriftWatch::start(&config.history.versions, &out);
        Self {
            managers: Managers::new(std::mem::take(&mut config.managers)),
            config,
            out,
            inbox,
            registrar,
            join_sender,
            joins,
            swarm: None,
            generation: Generation(0),
            watched: Vec::new(),
            logs: (Token(0), Vec::new()),
            tails: Tails::default(),
            searches: Searches::default(),
            last_log_access: None,
            nodes,
            node_settings,
            exit_sender,
            exits,
            containers: ContainerPoller::default(),
            forward_tasks: JoinSet::new(),
            forwards: HashMap::new(),
            sampler,
            recorder: StackRecorder::default(),
            drift,
            debug_image,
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

    /// Prepares a race among the managers. `failover_reason` is set if one of them is in use.
    fn race(&self, failover_reason: Option<FailoverReason>) -> Race {
        Race {
            swarm: self.swarm.clone(),
            avoided: self.managers.avoided(),
            failover_reason,
            generation: self.generation,
            budget: self.config.budget,
            out: self.out.clone(),
        }
    }

    /// Hands this session's managers to the session that already owns the Swarm.
    async fn merge(mut self, into: ClusterNo, join_sender: &mpsc::Sender<Join>) {
        let (managers, read_only) = (self.managers.take_all(), self.config.grant.is_none());
        let _ = join_sender.send(Join { managers, read_only }).await;
        self.out.report_merged(into, read_only).await;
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

    async fn report_managers(&mut self) {
        if let Some(statuses) = self.managers.take_update() {
            let _ = self.out.send(Event::Managers(statuses)).await;
        }
    }

    /// Watches the cluster, switching managers as needed, until the connection is lost.
    async fn stay_connected(&mut self, mut winner: Winner, backoff: &mut Backoff) -> SessionEnd {
        loop {
            if self.split_endpoint.as_deref()
                == Some(&*winner.manager.engine.endpoint().to_string())
            {
                if let Err(error) = winner.manager.engine.ensure_single_swarm().await {
                    self.managers.mark_failed(winner.manager.index, error.to_string());
                    return SessionEnd::Lost(error);
                }
                self.split_endpoint = None;
            }
            let id = winner.manager.probe.info.id.to_string();
            let (cluster_no, join_sender) = (self.out.cluster_no(), &self.join_sender);
            if !id.is_empty() {
                if let Some((into, join_sender)) =
                    self.registrar.claim(&id, cluster_no, join_sender).await
                {
                    return SessionEnd::Merged(into, join_sender);
                }
                self.swarm = Some(id);
            }
            self.managers.set_current(Some(winner.manager.index));
            let endpoint = winner.manager.engine.endpoint().to_string();
            let end = catch_panic(&endpoint, self.run_connection(winner, backoff)).await;
            let end = end.unwrap_or_else(ConnectionEnd::Lost);
            self.tails.pause();
            match end {
                ConnectionEnd::UiClosed => return SessionEnd::UiClosed,
                ConnectionEnd::Lost(error) => {
                    self.record_split_endpoint(&error);
                    return SessionEnd::Lost(error);
                }
                ConnectionEnd::Switched(reason, next) => {
                    self.generation.0 += 1;
                    self.report_connection_lost(reason, Duration::ZERO, None).await;
                    winner = *next;
                }
            }
        }
    }

    /// Records an endpoint at which two Swarms respond, and forgets the Swarm ID so that neither is
    /// mistaken for the one being watched.
    fn record_split_endpoint(&mut self, error: &EngineError) {
        if let EngineError::TwoSwarms { endpoint, .. } = error {
            self.split_endpoint = Some(endpoint.clone());
            self.swarm = None;
        }
    }

    /// Sends the stored history to the UI, once per Swarm. If there is any, the engine's events up to
    /// `live_since` follow, to fill the gaps.
    fn load_history(&mut self, engine: &Engine, live_since: Option<Timestamp>) {
        if self.history_loaded_for == self.swarm {
            return;
        }
        self.history_loaded_for.clone_from(&self.swarm);
        let (history, out) = (self.config.history.clone(), self.out.clone());
        let Some(swarm) = self.swarm.clone() else { return };
        let (engine, retention) = (engine.clone(), history.retention);
        tokio::spawn(async move {
            let load = tokio::task::spawn_blocking(move || {
                (
                    history.load(&swarm, wall_clock()),
                    history.deployed_files(&swarm).unwrap_or_default(),
                )
            });
            if let Ok((past, files)) = load.await {
                if !files.is_empty() {
                    let _ = out.send(Event::DeployedFiles(files)).await;
                }
                let entries = past.with_gaps(wall_clock());
                let _ = out.send(Event::Onsets(past.onsets)).await;
                let _ = out.send(Event::History(entries, past.muted)).await;
                let has_history = !past.watched.is_empty() || !past.entries.is_empty();
                let _ = out.send(Event::Watched(past.watched)).await;
                if let Some(to) = live_since.filter(|_| has_history) {
                    let events = engine.past_events(Period { from: retention.start(to), to }).await;
                    let _ = out.send(Event::PastEvents(events)).await;
                }
            }
        });
    }

    /// Reloads the list of files that each stack was last deployed from and sends it to the UI.
    fn read_deployed_files(&self) {
        let (history, out) = (self.config.history.clone(), self.out.clone());
        let Some(swarm) = self.swarm.clone() else { return };
        tokio::spawn(async move {
            let read = tokio::task::spawn_blocking(move || history.deployed_files(&swarm)).await;
            if let Ok(Ok(files)) = read
                && !files.is_empty()
            {
                let _ = out.send(Event::DeployedFiles(files)).await;
            }
        });
    }

    /// Returns the spec history and the ID of the current Swarm.
    fn spec_history(&self) -> (SpecHistory, String) {
        (self.config.history.versions.clone(), self.swarm.clone().unwrap_or_default())
    }

    fn persist(&self, record: Record) {
        if let Some(swarm) = &self.swarm {
            self.history_writer.enqueue(swarm, record, wall_clock());
        }
    }

    /// Stores newly observed specs and passes changed services to drift detection.
    fn persist_specs(&self, watch: &mut Watch) {
        let new = watch.new_specs();
        if !new.is_empty() && self.config.history.versions.is_enabled() {
            self.persist(Record::Specs(new));
        }
        if let (Some(services), Some(swarm)) = (watch.new_services(), &self.swarm) {
            self.drift.update(swarm, services);
        }
    }

    /// Returns the sender through which other sessions hand over managers of this Swarm.
    pub fn join_sender(&self) -> mpsc::Sender<Join> {
        self.join_sender.clone()
    }

    /// Creates the plan runner with its own write transport. Returns `None` without a write grant.
    fn plan_runner(&self, engine: &Engine, probe: &Probe) -> Option<PlanRunner> {
        let grant = self.config.grant.as_ref()?;
        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        // If the Swarm ID is unknown, record writes under the endpoint instead.
        let id = &probe.info.id;
        let cluster = if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() };
        let (history_writer, versions) =
            (self.history_writer.clone(), self.config.history.versions.clone());
        let executor =
            Executor::new(engine, grant, audit, cluster).with_history(history_writer, versions);
        Some(PlanRunner::new(executor, &self.out))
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
            nodes: self.nodes.clone(),
            debug_image: self.debug_image.clone(),
            ssh_prompts: SshPrompts::Never,
        })
    }

    /// Resolves writes that were pending when an earlier skep process exited. Runs only once.
    fn resolve_pending_writes(&mut self, writes: Option<&PlanRunner>) {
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

    /// Watches through one manager until it fails or a better one is found.
    ///
    /// A stable connection resets `backoff`. A connection that fails during the initial load does
    /// not.
    async fn run_connection(&mut self, winner: Winner, backoff: &mut Backoff) -> ConnectionEnd {
        let (Manager { index, engine, probe }, mut watch) = (winner.manager, *winner.data);
        let writes = self.plan_runner(&engine, &probe);
        let is_writing = || writes.as_ref().is_some_and(PlanRunner::is_busy);
        self.nodes.use_manager(engine.clone(), (&*probe.info.manager_id).into());
        let starter = self.shell_starter(&engine, &probe);
        self.clean_up_shells(starter.as_ref());
        self.resolve_pending_writes(writes.as_ref());
        watch.activate(self.generation).await;
        let (skew, round_trip) = (probe.skew, probe.round_trip);
        self.report_connection_status(ConnectionStatus::Live {
            endpoint: engine.endpoint().to_string(),
            skew,
            round_trip,
        })
        .await;
        self.report_managers().await;
        self.load_history(&engine, watch.events_since());
        self.persist_specs(&mut watch);
        watch.watch(self.watched.clone());
        // An endpoint that denies Swarm events denies container events too.
        let _exit_feed = (!watch.lacks_events())
            .then(|| ExitFeed::start(engine.clone(), self.exit_sender.clone()));
        self.last_log_access = Some(self.log_reader(&engine));
        self.tails.set(&self.log_reader(&engine), &self.out, self.logs.0, &self.logs.1);
        let started_at = Instant::now();
        // Run the first probe early, because the race ended before every manager had responded.
        let mut probe_interval =
            tokio::time::interval_at((started_at + FIRST_PROBE_DELAY).into(), PROBE_INTERVAL);
        probe_interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_probed_at = started_at;
        let mut probes = JoinSet::new();
        let mut failover = Failover::default();
        loop {
            if !backoff.is_fresh() && started_at.elapsed() > STABLE_AFTER && watch.is_loaded() {
                *backoff = Backoff::default();
            }
            self.missed_tasks &= !watch.has_received_tasks();
            let due = failover.due(&watch).filter(|_| self.managers.len() > 1);
            tokio::select! {
                biased;
                command = self.inbox.recv() => {
                    let Some(command) = command else { return ConnectionEnd::UiClosed };
                    self.handle_command(command, &engine, &mut watch, (writes.as_ref(), starter.as_ref()));
                }
                Some(join) = self.joins.recv() => self.add_managers(join).await,
                event = watch.next() => {
                    if let Err(error) = watch.handle_event(event).await.map_err(EngineError::for_former_manager) {
                        return self.handle_connection_failure(index, watch, error).await;
                    }
                    self.persist_specs(&mut watch);
                }
                (reason, outcome) = failover.next() => {
                    failover.start_cooldown(&reason, &watch);
                    let winner = self.record_race(outcome).await.ok();
                    // Switching would interrupt a running plan, which is not worth it just for
                    // speed.
                    let winner = winner.filter(|_| !(matches!(reason, FailoverReason::Slow) && is_writing()));
                    if let Some(end) = winner.and_then(|winner| self.switch_manager(index, &watch, &reason, winner)) {
                        return end;
                    }
                }
                reason = wait_until_due(due) => failover.start(reason.clone(), self.race_others(index, reason)),
                _ = probe_interval.tick() => {
                    if self.managers.len() == 1 && last_probed_at.elapsed() < SINGLE_MANAGER_PROBE_INTERVAL {
                        continue;
                    }
                    last_probed_at = Instant::now();
                    for (index, mut engine) in self.managers.candidates(None) {
                        probes.spawn(async move {
                            let endpoint = engine.endpoint().to_string();
                            let probe = catch_panic(&endpoint, engine.probe(wall_clock)).await;
                            (index, engine, probe.and_then(|probe| probe))
                        });
                    }
                }
                Some(Ok((probed_index, engine, probe))) = probes.join_next() => {
                    self.handle_probe(index, probed_index, engine, probe).await;
                    let may_switch = failover.is_idle() && started_at.elapsed() > STABLE_AFTER && !is_writing();
                    if may_switch && !self.managers.faster().is_empty() {
                        failover.start(FailoverReason::Slow, self.race_others(index, FailoverReason::Slow));
                    }
                }
                // This comes last, so that a node that floods skep with events delays nothing else.
                Some(exit) = self.exits.recv() => watch.record_exit(exit),
            }
        }
    }

    /// Records that the connection to the current manager has failed.
    async fn handle_connection_failure(
        &mut self,
        index: usize,
        watch: Watch,
        error: EngineError,
    ) -> ConnectionEnd {
        self.managers.record_error(index, &error);
        if !watch.is_loaded() && !error.is_leaderless() {
            // Otherwise the same manager would win the next race.
            self.managers.avoid(index);
            // Every reconnect refreshes the services, so stale tasks would appear equally current.
            if std::mem::replace(&mut self.missed_tasks, true) {
                watch.discard_tasks(&error).await;
            }
        }
        ConnectionEnd::Lost(error)
    }

    /// Switches to the winner of a race, unless it is no better than the current manager.
    fn switch_manager(
        &mut self,
        index: usize,
        watch: &Watch,
        reason: &FailoverReason,
        winner: Winner,
    ) -> Option<ConnectionEnd> {
        if winner.rating == Rating::Partitioned {
            return None;
        }
        let is_down =
            matches!(reason, FailoverReason::Unresponsive(_) | FailoverReason::Partitioned);
        if !is_down && winner.data.lacks_nodes() && !watch.lacks_nodes() {
            self.managers.avoid(winner.manager.index);
            return None;
        }
        let message = reason.message(&self.managers.endpoint(index));
        if !matches!(reason, FailoverReason::Slow) {
            self.managers.mark_failed(index, message.clone());
            // The manager may still respond quickly to probes and win the next race.
            if !watch.is_loaded() || !is_down {
                self.managers.avoid(index);
            }
        }
        Some(ConnectionEnd::Switched(message, Box::new(winner)))
    }

    /// Races the other managers to find a replacement for the current one.
    fn race_others(
        &self,
        current: usize,
        reason: FailoverReason,
    ) -> impl Future<Output = RaceOutcome> + Send + use<> {
        let others = match reason {
            FailoverReason::Slow => self.managers.faster(),
            _ => self.managers.candidates(Some(current)),
        };
        self.race(Some(reason)).run(others)
    }

    /// Handles the result of probing a manager.
    async fn handle_probe(
        &mut self,
        in_use: usize,
        probed_index: usize,
        engine: Engine,
        probe: Result<Probe, EngineError>,
    ) {
        match probe {
            Ok(probe) => match self.swarm.clone() {
                Some(our_id) if !probe.info.id.is_empty() && *our_id != *probe.info.id => {
                    self.handle_foreign_manager(probed_index, &probe.info.id, &our_id).await;
                }
                // If either this manager or the current one does not report a Swarm ID, trust the
                // user's configuration.
                _ => self.managers.record_probe(probed_index, engine, &probe),
            },
            // Failures of the current manager are reported by the watch.
            Err(_) if probed_index == in_use => {}
            Err(error) => self.managers.record_error(probed_index, &error),
        }
        self.report_managers().await;
    }

    /// Records each manager's result from a race. Returns the winner, or the reason there is none.
    async fn record_race(&mut self, mut outcome: RaceOutcome) -> Result<Winner, RaceError> {
        if self.swarm.is_some() {
            let failed = outcome.failed.into_iter();
            outcome.failed =
                failed.map(|(index, error)| (index, error.for_former_manager())).collect();
        }
        // Until the Swarm ID is known, the managers that responded may belong to any Swarm.
        let mut others = Vec::new();
        for Manager { index, engine, probe } in outcome.responded {
            others.push((index, probe.info.id.to_string()));
            self.managers.record_probe(index, engine, &probe);
        }
        for (index, error) in &outcome.failed {
            self.managers.record_error(*index, error);
            self.record_split_endpoint(error);
        }
        let winner = outcome.winners.pop();
        let our_id = self.swarm.clone();
        let our_id =
            our_id.or_else(|| winner.as_ref().map(|w| w.manager.probe.info.id.to_string()));
        // If every manager reports a different ID, the Swarm itself was recreated.
        let was_recreated = winner.is_none() && outcome.foreign.len() == self.managers.len();
        for (index, id) in outcome.foreign.iter().chain(&others).filter(|_| !was_recreated) {
            // Trust a manager that does not report a Swarm ID.
            let is_different = |our_id: &&str| our_id != id && !our_id.is_empty() && !id.is_empty();
            if let Some(our_id) = our_id.as_deref().filter(is_different) {
                self.handle_foreign_manager(*index, id, our_id).await;
            }
        }
        self.report_managers().await;
        if let Some(winner) = winner {
            return Ok(winner);
        }
        let mut others: Vec<_> = outcome.foreign.iter().map(|(_, id)| id).collect();
        others.dedup();
        if let [new_id] = others.as_slice()
            && was_recreated
        {
            self.swarm = None;
            return Err(RaceError::SwarmRecreated(new_id.to_string()));
        }
        if outcome.failed.is_empty() {
            return Err(RaceError::OnlyForeignManagers);
        }
        Err(RaceError::Failed(self.managers.failure_summary(&outcome.failed)))
    }

    /// Handles a manager that belongs to another Swarm. If the endpoints were not explicitly
    /// configured as one cluster, the manager moves to another session. Otherwise it is marked
    /// failed.
    async fn handle_foreign_manager(&mut self, index: usize, id: &str, our_id: &str) {
        if self.config.allow_multiple_swarms
            && let Some(join_sender) = self.registrar.find_session(id, self.out.cluster_no()).await
            && let Some(manager) = self.managers.detach(index)
        {
            let join = Join { managers: vec![manager], read_only: self.config.grant.is_none() };
            let _ = join_sender.send(join).await;
            return;
        }
        let reason =
            format!("belongs to another Swarm ({}, not {})", short_id(id), short_id(our_id));
        self.managers.mark_failed(index, reason);
    }

    /// Waits until the session has a manager. Returns false if the session is shut down first.
    async fn wait_for_managers(&mut self) -> bool {
        while self.managers.len() == 0 {
            tokio::select! {
                join = self.joins.recv() => {
                    let Some(join) = join else { return false };
                    self.add_managers(join).await;
                    self.out.report_opened(self.managers.endpoint(0)).await;
                }
                command = self.inbox.recv() => match command {
                    None => return false,
                    Some(Command::Watch(services)) => self.watched = services,
                    Some(_) => {}
                }
            }
        }
        true
    }

    async fn add_managers(&mut self, join: Join) {
        self.managers.join(join.managers);
        if join.read_only {
            self.config.grant = None;
            self.config.shell = None;
            self.forward_tasks.abort_all();
        }
        self.report_managers().await;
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
