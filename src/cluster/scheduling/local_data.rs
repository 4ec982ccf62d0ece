//! Determines which tasks may have left data in a service's local volume.

use std::time::Duration;

use crate::cluster::{Mount, Service, Store, Task, TaskState};

/// A failed task that ran longer than this is assumed to have written data.
const MIN_TIME_TO_WRITE: Duration = Duration::from_secs(10);

/// Returns the tasks other than `current` that may have written to `volume`, oldest first. This
/// includes tasks that the manager deleted while skep was watching.
pub fn earlier_volume_users<'s>(
    service: &Service,
    volume: &Mount,
    current: &Task,
    store: &'s Store,
) -> Vec<&'s Task> {
    let source_json = format!("\"Source\":\"{}\"", volume.source);
    let previous_has_volume =
        service.previous.as_ref().is_some_and(|spec| spec.contains(&source_json));
    // A task with a different spec may not have had this volume.
    let had_volume =
        |task: &Task| previous_has_volume || task.spec.template == current.spec.template;
    let all = || store.tasks_of(&service.id).chain(store.observations().removed_tasks(&service.id));
    let follows_failure = |task: &Task| {
        all().any(|other| other.state.is_failure() && other.spec.template == task.spec.template)
    };
    let may_have_written = |task: &Task| {
        let lifetime = task.created.zip(task.since).map(|(created, end)| created.age(end));
        match &task.state {
            // A task that failed at startup wrote nothing, unlike one that failed with its node.
            state if state.is_failure() => lifetime.is_some_and(|time| time > MIN_TIME_TO_WRITE),
            // The replacement of a failed task does not start until its restart delay has passed.
            TaskState::Shutdown if lifetime.is_some_and(|time| time <= task.spec.restart.delay) => {
                !follows_failure(task)
            }
            _ => true,
        }
    };
    let mut tasks: Vec<&Task> = all()
        .filter(|task| task.id != current.id && task.node.is_some())
        .filter(|task| had_volume(task) && may_have_written(task))
        .collect();
    tasks.sort_by_key(|task| task.created);
    tasks
}
