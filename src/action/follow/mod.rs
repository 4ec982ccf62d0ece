//! Tracks an action until its service converges or its node reaches the requested state.
//!
//! Services follow the Docker CLI's rules (`cli/command/service/progress`). This module does no
//! I/O: it reads only the store, so tracking needs no extra requests.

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

/// Maximum number of slots for which per-slot progress bars are shown.
pub const BARS: u64 = 20;

/// Minimum time that all tasks must stay up after a crash. A crash-looping task may otherwise
/// outlast the monitor period of the service's update policy.
const AFTER_CRASH: Duration = Duration::from_secs(30);

/// The state of a tracked action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The write is in flight.
    Sending,
    /// The write was applied, and the Swarm is working toward the desired state.
    Converging,
    /// All tasks are running and will be monitored for this much longer.
    Verifying(Duration),
    /// The object converged and stayed stable.
    Done,
    /// The action failed with this message.
    Failed(String),
    /// The write may or may not have been applied.
    Unknown {
        /// The reason why the outcome is unknown.
        why: String,
        /// When the object was first read back and found unchanged.
        unchanged: Option<Timestamp>,
    },
}

impl Phase {
    /// Returns an unknown outcome for an object that has not been read back yet.
    pub fn unknown(why: impl Into<String>) -> Self {
        Self::Unknown { why: why.into(), unchanged: None }
    }
}

/// The progress bar of one slot, or of one node for a global service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// `slot 3` or a hostname. Empty if the slot has no task yet.
    pub label: String,
    /// The state of the slot's newest task.
    pub state: TaskState,
}

/// Tracks the progress of one action on one object.
#[derive(Clone, Debug)]
pub struct Follow {
    pub target: Target,
    /// The name of the target.
    pub name: String,
    /// A summary of the action, such as `scale web 3 → 5`.
    pub title: String,
    pub phase: Phase,
    /// When the action started, by the manager's clock.
    pub begun: Timestamp,
    /// Number of slots whose task is up to date and running.
    pub done: u64,
    /// Desired number of slots.
    pub total: u64,
    /// Number of running tasks, updated or not.
    pub running: u64,
    /// True if all tasks counted in `done` ran to completion as intended.
    pub ran: bool,
    /// One bar per slot. Empty if there are more than [`BARS`] slots.
    pub bars: Vec<Bar>,
    /// The task that failed most recently since the action started, and its error.
    pub failing: Option<(TaskId, String)>,
    /// A remark to show when the action is done.
    pub note: Option<String>,
    /// For a node change, the tasks that are expected to leave the node.
    leaving: Vec<Leaving>,
    /// The reason why the action can't make progress without intervention.
    pub stuck: Option<String>,
    /// True if the engine is rolling back, either automatically or on request.
    pub rolling_back: bool,
    /// The error that prevented recording the write in the audit log.
    pub unrecorded: Option<String>,
    /// The state of the canary rollout, if one is in progress.
    pub careful: Option<Careful>,
    /// True if the rollout was already in progress when this process discovered it.
    pub is_found: bool,
    /// True if a later write has replaced the spec.
    is_outdated: bool,
    /// True if the action ended only because a later write replaced it, not because it failed.
    pub is_overwritten: bool,
    way_out: Option<WayOut>,
    /// The requested change, which is planned again after a conflict.
    pub change: Change,
    /// The write, retained so that an unknown outcome can be resolved later.
    step: Box<Step>,
    /// The resolved outcome of a write that was recorded as unknown.
    learned: Option<Learned>,
    version: Option<u64>,
    /// The newest version that was compared with the plan.
    compared: u64,
    /// The service's spec at that version.
    last_spec: Option<Arc<str>>,
    /// Describes a concurrent update that left this action's changes intact.
    by_others: Option<String>,
    /// True if the service was updated again after this action finished. Later task failures are
    /// then not attributed to this action.
    is_closed: bool,
    /// The newest version at which the object was read back.
    read_at: u64,
    /// Number of consecutive failed reads, and the earliest time for the next attempt.
    unread: (u32, Option<Timestamp>),
    /// The task template that the write introduced. The engine may roll back to a different one.
    template: Option<u64>,
    /// True if a task has crashed since the action started.
    has_crashed: bool,
    /// True if the action failed because of a crash loop, from which the service may recover.
    is_looping: bool,
    /// The last time at which other services in the stack were still converging.
    alone_since: Timestamp,
    /// The engine's last update message, and a copy with task IDs replaced by names.
    said: Option<(Arc<str>, String)>,
    /// True if some tasks are on nodes that have not reported since a leader election.
    is_unheard: bool,
    /// Creation time of the newest task counted in `done`.
    newest: Option<Timestamp>,
    /// When all tasks were first seen running, and the value of `newest` at that time.
    converged: Option<(Timestamp, Option<Timestamp>)>,
    /// When the action was first seen to be done.
    ended: Option<Timestamp>,
}

impl Follow {
    /// Starts tracking `step`. Call [`Follow::sent`] once the write has been accepted.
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

    /// Returns the write that is being tracked.
    pub fn step(&self) -> &Step {
        &self.step
    }

    /// Marks the write as accepted. The store is ignored until it has caught up to `version`.
    pub fn sent(&mut self, version: u64) {
        self.version = Some(version);
        self.phase = Phase::Converging;
    }

    /// Returns true if the next few seconds are decisive, so tasks should be polled more often.
    pub fn wants_attention(&self, now: Timestamp) -> bool {
        matches!(self.phase, Phase::Verifying(_))
            || !self.is_over() && self.careful.as_ref().is_some_and(|rollout| rollout.is_due(now))
    }

    /// Returns the services whose tasks determine the progress of this action.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.target.service().into_iter().chain(self.leaving.iter().map(|one| &one.service))
    }

    /// Returns true if the action has succeeded or failed.
    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::Failed(_))
    }

    /// Restarts the verification period, because tasks can't be observed while disconnected.
    pub fn lose_sight(&mut self) {
        self.converged = None;
        if matches!(self.phase, Phase::Verifying(_)) {
            self.phase = Phase::Converging;
        }
    }

    /// Updates the progress from the store. Call this only while connected, because a stale store
    /// may be missing changes.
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
            // An automatic rollback doesn't count as a concurrent update.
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
        self.note = is_nowhere.then(|| "no node is eligible to run the service".to_owned());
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
            // Measure stability by when the tasks were last read, not by the clock. Each new task
            // restarts the period.
            let heard = store.tasks_heard(&service.id).unwrap_or(now);
            let (since, _) = self
                .converged
                .filter(|(_, known)| self.newest <= *known)
                .unwrap_or((heard, self.newest));
            self.converged = Some((since, self.newest));
            // The engine monitors each updated task itself before it reports completion. However, a
            // new leader doesn't monitor tasks that the previous leader replaced.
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

    /// Recomputes the task counts and progress bars.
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
        // A job's completed tasks no longer occupy slots.
        if let Some((done, _)) = missing.job {
            self.done = self.done.max(done.min(self.total));
        }
        let ended = |s: &Newest<'_>| s.rests || s.task.state == TaskState::Complete;
        self.ran = self.done > 0 && done().all(ended);
        self.bars =
            if self.total <= BARS { bars(service, store, &slots, self.total) } else { Vec::new() };
    }

    /// Returns true if the Swarm is rolling this action back, or has done so. The counts then refer
    /// to the previous spec.
    pub fn is_undone(&self) -> bool {
        self.rolling_back && self.change != Change::Rollback
    }

    /// Returns the difference from the plan if a later write has overwritten the planned change.
    /// Rollbacks are ignored here because they are reported separately.
    fn other_spec(&mut self, service: &Service) -> Option<String> {
        let rolled_back = service.update.as_ref().is_some_and(UpdateStatus::is_rollback);
        if rolled_back && self.change != Change::Rollback {
            return None;
        }
        // After a rollback, compare with the restored spec instead of the plan.
        if self.is_undone() && self.last_spec.is_some() {
            return self.written_since(service);
        }
        // Every spec has a name, so a missing name means that the spec was not reported.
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
        // Clear the failure if the task was only waiting (say, after an election) and now runs.
        let runs = |id: &TaskId| store.task(id).is_some_and(|t| t.state == TaskState::Running);
        self.failing.take_if(|(id, _)| runs(id));
        let ended = |t: &Task| ended_too_soon(t, service);
        // A task's error is set when it starts waiting, which may predate this action.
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
            // A longer task may be meant to repeat, and would never stay up for `AFTER_CRASH`.
            let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
            let is_brief = lived.is_some_and(|lived| lived < AFTER_CRASH / 2);
            self.has_crashed |= task.state == TaskState::Failed || (ended(task) && is_brief);
            let why = if ended(task) { "exited with code 0" } else { &*task.err };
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
