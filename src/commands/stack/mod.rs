//! `skep stack`: lists, plans, deploys and removes stacks.

mod deploy;
mod drift;
mod followed;
mod json;
mod list;
mod passthrough;
mod progress;
mod removed;
mod text;
mod undo;

use std::time::Duration;

pub(super) use self::passthrough::config;
pub use self::{
    drift::{drift_json, drift_text},
    json::stack_plan_json,
    text::stack_plan_text,
};
use super::{
    fault::{FAILED, Fault, fault},
    output::{complain, print, print_sentences},
    read_swarms::{Loaded, first_loaded, only_cluster},
    table::json_text,
};
use crate::{
    action::plan::{NodeImages, Rotation, StackPlan},
    cli::{StackFiles, StackSub},
    cluster::Delta,
    connect::{Choice, Wanted},
    engine::Engine,
    grant::ClusterNo,
    keep::{History, Versions},
    recorder::Deploy,
    session::{StackRequest, with_sent_credentials},
    ui::Ends,
};

/// The exit code for "there are changes", as in `terraform plan -detailed-exitcode`.
pub(super) const CHANGES: u8 = 2;

/// Runs a subcommand and returns its exit code. With `--canary`, each new task is monitored for
/// `canary_watch`.
pub(super) async fn run(
    choice: Choice,
    command: &StackSub,
    history: History,
    canary_watch: Duration,
) -> Result<u8, Fault> {
    complain(&choice.notices);
    let cluster = only_cluster(choice.clusters, "stack")?;
    match command {
        StackSub::Plan { files, json } => {
            let mut ends = Ends::new().map_err(|error| fault(FAILED)(error.to_string()))?;
            let planned = async {
                let request = request(files).await?;
                plan(&cluster, &request, files.canary.then_some(canary_watch), &history.versions)
                    .await
            };
            let plan = tokio::select! {
                biased;
                code = ends.next() => return Ok(code),
                plan = planned => plan?,
            };
            if *json {
                print(&json_text(&stack_plan_json(&plan)))?;
            } else {
                print_sentences(&stack_plan_text(&plan))?;
            }
            Ok(match plan.has_changes() {
                _ if !plan.impossible.is_empty() => FAILED,
                true => CHANGES,
                false => 0,
            })
        }
        StackSub::Deploy { files, options } => {
            deploy::run(cluster, files, options, files.canary.then_some(canary_watch), history)
                .await
        }
        StackSub::Drift { name, json } => {
            drift::run(&cluster, name.as_deref(), *json, &history.versions).await
        }
        StackSub::Ls { format: Some(format), .. } => {
            passthrough::list(&cluster, "ls", &[format!("--format={format}")], None).await
        }
        StackSub::Ls { format: None, json } => list::stacks(&cluster, *json).await,
        StackSub::Ps { name, docker, no_resolve, no_trunc, json } => {
            let mut options = docker.to_args();
            options.extend(no_resolve.then(|| "--no-resolve".into()));
            if options.is_empty() {
                return list::tasks(&cluster, name, *json).await;
            }
            options.extend(no_trunc.then(|| "--no-trunc".into()));
            passthrough::list(&cluster, "ps", &options, Some(name)).await
        }
        StackSub::Services { name, docker, json } => match docker.to_args().as_slice() {
            [] => list::services(&cluster, name, *json).await,
            options => passthrough::list(&cluster, "services", options, Some(name)).await,
        },
        StackSub::Rm { names, yes, detach } => {
            let answers = deploy::Answers { yes: *yes, ..deploy::Answers::default() };
            deploy::remove(cluster, names, answers, *detach, history).await
        }
        StackSub::Config { files, skip_interpolation, .. } => {
            config(files, *skip_interpolation).await
        }
    }
}

/// Records and plans a deploy. The Swarm's state is loaded while the recording runs.
async fn plan(
    cluster: &Wanted,
    request: &StackRequest,
    canary_watch: Option<Duration>,
    kept: &Versions,
) -> Result<StackPlan, Fault> {
    let beside = async |engine: &Engine| tokio::join!(request.record(engine), engine.images());
    let (Loaded { probe, mut store, at: now, .. }, (recording, images)) =
        first_loaded(cluster, beside).await.map_err(fault(FAILED))?;
    let (recording, swarm) = (recording.map_err(fault(FAILED))?, store.info().id.to_string());
    let mut recording =
        with_sent_credentials(recording, kept.clone(), swarm).await.map_err(fault(FAILED))?;
    if kept.is_on() {
        let (drifts, unread) = {
            let stack = store.relations().stack(request.stack());
            drift::drifts(&store, stack.into_iter(), kept, now)
        };
        complain(&unread);
        store.apply(Delta::Drifts(drifts), now);
    }
    recording.images.extend(images.ok().map(|images| NodeImages {
        node: (&*probe.info.manager_id).into(),
        marks: images.into_iter().flat_map(|image| image.marks).collect(),
    }));
    recording.watch = canary_watch;
    Ok(StackPlan::new(ClusterNo(0), &recording, &store))
}

/// Plans a request that involves no Compose files, such as a removal.
async fn plan_without_files(cluster: &Wanted, request: &StackRequest) -> Result<StackPlan, Fault> {
    let record = async |engine: &Engine| request.record(engine).await;
    let (loaded, recording) = first_loaded(cluster, record).await.map_err(fault(FAILED))?;
    Ok(StackPlan::new(ClusterNo(0), &recording.map_err(fault(FAILED))?, &loaded.store))
}

/// Converts the command line into a request, reading any pipes that it names.
async fn request(files: &StackFiles) -> Result<StackRequest, Fault> {
    let mut deploy = Deploy {
        stack: files.name.clone(),
        files: files.files.clone(),
        env_files: files.env_files.clone(),
        prune: files.prune,
        registry_auth: files.with_registry_auth,
        resolve_image: files.resolve_image.clone(),
        ..Deploy::default()
    };
    deploy.buffer_pipes().await.map_err(|error| fault(FAILED)(error.to_string()))?;
    let rotation = Rotation { configs: files.rotate, secrets: files.rotate_secret.clone() };
    Ok(StackRequest::Deploy(Box::new(deploy), rotation))
}
