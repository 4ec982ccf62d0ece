//! Decides whether the tasks that a job has started are up.

use std::time::{Duration, Instant};

use skep_cluster::{ServiceId, Task, TaskState};
use skep_engine::EngineError;

use super::context::JobContext;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a new task may take to start after its delay, including a pull and its health check.
const START_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// How long the scheduler may report that it can't place a task.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(20);

/// The start of tasks that a job waits for.
pub(super) struct Start<'a> {
    pub service: &'a ServiceId,
    /// The service's tasks before the start.
    pub before: &'a [Task],
    /// The task that Swarm is expected to replace by itself.
    pub replaces: Option<&'a Task>,
    /// How long Swarm waits before it starts a task.
    pub delay: Duration,
    /// How long the tasks must keep running. As in a rollout, this is the update monitor period.
    pub monitor: Duration,
    /// True if a task may finish its work sooner, because the service runs periodically.
    pub may_complete: bool,
}

/// The reason why a task is not up.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("its task could not be started: {0}")]
    NeverStarted(String),
    #[error("its task has ended: {0}")]
    Ended(String),
    #[error("its restart policy did not replace the task. Restart the service to start it again")]
    NotReplaced,
    #[error("its task is not running yet: {0}")]
    Slow(String),
}

impl JobContext {
    /// Waits until all new tasks that `is_relevant` accepts have run for the monitor period.
    pub async fn until_stable(
        &self,
        start: Start<'_>,
        is_relevant: impl Fn(&Task) -> bool,
    ) -> Result<(), StartError> {
        let started_at = Instant::now();
        let mut running_since = None;
        let mut status = "no task was created".to_owned();
        let timeout = START_TIMEOUT.saturating_add(start.delay).saturating_add(start.monitor);
        while started_at.elapsed() < timeout {
            tokio::time::sleep(POLL_INTERVAL).await;
            let tasks = match self.tasks_of(start.service).await {
                Ok(tasks) => tasks,
                Err(error @ EngineError::NotFound { .. }) => {
                    return Err(StartError::Ended(error.to_string()));
                }
                Err(error) => {
                    status = error.to_string();
                    continue;
                }
            };
            let is_new = |task: &&Task| start.before.iter().all(|old| old.id != task.id);
            let new = tasks.iter().filter(is_new).filter(|task| is_relevant(task));
            let Some(worst) = deciding_task(new) else {
                // Swarm gives up on an old task and creates the new one in a single transaction.
                let is_wanted = |old: &Task| tasks.iter().any(|t| t.id == old.id && t.is_wanted());
                if start.replaces.is_some_and(|old| !is_wanted(old)) {
                    return Err(StartError::NotReplaced);
                }
                continue;
            };
            status = if worst.err.is_empty() { &worst.message } else { &worst.err }.to_string();
            let is_unplaced = worst.node.is_none()
                && started_at.elapsed() > PLACEMENT_TIMEOUT.saturating_add(start.delay);
            if worst.state == TaskState::Rejected || is_unplaced {
                return Err(StartError::NeverStarted(status));
            } else if worst.state == TaskState::Complete && start.may_complete {
                return Ok(());
            } else if worst.state.is_terminal() {
                return Err(StartError::Ended(status));
            } else if worst.state != TaskState::Running {
                running_since = None;
            } else if running_since.get_or_insert_with(Instant::now).elapsed() >= start.monitor {
                return Ok(());
            }
        }
        Err(StartError::Slow(status))
    }
}

/// Returns the task that decides the outcome of a start, whatever the order of `tasks`.
fn deciding_task<'t>(tasks: impl Iterator<Item = &'t Task>) -> Option<&'t Task> {
    tasks.min_by_key(|&task| (Progress::of(task), &task.id))
}

/// How far a new task has come. An earlier variant takes precedence over a later one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Rejected,
    /// The task has failed or was stopped.
    Ended,
    /// This precedes the waiting states, because a periodic service always has a next task waiting.
    Completed,
    Unplaced,
    Starting,
    Running,
}

impl Progress {
    fn of(task: &Task) -> Self {
        match &task.state {
            TaskState::Rejected => Self::Rejected,
            TaskState::Complete => Self::Completed,
            TaskState::Running => Self::Running,
            state if state.is_terminal() => Self::Ended,
            _ if task.node.is_none() => Self::Unplaced,
            _ => Self::Starting,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, state: TaskState) -> Task {
        Task {
            id: id.into(),
            version: 1,
            service: "web".into(),
            slot: 1,
            node: (state != TaskState::Pending).then(|| "n1".into()),
            state,
            desired: TaskState::Running,
            since: None,
            created: None,
            updated: None,
            message: "".into(),
            err: "".into(),
            container: None,
            exit_code: None,
            job_iteration: 0,
            attachments: Box::default(),
            spec: Default::default(),
        }
    }

    #[test]
    fn worse_task_decides_in_any_list_order() {
        use TaskState::{Complete, Failed, Pending, Rejected, Running, Shutdown, Starting};
        for (worse, better) in [
            (Failed, Complete),
            (Shutdown, Complete),
            (Rejected, Failed),
            (Complete, Pending),
            (Pending, Starting),
            (Starting, Running),
        ] {
            let better = task("a", better);
            let worse = task("b", worse);
            for tasks in [[&worse, &better], [&better, &worse]] {
                let decided = deciding_task(tasks.into_iter()).unwrap();
                assert_eq!(decided.state, worse.state, "compared with {}", better.state);
            }
        }
    }
}
