//! Detects services that are blocked by an unschedulable task.

use super::start_first::gets_on;
use crate::cluster::{Service, Store, Task, TaskState};

/// Returns the unschedulable task that is blocking `service`, if nothing else is making progress.
///
/// During an update, the engine replaces no further tasks until this one is running, regardless of
/// the update order (measured on 26.1 and 29.7).
pub fn waits_for_node<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    // It is normal for a job's tasks to wait until others finish.
    if service.mode.is_job() {
        return None;
    }
    let is_new = |t: &&Task| t.is_wanted() && t.spec.template == service.template;
    let new = || store.tasks_of(&service.id).filter(is_new);
    let has_none = |t: &&Task| t.state == TaskState::Pending && !t.err.is_empty();
    let waits = new().filter(has_none).max_by_key(|t| t.created)?;
    // An update also pauses for its configured delay between tasks.
    let heard = store.tasks_heard(&service.id);
    let is_last = |t: &Task| {
        let ran = t.since.zip(heard).filter(|_| t.state == TaskState::Running);
        ran.is_some_and(|(since, heard)| since.age(heard) < service.update_config.delay)
    };
    let is_delayed = service.is_updating() && new().any(is_last);
    (!is_delayed && !gets_on(service, store)).then_some(waits)
}
