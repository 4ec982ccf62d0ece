//! Fetches cluster lists, either streamed in batches to the UI or all at once for CLI commands.

use std::{
    collections::{HashMap, HashSet},
    hash::BuildHasher,
    sync::LazyLock,
    time::{Duration, Instant},
};

use hashbrown::DefaultHashBuilder;

use crate::session::{
    clock::wall,
    jobs::caught,
    outbox::Out,
    protocol::{Event, Generation},
    watch::objects::{ObjectLists, look_for},
    watch::references::References,
    watch::refusals::{gap_words, or_refused, told_nodes, told_services, unread},
};
use crate::{
    cluster::{
        Delta, ListId, Node, NodeId, Part, Scope, ServiceId, Store, Task, TaskState, Timestamp,
    },
    connect::Connector,
    engine::{Engine, EngineError, Price, Probe, SOME_TASKS, ServiceReader, TaskList},
};

/// The number of tasks per message. Small batches let the UI handle key presses in between.
const BATCH: usize = 500;

/// How long to wait for networks, secrets and configs after everything else has loaded.
const OBJECTS: Duration = Duration::from_secs(3);
/// How long to wait before rechecking an unreachable manager. Managers exchange several Raft
/// messages in this time.
const MISSED: Duration = Duration::from_secs(3);

/// The hasher for task list fingerprints, which are only comparable within this process.
static PRINTS: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);

/// Sends deltas to the UI, tagged with the generation of the connection that produced them.
#[derive(Clone)]
pub(in crate::session) struct Teller {
    pub out: Out,
    pub generation: Generation,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
}

impl Teller {
    /// Sends deltas to the UI, timestamped with the manager's clock.
    pub async fn tell(&self, deltas: Vec<Delta>) {
        let at = wall().shifted(self.skew);
        // A closed channel means that skep is exiting, which the actor detects on its own.
        let _ = self.out.send(Event::Heard(self.generation, deltas, at)).await;
    }
}

/// A summary of a task list that was read to the end.
#[derive(Default)]
pub(in crate::session) struct Streamed {
    pub price: Price,
    /// A fingerprint of the tasks of each requested service, used to detect changes.
    pub prints: Vec<(ServiceId, u64)>,
    /// The task counts of each service that has tasks.
    pub listed: hashbrown::HashMap<ServiceId, ListedTasks>,
    /// The service and node of each task that is still shutting down.
    pub stopping: HashSet<(ServiceId, NodeId)>,
    /// The service and node of the first few assigned tasks.
    pub first: Vec<(ServiceId, NodeId)>,
}

/// Task counts for one service, taken from a task list.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::session) struct ListedTasks {
    /// Running tasks, counted by state alone to match the engine's count.
    pub running: u64,
    /// Tasks that failed within [`LATELY`].
    pub failed: u64,
    /// Tasks that should be running and made progress toward that within [`JUST_NOW`].
    pub starting: u64,
    /// Tasks that completed successfully, at any time.
    pub completed: u64,
}

const LATELY: Duration = Duration::from_secs(120);
const JUST_NOW: Duration = Duration::from_secs(15);

impl ListedTasks {
    fn add(&mut self, task: &Task, now: Timestamp) {
        let within = |limit| task.since.is_some_and(|at| at.age(now) < limit);
        self.running += u64::from(task.state == TaskState::Running);
        self.failed += u64::from(task.failed() && within(LATELY));
        self.starting += u64::from(task.is_on_its_way() && within(JUST_NOW));
        self.completed += u64::from(task.state == TaskState::Complete);
    }

    /// Returns true if a task is starting, other than as part of a crash loop or recurring job.
    pub fn starts_anew(self) -> bool {
        self.starting > 0 && self.completed == 0 && !self.keeps_failing()
    }

    /// Returns true if the service appears to be crash-looping, even if all replicas are running.
    pub fn keeps_failing(self) -> bool {
        self.failed > 1
    }
}

/// The number of tasks sampled to check that a task list comes from the same Swarm as the other
/// lists.
const FIRST: usize = 20;

fn note_first(first: &mut Vec<(ServiceId, NodeId)>, task: &Task) {
    if let Some(node) = task.node.as_ref().filter(|_| first.len() < FIRST) {
        first.push((task.service.clone(), node.clone()));
    }
}

/// Streams a task list to the UI as deltas. `at` is the time of the request on the manager's clock.
///
/// Batches are buffered until `teller` resolves.
pub(in crate::session) async fn stream_list(
    mut tasks: TaskList,
    list: ListId,
    scope: Scope,
    at: Timestamp,
    teller: impl Future<Output = Option<Teller>>,
) -> Result<Streamed, EngineError> {
    tokio::pin!(teller);
    let mut told: Option<Teller> = None;
    let mut full: Vec<Vec<Delta>> = Vec::new();
    let mut prints: HashMap<ServiceId, u64> = match &scope {
        Scope::All => HashMap::new(),
        Scope::Services(ids) => ids.iter().map(|id| (id.clone(), 0)).collect(),
    };
    let mut batch = vec![Delta::TasksBegin(list, scope)];
    let (mut held, mut stopping, mut first) = (0, HashSet::new(), Vec::new());
    let mut listed = hashbrown::HashMap::<ServiceId, ListedTasks>::new();
    let result = loop {
        let piece = {
            let next = tasks.next();
            tokio::pin!(next);
            loop {
                tokio::select! {
                    biased;
                    found = &mut teller, if told.is_none() => {
                        let Some(found) = found else { return Ok(Streamed::default()) };
                        told = Some(found);
                    }
                    piece = &mut next => break piece,
                }
            }
        };
        match piece {
            Ok(Some(piece)) => {
                held += piece.len();
                for task in &piece {
                    // Sum the hashes so that the fingerprint does not depend on task order.
                    if let Some(print) = prints.get_mut(&task.service) {
                        *print = print.wrapping_add(PRINTS.hash_one((&task.id, task.version)));
                    }
                    listed.entry_ref(&task.service).or_default().add(task, at);
                    note_first(&mut first, task);
                    if let Some(node) = task.node.as_ref().filter(|_| task.is_stopping()) {
                        stopping.insert((task.service.clone(), node.clone()));
                    }
                }
                batch.push(Delta::Tasks(list, piece));
                if held > BATCH {
                    full.push(std::mem::take(&mut batch));
                    held = 0;
                }
                if let Some(teller) = &told {
                    for batch in full.drain(..) {
                        teller.tell(batch).await;
                    }
                }
            }
            Ok(None) => {
                batch.extend(ended(&tasks, list));
                let prints = prints.into_iter().collect();
                break Ok(Streamed { price: tasks.price(), prints, listed, stopping, first });
            }
            Err(error) => {
                batch.push(Delta::TasksAbort(list));
                break Err(error);
            }
        }
    };
    let teller = match told {
        Some(teller) => teller,
        None => match teller.await {
            Some(teller) => teller,
            None => return Ok(Streamed::default()),
        },
    };
    for batch in full.into_iter().chain([batch]) {
        teller.tell(batch).await;
    }
    result
}

/// Connects to an engine and probes it without fetching any lists.
///
/// # Errors
/// Returns an error if the engine is unreachable or is not a usable manager.
pub async fn greet(connector: Connector) -> Result<(Engine, Probe), EngineError> {
    let mut engine = Engine::new(connector);
    let probe = engine.probe_once(wall).await?;
    Ok((engine, probe))
}

/// Connects and loads the cluster state once, for `check` and `snapshot`.
///
/// # Errors
/// Returns an error if the connection fails or a required list can't be fetched.
pub async fn load_once(connector: Connector) -> Result<(Store, Probe, Timestamp), EngineError> {
    let (engine, probe) = greet(connector).await?;
    let (store, at) = load(&engine, &probe).await?;
    Ok((store, probe, at))
}

/// Loads the cluster state once from an engine that has already been probed.
///
/// # Errors
/// Returns an error if a required list can't be fetched.
pub async fn load(engine: &Engine, probe: &Probe) -> Result<(Store, Timestamp), EngineError> {
    let endpoint = engine.endpoint().to_string();
    caught(&endpoint, read(engine, probe)).await.and_then(|read| read)
}

/// Loads all lists. Networks, secrets and configs are fetched concurrently with the rest, and get
/// only a short grace period if they are slower.
async fn read(engine: &Engine, probe: &Probe) -> Result<(Store, Timestamp), EngineError> {
    let mut beside = ObjectLists::default();
    let (mut store, at) = {
        let others = beside.read(engine);
        let rest = read_lists(engine, probe);
        tokio::pin!(others, rest);
        let mut is_read = false;
        let read = loop {
            tokio::select! {
                biased;
                read = &mut rest => break read?,
                () = &mut others, if !is_read => is_read = true,
            }
        };
        if !is_read {
            let _ = tokio::time::timeout(OBJECTS, others).await;
        }
        read
    };
    let mut references = References::default();
    for delta in beside.deltas(&mut references) {
        store.apply(delta, at);
    }
    let missing = look_for(engine, &mut references, store.services());
    let missing = tokio::time::timeout(OBJECTS, missing).await.unwrap_or_default();
    for delta in missing {
        store.apply(delta, at);
    }
    Ok((store, at))
}

async fn read_lists(engine: &Engine, probe: &Probe) -> Result<(Store, Timestamp), EngineError> {
    let at = wall().shifted(probe.skew);
    let mut store = Store::default();
    store.apply(Delta::Cluster(probe.info.clone()), at);
    if let Some(why) = &probe.unread {
        store.apply(unread(Part::Info, why), at);
    }
    let nodes = match or_refused(engine.nodes()).await? {
        Ok((nodes, _)) => told_nodes(nodes),
        Err(why) => vec![unread(Part::Nodes, &why)],
    };
    let listed = Instant::now();
    let (services, _) = engine.services(&mut ServiceReader::default(), true).await?;
    for delta in nodes.into_iter().chain(told_services(services)) {
        store.apply(delta, at);
    }
    let list = ListId(1);
    store.apply(Delta::TasksBegin(list, Scope::All), at);
    let mut first = Vec::new();
    let reading = async {
        let mut tasks = engine.tasks_within(&Scope::All, SOME_TASKS).await?;
        while let Some(piece) = tasks.next().await? {
            piece.iter().for_each(|task| note_first(&mut first, task));
            store.apply(Delta::Tasks(list, piece), at);
        }
        for delta in ended(&tasks, list) {
            store.apply(delta, at);
        }
        Ok::<(), EngineError>(())
    };
    match reading.await {
        Ok(()) => {}
        Err(error) if error.costs_a_part() || error.is_timeout() => {
            store.apply(Delta::TasksAbort(list), at);
            store.apply(unread(Part::Tasks, &error.brief()), at);
        }
        Err(error) => return Err(error),
    }
    if is_mixed(&store, &first) {
        engine.is_one_swarm().await?;
    }
    // Check again to distinguish a manager that is down from one that was briefly slow.
    if store.nodes().any(Node::missed_a_message) {
        tokio::time::sleep_until((listed + MISSED).into()).await;
        if let Ok((nodes, _)) = engine.nodes().await {
            for delta in told_nodes(nodes) {
                store.apply(delta, at);
            }
        }
    }
    Ok((store, at))
}

/// Returns true if the lists appear to come from different Swarms.
///
/// That is the case if this manager is not in the node list, or if the tasks in `first` all belong
/// to unknown services or are all on unknown nodes.
fn is_mixed(store: &Store, first: &[(ServiceId, NodeId)]) -> bool {
    let manager = NodeId::from(&*store.info().manager_id);
    let is_elsewhere = !manager.as_str().is_empty() && store.node(&manager).is_none();
    let is_of_others = first.iter().all(|(service, _)| store.service(service).is_none())
        || first.iter().all(|(_, node)| store.node(node).is_none());
    store.nodes().len() > 0 && (is_elsewhere || !first.is_empty() && is_of_others)
}

/// Returns the deltas that finish a task list and report any entries that could not be decoded.
/// If no entry could be decoded, the list is aborted and the existing tasks stay unchanged.
pub(in crate::session) fn ended(tasks: &TaskList, list: ListId) -> Vec<Delta> {
    let (read, gaps) = (tasks.count(), tasks.gaps());
    match gap_words(read, gaps) {
        None => vec![Delta::TasksEnd(list)],
        Some(why) => vec![
            Delta::TasksGaps(list, why.into()),
            if read == 0 { Delta::TasksAbort(list) } else { Delta::TasksEnd(list) },
        ],
    }
}
