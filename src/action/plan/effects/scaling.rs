//! Predicts the tasks that stop and start when a service gains or loses slots.

use serde_json::Value;
use skep_base::text::pluralize;
use skep_cluster::{
    Mode, Service, Store, Task,
    scheduling::{meets_constraints, stopped_by_scaling},
};

use super::specified::with_placement_of;
use crate::plan::object::{Document, document::replicas};

/// Counts the running tasks that stop without a replacement, because the service scales down or
/// because a global service no longer matches their nodes.
pub(super) fn count_stopped_tasks(after: &Value, service: &Service, store: &Store) -> u64 {
    if let Some(desired) = replicas(after) {
        return stopped_by_scaling(store, &service.id, desired);
    }
    let updated = with_placement_of(service, after);
    let tasks = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    tasks.filter(|task| is_excluded(task, &updated, store)).count() as u64
}

/// Returns true if `task` belongs to a global service whose constraints exclude the task's node.
/// The orchestrator stops such a task immediately, regardless of the update policy.
pub(super) fn is_excluded(task: &Task, updated: &Service, store: &Store) -> bool {
    let node = task.node.as_ref().and_then(|node| store.node(node));
    updated.mode == Mode::Global
        && node.is_some_and(|node| !meets_constraints(&updated.constraints, node))
}

/// Counts the slots of a replicated service that remain and have no running task.
pub(super) fn count_empty_slots(
    document: &Document,
    after: &Value,
    service: &Service,
    store: &Store,
) -> Option<u64> {
    let kept = replicas(&document.spec)?.min(replicas(after)?);
    Some(kept.saturating_sub(running(service, store) - count_stopped_tasks(after, service, store)))
}

/// Summarizes a scale-down that stops `stopped_tasks` running tasks.
pub(super) fn scale_down_summary(from: u64, to: u64, stopped_tasks: u64) -> String {
    let removed = pluralize(from - to, "replica is removed", "replicas are removed");
    match (from - to, stopped_tasks) {
        (_, 0) => format!("{removed}: no running task stops"),
        (1, _) => format!("1 of {from} replicas stops"),
        (all, n) if n >= all => format!("{all} of {from} replicas stop"),
        (_, n) => {
            format!("{removed}: {}", pluralize(n, "running task stops", "running tasks stop"))
        }
    }
}

/// Summarizes a scale-up when the nodes have `room` for a total number of tasks.
pub(in crate::plan) fn scale_up_summary(from: u64, to: u64, room: u64) -> String {
    let starting = room.min(to).saturating_sub(from);
    let starts = pluralize(starting, "replica starts", "replicas start");
    match (starting, to - from - starting) {
        (_, 0) => starts,
        (0, all) => pluralize(all, "replica stays pending", "replicas stay pending"),
        (_, 1) => format!("{starts}, 1 stays pending"),
        (_, rest) => format!("{starts}, {rest} stay pending"),
    }
}

/// Counts the service's running tasks that are not being shut down.
pub(in crate::plan) fn running(service: &Service, store: &Store) -> u64 {
    running_tasks(service, store).len() as u64
}

/// Returns the service's running tasks that are not being shut down.
pub(in crate::plan) fn running_tasks<'s>(service: &Service, store: &'s Store) -> Vec<&'s Task> {
    store.tasks_of(&service.id).filter(|task| store.is_running(task) && task.is_wanted()).collect()
}
