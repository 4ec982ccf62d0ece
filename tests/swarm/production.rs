//! Checks that routine operations on a healthy, production-like Swarm raise no false alarms.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use super::{
    lab::{Lab, UPDATE_STATE},
    support::{skep, wait},
};

/// How long an operation may take. Some services deliberately stop or become healthy slowly.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(150);

const MIN_CONVERGED_SAMPLES: u32 = 10;

/// The replica count that Docker should report for a healthy service.
#[derive(Clone, Copy)]
enum ExpectedReplicas {
    /// An exact count, such as `4/4`.
    Exactly(&'static str),
    /// Any count. The service may be running, finished, or waiting for its next run.
    Any,
}

/// The definition of a test service and its expected state.
struct Service {
    name: &'static str,
    options: &'static [&'static str],
    expected: ExpectedReplicas,
    script: &'static str,
}

const fn service(
    name: &'static str,
    options: &'static [&'static str],
    expected: ExpectedReplicas,
    script: &'static str,
) -> Service {
    Service { name, options, expected, script }
}

const SLEEP_SCRIPT: &str = "sleep 100000";

/// The test services. Node 3, a manager, is drained, so tasks run on two managers and two workers.
const SERVICES: &[Service] = &[
    service(
        "agent",
        &["--mode", "global", "--network", "host"],
        ExpectedReplicas::Exactly("4/4"),
        SLEEP_SCRIPT,
    ),
    service(
        "proxy",
        &[
            "--mode",
            "global",
            "--constraint",
            "node.role==manager",
            "--publish",
            "mode=host,published=8443,target=443",
        ],
        ExpectedReplicas::Exactly("2/2"),
        SLEEP_SCRIPT,
    ),
    service(
        "api",
        &["--replicas", "4", "--update-delay", "1s"],
        ExpectedReplicas::Exactly("4/4"),
        SLEEP_SCRIPT,
    ),
    service("autoscaled", &["--replicas", "0"], ExpectedReplicas::Exactly("0/0"), SLEEP_SCRIPT),
    service(
        "checked",
        &["--replicas", "2", "--health-cmd", "true", "--constraint", "node.role==manager"],
        ExpectedReplicas::Exactly("2/2"),
        SLEEP_SCRIPT,
    ),
    service("single", &["--replicas", "1"], ExpectedReplicas::Exactly("1/1"), SLEEP_SCRIPT),
    service(
        "slow-stop",
        &["--replicas", "2", "--stop-grace-period", "10s"],
        ExpectedReplicas::Exactly("2/2"),
        SLEEP_SCRIPT,
    ),
    service("cron-nightly", &["--restart-delay", "24h"], ExpectedReplicas::Any, "echo b; sleep 1"),
    service("cron-often", &["--restart-delay", "20s"], ExpectedReplicas::Any, "echo b; sleep 1"),
    service("backup", &["--restart-condition", "none"], ExpectedReplicas::Any, "echo done"),
    service(
        "migrate",
        &["--restart-condition", "on-failure"],
        ExpectedReplicas::Any,
        "echo migrated; sleep 2",
    ),
    service(
        "job",
        &["--mode", "replicated-job", "--replicas", "3"],
        ExpectedReplicas::Any,
        "echo done",
    ),
    service("job-everywhere", &["--mode", "global-job"], ExpectedReplicas::Any, "echo done"),
];

fn create(lab: &Lab, service: &Service) {
    let mut args = vec!["service", "create", "--detach", "--no-resolve-image"];
    args.extend(["--name", service.name, "--limit-memory", "64m"]);
    if !service.options.contains(&"--stop-grace-period") {
        args.extend(["--stop-grace-period", "1s"]);
    }
    // Jobs do not accept update settings.
    if !service.name.starts_with("job") {
        args.extend(["--update-monitor", "2s"]);
    }
    args.extend(service.options);
    args.extend(["lab/app:1.0", "sh", "-c", service.script]);
    lab.docker(1, &args);
}

/// Returns true if every node is ready and every service has its expected replica count.
fn is_converged(lab: &Lab) -> bool {
    nodes_ready(lab) && services_converged(lab)
}

fn nodes_ready(lab: &Lab) -> bool {
    let nodes = lab.try_docker(1, &["node", "ls", "--format", "{{.Status}}"]).stdout;
    let nodes = String::from_utf8_lossy(&nodes);
    nodes.lines().count() == 5 && nodes.lines().all(|state| state == "Ready")
}

fn services_converged(lab: &Lab) -> bool {
    let list = ["service", "ls", "--format", "{{.Name}} {{.Replicas}}"];
    let list = lab.try_docker(1, &list).stdout;
    let list = String::from_utf8_lossy(&list);
    let replicas_of =
        |name: &str| list.lines().find_map(|l| l.strip_prefix(name)?.strip_prefix(' '));
    SERVICES.iter().all(|s| match (s.expected, replicas_of(s.name)) {
        (ExpectedReplicas::Exactly(expected), Some(replicas)) => replicas == expected,
        (ExpectedReplicas::Any, replicas) => replicas.is_some(),
        (ExpectedReplicas::Exactly(_), None) => false,
    })
}

/// The results of running `skep check` repeatedly.
#[derive(Default)]
struct Samples {
    /// The number of samples taken while the cluster was converged.
    converged: u32,
    /// The number of samples taken while an operation was in progress.
    in_progress: u32,
    /// True during a deliberate outage, when alarms are legitimate until the cluster converges.
    outage_expected: bool,
    false_alarms: Vec<String>,
}

impl Samples {
    /// Runs `skep check` once. Docker is queried before and after to detect changes in between.
    fn sample(&mut self, lab: &Lab, operation: &str) {
        let before = (nodes_ready(lab), services_converged(lab));
        let (code, text) = skep(&["-H", &lab.endpoint(1), "check"]);
        let after = (nodes_ready(lab), services_converged(lab));
        let was_converged = before == (true, true) && after == (true, true);
        // A busy machine may miss heartbeats. That is a real outage, so the sample is discarded.
        let is_routine = before.0 && after.0 && !self.outage_expected;
        match (was_converged, is_routine) {
            (true, _) => self.converged += 1,
            (false, true) => self.in_progress += 1,
            (false, false) => return,
        }
        if code != 0 {
            let kind = if was_converged { "converged" } else { "in progress" };
            self.false_alarms
                .push(format!("{operation} ({kind}): exit {code}\n{}", text.trim_end()));
        }
    }

    /// Takes samples until `condition` returns true and the cluster has converged.
    fn sample_until(&mut self, lab: &Lab, operation: &str, mut condition: impl FnMut() -> bool) {
        let started_at = Instant::now();
        loop {
            self.sample(lab, operation);
            if condition() && is_converged(lab) {
                self.sample(lab, operation);
                println!("        {operation}: {:.0} s", started_at.elapsed().as_secs_f64());
                return;
            }
            assert!(started_at.elapsed() < OPERATION_TIMEOUT, "timed out during {operation}");
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    fn sample_for(&mut self, lab: &Lab, seconds: u64) {
        let started_at = Instant::now();
        while started_at.elapsed() < Duration::from_secs(seconds) {
            self.sample(lab, "an idle period");
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    fn assert_no_false_alarms(self) {
        let Self { converged, in_progress, false_alarms, .. } = self;
        println!("        {converged} samples while converged, {in_progress} during operations");
        let mut printed = HashSet::new();
        for alarm in false_alarms.iter().filter(|alarm| printed.insert(alarm.as_str())) {
            println!("        false alarm during {alarm}");
        }
        assert!(
            converged >= MIN_CONVERGED_SAMPLES && in_progress >= 5,
            "too few samples: {converged}, {in_progress}"
        );
        assert!(false_alarms.is_empty(), "{} false alarms", false_alarms.len());
    }
}

fn update(lab: &Lab, args: &[&str]) {
    lab.docker(1, &[&["service", "update", "--detach", "--no-resolve-image"], args].concat());
}

fn is_update_complete(lab: &Lab, name: &str) -> bool {
    lab.inspect(name, UPDATE_STATE) == "completed"
}

fn rolling_update(lab: &Lab, samples: &mut Samples, image: &str) {
    update(lab, &["--image", image, "api"]);
    samples.sample_until(lab, &format!("a rolling update to {image}"), || {
        is_update_complete(lab, "api")
    });
}

fn drain(lab: &Lab, samples: &mut Samples) {
    lab.docker(1, &["node", "update", "--availability", "drain", "node5"]);
    // The cluster does not count as converged here, because the agent has one task fewer.
    let moved = || {
        let list_args = ["node", "ps", "node5", "--filter", "desired-state=running", "--quiet"];
        lab.docker(1, &list_args).is_empty()
    };
    let started_at = Instant::now();
    while !(moved() && lab.docker(5, &["ps", "--quiet"]).is_empty()) {
        samples.sample(lab, "a drain");
        assert!(started_at.elapsed() < OPERATION_TIMEOUT, "timed out during the drain");
    }
    println!("        a drain: {:.0} s", started_at.elapsed().as_secs_f64());
    samples.sample(lab, "a drained node");
    lab.docker(1, &["node", "update", "--availability", "active", "node5"]);
    samples.sample_until(lab, "an activation", || true);
}

/// Restarts a worker's engine, which stops its tasks, and waits for them to start again.
fn engine_restart(lab: &Lab, samples: &mut Samples) {
    samples.outage_expected = true;
    lab.restart_engine(4);
    samples.sample_until(lab, "a worker's engine restart", || {
        let running = lab.try_docker(4, &["ps", "--quiet"]).stdout;
        !running.is_empty()
    });
    samples.outage_expected = false;
}

fn set_up(lab: &Lab, samples: &mut Samples) {
    lab.docker(1, &["node", "update", "--availability", "drain", "node3"]);
    for service in SERVICES {
        create(lab, service);
    }
    let started_at = Instant::now();
    let finished = || {
        let job = lab.docker(1, &["service", "ps", "job", "--format", "{{.CurrentState}}"]);
        job.lines().filter(|l| l.starts_with("Complete")).count() == 3
    };
    samples.sample_until(lab, "startup", || finished() && started_at.elapsed().as_secs() >= 5);
}

/// Performs each routine operation once.
pub fn routine_operations_raise_no_alarms(lab: &Lab) {
    let mut samples = Samples::default();
    set_up(lab, &mut samples);
    rolling_update(lab, &mut samples, "lab/app:1.1");
    drain(lab, &mut samples);
    engine_restart(lab, &mut samples);
    // On a slow machine, the operations yield fewer samples.
    wait(OPERATION_TIMEOUT, "there are enough samples of the converged Swarm", || {
        samples.sample(lab, "an idle period");
        samples.converged >= MIN_CONVERGED_SAMPLES
    });
    samples.assert_no_false_alarms();
}

/// Repeats the routine operations for ten minutes, and adds redeployments and scaling.
pub fn no_alarms_for_ten_minutes(lab: &Lab) {
    let started_at = Instant::now();
    let mut samples = Samples::default();
    set_up(lab, &mut samples);
    for (round, image) in ["lab/app:1.1", "lab/app:1.2"].iter().cycle().enumerate() {
        rolling_update(lab, &mut samples, image);
        drain(lab, &mut samples);
        for (name, description) in [("checked", "health checks of 30 s"), ("single", "one replica")]
        {
            update(lab, &["--force", name]);
            let done = || is_update_complete(lab, name);
            samples.sample_until(lab, &format!("a redeployment with {description}"), done);
        }
        lab.docker(1, &["service", "update", "--detach", "--replicas", "3", "autoscaled"]);
        samples.sample_for(lab, 10);
        lab.docker(1, &["service", "update", "--detach", "--replicas", "0", "autoscaled"]);
        samples.sample_until(lab, "a scale to 3 and back to 0", || true);
        // A third restart within 15 minutes is rightly reported as a flapping node.
        if round < 2 {
            engine_restart(lab, &mut samples);
        }
        samples.sample_for(lab, 45);
        if started_at.elapsed() >= Duration::from_secs(600) {
            break;
        }
    }
    samples.assert_no_false_alarms();
}
