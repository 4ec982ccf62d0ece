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
