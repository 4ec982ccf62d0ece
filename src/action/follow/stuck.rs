//! Detects services that can't converge without intervention.

use std::time::Duration;

use crate::{
    action::plan::shortage,
    cluster::{Service, Store, Task, Timestamp, stalled, waits_for_node},
};

/// A task that stays unscheduled for this long is unlikely to find a node soon.
const STANDS_STILL: Duration = Duration::from_secs(5);

/// Returns the reason why a service can't converge, whether or not it is being updated.
pub(super) fn stuck(service: &Service, store: &Store, now: Timestamp) -> Option<String> {
    let waits = |task: &Task| task.created.is_none_or(|at| at.age(now) >= STANDS_STILL);
    let beside = stalled(service, store).filter(|stall| waits(stall.task));
    let start_first = |why: String| format!("start-first update is blocked: {why}");
    if let Some(why) = beside.and_then(|stall| stall.why) {
        return Some(start_first(why.why()));
    }
    let waiting = waits_for_node(service, store).filter(|task| waits(task));
    let short = waiting.and_then(|_| shortage(service, store));
    let short = short.map(|why| format!("scheduling is blocked: {why}"));
    short.or_else(|| beside.map(|stall| start_first(stall.words())))
}
