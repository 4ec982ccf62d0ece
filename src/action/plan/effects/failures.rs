//! Predicts failures from a service's recent tasks.

use skep_cluster::{Service, Store, Task, history::current_spec_failure};

use super::{cause::Cause, reruns::count_outdated_in_paused_update};
use crate::plan::risk::{Consequence, Warning, WarningId};

/// Returns the task's error, or its state if the engine gave no error.
pub(super) fn error_of(task: &Task) -> String {
    if task.err.is_empty() { task.state.as_str() } else { &task.err }.to_owned()
}

/// Returns the error of the service's last task with `image`, if that task failed. Passing a
/// `template` ignores tasks of other specs, whose failures may have had another cause.
pub(super) fn last_failure(
    service: &Service,
    image: &str,
    template: Option<u64>,
    store: &Store,
) -> Option<String> {
    let tasks = store.tasks_of(&service.id).filter(|task| {
        task.image_tag() == image && template.is_none_or(|template| task.spec.template == template)
    });
    tasks.max_by_key(|task| task.created).filter(|task| task.state.is_failure()).map(error_of)
}

/// Returns a warning if the change starts tasks from a spec that is already failing.
pub(super) fn new_task_failure_risk(
    service: &Service,
    cause: Cause<'_>,
    store: &Store,
) -> Option<Warning> {
    let failed = current_spec_failure(service, store)?;
    if !starts_current_spec(service, cause, store) {
        return None;
    }

    let has_recovered = |next: &Task| next.created > failed.created && store.is_running(next);
    let prediction = if store.tasks_of(&service.id).any(has_recovered) {
        "will probably fail like a recent one"
    } else {
        "will fail like the last one did"
    };
    let text = format!("New tasks of {} {prediction}: {}", service.name, error_of(failed));
    let warning = Warning::caution(WarningId::NewTasksFail, text);
    Some(warning.for_service(&service.name).causing(Consequence::FailingTasks))
}

/// Returns true if the change starts tasks from the task template that the service has now.
fn starts_current_spec(service: &Service, cause: Cause<'_>, store: &Store) -> bool {
    match cause {
        Cause::Eviction(leaving) => leaving.running > 0 && leaving.rescheduled() > 0,
        Cause::Update(update) => {
            let (from, to) = update.replicas();
            let starts_tasks = to > from
                || update.replaces_tasks()
                || count_outdated_in_paused_update(service, store).is_some();
            starts_tasks && to != Some(0) && update.keeps_template_except("ForceUpdate")
        }
    }
}
