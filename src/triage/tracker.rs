//! Incremental triage. Re-evaluates only the objects that changed and tracks problems over time.

use std::{
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{
    Began, Context, Problem, ServiceContext, Severity, Thresholds,
    beginnings::{BeginningsKeeper, kept},
    grouping::{Made, Raw, fold},
    noticed::rank_new_first,
    rule::Check,
    rules::RULES,
    tracked_problem::TrackedProblem,
};
use crate::cluster::{Beginning, Store, Subject, Timestamp, Touched};

/// The number of tasks to evaluate per update. The rest is deferred to keep input responsive.
const TURN: usize = 2_000;
/// The delay between rebuilds, in nanoseconds, for each problem beyond [`FEW`].
const PER_PROBLEM: i64 = 250_000;
const FEW: usize = 100;
/// The minimum interval between swarm-wide checks when only tasks have changed.
const WHOLE: Duration = Duration::from_secs(5);
/// How long a resolved problem stays in the list.
const REMEMBERED: Duration = Duration::from_secs(15 * 60);
/// A problem that returns within this time counts as a recurrence.
const AGAIN: Duration = Duration::from_secs(30 * 60);

/// How a user has suppressed a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quiet {
    /// Suppressed until the problem changes.
    #[serde(rename = "Acknowledged")]
    Acknowledged,
    /// Suppressed until the given time.
    #[serde(rename = "Muted")]
    Muted(Timestamp),
}

/// The persisted form of an acknowledged or muted problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quieted {
    /// The problem's [`Problem::key`].
    #[serde(rename = "key")]
    pub key: String,
    #[serde(rename = "quiet")]
    pub quiet: Quiet,
    /// A fingerprint of the problem. The acknowledgment is cleared when the fingerprint changes.
    #[serde(rename = "like")]
    pub like: String,
}

/// Maintains the list of problems as the model changes.
pub struct Triage {
    thresholds: Thresholds,
    found: HashMap<Subject, (Raw, Made)>,
    queue: VecDeque<Subject>,
    queued: HashSet<Subject>,
    /// Scheduled re-evaluations for time-dependent rules, with at most one entry per object.
    due: BTreeSet<(Timestamp, Subject)>,
    due_at: HashMap<Subject, Timestamp>,
    whole_at: Option<Timestamp>,
    whole_wanted: bool,
    cases: HashMap<String, TrackedProblem>,
    quieted: HashMap<String, Quieted>,
    problems: Vec<Arc<Problem>>,
    /// True if the findings have changed since the problem list was built.
    stale: bool,
    /// True once the initial evaluation has finished.
    settled: bool,
    aged: Option<Timestamp>,
    /// When the problem list was last built.
    told: Option<Timestamp>,
    beginnings: BeginningsKeeper,
}

impl Triage {
    pub fn new(thresholds: Thresholds) -> Self {
        Self {
            thresholds,
            found: HashMap::new(),
            queue: VecDeque::new(),
            queued: HashSet::new(),
            due: BTreeSet::new(),
            due_at: HashMap::new(),
            whole_at: None,
            whole_wanted: false,
            cases: HashMap::new(),
            quieted: HashMap::new(),
            problems: Vec::new(),
            stale: false,
            settled: false,
            aged: None,
            told: None,
            beginnings: BeginningsKeeper::default(),
        }
    }

    /// Returns the problems by severity, with new ones first within each severity. Acknowledged or
    /// muted problems, advice and resolved problems come last.
    pub fn problems(&self) -> &[Arc<Problem>] {
        &self.problems
    }

    /// Like [`Triage::problems`], but consumes `self`.
    pub fn into_problems(self) -> Vec<Arc<Problem>> {
        self.problems
    }

    /// Returns true if objects are still queued for evaluation.
    pub fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Evaluates every object without a work limit.
    pub fn look_at_all(&mut self, store: &Store, now: Timestamp) {
        self.enqueue_all(store);
        while let Some(subject) = self.next() {
            self.cx(store, now, subject);
        }
        self.tell(store, now);
    }

    /// Evaluates changed objects, up to the per-update limit. Returns true if the problems changed.
    pub fn update(&mut self, store: &mut Store, now: Timestamp) -> bool {
        let touched = store.take_touched();
        // A partially loaded model would look like an outage.
        if !store.is_loaded() {
            return false;
        }
        self.take_touched(store, touched, now);
        while let Some((at, subject)) = self.due.first().cloned() {
            if at > now {
                break;
            }
            self.due.pop_first();
            self.due_at.remove(&subject);
            self.enqueue(subject);
        }
        let mut looked = 0;
        while looked < TURN
            && let Some(subject) = self.next()
        {
            looked += 1 + match &subject {
                Subject::Service(id) => store.tally(id).all as usize,
                Subject::Node(id) => store.node_tally(id).all as usize,
                _ => store.nodes().len(),
            };
            self.cx(store, now, subject);
        }
        // Expire resolved problems and mutes once per second.
        let second = |at: Timestamp| at.nanos() / 1_000_000_000;
        let aged = self.aged.map(second) != Some(second(now));
        // Rebuilding a thousand problems takes milliseconds, which is too slow for every task
        // change.
        let rest =
            PER_PROBLEM * i64::try_from(self.problems.len().saturating_sub(FEW)).unwrap_or(0);
        // A problem that groups a stopped service with its dependents also depends on the time and
        // on that service's replica count.
        let is_joint = |p: &Arc<Problem>| p.rule == "service-down" && p.others() > 0;
        self.stale |= aged && self.problems.iter().any(is_joint);
        let rested = self.told.is_none_or(|told| told.until(now) >= rest) || !self.settled;
        if self.queue.is_empty() && (self.stale || aged) && rested {
            self.aged = Some(now);
            self.told = Some(now);
            return self.tell(store, now);
        }
        false
    }

    /// Evaluates only the swarm-wide rules. Used when no other data is arriving.
    pub fn look_at_swarm(&mut self, store: &Store, now: Timestamp) -> bool {
        self.cx(store, now, Subject::Other);
        self.tell(store, now)
    }

    fn take_touched(&mut self, store: &Store, touched: Touched, now: Timestamp) {
        // Loading persisted history does not change the findings, but it can change how they are
        // shown.
        self.stale |= touched.all;
        if touched.all || (!self.settled && self.queue.is_empty()) {
            self.enqueue_all(store);
            return;
        }
        self.whole_wanted |= !touched.loads.is_empty();
        let is_time = self.whole_wanted && self.whole_at.is_none_or(|at| at.age(now) >= WHOLE);
        if is_time || touched.swarm || !touched.nodes.is_empty() {
            self.enqueue(Subject::Other);
            self.enqueue_counting();
        }
        if touched.swarm {
            let outdated = self.found.iter().filter(|(_, (_, made))| made.is_outdated(store));
            for subject in outdated.map(|(subject, _)| subject.clone()).collect::<Vec<_>>() {
                self.enqueue(subject);
            }
        }
        for id in touched.services {
            self.enqueue(Subject::Service(id));
        }
        for id in touched.nodes.into_iter().chain(touched.loads) {
            self.enqueue(Subject::Node(id));
        }
    }

    fn enqueue_all(&mut self, store: &Store) {
        self.enqueue(Subject::Other);
        for node in store.nodes() {
            self.enqueue(Subject::Node(node.id.clone()));
        }
        for service in store.services() {
            self.enqueue(Subject::Service(service.id.clone()));
        }
        let known: Vec<Subject> = self.found.keys().cloned().collect();
        for subject in known {
            self.enqueue(subject);
        }
    }

    /// Queues the objects whose findings depend on nodes or on the tasks of other services.
    fn enqueue_counting(&mut self) {
        let counts = |raw: &Raw| raw.iter().any(|(at, _)| RULES[*at].counts_others());
        let again: Vec<Subject> =
            self.found.iter().filter(|(_, (raw, _))| counts(raw)).map(|(s, _)| s.clone()).collect();
        for subject in again {
            self.enqueue(subject);
        }
    }

    fn enqueue(&mut self, subject: Subject) {
        if self.queued.insert(subject.clone()) {
            self.queue.push_back(subject);
        }
    }

    fn next(&mut self) -> Option<Subject> {
        let subject = self.queue.pop_front()?;
        self.queued.remove(&subject);
        Some(subject)
    }

    /// Runs all enabled rules on `subject`.
    fn cx(&mut self, store: &Store, now: Timestamp, subject: Subject) {
        let cx = Context::new(store, now, &self.thresholds);
        let ignored = |id: &str| self.thresholds.ignore.contains(id);
        let wanted = || RULES.iter().enumerate().filter(|(_, rule)| !ignored(rule.id));
        let mut found: Raw = Vec::new();
        match &subject {
            Subject::Service(id) => {
                if let Some(service) = store.service(id).filter(|s| !s.is_unread) {
                    let service = ServiceContext::new(&cx, service);
                    for (at, rule) in wanted() {
                        if let Check::Service(check) = rule.check {
                            found.extend(check(&service).map(|f| (at, f)));
                        }
                    }
                }
            }
            Subject::Node(id) => {
                if let Some(node) = store.node(id) {
                    for (at, rule) in wanted() {
                        if let Check::Node(check) = rule.check {
                            found.extend(check(&cx, node).map(|f| (at, f)));
                        }
                    }
                }
            }
            _ => {
                self.whole_at = Some(now);
                self.whole_wanted = false;
                for (at, rule) in wanted() {
                    match rule.check {
                        Check::Swarm(check) => found.extend(check(&cx).map(|f| (at, f))),
                        Check::Shared(check) => {
                            found.extend(check(&cx).into_iter().map(|f| (at, f)));
                        }
                        Check::Service(_) | Check::Node(_) => {}
                    }
                }
            }
        }
        self.look_again(&subject, cx.take_again());
        // When a node has disk space again, re-evaluate the services that were failing on it.
        let is_full = |raw: &Raw| raw.iter().any(|(at, _)| RULES[*at].id == "disk-full");
        if self.found.get(&subject).is_some_and(|(raw, _)| is_full(raw)) && !is_full(&found) {
            let blaming = self.found.iter().filter(|(_, (_, made))| made.blames(&subject));
            for service in blaming.map(|(service, _)| service.clone()).collect::<Vec<_>>() {
                self.enqueue(service);
            }
        }
        if found.is_empty() {
            self.stale |= self.found.remove(&subject).is_some();
        } else if self
            .found
            .get(&subject)
            .is_none_or(|(raw, made)| *raw != found || made.is_outdated(store))
        {
            let last = self.found.get(&subject).map(|(_, made)| made);
            let made = Made::new(store, &subject, &found, last, |p| self.known_since(store, p));
            self.found.insert(subject, (found, made));
            self.stale = true;
        }
    }

    /// Returns when `problem` started and when its previous occurrence was resolved, if known.
    fn known_since(&self, store: &Store, problem: &Problem) -> (Began, Option<Timestamp>) {
        match self.cases.get(&problem.key()) {
            Some(case) => case.known_since(store, problem),
            None if self.settled => (problem.since, None),
            None => (problem.since.or_earlier(kept(store, problem)), None),
        }
    }

    /// Schedules the next evaluation of `subject`, replacing any earlier schedule.
    fn look_again(&mut self, subject: &Subject, at: Option<Timestamp>) {
        if let Some(before) = self.due_at.remove(subject) {
            self.due.remove(&(before, subject.clone()));
        }
        if let Some(at) = at {
            self.due_at.insert(subject.clone(), at);
            self.due.insert((at, subject.clone()));
        }
    }

    /// Rebuilds the problem list from the findings. Returns true if the list may have changed.
    fn tell(&mut self, store: &Store, now: Timestamp) -> bool {
        let open = if self.stale || !self.settled {
            let open = fold(store, now, self.found.values().map(|(_, made)| made));
            self.file(store, open, now);
            true
        } else {
            false
        };
        self.stale = false;
        self.settled = true;
        let before = std::mem::take(&mut self.problems);
        self.cases.retain(|_, case| {
            let is_kept =
                |at: Timestamp| at.age(now) < AGAIN && !store.is_removed(&case.problem.subject);
            case.closed.is_none_or(is_kept)
        });
        self.quieted.retain(|_, q| !matches!(q.quiet, Quiet::Muted(until) if until <= now));
        for (key, case) in self.cases.iter_mut().filter(|(_, case)| !case.is_folded) {
            if case.closed.is_none_or(|at| at.age(now) < REMEMBERED) {
                self.problems.push(case.told(self.quieted.get(key).map(|q| q.quiet)));
            }
        }
        rank_new_first(&mut self.problems, now);
        open || self.problems != before
    }

    /// Records the currently open problems and marks all others as resolved.
    fn file(&mut self, store: &Store, open: Vec<Arc<Problem>>, now: Timestamp) {
        // Also track grouped problems of other objects, which can outlast their parent. Advice is
        // skipped because its start time is never shown.
        let folded = open.iter().flat_map(|head| {
            let lasts =
                |p: &&Arc<Problem>| p.severity > Severity::Advice && p.subject != head.subject;
            head.folded.iter().filter(lasts).map(Arc::clone)
        });
        let folded: Vec<_> = folded.collect();
        let is_first_look = !self.settled;
        let mut heads = HashSet::new();
        for problem in open {
            let key = problem.key();
            heads.insert(key.clone());
            if let Some(quieted) = self.quieted.get(&key)
                && quieted.quiet == Quiet::Acknowledged
                && quieted.like != like(&problem)
            {
                self.quieted.remove(&key);
            }
            let case = self
                .cases
                .entry(key)
                .or_insert_with(|| TrackedProblem::new(&problem, now, is_first_look));
            case.is_folded = false;
            case.go_on(problem, store, now);
        }
        // Keep tracking grouped problems so that they retain their age when the parent is resolved.
        let mut goes_on = HashSet::new();
        for problem in folded {
            let key = problem.key();
            if heads.contains(&key) || !goes_on.insert(key.clone()) {
                continue;
            }
            let case = self
                .cases
                .entry(key)
                .or_insert_with(|| TrackedProblem::new(&problem, now, is_first_look));
            case.is_folded = true;
            case.go_on(problem, store, now);
        }
        self.cases.retain(|key, case| {
            if heads.contains(key) || goes_on.contains(key) {
                return true;
            }
            // Grouped problems and advice disappear without being listed as resolved.
            if case.is_folded || case.problem.severity == Severity::Advice {
                return false;
            }
            if case.closed.is_none() {
                case.closed = Some(now);
                if self.quieted.get(key).is_some_and(|q| q.quiet == Quiet::Acknowledged) {
                    self.quieted.remove(key);
                }
            }
            true
        });
    }

    /// Acknowledges or mutes a problem. Passing `None` clears either state.
    pub fn quiet(&mut self, problem: &Problem, quiet: Option<Quiet>, now: Timestamp) {
        let key = problem.key();
        match quiet {
            None => drop(self.quieted.remove(&key)),
            Some(quiet) => {
                let like = like(problem);
                self.quieted.insert(key.clone(), Quieted { key, quiet, like });
            }
        }
        for p in &mut self.problems {
            let quiet = self.quieted.get(&p.key()).map(|q| q.quiet);
            if p.quiet != quiet {
                Arc::make_mut(p).quiet = quiet;
            }
        }
        self.aged = Some(now);
        rank_new_first(&mut self.problems, now);
    }

    /// Returns the start times of open problems if they are due to be persisted. Returns `None`
    /// until the stored ones have been loaded, so that they are not overwritten.
    pub fn take_beginnings(&mut self, store: &Store, now: Timestamp) -> Option<Vec<Beginning>> {
        let is_recalled = store.memory().is_recalled();
        is_recalled.then(|| self.beginnings.take(&self.problems, now)).flatten()
    }

    /// Returns the acknowledged and muted problems for persisting.
    pub fn quieted(&self) -> Vec<Quieted> {
        let mut all: Vec<Quieted> = self.quieted.values().cloned().collect();
        all.sort_by(|a, b| a.key.cmp(&b.key));
        all
    }

    /// Restores the acknowledged and muted problems of an earlier session.
    pub fn recall(&mut self, quieted: Vec<Quieted>) {
        for one in quieted {
            self.quieted.entry(one.key.clone()).or_insert(one);
        }
        self.aged = None;
    }
}

/// Returns a fingerprint that changes when an acknowledged problem needs attention again.
fn like(problem: &Problem) -> String {
    let cause = problem.cause.unwrap_or("");
    format!("{} {} {cause}", problem.rule, problem.severity.word())
}
