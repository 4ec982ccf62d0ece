//! The actor of one cluster: connects to the fastest manager, watches until the link is lost, and goes
//! on with another, or waits and tries again.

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
    /// The managers of one cluster. A session without any waits for those that [`Self::mixed`] parts with.
    pub managers: Vec<Connector>,
    /// Whether they were only given together: those of another Swarm become a cluster of its own.
    pub mixed: bool,
    /// Present if this session may write; an executor exists only then.
    pub grant: Option<WriteGrant>,
    /// Present if commands may be run in its containers.
    pub shell: Option<ShellGrant>,
    /// The audit file, and the history that outlives skep.
    pub history: History,
    /// The user who runs skep, for the audit file.
    pub who: String,
    /// Limit of the load on the managers and the link.
    pub budget: Budget,
    /// How the nodes' engines are reached.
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
    /// ID of the Swarm, known once a manager answered.
    swarm: Option<String>,
    generation: Generation,
    /// The UI's requests survive a lost link.
    watched: Vec<ServiceId>,
    logs: (Token, Vec<FollowedLog>),
    tails: Tails,
    nodes: NodeEngines,
    containers: ContainerLists,
    recorder: StackRecorder,
    drift: DriftWatch,
    /// The image for a container beside one without a shell.
    debug_image: Option<String>,
    keeper: HistoryWriter,
    /// The Swarm whose history on disk was sent to the UI.
    recalled: Option<String>,
    open_shells: OpenShells,
    /// Shells that an earlier skep left in this Swarm were looked for.
    cleaned_up: bool,
    /// Writes that an earlier skep was ended under were looked for.
    settled: bool,
    /// The endpoint at which two Swarms answered last.
    split: Option<String>,
    /// The last link ended before its tasks were read.
    missed_tasks: bool,
}

/// Reasons for the end of a link.
enum LinkEnd {
    Gone,
    Lost(EngineError),
    /// Another manager takes over, for this reason.
    Moved(String, Box<Winner>),
}

/// Reasons for a session to end.
enum Over {
    Gone,
    Lost(EngineError),
    /// Another session has this Swarm already.
    Merged(ClusterNo, mpsc::Sender<Join>),
}

/// Tells the UI what is heard of nodes.
async fn tell_of_nodes(mut news: mpsc::UnboundedReceiver<(NodeId, NodeSeen)>, out: Out) {
    while let Some((node, seen)) = news.recv().await {
        let Ok(()) = out.send(Event::Node(node, Box::new(seen))).await else { return };
    }
}

impl Actor {
    /// An actor that has not connected yet.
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

    /// Runs until the UI is gone, or another session has this Swarm.
    pub async fn run(mut self) {
        let mut backoff = Backoff::default();
        // Why the last link ended.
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
            // An election is over in seconds, and asking costs little.
            let electing = finish.failed.iter().any(|(_, e)| e.is_leaderless());
            let mut told = leaderless(finish.failed.iter().map(|(_, e)| e), wall());
            let error = match self.note(finish).await {
                Err(error) => error,
                Ok(winner) => match self.stay_live(winner, &mut backoff).await {
                    Over::Gone => return,
                    Over::Merged(into, joiner) => return self.merge(into, &joiner).await,
                    // With others to go to there is nothing to wait for, unless their links don't hold either.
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
                tracing::warn!(error, ?wait, "link lost");
            }
            self.lost(error.clone(), wait, told).await;
            why = error;
            let Ok(()) = self.meanwhile(tokio::time::sleep(wait), &why).await else { return };
        }
    }

    /// Goes on as the session that has this Swarm already.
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

    /// Watches through one manager after the other, until none is left.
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

    /// Notes where two Swarms answer: neither is taken for the one that was watched.
    fn note_split(&mut self, error: &EngineError) {
        if let EngineError::TwoSwarms { endpoint, .. } = error {
            self.split = Some(endpoint.clone());
            self.swarm = None;
        }
    }

    /// Sends the history on disk to the UI, once.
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

    /// Sends the files that stacks were deployed from last, as they are on disk now.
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

    /// The specs that are kept, and the Swarm that has them.
    fn kept_specs(&self) -> (Versions, String) {
        (self.config.history.versions.clone(), self.swarm.clone().unwrap_or_default())
    }

    fn keep(&self, kept: Record) {
        if let Some(swarm) = &self.swarm {
            self.keeper.keep(swarm, kept, wall());
        }
    }

    /// Keeps the specs that came into force.
    fn keep_specs(&self, watch: &mut Watch) {
        let new = watch.new_specs();
        if !new.is_empty() && self.config.history.versions.is_on() {
            self.keep(Record::Specs(new));
        }
        if let (Some(services), Some(swarm)) = (watch.new_services(), &self.swarm) {
            self.drift.hear(swarm, services);
        }
    }

    /// Sender for managers that belong to this session's Swarm.
    pub fn joiner(&self) -> mpsc::Sender<Join> {
        self.joiner.clone()
    }

    /// Writing has a transport of its own; without a grant there is none.
    fn writes(&self, engine: &Engine, probe: &Probe) -> Option<Writes> {
        let grant = self.config.grant.as_ref()?;
        let audit = Audit::new(self.config.history.audit.clone(), self.config.who.clone());
        // Where the Swarm has no name, its writes are kept under where they went.
        let id = &probe.info.id;
        let cluster = if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() };
        let (keeper, versions) = (self.keeper.clone(), self.config.history.versions.clone());
        let executor = Executor::new(engine, grant, audit, cluster).keeping(keeper, versions);
        Some(Writes::new(executor, &self.out))
    }

    /// Starts shells; none without a grant.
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

    /// Finds out what became of writes that an earlier skep was ended under, once.
    fn settle(&mut self, writes: Option<&Writes>) {
        if let (Some(writes), Some(swarm), false) = (writes, &self.swarm, self.settled) {
            writes.settle(self.config.history.clone(), swarm.clone());
            self.settled = true;
        }
    }

    /// Ends what an earlier skep left in this Swarm, once.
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
