//! Benchmarks, run with `cargo bench`. They are not tests, because a slow machine must not fail a
//! build. Results are ratios measured within one run, which vary far less than absolute times.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "benchmarks print their results")]

#[path = "../support/mod.rs"]
mod support;

mod clusters;
mod commands;
mod cost;
mod crashes;
mod following;
mod forward;
mod log_search;
mod monitor;
mod outages;
mod process;
mod reactions;
mod releases;
mod scale;
mod soak;
mod tables;
mod traffic;
mod usage;
mod via_swarm;
mod volumes;

use std::{
    cell::Cell,
    fmt::Write,
    hint::black_box,
    rc::Rc,
    time::{Duration, Instant},
};

use cluster_fixture::{Cluster, NOW, cluster};
use crashes::Scenario;
use driver::Driver;
use ratatui::{Terminal, backend::CrosstermBackend};
use skep::{
    cluster::{
        Delta, ListId, ListScope, NodeState, Store, Task, TaskState,
        wiring::{ContainerWiring, Topology, Wiring},
    },
    engine::TaskReader,
    triage::{Thresholds, Triage, problems},
    ui::draw,
};
use support::{cluster_fixture, driver, forward_process, live, monitor_process};

/// Calls `run` `runs` times and returns the median duration.
fn median(runs: usize, mut run: impl FnMut()) -> Duration {
    let mut times: Vec<Duration> = (0..runs)
        .map(|_| {
            let started_at = Instant::now();
            run();
            started_at.elapsed()
        })
        .collect();
    times.sort();
    times[runs / 2]
}

fn ratio(a: Duration, b: Duration) -> f64 {
    a.as_secs_f64() / b.as_secs_f64().max(1e-9)
}

fn print_row(label: &str, ratio: f64, detail: &str) {
    println!("| {label} | {ratio:.2} | {detail} |");
}

/// Returns a list of `count` running tasks in the engine's JSON format, at 1.1 KB per task.
fn json(count: usize) -> String {
    let mut out = String::from("[");
    for i in 0..count {
        if i > 0 {
            out.push(',');
        }
        let _ = write!(
            out,
            r#"{{"ID":"{i:025}","Version":{{"Index":{i}}},"CreatedAt":"2026-11-21T07:48:57.73066915Z","UpdatedAt":"2026-11-21T07:49:03.075069828Z","Labels":{{}},"Spec":{{"ContainerSpec":{{"Image":"registry.local/team/app:1.{}@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef","Args":["sh","-c","while true; do echo hello; sleep 1; done"],"Env":["A=1","LOG_LEVEL=info","URL=http:\/\/a\/?x=1\u0026y=2"],"Init":false,"DNSConfig":{{}},"Isolation":"default"}},"Resources":{{"Limits":{{"MemoryBytes":67108864}},"Reservations":{{"NanoCPUs":100000000}}}},"Placement":{{}},"Networks":[{{"Target":"8qg1bnbjz9qup72ynfj0j4mk2"}}],"ForceUpdate":0}},"ServiceID":"service{:018}","Slot":{},"NodeID":"node{:021}","Status":{{"Timestamp":"2026-11-21T07:49:03.062077219Z","State":"running","Message":"started","ContainerStatus":{{"ContainerID":"85b592990be927be237aaf147209258f4e0c94d0e844e036e8ee7ba17404138e","PID":823,"ExitCode":0}},"PortStatus":{{}}}},"DesiredState":"running","Volumes":null}}"#,
            i % 7,
            i % 2000,
            i / 2000 + 1,
            i % 500,
        );
    }
    out.push(']');
    out
}

fn decode(json: &[u8]) -> Vec<Task> {
    let mut reader = TaskReader::default();
    let mut out = Vec::new();
    for chunk in json.chunks(64 << 10) {
        out.extend(reader.feed(chunk).unwrap());
    }
    reader.finish().unwrap();
    out
}

fn large_cluster(services: usize, tasks_each: u64) -> Cluster {
    let mut c = cluster().manager("m1");
    for n in 0..50 {
        c = c.node(&format!("node-{n:03}"));
    }
    for s in 0..services {
        c = c.service(&format!("stack_svc{s:04}"), tasks_each);
    }
    c
}

fn decoding() {
    let json = json(100_000);
    let copy = median(5, || {
        black_box(json.as_bytes().to_vec());
    });
    let elapsed = median(3, || {
        black_box(decode(json.as_bytes()));
    });
    let detail = format!(
        "{:.0} MB in {:.0} ms; a copy takes {:.0} ms",
        json.len() as f64 / 1e6,
        elapsed.as_secs_f64() * 1e3,
        copy.as_secs_f64() * 1e3
    );
    print_row("decode a list of 100,000 tasks / copy its bytes", ratio(elapsed, copy), &detail);
}

/// Applies 500 changed tasks to `store`.
fn apply_batch(store: &mut Store, tasks: &[Task], round: u64) {
    let list = ListId(100 + round);
    let changed: Vec<Task> = tasks
        .iter()
        .take(500)
        .map(|t| {
            let mut t = t.clone();
            t.version += 1_000_000 + round;
            t.state = if round.is_multiple_of(2) { TaskState::Failed } else { TaskState::Running };
            t
        })
        .collect();
    let scope = ListScope::Services(vec![tasks[0].service.clone()]);
    store.apply(Delta::TasksBegin(list, scope), NOW);
    store.apply(Delta::Tasks(list, changed), NOW);
    store.apply(Delta::TasksAbort(list), NOW);
}

fn applying(small: &Cluster, large: &Cluster) {
    let time = |c: &Cluster| {
        let mut store = c.store();
        let mut round = 0;
        median(9, || {
            round += 1;
            apply_batch(&mut store, &c.tasks, round);
        })
    };
    let a = time(large);
    let b = time(small);
    let detail = format!("{:.2} ms / {:.2} ms", a.as_secs_f64() * 1e3, b.as_secs_f64() * 1e3);
    print_row("apply 500 changed tasks to 100,000 / to 1,000", ratio(a, b), &detail);
}

fn drawing(small: &Cluster, large: &Cluster) {
    for (key, name) in [
        ("1", "Overview"),
        ("2", "Services"),
        ("3", "Nodes"),
        ("4", "Tasks"),
        ("5", "Events"),
        ("7", "Problems"),
    ] {
        let time = |c: &Cluster| {
            let mut driver = Driver::new(c, true);
            driver.keys(key);
            let mut terminal = Terminal::new(ratatui::backend::TestBackend::new(120, 40)).unwrap();
            median(25, || {
                terminal.draw(|frame| draw(&driver.app, frame)).unwrap();
            })
        };
        let a = time(large);
        let b = time(small);
        let detail = format!("{:.2} ms / {:.2} ms", a.as_secs_f64() * 1e3, b.as_secs_f64() * 1e3);
        print_row(&format!("draw {name} with 100,000 tasks / with 1,000"), ratio(a, b), &detail);
    }
}

/// Benchmarks the rules on 5,000 nodes, 2,000 services and 100,000 tasks. Measures a full
/// evaluation, incremental updates, and the longest input delay while a node failure forces
/// a full reevaluation.
fn triage() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3");
    for n in 0..4_997 {
        c = c.node(&format!("node-{n:04}"));
    }
    c = c.network("back", "10.0.0.0/8");
    // Traefik routes to every service, and each of them names the previous one.
    for s in 0..2_000 {
        c = c.service(&format!("stack_svc{s:04}"), 50);
        let container = match s {
            0 => {
                serde_json::json!({ "Image": "traefik:v3.7", "Args": ["--providers.swarm.endpoint=tcp://api:2375"] })
            }
            _ => serde_json::json!({ "Env": [format!("API_URL=http://stack_svc{:04}", s - 1)] }),
        };
        c.last().wiring = ContainerWiring::read(&container).into();
        c.last().labels = vec![
            (
                format!("traefik.http.routers.r{s}.rule").into(),
                format!("Host(`{s}.example`)").into(),
            ),
            (format!("traefik.http.services.s{s}.loadbalancer.server.port").into(), "80".into()),
        ];
    }
    let mut store = c.store();
    let thresholds = Thresholds::default();
    let full_evaluation = median(5, || {
        // The store caches the wiring, so derive it again as a spec change would.
        black_box(Wiring::new(&Topology::of(&store)));
        black_box(problems(&store, NOW, &thresholds));
    });
    let detail = format!("{:.0} ms", ms(full_evaluation));
    print_row(
        "evaluate all rules on 100,000 tasks / 200 ms",
        ratio(full_evaluation, Duration::from_millis(200)),
        &detail,
    );
    let mut triage = Triage::new(thresholds);
    store.take_dirty();
    triage.evaluate_all(&store, NOW);
    let mut round = 0;
    for services in [1, 50, 500] {
        let mut times: Vec<Duration> = (0..25)
            .map(|_| {
                round += 1;
                let bad = round % 2 == 1;
                let changed: Vec<Task> = (0..services)
                    .map(|s| {
                        let mut t = c.tasks[s * 50].clone();
                        t.version += 1_000_000 + round;
                        t.state = if bad { TaskState::Failed } else { TaskState::Running };
                        t.err = if bad { "task: non-zero exit (1)".into() } else { "".into() };
                        t
                    })
                    .collect();
                let list = ListId(1_000 + round);
                store.apply(Delta::TasksBegin(list, ListScope::Services(vec![])), NOW);
                store.apply(Delta::Tasks(list, changed), NOW);
                store.apply(Delta::TasksAbort(list), NOW);
                let started_at = Instant::now();
                triage.update(&mut store, NOW);
                started_at.elapsed()
            })
            .collect();
        times.sort();
        let elapsed = times[times.len() / 2];
        let detail = format!("{:.2} ms, max {:.2} ms", ms(elapsed), ms(times[times.len() - 1]));
        let name = format!("one batch of rules after a task change in {services} services / 5 ms");
        print_row(&name, ratio(elapsed, Duration::from_millis(5)), &detail);
    }
    let mut nodes = c.nodes.clone();
    nodes[4_000].state = NodeState::Down;
    nodes[4_000].version += 1_000_000;
    store.apply(Delta::Nodes(nodes), NOW);
    let mut batches = 0;
    let mut worst = Duration::ZERO;
    loop {
        let started_at = Instant::now();
        triage.update(&mut store, NOW);
        worst = worst.max(started_at.elapsed());
        batches += 1;
        if !triage.has_work() {
            break;
        }
    }
    let detail = format!("{:.1} ms; {batches} batches, with input handled between them", ms(worst));
    let name = "slowest batch of rules after a node failure / one frame";
    print_row(name, ratio(worst, Duration::from_millis(33)), &detail);
}

/// A writer that only counts bytes.
#[derive(Clone, Default)]
struct ByteCounter(Rc<Cell<usize>>);

impl std::io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.set(self.0.get() + bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Measures terminal output per second while nothing changes.
fn idle_bytes() {
    let mut driver = Driver::new(&cluster_fixture::shop(), true);
    let sent = ByteCounter::default();
    let mut terminal = Terminal::with_options(
        CrosstermBackend::new(sent.clone()),
        ratatui::TerminalOptions {
            viewport: ratatui::Viewport::Fixed(ratatui::layout::Rect::new(0, 0, 120, 40)),
        },
    )
    .unwrap();
    terminal.draw(|frame| draw(&driver.app, frame)).unwrap();
    let first = sent.0.get();
    let seconds = 60;
    for _ in 0..seconds {
        driver.send_deltas(vec![]);
        driver.advance_secs(1);
        terminal.draw(|frame| draw(&driver.app, frame)).unwrap();
    }
    let bytes = (sent.0.get() - first) as f64 / f64::from(seconds);
    let detail = format!("{bytes:.0} B/s; the first frame is {first} bytes");
    print_row("idle terminal output at 120x40 / 300 B/s", bytes / 300.0, &detail);
}

/// Measures the memory use and filtering speed of a log with a million lines.
fn logs() {
    use skep::cluster::logs::{Buffer, LineKind, RawLine};
    let resident = || -> f64 {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
        let pages: f64 = statm.split_whitespace().nth(1).unwrap().parse().unwrap();
        pages * 4_096.0
    };
    let count = 1_000_000;
    let text = |i: usize| {
        format!("2026-11-21 10:00:00 INFO  request {i} took {} ms at /api/v1/orders/{i}", i % 977)
    };
    let before = resident();
    let mut buffer: Buffer<u32> = Buffer::with_limit(count);
    let mut bytes = 0;
    let started_at = Instant::now();
    for task in 0..20 {
        let lines = (0..count / 20).map(|i| {
            let text = text(i * 20 + task).into_bytes();
            bytes += text.len();
            RawLine { at: (i * 20 + task) as i64 + 1, kind: LineKind::Stdout, text }
        });
        let lines: Vec<_> = lines.collect();
        for chunk in lines.chunks(500) {
            buffer.extend(&(task as u32), chunk.iter().cloned(), |_| true);
        }
    }
    let ingest_time = started_at.elapsed();
    let memory = resident() - before;
    let detail =
        format!("{:.0} MB for {:.0} MB of text in {count} lines", memory / 1e6, bytes as f64 / 1e6);
    print_row("log memory / log text size", memory / bytes as f64, &detail);
    let frame = Duration::from_millis(33);
    let mut time_filter = |lines: usize| {
        median(5, || {
            buffer.refilter();
            buffer.filter_batch(lines, |line| line.text.contains("took 976"));
        })
    };
    let partial_time = time_filter(50_000);
    let batch_time = time_filter(100_000);
    print_row(
        "filter 50,000 lines / one frame",
        ratio(partial_time, frame),
        &format!("{:.1} ms", ms(partial_time)),
    );
    print_row(
        "one batch of filtering 1,000,000 lines / one frame",
        ratio(batch_time, frame),
        &format!("{:.1} ms; 10 batches, with input handled between them", ms(batch_time)),
    );
    println!("| ingest 1,000,000 lines from 20 tasks | | {:.2} s |", ingest_time.as_secs_f64());
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// Runs the default benchmarks, or only those named, as in `cargo bench -- triage`.
fn main() {
    let names: Vec<String> = std::env::args().skip(1).filter(|a| !a.starts_with('-')).collect();
    let is_selected = |name: &str| names.is_empty() || names.iter().any(|n| n == name);
    println!("| benchmark | ratio | result |\n|---|---|---|");
    if is_selected("decoding") {
        decoding();
    }
    if is_selected("screens") {
        let small = large_cluster(20, 50);
        let large = large_cluster(2_000, 50);
        applying(&small, &large);
        drawing(&small, &large);
        tables::tables(&large);
    }
    if is_selected("triage") {
        triage();
    }
    if is_selected("history") {
        tables::history();
    }
    if is_selected("open-nodes") {
        scale::open_nodes();
    }
    if is_selected("idle") {
        idle_bytes();
    }
    if is_selected("logs") {
        logs();
        tables::huge_log_line();
    }
    if is_selected("largest") {
        scale::largest();
    }
    if is_selected("monitor") {
        monitor::largest();
    }
    if is_selected("quiet") {
        cost::quiet();
    }
    if is_selected("usage") {
        usage::sampler_memory();
    }
    if is_selected("clusters") {
        clusters::clusters();
    }
    // These are slow or need a real Swarm, so they run only when named.
    for (name, benchmark) in [
        ("quiet-workers-real", cost::quiet_workers_real as fn()),
        ("quiet-real", cost::quiet_real as fn()),
        ("commands", commands::simulated),
        ("commands-real", commands::real),
        ("following-real", following::wall),
        ("preview-real", cost::preview_real),
        ("changed-real", cost::changed_real),
        ("crashes", || crashes::simulated(Scenario::Quiet)),
        ("crashes-real", || crashes::real(Scenario::Quiet)),
        ("incident", || crashes::simulated(Scenario::Incident)),
        ("incident-real", || crashes::real(Scenario::Incident)),
        ("usage-real", usage::engine_cpu),
        ("meters-real", usage::host_meters),
        ("backup-real", volumes::backup),
        ("files-real", volumes::listing),
        ("log-search-real", log_search::routes),
        ("errors-real", log_search::error_groups),
        ("access-log-real", traffic::against_goaccess),
        ("sites-real", traffic::open_view),
        ("why-real", log_search::investigation),
        ("why-busy-real", log_search::investigation_beside_busy_log),
        ("forward-real", forward::against_ssh),
        ("via-swarm-real", via_swarm::against_ssh),
        ("release-real", releases::against_docker),
        ("largest-builds", scale::compare_builds),
        ("outages", outages::outages),
        ("reactions", reactions::real),
        ("pending", cost::pending),
        ("monitor-soak", monitor::soak),
        ("hour", cost::hour),
        ("soak", soak::soak),
    ] {
        if names.iter().any(|n| n == name) {
            benchmark();
        }
    }
    let _ = std::fs::remove_dir_all(process::scratch_dir());
}
