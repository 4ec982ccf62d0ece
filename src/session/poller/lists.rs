//! Streams task lists to the UI in batches, and summarizes them for the polling logic.

use std::{
    collections::{HashMap, HashSet},
    hash::BuildHasher,
    sync::LazyLock,
    time::Duration,
};

use hashbrown::DefaultHashBuilder;
use skep_cluster::{
    Delta, ListId, ListScope, NodeId, ServiceId, Task, TaskId, TaskState, Timestamp,
};
use skep_engine::{EngineError, ResponseCost, TaskList};

use crate::{
    access::clock::wall_clock,
    poller::refusals::describe_gaps,
    protocol::{Event, Generation, outbox::EventSender},
};

/// The number of tasks per message. Small batches let the UI handle key presses in between.
const TASK_BATCH_SIZE: usize = 500;

/// The hasher for task list fingerprints, which are only comparable within this process.
static FINGERPRINT_HASHER: LazyLock<DefaultHashBuilder> =
    LazyLock::new(DefaultHashBuilder::default);

/// Sends deltas to the UI, tagged with the generation of the connection that produced them.
#[derive(Clone)]
pub(crate) struct DeltaSender {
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
pub(crate) struct TaskListSummary {
    pub cost: ResponseCost,
    /// A fingerprint of the tasks of each requested service, used to detect changes.
    pub fingerprints: Vec<(ServiceId, u64)>,
    /// The task counts of each service that has tasks.
    pub counts: hashbrown::HashMap<ServiceId, ServiceTaskCounts>,
    /// The service and node of each task that is still shutting down.
    pub stopping: HashSet<(ServiceId, NodeId)>,
    /// The tasks that are starting or running. Empty for a sweep.
    pub started: HashSet<TaskId>,
    /// The service and node of the first few assigned tasks.
    pub sample: Vec<(ServiceId, NodeId)>,
}

/// Task counts for one service, taken from a task list.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ServiceTaskCounts {
    /// Running tasks, counted by state alone to match the engine's count.
    pub running: u64,
    /// Tasks that failed within [`RECENT_FAILURE_WINDOW`].
    pub failed: u64,
    /// Tasks that should be running and made progress toward
    /// that within [`RECENT_PROGRESS_WINDOW`].
    pub starting: u64,
    /// Tasks that completed successfully, at any time.
    pub completed: u64,
}

pub(super) const RECENT_FAILURE_WINDOW: Duration = Duration::from_secs(120);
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

/// The number of tasks sampled to check that a task list comes from the same Swarm as
/// the other lists.
const TASK_SAMPLE_SIZE: usize = 20;

pub(crate) fn add_to_sample(sample: &mut Vec<(ServiceId, NodeId)>, task: &Task) {
    if let Some(node) = task.node.as_ref().filter(|_| sample.len() < TASK_SAMPLE_SIZE) {
        sample.push((task.service.clone(), node.clone()));
    }
}

/// Streams a task list to the UI as deltas. `at` is the time of the request on the manager's clock.
///
/// Batches are buffered until `sender` resolves.
pub(crate) async fn stream_list(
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
        ListScope::All | ListScope::Nodes(_) => HashMap::new(),
        ListScope::Services(ids) => ids.iter().map(|id| (id.clone(), 0)).collect(),
    };
    let mut batch = vec![Delta::TasksBegin(list, scope)];
    let mut batch_len = 0;
    let mut stopping = HashSet::new();
    let mut sample = Vec::new();
    let mut started = HashSet::new();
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
                for task in &chunk {
                    // Sum the hashes so that the fingerprint does not depend on task order.
                    if let Some(fingerprint) = fingerprints.get_mut(&task.service) {
                        *fingerprint = fingerprint
                            .wrapping_add(FINGERPRINT_HASHER.hash_one((&task.id, task.version)));
                        if matches!(task.state, TaskState::Starting | TaskState::Running) {
                            started.insert(task.id.clone());
                        }
                    }
                    counts.entry_ref(&task.service).or_default().add(task, at);
                    add_to_sample(&mut sample, task);
                    if let Some(node) = task.node.as_ref().filter(|_| task.is_stopping()) {
                        stopping.insert((task.service.clone(), node.clone()));
                    }
                }
                // A fast connection delivers chunks that are larger than a batch.
                let mut rest = chunk.into_iter();
                while rest.len() > 0 {
                    let part = Vec::from_iter(rest.by_ref().take(TASK_BATCH_SIZE - batch_len));
                    batch_len += part.len();
                    batch.push(Delta::Tasks(list, part));
                    if batch_len == TASK_BATCH_SIZE {
                        full_batches.push(std::mem::take(&mut batch));
                        batch_len = 0;
                    }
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
                    started,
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

/// Returns the deltas that finish a task list and report any entries that could not be decoded.
/// If no entry could be decoded, the list is aborted and the existing tasks stay unchanged.
pub(crate) fn task_list_end_deltas(tasks: &TaskList, list: ListId) -> Vec<Delta> {
    let decoded = tasks.count();
    let gaps = tasks.decode_errors();
    match describe_gaps(decoded, gaps) {
        None => vec![Delta::TasksEnd(list)],
        Some(reason) => vec![
            Delta::TasksIncomplete(list, reason.into()),
            if decoded == 0 { Delta::TasksAbort(list) } else { Delta::TasksEnd(list) },
        ],
    }
}
