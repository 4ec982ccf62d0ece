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
    let listed_at = store.tasks_listed_at(&service.id);
    let started_within_delay = |t: &Task| {
        let times = t.since.zip(listed_at).filter(|_| t.state == TaskState::Running);
        times.is_some_and(|(since, listed_at)| since.age(listed_at) < service.update_config.delay)
    };
    let is_delayed = service.is_updating() && new_tasks().any(started_within_delay);
    (!is_delayed && !is_making_progress(service, store)).then_some(pending)
}
