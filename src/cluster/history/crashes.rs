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

impl<'t> ServiceHistory<'t> {
    pub fn new(service: &'t Service, store: &'t Store, limits: CrashLimits, clock: &Clock) -> Self {
        let tasks = store.tasks_of(&service.id).filter(|task| service.is_current_iteration(task));
        let tasks = TaskHistory::new(tasks);
        let all = || tasks.tasks().iter().copied();
        let is_failure = |task: &&Task| {
            task.failed()
                && !task.was_orphaned_by_node_removal()
                && !ended_by_engine_restart(task, tasks.slot(task.slot_key()), store, limits.grace)
        };
        let mut failures: Vec<&Task> = all().filter(is_failure).collect();
        failures.shared_sort_by_key(|task| (Reverse(task.since), &task.id));
        // Run times vary on a busy node, so one premature exit makes all exits count. Unless it is
        // a server, a service that also has real failures is judged by those alone.
        let exits_are_crashes = (failures.is_empty() || service.is_server())
            && all().any(|task| exited_prematurely(task, service));
        let exits = all().filter(|task| exits_are_crashes && task.completed_unexpectedly());
        let crashed: HashSet<&TaskId> =
            failures.iter().copied().chain(exits).map(|task| &task.id).collect();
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
        let mut running = None;
        let mut longest_run = Duration::ZERO;
        let mut required = Duration::MAX;
        let mut has_failed_since = false;
        let mut has_worked_since = false;
        for (index, task) in slot.tasks().enumerate().rev() {
            let run_time = slot.run_time(index);
            if !crashed.contains(&task.id) {
                match task.state {
                    TaskState::Complete => return,
                    // A failed task that is not a crash was ended by its engine.
                    TaskState::Failed if task.failed() && run_time >= self.limits.grace => return,
                    TaskState::Running if !self.store.is_running(task) => return,
                    TaskState::Running if task.is_wanted() => running = Some(task),
                    _ => longest_run = longest_run.max(run_time),
                }
                let never_ran = task.state.is_terminal() && task.container.is_none();
                has_failed_since |= never_ran && !self.has_abandoned_spec(task);
                has_worked_since |= !never_ran && run_time >= HEALTHY_RUN_TIME;
                continue;
            }
            if !has_failed_since && self.has_abandoned_spec(task) {
                return;
            }
            has_failed_since = true;
            required = required.min(self.recovery_time(run_time));
            // A single crash does not trigger extra polling, so rely on the clock in that case.
            let has_run_long_enough = |task: &Task| match crashed.len() {
                1 => clock.has_elapsed(running_since(task, self.limits.grace), required),
                _ => self.was_seen_running_for(task, required, clock),
            };
            if longest_run >= required
                || running.is_some_and(has_run_long_enough)
                || self.was_refilled_by_scaling(slot, index, crashed)
            {
                return;
            }
            if run_time >= HEALTHY_RUN_TIME {
                longest_run = longest_run.max(run_time);
            }
            unresolved.push(Crash { task, run_time, has_worked_since });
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
        let has_changed = || {
            let changed_at = self.store.spec_changed_at(self.service);
            changed_at > Some(end) && changed_at < next.since
        };
        next.created > Some(end.saturating_add(self.limits.grace.saturating_add(delay)))
            && (!crashed.contains(&next.id) || has_changed())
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
        let crashes = slot_range(&self.unresolved, task.slot_key(), |c| c.task.slot_key());
        crashes.iter().find(|crash| crash.task.id == task.id)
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
        let is_unproven = |crashes: &[Crash<'_>]| {
            let last = crashes.get(..count)?;
            let newest = last.first()?.task;
            let run_time = last.iter().map(|c| c.run_time).max()?;
            let slot = self.tasks.slot(newest.slot_key());
            let current = slot.newest(|task| task.is_wanted() && !task.state.is_terminal())?;
            Some(
                last.iter().all(|crash| crash.task.state == TaskState::Failed)
                    && run_time < HEALTHY_RUN_TIME
                    && clock.is_recent(newest.since, OBSERVATION_PERIOD)
                    && !self.has_outlived(current, run_time, clock),
            )
        };
        self.crashes_by_slot().filter(|crashes| is_unproven(crashes) == Some(true)).collect()
    }

    /// Returns the latest of a slot's `crashes` that could form a loop: those of the current spec
    /// after `since` that follow each other closely, up to the present.
    fn streak<'c>(
        &self,
        crashes: &'c [Crash<'t>],
        since: Option<Timestamp>,
        clock: &Clock,
    ) -> &'c [Crash<'t>] {
        let mut next = None;
        let is_in_streak = |Crash { task, .. }: &&Crash<'_>| {
            let is_close = match next.replace(task.since) {
                None => clock.is_recent(task.since, RECENT_WINDOW),
                Some(next) => task.since.zip(next).is_some_and(|(a, b)| a.age(b) <= RECENT_WINDOW),
            };
            is_close && task.since > since && task.spec.template == self.service.template
        };
        &crashes[..crashes.iter().take_while(is_in_streak).count()]
    }

    /// Returns true if one slot's `streak` rules out a slow start. It does if the crashes are
    /// frequent or regular, or if they fill the slot's history, so that there may have been more.
    fn is_conclusive(&self, streak: &[Crash<'_>], clock: &Clock) -> bool {
        let retained = self.store.info().terminated_tasks_per_slot().unwrap_or(DEFAULT_RETAINED);
        let required = self.limits.crashes.min(retained).max(2);
        // Tasks that were stopped during the streak count too. They did not run long enough to
        // resolve it, so they would probably have crashed.
        let terminated = streak.last().map_or(0, |c| 1 + self.tasks.terminated_after(c.task));
        count_within(streak, self.limits.within, clock) >= required
            || (streak.len() >= required && regular_interval(streak).is_some())
            || terminated >= required.max(retained)
    }

    /// Returns true if a slot's `streak` looks like the start of a loop. It does after two crashes
    /// right after startup, or if the slot was already crashing before a recent change at `since`.
    fn is_suspicious(&self, streak: &[Crash<'_>], since: Option<Timestamp>, clock: &Clock) -> bool {
        let [newest, previous, ..] = streak else { return false };
        let next_crash_within = newest.run_time.saturating_mul(2).saturating_add(MIN_RUN_TIME);
        let next_crash_within = next_crash_within.saturating_add(newest.task.spec.restart.delay);
        let crashes = slot_range(&self.unresolved, newest.task.slot_key(), |c| c.task.slot_key());
        (newest.run_time.max(previous.run_time) < self.limits.grace
            && clock.is_recent(newest.task.since, next_crash_within))
            || (crashes.len() > streak.len() && clock.is_recent(since, OBSERVATION_PERIOD))
    }

    /// Detects a crash loop among the crashes after `since`. A task that has only just started does
    /// not end the loop.
    pub fn crash_loop(&self, since: Option<Timestamp>, clock: &Clock) -> Option<CrashLoop<'t>> {
        // A single crash per slot is not a loop, no matter how many slots crashed.
        let streaks = self.crashes_by_slot().map(|crashes| self.streak(crashes, since, clock));
        let streaks: Vec<&[Crash<'t>]> = streaks.filter(|streak| streak.len() > 1).collect();
        let total = |period| streaks.iter().map(|s| count_within(s, period, clock)).sum::<usize>();
        let is_confirmed = streaks.iter().any(|streak| self.is_conclusive(streak, clock));
        let is_established = is_confirmed
            || total(self.limits.within) >= self.limits.crashes
            || total(RECENT_WINDOW) >= self.limits.crashes + 2;
        if !is_established && !streaks.iter().any(|s| self.is_suspicious(s, since, clock)) {
            return None;
        }
        let mut crashes: Vec<&Task> = streaks.iter().copied().flatten().map(|c| c.task).collect();
        crashes.shared_sort_by_key(|task| (Reverse(task.since), &task.id));
        let started_at = crashes.last()?.since;
        // Skip the first crash of each slot, because that task may have been healthy for long.
        let retries = streaks.iter().flat_map(|streak| &streak[..streak.len() - 1]);
        let run_time = retries.map(|crash| crash.run_time).max()?;
        let mut stable = Vec::new();
        let mut recovered = 0;
        for task in self.tasks.tasks().iter().copied().filter(|t| self.store.is_running(t)) {
            let streak = slot_range(&streaks, task.slot_key(), |s| s[0].task.slot_key()).first();
            // A replica that was added after the loop started may crash in the same way.
            let is_unaffected = streak.is_none() && task.created <= started_at;
            let is_stable =
                task.is_wanted() && (is_unaffected || self.has_outlived(task, run_time, clock));
            stable.extend(is_stable.then_some(task));
            // An established loop lasts until its crashes are resolved.
            let ends_streak = |streak: &&[Crash<'_>]| {
                !is_established && is_stable && task.created > streak[0].task.created
            };
            recovered += u64::from(streak.is_none_or(ends_streak));
        }
        let longest = streaks.iter().max_by_key(|streak| (streak.len(), streak[0].task.since))?;
        let interval = regular_interval(longest);
        (recovered < self.store.service_progress(self.service).desired).then_some(CrashLoop {
            crashes,
            stable,
            interval,
            is_confirmed,
        })
    }
}

fn count_within(crashes: &[Crash<'_>], period: Duration, clock: &Clock) -> usize {
    crashes.iter().filter(|c| c.task.since.is_some_and(|at| at.age(clock.now) <= period)).count()
}

/// Returns the median time between `crashes`, which are sorted newest first. Returns `None` if the
/// longest gap is more than twice the shortest.
fn regular_interval(crashes: &[Crash<'_>]) -> Option<Duration> {
    let gap = |pair: &[Crash<'_>]| Some(pair[1].task.since?.age(pair[0].task.since?));
    let mut gaps: Vec<Duration> = crashes.windows(2).filter_map(gap).collect();
    gaps.shared_sort();
    (*gaps.last()? <= gaps.first()?.saturating_mul(2)).then(|| gaps[gaps.len() / 2])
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
    let is_current = |task: &Task| task.spec.template == service.template;
    let crashes =
        history.unresolved.iter().filter(|c| is_current(c.task) && c.task.state.is_failure());
    let crash = crashes.max_by_key(|crash| (crash.task.since, &crash.task.id))?;
    let tasks = history.tasks.tasks().iter().copied();
    let mut running = tasks.filter(|task| is_current(task) && store.is_running(task));
    // Exit code 137 only shows that the container was killed, which can have any cause.
    let may_be_one_off = running.clone().any(|task| task.is_wanted())
        || crash.task.exit_code == Some(137)
        || crash.task.looks_like_engine_restart();
    let required = history.recovery_time(crash.run_time);
    let works = crash.run_time >= HEALTHY_RUN_TIME
        || (may_be_one_off && history.crash_loop(None, &clock).is_none())
        || running.any(|task| history.was_seen_running_for(task, required, &clock));
    (!works).then_some(crash.task)
}

/// Returns true if `task` exited with code 0 when it should have kept running. This applies to an
/// exit soon after startup, or to any exit if the service has ports or a health check.
pub fn exited_prematurely(task: &Task, service: &Service) -> bool {
    // The lifetime may include the restart delay.
    let limit = EARLY_EXIT_THRESHOLD.saturating_add(task.spec.restart.delay);
    let is_short_lived = task.created.zip(task.since).is_some_and(|(at, end)| at.age(end) < limit);
    task.completed_unexpectedly()
        && !service.mode.is_job()
        && (service.is_server() || is_short_lived)
}

/// Estimates when a running task started. Nodes report task states again after a leader change,
/// which resets the timestamp, so the result is capped at the latest plausible start time.
pub fn running_since(task: &Task, grace: Duration) -> Option<Timestamp> {
    let startup = match task.spec.health {
        TaskHealthCheck::Defined(check) => check.max_startup_time().max(grace),
        TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => grace,
    };
    let startup = task.spec.restart.delay.saturating_add(startup);
    task.since.into_iter().chain(task.created.map(|at| at.saturating_add(startup))).min()
}
