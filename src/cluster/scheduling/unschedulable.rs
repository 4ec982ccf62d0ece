//! Detects services that are blocked by an unschedulable task.

use super::start_first::is_making_progress;
use crate::{Service, Store, Task, TaskState};

/// Returns the unschedulable task that is blocking `service`, if nothing else is making progress.
///
/// During an update, the engine replaces no further tasks until this one is running, regardless of
/// the update order (measured on 26.1 and 29.7).
pub fn unschedulable_task<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    // It is normal for a job's tasks to wait until others finish.
    if service.mode.is_job() {
        return None;
    }

    let is_new = |t: &&Task| t.is_wanted() && t.spec.template == service.template;
    let new_tasks = || store.tasks_of(&service.id).filter(is_new);
    let is_unschedulable = |t: &&Task| t.state == TaskState::Pending && !t.err.is_empty();
    let pending = new_tasks().filter(is_unschedulable).max_by_key(|t| t.created)?;

    // An update also pauses for its configured delay between tasks.
    let is_delayed =
        service.is_updating() && new_tasks().any(|task| started_within_delay(task, service, store));
    if is_delayed || is_making_progress(service, store) {
        return None;
    }
    Some(pending)
}

/// Returns true if `task` had been running for less than the update delay when it was listed.
fn started_within_delay(task: &Task, service: &Service, store: &Store) -> bool {
    if task.state != TaskState::Running {
        return false;
    }
    let times = task.since.zip(store.tasks_listed_at(&service.id));
    times.is_some_and(|(since, listed_at)| since.age(listed_at) < service.update_config.delay)
}
