//! Measures the scrape time and memory of `skep monitor` against the simulated Swarm.

use std::time::Duration;

use super::{
    median,
    monitor_process::{MonitorProcess, Receiver},
    ms, print_row,
    process::{DemoServer, Skep, memory, scratch_dir},
    ratio,
    scale::all_tasks_loaded,
};

const MIB: f64 = 1_048_576.0;
const SWARM: [&str; 6] = ["--nodes", "5000", "--services", "2000", "--tasks", "100000"];
const SETTLE_TIME: Duration = Duration::from_secs(20);
const SCRAPE_INTERVAL: Duration = Duration::from_secs(5);
/// One hour of scrapes.
const SOAK_SCRAPES: usize = 720;

fn start(server: &DemoServer, receiver: &Receiver) -> MonitorProcess {
    let hosts = [format!("unix://{}", server.socket.display())];
    let config = format!("[[notify]]\ntype = 'webhook'\nurl = '{}'", receiver.url);
    let monitor = MonitorProcess::start(&scratch_dir(), &hosts, &config);
    monitor.wait_until_healthy();
    monitor
}

/// Measures a scrape, and compares the monitor's peak memory with that of the UI.
pub fn largest() {
    let server = DemoServer::start(&SWARM);
    let monitor = start(&server, &Receiver::start(&[]));
    std::thread::sleep(SETTLE_TIME);
    let mut text = String::new();
    let scrape = median(21, || text = monitor.get("/metrics").1);
    let series = text.lines().filter(|line| !line.starts_with('#')).count();
    let size = text.len() as f64 / MIB;
    let detail = format!("{:.0} ms for {series} series, {size:.1} MiB", ms(scrape));
    print_row("monitor: scrape time / 100 ms", ratio(scrape, Duration::from_millis(100)), &detail);
    let ours = memory(monitor.pid(), "VmHWM") as f64 / MIB;
    drop(monitor);

    let ui = Skep::start(&server.socket, &["--view", "tasks"]);
    ui.wait_for(ui.started_at, "all tasks to load", all_tasks_loaded);
    std::thread::sleep(SETTLE_TIME);
    let theirs = memory(ui.pid(), "VmHWM") as f64 / MIB;
    let detail = format!("{ours:.0} MiB / {theirs:.0} MiB");
    print_row("monitor: peak memory / the UI's", ours / theirs, &detail);
}

/// Scrapes for an hour while tasks fail, and compares the last two quarters. Failed tasks stay in
/// Swarm's task history, so the model itself grows at first.
pub fn soak() {
    let server = DemoServer::start(&[&SWARM[..], &["--churn", "500"]].concat());
    let receiver = Receiver::start(&[]);
    let monitor = start(&server, &receiver);
    let sample = |_| {
        std::thread::sleep(SCRAPE_INTERVAL);
        monitor.get("/metrics");
        memory(monitor.pid(), "VmRSS") as f64 / MIB
    };
    let samples: Vec<f64> = (0..SOAK_SCRAPES).map(sample).collect();
    let mean = |part: &[f64]| part.iter().sum::<f64>() / part.len() as f64;
    let quarters: Vec<f64> = samples.chunks(SOAK_SCRAPES / 4).map(mean).collect();
    let detail = format!("{quarters:.0?} MiB by quarter; {} messages", receiver.requests().len());
    let label = "monitor soak: memory in the last quarter / in the third";
    print_row(label, quarters[3] / quarters[2], &detail);
}
