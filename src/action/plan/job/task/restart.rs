//! Plans the restart of one task. Swarm has no API for that, so skep stops the task's container and
//! relies on the restart policy to replace the task.

use skep_base::text::{format_duration, shell_quote};
use skep_cluster::{
    RestartCondition, Service, Store, Task, grant::ClusterNo, scheduling::no_restart_after_exit,
};

use super::{
    operation::{TaskOperation, TaskRestart},
    outline::{TaskPlan, container_details},
    refusal::TaskRefusal,
};
use crate::plan::{
    effects::{Prediction, Turnover},
    job::shell::TaskContainer,
    review::ConfirmMode,
    risk::{Consequence, Starts, Warning, WarningId},
};

pub(super) fn plan(
    cluster: ClusterNo,
    task: &Task,
    store: &Store,
) -> Result<TaskPlan, TaskRefusal> {
    let container = TaskContainer::locate(task, store)?;
    let name = container.name.clone();
    let service = store.service(&task.service).filter(|service| !service.is_unreadable);
    let service =
        service.ok_or_else(|| TaskRefusal::UnusableSpec { service: task.service.to_string() })?;
    if service.mode.is_job() || service.is_one_off() {
        return Err(TaskRefusal::RunsToCompletion { task: name });
    }
    if !task.is_wanted() {
        return Err(TaskRefusal::AlreadyStopping { task: name });
    }
    if let Some(reason) = no_restart_after_exit(task, service, store) {
        let service = shell_quote(&service.name);
        return Err(TaskRefusal::NoReplacement { task: name, service, reason });
    }
    let policy = &task.spec.restart;
    let stop_grace = task.spec.stop_grace;
    let mut warnings = assess(task, service, store).warnings;
    if policy.condition == RestartCondition::OnFailure {
        let text = "The task won't come back if it exits with code 0, because the restart \
                    condition is on-failure. A restart of the service always replaces it.";
        warnings.push(Warning::danger(WarningId::CleanExitIsFinal, text));
    }
    // A task that is stopping still counts as running, but can't stand in for this one.
    let stays_up =
        |other: &Task| other.id != task.id && other.is_wanted() && store.is_running(other);
    if !store.tasks_of(&service.id).any(stays_up) {
        let text = "The service is down until the new task is running.";
        warnings.push(Warning::caution(WarningId::OnlyTask, text).causing(Consequence::Downtime));
    }
    if !store.is_up_to_date(task, service) {
        let text = "This task has an older spec. The new task uses the current one.";
        warnings.push(Warning::caution(WarningId::SpecDiffers, text));
    }
    if policy.max_attempts > 0 {
        let text = format!("The restart counts toward max_attempts ({}).", policy.max_attempts);
        warnings.push(Warning::note(WarningId::UsesAttempt, text));
    }
    Ok(TaskPlan {
        cluster,
        title: format!("restart {name}"),
        summary: format!(
            "The container gets {} to stop. Swarm starts a new task {} later.",
            format_duration(stop_grace),
            format_duration(policy.delay)
        ),
        confirm_name: name,
        details: container_details(&container),
        warnings,
        command: format!("docker stop {}", shell_quote(container.short_id())),
        confirm: ConfirmMode::Yes,
        operation: TaskOperation::Restart(TaskRestart {
            container,
            monitor: service.update_config.monitor,
            may_complete: service.restart.is_periodic() && !service.is_server(),
            stop_grace,
            delay: policy.delay,
        }),
    })
}

/// Returns the risks of replacing `task`, and the lookups that they depend on.
pub(super) fn assess(task: &Task, service: &Service, store: &Store) -> Prediction {
    let mut service = service.clone();
    if let Some(node) = task.node.as_ref().filter(|_| service.mode.is_global()) {
        service.constraints.push(format!("node.id=={node}").into());
    }
    Turnover::new(&service, vec![task], Some(Starts::Replacements)).assess(store)
}
