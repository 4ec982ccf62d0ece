//! Fetches cluster lists, either streamed in batches to the UI or all at once for CLI commands.

use std::{
    collections::{HashMap, HashSet},
    hash::BuildHasher,
    sync::LazyLock,
    time::{Duration, Instant},
};

use hashbrown::DefaultHashBuilder;

use crate::session::{
    clock::wall_clock,
    jobs::catch_panic,
    outbox::EventSender,
    protocol::{Event, Generation},
    watch::objects::{ObjectLists, resolve_references},
    watch::references::References,
    watch::refusals::{catch_rejection, describe_gaps, node_deltas, service_deltas, unavailable},
};
use crate::{
    cluster::{
        Delta, ListId, ListScope, Node, NodeId, ServiceId, StatePart, Store, Task, TaskState,
        Timestamp,
    },
    connect::Connector,
    engine::{
        Engine, EngineError, FILTERED_TASKS_TIMEOUT, Probe, ResponseCost, ServiceReader, TaskList,
    },
};

/// The number of tasks per message. Small batches let the UI handle key presses in between.
const TASK_BATCH_SIZE: usize = 500;

/// How long to wait for networks, secrets and configs after everything else has loaded.
const OBJECT_LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait before rechecking an unreachable manager. Managers exchange several Raft
/// messages in this time.
const UNREACHABLE_RECHECK_DELAY: Duration = Duration::from_secs(3);

/// The hasher for task list fingerprints, which are only comparable within this process.
static FINGERPRINT_HASHER: LazyLock<DefaultHashBuilder> =
    LazyLock::new(DefaultHashBuilder::default);

/// Sends deltas to the UI, tagged with the generation of the connection that produced them.
#[derive(Clone)]
pub(in crate::session) struct DeltaSender {
    pub out: EventSender,
    pub generation: Generation,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
}

impl DeltaSender {
    /// Sends deltas to the UI, timestamped with the manager's clock.
    pub async fn send(&self, deltas: Vec<Delta>) {
        let at = wall_clock().add_nanos(self.skew);
        // A closed channel means that skep is exiting, which the actor detects on its own.
        let _ = self.out.send(Event::Update(self.generation, deltas, at)).await;
    }
}

/// A summary of a task list that was read to the end.
#[derive(Default)]
pub(in crate::session) struct TaskListSummary {
    pub cost: ResponseCost,
    /// A fingerprint of the tasks of each requested service, used to detect changes.
    pub fingerprints: Vec<(ServiceId, u64)>,
    /// The task counts of each service that has tasks.
    pub counts: hashbrown::HashMap<ServiceId, ServiceTaskCounts>,
    /// The service and node of each task that is still shutting down.
    pub stopping: HashSet<(ServiceId, NodeId)>,
    /// The service and node of the first few assigned tasks.
    pub sample: Vec<(ServiceId, NodeId)>,
}

/// Task counts for one service, taken from a task list.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::session) struct ServiceTaskCounts {
    /// Running tasks, counted by state alone to match the engine's count.
    pub running: u64,
    /// Tasks that failed within [`RECENT_FAILURE_WINDOW`].
    pub failed: u64,
    /// Tasks that should be running and made progress toward that within [`RECENT_PROGRESS_WINDOW`].
    pub starting: u64,
    /// Tasks that completed successfully, at any time.
    pub completed: u64,
}

const RECENT_FAILURE_WINDOW: Duration = Duration::from_secs(120);
const RECENT_PROGRESS_WINDOW: Duration = Duration::from_secs(15);

impl ServiceTaskCounts {
    fn add(&mut self, task: &Task, now: Timestamp) {
        let within = |limit| task.since.is_some_and(|at| at.age(now) < limit);
        self.running += u64::from(task.state == TaskState::Running);
        self.failed += u64::from(task.failed() && within(RECENT_FAILURE_WINDOW));
        self.starting += u64::from(task.is_starting() && within(RECENT_PROGRESS_WINDOW));
        self.completed += u64::from(task.state == TaskState::Complete);
    }

    /// Returns true if a task is starting, other than as part of a crash loop or recurring job.
    pub fn has_fresh_start(self) -> bool {
        self.starting > 0 && self.completed == 0 && !self.is_crash_looping()
    }

    /// Returns true if the service appears to be crash-looping, even if all replicas are running.
    pub fn is_crash_looping(self) -> bool {
        self.failed > 1
    }
}

/// The number of tasks sampled to check that a task list comes from the same Swarm as the other
/// lists.
const TASK_SAMPLE_SIZE: usize = 20;

fn add_to_sample(sample: &mut Vec<(ServiceId, NodeId)>, task: &Task) {
    if let Some(node) = task.node.as_ref().filter(|_| sample.len() < TASK_SAMPLE_SIZE) {
        sample.push((task.service.clone(), node.clone()));
    }
}

/// Streams a task list to the UI as deltas. `at` is the time of the request on the manager's clock.
///
/// Batches are buffered until `sender` resolves.
pub(in crate::session) async fn stream_list(
    mut tasks: TaskList,
    list: ListId,
    scope: ListScope,
    at: Timestamp,
    sender: impl Future<Output = Option<DeltaSender>>,
) -> Result<TaskListSummary, EngineError> {
    tokio::pin!(sender);
    let mut resolved_sender: Option<DeltaSender> = None;
    let mut full_batches: Vec<Vec<Delta>> = Vec::new();
    let mut fingerprints: HashMap<ServiceId, u64> = match &scope {
        ListScope::All => HashMap::new(),
        ListScope::Services(ids) => ids.iter().map(|id| (id.clone(), 0)).collect(),
    };
    let mut batch = vec![Delta::TasksBegin(list, scope)];
    let (mut batch_len, mut stopping, mut sample) = (0, HashSet::new(), Vec::new());
    let mut counts = hashbrown::HashMap::<ServiceId, ServiceTaskCounts>::new();
    let result = loop {
        let chunk = {
            let next = tasks.next();
            tokio::pin!(next);
            loop {
                tokio::select! {
                    biased;
                    resolved = &mut sender, if resolved_sender.is_none() => {
                        let Some(resolved) = resolved else { return Ok(TaskListSummary::default()) };
                        resolved_sender = Some(resolved);
                    }
                    chunk = &mut next => break chunk,
                }
            }
        };
        match chunk {
            Ok(Some(chunk)) => {
                batch_len += chunk.len();
                for task in &chunk {
                    // Sum the hashes so that the fingerprint does not depend on task order.
                    if let Some(fingerprint) = fingerprints.get_mut(&task.service) {
                        *fingerprint = fingerprint
                            .wrapping_add(FINGERPRINT_HASHER.hash_one((&task.id, task.version)));
                    }
                    counts.entry_ref(&task.service).or_default().add(task, at);
                    add_to_sample(&mut sample, task);
                    if let Some(node) = task.node.as_ref().filter(|_| task.is_stopping()) {
                        stopping.insert((task.service.clone(), node.clone()));
                    }
                }
                batch.push(Delta::Tasks(list, chunk));
                if batch_len > TASK_BATCH_SIZE {
                    full_batches.push(std::mem::take(&mut batch));
                    batch_len = 0;
                }
                if let Some(sender) = &resolved_sender {
                    for batch in full_batches.drain(..) {
                        sender.send(batch).await;
                    }
                }
            }
            Ok(None) => {
                batch.extend(task_list_end_deltas(&tasks, list));
                let fingerprints = fingerprints.into_iter().collect();
                break Ok(TaskListSummary {
                    cost: tasks.cost(),
                    fingerprints,
                    counts,
                    stopping,
                    sample,
                });
            }
            Err(error) => {
                batch.push(Delta::TasksAbort(list));
                break Err(error);
            }
        }
    };
    let sender = match resolved_sender {
        Some(sender) => sender,
        None => match sender.await {
            Some(sender) => sender,
            None => return Ok(TaskListSummary::default()),
        },
    };
    for batch in full_batches.into_iter().chain([batch]) {
        sender.send(batch).await;
    }
    result
}

/// Connects to an engine and probes it without fetching any lists.
///
/// # Errors
/// Returns an error if the engine is unreachable or is not a usable manager.
pub async fn connect_and_probe(connector: Connector) -> Result<(Engine, Probe), EngineError> {
    let mut engine = Engine::new(connector);
    let probe = engine.probe_once(wall_clock).await?;
    Ok((engine, probe))
}

/// Connects and loads the cluster state once, for `check` and `snapshot`.
///
/// # Errors
/// Returns an error if the connection fails or a required list can't be fetched.
pub async fn load_once(connector: Connector) -> Result<(Store, Probe, Timestamp), EngineError> {
    let (engine, probe) = connect_and_probe(connector).await?;
    let (store, at) = load(&engine, &probe).await?;
    Ok((store, probe, at))
}

/// Loads the cluster state once from an engine that has already been probed.
///
/// # Errors
/// Returns an error if a required list can't be fetched.
pub async fn load(engine: &Engine, probe: &Probe) -> Result<(Store, Timestamp), EngineError> {
    let endpoint = engine.endpoint().to_string();
    catch_panic(&endpoint, read(engine, probe)).await.and_then(|read| read)
}

/// Loads all lists. Networks, secrets and configs are fetched concurrently with the rest, and get
/// only a short grace period if they are slower.
async fn read(engine: &Engine, probe: &Probe) -> Result<(Store, Timestamp), EngineError> {
    let mut object_lists = ObjectLists::default();
    let (mut store, at) = {
        let fetch_objects = object_lists.read(engine);
        let fetch_main_lists = read_lists(engine, probe);
        tokio::pin!(fetch_objects, fetch_main_lists);
        let mut objects_done = false;
        let read = loop {
            tokio::select! {
                biased;
                read = &mut fetch_main_lists => break read?,
                () = &mut fetch_objects, if !objects_done => objects_done = true,
            }
        };
        if !objects_done {
            let _ = tokio::time::timeout(OBJECT_LIST_TIMEOUT, fetch_objects).await;
        }
        read
    };
    let mut references = References::default();
    for delta in object_lists.deltas(&mut references) {
        store.apply(delta, at);
    }
    let missing = resolve_references(engine, &mut references, store.services());
    let missing = tokio::time::timeout(OBJECT_LIST_TIMEOUT, missing).await.unwrap_or_default();
    for delta in missing {
        store.apply(delta, at);
    }
    Ok((store, at))
}

async fn read_lists(engine: &Engine, probe: &Probe) -> Result<(Store, Timestamp), EngineError> {
    let at = wall_clock().add_nanos(probe.skew);
    let mut store = Store::default();
    store.apply(Delta::Cluster(probe.info.clone()), at);
    if let Some(reason) = &probe.info_error {
        store.apply(unavailable(StatePart::Info, reason), at);
    }
    let nodes = match catch_rejection(engine.nodes()).await? {
        Ok((nodes, _)) => node_deltas(nodes),
        Err(reason) => vec![unavailable(StatePart::Nodes, &reason)],
    };
    let nodes_fetched_at = Instant::now();
    let (services, _) = engine.services(&mut ServiceReader::default(), true).await?;
    for delta in nodes.into_iter().chain(service_deltas(services)) {
        store.apply(delta, at);
    }
    let list = ListId(1);
    store.apply(Delta::TasksBegin(list, ListScope::All), at);
    let mut sample = Vec::new();
    let fetch_tasks = async {
        let mut tasks = engine.tasks_within(&ListScope::All, FILTERED_TASKS_TIMEOUT).await?;
        while let Some(chunk) = tasks.next().await? {
            chunk.iter().for_each(|task| add_to_sample(&mut sample, task));
            store.apply(Delta::Tasks(list, chunk), at);
        }
        for delta in task_list_end_deltas(&tasks, list) {
            store.apply(delta, at);
        }
        Ok::<(), EngineError>(())
    };
    match fetch_tasks.await {
        Ok(()) => {}
        Err(error) if error.affects_one_list() || error.is_timeout() => {
            store.apply(Delta::TasksAbort(list), at);
            store.apply(unavailable(StatePart::Tasks, &error.brief()), at);
        }
        Err(error) => return Err(error),
    }
    if mixes_swarms(&store, &sample) {
        engine.ensure_single_swarm().await?;
    }
    // Check again to distinguish a manager that is down from one that was briefly slow.
    if store.nodes().any(Node::is_up_but_unreachable) {
        tokio::time::sleep_until((nodes_fetched_at + UNREACHABLE_RECHECK_DELAY).into()).await;
        if let Ok((nodes, _)) = engine.nodes().await {
            for delta in node_deltas(nodes) {
                store.apply(delta, at);
            }
        }
    }
    Ok((store, at))
}

/// Returns true if the lists appear to come from different Swarms.
///
/// That is the case if this manager is not in the node list, or if the tasks in `sample` all belong
/// to unknown services or are all on unknown nodes.
fn mixes_swarms(store: &Store, sample: &[(ServiceId, NodeId)]) -> bool {
    let manager = NodeId::from(&*store.info().manager_id);
    let is_manager_missing = !manager.as_str().is_empty() && store.node(&manager).is_none();
    let are_tasks_foreign = sample.iter().all(|(service, _)| store.service(service).is_none())
        || sample.iter().all(|(_, node)| store.node(node).is_none());
    store.nodes().len() > 0 && (is_manager_missing || !sample.is_empty() && are_tasks_foreign)
}

/// Returns the deltas that finish a task list and report any entries that could not be decoded.
/// If no entry could be decoded, the list is aborted and the existing tasks stay unchanged.
pub(in crate::session) fn task_list_end_deltas(tasks: &TaskList, list: ListId) -> Vec<Delta> {
    let (decoded, gaps) = (tasks.count(), tasks.decode_errors());
    match describe_gaps(decoded, gaps) {
        None => vec![Delta::TasksEnd(list)],
        Some(reason) => vec![
            Delta::TasksIncomplete(list, reason.into()),
            if decoded == 0 { Delta::TasksAbort(list) } else { Delta::TasksEnd(list) },
        ],
    }
}
