//! Updates a service whose only task takes longer to stop than Swarm waits.
//!
//! The service is stopped, and gets its old spec back once the task has exited. The update follows
//! at once, before a node can start a task with that spec. Swarm therefore sees an ordinary update,
//! and has the old spec as its rollback target.

use std::time::{Duration, Instant};

use skep_base::text::shell_quote;
use skep_cluster::{
    ServiceId, Task,
    spec::{is_stopped_for_update, stop_for_update, undo_stop},
};
use skep_engine::EngineError;

use super::{
    execute::{Executor, Outcome},
    plan::{Change, Step},
};

/// How long a task may take to stop after its grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Executor {
    /// Stops the service `id`, waits for its task, and then applies `step`.
    pub(super) async fn stop_and_apply(&self, id: &ServiceId, step: &Step) -> Outcome {
        let mut running = step.before.clone();
        undo_stop(&mut running);

        let mut stopped = step.before.clone();
        let mut version = step.version;
        if !is_stopped_for_update(&stopped) {
            stop_for_update(&mut stopped);
            let stop = Step { after: stopped.clone(), ..scaling(step, Change::Stop, 0) };
            match self.apply_part(&stop).await {
                Outcome::Applied { version: written, .. } => version = written,
                failed => return failed,
            }
        }

        let stays_stopped = |reason: &str| {
            Outcome::Rejected(format!(
                "{reason}. The service may still be stopped. Repeat the change, or run 'skep \
                 service start {}'",
                shell_quote(&step.name)
            ))
        };
        if !self.wait_for_exit(id).await {
            return stays_stopped("the old task has not stopped in time");
        }

        let start = scaling(step, Change::Start, 1);
        let start = Step { version, before: stopped, after: running.clone(), ..start };
        match self.apply_part(&start).await {
            Outcome::Applied { version, .. } => {
                let mut update = Step { version, before: running, ..step.clone() };
                // The stop has replaced the spec that the engine would roll back to.
                if step.change.is_engine_rollback() {
                    update.change = Change::Spec(step.after.clone().into());
                }
                self.apply_write(&update).await
            }
            Outcome::Conflict(_) => stays_stopped("someone else has changed the service"),
            Outcome::Outdated(reason) | Outcome::Rejected(reason) | Outcome::Unknown(reason) => {
                stays_stopped(&reason)
            }
        }
    }

    /// Applies and audits a write that prepares a step.
    async fn apply_part(&self, part: &Step) -> Outcome {
        // The record of the step itself reports a broken audit file.
        self.audited(part, self.apply_write(part)).await.0
    }

    /// Waits until the service has no task that may still run. Returns false if that takes too long.
    async fn wait_for_exit(&self, id: &ServiceId) -> bool {
        let started_at = Instant::now();
        let mut grace = Duration::ZERO;
        while started_at.elapsed() < grace.saturating_add(STOP_TIMEOUT) {
            if let Ok(tasks) = self.unfinished_tasks(id).await {
                let Some(longest) = tasks.iter().map(|task| task.spec.stop_grace).max() else {
                    return true;
                };
                grace = longest;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    }

    async fn unfinished_tasks(&self, id: &ServiceId) -> Result<Vec<Task>, EngineError> {
        let mut tasks = self.engine().tasks_of(id).await?;
        tasks.retain(|task| task.node.is_some() && !task.state.is_terminal());
        Ok(tasks)
    }
}

/// Returns a copy of `step` that is audited as the `change` to a number of `replicas`.
fn scaling(step: &Step, change: Change, replicas: u64) -> Step {
    let command = format!("docker service scale {}={replicas}", shell_quote(&step.name));
    Step { change, command, diff: Vec::new(), ..step.clone() }
}
