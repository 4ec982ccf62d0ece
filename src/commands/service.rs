//! `skep service stop` and `skep service start`.

use anyhow::{Context, Result};

use super::apply::PlanApplier;
use crate::{
    action::plan::{Change, Target},
    cli::ServiceCommand,
    cluster::Store,
    connect::ClusterSelection,
    state::History,
};

/// Stops or starts the named services, and returns the exit code.
pub(super) async fn run(
    choice: ClusterSelection,
    history: History,
    command: &ServiceCommand,
) -> Result<u8> {
    let (change, names, options) = match command {
        ServiceCommand::Move(_) => anyhow::bail!("a move is not a change of the spec"),
        ServiceCommand::Stop { names, options } => (Change::Stop, names, options),
        ServiceCommand::Start { names, no_pin: false, options } => (Change::Start, names, options),
        ServiceCommand::Start { names, options, .. } => (Change::StartUnpinned, names, options),
    };
    let mut applier = PlanApplier::new(choice, "service", history, options)?;
    Ok(applier.apply_change(|store| find_services(names, store), &change).await?.code())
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
