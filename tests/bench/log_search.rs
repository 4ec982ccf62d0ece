//! Compares a log search by each route with `docker service logs | grep`, and the grouping of
//! errors with a search for them.

use std::{
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    print_row,
    process::{memory, scratch_dir},
    ratio,
};
use crate::support::skep_command;

const SERVICE: &str = "skep-bench-logs";
const LINES: usize = 1_000_000;
/// An ID that occurs once in each task's log. It is lowercase, so skep ignores its case.
const NEEDLE: &str = "id=77777 ";

/// Runs a command, and returns its duration and the number of lines that it printed.
fn run(command: &mut Command) -> (Duration, usize) {
    let started_at = Instant::now();
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    (started_at.elapsed(), str::from_utf8(&output.stdout).unwrap().lines().count())
}

const REQUEST: &str = "level=info msg=\\\"request completed\\\" method=GET path=/api/v1/orders \
                       status=200 agent=Mozilla/5.0 client=10.0.12.34 duration=12ms";

pub fn docker(endpoint: &str, args: &str) -> (Duration, usize) {
    run(Command::new("sh").args(["-c", &format!("docker -H {endpoint} {args}")]))
}

/// Creates a global service whose tasks log `lines` lines in total, and returns the number of
/// nodes. The `sed` script `edit` may change the lines.
fn create_service(endpoint: &str, lines: usize, edit: &str) -> usize {
    let nodes = docker(endpoint, "node ls -q").1;
    let last = lines / nodes;
    let script = format!("seq {last} | busybox sed \"s|.*|id=& {REQUEST}|; {edit}\"; sleep 100000");
    let create = format!(
        "service create -dq --name {SERVICE} --mode global --no-resolve-image --log-driver \
         json-file --stop-grace-period 1s lab/app:1.0 sh -c '{script}'"
    );
    docker(endpoint, &create);
    let last_lines = format!("service logs --tail 1 {SERVICE} | grep 'id={last} ' | cat");
    while docker(endpoint, &last_lines).1 < nodes {
        std::thread::sleep(Duration::from_secs(1));
    }
    nodes
}

/// Runs skep without its output, and returns its duration and its peak memory in bytes.
fn measure(endpoint: &str, args: &[&str]) -> (Duration, u64) {
    let mut skep = skep_command();
    skep.env("XDG_STATE_HOME", scratch_dir()).args(["-H", endpoint]).args(args);
    let started_at = Instant::now();
    let mut peak = 0;
    let mut child = skep.stdout(Stdio::null()).spawn().unwrap();
    while child.try_wait().unwrap().is_none() {
        peak = memory(child.id(), "VmHWM").max(peak);
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(child.wait().unwrap().success(), "{args:?}");
    (started_at.elapsed(), peak)
}

/// Groups a million lines, of which every tenth is an error.
pub fn error_groups() {
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| error groups | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let endpoint = format!("ssh://{host}");
    let tenth_fails = "/^id=[0-9]*0 /s|info msg=.request completed|error msg=\\\"no order 17|";
    let group = || measure(&endpoint, &["errors", SERVICE, "--since", "1h"]);
    create_service(&endpoint, LINES / 10, tenth_fails);
    let print = || measure(&endpoint, &["logs", SERVICE, "--tail", "all"]).1;
    let (_, small_peak) = group();
    let small_print_peak = print();
    docker(&endpoint, &format!("service rm {SERVICE}"));
    create_service(&endpoint, LINES, tenth_fails);
    let (search, _) = measure(&endpoint, &["logs", SERVICE, "--since", "1h", "--level", "error"]);
    let (grouping, peak) = group();
    let print_peak = print();
    docker(&endpoint, &format!("service rm {SERVICE}"));
    let detail = format!("{grouping:.1?} / {search:.1?}; target 1.2 or less");
    print_row("`skep errors` / `skep logs --level error`", ratio(grouping, search), &detail);
    for (command, peak, small_peak) in
        [("errors", peak, small_peak), ("logs", print_peak, small_print_peak)]
    {
        let label = format!("Peak memory of `skep {command}`, 1,000,000 / 100,000 lines");
        let detail = format!("{peak} / {small_peak} bytes; target 1.2 or less");
        print_row(&label, peak as f64 / small_peak as f64, &detail);
    }
}

/// Searches a million lines, which are spread over all nodes.
pub fn routes() {
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| log search | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let endpoint = format!("ssh://{host}");
    let docker = |args: &str| docker(&endpoint, args);
    let nodes = create_service(&endpoint, LINES, "");
    let (baseline, expected) = docker(&format!("service logs {SERVICE} | grep '{NEEDLE}'"));
    for (route, target) in [("files", 20.0), ("engine", 2.0), ("manager", 0.9)] {
        let mut skep = skep_command();
        skep.env("XDG_STATE_HOME", scratch_dir()).args(["-H", &endpoint, "logs", SERVICE]);
        let (time, found) = run(skep.args(["--tail", "all", "--grep", NEEDLE, "--route", route]));
        assert_eq!(found, expected, "{route}");
        let label = format!("`docker service logs` and `grep` / search by the {route} route");
        let detail =
            format!("{baseline:.1?} / {time:.1?} on {nodes} nodes; target {target} or more");
        print_row(&label, ratio(baseline, time), &detail);
    }
    docker(&format!("service rm {SERVICE}"));
}

/// Investigates 200 services, each of which has logged 200 lines.
pub fn investigation() {
    const SERVICES: usize = 200;
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| investigation | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let endpoint = format!("ssh://{host}");
    let for_each_service = |args: &str| {
        let script = format!(
            "seq -f {SERVICE}-%g {SERVICES} | xargs -P 8 -I NAME docker -H {endpoint} {args}"
        );
        run(Command::new("sh").args(["-c", &script])).0
    };
    for_each_service(&format!(
        "service create -dq --name NAME --no-resolve-image --stop-grace-period 1s lab/app:1.0 \
         sh -c 'yes {REQUEST} | head -n 200; exec sleep 100000'"
    ));
    while docker(&endpoint, &format!("service ls -f name={SERVICE} | grep ' 1/1 ' | cat")).1
        < SERVICES
    {
        std::thread::sleep(Duration::from_secs(1));
    }
    let baseline = for_each_service("service logs --tail 200 NAME");
    let (time, _) = measure(&endpoint, &["why"]);
    for_each_service("service rm NAME");
    let detail = format!("{time:.1?} / {baseline:.1?}; target 3 or less");
    print_row(
        "`skep why` / `docker service logs` for each service",
        ratio(time, baseline),
        &detail,
    );
}

/// Investigates the cluster before and after one more service has logged a million requests.
pub fn investigation_beside_busy_log() {
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| busy log | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let endpoint = format!("ssh://{host}");
    let [quiet, busy] = [300, LINES].map(|lines| {
        create_service(&endpoint, lines, "");
        let mut times = [(); 5].map(|()| measure(&endpoint, &["why"]).0);
        docker(&endpoint, &format!("service rm {SERVICE}"));
        times.sort();
        times[2]
    });
    let detail = format!("{busy:.1?} / {quiet:.1?}; target 2 or less");
    print_row("`skep why` beside 1,000,000 / 300 lines", ratio(busy, quiet), &detail);
}
