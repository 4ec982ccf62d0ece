//! `skep stack`: lists, plans, deploys, exports and removes stacks.

mod deploy;
mod drift;
mod export;
mod json;
pub(super) mod list;
mod passthrough;
mod plan;
mod rollback;
mod stop;

use std::path::PathBuf;

use anyhow::Result;
use skep_action::plan::Change;
use skep_config::FailOn;

pub(super) use self::passthrough::config;
use self::{
    deploy::DeployArgs,
    passthrough::{ConfigArgs, DockerListArgs},
    plan::StackFiles,
};
pub use self::{
    drift::{drift_json, drift_text},
    json::stack_plan_json,
};
use crate::{
    CommandContext,
    shared::args::{ApplyArgs, ConfirmArgs, allow_explicit_bool},
};

/// The exit code for "there are changes", as in `terraform plan -detailed-exitcode`.
pub(super) const EXIT_CHANGES: u8 = 2;
/// The notice for a Compose file that has values which skep masks elsewhere.
const CLEAR_TEXT_NOTICE: &str = "The output has passwords or tokens in clear text. Check it before \
    you commit or share it.";

/// The subcommands of `skep stack`. They accept the command lines of `docker stack`.
#[derive(Debug, clap::Subcommand)]
pub enum StackCommand {
    /// Show what a deploy would change (exit 0 no changes, 2 changes, 1 error)
    #[command(mut_args = allow_explicit_bool)]
    Plan {
        /// The Compose files and their options.
        #[command(flatten)]
        files: StackFiles,
        /// Exit with 1 if the plan has a warning of this severity or worse
        #[arg(long, value_name = "SEVERITY")]
        fail_on: Option<FailOn>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Create or update a stack and wait until it converges (exit 0 converged, 1 failed)
    #[command(visible_alias = "up", mut_args = allow_explicit_bool)]
    Deploy {
        /// The Compose files and their options.
        #[command(flatten)]
        files: StackFiles,
        /// How the plan is applied.
        #[command(flatten)]
        options: DeployArgs,
    },
    /// List stacks
    #[command(visible_alias = "list")]
    Ls {
        /// Format the output with a Go template, as Docker does
        #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
        format: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show changes made since the last deploy (exit 0 none, 2 changes, 1 error)
    Drift {
        /// Stack name [default: all stacks]
        #[arg(value_name = "NAME")]
        name: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Print the changes as a Compose file that overrides the deployed one
        #[arg(long, requires = "name", conflicts_with = "json")]
        yaml: bool,
    },
    /// Print a running stack as a Compose file
    Export {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Write DIR/compose.yml and the config files instead (- for standard output)
        #[arg(long, short, value_name = "DIR")]
        output: Option<PathBuf>,
    },
    /// List the tasks of a stack
    #[command(mut_args = allow_explicit_bool)]
    Ps {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Options that select Docker's output format.
        #[command(flatten)]
        docker: DockerListArgs,
        /// Show IDs instead of names, as Docker does
        #[arg(long, conflicts_with = "json")]
        no_resolve: bool,
        /// Don't truncate Docker's output (skep's own is never truncated)
        #[arg(long)]
        no_trunc: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the services of a stack
    #[command(mut_args = allow_explicit_bool)]
    Services {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Options that select Docker's output format.
        #[command(flatten)]
        docker: DockerListArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Stop the services of a stack, except for jobs and finished one-shots
    Stop {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Start the stopped services of a stack
    Start {
        /// Stack name
        #[arg(value_name = "NAME")]
        name: String,
        /// Start on any node, even if a service's local volume is on another one
        #[arg(long)]
        no_pin: bool,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Remove stacks with their services, secrets, configs and networks (volumes are kept)
    #[command(visible_aliases = ["remove", "down"], mut_args = allow_explicit_bool)]
    Rm {
        /// Stack names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
        /// Exit after the last removal instead of waiting for all tasks to stop
        #[arg(long, short)]
        detach: bool,
    },
    /// Print the merged and interpolated Compose files, as Docker does
    #[command(mut_args = allow_explicit_bool)]
    Config(ConfigArgs),
}

pub async fn run(cx: &CommandContext<'_>, command: &StackCommand) -> Result<u8> {
    match command {
        StackCommand::Plan { files, fail_on, json } => plan::run(cx, files, *fail_on, *json).await,
        StackCommand::Deploy { files, options } => deploy::run(cx, files, options).await,
        StackCommand::Drift { name, json, yaml } => {
            drift::run(cx, name.as_deref(), *json, *yaml).await
        }
        StackCommand::Export { name, output } => {
            let dir = output.as_deref().filter(|dir| dir.as_os_str() != "-");
            export::run(cx, name, dir).await
        }
        StackCommand::Ls { format: Some(format), .. } => {
            passthrough::list(cx, "ls", &[format!("--format={format}")], None).await
        }
        StackCommand::Ls { format: None, json } => list::stacks(cx, *json).await,
        StackCommand::Ps { name, docker, no_resolve, no_trunc, json } => {
            let mut options = docker.to_args();
            options.extend(no_resolve.then(|| "--no-resolve".into()));
            if options.is_empty() {
                return list::tasks(cx, name, *json).await;
            }
            options.extend(no_trunc.then(|| "--no-trunc".into()));
            passthrough::list(cx, "ps", &options, Some(name)).await
        }
        StackCommand::Services { name, docker, json } => match docker.to_args().as_slice() {
            [] => list::services(cx, name, *json).await,
            options => passthrough::list(cx, "services", options, Some(name)).await,
        },
        StackCommand::Rm { names, confirm, detach } => {
            deploy::remove(cx, names, *confirm, *detach).await
        }
        StackCommand::Stop { name, options } => stop::run(cx, name, Change::Stop, options).await,
        StackCommand::Start { name, no_pin, options } => {
            let change = if *no_pin { Change::StartUnpinned } else { Change::Start };
            stop::run(cx, name, change, options).await
        }
        StackCommand::Config(args) => config(args).await,
    }
}
