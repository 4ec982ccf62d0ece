//! The input to rules: a view of the model at one point in time, and a per-service view whose tasks
//! are classified once and shared by all rules.

mod crash_loop;
mod over;
pub(super) mod start_allowance;

use std::{
    cell::{Cell, OnceCell},
    collections::{HashMap, HashSet},
    time::Duration,
};

use self::start_allowance::{ends, engine_restarted, resting};
use super::{
    Began, Thresholds,
    error_class::{Why, why},
    rules::refusal::Refusal,
};
use crate::cluster::{
    Idle, Missing, Node, NodeId, Place, Service, Store, Task, TaskCheck, TaskId, TaskState,
    Timestamp, UpdateState, UpdateStatus,
};

/// How long a failure remains relevant and can be reported as a cause.
pub const LATELY: Duration = Duration::from_secs(15 * 60);

/// The model at one point in time.
pub struct Context<'a> {
    pub store: &'a Store,
    /// The current time on the manager's clock.
    pub now: Timestamp,
    pub thresholds: &'a Thresholds,
    again: Cell<Option<Timestamp>>,
}

impl<'a> Context<'a> {
    pub fn new(store: &'a Store, now: Timestamp, thresholds: &'a Thresholds) -> Self {
        Self { store, now, thresholds, again: Cell::new(None) }
    }

    /// Returns true if at least `limit` has passed since `since`, or if `since` is unknown.
    /// Otherwise, schedules a re-evaluation for when the limit is reached.
    pub fn lasts(&self, since: impl Into<Option<Timestamp>>, limit: Duration) -> bool {
        let Some(since) = since.into().filter(|since| since.age(self.now) < limit) else {
            return true;
        };
        self.again_at(since.shifted(nanos(limit)));
        false
    }

    /// Returns true if `at` is at most `within` ago, and schedules a re-evaluation for when that
    /// stops being true.
    pub fn recent(&self, at: impl Into<Option<Timestamp>>, within: Duration) -> bool {
        let Some(at) = at.into().filter(|at| at.age(self.now) <= within) else { return false };
        self.again_at(at.shifted(nanos(within)));
        true
    }

    fn again_at(&self, at: Timestamp) {
        if at > self.now && self.again.get().is_none_or(|before| at < before) {
            self.again.set(Some(at));
        }
    }

    /// Takes the next time at which the findings may change without any change to the model.
    pub fn take_again(&self) -> Option<Timestamp> {
        self.again.take()
    }

    /// Returns the nodes that are ready and active.
    pub fn usable(&self) -> impl Iterator<Item = &'a Node> {
        self.store.nodes().filter(|n| {
            n.state == crate::cluster::NodeState::Ready
                && n.availability == crate::cluster::Availability::Active
        })
    }

    /// Estimates when a running task started. Nodes report task states again after a leader change,
    /// which resets the timestamp, so the result is capped at the latest plausible start time.
    pub fn runs_since(&self, task: &Task) -> Option<Timestamp> {
        let start = match task.spec.health {
            TaskCheck::Own(check) => check.patience().max(self.thresholds.grace),
            TaskCheck::OfImage | TaskCheck::Off => self.thresholds.grace,
        };
        let start = nanos(task.spec.restart.delay.saturating_add(start));
        let latest = task.created.map(|created| created.shifted(start));
        task.since.into_iter().chain(latest).min()
    }

    /// Returns when a node entered its current state. Prefers the observed time and falls back to
    /// the node's `UpdatedAt`, which changes with its state but not with its reachability.
    pub fn state_since(&self, node: &Node) -> Option<Timestamp> {
        let seen = self.store.memory().node(&node.id).and_then(|m| m.state_since);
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
    pub changed: Option<Timestamp>,
    /// The running and desired task counts.
    pub missing: Missing,
    /// All tasks that the manager still retains.
    pub tasks: Vec<&'a Task>,
    /// Tasks that should be running but are not, oldest first. Excludes those that are waiting for
    /// their next scheduled run.
    pub waiting: Vec<&'a Task>,
    /// Tasks that are running on a node that is up.
    pub running: Vec<&'a Task>,
    /// Running tasks that are considered stable. Excludes tasks that are stopping and, in a crash
    /// loop, tasks that have not run for long enough.
    pub steady: Vec<&'a Task>,
    /// Failed tasks, newest first.
    pub failures: Vec<&'a Task>,
    /// Failures that the service has since recovered from.
    over: HashSet<&'a TaskId>,
    /// The failures and unexpected exits that make up a crash loop, newest first.
    pub looping: Vec<&'a Task>,
    /// Tasks that explain why the service is unhealthy, with their error classes, newest first.
    pub trouble: Vec<(&'a Task, Why)>,
    /// Tasks that were running on a node that is now down and have no running replacement.
    pub lost: Vec<&'a Task>,
    /// Slots that are idle because they are done, between runs, or not allowed to restart.
    pub rests: HashMap<Place<'a>, Idle>,
    /// The last time a task ended in each slot, or the deadline of a task that is stopping.
    pub(super) ended: HashMap<Place<'a>, Option<Timestamp>>,
    /// The failures since each slot's last clean exit, each with whether the slot is still empty.
    pub(super) series: Vec<(&'a Task, bool)>,
    /// True if replicas are missing because of an error rather than a normal startup delay.
    pub fails_now: bool,
    /// True if the service's tasks are failing on their own, not because a node was lost.
    pub fails_itself: bool,
    /// True if the service has a new problem that is unrelated to its completed rollback.
    pub is_past_undoing: bool,
    refusal: OnceCell<Option<Refusal<'a>>>,
    pub(super) kept_from: OnceCell<HashMap<Place<'a>, Option<Timestamp>>>,
    /// A cache of the failed tasks by slot.
    failed_in: OnceCell<HashMap<Place<'a>, Vec<&'a Task>>>,
}

impl<'a> ServiceContext<'a> {
    /// Classifies the tasks of `service`.
    pub fn new(cx: &'a Context<'a>, service: &'a Service) -> Self {
        let store = cx.store;
        // For a job, only the latest run is relevant.
        let tasks: Vec<&Task> =
            store.tasks_of(&service.id).filter(|t| service.is_of_this_run(t)).collect();
        let running: Vec<&Task> = tasks.iter().copied().filter(|t| store.is_running(t)).collect();
        let filled: HashSet<Place<'_>> = running.iter().map(|t| t.place()).collect();
        let (missing, rests) = resting(cx, service, &tasks);
        let on_its_way = |t: &&Task| {
            let waits = t.is_wanted() && !t.state.is_terminal() && !store.is_running(t);
            waits && !store.is_for_nobody(t)
        };
        let rest = |t: &Task| rests.contains_key(&t.place());
        let mut waiting: Vec<&Task> =
            tasks.iter().copied().filter(on_its_way).filter(|t| !rest(t)).collect();
        waiting.sort_by_key(|t| (t.created, &t.id));
        let failed = |t: &&Task| t.failed() && !t.went_with_its_node() && !engine_restarted(cx, t);
        let mut failures: Vec<&Task> = tasks.iter().copied().filter(failed).collect();
        failures.sort_by_key(|t| (std::cmp::Reverse(t.since), &t.id));
        let down = |t: &&Task| t.state == TaskState::Running && !store.is_running(t);
        let lost =
            tasks.iter().copied().filter(down).filter(|t| !filled.contains(&t.place())).collect();
        let mut new = Self {
            cx,
            service,
            changed: store.changed(service),
            missing,
            rests,
            ended: HashMap::new(),
            tasks,
            waiting,
            steady: running.iter().copied().filter(|t| t.is_wanted()).collect(),
            running,
            failures,
            over: HashSet::new(),
            looping: Vec::new(),
            trouble: Vec::new(),
            lost,
            series: Vec::new(),
            fails_now: false,
            fails_itself: false,
            is_past_undoing: false,
            refusal: OnceCell::new(),
            kept_from: OnceCell::new(),
            failed_in: OnceCell::new(),
        };
        new.find_loop();
        new.find_trouble(&filled);
        new
    }

    /// Collects the tasks that explain the service's state: waiting tasks with an error, failures
    /// in empty slots, and recent failures.
    ///
    /// Failures of an old spec are ignored unless they belong to a failed update. So are failures
    /// in a slot that later had a healthy task that was stopped deliberately.
    fn find_trouble(&mut self, filled: &HashSet<Place<'_>>) {
        let mut ended_well: HashMap<Place<'_>, Option<Timestamp>> = HashMap::new();
        let ended = |t: &&&Task| {
            t.state.is_terminal() && !t.state.is_failure() && self.lived_well(t)
                || t.ended_like_its_engine()
                    && self.lived(t) >= self.cx.thresholds.grace
                    && engine_restarted(self.cx, t)
        };
        // A task that ran until its node was lost shows that the slot had recovered.
        for task in self.tasks.iter().filter(ended).chain(&self.lost) {
            let end = ended_well.entry(task.place()).or_default();
            *end = task.since.max(*end);
        }
        let since_then = |t: &Task| {
            !self.over.contains(&t.id) && ended_well.get(&t.place()).is_none_or(|at| t.since >= *at)
        };
        let fails_now = |t: &Task| since_then(t) && !filled.contains(&t.place());
        self.is_past_undoing = self.is_past_undoing(fails_now);
        let ends = self.tasks.iter().filter_map(|t| Some((t.place(), ends(self.cx.store, t)?)));
        for (place, at) in ends {
            let end = self.ended.entry(place).or_default();
            *end = Some(at).max(*end);
        }
        let mut trouble: Vec<(&Task, Why)> =
            self.waiting.iter().filter_map(|task| Some((*task, why(task)?))).collect();
        self.fails_now = trouble.iter().any(|(task, _)| self.stays_so(task));
        // The tasks of a failed update stay relevant for as long as that update is reported.
        let undone = |u: &UpdateStatus| u.is_rollback() || u.state == UpdateState::Paused;
        let explains_update = self.service.update.as_ref().is_some_and(undone);
        let relevant = self.failures.iter().copied().filter(|t| self.is_relevant(t));
        for task in relevant.collect::<Vec<_>>() {
            let now = fails_now(task);
            if since_then(task) {
                self.series.push((task, now));
            }
            self.fails_now |= now;
            self.fails_itself |= now && task.state != TaskState::Orphaned;
            let goes_on = || self.looping.iter().any(|t| t.id == task.id);
            let counts = explains_update || !self.is_over(task);
            let lately = || counts && task.since.is_some_and(|at| at.age(self.cx.now) < LATELY);
            if (now || lately() || goes_on())
                && let Some(why) = why(task)
            {
                trouble.push((task, why));
            }
        }
        trouble.sort_by_key(|(t, _)| (std::cmp::Reverse(t.since), &t.id));
        self.trouble = trouble;
    }

    /// Returns true if a failed task belongs to the current spec or to a failed update. After a
    /// completed rollback, only one of the two counts, depending on `is_past_undoing`.
    fn is_relevant(&self, task: &Task) -> bool {
        let is_of_now = task.spec.template == self.service.template;
        let Some(u) = self.service.update.as_ref().filter(|u| u.is_rollback()) else {
            return is_of_now;
        };
        match (u.state == UpdateState::RollbackCompleted, self.is_past_undoing) {
            (true, true) => is_of_now,
            (true, false) => self.is_of_undone(u, task),
            (false, _) => is_of_now || task.since >= u.started,
        }
    }

    /// Returns true if `task` was created by an update that the engine rolled back. A
    /// placement-only update does not change the template, so its tasks are matched by time.
    pub fn is_of_undone(&self, u: &UpdateStatus, task: &Task) -> bool {
        let is_other = task.spec.template != self.service.template;
        task.created >= u.started
            && (is_other || u.completed.is_none() || task.since <= u.completed)
    }

    /// Returns true if a new problem has appeared since the rollback completed: the restored spec
    /// is failing, nothing is running, or replicas are missing much later.
    fn is_past_undoing(&self, fails_now: impl Fn(&Task) -> bool) -> bool {
        let is_over = |u: &&UpdateStatus| u.state == UpdateState::RollbackCompleted;
        let Some(u) = self.service.update.as_ref().filter(is_over) else { return false };
        let fails = self.failures.iter().any(|t| !self.is_of_undone(u, t) && fails_now(t));
        // All tasks were running when the rollback completed, so later losses are unrelated to it.
        let is_since =
            || !self.lost.is_empty() || self.waiting.iter().any(|t| t.created > u.completed);
        let is_short = self.is_short()
            && (self.running.is_empty() || is_since() || !self.cx.recent(u.completed, LATELY));
        fails || is_short || !self.looping.is_empty()
    }

    /// Returns the tasks whose error class matches the predicate.
    pub fn because(&self, is_so: impl Fn(&Why) -> bool) -> Vec<&'a Task> {
        let of_kind = self.trouble.iter().filter(|(_, why)| is_so(why)).map(|(task, _)| *task);
        of_kind.filter(|task| self.is_kept(task)).collect()
    }

    /// Returns why the waiting tasks cannot be scheduled. This checks every node, so the result is
    /// computed lazily and shared by all rules.
    pub fn refusal(&self) -> Option<&Refusal<'a>> {
        self.refusal.get_or_init(|| Refusal::of(self)).as_ref()
    }

    /// Formats the hostnames of the nodes that `tasks` are assigned to. Adds the prefix `at least`
    /// if the manager may have pruned failures on other nodes.
    pub fn hosts(&self, tasks: &[&Task]) -> String {
        let store = self.cx.store;
        let mut on: Vec<&str> =
            tasks.iter().filter_map(|t| Some(store.hostname(t.node.as_ref()?))).collect();
        on.sort_unstable();
        on.dedup();
        let failed = tasks.iter().any(|t| t.state.is_failure()) && self.history_is_full();
        let least = !on.is_empty() && failed && on.len() < store.nodes().len();
        format!("{}{}", if least { "at least " } else { "" }, names(on))
    }

    /// Returns the number of stable tasks, or the engine's running count if tasks are unavailable.
    pub fn holding(&self) -> u64 {
        if self.cx.store.tasks_refused() { self.missing.running } else { self.steady.len() as u64 }
    }

    /// Returns true if the service is missing tasks for any reason.
    pub fn is_short(&self) -> bool {
        !self.missing.none()
    }

    /// Returns true if the service is crash-looping and has fewer stable tasks than desired.
    pub fn is_unsteady(&self) -> bool {
        !self.looping.is_empty() && (self.steady.len() as u64) < self.missing.desired
    }

    /// Formats the task counts as `2/3`, or as `1 of 3 done` for a job.
    pub fn figures(&self) -> String {
        match self.missing.job {
            Some((done, total)) => format!("{done} of {total} done"),
            None => {
                let m = &self.missing;
                let done = if m.rests.done > 0 {
                    format!(", {} done", m.rests.done)
                } else {
                    String::new()
                };
                format!("{}/{}{done}", m.running, m.desired)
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
    pub fn short_since(&self) -> Began {
        if self.never_ran() {
            return self.service.created.into();
        }
        if self.cx.store.tasks_refused() {
            return Began::Unknown;
        }
        let store = self.cx.store;
        let lost = self.lost.iter().filter_map(|t| store.node(t.node.as_ref()?));
        let lost = lost.map(|node| self.cx.state_since(node));
        // A task that ran until its node was lost has not been waiting since its creation.
        let waiting = self.waiting.iter().filter(|t| t.state != TaskState::Running);
        let waiting = waiting.map(|t| t.created);
        let failures = self.series.iter().filter(|(_, now)| *now).map(|(t, _)| t.since);
        let looping = self.looping.iter().map(|t| t.since);
        let given_up = self.rests.iter().filter(|(_, idle)| **idle == Idle::GivenUp);
        let given_up = given_up.filter_map(|(place, _)| self.ended.get(place).copied());
        let all = waiting
            .chain(failures)
            .chain(given_up)
            .chain(looping)
            .chain(lost)
            .chain([self.down_since(), self.unplaced_since()]);
        let oldest = all.flatten().min().or(self.changed).max(self.service.created);
        if self.history_is_full() { Began::by(oldest) } else { oldest.into() }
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
        let ended_well = |t: &&&Task| t.state.is_terminal() && !failed.contains(&t.id);
        let last = self.tasks.iter().filter(ended_well).filter_map(|t| t.since).max();
        // The service was up until the last failure of a task that had run for a while.
        let mut ran_until = last;
        let mut down = None;
        for task in self.failures.iter().filter(|t| !self.is_over(t)) {
            let Some(at) = task.since.filter(|at| Some(*at) > ran_until) else { break };
            down = Some(at);
            if self.lived(task) >= self.cx.thresholds.grace {
                ran_until = Some(at);
            }
        }
        down
    }

    /// Returns when a slot became empty, if its previous task could not be scheduled and was
    /// canceled, and the replacement is not running yet.
    pub fn unplaced_since(&self) -> Option<Timestamp> {
        let is_unplaced =
            |t: &Task| t.desired == TaskState::Shutdown && t.node.is_none() && !t.err.is_empty();
        let unplaced = self.tasks.iter().filter(|t| is_unplaced(t));
        let mut places = HashMap::new();
        for task in unplaced {
            let since = places.entry(task.place()).or_insert(task.created);
            *since = task.created.max(*since);
        }
        if places.is_empty() {
            return None;
        }
        for task in &self.tasks {
            let ran_since = task.state.is_terminal()
                && places.get(&task.place()).is_some_and(|at| task.created > *at);
            if ran_since || task.state == TaskState::Running {
                places.remove(&task.place());
            }
        }
        self.waiting.iter().filter_map(|t| *places.get(&t.place())?).min()
    }

    /// Returns the lost node that explains the missing tasks, if any.
    pub fn lost_node(&self) -> Option<&'a NodeId> {
        self.lost.first().and_then(|t| t.node.as_ref())
    }
}

/// Formats names in the given order, such as `a, b, c, d and 4 more`.
pub fn names<'n>(all: impl IntoIterator<Item = &'n str>) -> String {
    let all: Vec<&str> = all.into_iter().collect();
    let mut said = all.iter().take(4).copied().collect::<Vec<_>>().join(", ");
    if all.len() > 4 {
        said += &format!(" and {} more", all.len() - 4);
    }
    said
}
