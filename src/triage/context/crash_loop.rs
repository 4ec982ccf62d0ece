//! Detects crash loops, in which a service's tasks fail repeatedly.

use std::{collections::HashMap, time::Duration};

use super::{
    RECENT_WINDOW, ServiceContext,
    expected_delays::{has_disk_full_error, has_space_again},
    resolved_failures::was_seen_running_for,
};
use crate::cluster::{EARLY_EXIT_THRESHOLD, SlotKey, Task, TaskState, Timestamp};

/// The minimum time that a task must run to count as running.
const MIN_RUN_TIME: Duration = Duration::from_secs(3);
/// How long after a change a service is watched for a repeat of its earlier failures.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(180);

impl<'a> ServiceContext<'a> {
    /// Detects a crash loop among the failures since the last change, based on their number and
    /// rate. A task that has only just started does not end the loop.
    pub(super) fn detect_crash_loop(&mut self) {
        let (cx, thresholds) = (self.cx, self.cx.thresholds);
        // Exit code 0 counts as a failure only if a long-running service keeps exiting right away,
        // either because it daemonizes or because it is a one-shot with the wrong restart policy.
        // A process that works for a while before exiting is treated as periodic work, unless it
        // has a port or a health check. A server that is stopped as unhealthy can also exit 0.
        let is_long_running = !self.service.mode.is_job();
        let is_server = self.service.is_server();
        let ended =
            self.tasks.iter().copied().filter(|t| is_long_running && t.completed_unexpectedly());
        let mut ended: Vec<&Task> = ended.collect();
        // Run times vary on a busy node, so one short run is enough. A service that also has real
        // failures is judged by those alone.
        let is_brief = || ended.iter().any(|t| self.run_time(t) < EARLY_EXIT_THRESHOLD);
        if !is_server && (!self.failures.is_empty() || !is_brief()) {
            ended.clear();
        }
        let mut failed: Vec<&Task> = self.failures.iter().copied().chain(ended).collect();
        self.resolved_failures = self.find_resolved_failures(&failed);
        let has_space = |t: &&&Task| {
            has_disk_full_error(t) && t.node.as_ref().is_some_and(|node| has_space_again(cx, node))
        };
        self.resolved_failures.extend(failed.iter().filter(has_space).map(|task| &task.id));
        // Ignore the tasks of earlier specs.
        let renewed = self.tasks_changed_at();
        let is_since_change =
            |t: &&Task| t.since > renewed && t.spec.template == self.service.template;
        failed.retain(|t| is_since_change(t) && !self.is_resolved(t));
        failed.sort_by_key(|t| (std::cmp::Reverse(t.since), &t.id));
        let mut recent: Vec<&Task> = Vec::new();
        let mut slots: HashMap<SlotKey<'_>, Vec<&Task>> = HashMap::new();
        for task in failed {
            let lately = cx.is_recent(task.since, RECENT_WINDOW);
            let slot_failures = slots.entry(task.slot_key()).or_default();
            // Older failures belong to the same loop as long as each closely follows the previous
            // one.
            let continues_loop =
                slot_failures.last().is_some_and(|next| follows_closely(task.since, next.since));
            if lately || continues_loop {
                recent.push(task);
                slot_failures.push(task);
            }
        }
        // A single failure per replica is not a loop, no matter how many replicas failed.
        slots.retain(|_, tasks| tasks.len() > 1);
        recent.retain(|t| slots.contains_key(&t.slot_key()));
        let within = |limit: Duration, at: Timestamp| at.age(cx.now) <= limit;
        let since = |limit: Duration| {
            recent.iter().filter(|t| t.since.is_some_and(|at| within(limit, at))).count()
        };
        let (fast, lately) = (since(thresholds.loop_within), since(RECENT_WINDOW));
        // The manager retains only a few tasks per slot, so a history full of failures counts as a
        // loop. So do failures at regular intervals.
        let retained =
            usize::try_from(cx.store.info().history_limit.saturating_sub(1)).unwrap_or(0);
        let stopped_early = self.stopped_early();
        let has_enough_failures = |(slot, tasks): (&SlotKey<'_>, &Vec<&Task>)| {
            let minimum = thresholds.loop_failures;
            // A task that was stopped during a loop counts as a failure.
            let stopped = stopped_early.get(slot).copied().filter(|_| tasks.len() > 1).unwrap_or(0);
            tasks.len() + stopped >= retained.max(minimum)
                || (tasks.len() >= minimum && failure_interval(tasks).is_some())
        };
        let full = slots.iter().any(has_enough_failures);
        let many =
            fast >= thresholds.loop_failures || lately >= thresholds.loop_failures + 2 || full;
        // After two early failures, the third task must outlive both before it counts as running.
        let failed_early_twice = |tasks: &Vec<&Task>| {
            let [newest, before, ..] = tasks.as_slice() else { return false };
            let lifetime = self.run_time(newest);
            let twice = lifetime.saturating_mul(2).saturating_add(MIN_RUN_TIME);
            let limit = twice.saturating_add(newest.spec.restart.delay);
            lifetime.max(self.run_time(before)) < thresholds.grace
                && cx.is_recent(newest.since, limit)
        };
        let continues_loop = || !slots.is_empty() && !self.loop_before_change().is_empty();
        if !many && !slots.values().any(failed_early_twice) && !continues_loop() {
            return;
        }
        // A task that has run much longer than the failed ones is considered stable. Exclude a
        // slot's first failure from the comparison, because that task may have been healthy for
        // long.
        let was_healthy = |t: &&Task| {
            let is_first = slots.get(&t.slot_key()).is_some_and(|tasks| tasks.last() == Some(t));
            is_first && self.run_time(t) >= thresholds.grace
        };
        let others = recent.iter().filter(|t| !was_healthy(t));
        let mut lifetimes: Vec<Duration> = others.map(|t| self.run_time(t)).collect();
        lifetimes.sort_unstable();
        let longest = lifetimes.last().copied().unwrap_or_default();
        let longer = longest.saturating_mul(2);
        // In a slow loop, every task outlives the grace period and still fails. Use the median
        // lifetime so that one long healthy run does not skew the limit.
        let median = lifetimes.get(lifetimes.len() / 2).copied().unwrap_or_default();
        let maximum =
            if median > thresholds.grace { median.saturating_mul(2) } else { thresholds.grace };
        // Add a 25% margin, because lifetimes in a loop vary.
        let required_run_time = longest.saturating_add(longest / 4).min(maximum);
        // Tasks in slots without failures count as stable.
        let failed_here = |t: &Task| slots.contains_key(&t.slot_key());
        // The exception is a replica added after the loop started, which may fail the same way.
        let loop_started_at = recent.last().and_then(|t| t.since);
        let is_unaffected = |t: &Task| !failed_here(t) && t.created <= loop_started_at;
        self.stable.retain(|t| {
            is_unaffected(t) || was_seen_running_for(cx, t, required_run_time.max(MIN_RUN_TIME))
        });
        let failed_since = |t: &Task| {
            recent.iter().any(|failed| {
                failed.slot_key() == t.slot_key() && failed.since > cx.running_since(t)
            })
        };
        let minimum =
            if many { longer.max(thresholds.grace) } else { required_run_time.max(MIN_RUN_TIME) };
        let has_run_long_enough = |t: &Task| was_seen_running_for(cx, t, minimum);
        let is_stable = |t: &&Task| !failed_here(t) || (!failed_since(t) && has_run_long_enough(t));
        let stable_count = self.running.iter().filter(|t| is_stable(t)).count() as u64;
        if stable_count < self.missing.desired {
            self.looping = recent;
        }
    }

    /// Returns the time of the last change, unless it did not affect tasks (a label change, say).
    fn tasks_changed_at(&self) -> Option<Timestamp> {
        let service = self.service;
        let leaves_tasks = !self.failures.is_empty()
            && service.update.is_none()
            && service.previous_template == Some(service.template)
            && service.previous_replicas() != Some(0);
        self.changed_at.filter(|_| !leaves_tasks)
    }

    /// Returns the last failures of a crash loop that was in progress when the service changed. The
    /// change may not have fixed the loop, so they are returned until a new task outlives them.
    pub fn loop_before_change(&self) -> Vec<&'a Task> {
        if !self.cx.is_recent(self.changed_at, OBSERVATION_PERIOD) {
            return Vec::new();
        }
        self.failures_not_outlived(2, |failed| {
            failed.last().is_some_and(|t| t.since <= self.changed_at)
        })
    }

    /// Returns the last failure of each slot that failed twice in a row, until a new task outlives
    /// both. This may be the start of a slow crash loop.
    pub fn failed_twice(&self) -> Vec<&'a Task> {
        let has_current_spec = |t: &&Task| t.spec.template == self.service.template;
        self.failures_not_outlived(2, |failed| failed.iter().take(2).all(has_current_spec))
    }

    /// Returns the failures if every replica failed after an update and no replacement has outlived
    /// its predecessor yet.
    pub fn all_failed_since_update(&self) -> Vec<&'a Task> {
        let desired = usize::try_from(self.missing.desired).unwrap_or(usize::MAX);
        let update = self.service.update.as_ref().filter(|u| !u.is_rollback());
        let started = update.and_then(|u| u.started);
        if self.failures.len() < desired || !self.cx.is_recent(started, OBSERVATION_PERIOD) {
            return Vec::new();
        }
        let is_from_update =
            |t: &&Task| t.spec.template == self.service.template && t.created >= started;
        let failed =
            self.failures_not_outlived(1, |failed| failed.first().is_some_and(is_from_update));
        // A single exit with code 137 or 143 may just be a manual kill.
        let may_be_accident =
            matches!(failed[..], [only] if matches!(only.exit_code, Some(137 | 143)));
        if failed.len() < desired || may_be_accident { Vec::new() } else { failed }
    }

    /// Returns the newest failure of each slot whose `last` tasks failed early and whose current
    /// task has not outlived them yet. `include_slot` filters slots by their failures, newest first.
    fn failures_not_outlived(
        &self,
        last: usize,
        include_slot: impl Fn(&[&Task]) -> bool,
    ) -> Vec<&'a Task> {
        if self.failures.len() < last || self.service.mode.is_job() {
            return Vec::new();
        }
        let mut slots: HashMap<SlotKey<'_>, Vec<&Task>> = HashMap::new();
        for task in self
            .failures
            .iter()
            .copied()
            .filter(|t| t.state == TaskState::Failed && !self.is_resolved(t))
        {
            slots.entry(task.slot_key()).or_default().push(task);
        }
        // For periodic work, a successful run clears the failures before it.
        for done in self.tasks.iter().filter(|t| t.state == TaskState::Complete) {
            slots
                .entry(done.slot_key())
                .and_modify(|tasks| tasks.retain(|t| t.created > done.created));
        }
        let unproven = |task: &&Task| {
            let failed = slots.get(&task.slot_key()).filter(|failed| include_slot(failed))?;
            let newest = *failed.first()?;
            let lifetime = failed.get(..last)?.iter().map(|t| self.run_time(t)).max()?;
            let looped = lifetime < OBSERVATION_PERIOD / 3
                && self.cx.is_recent(newest.since, OBSERVATION_PERIOD);
            let outlives = || {
                self.cx.store.is_running(task)
                    && was_seen_running_for(
                        self.cx,
                        task,
                        (lifetime + lifetime / 4).max(MIN_RUN_TIME),
                    )
            };
            (looped && !outlives()).then_some(newest)
        };
        let current = self.tasks.iter().filter(|t| t.is_wanted() && !t.state.is_terminal());
        current.filter_map(unproven).collect()
    }

    /// Counts the tasks in each slot that were stopped before they had time to fail.
    fn stopped_early(&self) -> HashMap<SlotKey<'a>, usize> {
        let renewed = self.tasks_changed_at();
        let has_current_spec =
            |t: &&Task| t.since > renewed && t.spec.template == self.service.template;
        let mut stopped = HashMap::new();
        for task in self
            .tasks
            .iter()
            .copied()
            .filter(has_current_spec)
            .filter(|t| !self.outlived_failures(t))
        {
            *stopped.entry(task.slot_key()).or_default() += 1;
        }
        stopped
    }

    /// Returns false if `task` was stopped before it clearly outlived the previous failure in its
    /// slot. Such a task, for example one drained during a loop, would probably have failed too.
    pub(super) fn outlived_failures(&self, task: &Task) -> bool {
        if task.state != TaskState::Shutdown || self.failures.is_empty() {
            return true;
        }
        // Index failures by slot, because there may be thousands of failed and stopped tasks.
        let failed = self.failures_by_slot.get_or_init(|| {
            let mut slots: HashMap<SlotKey<'_>, Vec<&Task>> = HashMap::new();
            for task in self.failures.iter().copied() {
                slots.entry(task.slot_key()).or_default().push(task);
            }
            slots
        });
        let before = failed.get(&task.slot_key()).into_iter().flatten().filter(|failed| {
            failed.created < task.created && failed.spec.template == task.spec.template
        });
        let newest = before.max_by_key(|failed| failed.created);
        newest.is_none_or(|failed| self.run_time(task) >= self.run_time(failed).saturating_mul(2))
    }

    /// Returns the longest time that a finished task can have run. This is the time from creation
    /// to exit, minus the restart delay if the task replaced another.
    pub(super) fn run_time(&self, task: &Task) -> Duration {
        let is_before =
            |other: &&Task| other.slot_key() == task.slot_key() && other.created < task.created;
        let is_replacement = self.tasks.iter().any(is_before);
        let delay = if is_replacement { task.spec.restart.delay } else { Duration::ZERO };
        let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
        lived.map_or(Duration::MAX, |lived| lived.saturating_sub(delay))
    }

    /// Returns the interval between a slot's failures if it is regular and at least a minute.
    pub fn failure_interval(&self) -> Option<Duration> {
        let mut slots: HashMap<SlotKey<'_>, Vec<&Task>> = HashMap::new();
        for task in &self.looping {
            slots.entry(task.slot_key()).or_default().push(task);
        }
        let longest = slots.into_values().max_by_key(|tasks| (tasks.len(), tasks[0].since))?;
        failure_interval(&longest).filter(|time| *time >= Duration::from_secs(60))
    }
}

/// Returns true if `next` follows `at` by at most [`RECENT_WINDOW`].
fn follows_closely(at: Option<Timestamp>, next: Option<Timestamp>) -> bool {
    at.zip(next).is_some_and(|(at, next)| at.age(next) <= RECENT_WINDOW)
}

/// Returns the median interval between the exits of `tasks`, which is sorted newest first. Returns
/// `None` if the longest interval is more than twice the shortest.
fn failure_interval(tasks: &[&Task]) -> Option<Duration> {
    let mut gaps: Vec<Duration> =
        tasks.windows(2).filter_map(|w| Some(w[1].since?.age(w[0].since?))).collect();
    gaps.sort_unstable();
    let (first, last) = (gaps.first()?, gaps.last()?);
    (*last <= *first * 2).then(|| gaps[gaps.len() / 2])
}
