//! `skep service`: lists and changes services.

pub(super) mod list;
mod rollout;
mod spec_flags;

use anyhow::Result;
use skep_action::plan::{Change, Target, task::TaskRequest, transfer::TransferRequest};
use skep_cluster::Store;
use skep_session::Needs;

use self::rollout::{RolloutArgs, UpdateArgs};
use crate::{
    CommandContext,
    logs::{self, LogsArgs},
    shared::{
        apply::PlanApplier,
        args::{ApplyArgs, ConfirmArgs, Format, ListArgs, filter_help},
        job,
    },
};

/// The subcommands of `skep service`.
#[derive(Debug, clap::Subcommand)]
pub enum ServiceCommand {
    /// List services
    #[command(visible_alias = "list", mut_arg("filter", filter_help("id, name, label or mode")))]
    Ls(ListArgs),
    /// List the tasks of services
    #[command(mut_arg("filter", filter_help("id, name, node or desired-state")))]
    Ps {
        /// Service names or IDs
        #[arg(value_name = "SERVICE", required = true)]
        names: Vec<String>,
        /// Which tasks are printed, and how.
        #[command(flatten)]
        list: ListArgs,
    },
    /// Print the engine's description of services as YAML
    Inspect {
        /// Service names or IDs
        #[arg(value_name = "SERVICE", required = true)]
        names: Vec<String>,
        /// Print a JSON array, as Docker does
        #[arg(long)]
        json: bool,
        /// With "json", the same as --json
        #[arg(long, short, value_parser = Format::parse_for_inspect)]
        format: Option<Format>,
        /// Don't mask values that look like passwords or tokens
        #[arg(long)]
        reveal: bool,
    },
    /// Print service logs, like 'skep logs'
    Logs(LogsArgs),
    /// Scale services and wait until they converge (exit 0 converged, 1 failed)
    Scale {
        /// A service and its replica count, such as web=5, web=+2 or web=-1
        #[arg(value_name = "SERVICE=REPLICAS", required = true)]
        counts: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        rollout: RolloutArgs,
    },
    /// Update a service and wait until it converges (exit 0 converged, 1 failed or rolled back)
    #[command(args_override_self = true)]
    Update(UpdateArgs),
    /// Restore a service's previous spec and wait until it converges (exit 0 converged, 1 failed)
    Rollback {
        /// Service name or ID
        #[arg(value_name = "SERVICE")]
        name: String,
        /// How the plan is applied.
        #[command(flatten)]
        rollout: RolloutArgs,
    },
    /// Remove services (volumes are kept)
    #[command(visible_alias = "remove")]
    Rm {
        /// Service names or IDs
        #[arg(value_name = "SERVICE", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Move a service to another node together with its local volumes
    Move(MoveArgs),
    /// Stop all tasks of services, and remember how to start them again
    Stop {
        /// Service names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
    /// Start stopped services
    Start {
        /// Service names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Start on any node, even if the service's local volume is on another one
        #[arg(long)]
        no_pin: bool,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
}

/// The options of `skep service move`.
#[derive(Debug, clap::Args)]
pub struct MoveArgs {
    /// Service name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Hostname or ID of the new node
    #[arg(long, value_name = "NODE", required_unless_present = "undo")]
    pub to: Option<String>,
    /// Node to copy from, if several may have the current data
    #[arg(long, value_name = "NODE", conflicts_with = "undo")]
    pub from: Option<String>,
    /// Return the service of an interrupted move to its old node
    #[arg(long, conflicts_with = "to")]
    pub undo: bool,
    /// Don't download the image to the node before the service stops
    #[arg(long)]
    pub no_pre_pull: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

pub async fn run(cx: &CommandContext<'_>, command: &ServiceCommand) -> Result<u8> {
    match command {
        ServiceCommand::Ls(args) => list::services(cx, args).await,
        ServiceCommand::Ps { names, list } => list::tasks(cx, names, list).await,
        ServiceCommand::Inspect { names, json, format, reveal } => {
            list::inspect(cx, names, *json || format.is_some(), *reveal).await
        }
        ServiceCommand::Logs(args) => logs::run(cx, args).await,
        ServiceCommand::Scale { counts, rollout } => rollout::scale(cx, counts, rollout).await,
        ServiceCommand::Update(args) => rollout::update(cx, args).await,
        ServiceCommand::Rollback { name, rollout } => rollout::rollback(cx, name, rollout).await,
        ServiceCommand::Move(args) => move_service(cx, args).await,
        ServiceCommand::Rm { names, options } => apply(cx, Change::Remove, names, options).await,
        ServiceCommand::Stop { names, options } => apply(cx, Change::Stop, names, options).await,
        ServiceCommand::Start { names, no_pin, options } => {
            let change = if *no_pin { Change::StartUnpinned } else { Change::Start };
            apply(cx, change, names, options).await
        }
    }
}

async fn apply(
    cx: &CommandContext<'_>,
    change: Change,
    names: &[String],
    options: &ApplyArgs,
) -> Result<u8> {
    let needs = Needs::specs_with_tasks_of(names);
    let mut applier = PlanApplier::open(cx, options.parse()?, needs).await?;
    Ok(applier.apply_change(|store| find_services(names, store), change).await?.code())
}

async fn move_service(cx: &CommandContext<'_>, args: &MoveArgs) -> Result<u8> {
    let service = args.name.clone();
    let request = match args.to.clone() {
        Some(to) => TransferRequest::Move { service, from: args.from.clone(), to },
        None => TransferRequest::UndoMove { service },
    };
    job::run(cx, TaskRequest::Transfer(request), args.confirm).await
}

/// Looks up services. A service that is named twice is returned once.
fn find_services(names: &[String], store: &Store) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    for name in names {
        let target = Target::from(store.find_service(name)?.id.clone());
        if !targets.contains(&target) {
            targets.push(target);
        }
    }
    Ok(targets)
}
