//! `skep stack plan`, and the arguments that determine the plan of a deploy.

use std::path::PathBuf;

use anyhow::{Result, bail};
use skep_action::plan::{PlanOutline, StackPlan};
use skep_cluster::spec::Disclosure;
use skep_config::FailOn;
use skep_session::{
    DeployFlags, Needs, StackRequest,
    direct::ReadOptions,
    lifecycle::{Attendance, Proposal, Request, SecretCheck, StackOptions, State},
    terminal::ExitSignals,
};

use super::{EXIT_CHANGES, stack_plan_json};
use crate::{
    CommandContext,
    cli::GLOBAL,
    shared::{
        apply::{Reviewer, print_plan, printable_outline},
        args::ConfirmArgs,
        disclosure,
        error::{FAILED, USAGE, WithExitCode},
        output::{print, print_notices},
        table::json_text,
    },
};

/// The options that determine the plan of a deploy.
#[derive(Debug, clap::Args)]
pub struct StackFiles {
    /// Stack name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Compose file, or - for standard input (can be repeated)
    #[arg(short = 'c', long = "compose-file", value_name = "FILE", required = true)]
    #[arg(value_delimiter = ',')]
    pub files: Vec<PathBuf>,
    /// Docker context or cluster (-c is --compose-file)
    // Replaces the global option, so that `-c` can name a Compose file as it does in Docker.
    #[arg(long = "context", value_name = "NAME", help_heading = GLOBAL)]
    pub contexts: Vec<String>,
    /// The other options.
    #[command(flatten)]
    pub flags: DeployFlags,
}

impl StackFiles {
    /// Returns the deploy that these arguments describe, reading any pipes that they name.
    pub(super) async fn options(
        &self,
        cx: &CommandContext<'_>,
        secrets: SecretCheck,
    ) -> Result<StackOptions> {
        let mut deploy =
            self.flags.options(self.name.clone(), self.files.clone()).exit_code(USAGE)?;
        deploy.buffer_pipes().await?;
        let request = StackRequest::Deploy(Box::new(deploy), self.flags.rotation());
        Ok(StackOptions { request, canary: self.flags.canary.then(|| cx.canary_watch()), secrets })
    }
}

/// Prints the plan of a deploy, and returns the exit code.
pub(super) async fn run(
    cx: &CommandContext<'_>,
    files: &StackFiles,
    fail_on: Option<FailOn>,
    json: bool,
) -> Result<u8> {
    let cluster = cx.cluster()?;
    let (outline, plan) = ExitSignals::new()?.or_exit(plan(cx, files)).await??;
    if json {
        let document = match disclosure::for_documents() {
            Disclosure::AsOnScreen => stack_plan_json(&plan),
            Disclosure::HarmlessOnly => stack_plan_json(&plan.for_storage()),
        };
        print(json_text(&document))?;
    } else {
        print_plan(&outline)?;
    }

    if outline.confirm.is_some() {
        let args = ConfirmArgs { fail_on, ..ConfirmArgs::default() };
        let refusal = "the plan is rejected".to_owned();
        Reviewer { refusal, ..Reviewer::new(cluster, args) }.check_warnings(&outline)?;
    }
    if !plan.blockers.is_empty() {
        return Ok(FAILED);
    }
    Ok(if plan.has_differences() { EXIT_CHANGES } else { 0 })
}

/// Plans a deploy, and stops before its confirmation.
async fn plan(cx: &CommandContext<'_>, files: &StackFiles) -> Result<(PlanOutline, StackPlan)> {
    // Only a write can compare a secret that has no hash.
    let request = Request::Stack(files.options(cx, SecretCheck::Hashes).await?);
    let mut session = cx.open_for_plan(Needs::specs()).await?;
    let mut operation = session.new_operation(&request, Attendance::Unattended).await?;
    operation.set_pre_pull(cx.pre_pull);
    while matches!(operation.state(), State::Reading(_)) {
        session.serve(&mut operation, &ReadOptions::default(), &mut drop).await;
        print_notices(&operation.take_notices());
    }

    let outline = session.evaluate(|store| printable_outline(&operation, store)).await?;
    match (operation.state(), outline, operation.proposal()) {
        (State::Failed(error), ..) => Err(error.clone().into()),
        (_, Some(outline), Some(Proposal::Stack(plan))) => Ok((outline, (**plan).clone())),
        _ => bail!("the deploy could not be planned"),
    }
}
