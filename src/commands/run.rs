//! `skep run`: runs a command once with a service's image, environment, secrets and networks.

use anyhow::Result;
use skep_action::plan::task::TaskRequest;

use crate::{
    CommandContext,
    shared::{args::ConfirmArgs, job},
};

/// The arguments of `skep run`.
#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
    /// Run the command directly instead of passing it to the entrypoint
    #[arg(long)]
    pub no_entrypoint: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

pub async fn run(cx: &CommandContext<'_>, args: &RunArgs) -> Result<u8> {
    let request = TaskRequest::Run {
        service: args.service.clone(),
        command: args.command.clone(),
        no_entrypoint: args.no_entrypoint,
    };
    job::run(cx, request, args.confirm).await
}
