//! Generates a service, its data and a change, and compares the plan's verdict with what the
//! simulated Swarm then does to the data.
//!
//! Among equal nodes, the simulated scheduler prefers one that has not run the image. A task that
//! may move therefore does move.
//!
//! The test starts hundreds of simulated Swarms. It has its own binary, so that it doesn't slow down
//! the tests that wait for a screen.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[expect(dead_code, reason = "this suite has only an essential sweep")]
#[path = "../support/sweep.rs"]
mod sweep;

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, NodeChange, Plan},
    cluster::{
        Availability, Delta, Store,
        grant::ClusterNo,
        hosts::{MountedVolume, NodeFacts, PathFacts, PathKind},
        volumes::VolumeCopy,
    },
    demo::{Demo, Faults, Options, Size},
    engine::connect::{ClusterTarget, Endpoint},
    session::{Needs, direct::DirectSession},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::sweep::Sweep;

const IMAGE: &str = "ledger:1";
const NODES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Storage {
    Volume,
    VolumePerSlot,
    Directory,
    Anonymous,
    Nfs,
    ReadOnlyVolume,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Edit {
    Variable,
    OtherSource,
    /// Constrains the service to the node of its first task.
    PinHere,
    ExcludeFirstNode,
    DrainFirstNode,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    storage: Storage,
    replicas: usize,
    is_pinned: bool,
    has_data: bool,
    edit: Edit,
}

fn cases() -> Vec<Case> {
    use {Edit::*, Storage::*};

    let mut cases = Vec::new();
    for storage in [Volume, VolumePerSlot, Directory, Anonymous, Nfs, ReadOnlyVolume] {
        for edit in [Variable, OtherSource, PinHere, ExcludeFirstNode, DrainFirstNode] {
            for (replicas, is_pinned) in [(1, false), (1, true), (2, false), (2, true), (3, false)]
            {
                for has_data in [true, false] {
                    // skep can't look into a share, and a pin leaves no other node.
                    let is_possible = (has_data || storage != Nfs)
                        && (!is_pinned || !matches!(edit, PinHere | ExcludeFirstNode));
                    if is_possible {
                        cases.push(Case { storage, replicas, is_pinned, has_data, edit });
                    }
                }
            }
        }
    }
    cases
}

fn mount(storage: Storage, name: &str) -> Value {
    let mut mount = json!({ "Type": "volume", "Source": name, "Target": "/data" });
    match storage {
        Storage::Volume => {}
        Storage::VolumePerSlot => mount["Source"] = format!("{name}{{{{.Task.Slot}}}}").into(),
        Storage::Directory => {
            mount["Type"] = "bind".into();
            mount["Source"] = format!("/srv/{name}").into();
        }
        Storage::Anonymous => mount["Source"] = "".into(),
        Storage::Nfs => {
            let options = json!({ "type": "nfs", "device": format!("nas:/{name}") });
            mount["VolumeOptions"] = json!({ "DriverConfig": { "Options": options } });
        }
        Storage::ReadOnlyVolume => mount["ReadOnly"] = true.into(),
    }
    mount
}

async fn request(demo: &Demo, method: &str, path: &str, body: &Value) -> Value {
    let body = body.to_string();
    let mut socket = tokio::net::UnixStream::connect(demo.socket()).await.unwrap();
    let length = body.len();
    let text = format!("{method} /v1.41{path} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
    socket.write_all(text.as_bytes()).await.unwrap();

    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.contains(" 20"), "{method} {path}: {response}");
    serde_json::from_str(body).unwrap_or_default()
}

async fn get(demo: &Demo, path: &str) -> Value {
    request(demo, "GET", path, &json!({})).await
}

/// Waits until each slot has a task that `is_current` accepts, and that runs or finds no node.
/// Returns the running tasks by slot.
async fn settle(
    demo: &Demo,
    id: &str,
    replicas: usize,
    is_current: impl Fn(&Value) -> bool,
) -> Vec<Value> {
    for _ in 0..3_000 {
        let mut tasks = get(demo, "/tasks").await.as_array().unwrap().clone();
        tasks.retain(|task| task["ServiceID"] == id && task["DesiredState"] == "running");
        let is_running = |task: &Value| task["Status"]["State"] == "running";
        let is_stuck = |task: &Value| task["Status"]["Err"].as_str().is_some_and(|e| !e.is_empty());

        let is_settled = |task: &Value| is_stuck(task) || is_running(task) && is_current(task);
        if tasks.len() == replicas && tasks.iter().all(is_settled) {
            tasks.retain(is_running);
            tasks.sort_by_key(|task| task["Slot"].as_u64());
            return tasks;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the service does not settle");
}

/// Returns the name of the volume or the directory of `task`.
fn source_of(task: &Value) -> String {
    let source = task["Spec"]["ContainerSpec"]["Mounts"][0]["Source"].as_str().unwrap_or_default();
    source.replace("{{.Task.Slot}}", &task["Slot"].to_string())
}

/// Names the place where `task` really writes its files, without the model's help.
fn place_of(task: &Value, storage: Storage) -> Option<String> {
    match storage {
        Storage::ReadOnlyVolume => None,
        Storage::Anonymous => Some(task["ID"].to_string()),
        Storage::Nfs => Some(source_of(task)),
        Storage::Volume | Storage::VolumePerSlot | Storage::Directory => {
            Some(format!("{} on {}", source_of(task), task["NodeID"]))
        }
    }
}

/// Returns what a look at every node would show.
fn facts(case: Case, tasks: &[Value], store: &Store) -> NodeFacts {
    let kind = if case.has_data { PathKind::Directory } else { PathKind::Empty };
    let mut facts = NodeFacts::default();
    facts.image_volumes.insert(IMAGE.into(), Vec::new());
    for node in store.nodes() {
        let contents = facts.nodes.entry(node.id.clone()).or_default();
        for directory in ["/srv/data", "/srv/other"] {
            contents.paths.insert(directory.into(), PathFacts::of_kind(PathKind::Empty));
        }

        for task in tasks.iter().filter(|task| task["NodeID"] == node.id.as_str()) {
            let source = source_of(task);
            match case.storage {
                Storage::Nfs => {}
                Storage::Directory => {
                    drop(contents.paths.insert(source.into(), PathFacts::of_kind(kind)))
                }
                Storage::Anonymous => {
                    let container =
                        task["Status"]["ContainerStatus"]["ContainerID"].as_str().unwrap();
                    let volume = MountedVolume {
                        path: "/data".into(),
                        name: "f00d".into(),
                        is_empty: !case.has_data,
                    };
                    facts.anonymous_volumes.insert(container.into(), vec![volume]);
                }
                Storage::Volume | Storage::VolumePerSlot | Storage::ReadOnlyVolume => {
                    let root = format!("/volumes/{source}");
                    contents.paths.insert(root.as_str().into(), PathFacts::of_kind(kind));
                    let copy = VolumeCopy { mountpoint: Some(root), ..VolumeCopy::default() };
                    contents.volumes.insert(source.into(), copy);
                }
            }
        }
    }
    facts
}

/// Returns whether the plan for the case has a loss, and whether the change leaves data unused.
async fn verdict_and_outcome(case: Case) -> (bool, bool) {
    let dir = tempfile::tempdir().unwrap();
    let size = Size { nodes: NODES, services: 1, tasks: 0, stacks: 1, networks: 1, churn: 0.0 };
    let options =
        Options { scenario: "calm".into(), size: Some(size), seed: 1, faults: Faults::default() };
    let demo = Demo::start(&dir.path().join("docker.sock"), options).unwrap();

    let constraints = Vec::from_iter(case.is_pinned.then_some("node.hostname==node-0002"));
    let spec = json!({
        "Name": "ledger",
        "Mode": { "Replicated": { "Replicas": case.replicas } },
        "UpdateConfig": { "Parallelism": 1, "Monitor": 1_000_000 },
        "TaskTemplate": {
            "ContainerSpec": { "Image": IMAGE, "Mounts": [mount(case.storage, "data")] },
            "Placement": { "Constraints": constraints },
        },
    });
    let created = request(&demo, "POST", "/services/create", &spec).await;
    let id = created["ID"].as_str().unwrap();
    let before = settle(&demo, id, case.replicas, |_| true).await;
    let first_node = before[0]["NodeID"].as_str().unwrap();

    let endpoints = vec![Endpoint::Unix(demo.socket().to_owned())];
    let cluster = ClusterTarget { endpoints, ..ClusterTarget::default() };
    let mut session = DirectSession::open(&cluster, Needs::everything()).await.unwrap();
    session.apply(Delta::NodeFacts(facts(case, &before, session.store()).into()));

    let is_drain = case.edit == Edit::DrainFirstNode;
    let path = if is_drain { format!("/nodes/{first_node}") } else { format!("/services/{id}") };
    let raw = get(&demo, &path).await;
    let (document, change) = if is_drain {
        let drain = Change::Node(NodeChange::Availability(Availability::Drain));
        (Document::from_node(&raw).unwrap(), drain)
    } else {
        let spec = edited(raw["Spec"].clone(), case, first_node);
        (Document::from_service(&raw).unwrap(), Change::Spec(spec.into()))
    };
    let make_plan = |store: &Store| {
        let plan = Plan::new(ClusterNo(0), std::slice::from_ref(&document), &change, store);
        (plan.outline(store).losses, plan.steps[0].after.clone())
    };
    let (losses, after) = session.evaluate(make_plan).await.unwrap();

    request(&demo, "POST", &format!("{path}/update?version={}", raw["Version"]["Index"]), &after)
        .await;
    let is_current = |task: &Value| {
        if is_drain {
            task["NodeID"] != first_node
        } else {
            !task["Spec"]["ContainerSpec"]["Env"].is_null()
        }
    };
    let after = settle(&demo, id, case.replicas, is_current).await;

    // The data of a slot that has no task waits for one, unless it has gone with the old task.
    let is_waiting = after.len() < case.replicas && case.storage != Storage::Anonymous;
    let places = |tasks: &[Value]| {
        BTreeSet::from_iter(tasks.iter().filter_map(|t| place_of(t, case.storage)))
    };
    let is_lost = case.has_data && !is_waiting && !places(&before).is_subset(&places(&after));
    (!losses.is_empty(), is_lost)
}

/// Returns `spec` with the case's edit, and with a variable that replaces every task.
fn edited(mut spec: Value, case: Case, first_node: &str) -> Value {
    let template = &mut spec["TaskTemplate"];
    template["ContainerSpec"]["Env"] = json!(["RELEASE=2"]);
    match case.edit {
        Edit::Variable | Edit::DrainFirstNode => {}
        Edit::OtherSource => {
            template["ContainerSpec"]["Mounts"] = json!([mount(case.storage, "other")])
        }
        Edit::PinHere => {
            template["Placement"]["Constraints"] = json!([format!("node.id=={first_node}")])
        }
        Edit::ExcludeFirstNode => {
            template["Placement"]["Constraints"] = json!([format!("node.id!={first_node}")])
        }
    }
    spec
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_has_a_loss_exactly_if_the_swarm_leaves_data_unused() {
    let run = async |case| (case, verdict_and_outcome(case).await);
    let results: Vec<_> = stream::iter(Sweep::Essential.one_in(6, cases()))
        .map(run)
        .buffer_unordered(32)
        .collect()
        .await;

    let wrong =
        Vec::from_iter(results.iter().filter(|(_, (is_refused, is_lost))| is_refused != is_lost));
    assert!(wrong.is_empty(), "(case, (is refused, is lost)): {wrong:#?}");
    let losses = results.iter().filter(|(_, (_, is_lost))| *is_lost).count();
    assert!(0 < losses && losses < results.len(), "{losses} of {}", results.len());
}
