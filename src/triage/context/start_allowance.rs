//! Recognizes expected delays that should not be reported, such as task startup and shutdown,
//! restart delays, and engine restarts.

use std::{collections::HashMap, time::Duration};

use super::{Context, ServiceContext, nanos};
use crate::cluster::{
    Availability, Idle, Missing, Node, NodeId, NodeState, Place, Service, Store, Task, TaskCheck,
    TaskState, Timestamp, supports, unmet,
};
use crate::triage::error_class::{Why, why};

/// How long to wait before reporting a task that no node can run. A user may be moving a label
/// from one node to another.
const SHUT_OUT: Duration = Duration::from_secs(3);
/// The time within which a task that ran out of disk space is retried.
const TRIED_AGAIN: Duration = Duration::from_secs(10);

impl ServiceContext<'_> {
    /// Returns true if a waiting task's error is unlikely to clear on its own. Resource and port
    /// conflicts often clear shortly after the previous task stops.
    pub fn stays_so(&self, task: &Task) -> bool {
        self.is_shut_out(task) && self.cx.lasts(task.created, SHUT_OUT)
            || self.cx.lasts(self.place_left(task), self.cx.thresholds.grace)
    }

    /// Returns true if a task was evicted and no node can run it, even if resources are freed.
    fn is_shut_out(&self, task: &Task) -> bool {
        let takes_none = |node: &Node| match node.state {
            NodeState::Ready => node.availability != Availability::Active,
            NodeState::Down => true,
            // The node may reconnect at any moment.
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

    /// Returns when the previous task in the slot ended, or is due to end.
    fn place_left(&self, task: &Task) -> Option<Timestamp> {
        self.ended.get(&task.place()).copied().unwrap_or_default()
    }

    /// Returns true if a waiting task has been in its state for too long. The limit allows for
    /// image pulls, health check intervals and the restart delay.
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
                // The task may have run and exited since the service's tasks were last fetched.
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

    /// Returns true if the service has been missing tasks for longer than startup should take.
    pub fn is_overdue(&self) -> bool {
        let (cx, grace) = (self.cx, self.cx.thresholds.grace);
        let changed = self.service.updated;
        // The replacement for a lost task gets the normal startup time, as it does after a drain.
        let replaced = |lost: &Task| self.waiting.iter().any(|t| t.place() == lost.place());
        if self.lost.iter().any(|lost| !replaced(lost))
            && cx.lasts(self.short_since().exactly().max(changed), grace)
        {
            return true;
        }
        let is_late = self.waiting.iter().any(|task| self.is_late(task));
        // If a replica has no task at all, give the orchestrator time to create one after the last
        // change or exit.
        let nothing_waits = (self.waiting.len() as u64) < self.missing.lacking();
        let ended = self.ended.values().copied().max().unwrap_or_default();
        let emptied = cx.store.emptied(&self.service.id);
        is_late || (nothing_waits && cx.lasts(changed.max(ended).max(emptied), grace))
    }

    /// Returns when a task of this global service last ended on `node`.
    pub fn ended_on(&self, node: &Node) -> Option<Timestamp> {
        self.ended.get(&(0, Some(&node.id))).copied().unwrap_or_default()
    }

    /// Returns true if the slot has completed its work or is waiting for its next run.
    pub fn has_rest(&self, place: Place<'_>) -> bool {
        matches!(self.rests.get(&place), Some(Idle::Done | Idle::NextRun(_)))
    }

    /// Returns true if any currently failing task is on `node`.
    pub fn fails_on(&self, node: &NodeId) -> bool {
        let failed = self.series.iter().filter(|(_, now)| *now).map(|(task, _)| *task);
        let waiting =
            self.waiting.iter().copied().filter(|t| !t.err.is_empty() && self.stays_so(t));
        failed.chain(waiting).any(|task| task.node.as_ref() == Some(node))
    }
}

/// Returns when a task ended. For a task that is stopping on a live node, returns the end of its
/// stop grace period. Returns `None` if the task is still live or the time is unknown.
pub(super) fn ends(store: &Store, task: &Task) -> Option<Timestamp> {
    let is_up = || task.node.as_ref().and_then(|id| store.node(id)).is_none_or(Node::is_up);
    if task.is_stopping() && is_up() {
        return Some(task.updated?.shifted(nanos(task.spec.stop_grace)));
    }
    // A task that is rejected during its restart delay is not replaced until the delay expires.
    let delay = if task.waited_for_its_delay() { task.spec.restart.delay } else { Duration::ZERO };
    task.since.filter(|_| task.state.is_terminal()).map(|end| end.shifted(nanos(delay)))
}

/// Returns a service's task counts and idle slots. A slot whose next run is overdue is not idle.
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

/// Returns true if a task failed or is waiting because the disk is full.
pub fn lacks_space(task: &Task) -> bool {
    let counts = task.state.is_failure() || !task.state.is_terminal();
    counts && why(task) == Some(Why::DiskFull)
}

/// Returns true if a task has started on `node` since the last disk-full error there.
pub fn has_space_again(cx: &Context<'_>, node: &NodeId) -> bool {
    let newest = cx.store.tasks_on(node).filter(|task| lacks_space(task)).map(|t| t.since).max();
    newest.is_some_and(|newest| {
        // Use the creation time of finished tasks, which may have started before the error.
        let has_run = |task: &Task| task.container.is_some() && !task.never_started();
        let started = |task: &Task| match task.state {
            TaskState::Running => task.since > newest,
            _ => task.state.is_terminal() && task.created > newest && has_run(task),
        };
        cx.lasts(newest, TRIED_AGAIN) && cx.store.tasks_on(node).any(started)
    })
}

/// Returns true if a task was killed because its node's engine stopped. In that case all tasks on
/// the node are killed at once and the node is updated (observed with `--force-new-cluster`).
fn engine_stopped(cx: &Context<'_>, task: &Task) -> bool {
    const MOMENT: u64 = 1_500_000_000;
    let killed = |t: &Task| t.state == TaskState::Failed && why(t) == Some(Why::Exit(137));
    let Some((node, end)) = task.node.as_ref().zip(task.since).filter(|_| killed(task)) else {
        return false;
    };
    let others = || cx.store.tasks_on(node).filter(|other| other.id != task.id);
    // Replicas that are killed right after starting can die together for unrelated reasons.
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

/// An engine's tasks end within this many nanoseconds of it stopping or starting.
const AT_ONCE: i64 = 5_000_000_000;

/// The maximum delay between an engine stopping and its node being updated. The engine may have to
/// restart, and the managers may have to elect a leader first.
const TOLD_LATER: i64 = 60_000_000_000;

/// How long before a task's exit a node update still indicates an engine restart. The measured gap
/// is a few milliseconds, plus clock skew. With a longer window, an unrelated label change could
/// make an OOM kill look like a restart.
const RESTARTED: i64 = 2_000_000_000;

/// Returns true if `node` was updated between `before` nanoseconds before `at` and `later`
/// nanoseconds after it.
fn told_anew(cx: &Context<'_>, node: &NodeId, at: Timestamp, (before, later): (i64, i64)) -> bool {
    let around = at.shifted(-before)..=at.shifted(later);
    let near = |told: Option<Timestamp>| told.is_some_and(|told| around.contains(&told));
    let seen = cx.store.memory().node(node);
    cx.store.node(node).is_some_and(|n| near(n.updated))
        || seen.is_some_and(|m| near(m.back) || near(m.state_since))
}

/// Returns true if a task ended because its node's engine restarted. In that case all tasks on the
/// node end at once, with exit code 255 or a missing container, and the node is updated.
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
