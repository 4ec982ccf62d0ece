//! `skep node drain` and `skep node activate`.

pub(super) mod logs;

use anyhow::{Context, Result};
use skep_action::{
    execute::read,
    plan::{
        Change, NodeChange, Step, Target,
        maintenance::{Maintenance, MaintenancePlan, MaintenanceRequest},
    },
};
use skep_base::text::pluralize;
use skep_cluster::{Availability, NodeId, Store, grant::ClusterNo};
use skep_engine::connect::ClusterSelection;
use skep_session::lifecycle::Request;
use skep_state::History;

use super::shared::apply::maintenance::report_unfinished;
use crate::{
    cli::AvailabilityCommand,
    shared::{
        apply::{ApplyOutcome, PlanApplier, load},
        error::{USAGE, WithExitCode},
        node_names::select_nodes,
        output::print_notices,
        read_swarms::LoadedCluster,
    },
};

/// Drains or activates a node, and returns the exit code.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    command: &AvailabilityCommand,
) -> Result<u8> {
    let (AvailabilityCommand::Drain { name, apply, .. }
    | AvailabilityCommand::Activate { name, apply, .. }) = command;
    let mut applier = PlanApplier::new(choice, "node", history, apply)?;
    let outcome = match command {
        AvailabilityCommand::Drain { graceful: true, .. } => {
            drain_gracefully(&mut applier, name).await?
        }
        AvailabilityCommand::Drain { .. } => drain(&mut applier, name).await?,
        AvailabilityCommand::Activate { detach, .. } => {
            activate(&mut applier, name, !detach && !apply.confirm.dry_run).await?
        }
    };
    Ok(outcome.code())
}

/// Resolves a hostname or an ID. A removed node is found if its drain is unfinished.
fn find_node(store: &Store, name: &str) -> Result<NodeId> {
    let id = NodeId::from(name);
    if is_unfinished(&id, store) {
        return Ok(id);
    }
    let nodes = select_nodes(store, &[name.to_owned()]).exit_code(USAGE)?;
    nodes.into_iter().next().with_context(|| format!("No such node: {name}"))
}

fn is_unfinished(node: &NodeId, store: &Store) -> bool {
    Maintenance::unfinished(store).contains(&Maintenance::Drain(node.clone()))
}

fn availability(to: Availability) -> Change {
    Change::Node(NodeChange::Availability(to))
}

async fn drain(applier: &mut PlanApplier, name: &str) -> Result<ApplyOutcome> {
    let find = |store: &Store| Ok(vec![Target::from(find_node(store, name)?)]);
    let outcome = applier.apply_change(find, availability(Availability::Drain)).await?;
    match applier.runner.tracker.steps().first().cloned() {
        Some(step) if outcome == ApplyOutcome::Converged => {
            applier.follow_node(&step, step.version + 1, "all tasks have left").await
        }
        _ => Ok(outcome),
    }
}

async fn drain_gracefully(applier: &mut PlanApplier, name: &str) -> Result<ApplyOutcome> {
    let request = |loaded: &LoadedCluster| {
        let node = find_node(&loaded.store, name)?;
        report_unfinished(&Maintenance::Drain(node.clone()), &loaded.store);
        Ok(Request::Maintenance(MaintenanceRequest::Drain(node)))
    };
    applier.run(request).await
}

/// Undoes an unfinished drain of the node, and then activates the node. If `waits` is set, also
/// waits for a node that was already active, so that a script can run the command again.
async fn activate(applier: &mut PlanApplier, name: &str, waits: bool) -> Result<ApplyOutcome> {
    let mut loaded = applier.signals.or_exit(load(&applier.cluster)).await??;
    let node = find_node(&loaded.store, name)?;
    if is_unfinished(&node, &loaded.store) {
        let undo = MaintenanceRequest::Undo(Maintenance::Drain(node.clone()));
        let outcome = applier.run(|_| Ok(Request::Maintenance(undo))).await?;
        if outcome != ApplyOutcome::Converged || loaded.store.node(&node).is_none() {
            return Ok(outcome);
        }
    }
    let change = availability(Availability::Active);
    let outcome = applier.apply_change(|_| Ok(vec![node.clone().into()]), change.clone()).await?;
    if waits && matches!(outcome, ApplyOutcome::Converged | ApplyOutcome::NoChanges) {
        loaded.engine.restart_overall_timeout();
        let document = read(&loaded.engine, &node.into()).await?;
        let step = Step { change, ..Step::unchanged(&document) };
        applier.follow_node(&step, document.version, "ready").await?;
    }
    if outcome == ApplyOutcome::Converged
        && let Ok(loaded) = load(&applier.cluster).await
        && let Ok(plan) = MaintenancePlan::rebalance(ClusterNo(0), &[], &loaded.store)
        && plan.moved_tasks() > 0
    {
        let tasks = pluralize(plan.moved_tasks(), "task", "tasks");
        print_notices(&[format!(
            "Tasks don't return by themselves. 'skep rebalance' moves {tasks}."
        )]);
    }
    Ok(outcome)
}
