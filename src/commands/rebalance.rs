//! `skep rebalance`: spreads tasks evenly across the nodes.

use anyhow::{Context, Result, anyhow};
use skep_action::plan::maintenance::{Maintenance, MaintenancePlan};
use skep_cluster::grant::ClusterNo;
use skep_engine::connect::ClusterSelection;
use skep_state::History;

use super::shared::{
    apply::{NOT_APPLIED, PlanApplier, load, maintenance::report_unfinished},
    error::{USAGE, WithExitCode},
};
use crate::cli::RebalanceArgs;

pub async fn run(choice: ClusterSelection, history: History, args: &RebalanceArgs) -> Result<u8> {
    let mut applier = PlanApplier::new(choice, "rebalance", history, &args.apply)?;
    let mut loaded = applier.signals.or_exit(load(&applier.cluster)).await??;
    let store = &loaded.store;
    let mut services = Vec::new();
    for name in &args.services {
        let unknown = || anyhow!("No such service: {name}.{}", store.full_name_hint(name));
        services.push(store.resolve_service(name).ok_or_else(unknown).exit_code(USAGE)?.id.clone());
    }
    report_unfinished(&Maintenance::Rebalance, store);
    let plan = if args.undo {
        MaintenancePlan::undo(ClusterNo(0), Maintenance::Rebalance, store)
    } else {
        MaintenancePlan::rebalance(ClusterNo(0), &services, store)
    };
    Ok(applier.apply_maintenance(plan.context(NOT_APPLIED)?, &mut loaded).await?.code())
}
