//! A problem over time: when it came, went, came again, and was noticed.

use std::{sync::Arc, time::Duration};

use super::{
    Began, Family, Problem, Quiet, Severity,
    beginnings::kept,
    changed_before::{before, is_after},
    noticed::Noticed,
    rule,
};
use crate::cluster::{Store, Subject, Task, Timestamp, UpdateState};

/// A problem that began before and was not seen for at most this time was not over.
const BLINK: Duration = Duration::from_secs(30);
/// A service that ran for less after a problem was not seen to run well.
const BRIEFLY: Duration = Duration::from_secs(15);
/// One that ran for so long did run well, however long it had run before.
const LONG: Duration = Duration::from_secs(60);
/// Two clocks may tell one instant so far apart.
const CLOCKS: Duration = Duration::from_secs(5);
/// The rule that tells of an update that was undone.
const UNDONE: &str = "update-rolled-back";

/// Identity of a cause: its rule, of programs that end by themselves the exit code and the spec that they ran, and the
/// change before it.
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

/// The way in which a service fails, with whichever spec: a change that neither ends nor worsens it is not its cause.
#[derive(Clone, Copy)]
struct WayOfFailing {
    /// The rule of the cause, and the exit code.
    cause: (&'static str, Option<i64>),
    /// Its highest severity. A service that is down counts as critical, also in its first minute.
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

/// Beginning of a problem of a service that had run well after the one before it.
#[derive(Clone, Copy)]
struct NewStart {
    /// When the problem before it was over.
    over: Timestamp,
    /// When the service failed again.
    at: Timestamp,
}

impl NewStart {
    /// The first failure after a problem was over, if that task had outlived by far those that failed before. Tasks of a
    /// slow crash loop live equally long.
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

    /// When a problem began that seems to have begun at `since`.
    fn since(self, since: Began) -> Began {
        let is_older = since.at_latest().is_none_or(|at| at <= self.over);
        if is_older { self.at.into() } else { since }
    }
}

/// Whether all that is told of a service is that an update of it was undone: it runs as it should.
fn is_history(problem: &Problem, store: &Store) -> bool {
    let Subject::Service(id) = &problem.subject else { return false };
    let is_undone = |state: &UpdateState| *state == UpdateState::RollbackCompleted;
    problem.rule == UNDONE
        && store.service(id).is_some_and(|service| {
            service.update.as_ref().is_some_and(|update| is_undone(&update.state))
                && store.missing(service).none()
        })
}

/// How often a problem came, by cause: what has another one is another incident.
struct Came {
    /// The cause this time, as far as it is known.
    cause: Option<CauseIdentity>,
    /// Causes of the times before, with how often each was one.
    before: Vec<(Option<CauseIdentity>, u32)>,
}

impl Came {
    /// It comes again. Returns how often it came for that cause, or at all while none is known.
    fn again(&mut self, cause: Option<CauseIdentity>) -> u32 {
        let over = std::mem::replace(&mut self.cause, cause);
        match self.before.iter_mut().find(|(known, _)| *known == over) {
            Some((_, times)) => *times += 1,
            None => self.before.push((over, 1)),
        }
        let all = 1 + self.before.iter().map(|(_, times)| times).sum::<u32>();
        cause.map_or(all, |_| self.times())
    }

    /// How often it came for the same cause.
    fn times(&self) -> u32 {
        let before = self.before.iter().find(|(known, _)| *known == self.cause);
        1 + before.map_or(0, |(_, times)| *times)
    }
}

/// Ranks the wordings that a problem had: by severity, then by whether they name a cause, then by harm.
fn weight(problem: &Problem) -> (Severity, bool, u8) {
    (problem.severity, is_explained(problem), problem.harm)
}

/// Whether it has a cause. That tasks wait is none.
fn is_explained(problem: &Problem) -> bool {
    problem.cause.and_then(rule).is_some_and(|cause| cause.family != Family::Waiting)
}

/// A problem over time.
pub(super) struct TrackedProblem {
    pub problem: Arc<Problem>,
    /// The problem at its worst this time: it is told so once it is over.
    worst: Arc<Problem>,
    /// When it was seen first, this time.
    opened: Timestamp,
    /// It was there when skep came.
    from_before: bool,
    came: Came,
    failing: Option<WayOfFailing>,
    /// It is told with another one.
    pub is_folded: bool,
    /// When it was over; none while it is not.
    pub closed: Option<Timestamp>,
    /// Only an update that was undone is left of it: what fails next is another incident.
    is_history: bool,
    /// Its beginning, if the service ran well between the problem before and this one.
    start: Option<NewStart>,
    noticed: Noticed,
    /// The problem as it was told last, and what that was made of.
    told: Option<(Arc<Problem>, Arc<Problem>)>,
}

impl TrackedProblem {
    /// One that was just found, `from_before`: by the first look.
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

    /// Takes in what is found of it now.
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
        // What is told of it is only made anew if something is new.
        if self.problem != problem {
            self.problem = problem;
        }
        if comes_again || weight(&self.problem) >= weight(&self.worst) {
            self.worst = Arc::clone(&self.problem);
        }
    }

    /// The problem, with what skep has seen of it and the user has said.
    pub fn told(&mut self, quiet: Option<Quiet>) -> Arc<Problem> {
        let seen = (self.closed, self.came.times(), quiet, self.noticed());
        let says = |p: &Problem| (p.resolved, p.times, p.quiet, p.noticed) == seen;
        // Its last moments tell little: a service that comes up again only waits for its tasks.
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
                // Nothing is to be done about what is over.
                own.remedies.clear();
                own.to_scale = None;
            }
        }
        self.told = Some((Arc::clone(current), Arc::clone(&problem)));
        problem
    }

    /// When it came to notice. What was there when skep came did so when it began.
    pub fn noticed(&self) -> Option<Timestamp> {
        self.noticed.at().or(self.problem.since.exactly())
    }

    /// When what is found now began, and when the problem before it was over, if the service ran well then.
    pub fn known_since(&self, store: &Store, found: &Problem) -> (Began, Option<Timestamp>) {
        let start = if self.closed.is_some() { self.new_start(store, found) } else { self.start };
        let since = start.map_or(found.since, |start| start.since(found.since));
        let known =
            if self.closed.is_none() { self.seen_since(store, found) } else { Began::Unknown };
        (since.or_earlier(known), start.map(|start| start.over))
    }

    /// When what is found now began, if it was seen before: under the same rule, or failing in the same way.
    fn seen_since(&self, store: &Store, found: &Problem) -> Began {
        let by_rule =
            if self.problem.rule == found.rule { self.problem.since } else { Began::Unknown };
        let both = self.failing.zip(WayOfFailing::of(found, store));
        let same = both.filter(|(known, now)| known.goes_on_as(*now));
        same.map_or(by_rule, |(known, _)| by_rule.or_earlier(known.since))
    }

    /// The beginning of another problem than the one that is over, if the service ran well in between.
    fn new_start(&self, store: &Store, found: &Problem) -> Option<NewStart> {
        NewStart::find(store, found, self.closed?)
    }

    fn own_since(&self, since: Began) -> Began {
        self.start.map_or(since, |start| start.since(since))
    }

    /// Whether what is found anew was never over: it began before, and only looked so for a moment. Tasks
    /// and services are listed one after the other.
    fn is_the_same(&self, found: &Problem, now: Timestamp) -> bool {
        let began =
            |end: Timestamp| found.since.at_latest().is_none_or(|at| at <= end.later(CLOCKS));
        self.closed.is_some_and(|closed| closed.age(now) <= BLINK && began(closed))
    }

    /// When a problem began that goes on, with what skep has seen and what an earlier skep has kept.
    fn began(&self, store: &Store, since: Began, problem: &Problem, now: Timestamp) -> Began {
        if since.exactly().is_some() || problem.severity == Severity::Advice {
            return since;
        }
        if !self.from_before {
            // It was not there when skep came: it began when it was first seen.
            return since.or_earlier(self.opened.into());
        }
        let kept = kept(store, problem);
        // The moment of the first look itself tells nothing.
        let seen = if self.opened < now { Began::By(self.opened) } else { Began::Unknown };
        since.or_earlier(kept).or_earlier(seen)
    }
}
