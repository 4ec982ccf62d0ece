//! `skep stack`: lists, plans, deploys, exports and removes stacks.

mod deploy;
mod drift;
mod export;
mod json;
pub(super) mod list;
mod passthrough;
mod rollback;
mod stop;

use std::time::Duration;

pub(super) use self::passthrough::config;
pub use self::{
    drift::{drift_json, drift_text},
    json::stack_plan_json,
};
use anyhow::{Result, anyhow, bail};
use skep_action::{
    plan::{Change, PlanOutline, Rotation, StackPlan},
    recorder::DeployOptions,
};
use skep_cluster::{grant::ClusterNo, spec::Disclosure};
use skep_engine::connect::ClusterSelection;
use skep_session::{
    StackRequest,
    lifecycle::{Attendance, Operation, Proposal, Request, StackOptions, State},
    terminal::ExitSignals,
};
use skep_state::History;
use skep_triage::Thresholds;

use super::shared::apply::{Reader, Reviewer, Sources, print_plan, printable_outline};
use crate::{
    cli::{ConfirmArgs, StackCommand, StackFiles},
    shared::{
        disclosure,
        error::{FAILED, USAGE, WithExitCode},
        output::{print, print_notices},
        read_swarms::single_cluster,
        table::json_text,
    },
};

/// The exit code for "there are changes", as in `terraform plan -detailed-exitcode`.
pub(super) const EXIT_CHANGES: u8 = 2;
/// The notice for a Compose file that has values which skep masks elsewhere.
const CLEAR_TEXT_NOTICE: &str = "The output has passwords or tokens in clear text. Check it before \
    you commit or share it.";

/// Runs a subcommand and returns its exit code.
/// With `--canary`, each new task is monitored for `canary_duration`.
pub(super) async fn run(
    choice: ClusterSelection,
    command: &StackCommand,
    history: History,
    canary_duration: Duration,
    thresholds: &Thresholds,
) -> Result<u8> {
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "stack")?;
    match command {
        StackCommand::Plan { files, fail_on, json } => {
            let mut signals = ExitSignals::new()?;
            let canary = files.canary.then_some(canary_duration);
            let sources = Sources::new(&cluster, &history.versions);
            let (outline, plan) = signals.or_exit(plan(files, canary, sources)).await??;
            if *json {
                let document = match disclosure::for_documents() {
                    Disclosure::AsOnScreen => stack_plan_json(&plan),
                    Disclosure::HarmlessOnly => stack_plan_json(&plan.for_storage()),
                };
                print(&json_text(&document))?;
            } else {
                print_plan(&outline)?;
            }
            if outline.confirm.is_some() {
                let args = ConfirmArgs { fail_on: *fail_on, ..ConfirmArgs::default() };
                let refusal = "the plan is rejected".to_owned();
                Reviewer { refusal, ..Reviewer::new(&cluster, args) }.check_warnings(&outline)?;
            }
            Ok(match plan.has_changes() {
                _ if !plan.blockers.is_empty() => FAILED,
                true => EXIT_CHANGES,
                false => 0,
            })
        }
        StackCommand::Deploy { files, options } => {
            deploy::run(
                cluster,
                files,
                options,
                files.canary.then_some(canary_duration),
                history,
                thresholds,
            )
            .await
        }
        StackCommand::Drift { name, json, yaml } => {
            drift::run(&cluster, name.as_deref(), *json, *yaml, &history.versions).await
        }
        StackCommand::Export { name, output } => {
            let dir = output.as_deref().filter(|dir| dir.as_os_str() != "-");
            export::run(&cluster, name, dir).await
        }
        StackCommand::Ls { format: Some(format), .. } => {
            passthrough::list(&cluster, "ls", &[format!("--format={format}")], None).await
        }
        StackCommand::Ls { format: None, json } => list::stacks(&cluster, *json).await,
        StackCommand::Ps { name, docker, no_resolve, no_trunc, json } => {
            let mut options = docker.to_args();
            options.extend(no_resolve.then(|| "--no-resolve".into()));
            if options.is_empty() {
                return list::tasks(&cluster, name, *json).await;
            }
            options.extend(no_trunc.then(|| "--no-trunc".into()));
            passthrough::list(&cluster, "ps", &options, Some(name)).await
        }
        StackCommand::Services { name, docker, json } => match docker.to_args().as_slice() {
            [] => list::services(&cluster, name, *json).await,
            options => passthrough::list(&cluster, "services", options, Some(name)).await,
        },
        StackCommand::Rm { names, confirm, detach } => {
            deploy::remove(cluster, names, *confirm, *detach, history).await
        }
        StackCommand::Stop { name, options } => {
            stop::run(cluster, history, name, Change::Stop, options).await
        }
        StackCommand::Start { name, no_pin, options } => {
            let change = if *no_pin { Change::StartUnpinned } else { Change::Start };
            stop::run(cluster, history, name, change, options).await
        }
        StackCommand::Config { files, skip_interpolation, .. } => {
            config(files, *skip_interpolation).await
        }
    }
}

/// Plans a deploy, and stops before its confirmation.
async fn plan(
    files: &StackFiles,
    canary: Option<Duration>,
    sources: Sources,
) -> Result<(PlanOutline, StackPlan)> {
    // Only a write can compare a secret.
    let options = StackOptions { request: request(files).await?, canary, checks_secrets: false };
    let request = Request::Stack(options);
    let mut reader = Reader::connect(sources).await?;
    let store = &reader.loaded.store;
    let mut operation = Operation::new(ClusterNo(0), request, Attendance::Unattended, store.into());
    reader.serve(&mut operation).await;

    let outline = printable_outline(&operation, &reader.loaded.store);
    match (operation.state(), outline, operation.proposal()) {
        (State::Failed(error), ..) => Err(error.clone().into()),
        (_, Some(outline), Some(Proposal::Stack(plan))) => Ok((outline, (**plan).clone())),
        _ => bail!("the deploy could not be planned"),
    }
}

/// Converts the command line into a request, reading any pipes that it names.
async fn request(files: &StackFiles) -> Result<StackRequest> {
    if !files.profiles.is_empty() && !files.compose_spec {
        return Err(anyhow!("--profile requires --compose-spec")).exit_code(USAGE);
    }
    let mut deploy = DeployOptions {
        stack: files.name.clone(),
        files: files.files.clone(),
        env_files: files.env_files.clone(),
        prune: files.prune,
        registry_auth: files.with_registry_auth,
        resolve_image: files.resolve_image.clone(),
        compose_spec: files.compose_spec,
        profiles: files.profiles.clone(),
        ..DeployOptions::default()
    };
    deploy.buffer_pipes().await?;
    let rotation = Rotation { configs: files.rotate, secrets: files.rotate_secret.clone() };
    Ok(StackRequest::Deploy(Box::new(deploy), rotation))
}
