//! Stops a task's container and follows its slot until the new task is up.

use skep_action::plan::task::TaskRestart;
use skep_cluster::{AuditResult, Task, TaskState};

use super::context::{JobContext, JobEvent};
use super::stability::{Start, StartError};
use crate::job::JobOutcome;

pub(super) async fn run(context: &JobContext, restart: &TaskRestart) -> JobOutcome {
    let container = &restart.container;
    let name = &container.name;
    let engine = match context.node_engine(container).await {
        Ok(engine) => engine.for_writing(&context.services.grant),
        Err(outcome) => return outcome,
    };
    let before = match context.unless_canceled(context.tasks_of(&container.service)).await {
        Some(Ok(tasks)) => tasks,
        Some(Err(error)) => return JobOutcome::NotStarted(format!("can't read {name}: {error}")),
        None => return JobOutcome::Canceled,
    };
    let is_running = |task: &Task| task.state == TaskState::Running && task.is_wanted();
    let Some(old) = before.iter().find(|task| task.id == container.task && is_running(task)) else {
        return JobOutcome::NotStarted(format!("{name} has stopped since the plan was made"));
    };

    let record = context.container_record("restart", container);
    let stop = context.write(&record, engine.stop_container(&container.id, restart.stop_grace));
    let is_confirmed = match context.unless_canceled(stop).await {
        Some(Ok(())) => {
            let status = format!("{name} stopped. Waiting for the new task.");
            context.send(JobEvent::Status(status)).await;
            true
        }
        Some(Err(error)) if error.is_outcome_unknown() => {
            context.warn(format!("{name} may not have stopped: {error}")).await;
            false
        }
        Some(Err(error)) => return context.failure(format!("can't stop {name}: {error}")),
        None => {
            context.audit(&record, AuditResult::Unknown, "interrupted").await;
            return JobOutcome::Canceled;
        }
    };
    let TaskRestart { delay, monitor, may_complete, .. } = *restart;
    let start = Start {
        service: &container.service,
        before: &before,
        replaces: Some(old),
        delay,
        monitor,
        may_complete,
    };
    let stable = context.until_stable(start, |task| task.slot_key() == old.slot_key());
    let outcome = match context.unless_canceled(stable).await {
        Some(Ok(())) => JobOutcome::Done(format!("{name} is running again")),
        Some(Err(error @ StartError::Slow(_))) => {
            return JobOutcome::Unknown(format!("stopped waiting for {name}: {error}"));
        }
        Some(Err(error)) => JobOutcome::Partial(format!("{name} stopped, and {error}")),
        None => return JobOutcome::Canceled,
    };
    if !is_confirmed {
        context.audit(&record, AuditResult::Applied, "the task has stopped").await;
    }
    outcome
}
