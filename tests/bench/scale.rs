//! End-to-end benchmarks of skep on a pseudo-terminal against the largest simulated Swarm.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use super::{
    ms,
    process::{Served, Skep, cpu, curl, memory},
    ratio, row,
};

const MB: f64 = 1_048_576.0;
/// Number of times that skep's load time is compared with curl's.
const PAIRS: usize = 15;
const LARGEST: &[&str] = &["--nodes", "5000", "--services", "2000", "--tasks", "100000"];

/// Returns true once all tasks have loaded. Until then, the header shows an ellipsis.
pub fn all_counted(screen: &str) -> bool {
    screen.lines().next().is_some_and(|l| l.contains("tasks ") && !l.contains('…'))
}

/// Compares skep's load time with `curl` fetching the same lists. Returns skep's peak resident
/// memory in bytes.
pub fn load(socket: &Path, what: &str) -> u64 {
    let lists = ["/nodes", "/services?status=true", "/tasks"];
    let mut loads = Vec::new();
    let mut resident = 0;
    for _ in 0..PAIRS {
        // Measure back to back, so that other load on the machine affects both equally.
        let plain = curl(socket, &lists);
        let skep = Skep::start(socket, &["--view", "tasks"]);
        let first = skep.until(skep.begun, "the first frame", |s| s.contains("skep"));
        let took = skep.until(skep.begun, "all tasks to load", all_counted);
        std::thread::sleep(Duration::from_secs(2));
        resident = resident.max(memory(skep.pid(), "VmHWM"));
        loads.push((ratio(took, plain), took, plain, first));
    }
    loads.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (least, most) = (loads[0].0, loads[PAIRS - 1].0);
    let (middle, took, plain, first) = loads[PAIRS / 2];
    let detail = format!(
        "{:.0} ms / {:.0} ms, median of {PAIRS} pairs (ratios {least:.2} to {most:.2}); first frame \
         after {:.0} ms",
        ms(took),
        ms(plain),
        ms(first)
    );
    row(what, middle, &detail);
    resident
}

/// Measures load time and memory for 100,000 tasks, then CPU and key latency at 500 task changes
/// per second.
pub fn largest() {
    let served = Served::start(LARGEST);
    let what = "load 100,000 tasks / curl of the same lists";
    let resident = load(&served.socket, what);
    let detail = format!("{:.0} MiB peak", resident as f64 / MB);
    row("resident memory with 100,000 tasks / 150 MiB", resident as f64 / MB / 150.0, &detail);
    drop(served);

    let mut args = LARGEST.to_vec();
    args.extend(["--churn", "500"]);
    let served = Served::start(&args);
    let mut skep = Skep::start(&served.socket, &["--view", "tasks"]);
    skep.until(skep.begun, "all tasks to load", all_counted);
    // Let the engine and skep settle after startup.
    std::thread::sleep(Duration::from_secs(5));
    let (ours, theirs, begun) = (cpu(skep.pid()), cpu(served.pid()), Instant::now());
    std::thread::sleep(Duration::from_secs(20));
    let used = (cpu(skep.pid()) - ours).as_secs_f64() / begun.elapsed().as_secs_f64();
    let engine = (cpu(served.pid()) - theirs).as_secs_f64() / begun.elapsed().as_secs_f64();
    let detail =
        format!("{:.1}% of a core (simulated Swarm: {:.0}%)", used * 100.0, engine * 100.0);
    row("500 task changes per second: CPU / 25%", used / 0.25, &detail);

    let at = |s: &str| s.lines().position(|l| l.contains('›'));
    let mut times = Vec::new();
    for i in 0..400 {
        let before = at(&skep.screen());
        let begun = Instant::now();
        skep.keys(if i % 20 < 10 { "j" } else { "k" });
        times.push(skep.until(begun, "the cursor to move", |s| at(s) != before));
        // Vary the delay so that keys don't synchronize with frames or polling.
        std::thread::sleep(Duration::from_millis(17 + (i * 7) % 23));
    }
    times.sort();
    let (p50, p99) = (times[times.len() / 2], times[times.len() * 99 / 100]);
    let worst = times[times.len() - 1];
    let detail =
        format!("p99 {:.1} ms, median {:.1} ms, max {:.1} ms", ms(p99), ms(p50), ms(worst));
    row(
        "500 task changes per second: p99 key latency / 16 ms",
        ratio(p99, Duration::from_millis(16)),
        &detail,
    );
    let bytes = skep.written();
    std::thread::sleep(Duration::from_secs(5));
    let busy = (skep.written() - bytes) as f64 / 5.0;
    println!("| 500 task changes per second: terminal output | | {busy:.0} B/s |");
}
