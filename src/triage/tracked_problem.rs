//! Tracks one problem over time as it is detected, resolves and recurs.

use std::{sync::Arc, time::Duration};

use super::{
    Began, Family, Problem, Quiet, Severity,
    beginnings::kept,
    changed_before::{before, is_after},
    noticed::Noticed,
    rule,
};
use crate::cluster::{Store, Subject, Task, Timestamp, UpdateState};

/// A problem that reappears within this time with its old start time was never really resolved.
const BLINK: Duration = Duration::from_secs(30);
/// A task must run at least this long between two failures to count as a recovery.
const BRIEFLY: Duration = Duration::from_secs(15);
/// A task that runs this long always counts as a recovery, however long earlier tasks ran.
const LONG: Duration = Duration::from_secs(60);
/// The tolerance for comparing timestamps from different clocks.
const CLOCKS: Duration = Duration::from_secs(5);
/// The ID of the rule that reports an automatic rollback.
const UNDONE: &str = "update-rolled-back";

/// Identifies a cause by its rule ID, the exit code and task template (for `exit-code` only), and
/// the time of the preceding change.
#[derive(Clone, Copy, PartialEq, Eq)]
struct CauseIdentity(&'static str, Option<(Option<i64>, u64)>, Option<Timestamp>);

impl CauseIdentity {
    fn of(problem: &Problem, store: &Store) -> Option<Self> {
        let rule = problem.cause?;
        let seen = problem.evidence.iter().filter(|_| rule == "exit-code");
        let task = seen.filter_map(|one| store.task(one.task.as_ref()?)).next();
        let task = task.map(|task| (task.exit_code, task.spec.template));
        Some(Self(rule, task, problem.before.as_ref().map(|before| before.at)))
    }
}

/// How a service fails, regardless of its spec. A change that neither fixes nor worsens the failure
/// is not its cause.
#[derive(Clone, Copy)]
struct WayOfFailing {
    /// The cause's rule ID and the exit code.
    cause: (&'static str, Option<i64>),
    /// The highest severity seen. A service that is down counts as critical, even in its first
    /// minute.
    worst: Severity,
    since: Began,
}

impl WayOfFailing {
    fn of(problem: &Problem, store: &Store) -> Option<Self> {
        let CauseIdentity(rule, task, _) = CauseIdentity::of(problem, store)?;
        let cause = (rule, task.and_then(|(code, _)| code));
        let worst =
            if problem.rule == "service-down" { Severity::Critical } else { problem.severity };
        (is_explained(problem) && problem.rule != UNDONE).then_some(Self {
            cause,
            worst,
            since: problem.since,
        })
    }

    fn goes_on_as(self, now: Self) -> bool {
        self.cause == now.cause && now.worst <= self.worst
    }
}

/// The start of a new problem in a service that had recovered from the previous one.
#[derive(Clone, Copy)]
struct NewStart {
    /// When the previous problem was resolved.
    over: Timestamp,
    /// When the service failed again.
    at: Timestamp,
}

impl NewStart {
    /// Finds the first failure after `over`, provided that its task ran much longer than the tasks
    /// that failed earlier. In a slow crash loop, all tasks run for about the same time.
    fn find(store: &Store, problem: &Problem, over: Timestamp) -> Option<Self> {
        let Subject::Service(id) = &problem.subject else { return None };
        let lived = |task: &Task| {
            let lived = task.created.zip(task.since).map(|(from, end)| from.age(end));
            lived.unwrap_or_default().saturating_sub(task.spec.restart.delay)
        };
        let failed = store.tasks_of(id).filter(|task| task.failed());
        let (new, old): (Vec<&Task>, Vec<&Task>) = failed.partition(|t| t.since > Some(over));
        let first = new.into_iter().min_by_key(|task| task.since)?;
        let before = old.into_iter().map(lived).min().unwrap_or_default();
        let ran_well = lived(first) >= before.saturating_mul(2).clamp(BRIEFLY, LONG);
        first.since.filter(|_| ran_well).map(|at| Self { over, at })
    }

    /// Corrects `since` if it dates from before the previous problem was resolved.
    fn since(self, since: Began) -> Began {
        let is_older = since.at_latest().is_none_or(|at| at <= self.over);
        if is_older { self.at.into() } else { since }
    }
}

/// Returns true if the service is healthy and the problem only reports a completed rollback.
fn is_history(problem: &Problem, store: &Store) -> bool {
    let Subject::Service(id) = &problem.subject else { return false };
    let is_undone = |state: &UpdateState| *state == UpdateState::RollbackCompleted;
    problem.rule == UNDONE
        && store.service(id).is_some_and(|service| {
            service.update.as_ref().is_some_and(|update| is_undone(&update.state))
                && store.missing(service).none()
        })
}

/// Counts a problem's occurrences per cause. A different cause is a different incident.
struct Came {
    /// The cause of the current occurrence, if known.
    cause: Option<CauseIdentity>,
    /// The causes of earlier occurrences, with a count for each.
    before: Vec<(Option<CauseIdentity>, u32)>,
}

impl Came {
    /// Records a recurrence. Returns the count for `cause`, or the total if the cause is unknown.
    fn again(&mut self, cause: Option<CauseIdentity>) -> u32 {
        let over = std::mem::replace(&mut self.cause, cause);
        match self.before.iter_mut().find(|(known, _)| *known == over) {
            Some((_, times)) => *times += 1,
            None => self.before.push((over, 1)),
        }
        let all = 1 + self.before.iter().map(|(_, times)| times).sum::<u32>();
        cause.map_or(all, |_| self.times())
    }

    /// Returns the number of occurrences that have the current cause.
    fn times(&self) -> u32 {
        let before = self.before.iter().find(|(known, _)| *known == self.cause);
        1 + before.map_or(0, |(_, times)| *times)
    }
}

/// Ranks versions of a problem by severity, then by whether the cause is known, then by impact.
fn weight(problem: &Problem) -> (Severity, bool, u8) {
    (problem.severity, is_explained(problem), problem.harm)
}

/// Returns true if the problem has a known cause other than waiting tasks.
fn is_explained(problem: &Problem) -> bool {
    problem.cause.and_then(rule).is_some_and(|cause| cause.family != Family::Waiting)
}

/// A problem and its history.
pub(super) struct TrackedProblem {
    pub problem: Arc<Problem>,
    /// The worst version of the current occurrence. This is shown once the problem is resolved.
    worst: Arc<Problem>,
    /// When the current occurrence was first seen.
    opened: Timestamp,
    /// True if the problem already existed when skep started.
    from_before: bool,
    came: Came,
    failing: Option<WayOfFailing>,
    /// True if the problem is grouped under another problem.
    pub is_folded: bool,
    /// When the problem was resolved, or `None` while it is open.
    pub closed: Option<Timestamp>,
    /// True if only a completed rollback remains, so the next failure is a new incident.
    is_history: bool,
    /// The start of this occurrence, if the service had recovered from the previous one.
    start: Option<NewStart>,
    noticed: Noticed,
    /// A cache for [`Self::told`], as the source problem and the annotated result.
    told: Option<(Arc<Problem>, Arc<Problem>)>,
}

impl TrackedProblem {
    /// Starts tracking `problem`. `from_before` is true if the initial evaluation found it.
    pub fn new(problem: &Arc<Problem>, now: Timestamp, from_before: bool) -> Self {
        let came = (!from_before).then_some(now);
        Self {
            problem: Arc::clone(problem),
            worst: Arc::clone(problem),
            opened: now,
            from_before,
            came: Came { cause: None, before: Vec::new() },
            failing: None,
            is_folded: false,
            closed: None,
            is_history: false,
            start: None,
            noticed: Noticed::new(problem, came),
            told: None,
        }
    }

    /// Updates the history with the latest version of the problem.
    pub fn go_on(&mut self, mut problem: Arc<Problem>, store: &Store, now: Timestamp) {
        let start = self.new_start(store, &problem);
        if start.is_none() && self.is_the_same(&problem, now) {
            self.closed = None;
        }
        let is_other = self.is_history && problem.rule != UNDONE;
        self.is_history =
            problem.rule == UNDONE && (self.is_history || is_history(&problem, store));
        let cause = CauseIdentity::of(&problem, store);
        let comes_again = self.closed.take().is_some() || is_other;
        if comes_again {
            self.start = start;
            self.failing = None;
            self.opened = now;
            self.from_before = false;
            let times = self.came.again(cause);
            self.noticed.comes_again(&problem, times, now);
            let since = self.own_since(problem.since);
            if since != problem.since {
                Arc::make_mut(&mut problem).since = since;
            }
        } else {
            if !self.is_history {
                self.came.cause = cause.or(self.came.cause);
            }
            self.noticed.goes_on(&problem, now);
            let known = self.seen_since(store, &problem);
            let since = self.own_since(problem.since).or_earlier(known);
            let since = self.began(store, since, &problem, now);
            if since != problem.since {
                let own = Arc::make_mut(&mut problem);
                own.since = since;
                if own.before.as_ref().is_some_and(|change| is_after(change.at, since)) {
                    let over = self.start.map(|start| start.over);
                    own.before = before(store, own, (since, over), None).map(|(before, _)| before);
                }
            }
        }
        if let Some(now) = WayOfFailing::of(&problem, store) {
            let known = self.failing.filter(|known| known.goes_on_as(now));
            self.failing = Some(WayOfFailing { since: now.since, ..known.unwrap_or(now) });
        } else if problem.rule == UNDONE {
            self.failing = None;
        }
        // Keep the existing `Arc` when nothing changed, so that the cached result stays valid.
        if self.problem != problem {
            self.problem = problem;
        }
        if comes_again || weight(&self.problem) >= weight(&self.worst) {
            self.worst = Arc::clone(&self.problem);
        }
    }

    /// Returns the problem annotated with its history and its acknowledged or muted state.
    pub fn told(&mut self, quiet: Option<Quiet>) -> Arc<Problem> {
        let seen = (self.closed, self.came.times(), quiet, self.noticed());
        let says = |p: &Problem| (p.resolved, p.times, p.quiet, p.noticed) == seen;
        // Show a resolved problem at its worst. Its final state usually just says that tasks are
        // starting.
        let current = if self.closed.is_some() { &self.worst } else { &self.problem };
        if let Some((made_of, told)) = &self.told
            && Arc::ptr_eq(made_of, current)
            && says(told)
        {
            return Arc::clone(told);
        }
        let mut problem = Arc::clone(current);
        if !says(&problem) {
            let own = Arc::make_mut(&mut problem);
            (own.resolved, own.times, own.quiet, own.noticed) = seen;
            if self.closed.is_some() {
                // A resolved problem needs no action.
                own.remedies.clear();
                own.to_scale = None;
            }
        }
        self.told = Some((Arc::clone(current), Arc::clone(&problem)));
        problem
    }

    /// Returns the detection time, or the start time for a problem that predates this session.
    pub fn noticed(&self) -> Option<Timestamp> {
        self.noticed.at().or(self.problem.since.exactly())
    }

    /// Returns when `found` started and, if the service recovered in between, when the previous
    /// occurrence was resolved.
    pub fn known_since(&self, store: &Store, found: &Problem) -> (Began, Option<Timestamp>) {
        let start = if self.closed.is_some() { self.new_start(store, found) } else { self.start };
        let since = start.map_or(found.since, |start| start.since(found.since));
        let known =
            if self.closed.is_none() { self.seen_since(store, found) } else { Began::Unknown };
        (since.or_earlier(known), start.map(|start| start.over))
    }

    /// Returns the start time recorded earlier for the same rule or the same failure mode.
    fn seen_since(&self, store: &Store, found: &Problem) -> Began {
        let by_rule =
            if self.problem.rule == found.rule { self.problem.since } else { Began::Unknown };
        let both = self.failing.zip(WayOfFailing::of(found, store));
        let same = both.filter(|(known, now)| known.goes_on_as(*now));
        same.map_or(by_rule, |(known, _)| by_rule.or_earlier(known.since))
    }

    /// Returns the start of a new occurrence if the service recovered after the last one.
    fn new_start(&self, store: &Store, found: &Problem) -> Option<NewStart> {
        NewStart::find(store, found, self.closed?)
    }

    fn own_since(&self, since: Began) -> Began {
        self.start.map_or(since, |start| start.since(since))
    }

    /// Returns true if `found` continues a problem that only appeared to be resolved. This happens
    /// because tasks and services are fetched in separate requests.
    fn is_the_same(&self, found: &Problem, now: Timestamp) -> bool {
        let began =
            |end: Timestamp| found.since.at_latest().is_none_or(|at| at <= end.later(CLOCKS));
        self.closed.is_some_and(|closed| closed.age(now) <= BLINK && began(closed))
    }

    /// Refines an inexact start time using this session's observations and persisted start times.
    fn began(&self, store: &Store, since: Began, problem: &Problem, now: Timestamp) -> Began {
        if since.exactly().is_some() || problem.severity == Severity::Advice {
            return since;
        }
        if !self.from_before {
            // The problem appeared during this session, so it started when it was first seen.
            return since.or_earlier(self.opened.into());
        }
        let kept = kept(store, problem);
        // The time of the initial evaluation is not a useful bound until some time has passed.
        let seen = if self.opened < now { Began::By(self.opened) } else { Began::Unknown };
        since.or_earlier(kept).or_earlier(seen)
    }
}
