//! Detects a failing update that was started before the previous update had finished.

use crate::{Service, Store, Task, history::current_spec_failure};

/// Returns a running task whose spec is older than the previous spec, if the current update is
/// failing and no task runs the previous spec.
///
/// This means that the update to the previous spec never finished either. The manager may already
/// have pruned the tasks that would explain why.
pub fn task_predating_previous_spec<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let previous = service.previous_template?;
    if !service.update.as_ref()?.is_unfinished() {
        return None;
    }

    let desired = || store.tasks_of(&service.id).filter(|t| t.is_wanted());
    let (current, older): (Vec<&Task>, Vec<&Task>) = desired()
        .filter(|t| store.is_running(t))
        .partition(|t| t.spec.template == service.template);

    // Docker Engine 29 does not mark a task as failed when its image can't be pulled.
    let is_blocked = |t: &Task| t.spec.template == service.template && !t.err.is_empty();
    let is_failing = current_spec_failure(service, store).is_some()
        || current.is_empty() && desired().any(is_blocked);
    let is_previous_up = older.iter().any(|t| t.spec.template == previous);
    if !is_failing || is_previous_up {
        return None;
    }
    older.into_iter().max_by_key(|t| t.created)
}
