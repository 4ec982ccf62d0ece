//! `skep service stop|start` and `skep stack stop|start`.

use anyhow::{Context, Result};

use super::apply::PlanApplier;
use crate::{
    action::plan::{Change, Target},
    cli::{ApplyArgs, ServiceCommand},
    cluster::Store,
    connect::{ClusterSelection, ClusterTarget},
    state::History,
};

/// Stops or starts the named services, and returns the exit code.
pub(super) async fn services(
    choice: ClusterSelection,
    history: History,
    command: &ServiceCommand,
) -> Result<u8> {
    let (change, names, options) = match command {
        ServiceCommand::Stop { names, options } => (Change::Stop, names, options),
        ServiceCommand::Start { names, options } => (Change::Start, names, options),
    };
    let mut applier = PlanApplier::new(choice, "service", history, options)?;
    Ok(applier.apply_change(|store| find_services(names, store), &change).await?.code())
}

/// Applies `change` to every service of the named stack, and returns the exit code.
pub(super) async fn stack(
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

/// Looks up services by name or by full ID. A service that is named twice is returned once.
fn find_services(names: &[String], store: &Store) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    for name in names {
        let service = store.service_by_name(name).or_else(|| store.service(&name.as_str().into()));
        let service = service.with_context(|| format!("no such service: {name}"))?;
        let target = Target::from(service.id.clone());
        if !targets.contains(&target) {
            targets.push(target);
        }
    }
    Ok(targets)
}
