//! Responses for `/version`, `/info` and `/swarm`.

use serde_json::{Value, json};

use super::{
    Faults, Shared,
    http::response::{API_VERSION, NO_LEADER},
    render,
    sim::Sim,
    swarm::join_tokens,
};

const API_MIN: &str = "1.24";
const ENGINE_VERSION: &str = "28.5.2";

/// Returns the minimum and maximum API versions that the engine advertises.
pub(super) fn versions(faults: &Faults) -> (&'static str, &'static str) {
    match (faults.old, faults.new) {
        (true, _) => ("1.12", "1.40"),
        (_, true) => ("1.90", "1.99"),
        _ => (API_MIN, API_VERSION),
    }
}

pub(super) fn version(faults: &Faults) -> Value {
    let (oldest, newest) = versions(faults);
    json!({
        "Platform": { "Name": "skep embedded Swarm" },
        "Version": ENGINE_VERSION,
        "ApiVersion": newest,
        "MinAPIVersion": oldest,
        "GitCommit": "0000000",
        "GoVersion": "go1.24",
        "Os": "linux",
        "Arch": "amd64",
        "KernelVersion": "6.1",
    })
}

pub(super) fn info(shared: &Shared) -> Value {
    let is_locked = shared.is_locked();
    let node = shared.node_id();
    let sim = shared.sim();
    let local_node = sim.nodes.get(&node);
    let managers: Vec<Value> = sim
        .nodes
        .values()
        .filter(|n| n.manager)
        .map(|n| json!({ "NodeID": n.id, "Addr": format!("{}:2377", n.addr) }))
        .collect();
    let faults = &shared.faults;
    let state = if is_locked {
        "locked"
    } else if faults.expired {
        "error"
    } else if faults.no_swarm {
        "inactive"
    } else {
        "active"
    };
    let is_manager = !(faults.worker || faults.no_swarm || is_locked || faults.expired);
    let mut cluster = swarm(&sim);
    if faults.wrong_cluster {
        cluster["ID"] = format!("{:025}", sim.now % 1_000_000_007).into();
    }
    json!({
        "ID": "skep-demo",
        "Name": local_node.map_or("demo", |n| n.hostname.as_str()),
        "ServerVersion": ENGINE_VERSION,
        "SystemTime": render::time(sim.now),
        "OperatingSystem": "skep embedded Swarm",
        "KernelVersion": "6.1",
        "Driver": "overlay2",
        "CgroupVersion": "2",
        "DockerRootDir": "/var/lib/docker",
        "OSType": "linux",
        "Architecture": "x86_64",
        "Labels": ["skep.embedded=true"],
        "NCPU": 4,
        "MemTotal": 8_i64 << 30,
        "Swarm": {
            "NodeID": local_node.map_or("", |n| n.id.as_str()),
            "NodeAddr": local_node.map_or("", |n| n.addr.as_str()),
            "LocalNodeState": state,
            "ControlAvailable": is_manager,
            "Error": match (faults.no_leader, faults.expired) {
                (true, _) => NO_LEADER,
                (_, true) => "certificate (1 - 25ptwcm1) not valid after Mon, 01 Jan 2026 00:00:00 \
                    UTC: expired certificate",
                _ => "",
            },
            "RemoteManagers": managers,
            "Nodes": sim.nodes.len(),
            "Managers": managers.len(),
            "Cluster": if is_manager { cluster } else { Value::Null },
        },
    })
}

/// Returns the response to `GET /swarm`, which adds the join tokens to what `/info` reports.
pub(super) fn swarm_with_tokens(sim: &Sim) -> Value {
    let mut swarm = swarm(sim);
    if let Some(fields) = swarm.as_object_mut() {
        fields.insert("JoinTokens".into(), join_tokens(sim));
    }
    swarm
}

fn swarm(sim: &Sim) -> Value {
    json!({
        "ID": sim.cluster_id,
        "Version": { "Index": sim.swarm.version() },
        "CreatedAt": render::time(sim.created),
        "UpdatedAt": render::time(sim.created),
        "Spec": sim.swarm.spec.clone().unwrap_or_else(default_spec),
        "RootRotationInProgress": false,
        "DefaultAddrPool": ["10.0.0.0/8"],
        "SubnetSize": 24,
        "DataPathPort": 4789,
    })
}

fn default_spec() -> Value {
    json!({
        "Name": "default",
        "Labels": {},
        "Orchestration": { "TaskHistoryRetentionLimit": 5 },
        "Raft": { "SnapshotInterval": 10000, "KeepOldSnapshots": 0,
            "LogEntriesForSlowFollowers": 500, "ElectionTick": 10, "HeartbeatTick": 1 },
        "Dispatcher": { "HeartbeatPeriod": 5_000_000_000_i64 },
        "CAConfig": { "NodeCertExpiry": 7_776_000_000_000_000_i64 },
        "TaskDefaults": {},
        "EncryptionConfig": { "AutoLockManagers": false },
    })
}
