//! `skep stack stop` and `skep stack start`.

use anyhow::{Context, Result};
use skep_action::plan::{Change, Target};
use skep_cluster::Store;
use skep_engine::connect::ClusterTarget;
use skep_state::History;

use crate::{cli::ApplyArgs, shared::apply::PlanApplier};

/// Applies `change` to every service of the named stack, and returns the exit code.
pub(super) async fn run(
    cluster: ClusterTarget,
    history: History,
    name: &str,
    change: Change,
    options: &ApplyArgs,
) -> Result<u8> {
    let find_targets = |store: &Store| -> Result<Vec<Target>> {
        // The empty name stands for the services that belong to no stack.
        let stack = store.relations().stack(name).filter(|_| !name.is_empty());
        let stack = stack.with_context(|| format!("no such stack: {name}"))?;
        Ok(stack.services.iter().cloned().map(Target::from).collect())
    };
    let mut applier = PlanApplier::for_cluster(cluster, history, options)?;
    Ok(applier.apply_change(find_targets, &change).await?.code())
}
