//! Input of the rules: the model at a moment, and a service with its tasks sorted once for all rules.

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

/// Time for which failures count, and are given as a reason.
pub const LATELY: Duration = Duration::from_secs(15 * 60);

/// The model at a moment.
pub struct Context<'a> {
    /// The model.
    pub store: &'a Store,
    /// Now, by the manager's clock.
    pub now: Timestamp,
    /// The thresholds.
    pub thresholds: &'a Thresholds,
    again: Cell<Option<Timestamp>>,
}

impl<'a> Context<'a> {
    /// A look at `store`.
    pub fn new(store: &'a Store, now: Timestamp, thresholds: &'a Thresholds) -> Self {
        Self { store, now, thresholds, again: Cell::new(None) }
    }

    /// Whether a state that began at `since` has lasted for `limit`. If not, the object is examined again when it
    /// will have. A state whose beginning is unknown has lasted long enough.
    pub fn lasts(&self, since: impl Into<Option<Timestamp>>, limit: Duration) -> bool {
        let Some(since) = since.into().filter(|since| since.age(self.now) < limit) else {
            return true;
        };
        self.again_at(since.shifted(nanos(limit)));
        false
    }

    /// Whether `at` is at most `within` ago; if so, asks to be looked at again when it will not be.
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

    /// The next time at which time alone may change the findings.
    pub fn take_again(&self) -> Option<Timestamp> {
        self.again.take()
    }

    /// Nodes that can be given tasks.
    pub fn usable(&self) -> impl Iterator<Item = &'a Node> {
        self.store.nodes().filter(|n| {
            n.state == crate::cluster::NodeState::Ready
                && n.availability == crate::cluster::Availability::Active
        })
    }

    /// When a running task began to run, as far as that can be told. After a change of leader its node tells its state
    /// anew, as if it had just begun: then the latest time at which it can have begun counts.
    pub fn runs_since(&self, task: &Task) -> Option<Timestamp> {
        let start = match task.spec.health {
            TaskCheck::Own(check) => check.patience().max(self.thresholds.grace),
            TaskCheck::OfImage | TaskCheck::Off => self.thresholds.grace,
        };
        let start = nanos(task.spec.restart.delay.saturating_add(start));
        let latest = task.created.map(|created| created.shifted(start));
        task.since.into_iter().chain(latest).min()
    }

    /// Since when a node is in its state, as well as can be told: as seen, else as the node's object
    /// says, which moves with every state but not with reachability.
    pub fn state_since(&self, node: &Node) -> Option<Timestamp> {
        let seen = self.store.memory().node(&node.id).and_then(|m| m.state_since);
        seen.or(node.updated)
    }
}

/// A duration as time stamps count.
pub fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// A service with its tasks.
pub struct ServiceContext<'a> {
    /// The model at a moment.
    pub cx: &'a Context<'a>,
    /// The service.
    pub service: &'a Service,
    /// When its spec changed; none where that can't be told.
    pub changed: Option<Timestamp>,
    /// Its progress.
    pub missing: Missing,
    /// All its tasks that the manager keeps.
    pub tasks: Vec<&'a Task>,
    /// Meant to run and not running, the oldest first; not those whose next run is yet to come.
    pub waiting: Vec<&'a Task>,
    /// Running on a node that is up.
    pub running: Vec<&'a Task>,
    /// The ones of those to count on: none that is being stopped, and of a service that fails again and again
    /// those that have run for a while.
    pub steady: Vec<&'a Task>,
    /// Failed, the newest first.
    pub failures: Vec<&'a Task>,
    /// The ones of those that say nothing about now.
    over: HashSet<&'a TaskId>,
    /// Failed lately, or ended though it should serve, the newest first, if that is again and again.
    pub looping: Vec<&'a Task>,
    /// Tasks that tell why it does not run as it should, the newest first, and what each says.
    pub trouble: Vec<(&'a Task, Why)>,
    /// Were running on nodes that are down now, and nothing runs in their place.
    pub lost: Vec<&'a Task>,
    /// Places that rest: done, between two runs, given up.
    pub rests: HashMap<Place<'a>, Idle>,
    /// When a task of each place ended last, or will have, if one is being stopped.
    pub(super) ended: HashMap<Place<'a>, Option<Timestamp>>,
    /// Failures of each place since something ended well there, and whether nothing runs there now.
    pub(super) series: Vec<(&'a Task, bool)>,
    /// It is short because something fails, not because something has just begun.
    pub fails_now: bool,
    /// Its own tasks fail.
    pub fails_itself: bool,
    /// It suffers from something else than the update that the engine has undone: that is over.
    pub is_past_undoing: bool,
    refusal: OnceCell<Option<Refusal<'a>>>,
    pub(super) kept_from: OnceCell<HashMap<Place<'a>, Option<Timestamp>>>,
    /// Its failures by their places.
    failed_in: OnceCell<HashMap<Place<'a>, Vec<&'a Task>>>,
}

impl<'a> ServiceContext<'a> {
    /// Sorts a service's tasks.
    pub fn new(cx: &'a Context<'a>, service: &'a Service) -> Self {
        let store = cx.store;
        // Of a job the runs before the last one are history.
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

    /// Waiting tasks that say why, failures in places where nothing runs, and all recent ones. Those of
    /// a spec that is not in force any more tell nothing, unless it was that of the update that failed;
    /// nor does one after which its place ran well and was stopped on purpose.
    fn find_trouble(&mut self, filled: &HashSet<Place<'_>>) {
        let mut ended_well: HashMap<Place<'_>, Option<Timestamp>> = HashMap::new();
        let ended = |t: &&&Task| {
            t.state.is_terminal() && !t.state.is_failure() && self.lived_well(t)
                || t.ended_like_its_engine()
                    && self.lived(t) >= self.cx.thresholds.grace
                    && engine_restarted(self.cx, t)
        };
        // One that ran until its node was lost had ended what failed before it.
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
        // An update that failed is explained by its tasks for as long as it is told.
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

    /// Whether a failed task tells why it does not run as it should: one of the spec in force, or of an
    /// update that failed. Once that is undone it is one or the other.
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

    /// Whether a task was made of an update that the engine has undone: while it went on, and of another
    /// spec. One that changed but the placement has the same.
    pub fn is_of_undone(&self, u: &UpdateStatus, task: &Task) -> bool {
        let is_other = task.spec.template != self.service.template;
        task.created >= u.started
            && (is_other || u.completed.is_none() || task.since <= u.completed)
    }

    /// Whether something else has happened since the engine has undone an update: tasks of the spec before
    /// fail, nothing runs, or it is short again much later.
    fn is_past_undoing(&self, fails_now: impl Fn(&Task) -> bool) -> bool {
        let is_over = |u: &&UpdateStatus| u.state == UpdateState::RollbackCompleted;
        let Some(u) = self.service.update.as_ref().filter(is_over) else { return false };
        let fails = self.failures.iter().any(|t| !self.is_of_undone(u, t) && fails_now(t));
        // The rollback ended with all tasks running: what is lost or made since then is none of it.
        let is_since =
            || !self.lost.is_empty() || self.waiting.iter().any(|t| t.created > u.completed);
        let is_short = self.is_short()
            && (self.running.is_empty() || is_since() || !self.cx.recent(u.completed, LATELY));
        fails || is_short || !self.looping.is_empty()
    }

    /// The tasks in trouble of one kind.
    pub fn because(&self, is_so: impl Fn(&Why) -> bool) -> Vec<&'a Task> {
        let of_kind = self.trouble.iter().filter(|(_, why)| is_so(why)).map(|(task, _)| *task);
        of_kind.filter(|task| self.is_kept(task)).collect()
    }

    /// Why its waiting tasks find no node. All nodes are asked, once for all rules, and only if some wait.
    pub fn refusal(&self) -> Option<&Refusal<'a>> {
        self.refusal.get_or_init(|| Refusal::of(self)).as_ref()
    }

    /// The nodes these tasks are on, by name, in words; empty if they are on none. `at least node1` of failures: the
    /// manager may have forgotten those on other nodes.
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

    /// Number of tasks that can be counted on: as the engine counts them where they are not told.
    pub fn holding(&self) -> u64 {
        if self.cx.store.tasks_refused() { self.missing.running } else { self.steady.len() as u64 }
    }

    /// Whether it is short of tasks, whatever for.
    pub fn is_short(&self) -> bool {
        !self.missing.none()
    }

    /// Whether it fails again and again, and what runs now may be gone in a moment.
    pub fn is_unsteady(&self) -> bool {
        !self.looping.is_empty() && (self.steady.len() as u64) < self.missing.desired
    }

    /// `2/3`, or of a job `1 of 3 done`.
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

    /// Whether none of its tasks ever ran, as far as they are kept, and it was never updated.
    pub fn never_ran(&self) -> bool {
        let ran = |t: &&Task| match t.state {
            TaskState::Running | TaskState::Complete | TaskState::Orphaned => true,
            // How far one got that was stopped or failed, its last progress tells.
            TaskState::Failed | TaskState::Shutdown | TaskState::Remove => {
                t.err.starts_with("task: non-zero exit")
                    || matches!(&*t.message, "started" | "finished")
                    // One that was stopped says no more than that; its container ran, or was about to.
                    || &*t.message == "shutdown" && t.container.is_some()
            }
            // One that had to leave its node may have run there for long.
            TaskState::Rejected => t.was_evicted(),
            _ => false,
        };
        let is_first = self.service.update.is_none() && self.service.previous.is_none();
        is_first && !self.tasks.is_empty() && !self.tasks.iter().any(ran)
    }

    /// Since when it is short or unsteady, as far back as the tasks that are kept tell: its oldest failure
    /// since it was last changed, the creation of the oldest task that waits, or the loss of a node. When
    /// the kept history is full it began before that. Unknown where tasks are not told.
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
        // One that ran until its node was lost did not wait since it was made.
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

    /// Since when nothing runs because what ran last failed, of whichever spec: what starts in its place, after a
    /// rollback or an update that is to mend it, does not run yet.
    pub fn down_since(&self) -> Option<Timestamp> {
        let runs = !self.running.is_empty() || !self.lost.is_empty();
        if runs || self.service.mode.is_job() || self.missing.desired == 0 {
            return None;
        }
        let failed: HashSet<_> = self.failures.iter().map(|t| &t.id).collect();
        // Also one that went with its node.
        let ended_well = |t: &&&Task| t.state.is_terminal() && !failed.contains(&t.id);
        let last = self.tasks.iter().filter(ended_well).filter_map(|t| t.since).max();
        // Until one failed that had run for a while it was up.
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

    /// Since when a place is empty whose task found no node and was called off: the next one does not run yet.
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

    /// The node that took its tasks with it, if that explains what is missing.
    pub fn lost_node(&self) -> Option<&'a NodeId> {
        self.lost.first().and_then(|t| t.node.as_ref())
    }
}

/// `a, b, c and 4 more`, in the order given.
pub fn names<'n>(all: impl IntoIterator<Item = &'n str>) -> String {
    let all: Vec<&str> = all.into_iter().collect();
    let mut said = all.iter().take(4).copied().collect::<Vec<_>>().join(", ");
    if all.len() > 4 {
        said += &format!(" and {} more", all.len() - 4);
    }
    said
}
