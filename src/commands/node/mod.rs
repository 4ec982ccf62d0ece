//! `skep node drain` and `skep node activate`.

pub(super) mod logs;

use anyhow::{Context, Result, bail};
use skep_action::{
    execute::read,
    plan::{
        Change, NodeChange, Plan, Step,
        maintenance::{Maintenance, MaintenanceError, MaintenancePlan},
    },
};
use skep_base::text::pluralize;
use skep_cluster::{Availability, NodeId, Store, grant::ClusterNo};
use skep_engine::connect::ClusterSelection;
use skep_state::History;

use super::shared::apply::maintenance::report_unfinished;
use crate::{
    cli::AvailabilityCommand,
    shared::{
        apply::{
            ApplyOutcome, NOT_APPLIED, PlanApplier, load, look_up, read_documents, recovery_hint,
        },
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
    let mut loaded = applier.signals.or_exit(load(&applier.cluster)).await??;
    let node = find_node(&loaded.store, name)?;
    let outcome = match command {
        AvailabilityCommand::Drain { graceful: true, .. } => {
            drain_gracefully(&mut applier, &mut loaded, node).await?
        }
        AvailabilityCommand::Drain { .. } => drain(&mut applier, &mut loaded, node).await?,
        AvailabilityCommand::Activate { detach, .. } => {
            activate(&mut applier, &mut loaded, node, !detach && !apply.confirm.dry_run).await?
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

async fn drain(
    applier: &mut PlanApplier,
    loaded: &mut LoadedCluster,
    node: NodeId,
) -> Result<ApplyOutcome> {
    let store = &loaded.store;
    if is_unfinished(&node, store) {
        let hint = recovery_hint(&Maintenance::Drain(node), store);
        bail!("{NOT_APPLIED}: a graceful drain of this node is unfinished. {hint}");
    }
    let documents = read_documents(&loaded.engine, &[node.into()]).await?;
    let make_plan = |store: &Store| {
        Plan::new(ClusterNo(0), &documents, &availability(Availability::Drain), store)
    };
    let query = make_plan(store).query;
    applier.signals.or_exit(look_up(&applier.cluster, loaded, &query)).await?;
    let plan = make_plan(&loaded.store);
    let step = plan.steps.first().cloned();
    match (applier.apply(plan, &loaded.store).await?, step) {
        (ApplyOutcome::Converged, Some(step)) => {
            applier.follow_node(&step, step.version + 1, "all tasks have left").await
        }
        (outcome, _) => Ok(outcome),
    }
}

async fn drain_gracefully(
    applier: &mut PlanApplier,
    loaded: &mut LoadedCluster,
    node: NodeId,
) -> Result<ApplyOutcome> {
    let store = &loaded.store;
    let plan = match MaintenancePlan::drain(ClusterNo(0), &node, store) {
        Err(reason @ MaintenanceError::AlreadyDrained(_)) => {
            print_notices(&[reason.to_string()]);
            return Ok(ApplyOutcome::NoChanges);
        }
        plan => plan.context(NOT_APPLIED)?,
    };
    report_unfinished(&plan.goal.operation, store);
    applier.apply_maintenance(plan, loaded).await
}

/// Undoes an unfinished drain of the node, and then activates the node. If `waits` is set, also
/// waits for a node that was already active, so that a script can run the command again.
async fn activate(
    applier: &mut PlanApplier,
    loaded: &mut LoadedCluster,
    node: NodeId,
    waits: bool,
) -> Result<ApplyOutcome> {
    let store = &loaded.store;
    if is_unfinished(&node, store) {
        let operation = Maintenance::Drain(node.clone());
        let plan = MaintenancePlan::undo(ClusterNo(0), operation, store).context(NOT_APPLIED)?;
        let outcome = applier.apply_maintenance(plan, loaded).await?;
        if outcome != ApplyOutcome::Converged || loaded.store.node(&node).is_none() {
            return Ok(outcome);
        }
    }
    let change = availability(Availability::Active);
    let outcome = applier.apply_change(|_| Ok(vec![node.clone().into()]), &change).await?;
    if waits && matches!(outcome, ApplyOutcome::Converged | ApplyOutcome::NoChanges) {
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
