//! Recognizes tasks that ended because their node's engine stopped or restarted. Such tasks are
//! marked as failed, although nothing is wrong with their service.

use std::time::Duration;

use super::slots::SlotHistory;
use crate::{NodeId, Store, Task, TaskState, Timestamp};

// All times are in nanoseconds.

/// An engine that stops kills all of its tasks within this time.
const KILL_WINDOW: i64 = 1_500_000_000;
/// An engine's tasks end within this time of it stopping or starting.
const EXIT_WINDOW: i64 = 5_000_000_000;
/// The maximum delay between an engine stopping and its node being updated. The engine may have to
/// restart, and the managers may have to elect a leader first.
const MAX_NODE_UPDATE_DELAY: i64 = 60_000_000_000;
/// How long before a task is killed a node update still indicates an engine restart. The measured
/// gap is a few milliseconds, plus clock skew. With a longer window, an unrelated label change
/// could make an OOM kill look like a restart.
const MAX_NODE_UPDATE_LEAD: i64 = 2_000_000_000;
/// Tasks of one slot that are created within this time of each other belong to one incident.
const INCIDENT_WINDOW: i64 = 60_000_000_000;

/// Returns true if `task` ended because its node's engine restarted. All tasks on the node then end
/// at once, and the node is updated.
///
/// Tasks end with exit code 255 or a missing container, or they are killed as the engine stops
/// (observed with `--force-new-cluster`). `grace` is the time that a task needs to start.
pub(super) fn ended_by_engine_restart(
    task: &Task,
    slot: SlotHistory<'_, '_>,
    store: &Store,
    grace: Duration,
) -> bool {
    if keeps_recurring(task, slot) {
        return false;
    }
    let Some((node, end)) = task.node.as_ref().zip(task.since) else { return false };
    let others = || store.tasks_on(node).filter(|other| other.id != task.id);
    let ended_within = |other: &Task, window: i64| {
        other.since.is_some_and(|at| at.nanos_until(end).abs() <= window)
    };
    let has_survivor = |before: Timestamp| {
        others().any(|other| other.state == TaskState::Running && other.since < Some(before))
    };
    if task.looks_like_engine_restart() {
        let ended_too = |t: &Task| t.looks_like_engine_restart() && ended_within(t, EXIT_WINDOW);
        return node_updated_near(store, node, end, (EXIT_WINDOW, MAX_NODE_UPDATE_DELAY))
            || (!has_survivor(end.add_nanos(-EXIT_WINDOW)) && others().any(ended_too));
    }
    // Replicas that are killed right after starting can die together for unrelated reasons.
    let ran = |t: &Task| t.created.zip(t.since).is_some_and(|(from, to)| from.age(to) > grace);
    let was_killed_too = |other: &Task| {
        was_killed(other)
            && ended_within(other, KILL_WINDOW)
            && (other.service != task.service || (ran(task) && ran(other)))
    };
    was_killed(task)
        && !has_survivor(end)
        && (node_updated_near(store, node, end, (MAX_NODE_UPDATE_LEAD, EXIT_WINDOW))
            || others().any(was_killed_too))
}

/// Returns true if more tasks of the slot have failed like `task` than a restart explains. A
/// restart ends the running task and at most one replacement.
fn keeps_recurring(task: &Task, slot: SlotHistory<'_, '_>) -> bool {
    let is_alike = |other: &&Task| {
        let gap = other.created.zip(task.created).map(|(a, b)| a.nanos_until(b).abs());
        other.err == task.err && gap.is_some_and(|gap| gap <= INCIDENT_WINDOW)
    };
    slot.tasks().filter(is_alike).nth(2).is_some()
}

/// Returns true if the task received SIGKILL for a reason other than a failed health check.
fn was_killed(task: &Task) -> bool {
    task.state == TaskState::Failed
        && task.err.starts_with("task: non-zero exit (137)")
        && !task.err.contains("unhealthy container")
}

/// Returns true if `node` was updated at most `before` earlier and at most `after` later than `at`.
fn node_updated_near(
    store: &Store,
    node: &NodeId,
    at: Timestamp,
    (before, after): (i64, i64),
) -> bool {
    let window = at.add_nanos(-before)..=at.add_nanos(after);
    let is_near = |at: Option<Timestamp>| at.is_some_and(|at| window.contains(&at));
    let observed = store.observations().node(node);
    store.node(node).is_some_and(|node| is_near(node.updated))
        || observed.is_some_and(|node| is_near(node.recovered_at) || is_near(node.state_since))
}
