//! Measures what sampling CPU and memory costs the engine and skep.

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use super::{
    cost::real_engine,
    print_row,
    process::{DemoServer, Skep, memory, total_cpu_time},
    scale::all_tasks_loaded,
};
use crate::support::skep_command;

const MIB: f64 = 1_048_576.0;
/// Time for skep to sample every task a few times.
const SETTLE_TIME: Duration = Duration::from_secs(20);
const MEASURE_TIME: Duration = Duration::from_secs(30);

/// Measures skep's extra memory while it samples 5,000 tasks. A task's history is allocated in full
/// with its first sample, so the result does not depend on how long skep runs.
pub fn sampler_memory() {
    let server = DemoServer::start(&["--nodes", "50", "--services", "250", "--tasks", "5000"]);
    let resident = |view: &str, ready: &str| {
        let skep = Skep::start(&server.socket, &["--view", view]);
        skep.wait_for(skep.started_at, view, |s| all_tasks_loaded(s) && s.contains(ready));
        std::thread::sleep(SETTLE_TIME);
        memory(skep.pid(), "VmRSS") as f64 / MIB
    };
    let without = resident("overview", "Services");
    let with = resident("usage", "K/s");
    let detail = format!("{with:.1} MiB with sampling, {without:.1} MiB without");
    print_row("extra memory for 5,000 sampled tasks / 10 MiB", (with - without) / 10.0, &detail);
}

/// Compares the engine CPU that skep and `docker stats` cause for 50 containers on one node.
pub fn engine_cpu() {
    let Some(socket) = real_engine() else { return };
    let host = format!("unix://{}", socket.display());
    let docker = |args: &str| {
        let mut command = Command::new("docker");
        command.args(["-H", &host]).args(args.split_whitespace()).stdout(Stdio::null());
        command
    };
    let node = docker("info --format {{.Swarm.NodeID}}").stdout(Stdio::piped()).output().unwrap();
    let create = format!(
        "service create --no-resolve-image --name sampled --replicas 50 --stop-grace-period 1s \
         --constraint node.id=={} lab/app:1.0 sleep 100000",
        String::from_utf8_lossy(&node.stdout)
    );
    assert!(docker(&create).status().unwrap().success());
    let cores = || {
        let used = || ["dockerd", "containerd", "containerd-shim"].map(total_cpu_time);
        std::thread::sleep(SETTLE_TIME);
        let before: Duration = used().iter().sum();
        std::thread::sleep(MEASURE_TIME);
        used().iter().sum::<Duration>().saturating_sub(before).div_duration_f64(MEASURE_TIME)
    };
    let baseline = cores();
    let mut skep = Skep::start(&socket, &["--view", "usage"]);
    skep.keys("/sampled\r");
    let ours = cores() - baseline;
    drop(skep);
    let mut stats = docker("stats").spawn().unwrap();
    let theirs = cores() - baseline;
    let _ = stats.kill();
    let _ = stats.wait();
    let _ = docker("service rm sampled").status();
    let [ours, theirs, baseline] = [ours, theirs, baseline].map(|cores| cores * 100.0);
    let detail =
        format!("{ours:.1}% / {theirs:.1}% of a core (baseline {baseline:.1}%); target 0.25");
    print_row("real, 50 containers: engine CPU / `docker stats`", ours / theirs, &detail);
}

/// Returns the CPU time of a process and of the children that it has waited for.
fn cpu_time_with_children(pid: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(4);
    Duration::from_millis(fields.map(|ticks| ticks.parse::<u64>().unwrap() * 10).sum())
}

/// Measures what the meters of the Nodes view cost skep's machine, for each reading of a real node
/// over SSH. The result is scaled to 50 nodes, each of which is read every 10 seconds.
pub fn host_meters() {
    const INTERVAL: Duration = Duration::from_secs(5);
    const READINGS_PER_SECOND_OF_50_NODES: f64 = 5.0;
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| meters | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let endpoint = format!("ssh://{host}");
    let listed = skep_command().args(["-H", &endpoint, "nodes", "--json"]).output().unwrap();
    let listed: serde_json::Value = serde_json::from_slice(&listed.stdout).unwrap();
    let nodes = listed["nodes"].as_array().unwrap();
    assert!(nodes.len() <= 25 && nodes.iter().all(|node| node["cpu_percent"].is_number()));

    let cores = |view: &str, ready: &str| {
        let mut skep = Skep::with_args(&["-H", &endpoint, "--view", view]);
        skep.wait_for(skep.started_at, view, |screen| screen.contains(ready));
        // The preview would add the samples of one node's tasks.
        skep.keys("H");
        std::thread::sleep(SETTLE_TIME);
        let before = cpu_time_with_children(skep.pid());
        std::thread::sleep(MEASURE_TIME);
        (cpu_time_with_children(skep.pid()) - before).div_duration_f64(MEASURE_TIME)
    };
    let extra = cores("nodes", "DISK") - cores("secrets", "Secrets");
    let per_reading = extra * INTERVAL.as_secs_f64() / nodes.len() as f64;
    let scaled = per_reading * READINGS_PER_SECOND_OF_50_NODES;
    let detail = format!(
        "{:.0} ms of CPU for each reading, measured on {} nodes",
        per_reading * 1e3,
        nodes.len()
    );
    print_row("meters of 50 nodes / one core", scaled, &detail);
}
