//! `skep stack`: lists, plans, deploys and removes stacks.

mod confirm;
mod deploy;
mod drift;
mod json;
mod list;
mod passthrough;
mod removal;
mod rollback;
mod stop;
mod text;

use std::time::Duration;

pub use self::{
    drift::{drift_json, drift_text},
    json::stack_plan_json,
    text::stack_plan_text,
};
pub(super) use self::{passthrough::config, text::titled_plan_text};
use anyhow::{Error, Result};

use super::{
    error::FAILED,
    output::{print, print_notices, print_wrapped},
    read_swarms::{LoadedCluster, load_cluster, single_cluster},
    table::json_text,
};
use crate::{
    action::plan::{Change, NodeImages, Rotation, StackPlan},
    cli::{StackCommand, StackFiles},
    cluster::Delta,
    connect::{ClusterSelection, ClusterTarget},
    engine::Engine,
    grant::ClusterNo,
    recorder::DeployOptions,
    session::{StackRequest, with_sent_credentials},
    state::{History, SpecHistory},
    ui::ExitSignals,
};

/// The exit code for "there are changes", as in `terraform plan -detailed-exitcode`.
pub(super) const EXIT_CHANGES: u8 = 2;

/// Runs a subcommand and returns its exit code. With `--canary`, each new task is monitored for
/// `canary_duration`.
pub(super) async fn run(
    choice: ClusterSelection,
    command: &StackCommand,
    history: History,
    canary_duration: Duration,
) -> Result<u8> {
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "stack")?;
    match command {
        StackCommand::Plan { files, json } => {
            let mut signals = ExitSignals::new()?;
            let plan_future = async {
                let request = request(files).await?;
                plan(&cluster, &request, files.canary.then_some(canary_duration), &history.versions)
                    .await
            };
            let plan = tokio::select! {
                biased;
                code = signals.next() => return Ok(code),
                plan = plan_future => plan?,
            };
            if *json {
                print(&json_text(&stack_plan_json(&plan)))?;
            } else {
                print_wrapped(&stack_plan_text(&plan))?;
            }
            Ok(match plan.has_changes() {
                _ if !plan.blockers.is_empty() => FAILED,
                true => EXIT_CHANGES,
                false => 0,
            })
        }
        StackCommand::Deploy { files, options } => {
            deploy::run(cluster, files, options, files.canary.then_some(canary_duration), history)
                .await
        }
        StackCommand::Drift { name, json } => {
            drift::run(&cluster, name.as_deref(), *json, &history.versions).await
        }
        StackCommand::Ls { format: Some(format), .. } => {
            passthrough::list(&cluster, "ls", &[format!("--format={format}")], None).await
        }
        StackCommand::Ls { format: None, json } => list::stacks(&cluster, *json).await,
        StackCommand::Ps { name, docker, no_resolve, no_trunc, json } => {
            let mut options = docker.to_args();
            options.extend(no_resolve.then(|| "--no-resolve".into()));
            if options.is_empty() {
                return list::tasks(&cluster, name, *json).await;
            }
            options.extend(no_trunc.then(|| "--no-trunc".into()));
            passthrough::list(&cluster, "ps", &options, Some(name)).await
        }
        StackCommand::Services { name, docker, json } => match docker.to_args().as_slice() {
            [] => list::services(&cluster, name, *json).await,
            options => passthrough::list(&cluster, "services", options, Some(name)).await,
        },
        StackCommand::Rm { names, yes, detach } => {
            let flags = confirm::DeployFlags { yes: *yes, ..confirm::DeployFlags::default() };
            deploy::remove(cluster, names, flags, *detach, history).await
        }
        StackCommand::Stop { name, options } => {
            stop::run(cluster, history, name, Change::Stop, options).await
        }
        StackCommand::Start { name, options } => {
            stop::run(cluster, history, name, Change::Start, options).await
        }
        StackCommand::Config { files, skip_interpolation, .. } => {
            config(files, *skip_interpolation).await
        }
    }
}

/// Records and plans a deploy.
async fn plan(
    cluster: &ClusterTarget,
    request: &StackRequest,
    canary_duration: Option<Duration>,
    versions: &SpecHistory,
) -> Result<StackPlan> {
    let record_and_list_images =
        async |engine: &Engine| tokio::join!(request.record(engine), engine.images());
    let (LoadedCluster { probe, mut store, at: now, .. }, (recording, images)) =
        load_cluster(cluster, record_and_list_images).await.map_err(Error::msg)?;
    let (recording, swarm) = (recording?, store.info().id.to_string());
    let mut recording = with_sent_credentials(recording, versions.clone(), swarm).await?;
    if versions.is_enabled() {
        let (drifts, read_errors) = {
            let stack = store.relations().stack(request.stack());
            drift::drifts(&store, stack.into_iter(), versions, now)
        };
        print_notices(&read_errors);
        store.apply(Delta::Drifts(drifts), now);
    }
    recording.images.extend(images.ok().map(|images| NodeImages {
        node: (&*probe.info.manager_id).into(),
        references: images.into_iter().flat_map(|image| image.references).collect(),
    }));
    recording.watch = canary_duration;
    Ok(StackPlan::new(ClusterNo(0), &recording, &store))
}

/// Plans a request that involves no Compose files, such as a removal.
pub(super) async fn plan_without_files(
    cluster: &ClusterTarget,
    request: &StackRequest,
) -> Result<StackPlan> {
    let record = async |engine: &Engine| request.record(engine).await;
    let (loaded, recording) = load_cluster(cluster, record).await.map_err(Error::msg)?;
    Ok(StackPlan::new(ClusterNo(0), &recording?, &loaded.store))
}

/// Converts the command line into a request, reading any pipes that it names.
async fn request(files: &StackFiles) -> Result<StackRequest> {
    let mut deploy = DeployOptions {
        stack: files.name.clone(),
        files: files.files.clone(),
        env_files: files.env_files.clone(),
        prune: files.prune,
        registry_auth: files.with_registry_auth,
        resolve_image: files.resolve_image.clone(),
        ..DeployOptions::default()
    };
    deploy.buffer_pipes().await?;
    let rotation = Rotation { configs: files.rotate, secrets: files.rotate_secret.clone() };
    Ok(StackRequest::Deploy(Box::new(deploy), rotation))
}
