//! `skep cp`: copies a file or a directory to or from a task's container.

use anyhow::Result;
use skep_action::plan::task::TaskRequest;

use crate::{
    CommandContext,
    shared::{args::ConfirmArgs, job},
};

/// The arguments of `skep cp`.
#[derive(Debug, clap::Args)]
pub struct CpArgs {
    /// TASK:PATH or a local path (end a directory with /. to copy only its contents)
    #[arg(value_name = "SOURCE")]
    pub source: String,
    /// A local path or TASK:PATH
    #[arg(value_name = "DESTINATION")]
    pub destination: String,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

pub async fn run(cx: &CommandContext<'_>, args: &CpArgs) -> Result<u8> {
    let request =
        TaskRequest::Copy { source: args.source.clone(), destination: args.destination.clone() };
    job::run(cx, request, args.confirm).await
}
