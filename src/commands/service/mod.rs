//! `skep service`: lists and changes services.

pub(super) mod list;
mod rollout;

use std::time::Duration;

use anyhow::{Result, anyhow};
use skep_action::plan::{Change, Target, task::TaskRequest};
use skep_cluster::{Service, Store};
use skep_engine::connect::{ClusterSelection, CredentialStore};
use skep_state::History;
use skep_triage::Thresholds;

use super::volume;
use crate::{
    cli::ServiceCommand,
    logs,
    shared::{apply::PlanApplier, job as task, output::print_notices, read_swarms::single_cluster},
};

/// The length of the IDs that listings print. A shorter prefix could be a mistyped name.
const MIN_ID_PREFIX_LEN: usize = 12;

/// Runs a subcommand and returns the exit code. A canary monitors each task for `canary_watch`.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    command: &ServiceCommand,
    credentials: CredentialStore,
    canary_watch: Duration,
    thresholds: &Thresholds,
) -> Result<u8> {
    let cluster = |choice: ClusterSelection| {
        print_notices(&choice.notices);
        single_cluster(choice.clusters, "service")
    };
    let (change, names, options) = match command {
        ServiceCommand::Move(args) => {
            let request = TaskRequest::Transfer(volume::move_request(args));
            return task::run(choice, history, credentials, request, args.confirm).await;
        }
        ServiceCommand::Ls(args) => return list::services(&cluster(choice)?, args).await,
        ServiceCommand::Ps { names, list } => {
            return list::tasks(&cluster(choice)?, names, list).await;
        }
        ServiceCommand::Inspect { names, json, format, reveal } => {
            let json = *json || format.is_some();
            return list::inspect(&cluster(choice)?, names, json, *reveal).await;
        }
        ServiceCommand::Logs(args) => return logs::run(choice, args).await,
        ServiceCommand::Scale { counts, rollout } => {
            return rollout::scale(cluster(choice)?, history, counts, rollout).await;
        }
        ServiceCommand::Update(args) => {
            return rollout::update(
                cluster(choice)?,
                history,
                args,
                credentials,
                canary_watch,
                thresholds,
            )
            .await;
        }
        ServiceCommand::Rollback { name, rollout } => {
            return rollout::rollback(cluster(choice)?, history, name, rollout).await;
        }
        ServiceCommand::Rm { names, options } => (Change::Remove, names, options),
        ServiceCommand::Stop { names, options } => (Change::Stop, names, options),
        ServiceCommand::Start { names, no_pin: false, options } => (Change::Start, names, options),
        ServiceCommand::Start { names, options, .. } => (Change::StartUnpinned, names, options),
    };
    let mut applier = PlanApplier::for_cluster(cluster(choice)?, history, options)?;
    Ok(applier.apply_change(|store| find_services(names, store), change).await?.code())
}

/// Looks up a service by name, by ID or by short ID.
fn find_service<'s>(name: &str, store: &'s Store) -> Result<&'s Service> {
    let by_prefix = || store.resolve_service(name).filter(|_| name.len() >= MIN_ID_PREFIX_LEN);
    let service = store.service_by_name(name).or_else(|| store.service(&name.into()));
    service.or_else(by_prefix).ok_or_else(|| match store.unavailable().essential_summary() {
        Some(missing) => anyhow!("can't look up {name}: {missing}"),
        None => anyhow!("no such service: {name}.{}", store.full_name_hint(name)),
    })
}

/// Looks up services. A service that is named twice is returned once.
fn find_services(names: &[String], store: &Store) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    for name in names {
        let target = Target::from(find_service(name, store)?.id.clone());
        if !targets.contains(&target) {
            targets.push(target);
        }
    }
    Ok(targets)
}
