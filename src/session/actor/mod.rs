//! The actor for one cluster. It connects to the fastest manager and watches the cluster until the
//! connection is lost, then fails over to another manager or retries after a backoff.

mod commands;
mod live;
mod managers;

use std::time::Duration;

use tokio::sync::mpsc;

use crate::session::{
    clock::wall,
    drift::DriftWatch,
    jobs::caught,
    link::backoff::Backoff,
    link::leaderless::leaderless,
    link::managers::Managers,
    link::race::{Winner, race},
    logs::follow::Tails,
    nodes::{NodeEngines, NodeSeen, containers::ContainerLists},
    operations::Writes,
    outbox::Out,
    protocol::{Command, Event, FollowedLog, Generation, Link, Token},
    registrar::{Join, Registrar},
    shell::{OpenShells, ShellStarter},
    stacks::StackRecorder,
    watch::{Watch, budget::Budget},
};
use crate::{
    action::{audit::Audit, execute::Executor},
    cluster::{Leaderless, NodeId, ServiceId},
    connect::{Connector, NodeSettings, SshPrompts},
    engine::{Engine, EngineError, Probe},
    grant::{ClusterNo, ShellGrant, WriteGrant},
    keep::{History, HistoryWriter, Record, Versions},
};

/// Interval between attempts while the Swarm has no leader.
const ELECTION: Duration = Duration::from_millis(700);

/// Configuration of a session.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// The managers of one cluster. A session with no managers is a spare, which waits for managers
    /// that a [`Self::mixed`] session hands over.
    pub managers: Vec<Connector>,
    /// Whether the managers may belong to different Swarms, each of which becomes its own cluster.
    pub mixed: bool,
    /// Permission to write. Without it, the session never creates an executor.
    pub grant: Option<WriteGrant>,
    /// Permission to run commands in the cluster's containers.
    pub shell: Option<ShellGrant>,
    /// The audit file and the history that persists across runs.
    pub history: History,
    /// The user name recorded in the audit file.
    pub who: String,
    /// Limits the load on the managers and the network.
    pub budget: Budget,
    /// Settings for node access.
    pub nodes: NodeSettings,
}

pub(super) struct Actor {
    config: SessionConfig,
    out: Out,
    inbox: mpsc::Receiver<Command>,
    registrar: Registrar,
    joiner: mpsc::Sender<Join>,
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
    containers: ContainerLists,
    recorder: StackRecorder,
    drift: DriftWatch,
    /// The image for debug containers, which are used when a container has no shell.
    debug_image: Option<String>,
    keeper: HistoryWriter,
    /// The Swarm whose stored history has been sent to the UI.
    recalled: Option<String>,
    open_shells: OpenShells,
    /// Whether the cleanup of shells left by an earlier skep process has been started.
    cleaned_up: bool,
    /// Whether the check for writes interrupted in an earlier skep process has been started.
    settled: bool,
    /// The last endpoint at which two different Swarms responded.
    split: Option<String>,
    /// Whether the previous connection ended before its tasks were loaded.
    missed_tasks: bool,
}

/// The reason that a connection to a manager ended.
enum LinkEnd {
    Gone,
    Lost(EngineError),
    /// The session is switching to another manager for the given reason.
    Moved(String, Box<Winner>),
}

/// The reason that a session stopped watching.
enum Over {
    Gone,
    Lost(EngineError),
    /// Another session already owns this Swarm.
    Merged(ClusterNo, mpsc::Sender<Join>),
}

/// Forwards node access updates to the UI.
async fn tell_of_nodes(mut news: mpsc::UnboundedReceiver<(NodeId, NodeSeen)>, out: Out) {
    while let Some((node, seen)) = news.recv().await {
        let Ok(()) = out.send(Event::Node(node, Box::new(seen))).await else { return };
    }
}

impl Actor {
    /// Creates an actor that is not connected yet.
    pub fn new(
        mut config: SessionConfig,
        out: Out,
        inbox: mpsc::Receiver<Command>,
        registrar: Registrar,
        open_shells: OpenShells,
    ) -> Self {
        let (joiner, joins) = mpsc::channel(8);
        let (teller, tasks) = (out.clone(), tokio::runtime::Handle::current());
        let debug_image = config.nodes.config.debug_image.clone();
        let (nodes, news) = NodeEngines::start(std::mem::take(&mut config.nodes));
        tokio::spawn(tell_of_nodes(news, out.clone()));
        let keeper = HistoryWriter::new(config.history.clone(), move |why| {
            let teller = teller.clone();
            tasks.spawn(async move { teller.send(Event::NotKept(why)).await });
        });
        let drift = DriftWatch::start(&config.history.versions, &out);
        Self {
            managers: Managers::new(std::mem::take(&mut config.managers)),
            config,
            out,
            inbox,
            registrar,
            joiner,
            joins,
            swarm: None,
            generation: Generation(0),
            watched: Vec::new(),
            logs: (Token(0), Vec::new()),
            tails: Tails::default(),
            nodes,
            containers: ContainerLists::default(),
            recorder: StackRecorder::default(),
            drift,
            debug_image,
            open_shells,
            keeper,
            recalled: None,
            cleaned_up: false,
            settled: false,
            split: None,
            missed_tasks: false,
        }
    }

    /// Runs until the UI closes or the session is merged into another.
    pub async fn run(mut self) {
        let mut backoff = Backoff::default();
        // The reason that the last connection ended.
        let mut why = String::from("not connected yet");
        if !self.has_managers().await {
            return;
        }
        loop {
            self.generation.0 += 1;
            let first = self.managers.endpoint(0);
            self.link(Link::Connecting { endpoint: first }).await;
            let race = race(
                self.managers.candidates(None),
                self.managers.avoided(),
                self.swarm.clone(),
                None,
                self.generation,
                self.config.budget,
                self.out.clone(),
            );
            let Ok(finish) = self.meanwhile(race, &why).await else { return };
            // An election takes only seconds and probes are cheap, so retry quickly.
            let electing = finish.failed.iter().any(|(_, e)| e.is_leaderless());
            let mut told = leaderless(finish.failed.iter().map(|(_, e)| e), wall());
            let error = match self.note(finish).await {
                Err(error) => error,
                Ok(winner) => match self.stay_live(winner, &mut backoff).await {
                    Over::Gone => return,
                    Over::Merged(into, joiner) => return self.merge(into, &joiner).await,
                    // Fail over immediately, unless recent connections have also been unstable.
                    Over::Lost(error) if self.managers.len() > 1 && backoff.is_fresh() => {
                        backoff.wait();
                        why = error.to_string();
                        self.lost(why.clone(), Duration::ZERO, None).await;
                        continue;
                    }
                    Over::Lost(error) => {
                        told = leaderless([&error], wall());
                        self.managers.trouble(&[(0, error)])
                    }
                },
            };
            let is_first = backoff.is_fresh();
            let wait = if electing { backoff.wait().min(ELECTION) } else { backoff.wait() };
            if is_first || error != why {
                tracing::warn!(error, ?wait, "connection lost");
            }
            self.lost(error.clone(), wait, told).await;
            why = error;
            let Ok(()) = self.meanwhile(tokio::time::sleep(wait), &why).await else { return };
        }
    }

    /// Hands this session's managers to the session that already owns the Swarm.
    async fn merge(mut self, into: ClusterNo, joiner: &mpsc::Sender<Join>) {
        let (managers, read_only) = (self.managers.give_up(), self.config.grant.is_none());
        let _ = joiner.send(Join { managers, read_only }).await;
        self.out.merged(into, read_only).await;
    }

    async fn lost(&mut self, why: String, wait: Duration, leaderless: Option<Leaderless>) {
        let endpoint = self.managers.endpoint(0);
        let leaderless = leaderless.map(Box::new);
        self.link(Link::Lost { endpoint, why, wait, leaderless }).await;
        self.tell_managers().await;
    }

    async fn link(&self, link: Link) {
        let _ = self.out.send(Event::Link(self.generation, link)).await;
    }

    async fn tell_managers(&mut self) {
        if let Some(lines) = self.managers.news() {
            let _ = self.out.send(Event::Managers(lines)).await;
        }
    }

    /// Watches the cluster, switching managers as needed, until the connection is lost.
    async fn stay_live(&mut self, mut winner: Box<Winner>, backoff: &mut Backoff) -> Over {
        loop {
            if self.split.as_deref() == Some(&*winner.engine.endpoint().to_string()) {
                if let Err(error) = winner.engine.is_one_swarm().await {
                    self.managers.failed(winner.at, error.to_string());
                    return Over::Lost(error);
                }
                self.split = None;
            }
            let id = winner.probe.info.id.to_string();
            let (no, joiner) = (self.out.no(), &self.joiner);
            if !id.is_empty() {
                if let Some((into, joiner)) = self.registrar.claim(&id, no, joiner).await {
                    return Over::Merged(into, joiner);
                }
                self.swarm = Some(id);
            }
            self.managers.uses(Some(winner.at));
            let endpoint = winner.engine.endpoint().to_string();
            let end = caught(&endpoint, self.live(winner, backoff)).await;
            let end = end.unwrap_or_else(LinkEnd::Lost);
            self.tails.pause();
            match end {
                LinkEnd::Gone => return Over::Gone,
                LinkEnd::Lost(error) => {
                    self.note_split(&error);
                    return Over::Lost(error);
                }
                LinkEnd::Moved(why, next) => {
                    self.generation.0 += 1;
                    self.lost(why, Duration::ZERO, None).await;
                    winner = next;
                }
            }
        }
    }

    /// Records an endpoint at which two Swarms respond, and forgets the Swarm ID so that neither is
    /// mistaken for the one being watched.
    fn note_split(&mut self, error: &EngineError) {
        if let EngineError::TwoSwarms { endpoint, .. } = error {
            self.split = Some(endpoint.clone());
            self.swarm = None;
        }
    }

    /// Sends the stored history to the UI, once per Swarm.
    fn recall(&mut self) {
        if self.recalled == self.swarm {
            return;
        }
        self.recalled.clone_from(&self.swarm);
        let (history, out) = (self.config.history.clone(), self.out.clone());
        let Some(swarm) = self.swarm.clone() else { return };
        tokio::spawn(async move {
            let load = tokio::task::spawn_blocking(move || {
                (history.load(&swarm, wall()), history.deployed_files(&swarm).unwrap_or_default())
            });
            if let Ok((past, files)) = load.await {
                if !files.is_empty() {
                    let _ = out.send(Event::DeployedFiles(files)).await;
                }
                let entries = past.with_gaps(wall());
                let _ = out.send(Event::Beginnings(past.beginnings)).await;
                let _ = out.send(Event::History(entries, past.quieted)).await;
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
    fn kept_specs(&self) -> (Versions, String) {
        (self.config.history.versions.clone(), self.swarm.clone().unwrap_or_default())
    }

    fn keep(&self, kept: Record) {
        if let Some(swarm) = &self.swarm {
            self.keeper.keep(swarm, kept, wall());
        }
    }

    /// Stores newly observed specs and passes changed services to drift detection.
    fn keep_specs(&self, watch: &mut Watch) {
        let new = watch.new_specs();
        if !new.is_empty() && self.config.history.versions.is_on() {
            self.keep(Record::Specs(new));
        }
        if let (Some(services), Some(swarm)) = (watch.new_services(), &self.swarm) {
            self.drift.hear(swarm, services);
        }
    }

    /// Returns the sender through which other sessions hand over managers of this Swarm.
    pub fn joiner(&self) -> mpsc::Sender<Join> {
        self.joiner.clone()
    }

    /// Creates the plan runner with its own write transport. Returns `None` without a write grant.
    fn writes(&self, engine: &Engine, probe: &Probe) -> Option<Writes> {
        let grant = self.config.grant.as_ref()?;
        let audit = Audit::new(self.config.history.audit.clone(), self.config.who.clone());
        // If the Swarm ID is unknown, record writes under the endpoint instead.
        let id = &probe.info.id;
        let cluster = if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() };
        let (keeper, versions) = (self.keeper.clone(), self.config.history.versions.clone());
        let executor = Executor::new(engine, grant, audit, cluster).keeping(keeper, versions);
        Some(Writes::new(executor, &self.out))
    }

    /// Creates the shell starter. Returns `None` without a shell grant.
    fn shells(&self, engine: &Engine, probe: &Probe) -> Option<ShellStarter> {
        let grant = self.config.shell.clone()?;
        let id = &probe.info.id;
        Some(ShellStarter {
            grant,
            audit: Audit::new(self.config.history.audit.clone(), self.config.who.clone()),
            shells: self.config.history.shells(),
            open: self.open_shells.clone(),
            swarm: if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() },
            nodes: self.nodes.clone(),
            debug_image: self.debug_image.clone(),
            ask: SshPrompts::Never,
        })
    }

    /// Resolves writes that were pending when an earlier skep process exited. Runs only once.
    fn settle(&mut self, writes: Option<&Writes>) {
        if let (Some(writes), Some(swarm), false) = (writes, &self.swarm, self.settled) {
            writes.settle(self.config.history.clone(), swarm.clone());
            self.settled = true;
        }
    }

    /// Terminates shells that an earlier skep process left in this Swarm. Runs only once.
    fn clean_up(&mut self, starter: Option<&ShellStarter>) {
        let Some(starter) = starter.filter(|_| !self.cleaned_up).cloned() else { return };
        self.cleaned_up = true;
        let out = self.out.clone();
        tokio::spawn(async move {
            let told = starter.clean_up().await;
            if !told.is_empty() {
                let _ = out.send(Event::ShellsLeft(told)).await;
            }
        });
    }
}
