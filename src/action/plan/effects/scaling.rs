//! Predicts the tasks that a change of the replica count stops and starts.

use serde_json::Value;

use super::running;
use crate::{
    action::plan::{Document, change::replicas},
    cluster::{Service, Store, stopped_by_scaling},
    text::count,
};

/// Counts the running tasks that a scale-down stops.
pub(super) fn stopped(after: &Value, service: &Service, store: &Store) -> u64 {
    replicas(after).map_or(0, |desired| stopped_by_scaling(store, &service.id, desired))
}

/// Counts the slots of a replicated service that remain and have no running task.
pub(super) fn empty_slots(
    document: &Document,
    after: &Value,
    service: &Service,
    store: &Store,
) -> Option<u64> {
    let kept = replicas(&document.spec)?.min(replicas(after)?);
    Some(kept.saturating_sub(running(service, store) - stopped(after, service, store)))
}

/// Summarizes a scale-down that stops `stopped` running tasks.
pub(super) fn fewer(from: u64, to: u64, stopped: u64) -> String {
    let removed = count(from - to, "replica is removed", "replicas are removed");
    match (from - to, stopped) {
        (_, 0) => format!("{removed}: no running task stops"),
        (1, _) => format!("1 of {from} replicas stops"),
        (all, n) if n >= all => format!("{all} of {from} replicas stop"),
        (_, n) => format!("{removed}: {}", count(n, "running task stops", "running tasks stop")),
    }
}

/// Summarizes a scale-up when the nodes have `room` for a total number of tasks.
pub(in crate::action::plan) fn more(from: u64, to: u64, room: u64) -> String {
    let starting = room.min(to).saturating_sub(from);
    let starts = count(starting, "replica starts", "replicas start");
    match (starting, to - from - starting) {
        (_, 0) => starts,
        (0, all) => count(all, "replica stays pending", "replicas stay pending"),
        (_, 1) => format!("{starts}, 1 stays pending"),
        (_, rest) => format!("{starts}, {rest} stay pending"),
    }
}
