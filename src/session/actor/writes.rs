//! Applies approved plans in the background, one at a time.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use skep_action::{
    audit::Audit,
    execute::{Executor, Outcome, StepEvent},
    follow::ResolvedOutcome,
    plan::{Approved, ApprovedStack, Plan, Step},
};
use skep_state::{History, HistoryWriter, Record};
use tokio::sync::{mpsc, watch};

use crate::{
    access::{clock::wall_clock, panics::catch_panic},
    protocol::{Event, outbox::EventSender},
};

/// Applies plans for the lifetime of one connection. Only sessions with a write grant have one.
pub(crate) struct PlanWriter {
    executor: Arc<Executor>,
    out: EventSender,
    /// Dropped when the connection is lost, which cancels the wait for outstanding responses.
    connection: watch::Sender<()>,
    /// Cloned by each plan in progress, so the reference count shows whether any is running.
    in_progress: Arc<()>,
}

impl PlanWriter {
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
        let started_at = wall_clock();
        tokio::spawn(async move {
            let load_pending = async || {
                let history = history.clone();
                let swarm = swarm.clone();
                let user = executor.user().to_owned();
                let load_pending = move || history.unresolved_writes(&swarm, &user, wall_clock());
                let mut pending =
                    tokio::task::spawn_blocking(load_pending).await.unwrap_or_default();
                // Skip this process's own writes, which its runner already tracks.
                pending.retain(|(at, _)| *at < started_at);
                pending
            };
            let mut pending = load_pending().await;
            // Another skep process of the same user may still be waiting for the response.
            if pending.iter().any(|(at, _)| at.age(wall_clock()) < WRITE_TIMEOUT) {
                tokio::time::sleep(WRITE_TIMEOUT).await;
                pending = load_pending().await;
            }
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

/// Adds the resolved outcome of a write to the audit log, and stores its spec and author.
pub(crate) fn record_resolved_outcome(
    outcome: ResolvedOutcome,
    audit: Audit,
    history: &HistoryWriter,
    swarm: String,
    out: &EventSender,
) {
    let author = (audit.user(), outcome.step.change.history_name());
    if let Some(spec) = outcome.written.as_ref().and_then(|read| read.to_write_record(author)) {
        history.enqueue(&swarm, Record::Specs(vec![spec]), wall_clock());
    }

    let out = out.clone();
    // A command waits for the history's last sender, and so for this record.
    let history = history.clone();
    tokio::spawn(async move {
        let target = outcome.step.target.clone();
        let append = move || {
            let ResolvedOutcome { step, result, detail, .. } = &outcome;
            audit.record(&swarm, step, *result, detail)
        };
        if let Ok(Err(reason)) = tokio::task::spawn_blocking(append).await {
            let _ = out.send(Event::AuditFailed(target, reason.to_string())).await;
        }
        drop(history);
    });
}

/// Reports every step of a plan as rejected without sending anything.
pub(super) fn reject_steps(out: &EventSender, steps: Vec<Step>, reason: &str) {
    let outcome = Outcome::Rejected(format!("nothing was sent: {reason}"));
    let out = out.clone();
    tokio::spawn(async move {
        for step in steps {
            let _ = out.send(Event::Outcome(step.target, Box::new(outcome.clone()))).await;
        }
    });
}

/// Time after which a write has either received a response or timed out.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// A future that resolves when the connection is lost.
pub(crate) type Disconnected = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A callback that receives the events of each step.
pub(crate) type StepCallback = Box<dyn FnMut(&Step, StepEvent) + Send>;
