//! Follows a service from a write until it converges or fails, by the rules of the Docker CLI
//! (`cli/command/service/progress`). The result is then kept accurate for as long as it is shown.

use std::{cell::LazyCell, sync::Arc, time::Duration};

use serde_json::Value;
use skep_cluster::{
    Clock, RestartCondition, Service, Store, Task, TaskId, TaskState, Timestamp, UpdateState,
    UpdateStatus,
    history::{CrashLimits, ServiceHistory, confirmed_crash_loop, exited_prematurely},
    scheduling::nodes_awaiting_activation,
    spec::{same_spec, without_scale},
};

use super::{
    CanaryStatus, Phase, TaskCounts, contains_change, describe_difference, diagnosis,
    is_only_write, phase::later_write_message,
};
use crate::plan::{Step, describe_paused_nodes};

/// Minimum time that all tasks must stay up after a crash. A crash-looping task may otherwise
/// outlast the monitor period of the service's update policy.
const MIN_UPTIME_AFTER_CRASH: Duration = Duration::from_secs(30);

/// How long after convergence the failure of a new task still counts against the rollout.
const SETTLING_TIME: Duration = Duration::from_secs(30);

/// How long after convergence a node may still report an earlier task failure.
const ATTRIBUTION_WINDOW: Duration = Duration::from_secs(15 * 60);

/// The progress of one write to a service.
#[derive(Clone, Debug)]
pub struct Rollout {
    pub tasks: TaskCounts,
    /// The state of the canary rollout, if one is in progress.
    pub canary: Option<CanaryStatus>,
    pub(super) failing: Option<(TaskId, String)>,
    pub(super) stuck: Option<String>,
    pub(super) note: Option<String>,
    /// Task failures up to this time don't count toward a crash loop.
    pub(super) ignore_failures_until: Timestamp,
    started_at: Timestamp,
    direction: Direction,
    stability: Stability,
    /// The version and spec of the service when they were last compared with the plan.
    compared: Option<(u64, Arc<str>)>,
    later_write: Option<LaterWrite>,
    /// The task template that the write introduced. The engine may roll back to a different one.
    template: Option<u64>,
    /// True if a task has crashed since the action started.
    has_crashed: bool,
    /// True for a migration, which has not converged until it has exited.
    must_complete: bool,
    /// The engine's last update message, and a copy with task IDs replaced by names.
    named_message: Option<(Arc<str>, String)>,
}

/// The spec that the service is converging to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    /// The spec that the action wrote.
    Forward,
    /// The previous spec, because the action is a rollback.
    RequestedRollback,
    /// The previous spec, because the Swarm is undoing the action.
    Undone,
}

/// How the service's tasks have behaved recently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stability {
    Unsettled,
    /// All tasks have been running since `since`. The newest was created at `newest_task_at`.
    AllRunning {
        since: Timestamp,
        newest_task_at: Option<Timestamp>,
    },
    /// The action was first seen to be done at this time.
    DoneSince(Timestamp),
    /// The action failed because of a crash loop, from which the service may recover.
    CrashLooping,
    /// The action failed because no task could be started. One may still start later.
    NeverStarted,
}

/// A write to the service that followed the tracked one.
#[derive(Clone, Debug, PartialEq, Eq)]
enum LaterWrite {
    /// The write came during the rollout and left the action's change intact. Holds the difference.
    Concurrent(String),
    /// The write came after the action was done, so later failures are not attributed
    /// to the action.
    AfterDone,
    /// The write replaced the action's change.
    Overwrite,
}

impl Rollout {
    pub(super) fn new(step: &Step, started_at: Timestamp) -> Self {
        // After a stop, the previous spec is written as an ordinary update.
        let is_rollback = step.change.is_engine_rollback() && !step.stops_first;
        Self {
            tasks: TaskCounts::default(),
            canary: None,
            failing: None,
            stuck: None,
            note: None,
            ignore_failures_until: started_at,
            started_at,
            direction: if is_rollback { Direction::RequestedRollback } else { Direction::Forward },
            stability: Stability::Unsettled,
            compared: None,
            later_write: None,
            template: None,
            has_crashed: false,
            must_complete: step.is_migration,
            named_message: None,
        }
    }

    /// Returns true if the engine is rolling back, either automatically or on request.
    pub fn is_rolling_back(&self) -> bool {
        self.direction != Direction::Forward
    }

    pub(super) fn is_undone(&self) -> bool {
        self.direction == Direction::Undone
    }

    pub(super) fn is_overwritten(&self) -> bool {
        self.later_write == Some(LaterWrite::Overwrite)
    }

    /// Advances `phase` from the store. `service` is `None` if the service has been removed.
    pub(super) fn update(
        &mut self,
        phase: &mut Phase,
        step: &Step,
        service: Option<&Service>,
        store: &Store,
        now: Timestamp,
    ) {
        let Some(service) = service else {
            self.tasks.total = 0;
            if !phase.is_finished() {
                *phase = Phase::Failed("the service was removed".into());
            }
            return;
        };
        self.detect_later_write(phase, step, service);
        if matches!(self.later_write, Some(LaterWrite::AfterDone | LaterWrite::Overwrite)) {
            return;
        }
        match phase {
            Phase::Done => self.recheck_done(phase, service, store, now),
            Phase::Failed(_) => self.recheck_failed(phase, service, store, now),
            _ => {}
        }
        if !phase.is_finished() {
            *phase = self.advance(service, store, now);
        }
    }

    pub(super) fn on_disconnect(&mut self, phase: &mut Phase) {
        if matches!(phase, Phase::Verifying(_)) {
            *phase = Phase::Converging;
            self.stability = Stability::Unsettled;
        }
    }

    /// Resumes tracking if the service had converged and is missing tasks again.
    pub(super) fn reopen(&mut self, phase: &mut Phase, service: &Service, store: &Store) {
        // The effects of later writes are not attributed to this action.
        let is_same_spec =
            self.compared.as_ref().is_some_and(|(version, _)| *version == service.version)
                && !matches!(self.later_write, Some(LaterWrite::AfterDone | LaterWrite::Overwrite));
        let keeps_running = !service.mode.is_job() && !self.tasks.ran_to_completion;
        if *phase == Phase::Done && is_same_spec && keeps_running {
            self.tasks = TaskCounts::new(service, store);
            if self.tasks.done < self.tasks.total {
                *phase = Phase::Converging;
                self.stability = Stability::Unsettled;
            }
        }
    }

    /// Returns the next phase of an unfinished rollout.
    fn advance(&mut self, service: &Service, store: &Store, now: Timestamp) -> Phase {
        self.template.get_or_insert(service.template);
        self.canary = CanaryStatus::from_service(service, store);
        self.observe(service, store);
        if let Some(phase) = self.engine_verdict(service, store) {
            return phase;
        }
        if service.is_stopped() {
            return if self.tasks.running == 0 { Phase::Done } else { Phase::Converging };
        }
        self.stuck = diagnosis::stuck_reason(service, store, now);
        let paused = nodes_awaiting_activation(service, store);
        self.note = match &self.later_write {
            _ if !paused.is_empty() => Some(describe_paused_nodes(&paused)),
            _ if service.mode.is_global() && self.tasks.total == 0 => {
                Some("no node is eligible to run the service".into())
            }
            Some(LaterWrite::Concurrent(difference)) => Some(later_write_message(difference)),
            _ => None,
        };
        let is_short = self.tasks.done < self.tasks.total;
        if is_short && let Some(task) = diagnosis::abandoned_task(service, store) {
            if self.failing.is_none() && !task.err.is_empty() {
                self.failing = Some(diagnosis::describe_failure(task, service, store));
            }
            return Phase::Failed(diagnosis::abandoned_message(task, store));
        }
        if let Some(reason) = diagnosis::crash_loop(service, store, self.ignore_failures_until, now)
        {
            self.stability = Stability::CrashLooping;
            return Phase::Failed(reason);
        }
        if let Some(reason) = diagnosis::never_starts(service, store) {
            self.stability = Stability::NeverStarted;
            return Phase::Failed(reason);
        }
        if is_short || service.is_updating() || self.tasks.awaits_node_reports {
            self.stability = Stability::Unsettled;
            return Phase::Converging;
        }
        self.verify(service, store, now)
    }

    /// Returns the phase of a rollout whose tasks are all up to date.
    fn verify(&mut self, service: &Service, store: &Store, now: Timestamp) -> Phase {
        // Measure stability by when the tasks were last read, not by the clock. Each new task
        // restarts the period.
        let last_read = store.tasks_listed_at(&service.id).unwrap_or(now);
        let newest = self.tasks.newest_task_at;
        let since = match self.stability {
            Stability::AllRunning { since, newest_task_at } if newest <= newest_task_at => since,
            _ => last_read,
        };
        self.stability = Stability::AllRunning { since, newest_task_at: newest };
        // The engine monitors each updated task itself before it reports completion. However, a
        // new leader doesn't monitor tasks that the previous leader replaced.
        let last_election = store.observations().leader_changes().back();
        let is_same_leader = last_election.is_none_or(|elected_at| *elected_at <= self.started_at);
        let was_monitored_by_engine = service.update.as_ref().is_some_and(|update| {
            matches!(update.state, UpdateState::Completed | UpdateState::RollbackCompleted)
                && update.completed >= Some(self.started_at)
                && !self.has_crashed
                && is_same_leader
        });
        let monitor = service.update_config.monitor;
        let required_uptime =
            if self.has_crashed { monitor.max(MIN_UPTIME_AFTER_CRASH) } else { monitor };
        let remaining = required_uptime.saturating_sub(since.age(last_read));
        let has_exited = service.mode.is_job() || self.tasks.ran_to_completion;
        // A migration that always restarts never stays complete, so don't wait for that.
        if self.must_complete && !has_exited && service.restart.condition != RestartCondition::Any {
            Phase::Converging
        } else if remaining.is_zero() || was_monitored_by_engine || has_exited {
            Phase::Done
        } else {
            Phase::Verifying(remaining)
        }
    }

    /// Resumes tracking if one of the action's tasks has failed before the success became final. A
    /// later failure is a problem of its own.
    fn recheck_done(
        &mut self,
        phase: &mut Phase,
        service: &Service,
        store: &Store,
        now: Timestamp,
    ) {
        let done_at = match self.stability {
            Stability::DoneSince(done_at) => done_at,
            _ => now,
        };
        self.stability = Stability::DoneSince(done_at);
        // Tasks that can't be scheduled or that stopped with their node don't count, because a
        // drain can cause both.
        let failures = LazyCell::new(|| {
            ServiceHistory::new(service, store, CrashLimits::DEFAULT, &Clock::new(now)).failures
        });
        let has_failed = |task: &Task| {
            task.failed() && failures.iter().any(|failure| failure.id == task.id)
                || exited_prematurely(task, service)
        };
        // A rollback is final at once, because undoing it would bring back the broken spec.
        let final_at =
            if self.is_rolling_back() { done_at } else { done_at.saturating_add(SETTLING_TIME) };
        // Nodes report failures with a delay, so a newly reported one may predate `done_at`.
        let all_created_at = self.tasks.newest_task_at.unwrap_or(done_at).min(done_at);
        let is_new_failure = |task: &Task| {
            Some(task.spec.template) == self.template
                && task.since > Some(all_created_at)
                && task.since <= Some(final_at)
                && has_failed(task)
        };
        if done_at.age(now) < ATTRIBUTION_WINDOW && store.tasks_of(&service.id).any(is_new_failure)
        {
            self.record_failures(service, store);
            self.reopen(phase, service, store);
        }
    }

    /// Keeps the message of a failure current, and resumes tracking if a crash loop has ended.
    fn recheck_failed(
        &mut self,
        phase: &mut Phase,
        service: &Service,
        store: &Store,
        now: Timestamp,
    ) {
        // The task's error may arrive one poll after the update was reported as failed.
        self.observe(service, store);
        let has_recovered = match self.stability {
            Stability::CrashLooping => {
                confirmed_crash_loop(service, store, self.ignore_failures_until, now).is_none()
            }
            Stability::NeverStarted => self.tasks.running > 0,
            Stability::Unsettled | Stability::AllRunning { .. } | Stability::DoneSince(_) => false,
        };
        if has_recovered {
            *phase = Phase::Converging;
            self.stability = Stability::Unsettled;
        } else if let Some(verdict) = self.engine_verdict(service, store) {
            *phase = verdict;
        }
    }

    /// Updates the task counts, the latest task failure and the direction.
    fn observe(&mut self, service: &Service, store: &Store) {
        self.record_failures(service, store);
        self.tasks = TaskCounts::new(service, store);
        if self.direction == Direction::Forward && is_rolled_back(service) {
            self.direction = Direction::Undone;
        }
    }

    /// Returns the final phase if the engine has paused the update or rolled it back.
    fn engine_verdict(&mut self, service: &Service, store: &Store) -> Option<Phase> {
        let update = service.update.as_ref()?;
        match update.state {
            UpdateState::Paused | UpdateState::RollbackPaused => {
                let message = self.with_task_names(&update.message, store);
                Some(diagnosis::paused_phase(service, store, &self.tasks, message))
            }
            UpdateState::RollbackCompleted if self.is_undone() => {
                let message = self.with_task_names(&update.message, store);
                let reason = diagnosis::rollback_reason(service, store, self.started_at, &message);
                Some(Phase::Failed(reason))
            }
            _ => None,
        }
    }

    /// Replaces task IDs in an engine message with task names. The result is cached, because the
    /// manager soon prunes failed tasks.
    fn with_task_names(&mut self, message: &Arc<str>, store: &Store) -> String {
        let resolved = store.replace_task_ids(message);
        match &self.named_message {
            Some((original, named)) if original == message && *resolved == **message => {
                named.clone()
            }
            _ => {
                self.named_message = Some((Arc::clone(message), resolved.clone()));
                resolved
            }
        }
    }

    fn record_failures(&mut self, service: &Service, store: &Store) {
        // Clear the failure if the task was only waiting (say, after an election) and now runs.
        // The same goes for a waiting task that Swarm is replacing.
        let is_resolved = |task: &Task| {
            task.state == TaskState::Running
                || task.state == TaskState::Pending && !task.is_wanted()
        };
        self.failing.take_if(|(id, _)| store.task(id).is_some_and(is_resolved));
        let latest = diagnosis::latest_failure(service, store, self.template, self.started_at);
        if let Some(task) = latest {
            // A task that runs for longer may be meant to repeat, and would never stay
            // up for `MIN_UPTIME_AFTER_CRASH`.
            let lifetime = task.created.zip(task.since).map(|(created, end)| created.age(end));
            let is_short_lived = lifetime.is_some_and(|time| time < MIN_UPTIME_AFTER_CRASH / 2);
            self.has_crashed |= task.state == TaskState::Failed
                || (exited_prematurely(task, service) && is_short_lived);
            self.failing = Some(diagnosis::describe_failure(task, service, store));
        } else if self.failing.is_none()
            && let Some(task) = diagnosis::blamed_task(service, store)
            && (task.state.is_failure() || !task.err.is_empty())
        {
            let reason = if task.err.is_empty() { task.state.as_str() } else { &task.err };
            self.failing = Some((task.id.clone(), format!("{}: {reason}", store.task_name(task))));
        }
    }

    /// Compares each new version of the service with the plan, to notice writes by others.
    fn detect_later_write(&mut self, phase: &mut Phase, step: &Step, service: &Service) {
        let is_compared = |(version, _): &(u64, _)| *version >= service.version;
        if self.is_overwritten() || self.compared.as_ref().is_some_and(is_compared) {
            return;
        }
        let last = self.compared.replace((service.version, Arc::clone(&service.spec)));
        let change = last.as_ref().and_then(|(_, last)| spec_change(last, &service.spec));
        let overwrite = if is_rolled_back(service) && self.direction != Direction::RequestedRollback
        {
            // The engine's own rollback is reported as a failure, not as a later write.
            None
        } else if self.is_undone() && last.is_some() {
            // After a rollback, compare with the restored spec instead of the plan.
            change.clone()
        } else {
            difference_from_plan(step, service)
        };
        match (overwrite, change) {
            (Some(difference), _) => self.mark_overwritten(phase, &difference),
            (None, Some(_)) if *phase == Phase::Done => {
                self.later_write = Some(LaterWrite::AfterDone);
            }
            (None, Some(difference)) if !phase.is_finished() && !is_rolled_back(service) => {
                self.later_write = Some(LaterWrite::Concurrent(difference));
            }
            (None, _) => {}
        }
    }

    /// Ends the action because a later write replaced it. An earlier failure is still reported.
    fn mark_overwritten(&mut self, phase: &mut Phase, difference: &str) {
        self.later_write = Some(LaterWrite::Overwrite);
        let message = later_write_message(difference);
        *phase = match &*phase {
            Phase::Done => return,
            Phase::Failed(failure) => Phase::Failed(format!("{failure}; {message}")),
            _ if self.is_undone() => {
                Phase::Failed(format!("the engine was rolling it back; {message}"))
            }
            _ => Phase::Superseded(message),
        };
        // The counts would describe another spec.
        self.tasks.total = 0;
    }
}

fn is_rolled_back(service: &Service) -> bool {
    service.update.as_ref().is_some_and(UpdateStatus::is_rollback)
}

/// Describes the difference between two serialized specs, if there is any.
fn spec_change(old: &str, new: &str) -> Option<String> {
    if old == new {
        return None;
    }
    let parse = |spec: &str| serde_json::from_str::<Value>(spec).ok();
    let old = parse(old)?;
    let new = parse(new)?;
    (!same_spec(&old, &new)).then(|| describe_difference(&old, &new))
}

/// Describes how the service differs from the plan, if it no longer has the planned change.
fn difference_from_plan(step: &Step, service: &Service) -> Option<String> {
    let current: Value = serde_json::from_str(&service.spec).ok()?;
    // Every spec has a name, so a missing name means that the spec was not reported.
    current.get("Name")?;
    let previous = service.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
    // A deploy leaves it to others, such as an autoscaler, to change the replica count later.
    let has_change = is_only_write(step, previous.as_ref())
        || contains_change(&step.before, &step.after, &current)
        || step.change.is_deploy()
            && contains_change(&step.before, &without_scale(&step.after), &current);
    (!has_change).then(|| describe_difference(&step.after, &current))
}
