//! Finds the crashes that a service has not recovered from, and detects crash loops among them.

use std::{cmp::Reverse, collections::HashSet, time::Duration};

use skep_base::sort::SharedSort;

use super::{
    engine_restart::ended_by_engine_restart,
    slots::{SlotHistory, TaskHistory, slot_range},
};
use crate::{Clock, Service, Store, Task, TaskHealthCheck, TaskId, TaskState, Timestamp};

/// How long a failure remains relevant. This is also the longest gap within a crash loop.
pub const RECENT_WINDOW: Duration = Duration::from_secs(15 * 60);
/// A program that daemonizes exits within this time. Longer runs may be intentional periodic work.
const EARLY_EXIT_THRESHOLD: Duration = Duration::from_secs(5);
/// The minimum time that a task must run after a crash to count as up.
const MIN_RUN_TIME: Duration = Duration::from_secs(3);
/// The minimum uptime after a crash before a plan assumes that more tasks of that spec will work.
const MIN_PROVEN_UPTIME: Duration = Duration::from_secs(30);
/// A task that ran this long worked, even if it crashed afterward.
const HEALTHY_RUN_TIME: Duration = Duration::from_secs(60);
/// How long a service is watched for a repeat of its crashes, or of those before a change.
pub const OBSERVATION_PERIOD: Duration = Duration::from_secs(180);
/// The maximum time between two fetches of a failing service's tasks.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(45);
/// The number of terminated tasks that a manager retains per slot by default.
const DEFAULT_RETAINED: usize = 4;

/// The configurable limits of crash loop detection.
#[derive(Clone, Copy, Debug)]
pub struct CrashLimits {
    /// The time that a task normally needs to start, and the minimum run time for a recovery.
    pub grace: Duration,
    /// The number of crashes within `within` that counts as a crash loop.
    pub crashes: usize,
    pub within: Duration,
}

impl CrashLimits {
    pub const DEFAULT: Self =
        Self { grace: Duration::from_secs(15), crashes: 3, within: Duration::from_secs(90) };
}

/// A task that failed, or that exited with code 0 when it should have kept running.
#[derive(Clone, Copy)]
pub struct Crash<'t> {
    pub task: &'t Task,
    /// The longest time that the task can have run.
    pub run_time: Duration,
    /// True if a later task in the slot worked until Swarm stopped it, as in a drain. The crash may
    /// still repeat, but it does not explain why the slot is empty.
    pub has_worked_since: bool,
}

/// Repeated crashes of a service's current spec.
pub struct CrashLoop<'t> {
    /// The crashed tasks, newest first. There are at least two.
    pub crashes: Vec<&'t Task>,
    /// The running tasks that are unaffected by the loop or have outlived its crashes.
    pub stable: Vec<&'t Task>,
    /// The time between crashes in the slot that has the most, if that time is regular.
    pub interval: Option<Duration>,
    /// True if one slot has crashed often enough to rule out a slow start.
    is_confirmed: bool,
}

/// The task history of a service, with its crashes identified.
pub struct ServiceHistory<'t> {
    /// The tasks that the manager retains. For a job, these are the tasks of the latest run.
    pub tasks: TaskHistory<'t>,
    /// The tasks that failed through their own fault, newest first. Includes resolved failures.
    pub failures: Vec<&'t Task>,
    /// The crashes that the service has not recovered from, sorted by slot and then newest first.
    unresolved: Vec<Crash<'t>>,
    service: &'t Service,
    store: &'t Store,
    limits: CrashLimits,
}

/// Summarizes the tasks that followed a crash in its slot.
#[derive(Default)]
struct LaterTasks<'t> {
    /// The task that is running and is meant to keep running.
    running: Option<&'t Task>,
    /// The longest run time of the other tasks, excluding those that crashed early.
    longest_run: Duration,
    /// True if a task crashed, or if a task of a spec that is still in use never started.
    has_failed: bool,
    /// True if a task ran long enough to count as working, and did not crash.
    has_worked: bool,
}

impl<'t> LaterTasks<'t> {
    fn add_crash(&mut self, run_time: Duration) {
        self.has_failed = true;
        if run_time >= HEALTHY_RUN_TIME {
            self.longest_run = self.longest_run.max(run_time);
        }
    }

    /// Adds a task that did not crash.
    fn add_other(&mut self, task: &'t Task, run_time: Duration, has_abandoned_spec: bool) {
        if task.state == TaskState::Running && task.is_wanted() {
            self.running = Some(task);
        } else {
            self.longest_run = self.longest_run.max(run_time);
        }

        let never_ran = task.state.is_terminal() && task.container.is_none();
        if never_ran {
            self.has_failed |= !has_abandoned_spec;
        } else {
            self.has_worked |= run_time >= HEALTHY_RUN_TIME;
        }
    }
}

/// The running tasks of a service that has repeated crashes.
#[derive(Default)]
struct Replicas<'t> {
    /// See [`CrashLoop::stable`].
    stable: Vec<&'t Task>,
    /// The number of running tasks whose slot is not in the loop, or has left it.
    recovered: u64,
}

impl<'t> ServiceHistory<'t> {
    pub fn new(service: &'t Service, store: &'t Store, limits: CrashLimits, clock: &Clock) -> Self {
        let tasks = store.tasks_of(&service.id).filter(|task| service.is_current_iteration(task));
        let tasks = TaskHistory::new(tasks);
        let failures = own_failures(&tasks, store, limits.grace);
        let crashed = crashed_task_ids(&tasks, &failures, service);

        let mut history = Self { tasks, failures, unresolved: Vec::new(), service, store, limits };
        if !crashed.is_empty() {
            let mut unresolved = Vec::new();
            for slot in history.tasks.slots() {
                history.collect_unresolved(slot, &crashed, clock, &mut unresolved);
            }
            history.unresolved = unresolved;
        }
        history
    }

    /// Appends the crashes of a slot since it last recovered to `unresolved`, newest first.
    ///
    /// A slot has recovered if a later task ran much longer than the crashed one, even if that task
    /// has since been moved. It has also recovered if a later task completed its work or ran until
    /// its node was lost or restarted, or if the next task was not a retry. The crashes of an
    /// abandoned spec count only if the later specs have failed too.
    fn collect_unresolved(
        &self,
        slot: SlotHistory<'_, 't>,
        crashed: &HashSet<&TaskId>,
        clock: &Clock,
        unresolved: &mut Vec<Crash<'t>>,
    ) {
        let mut later = LaterTasks::default();
        let mut required = Duration::MAX;
        for (index, task) in slot.tasks().enumerate().rev() {
            let run_time = slot.run_time(index);
            if !crashed.contains(&task.id) {
                if self.proves_recovery(task, run_time) {
                    return;
                }
                later.add_other(task, run_time, self.has_abandoned_spec(task));
                continue;
            }

            if !later.has_failed && self.has_abandoned_spec(task) {
                return;
            }

            required = required.min(self.recovery_time(run_time));
            if self.has_any_run_for(&later, required, crashed.len(), clock)
                || self.was_refilled_by_scaling(slot, index, crashed)
            {
                return;
            }

            unresolved.push(Crash { task, run_time, has_worked_since: later.has_worked });
            later.add_crash(run_time);
        }
    }

    /// Returns true if `task`, which did not crash, resolves all earlier crashes in its slot.
    fn proves_recovery(&self, task: &Task, run_time: Duration) -> bool {
        match task.state {
            TaskState::Complete => true,
            // A failed task that is not a crash was ended by its engine.
            TaskState::Failed => task.failed() && run_time >= self.limits.grace,
            // The task ran until its node was lost.
            TaskState::Running => !self.store.is_running(task),
            _ => false,
        }
    }

    /// Returns true if one of the `later` tasks has run for the `required` time. `crash_count` is
    /// the number of crashes in all slots.
    fn has_any_run_for(
        &self,
        later: &LaterTasks<'_>,
        required: Duration,
        crash_count: usize,
        clock: &Clock,
    ) -> bool {
        if later.longest_run >= required {
            return true;
        }
        let Some(running) = later.running else { return false };

        // A single crash does not trigger extra polling, so rely on the clock in that case.
        if crash_count == 1 {
            clock.has_elapsed(running_since(running, self.limits.grace), required)
        } else {
            self.was_seen_running_for(running, required, clock)
        }
    }

    /// Returns true if the spec of `task` was already out of use before the last change, as after
    /// a rollback. A start-first rollback creates no task that could outlive the failed ones.
    fn has_abandoned_spec(&self, task: &Task) -> bool {
        let template = task.spec.template;
        template != self.service.template
            && self.service.previous_template.is_some_and(|previous| previous != template)
    }

    /// Returns true if the task after the crash at `index` came from a scale-up. A retry is created
    /// immediately, or after the restart delay if the task was rejected. A longer gap means that a
    /// scale-down removed the tasks in between.
    fn was_refilled_by_scaling(
        &self,
        slot: SlotHistory<'_, 't>,
        index: usize,
        crashed: &HashSet<&TaskId>,
    ) -> bool {
        let task = slot.0[index];
        let Some((next, end)) = slot.0.get(index + 1).zip(slot.ended_at(index)) else {
            return false;
        };

        let is_rejected = task.state == TaskState::Rejected;
        let delay = if is_rejected { task.spec.restart.delay } else { Duration::ZERO };
        let retry_deadline = end.saturating_add(self.limits.grace.saturating_add(delay));
        if next.created <= Some(retry_deadline) {
            return false;
        }
        if !crashed.contains(&next.id) {
            return true;
        }

        // The next task crashed too, so the gap counts only if the spec changed in the meantime.
        let changed_at = self.store.spec_changed_at(self.service);
        changed_at > Some(end) && changed_at < next.since
    }

    /// Returns how long a task must run to resolve a crash that happened after `run_time`.
    fn recovery_time(&self, run_time: Duration) -> Duration {
        run_time.saturating_mul(2).max(self.limits.grace)
    }

    /// Returns true if `task` was observed running at least `limit` after it started. Elapsed time
    /// alone is not enough, because the task may have failed since the last fetch.
    fn was_seen_running_for(&self, task: &Task, limit: Duration, clock: &Clock) -> bool {
        let since = running_since(task, self.limits.grace);
        if !self.store.is_running(task) || !clock.has_elapsed(since, limit) {
            return false;
        }

        let fetched_at = since.zip(self.store.tasks_listed_at(&task.service));
        let is_seen = fetched_at.is_none_or(|(since, fetched_at)| since.age(fetched_at) >= limit)
            || clock.has_elapsed(since, limit.saturating_add(MAX_POLL_INTERVAL));
        if !is_seen {
            // A fetch that changes nothing does not trigger a re-evaluation, so schedule one.
            clock.schedule_check(clock.now.saturating_add(Duration::from_secs(1)));
        }
        is_seen
    }

    /// Returns true if `task` has outlived crashes that happened after `run_time`, with a margin of
    /// 25% because run times vary. Such a task counts as up before the crashes are resolved.
    fn has_outlived(&self, task: &Task, run_time: Duration, clock: &Clock) -> bool {
        let limit = run_time.saturating_add(run_time / 4).max(MIN_RUN_TIME);
        self.was_seen_running_for(task, limit, clock)
    }

    /// Returns the crash of `task`, unless the task did not crash or the service has recovered.
    pub fn unresolved_crash(&self, task: &Task) -> Option<&Crash<'t>> {
        self.crashes_in_slot_of(task).iter().find(|crash| crash.task.id == task.id)
    }

    /// Returns the unresolved crashes in the slot of `task`, newest first.
    fn crashes_in_slot_of(&self, task: &Task) -> &[Crash<'t>] {
        slot_range(&self.unresolved, task.slot_key(), |crash| crash.task.slot_key())
    }

    /// Marks crashes as resolved, because their cause is known to be gone.
    pub fn resolve(&mut self, is_resolved: impl Fn(&Task) -> bool) {
        self.unresolved.retain(|crash| !is_resolved(crash.task));
    }

    pub fn has_unresolved_crashes(&self) -> bool {
        !self.unresolved.is_empty()
    }

    fn crashes_by_slot(&self) -> impl Iterator<Item = &[Crash<'t>]> {
        self.unresolved.chunk_by(|a, b| a.task.slot_key() == b.task.slot_key())
    }

    /// Returns the unresolved crashes, newest first, of each slot whose last `count` tasks failed
    /// early and whose current task has not outlived them yet. A crash loop may be starting there.
    pub fn unproven_slots(&self, count: usize, clock: &Clock) -> Vec<&[Crash<'t>]> {
        self.crashes_by_slot().filter(|crashes| self.is_unproven(crashes, count, clock)).collect()
    }

    /// Returns true if the latest `count` of a slot's `crashes` are recent, early failures that
    /// the slot's current task has not outlived.
    fn is_unproven(&self, crashes: &[Crash<'_>], count: usize, clock: &Clock) -> bool {
        let Some(latest @ [newest, ..]) = crashes.get(..count) else { return false };
        let slot = self.tasks.slot(newest.task.slot_key());
        let Some(current) = slot.newest(|task| task.is_wanted() && !task.state.is_terminal())
        else {
            return false;
        };

        let run_time = latest.iter().map(|crash| crash.run_time).max().unwrap_or_default();
        latest.iter().all(|crash| crash.task.state == TaskState::Failed)
            && run_time < HEALTHY_RUN_TIME
            && clock.is_recent(newest.task.since, OBSERVATION_PERIOD)
            && !self.has_outlived(current, run_time, clock)
    }

    /// Returns the latest of a slot's `crashes` that could form a loop: those of the current spec
    /// after `since` that follow each other closely, up to the present.
    fn streak<'c>(
        &self,
        crashes: &'c [Crash<'t>],
        since: Option<Timestamp>,
        clock: &Clock,
    ) -> &'c [Crash<'t>] {
        for (index, Crash { task, .. }) in crashes.iter().enumerate() {
            let is_close = if index == 0 {
                clock.is_recent(task.since, RECENT_WINDOW)
            } else {
                time_between(task, crashes[index - 1].task).is_some_and(|gap| gap <= RECENT_WINDOW)
            };
            let is_relevant = task.since > since && self.has_current_spec(task);
            if !is_close || !is_relevant {
                return &crashes[..index];
            }
        }
        crashes
    }

    /// Returns the streak of each slot that crashed repeatedly after `since`, sorted by slot. A
    /// single crash per slot is not a loop, no matter how many slots crashed.
    fn repeated_crashes(&self, since: Option<Timestamp>, clock: &Clock) -> Vec<&[Crash<'t>]> {
        self.crashes_by_slot()
            .map(|crashes| self.streak(crashes, since, clock))
            .filter(|streak| streak.len() > 1)
            .collect()
    }

    /// Returns true if one slot's `streak` rules out a slow start. It does if the crashes are
    /// frequent or regular, or if they fill the slot's history, so that there may have been more.
    fn is_conclusive(&self, streak: &[Crash<'_>], clock: &Clock) -> bool {
        let retained = self.store.info().terminated_tasks_per_slot().unwrap_or(DEFAULT_RETAINED);
        let required = self.limits.crashes.min(retained).max(2);

        let is_frequent = count_within(streak, self.limits.within, clock) >= required;
        let is_regular = streak.len() >= required && regular_interval(streak).is_some();

        // Tasks that were stopped during the streak count too. They did not run long enough to
        // resolve it, so they would probably have crashed.
        let terminated = streak.last().map_or(0, |c| 1 + self.tasks.terminated_after(c.task));
        let fills_history = terminated >= required.max(retained);

        is_frequent || is_regular || fills_history
    }

    /// Returns true if the `streaks` of all slots together have enough crashes for a loop.
    fn add_up_to_loop(&self, streaks: &[&[Crash<'_>]], clock: &Clock) -> bool {
        let total_within = |period| -> usize {
            streaks.iter().map(|streak| count_within(streak, period, clock)).sum()
        };
        total_within(self.limits.within) >= self.limits.crashes
            || total_within(RECENT_WINDOW) >= self.limits.crashes + 2
    }

    /// Returns true if a slot's `streak` looks like the start of a loop. It does after two crashes
    /// right after startup, or if the slot was already crashing before a recent change at `since`.
    fn is_suspicious(&self, streak: &[Crash<'_>], since: Option<Timestamp>, clock: &Clock) -> bool {
        let [newest, previous, ..] = streak else { return false };

        let crashes_at_startup = newest.run_time.max(previous.run_time) < self.limits.grace;
        let next_crash_within = newest
            .run_time
            .saturating_mul(2)
            .saturating_add(MIN_RUN_TIME)
            .saturating_add(newest.task.spec.restart.delay);
        if crashes_at_startup && clock.is_recent(newest.task.since, next_crash_within) {
            return true;
        }

        let crashed_before_streak = self.crashes_in_slot_of(newest.task).len() > streak.len();
        crashed_before_streak && clock.is_recent(since, OBSERVATION_PERIOD)
    }

    /// Detects a crash loop among the crashes after `since`. A task that has only just started does
    /// not end the loop.
    pub fn crash_loop(&self, since: Option<Timestamp>, clock: &Clock) -> Option<CrashLoop<'t>> {
        let streaks = self.repeated_crashes(since, clock);
        let is_confirmed = streaks.iter().any(|streak| self.is_conclusive(streak, clock));
        let is_established = is_confirmed || self.add_up_to_loop(&streaks, clock);
        if !is_established && !streaks.iter().any(|s| self.is_suspicious(s, since, clock)) {
            return None;
        }

        let mut crashes: Vec<&Task> = streaks.iter().copied().flatten().map(|c| c.task).collect();
        sort_newest_first(&mut crashes);
        let started_at = crashes.last()?.since;

        let replicas = self.classify_replicas(&streaks, started_at, is_established, clock);
        if replicas.recovered >= self.store.service_progress(self.service).desired {
            return None;
        }

        let longest = streaks.iter().max_by_key(|streak| (streak.len(), streak[0].task.since))?;
        let interval = regular_interval(longest);
        Some(CrashLoop { crashes, stable: replicas.stable, interval, is_confirmed })
    }

    /// Compares each running task with the `streaks` of a loop that started at `started_at`.
    fn classify_replicas(
        &self,
        streaks: &[&[Crash<'t>]],
        started_at: Option<Timestamp>,
        is_established: bool,
        clock: &Clock,
    ) -> Replicas<'t> {
        let run_time = longest_retry(streaks);
        let mut replicas = Replicas::default();
        for task in self.running_tasks() {
            let streak = slot_range(streaks, task.slot_key(), |s| s[0].task.slot_key()).first();

            // A replica that was added after the loop started may crash in the same way.
            let is_unaffected = streak.is_none() && task.created <= started_at;
            let is_stable =
                task.is_wanted() && (is_unaffected || self.has_outlived(task, run_time, clock));
            if is_stable {
                replicas.stable.push(task);
            }

            let has_recovered = match streak {
                None => true,
                // An established loop lasts until its crashes are resolved.
                Some(streak) => {
                    !is_established && is_stable && task.created > streak[0].task.created
                }
            };
            if has_recovered {
                replicas.recovered += 1;
            }
        }
        replicas
    }

    /// Returns the running tasks, including those that are being shut down.
    fn running_tasks(&self) -> impl Iterator<Item = &'t Task> {
        self.tasks.tasks().iter().copied().filter(|task| self.store.is_running(task))
    }

    /// Returns the newest unresolved crash of the current spec, ignoring exits with code 0.
    fn latest_current_failure(&self) -> Option<&Crash<'t>> {
        self.unresolved
            .iter()
            .filter(|crash| self.has_current_spec(crash.task) && crash.task.state.is_failure())
            .max_by_key(|crash| (crash.task.since, &crash.task.id))
    }

    /// Returns true if there is evidence that the current spec works despite `crash`.
    fn works_despite(&self, crash: &Crash<'_>, clock: &Clock) -> bool {
        if crash.run_time >= HEALTHY_RUN_TIME {
            return true;
        }

        let running = || self.running_tasks().filter(|task| self.has_current_spec(task));
        // Exit code 137 only shows that the container was killed, which can have any cause.
        let may_be_one_off = running().any(Task::is_wanted)
            || crash.task.exit_code == Some(137)
            || crash.task.looks_like_engine_restart();
        if may_be_one_off && self.crash_loop(None, clock).is_none() {
            return true;
        }

        let required = self.recovery_time(crash.run_time);
        running().any(|task| self.was_seen_running_for(task, required, clock))
    }

    fn has_current_spec(&self, task: &Task) -> bool {
        task.spec.template == self.service.template
    }
}

/// Returns the tasks that failed through their own fault, newest first.
fn own_failures<'t>(tasks: &TaskHistory<'t>, store: &Store, grace: Duration) -> Vec<&'t Task> {
    let is_own_failure = |task: &&Task| {
        task.failed()
            && !task.was_orphaned_by_node_removal()
            && !ended_by_engine_restart(task, tasks.slot(task.slot_key()), store, grace)
    };
    let mut failures: Vec<&Task> = tasks.tasks().iter().copied().filter(is_own_failure).collect();
    sort_newest_first(&mut failures);
    failures
}

/// Returns the IDs of the `failures`, and of the exits with code 0 that count as crashes.
fn crashed_task_ids<'t>(
    tasks: &TaskHistory<'t>,
    failures: &[&'t Task],
    service: &Service,
) -> HashSet<&'t TaskId> {
    let mut crashed: HashSet<&TaskId> = failures.iter().map(|task| &task.id).collect();

    // Unless it is a server, a service that has real failures is judged by those alone.
    if !failures.is_empty() && !service.is_server() {
        return crashed;
    }

    // Run times vary on a busy node, so one premature exit makes all exits count.
    if tasks.tasks().iter().any(|task| exited_prematurely(task, service)) {
        let exits = tasks.tasks().iter().filter(|task| task.completed_unexpectedly());
        crashed.extend(exits.map(|task| &task.id));
    }
    crashed
}

fn sort_newest_first(tasks: &mut [&Task]) {
    tasks.shared_sort_by_key(|task| (Reverse(task.since), &task.id));
}

/// Returns the longest run time in `streaks`. The first crash of each slot is skipped, because
/// that task may have been healthy for long.
fn longest_retry(streaks: &[&[Crash<'_>]]) -> Duration {
    let retries = streaks.iter().flat_map(|streak| &streak[..streak.len() - 1]);
    retries.map(|crash| crash.run_time).max().unwrap_or_default()
}

/// Returns the time between the crashes of two tasks.
fn time_between(earlier: &Task, later: &Task) -> Option<Duration> {
    Some(earlier.since?.age(later.since?))
}

/// Counts the crashes in the last `period`.
fn count_within(crashes: &[Crash<'_>], period: Duration, clock: &Clock) -> usize {
    crashes.iter().filter(|c| c.task.since.is_some_and(|at| at.age(clock.now) <= period)).count()
}

/// Returns the median time between `crashes`, which are sorted newest first. Returns `None` if the
/// longest gap is more than twice the shortest.
fn regular_interval(crashes: &[Crash<'_>]) -> Option<Duration> {
    let mut gaps: Vec<Duration> =
        crashes.windows(2).filter_map(|pair| time_between(pair[1].task, pair[0].task)).collect();
    gaps.shared_sort();

    let shortest = *gaps.first()?;
    let longest = *gaps.last()?;
    if longest > shortest.saturating_mul(2) {
        return None;
    }
    Some(gaps[gaps.len() / 2])
}

/// Returns the service's crash loop if the crashes after `since` rule out a slow start. Triage
/// reports a loop on weaker evidence, but that is not enough to give up on a rollout.
pub fn confirmed_crash_loop<'s>(
    service: &'s Service,
    store: &'s Store,
    since: Timestamp,
    now: Timestamp,
) -> Option<CrashLoop<'s>> {
    let clock = Clock::new(now);
    let history = ServiceHistory::new(service, store, CrashLimits::DEFAULT, &clock);
    history.crash_loop(Some(since), &clock).filter(|crash_loop| crash_loop.is_confirmed)
}

/// Returns true if the service was in a crash loop without any stable task when its
/// tasks were listed.
pub fn are_all_tasks_crashing(service: &Service, store: &Store) -> bool {
    let Some(clock) = store.tasks_listed_at(&service.id).map(Clock::new) else { return false };
    let history = ServiceHistory::new(service, store, CrashLimits::DEFAULT, &clock);
    history.crash_loop(None, &clock).is_some_and(|crash_loop| crash_loop.stable.is_empty())
}

/// Returns the latest failed task of the current spec, unless there is evidence that the spec
/// works. Without such evidence, new tasks are likely to fail too.
pub fn current_spec_failure<'s>(service: &'s Service, store: &'s Store) -> Option<&'s Task> {
    let clock = Clock::new(store.tasks_listed_at(&service.id)?);
    let limits = CrashLimits { grace: MIN_PROVEN_UPTIME, ..CrashLimits::DEFAULT };
    let history = ServiceHistory::new(service, store, limits, &clock);

    let crash = history.latest_current_failure()?;
    if history.works_despite(crash, &clock) {
        return None;
    }
    Some(crash.task)
}

/// Returns true if `task` exited with code 0 when it should have kept running. This applies to an
/// exit soon after startup, or to any exit if the service has ports or a health check.
pub fn exited_prematurely(task: &Task, service: &Service) -> bool {
    if !task.completed_unexpectedly() || service.mode.is_job() {
        return false;
    }
    if service.is_server() {
        return true;
    }

    // The lifetime may include the restart delay.
    let limit = EARLY_EXIT_THRESHOLD.saturating_add(task.spec.restart.delay);
    task.created.zip(task.since).is_some_and(|(created, end)| created.age(end) < limit)
}

/// Estimates when a running task started. Nodes report task states again after a leader change,
/// which resets the timestamp, so the result is capped at the latest plausible start time.
pub fn running_since(task: &Task, grace: Duration) -> Option<Timestamp> {
    let startup = match task.spec.health {
        TaskHealthCheck::Defined(check) => check.max_startup_time().max(grace),
        TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => grace,
    };
    let startup = task.spec.restart.delay.saturating_add(startup);

    let latest_start = task.created.map(|created| created.saturating_add(startup));
    task.since.into_iter().chain(latest_start).min()
}
