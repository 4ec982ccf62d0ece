//! Compares a log search by each route with `docker service logs | grep`.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use super::{print_row, process::scratch_dir, ratio};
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

/// Searches a million lines, which are spread over all nodes.
pub fn routes() {
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| log search | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let endpoint = format!("ssh://{host}");
    let docker =
        |args: &str| run(Command::new("sh").args(["-c", &format!("docker -H {endpoint} {args}")]));
    let nodes = docker("node ls -q").1;
    let last = LINES / nodes;
    let line = "level=info msg=\\\"request completed\\\" method=GET path=/api/v1/orders status=200 \
                agent=Mozilla/5.0 client=10.0.12.34 duration=12ms";
    let script = format!("seq {last} | busybox sed \"s|.*|id=& {line}|\"; sleep 100000");
    docker(&format!(
        "service create -dq --name {SERVICE} --mode global --no-resolve-image --log-driver json-file \
         --stop-grace-period 1s lab/app:1.0 sh -c '{script}'"
    ));
    while docker(&format!("service logs --tail 1 {SERVICE} | grep 'id={last} ' | cat")).1 < nodes {
        std::thread::sleep(Duration::from_secs(1));
    }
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
