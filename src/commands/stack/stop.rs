//! `skep stack stop` and `skep stack start`.

use anyhow::{Result, ensure};
use skep_action::plan::Change;
use skep_engine::connect::ClusterTarget;
use skep_session::lifecycle::{ChangeRequest, Scope};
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
    // The empty name stands for the services that belong to no stack.
    ensure!(!name.is_empty(), "no such stack: {name}");

    let mut applier = PlanApplier::for_cluster(cluster, history, options)?;
    let request = ChangeRequest::new(Scope::Stacks(vec![name.to_owned()]), change);
    Ok(applier.run(|_| Ok(request.into())).await?.code())
}
