//! Stops a task's container and follows its slot until the new task is running.

use std::time::{Duration, Instant};

use super::job::{JobContext, TaskEvent, TaskOutcome, result_of};
use crate::{
    action::plan::task::TaskRestart,
    cluster::{AuditResult, Task, TaskState},
    engine::EngineError,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the new task may take to start after the restart delay, including an image pull.
const START_TIMEOUT: Duration = Duration::from_secs(5 * 60);

pub(super) async fn run(context: &JobContext, restart: &TaskRestart) -> TaskOutcome {
    let container = &restart.container;
    let name = &container.name;
    let engine = match context.node_engine(container).await {
        Ok(engine) => engine.for_writing(&context.services.grant),
        Err(outcome) => return outcome,
    };
    let before = match context.unless_canceled(context.tasks_of(&container.service)).await {
        Some(Ok(tasks)) => tasks,
        Some(Err(error)) => return TaskOutcome::NotStarted(format!("can't read {name}: {error}")),
        None => return TaskOutcome::Canceled,
    };
    let is_running = |task: &Task| task.state == TaskState::Running && task.is_wanted();
    if !before.iter().any(|task| task.id == container.task && is_running(task)) {
        return TaskOutcome::NotStarted(format!("{name} has stopped since the plan was made"));
    }

    let record = context.container_record("restart", container);
    context.audit(&record, AuditResult::Sent, "").await;
    let stop = engine.stop_container(&container.id, restart.stop_grace);
    let is_confirmed = match context.unless_canceled(stop).await {
        Some(Ok(())) => true,
        Some(Err(error)) => {
            context.audit(&record, result_of(&error), &error.to_string()).await;
            if !error.is_outcome_unknown() {
                return TaskOutcome::NotStarted(format!("can't stop {name}: {error}"));
            }
            context.warn(format!("{name} may not have stopped: {error}")).await;
            false
        }
        None => {
            context.audit(&record, AuditResult::Unknown, "interrupted").await;
            return TaskOutcome::Canceled;
        }
    };
    if is_confirmed {
        context.audit(&record, AuditResult::Applied, "").await;
        context.send(TaskEvent::Status(format!("{name} stopped. Waiting for the new task."))).await;
    }
    let outcome = context.unless_canceled(follow(context, restart, &before)).await;
    if !is_confirmed && matches!(outcome, Some(TaskOutcome::Done(_) | TaskOutcome::Failed(_))) {
        context.audit(&record, AuditResult::Applied, "the task has stopped").await;
    }
    outcome.unwrap_or(TaskOutcome::Canceled)
}

/// Waits for the task that replaces the stopped one. `before` holds the tasks that already existed.
async fn follow(context: &JobContext, restart: &TaskRestart, before: &[Task]) -> TaskOutcome {
    let (container, started_at) = (&restart.container, Instant::now());
    let name = &container.name;
    let slot = (restart.slot, (restart.slot == 0).then_some(&container.node));
    let mut status = "the manager has not noticed the stop".to_owned();
    while started_at.elapsed() < restart.delay.saturating_add(START_TIMEOUT) {
        tokio::time::sleep(POLL_INTERVAL).await;
        let tasks = match context.tasks_of(&container.service).await {
            Ok(tasks) => tasks,
            Err(error @ EngineError::NotFound { .. }) => {
                return TaskOutcome::Failed(format!("{name} was not replaced: {error}"));
            }
            Err(error) => {
                status = error.to_string();
                continue;
            }
        };
        let in_slot = tasks.iter().filter(|task| task.slot_key() == slot);
        let new = in_slot.filter(|task| before.iter().all(|old| old.id != task.id));
        let Some(new) = new.min_by_key(|task| task.created) else {
            // Swarm gives up on the old task and creates the new one in a single transaction.
            if !tasks.iter().any(|task| task.id == container.task && task.is_wanted()) {
                return TaskOutcome::Failed(format!(
                    "{name} stopped, and its restart policy did not replace it. Use a force update to start it again."
                ));
            }
            continue;
        };
        if new.state == TaskState::Running {
            return TaskOutcome::Done(format!(
                "{name} is running again as task {}",
                new.id.short()
            ));
        }
        let reason = if new.err.is_empty() { &new.message } else { &new.err };
        status = format!("the new task is in state {}: {reason}", new.state);
        if new.state.is_terminal() {
            return TaskOutcome::Failed(format!("{name} is not running: {status}"));
        }
    }
    TaskOutcome::Unknown(format!("stopped waiting for {name}: {status}"))
}
