//! The containers on a node: those of its tasks, plus three standalone containers on the leader.

pub(super) mod exec;
pub(super) mod files;
pub(super) mod helper;
mod log_scripts;
pub(super) mod logs;
pub(super) mod stats;

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

use axum::http::StatusCode;
use serde_json::{Value, json};
use skep_base::sort::SharedSort;

use super::{
    http::response::{ApiResult, api_error, build_response, ok},
    render,
    sim::{Nanos, SECOND, Sim, SimState, SimTask},
    storage,
    story::DAY,
};

/// A standalone container, created with `docker run` or Docker Compose.
struct StandaloneContainer {
    id: &'static str,
    name: &'static str,
    image: &'static str,
    command: &'static [&'static str],
    /// The published port as (host port, container port).
    port: Option<(u16, u16)>,
    project: &'static str,
    env: &'static [&'static str],
    volumes: &'static [&'static str],
    /// The start time, relative to the creation of the Swarm.
    started: Nanos,
    /// The run time and exit code, if the container has exited.
    ended: Option<(Nanos, i64)>,
}

impl StandaloneContainer {
    fn started(&self, sim: &Sim) -> Nanos {
        sim.created + self.started
    }

    fn ended(&self, sim: &Sim) -> Option<(Nanos, i64)> {
        self.ended.map(|(ran, code)| (self.started(sim) + ran, code))
    }
}

const STANDALONE_CONTAINERS: [StandaloneContainer; 3] = [
    StandaloneContainer {
        id: "5d0b7f3c9a1e4826b7c4d2f8093e6a15c7b9e0d4f2a86153908e7cd4b1f6a320",
        name: "node-exporter",
        image: "prom/node-exporter:v1.8.2",
        command: &["/bin/node_exporter", "--path.rootfs=/host"],
        port: None,
        project: "",
        env: &[],
        volumes: &[],
        started: 78 * DAY,
        ended: None,
    },
    StandaloneContainer {
        id: "e81c2a7740bd4f9d95f6130a8c2e7b54d9063fa1b7e54c28a0d1f3968b72ce0f",
        name: "mirror-registry-1",
        image: "registry:2",
        command: &["/entrypoint.sh", "/etc/docker/registry/config.yml"],
        port: Some((5000, 5000)),
        project: "mirror",
        env: &[
            "REGISTRY_HTTP_SECRET=5up3r",
            "REGISTRY_PROXY_REMOTEURL=https://registry-1.docker.io",
        ],
        volumes: &[],
        started: 78 * DAY,
        ended: None,
    },
    StandaloneContainer {
        id: "09f4b6d8a2c14e73b15d08e6c9a7f3524b8d0e61f7a39c25d8b4061ea7f2c93d",
        name: "backup",
        image: "restic/restic:0.17.3",
        command: &["restic", "backup", "/data"],
        port: None,
        project: "",
        env: &["RESTIC_PASSWORD=b33s"],
        volumes: &["restic_cache"],
        started: 90 * DAY - 3 * 3_600 * SECOND,
        ended: Some((40 * SECOND, 1)),
    },
];

/// A task's container or a standalone container.
struct SimContainer {
    id: String,
    name: String,
    image: String,
    command: Vec<String>,
    env: Vec<String>,
    labels: Value,
    ports: Vec<(u16, u16)>,
    /// The names of the mounted volumes.
    volumes: Vec<String>,
    memory: i64,
    created: Nanos,
    started: Nanos,
    /// The exit time and exit code, if the container has exited.
    ended: Option<(Nanos, i64)>,
}

impl SimContainer {
    fn from_task(sim: &Sim, task: &SimTask) -> Option<Self> {
        let id = task.container.clone()?;
        let service = sim.services.get(&task.service)?;
        let slot = if task.slot > 0 { task.slot.to_string() } else { task.node.clone()? };
        let name = format!("{}.{slot}.{}", service.name(), task.id);
        let template: Value = serde_json::from_str(&task.template).ok()?;
        let spec = &template["ContainerSpec"];
        let strings = |value: &Value| -> Vec<String> {
            let strings = value.as_array().into_iter().flatten().filter_map(Value::as_str);
            strings.map(str::to_owned).collect()
        };
        let mut labels = json!({
            "com.docker.swarm.node.id": task.node,
            "com.docker.swarm.service.id": task.service,
            "com.docker.swarm.service.name": service.name(),
            "com.docker.swarm.task": "",
            "com.docker.swarm.task.id": task.id,
            "com.docker.swarm.task.name": name,
        });
        if let Some(stack) = service.spec["Labels"]["com.docker.stack.namespace"].as_str() {
            labels["com.docker.stack.namespace"] = stack.into();
        }
        let mut command = [strings(&spec["Command"]), strings(&spec["Args"])].concat();
        if command.is_empty() {
            command.push("/entrypoint.sh".into());
        }
        let mounts = spec["Mounts"].as_array().into_iter().flatten();
        let volumes = mounts.filter(|mount| mount["Type"] == "volume");
        let exited = task.is_terminal() && task.started > 0;
        Some(Self {
            id,
            name,
            image: task.image.clone(),
            command,
            env: strings(&spec["Env"]),
            labels,
            ports: Vec::new(),
            volumes: volumes
                .filter_map(|mount| mount["Source"].as_str())
                .map(str::to_owned)
                .collect(),
            memory: template["Resources"]["Limits"]["MemoryBytes"].as_i64().unwrap_or(0),
            created: task.created,
            started: task.started,
            ended: exited.then_some((task.since, task.exit)),
        })
    }

    fn from_standalone(container: &StandaloneContainer, sim: &Sim) -> Self {
        let mut labels = json!({});
        if !container.project.is_empty() {
            labels["com.docker.compose.project"] = container.project.into();
            labels["com.docker.compose.service"] = "registry".into();
        }
        Self {
            id: container.id.into(),
            name: container.name.into(),
            image: container.image.into(),
            command: container.command.iter().map(ToString::to_string).collect(),
            env: container.env.iter().map(ToString::to_string).collect(),
            labels,
            ports: container.port.into_iter().collect(),
            volumes: container.volumes.iter().map(ToString::to_string).collect(),
            memory: 0,
            created: container.started(sim),
            started: container.started(sim),
            ended: container.ended(sim),
        }
    }

    fn state(&self) -> &'static str {
        match (self.ended, self.started) {
            (Some(_), _) => "exited",
            (None, 0) => "created",
            (None, _) => "running",
        }
    }

    /// Returns a status such as `Up 3 minutes` or `Exited (1) 2 hours ago`.
    fn status(&self, now: Nanos) -> String {
        match (self.ended, self.started) {
            (Some((at, code)), _) => format!("Exited ({code}) {} ago", human_duration(now - at)),
            (None, 0) => "Created".into(),
            (None, at) => format!("Up {}", human_duration(now - at)),
        }
    }

    fn list_ports(&self) -> Value {
        let bindings = |(host_port, container_port): &(u16, u16)| {
            ["0.0.0.0", "::"].map(|ip| {
                json!({ "IP": ip, "PrivatePort": container_port, "PublicPort": host_port, "Type": "tcp" })
            })
        };
        self.ports.iter().flat_map(bindings).collect()
    }

    fn list_mounts(&self) -> Value {
        self.volumes.iter().map(|name| json!({ "Type": "volume", "Name": name })).collect()
    }

    fn summary_json(&self, now: Nanos) -> Value {
        json!({
            "Id": self.id,
            "Names": [format!("/{}", self.name)],
            "Image": self.image,
            "ImageID": image_id(&self.image),
            "Command": self.command.join(" "),
            "Created": self.created / SECOND,
            "Ports": self.list_ports(),
            "Labels": self.labels,
            "SizeRw": storage::writable_size(&self.name),
            "State": self.state(),
            "Status": self.status(now),
            "HostConfig": { "NetworkMode": "bridge" },
            "NetworkSettings": { "Networks": {} },
            "Mounts": self.list_mounts(),
        })
    }

    fn inspect_json(&self) -> Value {
        const NEVER: &str = "0001-01-01T00:00:00Z";
        let running = self.state() == "running";
        let at = |at: Nanos| if at > 0 { render::time(at) } else { NEVER.into() };
        let ports: serde_json::Map<String, Value> = self
            .ports
            .iter()
            .map(|(host_port, container_port)| {
                let bound = json!([{ "HostIp": "0.0.0.0", "HostPort": host_port.to_string() }]);
                (format!("{container_port}/tcp"), bound)
            })
            .collect();
        let exposed = helper::exposed_ports(&self.image).iter();
        let exposed: Value = exposed.map(|port| (format!("{port}/tcp"), json!({}))).collect();
        json!({
            "Id": self.id,
            "Created": render::time(self.created),
            "Path": self.command.first(),
            "Args": self.command.get(1..),
            "State": {
                "Status": self.state(), "Running": running, "Paused": false, "Restarting": false,
                "OOMKilled": matches!(self.ended, Some((_, 137))),
                "Dead": false, "Pid": if running { 4242 } else { 0 },
                "ExitCode": self.ended.map_or(0, |(_, code)| code), "Error": "",
                "StartedAt": at(self.started), "FinishedAt": at(self.ended.map_or(0, |(at, _)| at)),
            },
            "Image": image_id(&self.image),
            "Name": format!("/{}", self.name),
            "RestartCount": 0,
            "Driver": "overlay2",
            "Platform": "linux",
            "HostConfig": {
                "Binds": null, "NetworkMode": "bridge", "Memory": self.memory, "NanoCpus": 0,
                "PidsLimit": null, "Privileged": false,
                "LogConfig": { "Type": "json-file", "Config": {} },
                "RestartPolicy": { "Name": "no", "MaximumRetryCount": 0 },
            },
            "Mounts": [],
            "Config": {
                "Hostname": self.id.get(..12), "User": "", "Tty": false, "OpenStdin": false,
                "Env": self.env, "Cmd": self.command, "Image": self.image, "Labels": self.labels,
                "ExposedPorts": exposed,
            },
            "NetworkSettings": {
                "Ports": ports,
                "Networks": { "bridge": { "IPAddress": if running { "172.17.0.2" } else { "" } } },
            },
        })
    }
}

/// Returns all containers on `node`.
fn all(sim: &Sim, node: &str) -> Vec<SimContainer> {
    let local_tasks = sim.tasks.values().filter(|task| task.node.as_deref() == Some(node));
    let mut all: Vec<SimContainer> =
        local_tasks.filter_map(|task| SimContainer::from_task(sim, task)).collect();
    let standalone = STANDALONE_CONTAINERS.iter();
    if node == sim.leader() {
        all.extend(standalone.map(|container| SimContainer::from_standalone(container, sim)));
    }
    all.extend(sim.storage_of(node).helpers.iter().map(|(name, (volume, labels))| SimContainer {
        id: name.clone(),
        name: name.clone(),
        image: "skep-helper:empty".into(),
        command: Vec::new(),
        env: Vec::new(),
        labels: labels.clone(),
        ports: Vec::new(),
        volumes: vec![volume.clone()],
        memory: 0,
        created: sim.now,
        started: 0,
        ended: None,
    }));
    all.retain(|container| !sim.storage_of(node).removed_containers.contains(&container.id));
    // The engine lists the newest first.
    all.shared_sort_by(|a, b| b.created.cmp(&a.created).then_with(|| a.id.cmp(&b.id)));
    all
}

impl Sim {
    /// Emits the `die` event for a task that is about to end, if it has a container on this node.
    pub fn emit_exit(&mut self, number: u64, exit_code: i64) {
        let task =
            self.tasks.get(&number).filter(|task| !task.is_terminal() && self.is_local(task));
        let Some(container) = task.and_then(|task| SimContainer::from_task(self, task)) else {
            return;
        };
        let mut attributes = container.labels;
        attributes["exitCode"] = exit_code.to_string().into();
        attributes["image"] = container.image.into();
        attributes["name"] = container.name.into();
        self.event("container", "die", &container.id, attributes);
    }
}

/// Derives a stable image ID from an image's name.
pub(super) fn image_id(name: &str) -> String {
    let mut hasher = DefaultHasher::new();
    let mut id = String::from("sha256:");
    for _ in 0..4 {
        name.hash(&mut hasher);
        id += &format!("{:016x}", hasher.finish());
    }
    id
}

/// Returns the names of the images that containers use, including stopped containers.
pub(super) fn used_images(sim: &Sim, node: &str) -> BTreeSet<String> {
    all(sim, node).into_iter().map(|container| container.image).collect()
}

/// Returns the ID of each container with the size of its log. Only the proxy's log is large.
pub(super) fn log_sizes(sim: &Sim, node: &str) -> Vec<(String, u64)> {
    let size = |container: &SimContainer| {
        let is_proxy = container.image.starts_with("edge/proxy") && container.ended.is_none();
        if is_proxy { 940 << 20 } else { storage::writable_size(&container.name) / 4 }
    };
    all(sim, node).iter().map(|container| (container.id.clone(), size(container))).collect()
}

/// Returns the bytes in the writable layers of all containers.
pub(super) fn writable_bytes(sim: &Sim, node: &str) -> u64 {
    all(sim, node).iter().map(|container| storage::writable_size(&container.name)).sum()
}

/// Returns the names of the volumes that containers mount, including stopped containers.
pub(super) fn used_volumes(sim: &Sim, node: &str) -> BTreeSet<String> {
    all(sim, node).into_iter().flat_map(|container| container.volumes).collect()
}

/// Handles `GET /containers/json`. Lists only running containers unless `include_stopped` is set.
pub(super) fn list(sim: &Sim, node: &str, include_stopped: bool) -> String {
    let found = all(sim, node);
    let found = found.iter().filter(|container| include_stopped || container.state() == "running");
    Value::Array(found.map(|container| container.summary_json(sim.now)).collect()).to_string()
}

fn find<'s>(all: &'s [SimContainer], name_or_id: &str) -> Option<&'s SimContainer> {
    let find_by = |predicate: &dyn Fn(&SimContainer) -> bool| {
        all.iter().find(|container| predicate(container))
    };
    find_by(&|container| container.id == name_or_id)
        .or_else(|| find_by(&|container| container.name == name_or_id))
        .or_else(|| {
            find_by(&|container| name_or_id.len() >= 3 && container.id.starts_with(name_or_id))
        })
}

/// Handles `GET /containers/{id}/json`.
pub(super) fn inspect(sim: &Sim, node: &str, name_or_id: &str) -> ApiResult {
    match find(&all(sim, node), name_or_id) {
        Some(container) => Ok(ok(&container.inspect_json())),
        None => Err(api_error(404, format!("No such container: {name_or_id}"))),
    }
}

/// Handles `POST /containers/{id}/stop` for a task's container, which SIGTERM ends at once.
pub(super) fn stop(sim: &mut Sim, node: &str, container: &str) -> ApiResult {
    let number = sim.task_with_container(node, container);
    let number = number.ok_or_else(|| api_error(404, format!("No such container: {container}")))?;
    if sim.tasks[&number].is_terminal() {
        return Ok(build_response(StatusCode::NOT_MODIFIED, ""));
    }
    sim.fail(number, SimState::Failed, 143, "task: non-zero exit (143)");
    Ok(build_response(StatusCode::NO_CONTENT, ""))
}

/// Handles `DELETE /containers/{id}`, without force. The container's volumes stay.
pub(super) fn remove(sim: &mut Sim, node: &str, name_or_id: &str) -> ApiResult {
    let all = all(sim, node);
    let container = find(&all, name_or_id);
    let container =
        container.ok_or_else(|| api_error(404, format!("No such container: {name_or_id}")))?;
    if container.state() == "running" {
        return Err(api_error(409, "cannot remove container: container is running"));
    }

    let storage = sim.storage_of_mut(node);
    storage.kept_volumes.extend(container.volumes.iter().cloned());
    if storage.helpers.remove(&container.id).is_none() {
        storage.removed_containers.insert(container.id.clone());
    }
    Ok(build_response(StatusCode::NO_CONTENT, ""))
}

/// Returns the ID of a container's log source: the task ID, or the container ID if it has no task.
pub(super) fn log_source_id(sim: &Sim, node: &str, name_or_id: &str) -> Option<String> {
    let all = all(sim, node);
    let Some(container) = find(&all, name_or_id) else {
        return logs::pseudo_log_id(node, name_or_id);
    };
    let task = container.labels["com.docker.swarm.task.id"].as_str();
    Some(task.unwrap_or(&container.id).to_owned())
}

/// Returns the image, start time and exit time of a standalone container.
pub(super) fn find_standalone(sim: &Sim, id: &str) -> Option<(&'static str, Nanos, Option<Nanos>)> {
    let container = STANDALONE_CONTAINERS.iter().find(|container| container.id == id)?;
    Some((container.image, container.started(sim), container.ended(sim).map(|(at, _)| at)))
}

/// Formats a duration the way the engine does in container statuses.
fn human_duration(nanos: Nanos) -> String {
    let seconds = nanos / SECOND;
    let hours = (nanos / SECOND + 1_800) / 3_600;
    match seconds {
        ..1 => "Less than a second".into(),
        1 => "1 second".into(),
        2..60 => format!("{seconds} seconds"),
        60..120 => "About a minute".into(),
        120..3_600 => format!("{} minutes", seconds / 60),
        _ => match hours {
            ..=1 => "About an hour".into(),
            2..48 => format!("{hours} hours"),
            48..336 => format!("{} days", hours / 24),
            336..1_440 => format!("{} weeks", hours / 24 / 7),
            1_440..17_520 => format!("{} months", hours / 24 / 30),
            _ => format!("{} years", hours / 24 / 365),
        },
    }
}
