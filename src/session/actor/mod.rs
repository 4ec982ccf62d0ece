//! The actor for one cluster. It connects to the fastest manager and watches the cluster until the
//! connection is lost, then fails over to another manager or retries after a backoff.

mod commands;
mod live;
mod managers;

use std::time::Duration;

use tokio::sync::mpsc;

use crate::session::{
    clock::wall_clock,
    connection::backoff::Backoff,
    connection::leaderless::leaderless,
    connection::managers::Managers,
    connection::race::{Race, Winner},
    drift::DriftWatch,
    jobs::catch_panic,
    logs::follow::Tails,
    nodes::{NodeAccessStatus, NodeEngines, containers::ContainerPoller},
    operations::PlanRunner,
    outbox::{EventSender, UiClosed},
    protocol::{Command, ConnectionStatus, Event, FollowedLog, Generation, Token},
    registrar::{Join, Registrar},
    shell::{OpenShells, ShellStarter},
    stacks::StackRecorder,
    watch::{Watch, budget::Budget, failover_reason::FailoverReason},
};
use crate::{
    action::{audit::Audit, execute::Executor},
    cluster::{Leaderless, NodeId, ServiceId},
    connect::{Connector, NodeSettings, SshPrompts},
    engine::{Engine, EngineError, Probe},
    grant::{ClusterNo, ShellGrant, WriteGrant},
    state::{History, HistoryWriter, Record, SpecHistory},
};

/// Interval between attempts while the Swarm has no leader.
const ELECTION_RETRY_INTERVAL: Duration = Duration::from_millis(700);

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
    nodes: NodeEngines,
    containers: ContainerPoller,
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
        let (nodes, updates) = NodeEngines::start(std::mem::take(&mut config.nodes));
        tokio::spawn(forward_node_updates(updates, out.clone()));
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
            nodes,
            containers: ContainerPoller::default(),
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

    /// Sends the stored history to the UI, once per Swarm.
    fn load_history(&mut self) {
        if self.history_loaded_for == self.swarm {
            return;
        }
        self.history_loaded_for.clone_from(&self.swarm);
        let (history, out) = (self.config.history.clone(), self.out.clone());
        let Some(swarm) = self.swarm.clone() else { return };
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
}
