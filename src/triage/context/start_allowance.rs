//! Delays that are no problem: a start, a stop, the wait for the next run, an engine's restart.

use std::{collections::HashMap, time::Duration};

use super::{Context, ServiceContext, nanos};
use crate::cluster::{
    Availability, Idle, Missing, Node, NodeId, NodeState, Place, Service, Store, Task, TaskCheck,
    TaskState, Timestamp, supports, unmet,
};
use crate::triage::error_class::{Why, why};

/// A task that no node may run waits for so long before that is told: a label may be on its way to another node.
const SHUT_OUT: Duration = Duration::from_secs(3);
/// Time within which a task that failed for want of disk space is tried again.
const TRIED_AGAIN: Duration = Duration::from_secs(10);

impl ServiceContext<'_> {
    /// Whether the reason that a waiting task gives will not pass by itself: resources and ports of the task
    /// before it are free a moment after that has stopped.
    pub fn stays_so(&self, task: &Task) -> bool {
        self.is_shut_out(task) && self.cx.lasts(task.created, SHUT_OUT)
            || self.cx.lasts(self.place_left(task), self.cx.thresholds.grace)
    }

    /// Whether a task had to leave its node and no other may run it, whatever ends there.
    fn is_shut_out(&self, task: &Task) -> bool {
        let takes_none = |node: &Node| match node.state {
            NodeState::Ready => node.availability != Availability::Active,
            NodeState::Down => true,
            // It may be back in a moment.
            _ => false,
        };
        let may_not = |node: &Node| {
            takes_none(node)
                || unmet(&task.spec.constraints, node).is_some()
                || !supports(&task.spec.platforms, node)
        };
        task.node.is_none()
            && matches!(why(task), Some(Why::NoNode(_)))
            && self.place_left(task).is_some()
            && self.cx.store.nodes_known()
            && self.cx.store.nodes().all(may_not)
    }

    /// When the task before it ended, or will have.
    fn place_left(&self, task: &Task) -> Option<Timestamp> {
        self.ended.get(&task.place()).copied().unwrap_or_default()
    }

    /// Whether a waiting task has been in its state for longer than that may take. An image is pulled, a health
    /// check asks at its intervals, a restart waits for its delay.
    pub fn is_late(&self, task: &Task) -> bool {
        let thresholds = self.cx.thresholds;
        let since = task.since.or(task.created);
        let (since, limit) = match &task.state {
            TaskState::Preparing => (since, thresholds.preparing),
            TaskState::Starting => {
                let patience = match task.spec.health {
                    TaskCheck::Own(check) => check.patience(),
                    TaskCheck::OfImage | TaskCheck::Off => Duration::ZERO,
                };
                (since, thresholds.starting.max(patience))
            }
            _ if task.desired == TaskState::Ready => {
                let since = task.created.max(self.place_left(task));
                let limit = task.spec.restart.delay.saturating_add(thresholds.grace);
                // It may have run and ended since its service was last asked for.
                let heard = self.cx.store.tasks_heard(&self.service.id);
                if since.zip(heard).is_some_and(|(since, heard)| heard < since.later(limit)) {
                    self.cx.lasts(Some(self.cx.now), thresholds.grace);
                    return false;
                }
                (since, limit)
            }
            TaskState::Ready => (task.updated, thresholds.grace),
            _ => (since, thresholds.grace),
        };
        self.cx.lasts(since, limit)
    }

    /// Whether it has been short for longer than its starts may take.
    pub fn is_overdue(&self) -> bool {
        let (cx, grace) = (self.cx, self.cx.thresholds.grace);
        let changed = self.service.updated;
        // What starts in place of a lost task has the time of a start, as after a drain.
        let replaced = |lost: &Task| self.waiting.iter().any(|t| t.place() == lost.place());
        if self.lost.iter().any(|lost| !replaced(lost))
            && cx.lasts(self.short_since().exactly().max(changed), grace)
        {
            return true;
        }
        let is_late = self.waiting.iter().any(|task| self.is_late(task));
        // For what is missing without a task the orchestrator is to make one: after a change, or after
        // what ended.
        let nothing_waits = (self.waiting.len() as u64) < self.missing.lacking();
        let ended = self.ended.values().copied().max().unwrap_or_default();
        let emptied = cx.store.emptied(&self.service.id);
        is_late || (nothing_waits && cx.lasts(changed.max(ended).max(emptied), grace))
    }

    /// When a task of a global service ended last on a node.
    pub fn ended_on(&self, node: &Node) -> Option<Timestamp> {
        self.ended.get(&(0, Some(&node.id))).copied().unwrap_or_default()
    }

    /// Whether the work of a place is done, or done until its next run.
    pub fn has_rest(&self, place: Place<'_>) -> bool {
        matches!(self.rests.get(&place), Some(Idle::Done | Idle::NextRun(_)))
    }

    /// Whether the tasks that fail now are on that node.
    pub fn fails_on(&self, node: &NodeId) -> bool {
        let failed = self.series.iter().filter(|(_, now)| *now).map(|(task, _)| *task);
        let waiting =
            self.waiting.iter().copied().filter(|t| !t.err.is_empty() && self.stays_so(t));
        failed.chain(waiting).any(|task| task.node.as_ref() == Some(node))
    }
}

/// When a task ended. One that is being stopped will have ended when its grace is over, if its node is there to
/// stop it. None of one that goes on, or whose end has no time.
pub(super) fn ends(store: &Store, task: &Task) -> Option<Timestamp> {
    let is_up = || task.node.as_ref().and_then(|id| store.node(id)).is_none_or(Node::is_up);
    if task.is_stopping() && is_up() {
        return Some(task.updated?.shifted(nanos(task.spec.stop_grace)));
    }
    // One that is rejected while it waits for its delay is replaced when that is over.
    let delay = if task.waited_for_its_delay() { task.spec.restart.delay } else { Duration::ZERO };
    task.since.filter(|_| task.state.is_terminal()).map(|end| end.shifted(nanos(delay)))
}

/// Progress of a service, and its places that rest; one whose next run is overdue rests no more.
pub(super) fn resting<'t>(
    cx: &Context<'_>,
    service: &Service,
    tasks: &[&'t Task],
) -> (Missing, HashMap<Place<'t>, Idle>) {
    let mut missing = cx.store.missing(service);
    if service.mode.is_job() {
        return (missing, HashMap::new());
    }
    let mut all: HashMap<_, _> = service.idle_slots(tasks.iter().copied()).into_iter().collect();
    all.retain(|_, rest| {
        let overdue = matches!(rest, Idle::NextRun(at) if cx.lasts(*at, cx.thresholds.grace));
        missing.rests.waiting = missing.rests.waiting.saturating_sub(u64::from(overdue));
        !overdue
    });
    (missing, all)
}

/// Whether a task failed, or waits, for want of disk space.
pub fn lacks_space(task: &Task) -> bool {
    let counts = task.state.is_failure() || !task.state.is_terminal();
    counts && why(task) == Some(Why::DiskFull)
}

/// Whether a node has disk space again: something has started there since a task last failed for want of it.
pub fn has_space_again(cx: &Context<'_>, node: &NodeId) -> bool {
    let newest = cx.store.tasks_on(node).filter(|task| lacks_space(task)).map(|t| t.since).max();
    newest.is_some_and(|newest| {
        // One that has ended since may have been started before.
        let has_run = |task: &Task| task.container.is_some() && !task.never_started();
        let started = |task: &Task| match task.state {
            TaskState::Running => task.since > newest,
            _ => task.state.is_terminal() && task.created > newest && has_run(task),
        };
        cx.lasts(newest, TRIED_AGAIN) && cx.store.tasks_on(node).any(started)
    })
}

/// Whether a task was killed because its node's engine stopped: then what runs there, of whatever service,
/// is killed in one moment, and the node is told anew (measured at `--force-new-cluster`).
fn engine_stopped(cx: &Context<'_>, task: &Task) -> bool {
    const MOMENT: u64 = 1_500_000_000;
    let killed = |t: &Task| t.state == TaskState::Failed && why(t) == Some(Why::Exit(137));
    let Some((node, end)) = task.node.as_ref().zip(task.since).filter(|_| killed(task)) else {
        return false;
    };
    let others = || cx.store.tasks_on(node).filter(|other| other.id != task.id);
    // What is killed as soon as it runs may be so in one moment, each for itself.
    let lived = |t: &Task| t.created.zip(t.since).map(|(created, end)| created.age(end));
    let ran = |t: &Task| lived(t).is_some_and(|lived| lived > cx.thresholds.grace);
    let with_it = |other: &Task| {
        (other.service != task.service || (ran(task) && ran(other)))
            && killed(other)
            && other.since.is_some_and(|at| at.until(end).unsigned_abs() <= MOMENT)
    };
    let survived = |other: &Task| other.state == TaskState::Running && other.since < task.since;
    (others().any(with_it) || told_anew(cx, node, end, (RESTARTED, AT_ONCE)))
        && !others().any(survived)
}

/// The time around the end or beginning of an engine within which it ends its tasks.
const AT_ONCE: i64 = 5_000_000_000;

/// The time after the end of an engine within which its node is told anew: it may have to start again, and
/// the managers may have to elect a leader first.
const TOLD_LATER: i64 = 60_000_000_000;

/// The time before the end of a task within which its node is told anew if its engine was restarted: a few
/// milliseconds (measured), and what the two clocks differ. Any longer, and a label that somebody set
/// explains a memory limit away.
const RESTARTED: i64 = 2_000_000_000;

/// Whether a node was told anew at most so long before that time, or after it.
fn told_anew(cx: &Context<'_>, node: &NodeId, at: Timestamp, (before, later): (i64, i64)) -> bool {
    let around = at.shifted(-before)..=at.shifted(later);
    let near = |told: Option<Timestamp>| told.is_some_and(|told| around.contains(&told));
    let seen = cx.store.memory().node(node);
    cx.store.node(node).is_some_and(|n| near(n.updated))
        || seen.is_some_and(|m| near(m.back) || near(m.state_since))
}

/// Whether a task ended because its node's engine was restarted: then all that ran there ends at once, with
/// exit 255 or without a trace of the container, and the node is told anew.
pub(super) fn engine_restarted(cx: &Context<'_>, task: &Task) -> bool {
    let says_so = Task::ended_like_its_engine;
    let Some((node, end)) = task.node.as_ref().zip(task.since).filter(|_| says_so(task)) else {
        return engine_stopped(cx, task);
    };
    if told_anew(cx, node, end, (AT_ONCE, TOLD_LATER)) {
        return true;
    }
    let near = |at: Timestamp| at.until(end).abs() <= AT_ONCE;
    let others = || cx.store.tasks_on(node).filter(|other| other.id != task.id);
    let survived = |other: &Task| {
        other.state == TaskState::Running && other.since < Some(end.shifted(-AT_ONCE))
    };
    others().any(|other| says_so(other) && other.since.is_some_and(near)) && !others().any(survived)
}
