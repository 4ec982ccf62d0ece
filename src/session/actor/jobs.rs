//! Handles the UI's requests to run jobs.

use skep_action::plan::task::ApprovedTaskPlan;
use skep_engine::Engine;
use tokio::sync::watch;

use super::Actor;
use crate::{
    access::shell::ShellStarter,
    connection::replacement::follow_replacements,
    job::{Job, JobEvent, JobOutcome, JobServices},
    protocol::{Event, Token},
};

impl Actor {
    /// Runs a job and forwards its events. Without `canceled`, hands the job to the UI instead.
    pub(super) fn start_job(
        &self,
        token: Token,
        approved: ApprovedTaskPlan,
        canceled: Option<watch::Receiver<bool>>,
        manager: &Engine,
        shells: Option<&ShellStarter>,
    ) {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        let job = self.config.grant.clone().zip(shells.cloned()).map(|(grant, shells)| {
            let credentials = self.config.credentials.clone();
            let candidates = self.managers.candidates(None).into_iter();
            let managers = candidates.map(|(_, engine)| engine.connector().clone()).collect();
            let swarm = shells.swarm.clone();
            let manager = follow_replacements(manager.clone(), managers, swarm, self.nodes.clone());
            Job::new(JobServices { manager, grant, shells, credentials }, approved)
        });
        let out = self.out.clone();
        let nodes = self.nodes.clone();
        tokio::spawn(async move {
            let Some(job) = job else {
                let outcome = JobOutcome::NotStarted("this cluster is read-only".into());
                return out.send(Event::Job(token, JobEvent::Finished(outcome))).await;
            };
            nodes.log_in(&job.plan().operation.container_nodes()).await;
            let Some(canceled) = canceled else {
                return out.send(Event::JobReady(Box::new(job))).await;
            };
            let mut events = job.start(canceled);
            while let Some(event) = events.recv().await {
                out.send(Event::Job(token, event)).await?;
            }
            Ok(())
        });
    }
}
