//! Tracks an action until its service converges or its node reaches the requested state.
//!
//! Services follow the Docker CLI's rules (`cli/command/service/progress`). This module does no
//! I/O: it reads only the store, so tracking needs no extra requests.

mod abandoned;
mod canary;
mod completed_tasks;
mod crash_loop;
mod finished;
mod node;
mod removal;
mod slots;
mod stack;
mod stuck;
mod unknown_outcome;
mod verify;

use std::{sync::Arc, time::Duration};

use serde_json::Value;

use canary::CanaryUndo;
pub use canary::{CanaryStatus, NextStep};
use slots::{SlotTask, bars, desired_slots, slots};
pub use stack::{FailedStep, StackTracker, is_changed_secret};
pub use unknown_outcome::ResolvedOutcome;
pub use verify::is_intact;
pub(in crate::action) use verify::{contains_change, describe_difference, is_only_write};

use super::plan::{Change, Step, Target};
use crate::cluster::{
    EvictionImpact, Service, ServiceId, Store, Task, TaskId, TaskState, Timestamp, UpdateState,
    UpdateStatus, exited_prematurely,
};

/// Maximum number of slots for which per-slot progress bars are shown.
pub const MAX_BARS: u64 = 20;

/// Minimum time that all tasks must stay up after a crash. A crash-looping task may otherwise
/// outlast the monitor period of the service's update policy.
const MIN_UPTIME_AFTER_CRASH: Duration = Duration::from_secs(30);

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
        reason: String,
        /// When the object was first read back and found unchanged.
        unchanged_since: Option<Timestamp>,
    },
}

impl Phase {
    /// Returns an unknown outcome for an object that has not been read back yet.
    pub fn unknown(reason: impl Into<String>) -> Self {
        Self::Unknown { reason: reason.into(), unchanged_since: None }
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
pub struct ActionTracker {
    pub target: Target,
    /// The name of the target.
    pub name: String,
    /// A summary of the action, such as `scale web 3 → 5`.
    pub title: String,
    pub phase: Phase,
    /// When the action started, by the manager's clock.
    pub started_at: Timestamp,
    /// Number of slots whose task is up to date and running.
    pub done: u64,
    /// Desired number of slots.
    pub total: u64,
    /// Number of running tasks, updated or not.
    pub running: u64,
    /// True if all tasks counted in `done` ran to completion as intended.
    pub ran_to_completion: bool,
    /// One bar per slot. Empty if there are more than [`MAX_BARS`] slots.
    pub bars: Vec<Bar>,
    /// The task that failed most recently since the action started, and its error.
    pub failing: Option<(TaskId, String)>,
    /// A remark to show when the action is done.
    pub note: Option<String>,
    /// For a node change, the tasks that are expected to leave the node.
    leaving: Vec<EvictionImpact>,
    /// The reason why the action can't make progress without intervention.
    pub stuck: Option<String>,
    /// True if the engine is rolling back, either automatically or on request.
    pub rolling_back: bool,
    /// The error that prevented recording the write in the audit log.
    pub audit_error: Option<String>,
    /// The state of the canary rollout, if one is in progress.
    pub canary: Option<CanaryStatus>,
    /// True if the rollout was already in progress when this process discovered it.
    pub is_adopted: bool,
    /// True if a later write has replaced the spec.
    is_outdated: bool,
    /// True if the action ended only because a later write replaced it, not because it failed.
    pub is_overwritten: bool,
    canary_undo: Option<CanaryUndo>,
    /// The requested change, which is planned again after a conflict.
    pub change: Change,
    /// The write, retained so that an unknown outcome can be resolved later.
    step: Box<Step>,
    /// The resolved outcome of a write that was recorded as unknown.
    resolved_outcome: Option<ResolvedOutcome>,
    version: Option<u64>,
    /// The newest version that was compared with the plan.
    compared_version: u64,
    /// The service's spec at that version.
    last_spec: Option<Arc<str>>,
    /// Describes a concurrent update that left this action's changes intact.
    concurrent_update: Option<String>,
    /// True if the service was updated again after this action finished. Later task failures are
    /// then not attributed to this action.
    is_closed: bool,
    /// The newest version at which the object was read back.
    read_version: u64,
    /// Number of consecutive failed reads, and the earliest time for the next attempt.
    read_backoff: (u32, Option<Timestamp>),
    /// The task template that the write introduced. The engine may roll back to a different one.
    template: Option<u64>,
    /// True if a task has crashed since the action started.
    has_crashed: bool,
    /// True if the action failed because of a crash loop, from which the service may recover.
    is_crash_looping: bool,
    /// The last time at which other services in the stack were still converging.
    ignore_failures_until: Timestamp,
    /// The engine's last update message, and a copy with task IDs replaced by names.
    named_message: Option<(Arc<str>, String)>,
    /// True if some tasks are on nodes that have not reported since a leader election.
    awaits_node_reports: bool,
    /// Creation time of the newest task counted in `done`.
    newest_task_at: Option<Timestamp>,
    /// When all tasks were first seen running, and the value of `newest` at that time.
    converged: Option<(Timestamp, Option<Timestamp>)>,
    /// When the action was first seen to be done.
    finished_at: Option<Timestamp>,
}

impl ActionTracker {
    /// Starts tracking `step`. Call [`ActionTracker::mark_applied`] once the write has been accepted.
    pub fn new(step: &Step, now: Timestamp) -> Self {
        let rolling_back = step.change == Change::Rollback;
        Self {
            target: step.target.clone(),
            name: step.name.clone(),
            title: step.title(),
            phase: Phase::Sending,
            started_at: now,
            done: 0,
            total: 0,
            running: 0,
            ran_to_completion: false,
            bars: Vec::new(),
            failing: None,
            stuck: None,
            note: None,
            leaving: step.evictions.clone(),
            audit_error: None,
            rolling_back,
            canary: None,
            is_adopted: false,
            is_outdated: false,
            is_overwritten: false,
            canary_undo: CanaryUndo::from_step(step),
            change: step.change.clone(),
            step: Box::new(step.clone()),
            resolved_outcome: None,
            version: None,
            compared_version: 0,
            last_spec: None,
            concurrent_update: None,
            is_closed: false,
            read_version: 0,
            read_backoff: (0, None),
            template: None,
            has_crashed: false,
            is_crash_looping: false,
            ignore_failures_until: now,
            named_message: None,
            awaits_node_reports: false,
            newest_task_at: None,
            converged: None,
            finished_at: None,
        }
    }

    /// Returns the write that is being tracked.
    pub fn step(&self) -> &Step {
        &self.step
    }

    /// Marks the write as accepted. The store is ignored until it has caught up to `version`.
    pub fn mark_applied(&mut self, version: u64) {
        self.version = Some(version);
        self.phase = Phase::Converging;
    }

    /// Returns true if the next few seconds are decisive, so tasks should be polled more often.
    pub fn needs_fast_polling(&self, now: Timestamp) -> bool {
        matches!(self.phase, Phase::Verifying(_))
            || !self.is_finished()
                && self.canary.as_ref().is_some_and(|rollout| rollout.is_due(now))
    }

    /// Returns the services whose tasks determine the progress of this action.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.target.service().into_iter().chain(self.leaving.iter().map(|leaving| &leaving.service))
    }

    /// Returns true if the action has succeeded or failed.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::Failed(_))
    }

    /// Restarts the verification period, because tasks can't be observed while disconnected.
    pub fn on_disconnect(&mut self) {
        self.converged = None;
        if matches!(self.phase, Phase::Verifying(_)) {
            self.phase = Phase::Converging;
        }
    }

    /// Updates the progress from the store. Call this only while connected, because a stale store
    /// may be missing changes.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        self.expire_unknown_outcome(now);
        let Some(version) = self.version else { return };
        let service = self.target.service().and_then(|id| store.service(id));
        if self.is_finished() {
            self.recheck_finished(service, store, now);
            if self.is_finished() {
                return;
            }
        }
        if let (Target::Node(id), Change::Node(change)) = (self.target.clone(), self.change.clone())
        {
            return self.update_node(&id, &change, store);
        }
        if self.is_removal() {
            return self.update_removal(store);
        }
        let Some(service) = service else {
            (self.phase, self.total) = (Phase::Failed("the service was removed".into()), 0);
            return;
        };
        if service.version < version {
            return;
        }
        if self.compared_version < service.version {
            if let Some(other) = self.overwritten_by(service) {
                return self.set_outdated(&other);
            }
            // An automatic rollback doesn't count as a concurrent update.
            let is_undone = service.update.as_ref().is_some_and(UpdateStatus::is_rollback);
            let concurrent_update =
                self.take_spec_change(service).map(|other| later_write_message(&other));
            self.concurrent_update =
                concurrent_update.filter(|_| !is_undone).or(self.concurrent_update.take());
            self.compared_version = service.version;
        }
        self.template.get_or_insert(service.template);
        self.record_failures(service, store);
        self.canary = CanaryStatus::from_service(service, store);
        self.update_counts(service, store);
        if let Some(update) = &service.update {
            match &update.state {
                UpdateState::RollbackStarted => self.rolling_back = true,
                UpdateState::Paused | UpdateState::RollbackPaused => {
                    self.phase = self.paused_phase(service, update, store);
                    return;
                }
                UpdateState::RollbackCompleted if self.change != Change::Rollback => {
                    self.rolling_back = true;
                    self.phase = Phase::Failed(self.rollback_message(service, update, store));
                    return;
                }
                _ => {}
            }
        }
        self.stuck = stuck::stuck_reason(service, store, now);
        let has_no_eligible_node = service.mode.is_global() && self.total == 0;
        self.note =
            has_no_eligible_node.then(|| "no node is eligible to run the service".to_owned());
        self.note = self.note.take().or_else(|| self.concurrent_update.clone());
        if let Some(message) = self.abandoned_task(service, store) {
            self.phase = Phase::Failed(message);
            return;
        }
        if let Some(reason) = self.crash_loop_message(service, store) {
            (self.is_crash_looping, self.phase) = (true, Phase::Failed(reason));
            return;
        }
        let engine_busy = service.is_updating();
        if self.done >= self.total && !engine_busy && !self.awaits_node_reports {
            // Measure stability by when the tasks were last read, not by the clock. Each new task
            // restarts the period.
            let last_read = store.tasks_listed_at(&service.id).unwrap_or(now);
            let (since, _) = self
                .converged
                .filter(|(_, previous_newest)| self.newest_task_at <= *previous_newest)
                .unwrap_or((last_read, self.newest_task_at));
            self.converged = Some((since, self.newest_task_at));
            // The engine monitors each updated task itself before it reports completion. However, a
            // new leader doesn't monitor tasks that the previous leader replaced.
            let is_same_leader = store
                .observations()
                .leader_changes()
                .back()
                .is_none_or(|elected_at| *elected_at <= self.started_at);
            let monitored_by_engine = service.update.as_ref().is_some_and(|u| {
                matches!(u.state, UpdateState::Completed | UpdateState::RollbackCompleted)
                    && u.completed >= Some(self.started_at)
                    && !self.has_crashed
                    && is_same_leader
            });
            let monitor = service.update_config.monitor;
            let required_uptime =
                if self.has_crashed { monitor.max(MIN_UPTIME_AFTER_CRASH) } else { monitor };
            let remaining = required_uptime.saturating_sub(since.age(last_read));
            self.phase = if remaining.is_zero()
                || monitored_by_engine
                || service.mode.is_job()
                || self.ran_to_completion
            {
                Phase::Done
            } else {
                Phase::Verifying(remaining)
            };
        } else {
            self.converged = None;
            self.phase = Phase::Converging;
        }
    }

    /// Recomputes the task counts and progress bars.
    fn update_counts(&mut self, service: &Service, store: &Store) {
        let slots = slots(service, store);
        let done = || slots.values().filter(|s| s.is_done(service));
        self.done = done().count() as u64;
        self.newest_task_at = done().filter_map(|s| s.task.created).max();
        self.total = desired_slots(service, store, &slots);
        let has_no_eligible_node = self.total == 0 && service.mode.is_global();
        self.awaits_node_reports = has_no_eligible_node && store.nodes().len() == 0
            || done().any(|slot| slot.awaits_node_report(store));
        let missing = store.service_progress(service);
        self.running = missing.running;
        // A job's completed tasks no longer occupy slots.
        if let Some((done, _)) = missing.job {
            self.done = self.done.max(done.min(self.total));
        }
        let has_completed = |s: &SlotTask<'_>| s.is_idle || s.task.state == TaskState::Complete;
        self.ran_to_completion = self.done > 0 && done().all(has_completed);
        self.bars = if self.total <= MAX_BARS {
            bars(service, store, &slots, self.total)
        } else {
            Vec::new()
        };
    }

    /// Returns true if the Swarm is rolling this action back, or has done so. The counts then refer
    /// to the previous spec.
    pub fn is_undone(&self) -> bool {
        self.rolling_back && self.change != Change::Rollback
    }

    /// Returns the difference from the plan if a later write has overwritten the planned change.
    /// Rollbacks are ignored here because they are reported separately.
    fn overwritten_by(&mut self, service: &Service) -> Option<String> {
        let rolled_back = service.update.as_ref().is_some_and(UpdateStatus::is_rollback);
        if rolled_back && self.change != Change::Rollback {
            return None;
        }
        // After a rollback, compare with the restored spec instead of the plan.
        if self.is_undone() && self.last_spec.is_some() {
            return self.take_spec_change(service);
        }
        // Every spec has a name, so a missing name means that the spec was not reported.
        let current: Value = serde_json::from_str(&service.spec).ok()?;
        current.get("Name")?;
        let previous = service.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
        if is_only_write(&self.step, previous.as_ref()) {
            return None;
        }
        let (before, after) = (&self.step.before, &self.step.after);
        (!contains_change(before, after, &current)).then(|| describe_difference(after, &current))
    }

    fn record_failures(&mut self, service: &Service, store: &Store) {
        // Clear the failure if the task was only waiting (say, after an election) and now runs.
        let is_running =
            |id: &TaskId| store.task(id).is_some_and(|t| t.state == TaskState::Running);
        self.failing.take_if(|(id, _)| is_running(id));
        let exited_early = |t: &Task| exited_prematurely(t, service);
        // A task's error is set when it starts waiting, which may predate this action.
        let is_waiting = |t: &Task| {
            !t.err.is_empty() && t.is_wanted() && t.state.ordinal() < TaskState::Running.ordinal()
        };
        let latest_failure = store
            .tasks_of(&service.id)
            .filter(|t| {
                t.state.is_failure() || (!t.err.is_empty() && t.is_wanted()) || exited_early(t)
            })
            .filter(|t| t.since >= Some(self.started_at) || is_waiting(t))
            .filter(|t| Some(t.spec.template) == self.template)
            .max_by_key(|t| t.since);
        if let Some(task) = latest_failure {
            // A longer task may be meant to repeat, and would never stay up for `MIN_UPTIME_AFTER_CRASH`.
            let lifetime = task.created.zip(task.since).map(|(created, end)| created.age(end));
            let is_short_lived =
                lifetime.is_some_and(|lifetime| lifetime < MIN_UPTIME_AFTER_CRASH / 2);
            self.has_crashed |=
                task.state == TaskState::Failed || (exited_early(task) && is_short_lived);
            let reason = if exited_early(task) { "exited with code 0" } else { &*task.err };
            let location =
                task.node.as_ref().map_or(String::new(), |n| format!(" on {}", store.hostname(n)));
            let text = format!("{} {}{location}: {reason}", store.task_name(task), task.state);
            self.failing = Some((task.id.clone(), text));
        } else if let Some(update) = &service.update
            && self.failing.is_none()
            && let Some(id) = update.message.split("of task ").nth(1)
            && let Some(task) = store.task(&TaskId::from(id.trim()))
            && (task.state.is_failure() || !task.err.is_empty())
        {
            let reason = if task.err.is_empty() { task.state.as_str() } else { &task.err };
            self.failing = Some((task.id.clone(), format!("{}: {reason}", store.task_name(task))));
        }
    }
}

/// Describes a later write. The engine does not record its author, who may well be the same user.
fn later_write_message(difference: &str) -> String {
    format!("changed again by a later write: {difference}")
}
