//! Decides when waiting for a group of services will no longer help.

use std::time::Duration;

use skep_cluster::{Service, Store, TaskState, Timestamp, history::confirmed_crash_loop};

use super::ActionTracker;

/// How long a task may stay pending, with nothing else in progress, before the wait is hopeless.
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a service may crash-loop, with nothing else in progress, before the wait is hopeless.
const CRASH_LOOP_TIMEOUT: Duration = Duration::from_secs(120);

/// A period during which every unfinished service has a failing task.
#[derive(Clone, Copy, Debug)]
pub struct Stall {
    services: usize,
    since: Timestamp,
    /// True if the period has lasted so long that none of the services is expected to converge.
    pub is_hopeless: bool,
}

impl Stall {
    /// Returns the stall of `trackers`, or `None` if one is making progress. It restarts whenever a
    /// service finishes, because the failing services may depend on that one.
    pub fn extend(
        previous: Option<Self>,
        trackers: &[ActionTracker],
        store: &Store,
        now: Timestamp,
    ) -> Option<Self> {
        let unfinished = || trackers.iter().filter(|tracker| !tracker.is_finished());
        if unfinished().any(|tracker| tracker.failing().is_none()) {
            return None;
        }

        let services = unfinished().count();
        let is_restarted = unfinished().any(|tracker| waits_for_old_task(tracker, store));
        let since = match previous {
            Some(stall) if stall.services == services && !is_restarted => stall.since,
            _ => now,
        };

        let is_hopeless = unfinished().all(|tracker| {
            let is_crash_looping =
                |service: &Service| confirmed_crash_loop(service, store, since, now).is_some();
            since.age(now) >= PENDING_TIMEOUT && has_pending_task(tracker, store)
                || since.age(now) >= CRASH_LOOP_TIMEOUT
                    && service_of(tracker, store).is_some_and(is_crash_looping)
        });
        Some(Self { services, since, is_hopeless })
    }

    /// Returns true if none of `trackers` is worth waiting for, given their `stall`.
    pub fn ends_wait(stall: Option<Self>, trackers: &[ActionTracker]) -> bool {
        // Once a service has failed, don't wait for others whose tasks keep failing.
        let has_failure = trackers.iter().any(|tracker| tracker.phase.failure().is_some());
        let gives_up = has_failure || stall.is_some_and(|stall| stall.is_hopeless);
        trackers.iter().all(|tracker| tracker.is_finished() || gives_up && tracker.is_stalled())
    }
}

fn service_of<'s>(tracker: &ActionTracker, store: &'s Store) -> Option<&'s Service> {
    store.service(tracker.target.service()?)
}

fn has_pending_task(tracker: &ActionTracker, store: &Store) -> bool {
    let task = tracker.failing().and_then(|(task, _)| store.task(task));
    task.is_some_and(|task| task.state == TaskState::Pending)
}

/// Returns true if a task is pending while an old task of its service is still shutting down. The
/// old task holds its host ports and reservations until its stop grace period ends.
fn waits_for_old_task(tracker: &ActionTracker, store: &Store) -> bool {
    let has_stopping_task = |service: &Service| {
        store.tasks_of(&service.id).any(|task| task.is_stopping() && store.is_running(task))
    };
    has_pending_task(tracker, store) && service_of(tracker, store).is_some_and(has_stopping_task)
}
