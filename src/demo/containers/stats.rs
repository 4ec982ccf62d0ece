//! Simulates the resource usage of task containers, in the format of cgroup v2.

use std::f64::consts::TAU;

use serde_json::{Value, json};

use crate::{
    http::response::{ApiResult, api_error, ok},
    render,
    sim::{Nanos, SECOND, Sim, SimState, SimTask},
};

/// The time in the story at which the leaking task reaches its memory limit.
pub(crate) const LEAK_KILLED_AT: Nanos = 150 * SECOND;
const LEAKING_SERVICE: &str = "mon_agent";
const LEAKING_NODE: &str = "mgr-1";
/// The memory that usage is scaled to for a task without a limit.
const UNLIMITED_MEMORY: f64 = 256.0 * 1024.0 * 1024.0;
/// The waves in the load, as their period in seconds and their share of the average.
const WAVES: [(i64, f64); 3] = [(47, 0.08), (211, 0.2), (613, 0.27)];
const PAGE_CACHE_BYTES: u64 = 2 << 20;

/// The average load of a container.
struct Load {
    cores: f64,
    /// The share of the memory limit that is in use.
    memory: f64,
    /// Bytes per second.
    network: f64,
    /// Bytes per second.
    disk: f64,
}

fn load_of(image: &str) -> Load {
    let (cores, memory, network, disk) = match image.split(':').next().unwrap_or(image) {
        "shop/web" => (0.14, 0.42, 220e3, 0.0),
        "shop/api" => (0.31, 0.55, 90e3, 4e3),
        "shop/worker" => (0.22, 0.48, 12e3, 30e3),
        "postgres" => (0.58, 0.66, 310e3, 1.8e6),
        "edge/proxy" | "traefik" => (0.06, 0.30, 640e3, 2e3),
        "shop/blog" => (0.04, 0.52, 45e3, 0.0),
        "redis" => (0.09, 0.61, 130e3, 40e3),
        name if name.ends_with("/invoice-renderer") => (0.36, 0.58, 20e3, 250e3),
        name if name.ends_with("/notification-dispatcher") => (0.05, 0.17, 35e3, 0.0),
        _ => (0.015, 0.35, 3e3, 1e3),
    };
    Load { cores, memory, network, disk }
}

/// Returns how many seconds of work the demo is ahead of its average load at the time `at`. It
/// changes more slowly than time passes, so a counter that includes it never decreases.
pub(super) fn swing(at: Nanos) -> f64 {
    let wave = |(period, amplitude): (i64, f64)| {
        let phase = (at % (period * SECOND)) as f64 / (period * SECOND) as f64;
        amplitude * period as f64 / TAU * (TAU * phase).sin()
    };
    WAVES.into_iter().map(wave).sum()
}

fn memory_limit(task: &SimTask) -> Option<f64> {
    let template: Value = serde_json::from_str(&task.template).ok()?;
    template["Resources"]["Limits"]["MemoryBytes"].as_f64().filter(|bytes| *bytes > 0.0)
}

/// What the tasks of one node use on average.
#[derive(Default)]
pub(crate) struct NodeLoad {
    pub cores: f64,
    pub memory: u64,
    /// The CPU time of all tasks so far, including those that have ended.
    pub cpu_seconds: f64,
}

pub(crate) fn node_load(sim: &Sim, node: &str) -> NodeLoad {
    let mut total = NodeLoad::default();
    let tasks = sim.tasks.values().filter(|task| task.node.as_deref() == Some(node));
    for task in tasks.filter(|task| task.started > 0) {
        let load = load_of(&task.image);
        let end = if task.is_terminal() { task.since } else { sim.now };
        let seconds = (end - task.started).max(0) as f64 / SECOND as f64;
        total.cpu_seconds += load.cores * (seconds + swing(end) - swing(task.started));
        if !task.is_terminal() {
            total.cores += load.cores;
            total.memory += (memory_limit(task).unwrap_or(UNLIMITED_MEMORY) * load.memory) as u64;
        }
    }
    total
}

fn is_leaking(sim: &Sim, task: &SimTask) -> bool {
    let node = task.node.as_ref().and_then(|id| sim.nodes.get(id));
    !sim.story.is_empty()
        && sim.tour_position.is_none()
        && task.started < sim.story_started_at + LEAK_KILLED_AT
        && node.is_some_and(|node| node.hostname == LEAKING_NODE)
        && sim.services.get(&task.service).is_some_and(|s| s.name() == LEAKING_SERVICE)
}

/// Kills the leaking task, as the kernel would at its memory limit.
pub(crate) fn kill_leaking_task(sim: &mut Sim) {
    let mut running = sim.tasks.iter().filter(|(_, task)| task.state == SimState::Running);
    if let Some((&number, _)) = running.find(|(_, task)| is_leaking(sim, task)) {
        sim.fail(number, SimState::Failed, 137, "task: non-zero exit (137)");
    }
}

/// Handles `GET /containers/{id}/stats`. Unlike a real engine, this one also serves the containers
/// of other nodes, because `demo-serve` gives them no engines.
pub(crate) fn stats(sim: &Sim, id: &str) -> ApiResult {
    let task = sim.tasks.values().find(|task| task.container.as_deref() == Some(id));
    let (image, started, is_running) = match (task, super::find_standalone(sim, id)) {
        (Some(task), _) => (&*task.image, task.started, task.state == SimState::Running),
        (None, Some((image, started, ended))) => (image, started, ended.is_none()),
        (None, None) => return Err(api_error(404, format!("No such container: {id}"))),
    };
    if !is_running {
        return Ok(ok(&json!({ "id": id, "read": "0001-01-01T00:00:00Z", "memory_stats": {} })));
    }
    let load = load_of(image);
    let seconds = (sim.now - started) as f64 / SECOND as f64;
    // A number from 0 to 1 that makes the replicas of a service differ.
    let variation = f64::from(id.bytes().fold(0, u8::wrapping_add)) / 255.0;
    let wave = |period: f64| TAU * (seconds / period + variation);
    let busy_seconds = seconds + swing(sim.now) - swing(started);
    let counter = |rate: f64| (rate * (0.8 + 0.4 * variation) * busy_seconds) as u64;
    let limit = task.and_then(memory_limit);
    let mut share = load.memory * (0.9 + 0.2 * variation + 0.04 * wave(97.0).sin());
    if task.is_some_and(|task| is_leaking(sim, task)) {
        let progress = (sim.now - sim.story_started_at) as f64 / LEAK_KILLED_AT as f64;
        share += (0.99 - share) * progress.clamp(0.0, 1.0).sqrt();
    }
    let memory = (limit.unwrap_or(UNLIMITED_MEMORY) * share) as u64;
    Ok(ok(&json!({
        "id": id,
        "read": render::time(sim.now),
        "cpu_stats": {
            "cpu_usage": { "total_usage": counter(load.cores * 1e9) },
            "system_cpu_usage": (sim.now - sim.created) * 4,
            "online_cpus": 4,
            "throttling_data": { "periods": 0, "throttled_periods": 0, "throttled_time": 0 },
        },
        "memory_stats": {
            "usage": memory + PAGE_CACHE_BYTES,
            "stats": { "anon": memory, "inactive_file": PAGE_CACHE_BYTES },
            "limit": limit.map_or(8 << 30, |limit| limit as u64),
        },
        "networks": {
            "eth0": { "rx_bytes": counter(load.network * 0.4), "tx_bytes": counter(load.network) },
        },
        "blkio_stats": { "io_service_bytes_recursive": [
            { "major": 8, "minor": 0, "op": "read", "value": counter(load.disk * 0.3) },
            { "major": 8, "minor": 0, "op": "write", "value": counter(load.disk) },
        ] },
    })))
}
