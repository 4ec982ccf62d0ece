//! Measures what a wall costs the leader of a real Swarm: its CPU time and its live heap.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use super::{
    cost::real_engine,
    print_row,
    process::{Skep, cpu_time},
};

const SERVICES: usize = 20;
const SETTLE_TIME: Duration = Duration::from_secs(30);
const PERIOD: Duration = Duration::from_secs(60);
const CPU_TARGET: f64 = 0.02;

/// One line every ten seconds.
const QUIET: &str = "while sleep 10; do echo INFO finished the job; done";
/// Ten lines a second, each on its own.
const CHATTY: &str = "while sleep .1; do echo INFO finished the job; done";
/// 5,000 lines a second.
const FLOOD: &str = "while sleep .1; do yes INFO finished the job | head -n 500; done";

struct Load {
    cpu_share: f64,
    heap_growth: f64,
}

/// Needs an otherwise empty Swarm with a worker, whose leader serves `SKEP_BENCH_SOCKET`.
pub fn wall() {
    let Some(socket) = real_engine() else { return };
    for (label, first, others) in [
        ("quiet services", QUIET, QUIET),
        ("chatty services", CHATTY, CHATTY),
        ("a flood", FLOOD, QUIET),
    ] {
        for number in 0..SERVICES {
            create_service(&socket, number, if number == 0 { first } else { others });
        }
        compare(&socket, label);
        for number in 0..SERVICES {
            docker(&socket, &["service", "rm", &format!("followed{number}")]);
        }
    }
}

fn compare(socket: &Path, label: &str) {
    let without_wall = measure(socket);
    // In manager-only mode, every line passes through the leader.
    let skep = Skep::start(socket, &["--wall", "--manager-only"]);
    skep.wait_for(skep.started_at, "all logs to be read", |screen| {
        screen.contains("following logs")
    });
    let with_wall = measure(socket);
    drop(skep);

    print_row(
        &format!("real, {label}: the leader's CPU for a wall, with its polling / 2% of a core"),
        (with_wall.cpu_share - without_wall.cpu_share) / CPU_TARGET,
        &format!(
            "{:.2}% with and {:.2}% without a wall; the live heap changes by {:+.0} KB and {:+.0} KB a minute",
            with_wall.cpu_share * 100.0,
            without_wall.cpu_share * 100.0,
            with_wall.heap_growth / 1e3,
            without_wall.heap_growth / 1e3,
        ),
    );
}

fn measure(socket: &Path) -> Load {
    std::thread::sleep(SETTLE_TIME);
    let pid = engine_pid(socket);
    let heap_before = live_heap(socket);
    let cpu_before = cpu_time(pid);
    let started_at = Instant::now();
    std::thread::sleep(PERIOD);
    let cpu_share = (cpu_time(pid) - cpu_before).as_secs_f64() / started_at.elapsed().as_secs_f64();
    Load { cpu_share, heap_growth: live_heap(socket) - heap_before }
}

fn create_service(socket: &Path, number: usize, script: &str) {
    let name = format!("--name=followed{number}");
    let options =
        ["--detach", "--no-resolve-image", "--stop-grace-period=1s", "--log-opt=max-size=10m"];
    let task = ["--constraint=node.role==worker", &name, "lab/app:1.0", "sh", "-c", script];
    docker(socket, &[&["service", "create"], &options[..], &task].concat());
}

fn docker(socket: &Path, args: &[&str]) {
    let host = format!("unix://{}", socket.display());
    let output = Command::new("docker").args(["-H", &host]).args(args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the process that listens on `socket`.
fn engine_pid(socket: &Path) -> u32 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let stream = runtime.block_on(tokio::net::UnixStream::connect(socket)).unwrap();
    stream.peer_cred().unwrap().pid().unwrap().unsigned_abs()
}

/// Returns the bytes of the engine's heap that survive two garbage collections. The first one only
/// moves the contents of Go's pools.
fn live_heap(socket: &Path) -> f64 {
    let url = "http://docker/debug/pprof/heap?gc=1&debug=1";
    let output =
        Command::new("curl").args(["-s", "--unix-socket"]).arg(socket).args([url, url]).output();
    let profiles = String::from_utf8(output.unwrap().stdout).unwrap();
    let mut sizes = profiles.lines().filter_map(|line| line.strip_prefix("# HeapAlloc = "));
    sizes.next_back().unwrap().parse().unwrap()
}
