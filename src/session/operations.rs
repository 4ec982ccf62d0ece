//! Background requests on behalf of the UI: fetching documents for planning, applying plans, and
//! reading objects back after a write.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use skep_action::{
    execute::{self, Executor, Outcome, StepEvent},
    plan::{self, Approved, ApprovedStack, Plan, ReadBack, ServiceHistory, Step, Target},
};
use skep_cluster::{Delta, Service, ServiceId, Store};
use skep_engine::{Engine, EngineError};
use skep_state::{History, SpecHistory};
use tokio::sync::{mpsc, watch};

use crate::{
    access::{clock::wall_clock, panics::catch_panic},
    drift::SwarmSpecs,
    outbox::{EventSender, UiClosed},
    protocol::{Event, RawKind, Token},
};

/// Fetches the documents needed for a plan. If any read fails, the whole request fails, because a
/// plan for several marked objects must not silently omit one.
pub(super) fn fetch_documents(
    engine: &Engine,
    out: &EventSender,
    token: Token,
    targets: Vec<Target>,
) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let result = async {
            let mut documents = Vec::with_capacity(targets.len());
            for target in &targets {
                documents.push(execute::read(&engine, target).await?);
            }
            Ok(documents)
        };
        let result =
            catch_panic(&engine.endpoint().to_string(), result).await.and_then(|result| result);
        let _ = out.send(Event::Documents(token, result.map_err(|e| e.to_string()))).await;
    });
}

/// Time after which a write has either received a response or timed out.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The error shown for a rollback when spec history is disabled.
const SPEC_HISTORY_DISABLED: &str = "spec history is disabled: [history] specs is false in the \
    config file";

/// Fetches a service, and loads its earlier specs in the Swarm with the ID `swarm`.
///
/// # Errors
/// Fails if the service can't be read. Unreadable specs only make the history incomplete.
pub async fn read_history(
    engine: &Engine,
    service: ServiceId,
    spec_store: SpecHistory,
    swarm: String,
) -> Result<ServiceHistory, EngineError> {
    let target = Target::Service(service.clone());
    let stored = tokio::task::spawn_blocking(move || {
        if spec_store.is_enabled() {
            spec_store.load(&swarm, &service).map_err(|error| error.to_string())
        } else {
            Err(SPEC_HISTORY_DISABLED.into())
        }
    });
    let document = execute::read(engine, &target).await?;

    let stored = stored.await.map_err(|error| error.to_string()).and_then(|stored| stored);
    let incomplete_reason = stored.as_ref().err().cloned();
    let mut versions = stored.unwrap_or_default();
    versions.reverse();
    Ok(ServiceHistory { document, versions, incomplete_reason })
}

/// Reports the result of [`read_history`] as an event.
pub(super) fn versions(
    engine: &Engine,
    out: &EventSender,
    token: Token,
    service: ServiceId,
    (spec_store, swarm): (SpecHistory, String),
) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let history = read_history(&engine, service, spec_store, swarm);
        let history = catch_panic(&engine.endpoint().to_string(), history).await;
        let past = history.and_then(|read| read).map(Box::new).map_err(|error| error.to_string());
        let _ = out.send(Event::Versions(token, past)).await;
    });
}

/// Reports the past deploys to which the stacks of these services can be rolled back.
pub(super) fn past_deploys(
    out: &EventSender,
    token: Token,
    services: Vec<Arc<Service>>,
    (spec_store, swarm): (SpecHistory, String),
) {
    let out = out.clone();
    tokio::spawn(async move {
        let result = tokio::task::spawn_blocking(move || {
            if !spec_store.is_enabled() {
                return Err(SPEC_HISTORY_DISABLED.to_owned());
            }
            let mut store = Store::default();
            store.apply(Delta::Services(services), wall_clock());
            let mut specs = SwarmSpecs::new(&spec_store, &swarm, &store);
            let stacks = store.relations().stacks().iter();
            Ok(stacks.flat_map(|stack| plan::past_deploys(&store, stack, &mut specs)).collect())
        });
        let result = result.await.map_err(|error| error.to_string()).and_then(|result| result);
        let _ = out.send(Event::PastDeploys(token, result)).await;
    });
}

/// Reads each object back. A failure to read one object does not affect the others.
pub(super) fn read_back(engine: &Engine, out: &EventSender, token: Token, targets: Vec<Target>) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let endpoint = engine.endpoint().to_string();
        let mut results = Vec::with_capacity(targets.len());
        for target in targets {
            let found = catch_panic(&endpoint, execute::find(&engine, &target)).await;
            let found = found.unwrap_or_else(|error| ReadBack::Unreadable(error.to_string()));
            results.push((target, found));
        }
        let _ = out.send(Event::ReadBack(token, results)).await;
    });
}

/// Fetches one raw document for display.
pub(super) fn fetch_raw_document(
    engine: &Engine,
    out: &EventSender,
    token: Token,
    kind: RawKind,
    id: String,
) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let result = engine.inspect_raw(kind.path(), &id);
        let result =
            catch_panic(&engine.endpoint().to_string(), result).await.and_then(|result| result);
        let result = result.map_err(|e| e.to_string());
        let value = result.and_then(|b| serde_json::from_slice(&b).map_err(|e| e.to_string()));
        let _ = out.send(Event::Raw(token, value.map(Box::new))).await;
    });
}

/// Applies plans for the lifetime of one connection. Only sessions with a write grant have one.
pub(super) struct PlanRunner {
    executor: Arc<Executor>,
    out: EventSender,
    /// Dropped when the connection is lost, which cancels the wait for outstanding responses.
    connection: watch::Sender<()>,
    /// Cloned by each plan in progress, so the reference count shows whether any is running.
    in_progress: Arc<()>,
}

impl PlanRunner {
    pub fn new(executor: Executor, out: &EventSender) -> Self {
        let executor = Arc::new(executor);
        let connection = watch::channel(()).0;
        Self { executor, out: out.clone(), connection, in_progress: Arc::default() }
    }

    /// Returns true if a plan is being applied.
    pub fn is_busy(&self) -> bool {
        Arc::strong_count(&self.in_progress) > 1
    }

    /// Applies an approved plan and reports the outcome of each step.
    pub fn apply(&self, approved: Approved<Plan>) {
        let executor = Arc::clone(&self.executor);
        let steps = approved.plan().steps.clone();
        self.spawn_and_report(steps, |disconnected, on_event| async move {
            executor.apply(&approved, disconnected, on_event).await;
        });
    }

    /// Applies an approved deploy and reports the outcome of each step.
    pub fn deploy(&self, approved: ApprovedStack) {
        let executor = Arc::clone(&self.executor);
        let steps = approved.steps();
        self.spawn_and_report(steps, |disconnected, on_event| async move {
            executor.deploy(&approved, disconnected, on_event).await;
        });
    }

    /// Determines and reports the outcome of writes that were pending when an earlier
    /// skep process exited.
    pub fn resolve_pending_writes(&self, history: History, swarm: String) {
        let executor = Arc::clone(&self.executor);
        let out = self.out.clone();
        tokio::spawn(async move {
            let started_at = wall_clock();
            let load_pending = async || {
                let history = history.clone();
                let swarm = swarm.clone();
                let user = executor.user().to_owned();
                let load_pending = move || history.unresolved_writes(&swarm, &user, wall_clock());
                tokio::task::spawn_blocking(load_pending).await.unwrap_or_default()
            };
            let mut pending = load_pending().await;
            // Another skep process of the same user may still be waiting for the response.
            if pending.iter().any(|(at, _)| at.age(wall_clock()) < WRITE_TIMEOUT) {
                tokio::time::sleep(WRITE_TIMEOUT).await;
                pending = load_pending().await;
            }
            // Skip this process's own writes, which the UI already tracks.
            pending.retain(|(at, _)| *at < started_at);
            let pending: Vec<_> = pending.into_iter().map(|(_, line)| line).collect();
            let messages = executor.resolve_interrupted_writes(&pending).await;
            if !messages.is_empty() {
                let _ = out.send(Event::InterruptedWrites(messages)).await;
            }
        });
    }

    /// Runs `work` and reports each outcome as soon as its step finishes. A plan can contain many
    /// writes, and each may take 30 s.
    fn spawn_and_report<F>(
        &self,
        steps: Vec<Step>,
        work: impl FnOnce(Disconnected, StepCallback) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let out = self.out.clone();
        let mut connection = self.connection.subscribe();
        let endpoint = self.executor.endpoint();
        let in_progress = Arc::clone(&self.in_progress);
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let finished = Arc::new(AtomicUsize::new(0));
        let finished_count = Arc::clone(&finished);
        let step_sender = sender.clone();
        // Nothing is sent on this channel. It only closes when the connection is lost.
        let disconnected = Box::pin(async move { while connection.changed().await.is_ok() {} });
        let work = work(
            disconnected,
            Box::new(move |step, step_event| {
                let is_end = matches!(step_event, StepEvent::Finished(_));
                finished_count.fetch_add(usize::from(is_end), Ordering::Relaxed);
                let _ = step_sender.send((step.target.clone(), step_event));
            }),
        );
        let work = async move {
            let Err(error) = catch_panic(&endpoint, work).await else { return };
            // The current step may have been sent. The later steps were not.
            let mut outcome = Outcome::Unknown(error.to_string());
            for step in &steps[finished.load(Ordering::Relaxed)..] {
                let _ = sender.send((step.target.clone(), StepEvent::Finished(outcome)));
                outcome = Outcome::Rejected(format!("nothing was sent: {error}"));
            }
        };
        tokio::spawn(async move {
            let forward = async {
                while let Some((target, step_event)) = receiver.recv().await {
                    let event = match step_event {
                        StepEvent::AuditFailed(reason) => Event::AuditFailed(target, reason),
                        StepEvent::Finished(outcome) => Event::Outcome(target, Box::new(outcome)),
                    };
                    let _ = out.send(event).await;
                }
            };
            tokio::join!(work, forward);
            drop(in_progress);
        });
    }
}

/// A future that resolves when the connection is lost.
type Disconnected = Pin<Box<dyn Future<Output = ()> + Send>>;
/// A callback that receives the events of each step.
type StepCallback = Box<dyn FnMut(&Step, StepEvent) + Send>;

/// Reports every step of a plan as rejected without sending anything.
pub(super) async fn reject_steps(
    out: &EventSender,
    steps: &[Step],
    reason: &str,
) -> Result<(), UiClosed> {
    for step in steps {
        let outcome = Outcome::Rejected(format!("nothing was sent: {reason}"));
        out.send(Event::Outcome(step.target.clone(), Box::new(outcome))).await?;
    }
    Ok(())
}
