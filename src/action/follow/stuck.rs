//! Detects services that can't converge without intervention.

use std::time::Duration;

use crate::{
    action::plan::explain_shortage,
    cluster::{Service, Store, Task, Timestamp, stalled_update, unschedulable_task},
};

/// A task that stays unscheduled for this long is unlikely to find a node soon.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Returns the reason why a service can't converge, whether or not it is being updated.
pub(super) fn stuck_reason(service: &Service, store: &Store, now: Timestamp) -> Option<String> {
    let is_overdue =
        |task: &Task| task.created.is_none_or(|created_at| created_at.age(now) >= STUCK_AFTER);
    let start_first_stall = stalled_update(service, store).filter(|stall| is_overdue(stall.task));
    let start_first = |reason: String| format!("start-first update is blocked: {reason}");
    if let Some(reason) = start_first_stall.and_then(|stall| stall.conflict) {
        return Some(start_first(reason.explain()));
    }
    let waiting = unschedulable_task(service, store).filter(|task| is_overdue(task));
    let capacity_reason = waiting.and_then(|_| explain_shortage(service, store));
    let capacity_reason = capacity_reason.map(|reason| format!("scheduling is blocked: {reason}"));
    capacity_reason.or_else(|| start_first_stall.map(|stall| start_first(stall.explain())))
}
