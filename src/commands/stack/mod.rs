//! `skep stack`: lists, plans of deploys, deploys and removals.

mod deploy;
mod drift;
mod followed;
mod json;
mod list;
mod progress;
mod removed;
mod text;
mod undo;

use bytes::Bytes;
use tokio::io::AsyncReadExt;

pub use self::{
    drift::{drift_json, drift_text},
    json::stack_plan_json,
    text::stack_plan_text,
};
use super::{
    fault::{FAILED, Fault, USAGE, fault},
    output::{complain, print, print_sentences},
    read_swarms::{Loaded, first_loaded, only_cluster},
    table::json_text,
};
use crate::{
    action::plan::{KnownObjects, NodeImages, Recording, StackObject, StackPlan},
    cli::{StackFiles, StackSub},
    cluster::{Delta, STACK_LABEL},
    connect::{Choice, Wanted},
    engine::{Engine, EngineError},
    grant::ClusterNo,
    keep::{History, Versions},
    recorder::{Deploy, record},
    text::parse_ago,
    ui::Ends,
};

/// There is something to change, as `terraform plan -detailed-exitcode` says it.
pub(super) const CHANGES: u8 = 2;
/// The largest compose file that is read from standard input.
const LARGEST: u64 = 16 << 20;

/// Runs it; the exit code.
pub(super) async fn run(choice: Choice, command: &StackSub, history: History) -> Result<u8, Fault> {
    complain(&choice.notices);
    let cluster = only_cluster(choice.clusters, "stack")?;
    match command {
        StackSub::Plan { files, json } => {
            let mut ends = Ends::new().map_err(|error| fault(FAILED)(error.to_string()))?;
            let planned = async {
                let deploy = request(files).await?;
                plan(&cluster, &deploy, files, &history.versions).await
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
        StackSub::Deploy { files, yes, go_back, check_secrets, timeout } => {
            let timeout = parse_ago(timeout).ok_or_else(|| {
                fault(USAGE)(format!("--timeout {timeout}: write 90s, 15m or 2h"))
            })?;
            let answers =
                deploy::Answers { yes: *yes, go_back: *go_back, check_secrets: *check_secrets };
            deploy::run(cluster, files, answers, timeout, history).await
        }
        StackSub::Drift { name, json } => {
            drift::run(&cluster, name.as_deref(), *json, &history.versions).await
        }
        StackSub::Ls { json } => list::stacks(&cluster, *json).await,
        StackSub::Ps { name, json } => list::tasks(&cluster, name, *json).await,
        StackSub::Rm { name, yes } => deploy::remove(cluster, name, *yes, history).await,
    }
}

/// Records the deploy, and plans it. The Swarm is read meanwhile.
async fn plan(
    cluster: &Wanted,
    deploy: &Deploy,
    files: &StackFiles,
    kept: &Versions,
) -> Result<StackPlan, Fault> {
    let beside = async |engine: &Engine| tokio::join!(record(engine, deploy), engine.images());
    let (Loaded { probe, mut store, at: now, .. }, (recording, images)) =
        first_loaded(cluster, beside).await.map_err(fault(FAILED))?;
    let mut recording = recording.map_err(|e| fault(FAILED)(e.to_string()))?;
    if kept.is_on() {
        let (drifts, unread) = {
            let stack = store.relations().stack(&deploy.stack);
            drift::drifts(&store, stack.into_iter(), kept, now)
        };
        complain(&unread);
        store.apply(Delta::Drifts(drifts), now);
    }
    recording.images.extend(images.ok().map(|images| NodeImages {
        node: (&*probe.info.manager_id).into(),
        marks: images.into_iter().flat_map(|image| image.marks).collect(),
    }));
    recording.rotate_secrets(&files.rotate_secret);
    recording.rotate_configs(files.rotate);
    Ok(StackPlan::new(ClusterNo(0), &recording, &store))
}

/// Plans the removal of a stack.
async fn plan_removal(cluster: &Wanted, name: &str) -> Result<StackPlan, Fault> {
    let label = format!("{STACK_LABEL}={name}");
    let read = async |engine: &Engine| {
        let mut read = KnownObjects::default();
        for kind in StackObject::ALL {
            for object in engine.labelled(kind.path(), &label).await? {
                read.note(kind, object);
            }
        }
        Ok::<_, EngineError>(read)
    };
    let (Loaded { store, .. }, read) = first_loaded(cluster, read).await.map_err(fault(FAILED))?;
    let read = read.map_err(|e| fault(FAILED)(e.to_string()))?;
    if StackObject::ALL.iter().all(|kind| read.of(*kind).next().is_none()) {
        return Err(fault(FAILED)(format!("there is nothing of a stack {name}")));
    }
    Ok(StackPlan::new(ClusterNo(0), &Recording::removal(name, read), &store))
}

/// The command line of docker that does it.
async fn request(files: &StackFiles) -> Result<Deploy, Fault> {
    let stdin = if files.files.iter().any(|file| file.as_os_str() == "-") {
        let mut text = Vec::new();
        let read = tokio::io::stdin().take(LARGEST + 1).read_to_end(&mut text).await;
        read.map_err(|e| fault(FAILED)(format!("standard input can't be read: {e}")))?;
        if text.len() as u64 > LARGEST {
            return Err(fault(FAILED)("standard input is larger than 16 MiB".into()));
        }
        Some(Bytes::from(text))
    } else {
        None
    };
    Ok(Deploy {
        stack: files.name.clone(),
        files: files.files.clone(),
        prune: files.prune,
        registry_auth: files.with_registry_auth,
        resolve_image: files.resolve_image.clone(),
        dir: None,
        stdin,
    })
}
