//! Compares how soon skep and `watch -n2 docker service ls` show a killed task, both in a quiet
//! Swarm and during an incident.
//!
//! Both watch the same kills. A kill counts as shown once the service's row has fewer running than
//! desired tasks.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use skep::demo::{Demo, Faults, Options, Size, TaskLocation};

use super::{
    cost::real_engine,
    print_row,
    process::{Skep, scratch_dir},
    ratio,
};

/// The number of kills per location and scenario. Each one hits a different service.
const TRIALS: usize = 7;
/// A kill that is not shown within this time counts as taking this long.
const MAX_DETECTION_TIME: Duration = Duration::from_secs(10);
/// The pause between two runs of `watch -n2`.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub enum Scenario {
    /// Each killed task is replaced, and polling slows down again before the next kill.
    Quiet,
    /// Another task is killed every few seconds.
    Incident,
}

impl Scenario {
    /// Returns the time before a kill. It varies so that kills don't stay in step with polling.
    fn pause(self) -> Duration {
        Duration::from_millis(match self {
            Self::Quiet => fastrand::u64(35_000..40_000),
            Self::Incident => fastrand::u64(2_000..5_000),
        })
    }
}

/// Measures detection on a simulated Swarm with 20 services.
pub fn simulated(scenario: Scenario) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let size = Size { nodes: 5, services: 20, tasks: 100, stacks: 1, networks: 1, churn: 0.0 };
    let faults = Faults::default();
    let options = Options { scenario: String::new(), size: Some(size), seed: 1, faults };
    let demo = Demo::start(&scratch_dir().join("crashes.sock"), options).unwrap();
    for location in [TaskLocation::Manager, TaskLocation::OtherNode] {
        measure("simulated", scenario, location, demo.socket(), || {
            (demo.kill_task(location).expect("a task to kill"), Instant::now())
        });
    }
}

/// Measures detection on a real Swarm, which `tests/bench/table real` sets up. Kills containers on
/// the manager, and on the node behind `SKEP_BENCH_WORKER_SOCKET` if that is set.
pub fn real(scenario: Scenario) {
    let Some(manager) = real_engine() else { return };
    let mut killed = Vec::new();
    measure("real", scenario, TaskLocation::Manager, &manager, || {
        kill_container(&manager, &mut killed)
    });
    if let Some(worker) = std::env::var_os("SKEP_BENCH_WORKER_SOCKET") {
        // During an incident, a service that was hit may still lack its task.
        if matches!(scenario, Scenario::Quiet) {
            killed.clear();
        }
        measure("real", scenario, TaskLocation::OtherNode, &manager, || {
            kill_container(Path::new(&worker), &mut killed)
        });
        if matches!(scenario, Scenario::Quiet) {
            measure_repeated_crash(&manager, Path::new(&worker));
        }
    }
}

/// Kills the task of one service on `worker` repeatedly, until it counts as flapping, and
/// measures how soon skep shows the later kills.
fn measure_repeated_crash(manager: &Path, worker: &Path) {
    const NAME: &str = "crashing";
    const WARM_UP_KILLS: usize = 3;
    const TARGET: Duration = Duration::from_millis(1_300);
    let node = docker(worker, &["info", "--format", "{{.Swarm.NodeID}}"]).expect("a worker");
    let constraint = format!("--constraint=node.id=={}", node.trim());
    let create = ["service", "create", "--quiet", "--no-resolve-image", "--name", NAME];
    let create = [&create[..], &[&constraint, "lab/app:1.0", "sleep", "9999"]].concat();
    docker(manager, &create).expect("the service starts");
    let skep = Skep::start(manager, &["--view", "services"]);
    let is_complete = |screen: &str| screen.contains(NAME) && !shows_missing_task(screen, NAME);
    let mut times = Vec::new();
    for _ in 0..WARM_UP_KILLS + TRIALS {
        skep.wait_for(Instant::now(), "a running task", is_complete);
        std::thread::sleep(Duration::from_millis(fastrand::u64(7_000..10_000)));
        let filter = format!("--filter=name={NAME}");
        let container = docker(worker, &["ps", "--quiet", &filter]).expect("docker ps succeeds");
        let killed_at = Instant::now();
        docker(worker, &["kill", container.trim()]).expect("docker kill succeeds");
        times.push(detection_time(NAME, killed_at, Duration::from_millis(5), || skep.screen()));
    }
    docker(manager, &["service", "rm", NAME]).expect("the service is removed");
    let times = &mut times[WARM_UP_KILLS..];
    times.sort();
    let median = times[TRIALS / 2];
    let detail = format!(
        "{:.2} s (median of {TRIALS}); slowest {:.2} s",
        median.as_secs_f64(),
        times[TRIALS - 1].as_secs_f64()
    );
    let label = "real: time to show a repeated crash on another node / 1.3 s";
    print_row(label, ratio(median, TARGET), &detail);
}

/// Runs `docker` and returns its output, or `None` if it is missing or fails.
fn docker(socket: &Path, args: &[&str]) -> Option<String> {
    let host = format!("unix://{}", socket.display());
    let output = Command::new("docker").args(["-H", &host]).args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Kills a container of a service that is not in `killed`. Returns the service's name and the time
/// of the kill.
fn kill_container(socket: &Path, killed: &mut Vec<String>) -> (String, Instant) {
    let format = r#"{{.ID}} {{.Label "com.docker.swarm.service.name"}}"#;
    let list = docker(socket, &["ps", "--format", format]).expect("docker ps succeeds");
    let (container, service) = list
        .lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(_, service)| !service.is_empty() && !killed.iter().any(|name| name == service))
        .expect("a task to kill");
    killed.push(service.to_owned());
    let killed_at = Instant::now();
    docker(socket, &["kill", container]).expect("docker kill succeeds");
    (service.to_owned(), killed_at)
}

/// Returns true if the row of `service` has a count such as `2/3`.
fn shows_missing_task(screen: &str, service: &str) -> bool {
    let parse_count = |word: &str| {
        let (running, desired) = word.split_once('/')?;
        Some((running.parse::<u64>().ok()?, desired.parse::<u64>().ok()?))
    };
    screen.lines().any(|line| {
        // Later columns can hold counts too, so only the first one after the name is used.
        let mut row = line.split_whitespace().skip_while(|word| *word != service);
        row.find_map(parse_count).is_some_and(|(running, desired)| running < desired)
    })
}

/// Reads a screen until it shows the kill, and returns the time since `killed_at`. `pause` is the
/// time between two reads.
fn detection_time(
    service: &str,
    killed_at: Instant,
    pause: Duration,
    screen: impl Fn() -> String,
) -> Duration {
    while !shows_missing_task(&screen(), service) && killed_at.elapsed() < MAX_DETECTION_TIME {
        std::thread::sleep(pause);
    }
    killed_at.elapsed().min(MAX_DETECTION_TIME)
}

fn measure(
    swarm_kind: &str,
    scenario: Scenario,
    location: TaskLocation,
    socket: &Path,
    mut kill: impl FnMut() -> (String, Instant),
) {
    let place = match location {
        TaskLocation::Manager => "a connected node",
        TaskLocation::OtherNode => "another node",
    };
    let state = match scenario {
        Scenario::Quiet => "quiet",
        Scenario::Incident => "incident",
    };
    let label = format!(
        "{swarm_kind}, {state}: time to show a crash on {place} / `watch -n2 docker service ls`"
    );
    if docker(socket, &["service", "ls"]).is_none() {
        return println!("| {label} | | skipped: the docker CLI is missing or failed |");
    }
    let skep = Skep::start(socket, &["--view", "services"]);
    skep.wait_for(skep.started_at, "a live connection", |s| s.contains("● live"));
    // Let the polling slow down after the initial load.
    std::thread::sleep(Duration::from_secs(25));
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for trial in 0..TRIALS {
        std::thread::sleep(scenario.pause());
        let (service, killed_at) = kill();
        // Spread the kills evenly over the interval of `watch`.
        let next_refresh = WATCH_INTERVAL.mul_f64((trial as f64 + 0.5) / TRIALS as f64);
        std::thread::scope(|scope| {
            let watch = scope.spawn(|| {
                std::thread::sleep(next_refresh.saturating_sub(killed_at.elapsed()));
                let list = || docker(socket, &["service", "ls"]).unwrap_or_default();
                detection_time(&service, killed_at, WATCH_INTERVAL, list)
            });
            let pause = Duration::from_millis(5);
            ours.push(detection_time(&service, killed_at, pause, || skep.screen()));
            theirs.push(watch.join().unwrap());
        });
    }
    ours.sort();
    theirs.sort();
    let our_median = ours[TRIALS / 2];
    let their_median = theirs[TRIALS / 2];
    let detail = format!(
        "{:.2} s / {:.2} s (median of {TRIALS}); skep's slowest {:.2} s",
        our_median.as_secs_f64(),
        their_median.as_secs_f64(),
        ours[TRIALS - 1].as_secs_f64()
    );
    print_row(&label, ratio(our_median, their_median), &detail);
}
