//! The input to rules: a view of the model at one point in time, and a per-service view whose tasks
//! are classified once and shared by all rules.

mod crash_loop;
pub(super) mod expected_delays;
mod resolved_failures;

use std::{
    cell::{Cell, OnceCell},
    collections::{HashMap, HashSet},
    time::Duration,
};

use self::expected_delays::{counts_and_idle_slots, end_time, engine_restarted};
use super::{
    Onset, Thresholds,
    error_class::{ErrorClass, classify},
    rules::placement_diagnosis::PlacementDiagnosis,
};
use crate::cluster::{
    IdleState, Node, NodeId, Service, ServiceProgress, SlotKey, Store, Task, TaskHealthCheck,
    TaskId, TaskState, Timestamp, UpdateState, UpdateStatus,
};

/// How long a failure remains relevant and can be reported as a cause.
pub const RECENT_WINDOW: Duration = Duration::from_secs(15 * 60);

/// The model at one point in time.
pub struct Context<'a> {
    pub store: &'a Store,
    /// The current time on the manager's clock.
    pub now: Timestamp,
    pub thresholds: &'a Thresholds,
    next_check: Cell<Option<Timestamp>>,
}

impl<'a> Context<'a> {
    pub fn new(store: &'a Store, now: Timestamp, thresholds: &'a Thresholds) -> Self {
        Self { store, now, thresholds, next_check: Cell::new(None) }
    }

    /// Returns true if at least `limit` has passed since `since`, or if `since` is unknown.
    /// Otherwise, schedules a re-evaluation for when the limit is reached.
    pub fn has_elapsed(&self, since: impl Into<Option<Timestamp>>, limit: Duration) -> bool {
        let Some(since) = since.into().filter(|since| since.age(self.now) < limit) else {
            return true;
        };
        self.schedule_check(since.add_nanos(nanos(limit)));
        false
    }

    /// Returns true if `at` is at most `within` ago, and schedules a re-evaluation for when that
    /// stops being true.
    pub fn is_recent(&self, at: impl Into<Option<Timestamp>>, within: Duration) -> bool {
        let Some(at) = at.into().filter(|at| at.age(self.now) <= within) else { return false };
        self.schedule_check(at.add_nanos(nanos(within)));
        true
    }

    fn schedule_check(&self, at: Timestamp) {
        if at > self.now && self.next_check.get().is_none_or(|before| at < before) {
            self.next_check.set(Some(at));
        }
    }

    /// Takes the next time at which the findings may change without any change to the model.
    pub fn take_next_check(&self) -> Option<Timestamp> {
        self.next_check.take()
    }

    /// Returns the nodes that are ready and active.
    pub fn schedulable_nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.store.nodes().filter(|n| {
            n.state == crate::cluster::NodeState::Ready
                && n.availability == crate::cluster::Availability::Active
        })
    }

    /// Estimates when a running task started. Nodes report task states again after a leader change,
    /// which resets the timestamp, so the result is capped at the latest plausible start time.
    pub fn running_since(&self, task: &Task) -> Option<Timestamp> {
        let start = match task.spec.health {
            TaskHealthCheck::Defined(check) => check.max_startup_time().max(self.thresholds.grace),
            TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => self.thresholds.grace,
        };
        let start = nanos(task.spec.restart.delay.saturating_add(start));
        let latest = task.created.map(|created| created.add_nanos(start));
        task.since.into_iter().chain(latest).min()
    }

    /// Returns when a node entered its current state. Prefers the observed time and falls back to
    /// the node's `UpdatedAt`, which changes with its state but not with its reachability.
    pub fn state_since(&self, node: &Node) -> Option<Timestamp> {
        let seen = self.store.observations().node(&node.id).and_then(|m| m.state_since);
        seen.or(node.updated)
    }
}

/// Converts a duration to nanoseconds, the unit of timestamps.
pub fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// A service with its tasks classified by state.
pub struct ServiceContext<'a> {
    pub cx: &'a Context<'a>,
    pub service: &'a Service,
    /// When the spec last changed, if known.
    pub changed_at: Option<Timestamp>,
    /// The running and desired task counts.
    pub missing: ServiceProgress,
    /// All tasks that the manager still retains.
    pub tasks: Vec<&'a Task>,
    /// Tasks that should be running but are not, oldest first. Excludes those that are waiting for
    /// their next scheduled run.
    pub waiting: Vec<&'a Task>,
    /// Tasks that are running on a node that is up.
    pub running: Vec<&'a Task>,
    /// Running tasks that are considered stable. Excludes tasks that are stopping and, in a crash
    /// loop, tasks that have not run for long enough.
    pub stable: Vec<&'a Task>,
    /// Failed tasks, newest first.
    pub failures: Vec<&'a Task>,
    /// Failures that the service has since recovered from.
    resolved_failures: HashSet<&'a TaskId>,
    /// The failures and unexpected exits that make up a crash loop, newest first.
    pub looping: Vec<&'a Task>,
    /// Tasks that explain why the service is unhealthy, with their error classes, newest first.
    pub task_errors: Vec<(&'a Task, ErrorClass)>,
    /// Tasks that were running on a node that is now down and have no running replacement.
    pub lost: Vec<&'a Task>,
    /// Slots that are idle because they are done, between runs, or not allowed to restart.
    pub idle_slots: HashMap<SlotKey<'a>, IdleState>,
    /// The last time a task ended in each slot, or the deadline of a task that is stopping.
    pub(super) slot_ended_at: HashMap<SlotKey<'a>, Option<Timestamp>>,
    /// The failures since each slot's last clean exit, each with whether the slot is still empty.
    pub(super) failure_streak: Vec<(&'a Task, bool)>,
    /// True if replicas are missing because of an error rather than a normal startup delay.
    pub is_failing: bool,
    /// True if the service's tasks are failing on their own, not because a node was lost.
    pub has_own_failures: bool,
    /// True if the service has a new problem that is unrelated to its completed rollback.
    pub has_problem_after_rollback: bool,
    placement_diagnosis: OnceCell<Option<PlacementDiagnosis<'a>>>,
    pub(super) history_cutoffs: OnceCell<HashMap<SlotKey<'a>, Option<Timestamp>>>,
    /// A cache of the failed tasks by slot.
    failures_by_slot: OnceCell<HashMap<SlotKey<'a>, Vec<&'a Task>>>,
}

impl<'a> ServiceContext<'a> {
    /// Classifies the tasks of `service`.
    pub fn new(cx: &'a Context<'a>, service: &'a Service) -> Self {
        let store = cx.store;
        // For a job, only the latest run is relevant.
        let tasks: Vec<&Task> =
            store.tasks_of(&service.id).filter(|t| service.is_current_iteration(t)).collect();
        let running: Vec<&Task> = tasks.iter().copied().filter(|t| store.is_running(t)).collect();
        let filled: HashSet<SlotKey<'_>> = running.iter().map(|t| t.slot_key()).collect();
        let (missing, idle_slots) = counts_and_idle_slots(cx, service, &tasks);
        let is_waiting = |t: &&Task| {
            let waits = t.is_wanted() && !t.state.is_terminal() && !store.is_running(t);
            waits && !store.is_on_unjoined_node(t)
        };
        let is_idle = |t: &Task| idle_slots.contains_key(&t.slot_key());
        let mut waiting: Vec<&Task> =
            tasks.iter().copied().filter(is_waiting).filter(|t| !is_idle(t)).collect();
        waiting.sort_by_key(|t| (t.created, &t.id));
        let failed =
            |t: &&Task| t.failed() && !t.was_orphaned_by_node_removal() && !engine_restarted(cx, t);
        let mut failures: Vec<&Task> = tasks.iter().copied().filter(failed).collect();
        failures.sort_by_key(|t| (std::cmp::Reverse(t.since), &t.id));
        let down = |t: &&Task| t.state == TaskState::Running && !store.is_running(t);
        let lost = tasks
            .iter()
            .copied()
            .filter(down)
            .filter(|t| !filled.contains(&t.slot_key()))
            .collect();
        let mut context = Self {
            cx,
            service,
            changed_at: store.spec_changed_at(service),
            missing,
            idle_slots,
            slot_ended_at: HashMap::new(),
            tasks,
            waiting,
            stable: running.iter().copied().filter(|t| t.is_wanted()).collect(),
            running,
            failures,
            resolved_failures: HashSet::new(),
            looping: Vec::new(),
            task_errors: Vec::new(),
            lost,
            failure_streak: Vec::new(),
            is_failing: false,
            has_own_failures: false,
            has_problem_after_rollback: false,
            placement_diagnosis: OnceCell::new(),
            history_cutoffs: OnceCell::new(),
            failures_by_slot: OnceCell::new(),
        };
        context.detect_crash_loop();
        context.find_task_errors(&filled);
        context
    }

    /// Collects the tasks that explain the service's state: waiting tasks with an error, failures
    /// in empty slots, and recent failures.
    ///
    /// Failures of an old spec are ignored unless they belong to a failed update. So are failures
    /// in a slot that later had a healthy task that was stopped deliberately.
    fn find_task_errors(&mut self, filled: &HashSet<SlotKey<'_>>) {
        let mut clean_exits: HashMap<SlotKey<'_>, Option<Timestamp>> = HashMap::new();
        let ended = |t: &&&Task| {
            t.state.is_terminal() && !t.state.is_failure() && self.outlived_failures(t)
                || t.looks_like_engine_restart()
                    && self.run_time(t) >= self.cx.thresholds.grace
                    && engine_restarted(self.cx, t)
        };
        // A task that ran until its node was lost shows that the slot had recovered.
        for task in self.tasks.iter().filter(ended).chain(&self.lost) {
            let end = clean_exits.entry(task.slot_key()).or_default();
            *end = task.since.max(*end);
        }
        let is_unresolved = |t: &Task| {
            !self.resolved_failures.contains(&t.id)
                && clean_exits.get(&t.slot_key()).is_none_or(|at| t.since >= *at)
        };
        let is_failing = |t: &Task| is_unresolved(t) && !filled.contains(&t.slot_key());
        self.has_problem_after_rollback = self.has_problem_after_rollback(is_failing);
        let ends =
            self.tasks.iter().filter_map(|t| Some((t.slot_key(), end_time(self.cx.store, t)?)));
        for (slot, at) in ends {
            let end = self.slot_ended_at.entry(slot).or_default();
            *end = Some(at).max(*end);
        }
        let mut task_errors: Vec<(&Task, ErrorClass)> =
            self.waiting.iter().filter_map(|task| Some((*task, classify(task)?))).collect();
        self.is_failing = task_errors.iter().any(|(task, _)| self.has_persistent_error(task));
        // The tasks of a failed update stay relevant for as long as that update is reported.
        let has_failed =
            |update: &UpdateStatus| update.is_rollback() || update.state == UpdateState::Paused;
        let explains_update = self.service.update.as_ref().is_some_and(has_failed);
        let relevant = self.failures.iter().copied().filter(|t| self.is_relevant(t));
        for task in relevant.collect::<Vec<_>>() {
            let now = is_failing(task);
            if is_unresolved(task) {
                self.failure_streak.push((task, now));
            }
            self.is_failing |= now;
            self.has_own_failures |= now && task.state != TaskState::Orphaned;
            let is_in_loop = || self.looping.iter().any(|t| t.id == task.id);
            let counts = explains_update || !self.is_resolved(task);
            let is_recent_failure =
                || counts && task.since.is_some_and(|at| at.age(self.cx.now) < RECENT_WINDOW);
            if (now || is_recent_failure() || is_in_loop())
                && let Some(class) = classify(task)
            {
                task_errors.push((task, class));
            }
        }
        task_errors.sort_by_key(|(t, _)| (std::cmp::Reverse(t.since), &t.id));
        self.task_errors = task_errors;
    }

    /// Returns true if a failed task belongs to the current spec or to a failed update. After a
    /// completed rollback, only one of the two counts, depending on `has_problem_after_rollback`.
    fn is_relevant(&self, task: &Task) -> bool {
        let has_current_spec = task.spec.template == self.service.template;
        let Some(update) = self.service.update.as_ref().filter(|update| update.is_rollback())
        else {
            return has_current_spec;
        };
        match (update.state == UpdateState::RollbackCompleted, self.has_problem_after_rollback) {
            (true, true) => has_current_spec,
            (true, false) => self.is_from_rolled_back_update(update, task),
            (false, _) => has_current_spec || task.since >= update.started,
        }
    }

    /// Returns true if `task` was created by an update that the engine rolled back. A
    /// placement-only update does not change the template, so its tasks are matched by time.
    pub fn is_from_rolled_back_update(&self, update: &UpdateStatus, task: &Task) -> bool {
        let has_other_spec = task.spec.template != self.service.template;
        task.created >= update.started
            && (has_other_spec || update.completed.is_none() || task.since <= update.completed)
    }

    /// Returns true if a new problem has appeared since the rollback completed: the restored spec
    /// is failing, nothing is running, or replicas are missing much later.
    fn has_problem_after_rollback(&self, is_failing: impl Fn(&Task) -> bool) -> bool {
        let is_rollback_complete =
            |update: &&UpdateStatus| update.state == UpdateState::RollbackCompleted;
        let Some(update) = self.service.update.as_ref().filter(is_rollback_complete) else {
            return false;
        };
        let fails = self
            .failures
            .iter()
            .any(|t| !self.is_from_rolled_back_update(update, t) && is_failing(t));
        // All tasks were running when the rollback completed, so later losses are unrelated to it.
        let has_new_losses =
            || !self.lost.is_empty() || self.waiting.iter().any(|t| t.created > update.completed);
        let is_short = self.is_missing_tasks()
            && (self.running.is_empty()
                || has_new_losses()
                || !self.cx.is_recent(update.completed, RECENT_WINDOW));
        fails || is_short || !self.looping.is_empty()
    }

    /// Returns the tasks whose error class matches the predicate.
    pub fn tasks_with_error(&self, predicate: impl Fn(&ErrorClass) -> bool) -> Vec<&'a Task> {
        let of_kind =
            self.task_errors.iter().filter(|(_, class)| predicate(class)).map(|(task, _)| *task);
        of_kind.filter(|task| self.is_retained(task)).collect()
    }

    /// Returns why the waiting tasks cannot be scheduled. This checks every node, so the result is
    /// computed lazily and shared by all rules.
    pub fn placement_diagnosis(&self) -> Option<&PlacementDiagnosis<'a>> {
        self.placement_diagnosis.get_or_init(|| PlacementDiagnosis::analyze(self)).as_ref()
    }

    /// Formats the hostnames of the nodes that `tasks` are assigned to. Adds `and possibly others`
    /// if the manager may have pruned failures on other nodes.
    pub fn hosts(&self, tasks: &[&Task]) -> String {
        let store = self.cx.store;
        let mut hostnames: Vec<&str> =
            tasks.iter().filter_map(|t| Some(store.hostname(t.node.as_ref()?))).collect();
        hostnames.sort_unstable();
        hostnames.dedup();
        let failed = tasks.iter().any(|t| t.state.is_failure()) && self.history_is_full();
        let is_lower_bound =
            !hostnames.is_empty() && failed && hostnames.len() < store.nodes().len();
        format_names(hostnames) + if is_lower_bound { " and possibly others" } else { "" }
    }

    /// Returns the number of stable tasks, or the engine's running count if tasks are unavailable.
    pub fn stable_count(&self) -> u64 {
        if self.cx.store.tasks_unavailable() {
            self.missing.running
        } else {
            self.stable.len() as u64
        }
    }

    /// Returns true if the service is missing tasks for any reason.
    pub fn is_missing_tasks(&self) -> bool {
        !self.missing.is_satisfied()
    }

    /// Returns true if the service is crash-looping and has fewer stable tasks than desired.
    pub fn is_unstable(&self) -> bool {
        !self.looping.is_empty() && (self.stable.len() as u64) < self.missing.desired
    }

    /// Formats the task counts as `2/3`, or as `1 of 3 done` for a job.
    pub fn format_counts(&self) -> String {
        self.format_counts_with("")
    }

    /// Like [`Self::format_counts`], but labels the ratio, as in `1/3 running`.
    pub fn format_running(&self) -> String {
        self.format_counts_with(" running")
    }

    fn format_counts_with(&self, label: &str) -> String {
        match self.missing.job {
            Some((done, total)) => format!("{done} of {total} done"),
            None => {
                let m = &self.missing;
                let done =
                    if m.idle.done > 0 { format!(", {} done", m.idle.done) } else { String::new() };
                format!("{}/{}{label}{done}", m.running, m.desired)
            }
        }
    }

    /// Returns true if the service was never updated and none of its retained tasks ever ran.
    pub fn never_ran(&self) -> bool {
        let ran = |t: &&Task| match t.state {
            TaskState::Running | TaskState::Complete | TaskState::Orphaned => true,
            // The last status message shows how far a stopped or failed task got.
            TaskState::Failed | TaskState::Shutdown | TaskState::Remove => {
                t.err.starts_with("task: non-zero exit")
                    || matches!(&*t.message, "started" | "finished")
                    // A stopped task only reports "shutdown". If it has a container, it ran or was
                    // about to.
                    || &*t.message == "shutdown" && t.container.is_some()
            }
            // An evicted task may have been running for a long time.
            TaskState::Rejected => t.was_evicted(),
            _ => false,
        };
        let is_first = self.service.update.is_none() && self.service.previous.is_none();
        is_first && !self.tasks.is_empty() && !self.tasks.iter().any(ran)
    }

    /// Returns when the service started missing replicas or crash-looping.
    ///
    /// This is the earliest of the oldest failure since the last change, the creation of the oldest
    /// waiting task, and the loss of a node. The result is only an upper bound if the task history
    /// is full, and is unknown if tasks are unavailable.
    pub fn degraded_since(&self) -> Onset {
        if self.never_ran() {
            return self.service.created.into();
        }
        if self.cx.store.tasks_unavailable() {
            return Onset::Unknown;
        }
        let store = self.cx.store;
        let lost = self.lost.iter().filter_map(|t| store.node(t.node.as_ref()?));
        let lost = lost.map(|node| self.cx.state_since(node));
        // A task that ran until its node was lost has not been waiting since its creation.
        let waiting = self.waiting.iter().filter(|t| t.state != TaskState::Running);
        let waiting = waiting.map(|t| t.created);
        let failures = self.failure_streak.iter().filter(|(_, now)| *now).map(|(t, _)| t.since);
        let looping = self.looping.iter().map(|t| t.since);
        let given_up = self.idle_slots.iter().filter(|(_, idle)| **idle == IdleState::GivenUp);
        let given_up = given_up.filter_map(|(slot, _)| self.slot_ended_at.get(slot).copied());
        let all = waiting
            .chain(failures)
            .chain(given_up)
            .chain(looping)
            .chain(lost)
            .chain([self.down_since(), self.unscheduled_since()]);
        let oldest = all.flatten().min().or(self.changed_at).max(self.service.created);
        if self.history_is_full() { Onset::by(oldest) } else { oldest.into() }
    }

    /// Returns when the service went down, if its last task failed and no replacement is running
    /// yet. The failed task may have any spec, so the outage spans updates and rollbacks.
    pub fn down_since(&self) -> Option<Timestamp> {
        let runs = !self.running.is_empty() || !self.lost.is_empty();
        if runs || self.service.mode.is_job() || self.missing.desired == 0 {
            return None;
        }
        let failed: HashSet<_> = self.failures.iter().map(|t| &t.id).collect();
        // This includes tasks that ended because their node was lost.
        let ended_cleanly = |t: &&&Task| t.state.is_terminal() && !failed.contains(&t.id);
        let last = self.tasks.iter().filter(ended_cleanly).filter_map(|t| t.since).max();
        // The service was up until the last failure of a task that had run for a while.
        let mut ran_until = last;
        let mut down = None;
        for task in self.failures.iter().filter(|t| !self.is_resolved(t)) {
            let Some(at) = task.since.filter(|at| Some(*at) > ran_until) else { break };
            down = Some(at);
            if self.run_time(task) >= self.cx.thresholds.grace {
                ran_until = Some(at);
            }
        }
        down
    }

    /// Returns when a slot became empty, if its previous task could not be scheduled and was
    /// canceled, and the replacement is not running yet.
    pub fn unscheduled_since(&self) -> Option<Timestamp> {
        let is_unplaced =
            |t: &Task| t.desired == TaskState::Shutdown && t.node.is_none() && !t.err.is_empty();
        let unplaced = self.tasks.iter().filter(|t| is_unplaced(t));
        let mut slots = HashMap::new();
        for task in unplaced {
            let since = slots.entry(task.slot_key()).or_insert(task.created);
            *since = task.created.max(*since);
        }
        if slots.is_empty() {
            return None;
        }
        for task in &self.tasks {
            let ran_since = task.state.is_terminal()
                && slots.get(&task.slot_key()).is_some_and(|at| task.created > *at);
            if ran_since || task.state == TaskState::Running {
                slots.remove(&task.slot_key());
            }
        }
        self.waiting.iter().filter_map(|t| *slots.get(&t.slot_key())?).min()
    }

    /// Returns the lost node that explains the missing tasks, if any.
    pub fn lost_node(&self) -> Option<&'a NodeId> {
        self.lost.first().and_then(|t| t.node.as_ref())
    }
}

/// Formats names in the given order, such as `a, b, c, d and 4 more`.
pub fn format_names<'n>(all: impl IntoIterator<Item = &'n str>) -> String {
    let all: Vec<&str> = all.into_iter().collect();
    let mut text = all.iter().take(4).copied().collect::<Vec<_>>().join(", ");
    if all.len() > 4 {
        text += &format!(" and {} more", all.len() - 4);
    }
    text
}
