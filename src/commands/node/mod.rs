//! `skep node drain` and `skep node activate`.

mod logs;

use anyhow::Result;
use skep_action::{
    execute::read,
    plan::{
        Change, NodeChange, Step,
        maintenance::{Maintenance, MaintenancePlan, MaintenanceRequest},
    },
};
use skep_base::text::pluralize;
use skep_cluster::{Availability, NodeId, Store, grant::ClusterNo};
use skep_session::{Needs, direct::DirectSession, lifecycle::Request};

use self::logs::NodeLogsArgs;
use crate::{
    CommandContext,
    shared::{
        apply::{ApplyOutcome, PlanApplier, report_unfinished},
        args::{ApplyArgs, ReleaseArgs},
        error::lookup_error,
        output::print_notices,
    },
};

/// The subcommands of `skep node`.
#[derive(Debug, clap::Subcommand)]
pub enum NodeCommand {
    /// Move all tasks off a node and wait until they have left
    Drain {
        /// Hostname or ID of the node
        #[arg(value_name = "NAME")]
        name: String,
        /// Start replacements before stopping tasks, or finish an interrupted graceful drain
        #[arg(long)]
        graceful: bool,
        /// How the plan is applied.
        #[command(flatten)]
        apply: ApplyArgs,
        /// How tasks are replaced, and how the result is printed.
        #[command(flatten)]
        release: ReleaseArgs,
    },
    /// Let a node accept tasks again and wait until it is ready, or undo an interrupted drain
    Activate {
        /// Hostname or ID of the node
        #[arg(value_name = "NAME")]
        name: String,
        /// Exit after the write instead of waiting until the node is ready
        #[arg(long, short)]
        detach: bool,
        /// How the plan is applied.
        #[command(flatten)]
        apply: ApplyArgs,
    },
    /// Print the engine's or the kernel's log from a node's systemd journal
    Logs(NodeLogsArgs),
}

pub async fn run(cx: &CommandContext<'_>, command: &NodeCommand) -> Result<u8> {
    match command {
        NodeCommand::Logs(args) => logs::run(cx, args).await,
        NodeCommand::Drain { name, graceful, apply, release } => {
            let mut applier = PlanApplier::open(cx, apply.parse()?, Needs::everything()).await?;
            applier.set_format(*release);
            let outcome = drain(&mut applier, name, *graceful).await?;
            applier.print_result(outcome.code())
        }
        NodeCommand::Activate { name, detach, apply } => {
            let mut options = apply.parse()?;
            options.wait.detach = *detach;
            let mut applier = PlanApplier::open(cx, options, Needs::specs()).await?;
            Ok(activate(&mut applier, name).await?.code())
        }
    }
}

/// Resolves a hostname or an ID. A removed node is found if its drain is unfinished.
fn find_node(store: &Store, name: &str) -> Result<NodeId> {
    let id = NodeId::from(name);
    if is_unfinished(&id, store) {
        return Ok(id);
    }
    Ok(store.find_node(name).map_err(lookup_error)?.id.clone())
}

fn is_unfinished(node: &NodeId, store: &Store) -> bool {
    Maintenance::unfinished(store).contains(&Maintenance::Drain(node.clone()))
}

fn availability(to: Availability) -> Change {
    Change::Node(NodeChange::Availability(to))
}

async fn drain(applier: &mut PlanApplier<'_>, name: &str, graceful: bool) -> Result<ApplyOutcome> {
    let node = find_node(applier.session.store(), name)?;
    if !graceful {
        return applier
            .apply_change(|_| Ok(vec![node.into()]), availability(Availability::Drain))
            .await;
    }

    report_unfinished(&Maintenance::Drain(node.clone()), applier.session.store());
    applier.run(|_| Ok(Request::Maintenance(MaintenanceRequest::Drain(node)))).await
}

/// Undoes an unfinished drain of the node, and then activates the node. Also waits for a node that
/// was already active, so that a script can run the command again.
async fn activate(applier: &mut PlanApplier<'_>, name: &str) -> Result<ApplyOutcome> {
    let node = find_node(applier.session.store(), name)?;
    if is_unfinished(&node, applier.session.store()) {
        let undo = MaintenanceRequest::Undo(Maintenance::Drain(node.clone()));
        let outcome = applier.run(|_| Ok(Request::Maintenance(undo))).await?;
        if outcome != ApplyOutcome::Converged || applier.session.store().node(&node).is_none() {
            return Ok(outcome);
        }
    }

    let change = availability(Availability::Active);
    let outcome = applier.apply_change(|_| Ok(vec![node.clone().into()]), change.clone()).await?;
    if outcome == ApplyOutcome::NoChanges && !applier.is_dry_run() && !applier.wait.detach {
        let document = read(&applier.session.manager(), &node.into()).await?;
        return applier.await_unwritten(&Step { change, ..Step::unchanged(&document) }).await;
    }
    if matches!(outcome, ApplyOutcome::Converged | ApplyOutcome::Detached) {
        applier.signals.or_exit(suggest_rebalance(&mut applier.session)).await?;
    }
    Ok(outcome)
}

async fn suggest_rebalance(session: &mut DirectSession) {
    if session.load(&Needs::everything()).await.is_ok()
        && let Ok(plan) = MaintenancePlan::rebalance(ClusterNo(0), &[], session.store())
        && plan.moved_tasks() > 0
    {
        let tasks = pluralize(plan.moved_tasks(), "task", "tasks");
        print_notices(&[format!(
            "Tasks don't return by themselves. 'skep rebalance' moves {tasks}."
        )]);
    }
}
