//! Measures startup time and idle cost with many Swarms open in one skep process.

use std::{
    fmt::Write,
    time::{Duration, Instant},
};

use super::{
    ms, print_row,
    process::{DemoServer, Skep, cpu_time, memory, scratch_dir},
    ratio,
};

const SWARMS: usize = 50;
/// The size of each Swarm.
const SIZE: &[&str] = &["--nodes", "200", "--services", "60", "--tasks", "3000"];
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// How long to measure the idle cost, after startup has settled.
const MEASURE_TIME: Duration = Duration::from_secs(60);

/// Starts `count` simulated Swarms with `args`, and opens them in the Clusters view.
fn open(prefix: &str, count: usize, args: &[&str]) -> (Vec<DemoServer>, Skep) {
    let mut servers = Vec::new();
    let mut config = String::new();
    for index in 0..count {
        let seed = index.to_string();
        let name = format!("{prefix}{index:02}");
        let args = [args, &["--seed", &seed]].concat();
        servers.push(DemoServer::start_with_socket(&format!("{name}.sock"), &args));
        let socket = servers[index].socket.display();
        let _ =
            write!(config, "[[cluster]]\nname = \"{name}\"\nendpoints = [\"unix://{socket}\"]\n");
    }
    let file = scratch_dir().join("clusters.toml");
    std::fs::write(&file, config).unwrap();
    let skep = Skep::with_args(&["--config", &file.display().to_string(), "--view", "clusters"]);
    (servers, skep)
}

pub fn clusters() {
    mostly_idle();
    failing();
}

/// Opens 30 Swarms of 100 nodes and 1,000 tasks. In each, one task changes every second.
fn failing() {
    let (_servers, skep) = open("f", 30, &["--nodes", "100", "--tasks", "1000", "--churn", "1"]);
    std::thread::sleep(SETTLE_TIME);
    let used = cpu_time(skep.pid());
    let started_at = Instant::now();
    std::thread::sleep(MEASURE_TIME);
    let used = (cpu_time(skep.pid()) - used).div_duration_f64(started_at.elapsed());
    let detail = format!("{:.1}% of a core", used * 100.0);
    print_row("30 Swarms with failing tasks: CPU / 6%", used / 0.06, &detail);
}

/// Opens 50 Swarms of 200 nodes and 3,000 tasks. In each, one task changes every ten seconds.
fn mostly_idle() {
    let (_servers, skep) = open("s", SWARMS, &[SIZE, &["--churn", "0.1"]].concat());
    // The list is longer than the screen, so the visible rows stand in for the rest. Clusters at
    // the end of the list connect last.
    let first_frame = skep.wait_for(skep.started_at, "the first frame", |s| s.contains("s00"));
    let all_connected =
        skep.wait_for(skep.started_at, "all clusters to connect", |s| !s.contains("connecting"));
    let detail = format!(
        "{:.1} s; first frame after {:.0} ms",
        all_connected.as_secs_f64(),
        ms(first_frame)
    );
    print_row(
        &format!("{SWARMS} Swarms: time to connect to all / 2 s"),
        ratio(all_connected, Duration::from_secs(2)),
        &detail,
    );
    std::thread::sleep(SETTLE_TIME);
    let used = cpu_time(skep.pid());
    let written = skep.bytes_written();
    let started_at = Instant::now();
    std::thread::sleep(MEASURE_TIME);
    let elapsed = started_at.elapsed().as_secs_f64();
    let used = (cpu_time(skep.pid()) - used).as_secs_f64() / elapsed;
    let written = (skep.bytes_written() - written) as f64 / elapsed;
    let resident = memory(skep.pid(), "VmRSS") as f64 / 1_048_576.0;
    print_row(
        "mostly idle Swarms: CPU / 5%",
        used / 0.05,
        &format!("{:.1}% of a core", used * 100.0),
    );
    print_row(
        "mostly idle Swarms: terminal output / 1,000 B/s",
        written / 1_000.0,
        &format!("{written:.0} B/s"),
    );
    println!(
        "| mostly idle Swarms: resident memory | | {resident:.0} MiB, {} tasks |",
        SWARMS * 3_000
    );
}
