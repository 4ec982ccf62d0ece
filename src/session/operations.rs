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

use tokio::sync::{mpsc, watch};

use crate::session::{
    clock::wall,
    drift::SwarmSpecs,
    jobs::caught,
    outbox::{Gone, Out},
    protocol::{Event, RawKind, Token},
};
use crate::{
    action::{
        execute::{self, Executor, Outcome, StepEvent},
        plan::{self, Approved, ApprovedStack, PastSpecs, ReadObject, Step, Target},
    },
    cluster::{Delta, Service, ServiceId, Store},
    engine::Engine,
    keep::{History, Versions},
};

/// Fetches the documents needed for a plan. If any read fails, the whole request fails, because a
/// plan for several marked objects must not silently omit one.
pub(super) fn read(engine: &Engine, out: &Out, token: Token, targets: Vec<Target>) {
    let (engine, out) = (engine.clone(), out.clone());
    tokio::spawn(async move {
        let read = async {
            let mut documents = Vec::with_capacity(targets.len());
            for target in &targets {
                documents.push(execute::read(&engine, target).await?);
            }
            Ok(documents)
        };
        let read = caught(&engine.endpoint().to_string(), read).await.and_then(|read| read);
        let _ = out.send(Event::Documents(token, read.map_err(|e| e.to_string()))).await;
    });
}

/// Time after which a write has either received a response or timed out.
const ANSWERED: Duration = Duration::from_secs(30);

/// The error shown for a rollback when spec history is disabled.
const NOT_KEPT: &str = "spec history is disabled: [history] specs is false in the config file";

/// Fetches a service and loads its earlier specs.
pub(super) fn versions(
    engine: &Engine,
    out: &Out,
    token: Token,
    service: ServiceId,
    (kept, swarm): (Versions, String),
) {
    let (engine, out) = (engine.clone(), out.clone());
    tokio::spawn(async move {
        let target = Target::Service(service.clone());
        let read = tokio::task::spawn_blocking(move || match kept.is_on() {
            true => kept.of(&swarm, &service).map_err(|error| error.to_string()),
            false => Err(NOT_KEPT.into()),
        });
        let document = execute::read(&engine, &target);
        let document = caught(&engine.endpoint().to_string(), document).await;
        let past = document.and_then(|read| read).map_err(|error| error.to_string());
        let read = read.await.map_err(|error| error.to_string()).and_then(|read| read);
        let past = past.map(|document| {
            let (mut versions, missing) = match read {
                Ok(versions) => (versions, None),
                Err(why) => (Vec::new(), Some(why)),
            };
            versions.reverse();
            Box::new(PastSpecs { document, versions, missing })
        });
        let _ = out.send(Event::Versions(token, past)).await;
    });
}

/// Reports the past deploys to which the stacks of these services can be rolled back.
pub(super) fn past_deploys(
    out: &Out,
    token: Token,
    services: Vec<Arc<Service>>,
    (kept, swarm): (Versions, String),
) {
    let out = out.clone();
    tokio::spawn(async move {
        let read = tokio::task::spawn_blocking(move || {
            if !kept.is_on() {
                return Err(NOT_KEPT.to_owned());
            }
            let mut store = Store::default();
            store.apply(Delta::Services(services), wall());
            let mut specs = SwarmSpecs { versions: &kept, swarm: &swarm, store: &store };
            let stacks = store.relations().stacks().iter();
            Ok(stacks.flat_map(|stack| plan::past_deploys(&store, stack, &mut specs)).collect())
        });
        let read = read.await.map_err(|error| error.to_string()).and_then(|read| read);
        let _ = out.send(Event::PastDeploys(token, read)).await;
    });
}

/// Reads each object back. A failure to read one object does not affect the others.
pub(super) fn find(engine: &Engine, out: &Out, token: Token, targets: Vec<Target>) {
    let (engine, out) = (engine.clone(), out.clone());
    tokio::spawn(async move {
        let endpoint = engine.endpoint().to_string();
        let mut all = Vec::with_capacity(targets.len());
        for target in targets {
            let found = caught(&endpoint, execute::find(&engine, &target)).await;
            let found = found.unwrap_or_else(|fault| ReadObject::Unreadable(fault.to_string()));
            all.push((target, found));
        }
        let _ = out.send(Event::ReadBack(token, all)).await;
    });
}

/// Fetches one raw document for display.
pub(super) fn raw(engine: &Engine, out: &Out, token: Token, kind: RawKind, id: String) {
    let (engine, out) = (engine.clone(), out.clone());
    tokio::spawn(async move {
        let read = engine.document(kind.path(), &id);
        let read = caught(&engine.endpoint().to_string(), read).await.and_then(|read| read);
        let read = read.map_err(|e| e.to_string());
        let value = read.and_then(|b| serde_json::from_slice(&b).map_err(|e| e.to_string()));
        let _ = out.send(Event::Raw(token, value.map(Box::new))).await;
    });
}

/// Applies plans for the lifetime of one connection. Only sessions with a write grant have one.
pub(super) struct Writes {
    executor: Arc<Executor>,
    out: Out,
    /// Dropped when the connection is lost, which cancels the wait for outstanding responses.
    link: watch::Sender<()>,
    /// Cloned by each plan in progress, so the reference count shows whether any is running.
    under_way: Arc<()>,
}

impl Writes {
    pub fn new(executor: Executor, out: &Out) -> Self {
        let (executor, link) = (Arc::new(executor), watch::channel(()).0);
        Self { executor, out: out.clone(), link, under_way: Arc::default() }
    }

    /// Returns true if a plan is being applied.
    pub fn is_busy(&self) -> bool {
        Arc::strong_count(&self.under_way) > 1
    }

    /// Applies an approved plan and reports the outcome of each step.
    pub fn carry_out(&self, approved: Approved) {
        let executor = Arc::clone(&self.executor);
        let steps = approved.plan().steps.clone();
        self.report(steps, |over, tell| async move {
            executor.carry_out(&approved, over, tell).await;
        });
    }

    /// Applies an approved deploy and reports the outcome of each step.
    pub fn deploy(&self, approved: ApprovedStack) {
        let executor = Arc::clone(&self.executor);
        let steps = approved.plan().steps();
        self.report(steps, |over, tell| async move {
            executor.deploy(&approved, over, tell).await;
        });
    }

    /// Determines and reports the outcome of writes that were pending when an earlier skep process
    /// exited.
    pub fn settle(&self, history: History, swarm: String) {
        let (executor, out) = (Arc::clone(&self.executor), self.out.clone());
        tokio::spawn(async move {
            let begun = wall();
            let read = async || {
                let (history, swarm) = (history.clone(), swarm.clone());
                let who = executor.who().to_owned();
                let read = move || history.unanswered(&swarm, &who, wall());
                tokio::task::spawn_blocking(read).await.unwrap_or_default()
            };
            let mut sent = read().await;
            // Another skep process of the same user may still be waiting for the response.
            if sent.iter().any(|(at, _)| at.age(wall()) < ANSWERED) {
                tokio::time::sleep(ANSWERED).await;
                sent = read().await;
            }
            // Skip this process's own writes, which the UI already tracks.
            sent.retain(|(at, _)| *at < begun);
            let sent: Vec<_> = sent.into_iter().map(|(_, line)| line).collect();
            let told = executor.settle(&sent).await;
            if !told.is_empty() {
                let _ = out.send(Event::WritesLeft(told)).await;
            }
        });
    }

    /// Runs `work` and reports each outcome as soon as its step finishes. A plan can contain many
    /// writes, and each may take 30 s.
    fn report<F>(&self, steps: Vec<Step>, work: impl FnOnce(LinkOver, Tell) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (out, mut over) = (self.out.clone(), self.link.subscribe());
        let (endpoint, under_way) = (self.executor.endpoint(), Arc::clone(&self.under_way));
        let (tell, mut told) = mpsc::unbounded_channel();
        let ended = Arc::new(AtomicUsize::new(0));
        let (counted, teller) = (Arc::clone(&ended), tell.clone());
        // Nothing is sent on this channel. It only closes when the connection is lost.
        let link_over = Box::pin(async move { while over.changed().await.is_ok() {} });
        let work = work(
            link_over,
            Box::new(move |step, said| {
                let is_end = matches!(said, StepEvent::Ended(_));
                counted.fetch_add(usize::from(is_end), Ordering::Relaxed);
                let _ = teller.send((step.target.clone(), said));
            }),
        );
        let work = async move {
            let Err(fault) = caught(&endpoint, work).await else { return };
            // The current step may have been sent. The later steps were not.
            let mut outcome = Outcome::Unknown(fault.to_string());
            for step in &steps[ended.load(Ordering::Relaxed)..] {
                let _ = tell.send((step.target.clone(), StepEvent::Ended(outcome)));
                outcome = Outcome::Refused(format!("nothing was sent: {fault}"));
            }
        };
        tokio::spawn(async move {
            let forward = async {
                while let Some((target, said)) = told.recv().await {
                    let event = match said {
                        StepEvent::Unrecorded(why) => Event::Unrecorded(target, why),
                        StepEvent::Ended(outcome) => Event::Outcome(target, Box::new(outcome)),
                    };
                    let _ = out.send(event).await;
                }
            };
            tokio::join!(work, forward);
            drop(under_way);
        });
    }
}

/// A future that resolves when the connection is lost.
type LinkOver = Pin<Box<dyn Future<Output = ()> + Send>>;
/// A callback that receives the events of each step.
type Tell = Box<dyn FnMut(&Step, StepEvent) + Send>;

/// Reports every step of a plan as rejected without sending anything.
pub(super) async fn refuse(out: &Out, steps: &[Step], why: &str) -> Result<(), Gone> {
    for step in steps {
        let outcome = Outcome::Refused(format!("nothing was sent: {why}"));
        out.send(Event::Outcome(step.target.clone(), Box::new(outcome))).await?;
    }
    Ok(())
}
