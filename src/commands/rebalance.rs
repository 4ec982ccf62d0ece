//! `skep rebalance`: spreads tasks evenly across the nodes.

use anyhow::{Result, anyhow};
use skep_action::plan::maintenance::{Maintenance, MaintenanceRequest};
use skep_cluster::Store;
use skep_engine::connect::ClusterSelection;
use skep_session::lifecycle::Request;
use skep_state::History;

use super::shared::{
    apply::{PlanApplier, maintenance::report_unfinished},
    error::{USAGE, WithExitCode},
};
use crate::cli::RebalanceArgs;

pub async fn run(choice: ClusterSelection, history: History, args: &RebalanceArgs) -> Result<u8> {
    let mut applier = PlanApplier::new(choice, "rebalance", history, &args.apply)?;
    Ok(applier.run(|loaded| request(args, &loaded.store)).await?.code())
}

fn request(args: &RebalanceArgs, store: &Store) -> Result<Request> {
    let mut services = Vec::new();
    for name in &args.services {
        let unknown = || anyhow!("No such service: {name}.{}", store.full_name_hint(name));
        services.push(store.resolve_service(name).ok_or_else(unknown).exit_code(USAGE)?.id.clone());
    }
    report_unfinished(&Maintenance::Rebalance, store);

    Ok(Request::Maintenance(if args.undo {
        MaintenanceRequest::Undo(Maintenance::Rebalance)
    } else {
        MaintenanceRequest::Rebalance(services)
    }))
}
