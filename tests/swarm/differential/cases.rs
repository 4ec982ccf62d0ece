//! Generates a Compose service and one change to it.
//!
//! The generator does not know what a change does or whether the engine accepts it. It only
//! guarantees that the first file is valid, and that no task fails once it has a node.

use fastrand::Rng;
use serde_json::{Value, json};

/// An ingress port that a service outside the cases publishes.
pub const TAKEN_PORT: u16 = 8000;
/// A host port that a service outside the cases holds on one node.
pub const BUSY_HOST_PORT: u16 = 8001;
/// The overlay network of all cases that publish ports.
pub const NETWORK: &str = "shared";

/// The number of cases that run at the same time.
pub const BATCH_SIZE: usize = 10;

const MODE: &str = "deploy.mode";
const REPLICAS: &str = "deploy.replicas";
const CONSTRAINTS: &str = "deploy.placement.constraints";
const UPDATE_CONFIG: &str = "deploy.update_config";
const PORTS: &str = "ports";

/// The resources of each node.
#[derive(Clone, Copy)]
pub struct Capacity {
    pub cpus: f64,
    pub memory_bytes: f64,
}

/// A stack with one service, before and after a change.
pub struct Case {
    pub stack: String,
    /// The Compose key that changes.
    pub key: &'static str,
    pub before: Value,
    pub after: Value,
}

/// A Compose key and its possible values. Null leaves the key out.
struct Setting {
    /// The dotted path in the service.
    key: &'static str,
    /// How often the key changes, relative to the others.
    weight: usize,
    valid: Value,
    /// Values that only the second file uses, because the engine may reject them.
    doubtful: Value,
}

impl Case {
    /// Generates the case with this index. It does not depend on the number of cases.
    pub fn generate(seed: u64, index: usize, capacity: Capacity) -> Self {
        let mut rng = Rng::with_seed(Rng::with_seed(seed).u64(..) ^ index as u64).fork();
        let settings = settings(index % BATCH_SIZE, capacity);
        let before: Vec<_> = settings.iter().map(|s| (s.key, pick(&mut rng, &s.valid))).collect();
        let weighted = settings.iter().enumerate().flat_map(|(i, s)| vec![i; s.weight]);
        let weighted: Vec<usize> = weighted.collect();
        loop {
            let changed = weighted[rng.usize(..weighted.len())];
            let Setting { key, valid, doubtful, .. } = &settings[changed];
            let is_doubtful = !doubtful.is_null() && rng.u8(..3) == 0;
            let mut after = before.clone();
            after[changed].1 = pick(&mut rng, if is_doubtful { doubtful } else { valid });

            // Containers start much faster without an overlay network.
            let has_ports = before.iter().chain(&after).any(|(k, v)| *k == PORTS && !v.is_null());
            let network = if has_ports { NETWORK } else { "host" };
            let before = compose_file(&before, None, network);
            let after = compose_file(&after, Some(key), network);
            if before != after {
                return Self { stack: format!("case{index}"), key, before, after };
            }
        }
    }
}

fn pick(rng: &mut Rng, values: &Value) -> Value {
    rng.choice(values.as_array().unwrap()).unwrap().clone()
}

/// Builds a Compose file. Keys that the mode does not allow are left out, except for `changed`.
fn compose_file(values: &[(&str, Value)], changed: Option<&str>, network: &str) -> Value {
    let mode = values.iter().find(|(key, _)| *key == MODE).and_then(|(_, mode)| mode.as_str());
    let mode = mode.unwrap();
    // Jobs exit at once, because Engine 20.10 never stops the tasks of a job that is removed.
    let command = if mode.ends_with("job") { "true" } else { "sleep 100000" };
    let mut service = json!({
        "command": command,
        "stop_signal": "SIGKILL",
        "networks": ["main"],
    });
    for (key, value) in values {
        let fits_mode = match *key {
            REPLICAS => !mode.starts_with("global"),
            UPDATE_CONFIG => !mode.ends_with("job"),
            _ => true,
        };
        if !value.is_null() && (fits_mode || changed == Some(key)) {
            *key.split('.').fold(&mut service, |parent, name| &mut parent[name]) = value.clone();
        }
    }
    json!({
        "version": "3.9",
        "services": { "app": service },
        "networks": { "main": { "external": true, "name": network } },
        "volumes": { "data": {} },
    })
}

/// Returns the settings for the case at `position` in its batch.
///
/// The cases of a batch must not affect each other. Each has its own ports, and only one competes
/// for each of CPU, memory and [`BUSY_HOST_PORT`].
#[rustfmt::skip]
fn settings(position: usize, capacity: Capacity) -> Vec<Setting> {
    let setting = |key, weight, valid, doubtful| Setting { key, weight, valid, doubtful };
    let port = 9000 + position;
    let host_port = if position == 0 { usize::from(BUSY_HOST_PORT) } else { port };
    let host = json!({ "mode": "host", "target": 80, "published": host_port });
    let cpus = |share: f64| json!({ "cpus": format!("{:.2}", capacity.cpus * share) });
    let memory = |share: f64| json!({ "memory": format!("{:.0}", capacity.memory_bytes * share) });
    let reservations = match position {
        1 => json!([null, cpus(0.3), cpus(0.6), cpus(0.6)]),
        2 => json!([null, memory(0.3), memory(0.6), memory(0.6)]),
        _ => json!([null, null, { "cpus": "0.001" }, { "memory": "4M" }]),
    };
    let update = |order: &str, parallelism: u64| {
        json!({ "order": order, "parallelism": parallelism, "monitor": "100ms" })
    };
    let bind = json!({ "type": "bind", "source": "/usr/share", "target": "/data", "read_only": true });
    vec![
        setting(
            MODE,
            2,
            json!([
                "replicated", "replicated", "replicated", "replicated", "replicated", "replicated",
                "global", "global", "global", "replicated-job", "global-job",
            ]),
            Value::Null,
        ),
        setting(REPLICAS, 3, json!([0, 1, 1, 1, 2, 2, 2, 3, 4]), Value::Null),
        setting(
            CONSTRAINTS,
            8,
            json!([
                null, null, null,
                ["node.role==worker"], ["node.role == Manager"], ["node.hostname!=node2"],
                ["node.hostname==NODE3"], ["node.labels.zone==a"], ["node.labels.zone!=a"],
                ["Node.Labels.zone==B"], ["node.labels.Zone!=a"], ["engine.labels.disk!=ssd"],
                ["node.role==worker", "node.labels.zone==a"], ["node.platform.os==linux"],
                ["node.platform.arch==x86_64"], ["node.platform.arch!=amd64"],
                ["node.ip==10.0.0.0/8"], ["node.labels.zone==nowhere"],
            ]),
            json!([
                ["node.label.zone==a"], ["node.label.zone!=a"], ["node.name!=node1"],
                ["role==manager"], ["node.platform.arch==amd64"], ["node.platform.os==windows"],
                ["node.ip!=garbage"], ["node.labels.!=a"], ["node.role=worker"], ["node.role=="],
                ["node.labels.zone==a,b"], ["node role==worker"], ["node.labels.zone!==a"],
            ]),
        ),
        setting("deploy.placement.max_replicas_per_node", 3, json!([null, null, null, 1, 1, 2]), Value::Null),
        setting(
            "deploy.restart_policy",
            2,
            json!([
                null, {}, { "condition": "none" }, { "condition": "any", "delay": "1s" },
                { "condition": "on-failure", "max_attempts": 2, "window": "1m" },
            ]),
            json!([{ "condition": "always" }, { "condition": "None" }, { "delay": "-1s" }]),
        ),
        setting(
            UPDATE_CONFIG,
            1,
            json!([
                update("stop-first", 1), update("stop-first", 2), update("stop-first", 0),
                update("start-first", 1), update("start-first", 0),
            ]),
            json!([{ "failure_action": "retry" }, { "max_failure_ratio": 2 }, { "delay": "-1s" }]),
        ),
        setting(
            PORTS,
            4,
            json!([
                null, null, null, null, null, null, [host], [host], [host],
                [{ "mode": "host", "target": 80 }], [format!("{port}:80")],
                [{ "target": 80, "published": port, "protocol": "UDP" }],
            ]),
            json!([
                [format!("{TAKEN_PORT}:80")], [format!("{port}:80"), format!("{port}:81")],
                [{ "mode": "host", "target": 80, "published": TAKEN_PORT }],
                [format!("{BUSY_HOST_PORT}:80")], [format!("{port}:80"), format!("{port}:80/udp")],
                [{ "mode": "HOST", "target": 80, "published": port }],
            ]),
        ),
        setting("deploy.endpoint_mode", 1, json!([null, null, "vip"]), json!(["dnsrr", "DNSRR"])),
        setting(
            "volumes",
            3,
            json!([
                null, null, ["data:/data"], ["data:/data:cached"], [bind],
                [{ "type": "volume", "source": "data", "target": "/data", "consistency": "cached" }],
                [{ "type": "tmpfs", "target": "/data", "tmpfs": { "size": 1_000_000 } }],
            ]),
            json!([["data:/data", bind], ["data:/{{.Missing}}"], ["data:/{{.Service.Name}}"]]),
        ),
        setting(
            "deploy.resources.limits",
            2,
            json!([null, null, {}, { "memory": "64M" }, { "cpus": "0.5", "memory": "128M" }]),
            json!([{ "memory": "1M" }, { "cpus": "0.0001" }, { "memory": "0" }]),
        ),
        setting(
            "deploy.resources.reservations",
            3,
            reservations,
            json!([
                cpus(2.0), memory(2.0), { "memory": "1M" },
                { "generic_resources": [{ "discrete_resource_spec": { "kind": "gpu", "value": 1 } }] },
            ]),
        ),
        setting("image", 2, json!(["lab/app:1.0", "lab/app:1.1"]), json!(["lab/App:1.0"])),
        setting(
            "environment",
            2,
            json!([null, { "A": "1" }, { "A": "2", "SLOT": "{{.Task.Slot}}" }]),
            json!([{ "A": "{{" }, { "A": "{{.Missing}}" }]),
        ),
        setting("deploy.labels", 2, json!([null, { "team": "a" }, { "team": "b" }]), Value::Null),
    ]
}
