//! Following a service until it converges: the docker CLI's rules (`cli/command/service/progress`)
//! over the store, so that following costs no request of its own; a node until it is as asked. Pure.

mod abandoned;
mod afterwards;
mod careful;
mod crashes;
mod doubt;
mod ended;
mod node;
mod removal;
mod slots;
mod stack;
mod stuck;
mod verify;

use std::{sync::Arc, time::Duration};

use serde_json::Value;

use careful::WayOut;
pub use careful::{Careful, Next};
pub use doubt::Learned;
use slots::{Newest, bars, slots, total};
pub use stack::{StackFollow, StackStop, is_changed_secret};
pub use verify::is_intact;
pub(in crate::action) use verify::{difference, holds, is_only_write};

use super::plan::{Change, Step, Target};
use crate::cluster::{
    Leaving, Service, ServiceId, Store, Task, TaskId, TaskState, Timestamp, UpdateState,
    UpdateStatus, ended_too_soon,
};

/// Up to this number of slots, each has a bar.
pub const BARS: u64 = 20;

/// After a crash all tasks have to last for so long at least: one that crashes again and again may outlast the
/// time for which the service's policy has new ones watched.
const AFTER_CRASH: Duration = Duration::from_secs(30);

/// Where an action stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The write is on its way.
    Sending,
    /// The Swarm works on it.
    Converging,
    /// All tasks run; they are watched for this much longer.
    Verifying(Duration),
    /// Converged and stayed so.
    Done,
    /// Failed, with the engine's message.
    Failed(String),
    /// The write may or may not have been carried out.
    Unknown {
        /// Why that is not known.
        why: String,
        /// Read back and found as it was before the write, at first then: not carried out so far.
        unchanged: Option<Timestamp>,
    },
}

impl Phase {
    /// An outcome that is not known, because nothing was read back yet.
    pub fn unknown(why: impl Into<String>) -> Self {
        Self::Unknown { why: why.into(), unchanged: None }
    }
}

/// One slot's bar (or one node's, for a global service).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// `slot 3`, or the host name; empty for a slot that has no task yet.
    pub label: String,
    /// The state of its newest task.
    pub state: TaskState,
}

/// One action on one object, followed.
#[derive(Clone, Debug)]
pub struct Follow {
    /// The object.
    pub target: Target,
    /// Its name.
    pub name: String,
    /// `scale web 3 → 5`.
    pub title: String,
    /// Where it stands.
    pub phase: Phase,
    /// When it began, by the manager's clock.
    pub begun: Timestamp,
    /// Slots whose task is up to date and runs, of how many.
    pub done: u64,
    /// Number of slots wanted.
    pub total: u64,
    /// Number of running tasks, updated or not.
    pub running: u64,
    /// The tasks that are done ended with exit 0, as intended.
    pub ran: bool,
    /// Up to [`BARS`] bars; empty if there are more.
    pub bars: Vec<Bar>,
    /// The newest failed task since it began, with its error.
    pub failing: Option<(TaskId, String)>,
    /// A remark to show once it is done.
    pub note: Option<String>,
    /// For a change of a node: what becomes of the tasks that leave it.
    leaving: Vec<Leaving>,
    /// Reason why it can't continue by itself.
    pub stuck: Option<String>,
    /// The engine rolls back, by itself or because it was asked to.
    pub rolling_back: bool,
    /// Why the audit file lacks it.
    pub unrecorded: Option<String>,
    /// The careful rollout, while it is under way.
    pub careful: Option<Careful>,
    /// Nothing was written here: it was under way when it was found.
    pub is_found: bool,
    /// Someone else wrote another spec since.
    is_outdated: bool,
    /// That is why it is over: it was carried out, and did not fail.
    pub is_overwritten: bool,
    way_out: Option<WayOut>,
    /// The change, to plan it again after a conflict.
    pub change: Change,
    /// The write, to determine its outcome later.
    step: Box<Step>,
    /// Its outcome, learned after it was recorded as unknown.
    learned: Option<Learned>,
    version: Option<u64>,
    /// The newest version that was compared with the plan.
    compared: u64,
    /// The service's spec at that version.
    last_spec: Option<Arc<str>>,
    /// A change of somebody else before it was done, which leaves the write as it is.
    by_others: Option<String>,
    /// Somebody else has written since it was done: what becomes of that is no part of it.
    is_closed: bool,
    /// The newest version the object was read back at.
    read_at: u64,
    /// Number of failed reads in a row, and the time before which none is tried again.
    unread: (u32, Option<Timestamp>),
    /// Template of the tasks that the write creates; the engine may roll back to another.
    template: Option<u64>,
    /// A task of it has crashed since it began.
    has_crashed: bool,
    /// It failed because its tasks crash again and again, which may end.
    is_looping: bool,
    /// Time until which other services of its stack were still under way.
    alone_since: Timestamp,
    /// The engine's last message, and the same with the names of tasks.
    said: Option<(Arc<str>, String)>,
    /// Some of its tasks are on nodes that have not reported since an election.
    is_unheard: bool,
    /// When the newest of the tasks that are done was created.
    newest: Option<Timestamp>,
    /// Since when all tasks run, as far as is known, and the newest of them then.
    converged: Option<(Timestamp, Option<Timestamp>)>,
    /// When it was seen to be done.
    ended: Option<Timestamp>,
}

impl Follow {
    /// Begins to follow; call [`Follow::sent`] once the write was accepted.
    pub fn new(step: &Step, now: Timestamp) -> Self {
        let rolling_back = step.change == Change::Rollback;
        Self {
            target: step.target.clone(),
            name: step.name.clone(),
            title: step.title(),
            phase: Phase::Sending,
            begun: now,
            done: 0,
            total: 0,
            running: 0,
            ran: false,
            bars: Vec::new(),
            failing: None,
            stuck: None,
            note: None,
            leaving: step.leaving.clone(),
            unrecorded: None,
            rolling_back,
            careful: None,
            is_found: false,
            is_outdated: false,
            is_overwritten: false,
            way_out: WayOut::of(step),
            change: step.change.clone(),
            step: Box::new(step.clone()),
            learned: None,
            version: None,
            compared: 0,
            last_spec: None,
            by_others: None,
            is_closed: false,
            read_at: 0,
            unread: (0, None),
            template: None,
            has_crashed: false,
            is_looping: false,
            alone_since: now,
            said: None,
            is_unheard: false,
            newest: None,
            converged: None,
            ended: None,
        }
    }

    /// The write.
    pub fn step(&self) -> &Step {
        &self.step
    }

    /// The write was accepted; the store's data is outdated until it has `version`.
    pub fn sent(&mut self, version: u64) {
        self.version = Some(version);
        self.phase = Phase::Converging;
    }

    /// Whether the next seconds decide how it goes on, so that its tasks have to be read often.
    pub fn wants_attention(&self, now: Timestamp) -> bool {
        matches!(self.phase, Phase::Verifying(_))
            || !self.is_over() && self.careful.as_ref().is_some_and(|rollout| rollout.is_due(now))
    }

    /// The services whose tasks tell how far it is.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.target.service().into_iter().chain(self.leaving.iter().map(|one| &one.service))
    }

    /// Whether nothing more will happen.
    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::Failed(_))
    }

    /// Nothing can be seen while the link is lost: whoever watched begins anew afterwards.
    pub fn lose_sight(&mut self) {
        self.converged = None;
        if matches!(self.phase, Phase::Verifying(_)) {
            self.phase = Phase::Converging;
        }
    }

    /// Looks at the store again. Only while there is a link: what it lacks may have happened.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        self.end_doubt(now);
        let Some(version) = self.version else { return };
        let service = self.target.service().and_then(|id| store.service(id));
        if self.is_over() {
            self.look_back(service, store, now);
            if self.is_over() {
                return;
            }
        }
        if let (Target::Node(id), Change::Node(change)) = (self.target.clone(), self.change.clone())
        {
            return self.update_node(&id, &change, store);
        }
        if self.removes() {
            return self.update_removed(store);
        }
        let Some(service) = service else {
            (self.phase, self.total) = (Phase::Failed("the service was removed".into()), 0);
            return;
        };
        if service.version < version {
            return;
        }
        if self.compared < service.version {
            if let Some(other) = self.other_spec(service) {
                return self.set_outdated(&other);
            }
            // The engine's own way back is nobody's write.
            let is_undone = service.update.as_ref().is_some_and(UpdateStatus::is_rollback);
            let others = self.written_since(service).map(|other| changed_by_another(&other));
            self.by_others = others.filter(|_| !is_undone).or(self.by_others.take());
            self.compared = service.version;
        }
        self.template.get_or_insert(service.template);
        self.note_failures(service, store);
        self.careful = Careful::of(service, store);
        self.count(service, store);
        if let Some(update) = &service.update {
            match &update.state {
                UpdateState::RollbackStarted => self.rolling_back = true,
                UpdateState::Paused | UpdateState::RollbackPaused => {
                    self.phase = self.paused(service, update, store);
                    return;
                }
                UpdateState::RollbackCompleted if self.change != Change::Rollback => {
                    self.rolling_back = true;
                    self.phase = Phase::Failed(self.rolled_back(service, update, store));
                    return;
                }
                _ => {}
            }
        }
        self.stuck = stuck::stuck(service, store, now);
        let is_nowhere = service.mode.is_global() && self.total == 0;
        self.note = is_nowhere.then(|| "it runs nowhere: no node may run it".to_owned());
        self.note = self.note.take().or_else(|| self.by_others.clone());
        if let Some(message) = self.abandoned_task(service, store) {
            self.phase = Phase::Failed(message);
            return;
        }
        if let Some(why) = self.keeps_crashing(service, store) {
            (self.is_looping, self.phase) = (true, Phase::Failed(why));
            return;
        }
        let engine_busy = service.is_updating();
        if self.done >= self.total && !engine_busy && !self.is_unheard {
            // It counts from when the tasks were read, not from the clock, and begins anew with each new task.
            let heard = store.tasks_heard(&service.id).unwrap_or(now);
            let (since, _) = self
                .converged
                .filter(|(_, known)| self.newest <= *known)
                .unwrap_or((heard, self.newest));
            self.converged = Some((since, self.newest));
            // The engine watched each task of an update itself for that long before it said completed. A new leader
            // does not watch those that the one before has replaced.
            let is_same_leader =
                store.memory().leaders().back().is_none_or(|led| *led <= self.begun);
            let watched = service.update.as_ref().is_some_and(|u| {
                matches!(u.state, UpdateState::Completed | UpdateState::RollbackCompleted)
                    && u.completed >= Some(self.begun)
                    && !self.has_crashed
                    && is_same_leader
            });
            let monitor = service.update_config.monitor;
            let lasts = if self.has_crashed { monitor.max(AFTER_CRASH) } else { monitor };
            let left = lasts.saturating_sub(since.age(heard));
            self.phase = if left.is_zero() || watched || service.mode.is_job() || self.ran {
                Phase::Done
            } else {
                Phase::Verifying(left)
            };
        } else {
            self.converged = None;
            self.phase = Phase::Converging;
        }
    }

    /// Counts its tasks and slots.
    fn count(&mut self, service: &Service, store: &Store) {
        let slots = slots(service, store);
        let done = || slots.values().filter(|s| s.is_done(service));
        self.done = done().count() as u64;
        self.newest = done().filter_map(|s| s.task.created).max();
        self.total = total(service, store, &slots);
        let is_nowhere = self.total == 0 && service.mode.is_global();
        self.is_unheard =
            is_nowhere && store.nodes().len() == 0 || done().any(|newest| newest.is_unheard(store));
        let missing = store.missing(service);
        self.running = missing.running;
        // Those of a job that are done leave its slots.
        if let Some((done, _)) = missing.job {
            self.done = self.done.max(done.min(self.total));
        }
        let ended = |s: &Newest<'_>| s.rests || s.task.state == TaskState::Complete;
        self.ran = self.done > 0 && done().all(ended);
        self.bars =
            if self.total <= BARS { bars(service, store, &slots, self.total) } else { Vec::new() };
    }

    /// Whether the Swarm goes or went back to the spec before: the tasks that count are of that one then.
    pub fn is_undone(&self) -> bool {
        self.rolling_back && self.change != Change::Rollback
    }

    /// Difference between the service's spec and the plan, if someone else wrote another spec.
    /// Rollbacks don't count: they are the engine's own or reported as such.
    fn other_spec(&mut self, service: &Service) -> Option<String> {
        let rolled_back = service.update.as_ref().is_some_and(UpdateStatus::is_rollback);
        if rolled_back && self.change != Change::Rollback {
            return None;
        }
        // After a rollback only what differs from the spec it went back to is someone else's.
        if self.is_undone() && self.last_spec.is_some() {
            return self.written_since(service);
        }
        // Every spec has a name; one without was not told.
        let now: Value = serde_json::from_str(&service.spec).ok()?;
        now.get("Name")?;
        let previous = service.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
        if is_only_write(&self.step, previous.as_ref()) {
            return None;
        }
        let (before, after) = (&self.step.before, &self.step.after);
        (!holds(before, after, &now)).then(|| difference(after, &now))
    }

    fn note_failures(&mut self, service: &Service, store: &Store) {
        // One that only waited, as for nodes after an election, and runs by now.
        let runs = |id: &TaskId| store.task(id).is_some_and(|t| t.state == TaskState::Running);
        self.failing.take_if(|(id, _)| runs(id));
        let ended = |t: &Task| ended_too_soon(t, service);
        // It is told why a task waits when that begins, which may have been before this did.
        let waits = |t: &Task| {
            !t.err.is_empty() && t.is_wanted() && t.state.number() < TaskState::Running.number()
        };
        let newest = store
            .tasks_of(&service.id)
            .filter(|t| t.state.is_failure() || (!t.err.is_empty() && t.is_wanted()) || ended(t))
            .filter(|t| t.since >= Some(self.begun) || waits(t))
            .filter(|t| Some(t.spec.template) == self.template)
            .max_by_key(|t| t.since);
        if let Some(task) = newest {
            // Longer work may be repeated on purpose, and would never last as long as is asked after a crash.
            let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
            let is_brief = lived.is_some_and(|lived| lived < AFTER_CRASH / 2);
            self.has_crashed |= task.state == TaskState::Failed || (ended(task) && is_brief);
            let why = if ended(task) { "it ended by itself with exit 0" } else { &*task.err };
            let place =
                task.node.as_ref().map_or(String::new(), |n| format!(" on {}", store.hostname(n)));
            let text = format!("{} {}{place}: {why}", store.task_name(task), task.state);
            self.failing = Some((task.id.clone(), text));
        } else if let Some(update) = &service.update
            && self.failing.is_none()
            && let Some(id) = update.message.split("of task ").nth(1)
            && let Some(task) = store.task(&TaskId::from(id.trim()))
            && (task.state.is_failure() || !task.err.is_empty())
        {
            let why = if task.err.is_empty() { task.state.word() } else { &task.err };
            self.failing = Some((task.id.clone(), format!("{}: {why}", store.task_name(task))));
        }
    }
}

/// Describes a later write. The engine does not record its author, who may well be the same user.
fn changed_by_another(difference: &str) -> String {
    format!("changed again by a later write: {difference}")
}
