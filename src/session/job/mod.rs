//! Jobs: task restarts, commands, copies, backups, restores and moves. The commands and the UI only
//! start a job and render its events.
//!
//! A job writes through `JobContext::write`, which audits each request and records whether anything
//! has changed. A failure therefore becomes the right `JobOutcome`, which decides the exit code,
//! the audit result and the status in the Actions panel.

mod browse;
pub(crate) mod cleanup;
mod context;
mod copy;
mod exec_all;
mod mountable;
mod one_off;
mod one_off_log;
mod outcome;
mod owner;
mod progress;
mod restart;
mod stability;
mod transfer;

pub use cleanup::start_cleanup;

use skep_action::plan::{
    ApprovalError,
    task::{ApprovedTaskPlan, TaskOperation, TaskPlan},
};
use tokio::sync::{RwLock, mpsc, watch};

use self::context::JobContext;
pub use self::{
    context::{JobEvent, JobServices, OutputLine},
    copy::unpack,
    outcome::JobOutcome,
    progress::CopyProgress,
    transfer::{archive, archive_source, inspect_archive, review_output},
};
use crate::access::panics::catch_panic;

/// The number of events to buffer for a slow terminal.
const CHANNEL_CAPACITY: usize = 16;

/// Every running job holds a read lock, so that the process can wait for them before it exits.
static RUNNING: RwLock<()> = RwLock::const_new(());

/// Waits until no job is running in this process.
pub async fn all_finished() {
    drop(RUNNING.write().await);
}

/// An approved plan together with the connections that it needs. Nothing is sent until it is
/// started, so dropping it is harmless.
#[derive(Debug)]
pub struct Job {
    services: JobServices,
    approved: ApprovedTaskPlan,
}

impl Job {
    pub fn new(services: JobServices, approved: ApprovedTaskPlan) -> Self {
        Self { services, approved }
    }

    pub fn plan(&self) -> &TaskPlan {
        self.approved.plan()
    }

    /// Starts the job and returns its events. Once `canceled` is set or its sender is dropped, the
    /// job cleans up and finishes.
    pub fn start(self, canceled: watch::Receiver<bool>) -> mpsc::Receiver<JobEvent> {
        let (sender, events) = mpsc::channel(CHANNEL_CAPACITY);
        let Self { services, approved } = self;
        tokio::spawn(async move {
            let _running = RUNNING.read().await;
            let command = approved.plan().command.clone();
            let context = JobContext::new(services, command, sender, canceled);
            let outcome = tokio::select! {
                outcome = catch_panic("task", run(&context, &approved)) => outcome,
                never = context.report_failovers() => match never {},
            };
            let outcome = outcome.unwrap_or_else(|error| JobOutcome::Unknown(error.to_string()));
            context.send(JobEvent::Finished(outcome)).await;
        });
        events
    }
}

async fn run(context: &JobContext, approved: &ApprovedTaskPlan) -> JobOutcome {
    let plan = approved.plan();
    let grants = [context.services.grant.cluster(), context.services.shells.grant.cluster()];
    if grants != [plan.cluster(); 2] {
        return JobOutcome::NotStarted(ApprovalError::WrongCluster.to_string());
    }
    match &plan.operation {
        TaskOperation::Restart(restart) => restart::run(context, restart).await,
        TaskOperation::Run(one_off) => one_off::run(context, one_off).await,
        TaskOperation::ExecAll(_) => exec_all::run(context, &approved.shells()).await,
        TaskOperation::Copy(copy) => copy::run(context, copy).await,
        TaskOperation::Transfer(plan) => Box::pin(transfer::run(context, plan)).await,
        TaskOperation::Browse(read) => Box::pin(browse::run(context, read)).await,
    }
}
