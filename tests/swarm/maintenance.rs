//! Polls the running tasks while skep drains a node gracefully and rebalances.

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use super::{
    lab::{Lab, wait},
    tui::LONG_TIMEOUT,
};

const SERVICE: &str = "moving";
const REPLICAS: usize = 2;

fn skep(lab: &Lab, args: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_skep"));
    command.args(["-H", &lab.endpoint(1)]).args(args.split(' ')).arg("--yes");
    // The image check reads the nodes through their sockets.
    let config = lab.path("maintenance.toml");
    let socket = |node| format!("[nodes.node{node}]\nendpoint = \"{}\"\n", lab.endpoint(node));
    std::fs::write(&config, (1..=5).map(socket).collect::<String>()).unwrap();
    command.arg("--config").arg(config).env("XDG_STATE_HOME", crate::state_home());
    command.stdout(Stdio::null());
    command
}

/// Returns the ID and node of each task that is running and is meant to.
fn running(lab: &Lab) -> Vec<String> {
    let format = "{{.ID}} {{.Node}} {{.CurrentState}}";
    let args = ["service", "ps", "--filter=desired-state=running", "--format", format, SERVICE];
    let tasks = lab.docker(1, &args);
    let running = tasks.lines().filter_map(|line| line.split_once(" Running"));
    let mut running: Vec<String> = running.map(|(task, _)| task.to_owned()).collect();
    running.sort_unstable();
    running
}

fn count_on(lab: &Lab, node: &str) -> usize {
    running(lab).iter().filter(|task| task.ends_with(node)).count()
}

/// Runs skep, and returns its exit code and the lowest number of running tasks.
fn run_and_poll(lab: &Lab, args: &str) -> (Option<i32>, usize) {
    let (mut child, mut lowest) = (skep(lab, args).spawn().unwrap(), usize::MAX);
    loop {
        lowest = lowest.min(running(lab).len());
        if let Some(status) = child.try_wait().unwrap() {
            return (status.code(), lowest);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Creates a service on the workers, with all tasks on node4. A task is healthy if `check` passes.
/// Returns the service's spec.
fn create_service(lab: &Lab, check: &str) -> String {
    lab.docker(1, &["node", "update", "--availability=pause", "node5"]);
    let flags = [
        "--constraint=node.role==worker",
        "--env=NODE={{.Node.Hostname}}",
        "--health-interval=2s",
        "--health-start-period=10m",
        "--health-cmd",
        check,
    ];
    lab.service(SERVICE, REPLICAS as u32, &flags);
    lab.docker(1, &["node", "update", "--availability=active", "node5"]);
    spec(lab)
}

fn spec(lab: &Lab) -> String {
    lab.inspect(SERVICE, "{{json .Spec}}")
}

fn availability(lab: &Lab, node: &str) -> String {
    lab.docker(1, &["node", "inspect", "--format", "{{.Spec.Availability}}", node])
}

pub fn only_a_plain_drain_loses_replicas(lab: &Lab) {
    let original = create_service(lab, "true");
    let mut killed = skep(lab, "node drain --graceful node4").spawn().unwrap();
    wait(LONG_TIMEOUT, "the spec is temporary", || spec(lab) != original);
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!(run_and_poll(lab, "node drain --graceful node4"), (Some(0), REPLICAS));
    assert_eq!((count_on(lab, "node5"), spec(lab)), (REPLICAS, original.clone()));
    assert_eq!(availability(lab, "node4"), "drain");

    assert_eq!(run_and_poll(lab, "node activate node4"), (Some(0), REPLICAS));
    assert_eq!(run_and_poll(lab, "rebalance moving"), (Some(0), REPLICAS));
    assert_eq!((count_on(lab, "node4"), spec(lab)), (1, original));

    assert_eq!(run_and_poll(lab, "node drain node4"), (Some(0), REPLICAS - 1));
    lab.docker(1, &["node", "update", "--availability=active", "node4"]);
    lab.docker(1, &["service", "rm", SERVICE]);
}

pub fn unhealthy_replacement_is_undone(lab: &Lab) {
    let original = create_service(lab, "test $NODE = node4");
    let tasks = running(lab);
    for command in ["node drain --graceful node4", "rebalance moving"] {
        let result = run_and_poll(lab, &format!("{command} --timeout 10s"));
        assert_eq!(result, (Some(1), REPLICAS), "{command}");
        assert_eq!((running(lab), spec(lab)), (tasks.clone(), original.clone()), "{command}");
        assert_eq!(availability(lab, "node4"), "active");
    }
    lab.docker(1, &["service", "rm", SERVICE]);
}
