//! Runs approved task plans. The commands and the UI share this code, and only render its events.

pub(crate) mod cleanup;
mod copy;
mod exec_all;
mod job;
mod one_off;
mod one_off_log;
mod restart;
mod transfer;

pub use cleanup::start_cleanup;

use tokio::sync::{mpsc, watch};

use self::job::JobContext;
pub use self::{
    copy::unpack,
    job::{OutputLine, TaskEvent, TaskHandle, TaskOutcome, TaskServices},
    transfer::{archive, inspect_archive},
};
use crate::{
    access::panics::catch_panic,
    action::plan::{
        ApprovalError,
        task::{ApprovedTaskPlan, TaskOperation, TaskPlan},
    },
};

/// The number of events to buffer for a slow terminal.
const CHANNEL_CAPACITY: usize = 16;

/// An approved plan together with the connections that it needs. Nothing is sent until it is
/// started, so dropping it is harmless.
#[derive(Debug)]
pub struct TaskJob {
    services: TaskServices,
    approved: ApprovedTaskPlan,
}

impl TaskJob {
    pub fn new(services: TaskServices, approved: ApprovedTaskPlan) -> Self {
        Self { services, approved }
    }

    pub fn plan(&self) -> &TaskPlan {
        self.approved.plan()
    }

    /// Starts the operation in the background.
    pub fn start(self) -> TaskHandle {
        let (sender, events) = mpsc::channel(CHANNEL_CAPACITY);
        let (cancel, canceled) = watch::channel(false);
        let Self { services, approved } = self;
        tokio::spawn(async move {
            let command = approved.plan().command.clone();
            let context = JobContext::new(services, command, sender, canceled);
            let outcome = catch_panic("task", run(&context, &approved)).await;
            let outcome = outcome.unwrap_or_else(|error| TaskOutcome::Unknown(error.to_string()));
            context.send(TaskEvent::Finished(outcome)).await;
        });
        TaskHandle { events, cancel }
    }
}

async fn run(context: &JobContext, approved: &ApprovedTaskPlan) -> TaskOutcome {
    let plan = approved.plan();
    let grants = [context.services.grant.cluster(), context.services.shells.grant.cluster()];
    if grants != [plan.cluster(); 2] {
        return TaskOutcome::NotStarted(ApprovalError::WrongCluster.to_string());
    }
    match &plan.operation {
        TaskOperation::Restart(restart) => restart::run(context, restart).await,
        TaskOperation::Run(one_off) => one_off::run(context, one_off).await,
        TaskOperation::ExecAll(_) => exec_all::run(context, &approved.shells()).await,
        TaskOperation::Copy(copy) => copy::run(context, copy).await,
        TaskOperation::Transfer(plan) => Box::pin(transfer::run(context, plan)).await,
    }
}
