//! Detects crash loops, in which a service's tasks fail repeatedly.

use std::{collections::HashMap, time::Duration};

use super::{
    LATELY, ServiceContext,
    over::was_seen_to_last,
    start_allowance::{has_space_again, lacks_space},
};
use crate::cluster::{BRIEF, Place, Task, TaskState, Timestamp};

/// The minimum time that a task must run to count as running.
const BLINK: Duration = Duration::from_secs(3);
/// How long after a change a service is watched for a repeat of its earlier failures.
const TRIAL: Duration = Duration::from_secs(180);

impl<'a> ServiceContext<'a> {
    /// Detects a crash loop among the failures since the last change, based on their number and
    /// rate. A task that has only just started does not end the loop.
    pub(super) fn find_loop(&mut self) {
        let (cx, thresholds) = (self.cx, self.cx.thresholds);
        // Exit code 0 counts as a failure only if a long-running service keeps exiting right away,
        // either because it daemonizes or because it is a one-shot with the wrong restart policy.
        // A process that works for a while before exiting is treated as periodic work, unless it
        // has a port or a health check. A server that is stopped as unhealthy can also exit 0.
        let serves = !self.service.mode.is_job();
        let is_server = self.service.is_server();
        let ended = self.tasks.iter().copied().filter(|t| serves && t.ended_though_it_serves());
        let mut ended: Vec<&Task> = ended.collect();
        // Run times vary on a busy node, so one short run is enough. A service that also has real
        // failures is judged by those alone.
        let is_brief = || ended.iter().any(|t| self.lived(t) < BRIEF);
        if !is_server && (!self.failures.is_empty() || !is_brief()) {
            ended.clear();
        }
        let mut failed: Vec<&Task> = self.failures.iter().copied().chain(ended).collect();
        self.over = self.find_over(&failed);
        let has_space = |t: &&&Task| {
            lacks_space(t) && t.node.as_ref().is_some_and(|node| has_space_again(cx, node))
        };
        self.over.extend(failed.iter().filter(has_space).map(|task| &task.id));
        // Ignore the tasks of earlier specs.
        let renewed = self.renewed();
        let since_then = |t: &&Task| t.since > renewed && t.spec.template == self.service.template;
        failed.retain(|t| since_then(t) && !self.is_over(t));
        failed.sort_by_key(|t| (std::cmp::Reverse(t.since), &t.id));
        let mut recent: Vec<&Task> = Vec::new();
        let mut places: HashMap<Place<'_>, Vec<&Task>> = HashMap::new();
        for task in failed {
            let lately = cx.recent(task.since, LATELY);
            let known = places.entry(task.place()).or_default();
            // Older failures belong to the same loop as long as each closely follows the previous
            // one.
            let goes_on = known.last().is_some_and(|next| soon(task.since, next.since));
            if lately || goes_on {
                recent.push(task);
                known.push(task);
            }
        }
        // A single failure per replica is not a loop, no matter how many replicas failed.
        places.retain(|_, all| all.len() > 1);
        recent.retain(|t| places.contains_key(&t.place()));
        let within = |limit: Duration, at: Timestamp| at.age(cx.now) <= limit;
        let since = |limit: Duration| {
            recent.iter().filter(|t| t.since.is_some_and(|at| within(limit, at))).count()
        };
        let (fast, lately) = (since(thresholds.loop_within), since(LATELY));
        // The manager retains only a few tasks per slot, so a history full of failures counts as a
        // loop. So do failures at regular intervals.
        let kept = usize::try_from(cx.store.info().history_limit.saturating_sub(1)).unwrap_or(0);
        let stopped_early = self.stopped_early();
        let enough = |(place, all): (&Place<'_>, &Vec<&Task>)| {
            let least = thresholds.loop_failures;
            // A task that was stopped during a loop counts as a failure.
            let stopped = stopped_early.get(place).copied().filter(|_| all.len() > 1).unwrap_or(0);
            all.len() + stopped >= kept.max(least) || (all.len() >= least && rhythm(all).is_some())
        };
        let full = places.iter().any(enough);
        let many =
            fast >= thresholds.loop_failures || lately >= thresholds.loop_failures + 2 || full;
        // After two early failures, the third task must outlive both before it counts as running.
        let again = |all: &Vec<&Task>| {
            let [newest, before, ..] = all.as_slice() else { return false };
            let life = self.lived(newest);
            let twice = life.saturating_mul(2).saturating_add(BLINK);
            let limit = twice.saturating_add(newest.spec.restart.delay);
            life.max(self.lived(before)) < thresholds.grace && cx.recent(newest.since, limit)
        };
        let goes_on = || !places.is_empty() && !self.loop_before_change().is_empty();
        if !many && !places.values().any(again) && !goes_on() {
            return;
        }
        // A task that has run much longer than the failed ones is considered stable. Exclude a
        // slot's first failure from the comparison, because that task may have been healthy for
        // long.
        let ran_well = |t: &&Task| {
            let is_first = places.get(&t.place()).is_some_and(|all| all.last() == Some(t));
            is_first && self.lived(t) >= thresholds.grace
        };
        let others = recent.iter().filter(|t| !ran_well(t));
        let mut lives: Vec<Duration> = others.map(|t| self.lived(t)).collect();
        lives.sort_unstable();
        let longest = lives.last().copied().unwrap_or_default();
        let longer = longest.saturating_mul(2);
        // In a slow loop, every task outlives the grace period and still fails. Use the median
        // lifetime so that one long healthy run does not skew the limit.
        let slow = lives.get(lives.len() / 2).copied().unwrap_or_default();
        let most = if slow > thresholds.grace { slow.saturating_mul(2) } else { thresholds.grace };
        // Add a 25% margin, because lifetimes in a loop vary.
        let proof = longest.saturating_add(longest / 4).min(most);
        // Tasks in slots without failures count as stable.
        let failed_here = |t: &Task| places.contains_key(&t.place());
        // The exception is a replica added after the loop started, which may fail the same way.
        let began = recent.last().and_then(|t| t.since);
        let is_sound = |t: &Task| !failed_here(t) && t.created <= began;
        self.steady.retain(|t| is_sound(t) || was_seen_to_last(cx, t, proof.max(BLINK)));
        let failed_since = |t: &Task| {
            recent
                .iter()
                .any(|failed| failed.place() == t.place() && failed.since > cx.runs_since(t))
        };
        let least = if many { longer.max(thresholds.grace) } else { proof.max(BLINK) };
        let lasts = |t: &Task| was_seen_to_last(cx, t, least);
        let stays = |t: &&Task| !failed_here(t) || (!failed_since(t) && lasts(t));
        let stay = self.running.iter().filter(|t| stays(t)).count() as u64;
        if stay < self.missing.desired {
            self.looping = recent;
        }
    }

    /// Returns the time of the last change, unless it did not affect tasks (a label change, say).
    fn renewed(&self) -> Option<Timestamp> {
        let service = self.service;
        let leaves_tasks = !self.failures.is_empty()
            && service.update.is_none()
            && service.previous_template == Some(service.template)
            && service.replicas_before() != Some(0);
        self.changed.filter(|_| !leaves_tasks)
    }

    /// Returns the last failures of a crash loop that was in progress when the service changed. The
    /// change may not have fixed the loop, so they are returned until a new task outlives them.
    pub fn loop_before_change(&self) -> Vec<&'a Task> {
        if !self.cx.recent(self.changed, TRIAL) {
            return Vec::new();
        }
        self.not_outlived(2, |failed| failed.last().is_some_and(|t| t.since <= self.changed))
    }

    /// Returns the last failure of each slot that failed twice in a row, until a new task outlives
    /// both. This may be the start of a slow crash loop.
    pub fn failed_twice(&self) -> Vec<&'a Task> {
        let is_of_now = |t: &&Task| t.spec.template == self.service.template;
        self.not_outlived(2, |failed| failed.iter().take(2).all(is_of_now))
    }

    /// Returns the failures if every replica failed after an update and no replacement has outlived
    /// its predecessor yet.
    pub fn all_failed_since_update(&self) -> Vec<&'a Task> {
        let desired = usize::try_from(self.missing.desired).unwrap_or(usize::MAX);
        let update = self.service.update.as_ref().filter(|u| !u.is_rollback());
        let started = update.and_then(|u| u.started);
        if self.failures.len() < desired || !self.cx.recent(started, TRIAL) {
            return Vec::new();
        }
        let is_of_it = |t: &&Task| t.spec.template == self.service.template && t.created >= started;
        let failed = self.not_outlived(1, |failed| failed.first().is_some_and(is_of_it));
        // A single exit with code 137 or 143 may just be a manual kill.
        let may_be_accident =
            matches!(failed[..], [one] if matches!(one.exit_code, Some(137 | 143)));
        if failed.len() < desired || may_be_accident { Vec::new() } else { failed }
    }

    /// Returns the newest failure of each slot whose `last` tasks failed early and whose current
    /// task has not outlived them yet. `counts` filters slots by their failures, newest first.
    fn not_outlived(&self, last: usize, counts: impl Fn(&[&Task]) -> bool) -> Vec<&'a Task> {
        if self.failures.len() < last || self.service.mode.is_job() {
            return Vec::new();
        }
        let mut places: HashMap<Place<'_>, Vec<&Task>> = HashMap::new();
        for task in self
            .failures
            .iter()
            .copied()
            .filter(|t| t.state == TaskState::Failed && !self.is_over(t))
        {
            places.entry(task.place()).or_default().push(task);
        }
        // For periodic work, a successful run clears the failures before it.
        for done in self.tasks.iter().filter(|t| t.state == TaskState::Complete) {
            places.entry(done.place()).and_modify(|all| all.retain(|t| t.created > done.created));
        }
        let unproven = |task: &&Task| {
            let failed = places.get(&task.place()).filter(|failed| counts(failed))?;
            let newest = *failed.first()?;
            let life = failed.get(..last)?.iter().map(|t| self.lived(t)).max()?;
            let looped = life < TRIAL / 3 && self.cx.recent(newest.since, TRIAL);
            let outlives = || {
                self.cx.store.is_running(task)
                    && was_seen_to_last(self.cx, task, (life + life / 4).max(BLINK))
            };
            (looped && !outlives()).then_some(newest)
        };
        let current = self.tasks.iter().filter(|t| t.is_wanted() && !t.state.is_terminal());
        current.filter_map(unproven).collect()
    }

    /// Counts the tasks in each slot that were stopped before they had time to fail.
    fn stopped_early(&self) -> HashMap<Place<'a>, usize> {
        let renewed = self.renewed();
        let is_of_now = |t: &&Task| t.since > renewed && t.spec.template == self.service.template;
        let mut stopped = HashMap::new();
        for task in self.tasks.iter().copied().filter(is_of_now).filter(|t| !self.lived_well(t)) {
            *stopped.entry(task.place()).or_default() += 1;
        }
        stopped
    }

    /// Returns false if `task` was stopped before it clearly outlived the previous failure in its
    /// slot. Such a task, for example one drained during a loop, would probably have failed too.
    pub(super) fn lived_well(&self, task: &Task) -> bool {
        if task.state != TaskState::Shutdown || self.failures.is_empty() {
            return true;
        }
        // Index failures by slot, because there may be thousands of failed and stopped tasks.
        let failed = self.failed_in.get_or_init(|| {
            let mut places: HashMap<Place<'_>, Vec<&Task>> = HashMap::new();
            for task in self.failures.iter().copied() {
                places.entry(task.place()).or_default().push(task);
            }
            places
        });
        let before = failed.get(&task.place()).into_iter().flatten().filter(|failed| {
            failed.created < task.created && failed.spec.template == task.spec.template
        });
        let newest = before.max_by_key(|failed| failed.created);
        newest.is_none_or(|failed| self.lived(task) >= self.lived(failed).saturating_mul(2))
    }

    /// Returns the longest time that a finished task can have run. This is the time from creation
    /// to exit, minus the restart delay if the task replaced another.
    pub(super) fn lived(&self, task: &Task) -> Duration {
        let is_before =
            |other: &&Task| other.place() == task.place() && other.created < task.created;
        let is_next = self.tasks.iter().any(is_before);
        let delay = if is_next { task.spec.restart.delay } else { Duration::ZERO };
        let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
        lived.map_or(Duration::MAX, |lived| lived.saturating_sub(delay))
    }

    /// Returns the interval between a slot's failures if it is regular and at least a minute.
    pub fn rhythm(&self) -> Option<Duration> {
        let mut places: HashMap<Place<'_>, Vec<&Task>> = HashMap::new();
        for task in &self.looping {
            places.entry(task.place()).or_default().push(task);
        }
        let longest = places.into_values().max_by_key(|all| (all.len(), all[0].since))?;
        rhythm(&longest).filter(|time| *time >= Duration::from_secs(60))
    }
}

/// Returns true if `next` follows `at` by at most [`LATELY`].
fn soon(at: Option<Timestamp>, next: Option<Timestamp>) -> bool {
    at.zip(next).is_some_and(|(at, next)| at.age(next) <= LATELY)
}

/// Returns the median interval between the exits of `all`, which is sorted newest first. Returns
/// `None` if the longest interval is more than twice the shortest.
fn rhythm(all: &[&Task]) -> Option<Duration> {
    let mut gaps: Vec<Duration> =
        all.windows(2).filter_map(|w| Some(w[1].since?.age(w[0].since?))).collect();
    gaps.sort_unstable();
    let (first, last) = (gaps.first()?, gaps.last()?);
    (*last <= *first * 2).then(|| gaps[gaps.len() / 2])
}
