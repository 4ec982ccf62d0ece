//! `skep rebalance`: spreads tasks evenly across the nodes.

use anyhow::Result;
use skep_action::plan::maintenance::{Maintenance, MaintenanceRequest};
use skep_cluster::Store;
use skep_session::{Needs, lifecycle::Request};

use crate::{
    CommandContext,
    shared::{
        apply::{PlanApplier, report_unfinished},
        args::{ApplyArgs, ReleaseArgs},
        error::lookup_error,
    },
};

/// The options of `skep rebalance`.
#[derive(Debug, clap::Args)]
pub struct RebalanceArgs {
    /// Services to rebalance [default: all]
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Undo an interrupted rebalance instead of finishing it
    #[arg(long, conflicts_with = "services")]
    pub undo: bool,
    /// How the plan is applied.
    #[command(flatten)]
    pub apply: ApplyArgs,
    /// How tasks are replaced, and how the result is printed.
    #[command(flatten)]
    pub release: ReleaseArgs,
}

pub async fn run(cx: &CommandContext<'_>, args: &RebalanceArgs) -> Result<u8> {
    let mut applier = PlanApplier::open(cx, args.apply.parse()?, Needs::everything()).await?;
    applier.set_format(args.release);
    let outcome = applier.run(|store| request(args, store)).await?;
    applier.print_result(outcome.code())
}

fn request(args: &RebalanceArgs, store: &Store) -> Result<Request> {
    let mut services = Vec::new();
    for name in &args.services {
        services.push(store.find_service(name).map_err(lookup_error)?.id.clone());
    }
    report_unfinished(&Maintenance::Rebalance, store);

    Ok(Request::Maintenance(if args.undo {
        MaintenanceRequest::Undo(Maintenance::Rebalance)
    } else {
        MaintenanceRequest::Rebalance(services)
    }))
}
