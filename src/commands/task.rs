//! `skep task restart`.

use anyhow::Result;
use skep_action::plan::task::TaskRequest;

use crate::{
    CommandContext,
    shared::{args::ConfirmArgs, job},
};

/// The subcommands of `skep task`.
#[derive(Debug, clap::Subcommand)]
pub enum TaskCommand {
    /// Stop a task's container and wait until Swarm has replaced the task
    Restart {
        /// Task name (such as web.2), task ID or container ID
        #[arg(value_name = "TASK")]
        task: String,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

pub async fn run(cx: &CommandContext<'_>, command: &TaskCommand) -> Result<u8> {
    let TaskCommand::Restart { task, confirm } = command;
    job::run(cx, TaskRequest::Restart { task: task.clone() }, *confirm).await
}
