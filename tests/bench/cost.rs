//! Compares skep's load on an engine with that of `watch -n2 docker service ls`.

use std::{
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    print_row,
    process::{DemoServer, Relay, Skep, cpu_time, memory, total_cpu_time},
    scale::{all_tasks_loaded, measure_load},
};

/// Time to wait for the faster polling after startup to end.
const SETTLE_TIME: Duration = Duration::from_secs(45);
const MINUTE: Duration = Duration::from_secs(60);
/// Number of `docker service ls` runs to sample. The totals are scaled to 30 runs per minute, which
/// is the most that `watch -n2` can start.
const RUNS: u32 = 6;
/// The time after which the Overview has stopped sampling usage, because no key was pressed.
const UNATTENDED_AFTER: Duration = Duration::from_secs(310);

/// Measures idle load on a small simulated Swarm.
pub fn quiet() {
    let server = DemoServer::start(&["--nodes", "5", "--services", "20", "--tasks", "60"]);
    idle("simulated", &server.socket);
}

/// Measures idle load on a real Swarm, which `tests/bench/table real` sets up.
pub fn quiet_real() {
    if let Some(socket) = real_engine() {
        idle("real", &socket);
    }
}

/// Like [`quiet_real`], for a Swarm whose services are workers with busy logs.
pub fn quiet_workers_real() {
    if let Some(socket) = real_engine() {
        idle("real, chatty workers", &socket);
    }
}

/// Measures load on a real Swarm while a service is updated every ten seconds.
pub fn changed_real() {
    let Some(socket) = real_engine() else { return };
    let host = format!("unix://{}", socket.display());
    let docker = |args: &[&str]| {
        let output = Command::new("docker").args(["-H", &host]).args(args).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let relay = Relay::start(&socket, "changed.sock");
    let skep = Skep::start(&relay.socket, &[]);
    skep.wait_for(skep.started_at, "a live connection", |s| s.contains("● live"));
    std::thread::sleep(SETTLE_TIME);
    let before = relay.traffic();
    let started_at = Instant::now();
    for (i, id) in (1..=6).zip(docker(&["service", "ls", "-q"]).lines()) {
        docker(&["service", "update", "-d", "--force", id]);
        std::thread::sleep((MINUTE / 6 * i).saturating_sub(started_at.elapsed()));
    }
    let after = relay.traffic();
    drop(skep);
    let other = Relay::start(&socket, "watch.sock");
    (0..RUNS).all(|_| docker_service_ls(&other.socket));
    let theirs = other.traffic();
    for (label, ours, theirs) in [
        ("requests", after.requests - before.requests, theirs.requests),
        ("response bytes", after.bytes - before.bytes, theirs.bytes),
    ] {
        let theirs = theirs as f64 * 30.0 / f64::from(RUNS);
        print_row(
            &format!("real, six changes per minute: {label} / `watch -n2 docker service ls`"),
            ours as f64 / theirs,
            &format!("{ours} / {theirs:.0} per minute"),
        );
    }
}

/// Returns the manager socket from `SKEP_BENCH_SOCKET`, or prints a "skipped" row if it is unset.
pub fn real_engine() -> Option<std::path::PathBuf> {
    let socket = std::env::var_os("SKEP_BENCH_SOCKET").map(Into::into);
    if socket.is_none() {
        println!("| real engine | | skipped: set SKEP_BENCH_SOCKET to a manager's socket |");
    }
    socket
}

fn docker_service_ls(socket: &Path) -> bool {
    let host = format!("unix://{}", socket.display());
    let args = ["-H", &host, "service", "ls"];
    Command::new("docker").args(args).stdout(Stdio::null()).status().is_ok_and(|s| s.success())
}

fn idle(swarm_kind: &str, socket: &Path) {
    let relay = Relay::start(socket, "idle.sock");
    let skep = Skep::start(&relay.socket, &[]);
    skep.wait_for(skep.started_at, "a live connection", |s| s.contains("● live"));
    std::thread::sleep(SETTLE_TIME);
    measure_minute(&format!("{swarm_kind}, idle"), &skep, &relay, socket);

    std::thread::sleep(UNATTENDED_AFTER.saturating_sub(skep.started_at.elapsed()));
    measure_minute(&format!("{swarm_kind}, unattended"), &skep, &relay, socket);
}

fn measure_minute(label: &str, skep: &Skep, relay: &Relay, socket: &Path) {
    let used = cpu_time(skep.pid());
    let before = relay.traffic();
    let started_at = Instant::now();
    let terminal_bytes = skep.bytes_written();
    std::thread::sleep(MINUTE);
    let cpu_share =
        (cpu_time(skep.pid()) - used).as_secs_f64() / started_at.elapsed().as_secs_f64();
    let after = relay.traffic();
    let terminal_bytes = (skep.bytes_written() - terminal_bytes) as f64 / MINUTE.as_secs_f64();
    let other = Relay::start(socket, "watch.sock");
    if !(0..RUNS).all(|_| docker_service_ls(&other.socket)) {
        return println!(
            "| idle load / docker service ls | | skipped: the docker CLI is missing or failed |"
        );
    }
    let theirs = other.traffic();
    let per_minute = |n: u64| n as f64 * 30.0 / f64::from(RUNS);
    let a = (after.requests - before.requests) as f64;
    let b = per_minute(theirs.requests);
    print_row(
        &format!("{label}: requests / `watch -n2 docker service ls`"),
        a / b,
        &format!("{a:.0} / {b:.0} per minute"),
    );
    let a = (after.bytes - before.bytes) as f64;
    let b = per_minute(theirs.bytes);
    print_row(
        &format!("{label}: response bytes / `watch -n2 docker service ls`"),
        a / b,
        &format!("{:.0} KB / {:.0} KB per minute", a / 1e3, b / 1e3),
    );
    let percent = cpu_share * 100.0;
    print_row(
        &format!("{label}: CPU / 0.5%"),
        cpu_share / 0.005,
        &format!("{percent:.2}% of a core"),
    );
    print_row(
        &format!("{label}: terminal output / 300 B/s"),
        terminal_bytes / 300.0,
        &format!("{terminal_bytes:.0} B/s"),
    );
}

/// Measures the total CPU of all engines in a real Swarm with 100,000 pending tasks, while skep
/// shows the `web` service.
pub fn pending() {
    let Some(socket) = real_engine() else { return };
    let engine_cpu = |duration: Duration| {
        let before = total_cpu_time("dockerd");
        let started_at = Instant::now();
        std::thread::sleep(duration);
        (total_cpu_time("dockerd").saturating_sub(before)).as_secs_f64()
            / started_at.elapsed().as_secs_f64()
    };
    // The managers stay busy for a while after the tasks are created. Wait until they are idle.
    let mut baseline = engine_cpu(MINUTE);
    while baseline > 0.1 {
        println!("# waiting for the managers, which still use {:.0}% of a core", baseline * 100.0);
        baseline = engine_cpu(MINUTE);
    }
    measure_load(&socket, "real, 100,000 pending tasks: load time / curl of the same lists");
    let relay = Relay::start(&socket, "pending.sock");
    let mut skep = Skep::start(&relay.socket, &["--view", "services"]);
    skep.wait_for(skep.started_at, "all tasks to load", all_tasks_loaded);
    skep.keys("/web\r");
    std::thread::sleep(SETTLE_TIME);
    let before = relay.traffic();
    // Keep pressing keys so that skep treats the user as active.
    let typing = std::thread::scope(|scope| {
        let measured = scope.spawn(|| engine_cpu(MINUTE));
        while !measured.is_finished() {
            skep.keys("j");
            std::thread::sleep(Duration::from_secs(5));
        }
        measured.join().unwrap()
    });
    let with_skep = typing;
    let traffic = relay.traffic();
    let resident = memory(skep.pid(), "VmHWM") as f64 / 1_048_576.0;
    let task_requests = traffic.task_requests - before.task_requests;
    drop(skep);
    std::thread::sleep(Duration::from_secs(5));
    let host = format!("unix://{}", socket.display());
    let mut watch = Command::new("sh")
        .args(["-c", "while :; do docker -H \"$0\" service ls >/dev/null; sleep 2; done", &host])
        .spawn()
        .expect("sh starts");
    let with_watch = engine_cpu(MINUTE);
    let _ = watch.kill();
    let _ = watch.wait();
    let ours = with_skep - baseline;
    let theirs = with_watch - baseline;
    let detail = format!(
        "{:.1}% / {:.1}% of a core (baseline {:.1}%); {task_requests} requests per minute for \
         visible tasks; skep's peak memory {resident:.0} MiB",
        ours * 100.0,
        theirs * 100.0,
        baseline * 100.0
    );
    print_row(
        "real, 100,000 pending tasks: manager CPU / `watch -n2 docker service ls`",
        ours / theirs,
        &detail,
    );
}

/// Measures memory growth while watching a real Swarm with churn for an hour.
pub fn hour() {
    let Some(socket) = real_engine() else { return };
    let minutes: u64 =
        std::env::var("SKEP_BENCH_MINUTES").ok().and_then(|m| m.parse().ok()).unwrap_or(65);
    let mut skep = Skep::start(&socket, &[]);
    skep.wait_for(skep.started_at, "a live connection", |s| s.contains("● live"));
    let mut samples = Vec::new();
    let views = ["1", "2", "4", "7", "3", "5"];
    for minute in 0..minutes {
        for part in 0..6 {
            skep.keys(views[(minute as usize + part) % views.len()]);
            skep.keys("jjk");
            std::thread::sleep(Duration::from_secs(10));
        }
        samples.push(memory(skep.pid(), "VmRSS") as f64 / 1_048_576.0);
        println!("# minute {}: {:.1} MiB", minute + 1, samples[minute as usize]);
    }
    let baseline_index = 5.min(samples.len() - 1);
    let peak = samples[baseline_index..].iter().copied().fold(0.0, f64::max);
    let used = cpu_time(skep.pid()).as_secs_f64() / skep.started_at.elapsed().as_secs_f64();
    let detail = format!(
        "{:.1} MiB after 5 minutes, {:.1} MiB at the end, {peak:.1} MiB peak; {:.1}% of a core",
        samples[baseline_index],
        samples[samples.len() - 1],
        used * 100.0
    );
    print_row(
        "real, an hour of churn: memory at the end / after 5 minutes",
        samples[samples.len() - 1] / samples[baseline_index],
        &detail,
    );
}

/// Measures the time from moving the cursor to the preview's first line, on the Swarm of `./table`.
pub fn preview_real() {
    let Some(socket) = real_engine() else { return };
    let mut skep = Skep::start(&socket, &["--view", "services"]);
    skep.wait_for(skep.started_at, "the first log", |screen| screen.contains("GET /cart"));
    let mut names = (2..).map(|number| format!("svc{number}"));
    let mut same_names = names.clone();
    let ours = super::median(9, || {
        let title = format!("{} [Logs]", names.next().unwrap());
        let pressed_at = Instant::now();
        skep.keys("j");
        skep.wait_for(pressed_at, "an empty preview", |screen| {
            screen.contains(&title) && !screen.contains("GET /cart")
        });
        skep.wait_for(pressed_at, "the first line", |screen| screen.contains("GET /cart"));
    });
    let theirs = super::median(9, || {
        let host = format!("unix://{}", socket.display());
        let name = same_names.next().unwrap();
        let output = Command::new("docker")
            .args(["-H", &host, "service", "logs", "--tail=50", &name])
            .output();
        assert!(output.unwrap().status.success());
    });
    let limit = theirs + Duration::from_millis(300);
    print_row(
        "real: first line of the preview / (`docker service logs --tail 50` + 300 ms)",
        super::ratio(ours, limit),
        &format!("{ours:.0?} / {limit:.0?}"),
    );
}
