//! The input to rules: a view of the model at one point in time, and a per-service view whose tasks
//! are classified once and shared by all rules.

mod backstop;
pub(crate) mod expected_delays;

use std::{cell::OnceCell, time::Duration};

use hashbrown::{HashMap, HashSet};
use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Clock, Node, NodeId, Service, ServiceProgress, SlotKey, Store, Task, TaskState, Timestamp,
    UpdateState, UpdateStatus,
    history::{CrashLoop, IdleState, ServiceHistory, SlotHistory},
};

use self::expected_delays::{counts_and_idle_slots, has_disk_full_error, has_space_again};
use super::{
    error_class::{ErrorClass, classify},
    placement_diagnosis::PlacementDiagnosis,
};
use crate::problem::{Onset, Thresholds};
use skep_cluster::history::RECENT_WINDOW;

/// The model at one point in time.
pub struct Context<'a> {
    pub store: &'a Store,
    /// The current time on the manager's clock.
    pub now: Timestamp,
    pub thresholds: &'a Thresholds,
    pub clock: Clock,
}

impl<'a> Context<'a> {
    pub fn new(store: &'a Store, now: Timestamp, thresholds: &'a Thresholds) -> Self {
        Self { store, now, thresholds, clock: Clock::new(now) }
    }

    /// See [`Clock::has_elapsed`].
    pub fn has_elapsed(&self, since: impl Into<Option<Timestamp>>, limit: Duration) -> bool {
        self.clock.has_elapsed(since.into(), limit)
    }

    /// See [`Clock::is_recent`].
    pub fn is_recent(&self, at: impl Into<Option<Timestamp>>, within: Duration) -> bool {
        self.clock.is_recent(at.into(), within)
    }

    /// Returns the nodes that are ready and active.
    pub fn schedulable_nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.store.nodes().filter(|n| {
            n.state == skep_cluster::NodeState::Ready
                && n.availability == skep_cluster::Availability::Active
        })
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
    pub history: ServiceHistory<'a>,
    /// Tasks that should be running but are not, oldest first. Excludes those that are waiting for
    /// their next scheduled run.
    pub waiting: Vec<&'a Task>,
    /// Tasks that are running on a node that is up.
    pub running: Vec<&'a Task>,
    /// Running tasks that are considered stable. Excludes tasks that are stopping and, in a crash
    /// loop, tasks that have not run for long enough.
    pub stable: Vec<&'a Task>,
    /// The failures and unexpected exits that make up a crash loop, newest first.
    pub looping: Vec<&'a Task>,
    /// The time between the failures of the crash loop, if it is regular.
    pub loop_interval: Option<Duration>,
    /// Tasks that explain why the service is unhealthy, with their error classes, newest first.
    pub task_errors: Vec<(&'a Task, ErrorClass)>,
    /// Tasks that were running on a node that is now down and have no running replacement.
    pub lost: Vec<&'a Task>,
    /// Slots that are idle because they are done, between runs, or not allowed to restart.
    pub idle_slots: HashMap<SlotKey<'a>, IdleState>,
    /// The unresolved failures, each with whether the slot is still empty.
    pub(crate) failure_streak: Vec<(&'a Task, bool)>,
    /// True if replicas are missing because of an error rather than a normal startup delay.
    pub is_failing: bool,
    /// True if the service's tasks are failing on their own, not because a node was lost.
    pub has_own_failures: bool,
    /// True if the service has a new problem that is unrelated to its completed rollback.
    pub has_problem_after_rollback: bool,
    placement_diagnosis: OnceCell<Option<PlacementDiagnosis<'a>>>,
}

impl<'a> ServiceContext<'a> {
    /// Classifies the tasks of `service`.
    pub fn new(cx: &'a Context<'a>, service: &'a Service) -> Self {
        let store = cx.store;
        let mut history =
            ServiceHistory::new(service, store, cx.thresholds.crash_limits(), &cx.clock);
        history.resolve(|task| {
            has_disk_full_error(task)
                && task.node.as_ref().is_some_and(|node| has_space_again(cx, node))
        });
        let (missing, idle_slots) = counts_and_idle_slots(cx, service, &history.tasks);
        let mut running = Vec::new();
        let mut waiting = Vec::new();
        let mut lost = Vec::new();
        for slot in history.tasks.slots() {
            for task in slot.tasks().filter(|task| !task.state.is_terminal()) {
                if store.is_running(task) {
                    running.push(task);
                    continue;
                }
                if task.state == TaskState::Running && is_vacant(slot, store) {
                    lost.push(task);
                }
                let is_idle = idle_slots.contains_key(&task.slot_key());
                if task.is_wanted() && !is_idle && !store.is_on_unjoined_node(task) {
                    waiting.push(task);
                }
            }
        }
        waiting.sort_unstable_by_key(|t| (t.created, &t.id));
        let changed_at = store.spec_changed_at(service);
        let crash_loop = history.has_unresolved_crashes().then(|| {
            history
                .crash_loop(changed_at.filter(|_| last_change_affected_tasks(service)), &cx.clock)
        });
        let (looping, stable, loop_interval) = match crash_loop.flatten() {
            Some(CrashLoop { crashes, stable, interval, .. }) => (crashes, stable, interval),
            None => (Vec::new(), running.iter().copied().filter(|t| t.is_wanted()).collect(), None),
        };
        let mut context = Self {
            cx,
            service,
            changed_at,
            missing,
            idle_slots,
            history,
            waiting,
            stable,
            running,
            looping,
            loop_interval,
            task_errors: Vec::new(),
            lost,
            failure_streak: Vec::new(),
            is_failing: false,
            has_own_failures: false,
            has_problem_after_rollback: false,
            placement_diagnosis: OnceCell::new(),
        };
        context.find_task_errors();
        context
    }

    /// Returns all tasks that the manager retains.
    /// For a job, these are the tasks of the latest run.
    pub fn tasks(&self) -> &[&'a Task] {
        self.history.tasks.tasks()
    }

    /// Returns true if the service has recovered from the failure of `task`.
    pub fn is_resolved(&self, task: &Task) -> bool {
        self.history.unresolved_crash(task).is_none()
    }

    /// Returns true if the failure of `task` is unresolved, no task has worked in its slot since,
    /// and none runs there now.
    fn leaves_slot_vacant(&self, task: &Task) -> bool {
        self.history.unresolved_crash(task).is_some_and(|crash| !crash.has_worked_since)
            && is_vacant(self.history.tasks.slot(task.slot_key()), self.cx.store)
    }

    /// Collects the tasks that explain the service's state: waiting tasks with an error, failures
    /// in empty slots, and recent failures.
    ///
    /// Failures that are resolved or have an old spec are ignored, unless they belong to
    /// a failed update.
    fn find_task_errors(&mut self) {
        self.has_problem_after_rollback = self.has_problem_after_rollback();
        let mut task_errors: Vec<(&Task, ErrorClass)> =
            self.waiting.iter().filter_map(|task| Some((*task, classify(task)?))).collect();
        self.is_failing = task_errors.iter().any(|(task, _)| self.has_persistent_error(task));
        // The tasks of a failed update stay relevant for as long as that update is reported.
        let has_failed =
            |update: &UpdateStatus| update.is_rollback() || update.state == UpdateState::Paused;
        let explains_update = self.service.update.as_ref().is_some_and(has_failed)
            && !self.has_problem_after_rollback;
        let looping: HashSet<_> = self.looping.iter().map(|task| &task.id).collect();
        for &task in &self.history.failures {
            let is_resolved = self.is_resolved(task);
            if !self.is_relevant(task) || (is_resolved && !explains_update) {
                continue;
            }
            let is_vacant = self.leaves_slot_vacant(task);
            if !is_resolved {
                self.failure_streak.push((task, is_vacant));
            }
            self.is_failing |= is_vacant;
            self.has_own_failures |= is_vacant && task.state != TaskState::Orphaned;
            let is_recent = task.since.is_some_and(|at| at.age(self.cx.now) < RECENT_WINDOW);
            if (is_vacant || is_recent || looping.contains(&task.id))
                && let Some(class) = classify(task)
            {
                task_errors.push((task, class));
            }
        }
        task_errors.shared_sort_by_key(|(t, _)| (std::cmp::Reverse(t.since), &t.id));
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

    /// Returns the tasks of a paused or rolled-back update that exited with code 0 although they
    /// should have kept running. That is how an unhealthy server that shuts down cleanly appears.
    pub fn exits_of_failed_update(&self) -> Vec<&'a Task> {
        let has_failed = |update: &&UpdateStatus| {
            !self.has_problem_after_rollback
                && (update.is_rollback() || update.state == UpdateState::Paused)
        };
        let Some(update) = self.service.update.as_ref().filter(has_failed) else {
            return Vec::new();
        };
        let mut tasks = self.tasks().to_vec();
        tasks.retain(|t| {
            t.completed_unexpectedly() && t.created >= update.started && self.is_relevant(t)
        });
        tasks.shared_sort_by_key(|task| (std::cmp::Reverse(task.since), &task.id));
        tasks
    }

    /// Returns true if a new problem has appeared since the rollback completed: the restored spec
    /// is failing, nothing is running, or replicas are missing much later.
    fn has_problem_after_rollback(&self) -> bool {
        let is_rollback_complete =
            |update: &&UpdateStatus| update.state == UpdateState::RollbackCompleted;
        let Some(update) = self.service.update.as_ref().filter(is_rollback_complete) else {
            return false;
        };
        let fails = self
            .history
            .failures
            .iter()
            .any(|t| !self.is_from_rolled_back_update(update, t) && self.leaves_slot_vacant(t));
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
    pub fn format_hostnames(&self, tasks: &[&Task]) -> String {
        let store = self.cx.store;
        let mut hostnames: Vec<&str> =
            tasks.iter().filter_map(|t| Some(store.hostname(t.node.as_ref()?))).collect();
        hostnames.sort_unstable();
        hostnames.dedup();
        let failed = tasks.iter().any(|t| t.state.is_failure()) && self.history_is_full();
        let is_lower_bound =
            !hostnames.is_empty() && failed && hostnames.len() < store.nodes().len();
        name_list(hostnames) + if is_lower_bound { " and possibly others" } else { "" }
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

    /// Returns true if the latest run of a swarm-cronjob service has failed or can't start.
    pub fn has_failed_cron_run(&self) -> bool {
        self.service.is_cron_job() && (self.is_failing || self.is_unstable())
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

    /// Returns true if the service was never updated, and its whole task history is known and has
    /// no task that ran.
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
        is_first
            && !self.tasks().is_empty()
            && !self.tasks().iter().any(ran)
            && !self.history_is_full()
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
        let given_up = given_up.map(|(slot, _)| self.slot_ended_at(*slot));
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
        let failed: HashSet<_> = self.history.failures.iter().map(|t| &t.id).collect();
        // This includes tasks that ended because their node was lost.
        let ended_cleanly = |t: &&&Task| t.state.is_terminal() && !failed.contains(&t.id);
        let last = self.tasks().iter().filter(ended_cleanly).filter_map(|t| t.since).max();
        let mut down = None;
        for crash in self.history.failures.iter().filter_map(|t| self.history.unresolved_crash(t)) {
            if crash.task.since <= last {
                break;
            }
            down = crash.task.since;
            // The service was up until the last failure of a task that had run for a while.
            if crash.run_time >= self.cx.thresholds.grace {
                break;
            }
        }
        down
    }

    /// Returns when a slot became empty, if its previous task could not be scheduled and was
    /// canceled, and the replacement is not running yet.
    pub fn unscheduled_since(&self) -> Option<Timestamp> {
        let vacated_at = |waiting: &&Task| {
            let slot = self.history.tasks.slot(waiting.slot_key());
            let created = slot
                .newest(|t| {
                    t.desired == TaskState::Shutdown && t.node.is_none() && !t.err.is_empty()
                })?
                .created;
            let has_run_since = |t: &Task| {
                t.state == TaskState::Running || (t.state.is_terminal() && t.created > created)
            };
            created.filter(|_| !slot.tasks().any(has_run_since))
        };
        self.waiting.iter().filter_map(vacated_at).min()
    }

    /// Returns how many terminated tasks the manager retains per slot, if it prunes any. In
    /// testing, it retained all tasks of a job.
    fn history_limit(&self) -> Option<usize> {
        let limit = self.cx.store.info().terminated_tasks_per_slot();
        limit.filter(|_| !self.service.mode.is_job())
    }

    /// Returns true if `task` is live or within its slot's history limit. The manager sometimes
    /// retains one extra task, which would make failure counts fluctuate during a crash loop.
    fn is_retained(&self, task: &Task) -> bool {
        !task.state.is_terminal()
            || self.history_limit().is_none_or(|n| self.history.tasks.terminated_after(task) < n)
    }

    /// Returns the crash-looping tasks that are within the task history limit.
    pub fn retained_loop_tasks(&self) -> Vec<&'a Task> {
        self.looping.iter().copied().filter(|task| self.is_retained(task)).collect()
    }

    /// Returns true if the current failures reach back to the start of a slot's history, so earlier
    /// ones may have been pruned.
    pub fn history_is_full(&self) -> bool {
        let limit = self.history_limit().unwrap_or(1);
        let mut failed = self.failure_streak.iter().map(|(task, _)| task).chain(&self.looping);
        !self.service.mode.is_job()
            && failed.any(|task| 1 + self.history.tasks.terminated_after(task) >= limit)
    }

    /// Returns the lost node that explains the missing tasks, if any.
    pub fn lost_node(&self) -> Option<&'a NodeId> {
        self.lost.first().and_then(|t| t.node.as_ref())
    }
}

/// Returns true if no task is running in `slot`.
fn is_vacant(slot: SlotHistory<'_, '_>, store: &Store) -> bool {
    slot.newest(|task| store.is_running(task)).is_none()
}

/// Returns false if the last change left the service's tasks alone, as a label change does.
fn last_change_affected_tasks(service: &Service) -> bool {
    service.update.is_some()
        || service.previous_template != Some(service.template)
        || service.previous_replicas() == Some(0)
}
