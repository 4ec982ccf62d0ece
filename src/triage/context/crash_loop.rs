//! Crash loops: tasks of a service that fail again and again.

use std::{collections::HashMap, time::Duration};

use super::{
    LATELY, ServiceContext,
    over::was_seen_to_last,
    start_allowance::{has_space_again, lacks_space},
};
use crate::cluster::{BRIEF, Place, Task, TaskState, Timestamp};

/// A task that runs for less has not been seen to run.
const BLINK: Duration = Duration::from_secs(3);
/// Within this time after a change its tasks have shown whether they fail like those before.
const TRIAL: Duration = Duration::from_secs(180);

impl<'a> ServiceContext<'a> {
    /// Failures since it was last changed, if they are many, or many in a short while. A task that
    /// begins between two of them is no cure yet.
    pub(super) fn find_loop(&mut self) {
        let (cx, thresholds) = (self.cx, self.cx.thresholds);
        // A program that ends well is no failure, unless it ends at once again and again though it should
        // serve: it went to the background, or it is a one-shot with a server's restart policy. One that
        // works for a while, ends and is started again repeats its work; not so what others reach by a port, or
        // what has a health check: a server that is stopped for failing it ends well, too.
        let serves = !self.service.mode.is_job();
        let is_server = self.service.is_server();
        let ended = self.tasks.iter().copied().filter(|t| serves && t.ended_though_it_serves());
        let mut ended: Vec<&Task> = ended.collect();
        // On a busy node the same program takes longer now and then: one brief end tells for all. What fails now and
        // then is judged by its failures.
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
        // Tasks of an earlier spec say nothing about the one in force.
        let renewed = self.renewed();
        let since_then = |t: &&Task| t.since > renewed && t.spec.template == self.service.template;
        failed.retain(|t| since_then(t) && !self.is_over(t));
        failed.sort_by_key(|t| (std::cmp::Reverse(t.since), &t.id));
        let mut recent: Vec<&Task> = Vec::new();
        let mut places: HashMap<Place<'_>, Vec<&Task>> = HashMap::new();
        for task in failed {
            let lately = cx.recent(task.since, LATELY);
            let known = places.entry(task.place()).or_default();
            // Each soon after the one before it: all that goes on is one story, however long.
            let goes_on = known.last().is_some_and(|next| soon(task.since, next.since));
            if lately || goes_on {
                recent.push(task);
                known.push(task);
            }
        }
        // A replica that failed once and was started again is no loop, however many replicas did so.
        places.retain(|_, all| all.len() > 1);
        recent.retain(|t| places.contains_key(&t.place()));
        let within = |limit: Duration, at: Timestamp| at.age(cx.now) <= limit;
        let since = |limit: Duration| {
            recent.iter().filter(|t| t.since.is_some_and(|at| within(limit, at))).count()
        };
        let (fast, lately) = (since(thresholds.loop_within), since(LATELY));
        // The manager keeps few of each place: where all of those failed, it is many. Where they fail at
        // regular times, the next one will.
        let kept = usize::try_from(cx.store.info().history_limit.saturating_sub(1)).unwrap_or(0);
        let stopped_early = self.stopped_early();
        let enough = |(place, all): (&Place<'_>, &Vec<&Task>)| {
            let least = thresholds.loop_failures;
            // A task that was stopped in the middle of a loop counts as a failure.
            let stopped = stopped_early.get(place).copied().filter(|_| all.len() > 1).unwrap_or(0);
            all.len() + stopped >= kept.max(least) || (all.len() >= least && rhythm(all).is_some())
        };
        let full = places.iter().any(enough);
        let many =
            fast >= thresholds.loop_failures || lately >= thresholds.loop_failures + 2 || full;
        // After two failures right after the start, the third task has to outlive both before it counts as running.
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
        // A task that has run for much longer than the failed ones did is not about to fail like them.
        // The first one of a place may have run well until then: its life is no measure.
        let ran_well = |t: &&Task| {
            let is_first = places.get(&t.place()).is_some_and(|all| all.last() == Some(t));
            is_first && self.lived(t) >= thresholds.grace
        };
        let others = recent.iter().filter(|t| !ran_well(t));
        let mut lives: Vec<Duration> = others.map(|t| self.lived(t)).collect();
        lives.sort_unstable();
        let longest = lives.last().copied().unwrap_or_default();
        let longer = longest.saturating_mul(2);
        // A slow loop is one all the time: each of its tasks runs for longer than the grace, and is gone in
        // a moment. The life of one that ran well before it is no measure of that.
        let slow = lives.get(lives.len() / 2).copied().unwrap_or_default();
        let most = if slow > thresholds.grace { slow.saturating_mul(2) } else { thresholds.grace };
        // A little longer than any of them: no loop runs at quite regular times.
        let proof = longest.saturating_add(longest / 4).min(most);
        // Where nothing failed there is nothing to prove.
        let failed_here = |t: &Task| places.contains_key(&t.place());
        // But a replica that was added since has yet to show that it does better.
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

    /// When it was last changed, unless that left its tasks alone, as a label does.
    fn renewed(&self) -> Option<Timestamp> {
        let service = self.service;
        let leaves_tasks = !self.failures.is_empty()
            && service.update.is_none()
            && service.previous_template == Some(service.template)
            && service.replicas_before() != Some(0);
        self.changed.filter(|_| !leaves_tasks)
    }

    /// The last failures of a loop in which the service was changed, until a task in their place has outlived
    /// them: the change may have mended nothing.
    pub fn loop_before_change(&self) -> Vec<&'a Task> {
        if !self.cx.recent(self.changed, TRIAL) {
            return Vec::new();
        }
        self.not_outlived(2, |failed| failed.last().is_some_and(|t| t.since <= self.changed))
    }

    /// The last failures of places that failed twice in a row, until a task there has outlived them: a slow loop may have
    /// begun.
    pub fn failed_twice(&self) -> Vec<&'a Task> {
        let is_of_now = |t: &&Task| t.spec.template == self.service.template;
        self.not_outlived(2, |failed| failed.iter().take(2).all(is_of_now))
    }

    /// The failures of all replicas after an update, until one task has outlived them: the next ones may fail as well.
    pub fn all_failed_since_update(&self) -> Vec<&'a Task> {
        let desired = usize::try_from(self.missing.desired).unwrap_or(usize::MAX);
        let update = self.service.update.as_ref().filter(|u| !u.is_rollback());
        let started = update.and_then(|u| u.started);
        if self.failures.len() < desired || !self.cx.recent(started, TRIAL) {
            return Vec::new();
        }
        let is_of_it = |t: &&Task| t.spec.template == self.service.template && t.created >= started;
        let failed = self.not_outlived(1, |failed| failed.first().is_some_and(is_of_it));
        // Whoever kills a container leaves the same trace.
        let may_be_accident =
            matches!(failed[..], [one] if matches!(one.exit_code, Some(137 | 143)));
        if failed.len() < desired || may_be_accident { Vec::new() } else { failed }
    }

    /// The newest failure of each place whose `last` tasks failed soon after their start, and whose next one has not run
    /// for longer than they did. `counts` chooses among places by their failures, the newest first.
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
        // Work that repeats has proven itself by a run that ended well.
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

    /// Number of tasks of each place that were stopped before they could fail as those before them.
    fn stopped_early(&self) -> HashMap<Place<'a>, usize> {
        let renewed = self.renewed();
        let is_of_now = |t: &&Task| t.since > renewed && t.spec.template == self.service.template;
        let mut stopped = HashMap::new();
        for task in self.tasks.iter().copied().filter(is_of_now).filter(|t| !self.lived_well(t)) {
            *stopped.entry(task.place()).or_default() += 1;
        }
        stopped
    }

    /// Whether a task that was stopped had outlived by far those that failed in its place before: else its node was
    /// drained in the middle of a loop, and it would have failed as well.
    pub(super) fn lived_well(&self, task: &Task) -> bool {
        if task.state != TaskState::Shutdown || self.failures.is_empty() {
            return true;
        }
        // There may be thousands of both.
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

    /// Longest time that a task that ended can have run: at most since it was created, less the delay with which it
    /// was started if another had its place before.
    pub(super) fn lived(&self, task: &Task) -> Duration {
        let is_before =
            |other: &&Task| other.place() == task.place() && other.created < task.created;
        let is_next = self.tasks.iter().any(is_before);
        let delay = if is_next { task.spec.restart.delay } else { Duration::ZERO };
        let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
        lived.map_or(Duration::MAX, |lived| lived.saturating_sub(delay))
    }

    /// The time between two failures of a place, if they come at regular times and not fast.
    pub fn rhythm(&self) -> Option<Duration> {
        let mut places: HashMap<Place<'_>, Vec<&Task>> = HashMap::new();
        for task in &self.looping {
            places.entry(task.place()).or_default().push(task);
        }
        let longest = places.into_values().max_by_key(|all| (all.len(), all[0].since))?;
        rhythm(&longest).filter(|time| *time >= Duration::from_secs(60))
    }
}

/// Whether something was soon after something else.
fn soon(at: Option<Timestamp>, next: Option<Timestamp>) -> bool {
    at.zip(next).is_some_and(|(at, next)| at.age(next) <= LATELY)
}

/// The time between the ends of these, the newest first: none may be twice another.
fn rhythm(all: &[&Task]) -> Option<Duration> {
    let mut gaps: Vec<Duration> =
        all.windows(2).filter_map(|w| Some(w[1].since?.age(w[0].since?))).collect();
    gaps.sort_unstable();
    let (first, last) = (gaps.first()?, gaps.last()?);
    (*last <= *first * 2).then(|| gaps[gaps.len() / 2])
}
