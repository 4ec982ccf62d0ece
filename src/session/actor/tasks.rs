//! Handles the UI's requests to run task plans.

use super::Actor;
use crate::{
    access::shell::ShellStarter,
    action::plan::task::{ApprovedTaskPlan, TaskOperation},
    engine::Engine,
    job::{TaskEvent, TaskJob, TaskOutcome, TaskServices},
    session::{
        outbox::{EventSender, UiClosed},
        protocol::Event,
    },
};

impl Actor {
    /// Runs a restart in the background. Other operations have output, so the UI starts them once
    /// it has handed over the terminal.
    pub(super) fn handle_task_plan(
        &self,
        approved: ApprovedTaskPlan,
        manager: &Engine,
        shells: Option<&ShellStarter>,
    ) {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        let job = self.config.grant.clone().zip(shells.cloned()).map(|(grant, shells)| {
            let credentials = self.config.credentials.clone();
            TaskJob::new(
                TaskServices { manager: manager.clone(), grant, shells, credentials },
                approved,
            )
        });
        let out = self.out.clone();
        tokio::spawn(async move {
            match job {
                Some(job) if matches!(job.plan().operation, TaskOperation::Restart(_)) => {
                    run_in_background(job, &out).await
                }
                Some(job) => out.send(Event::TaskReady(Box::new(job))).await,
                None => {
                    let outcome = TaskOutcome::NotStarted("this cluster is read-only".into());
                    out.send(Event::TaskFinished(outcome)).await
                }
            }
        });
    }
}

async fn run_in_background(job: TaskJob, out: &EventSender) -> Result<(), UiClosed> {
    let mut handle = job.start();
    while let Some(event) = handle.events.recv().await {
        match event {
            TaskEvent::Warning(message) => out.send(Event::TaskWarning(message)).await?,
            TaskEvent::Finished(outcome) => out.send(Event::TaskFinished(outcome)).await?,
            TaskEvent::Lines { .. } | TaskEvent::Progress { .. } | TaskEvent::Status(_) => {}
        }
    }
    // Dropping the handle any earlier would cancel the job.
    drop(handle);
    Ok(())
}
