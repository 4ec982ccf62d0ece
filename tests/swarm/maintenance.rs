//! Polls the running tasks while skep drains a node gracefully and rebalances.

use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::fs::PermissionsExt,
    process::{Command, Stdio},
    time::Duration,
};

use super::{
    lab::Lab,
    support::{binary, skep_command, wait},
    tui::LONG_TIMEOUT,
};

const SERVICE: &str = "moving";
const REPLICAS: usize = 2;

fn confirmed_command(lab: &Lab, args: &str) -> Command {
    let mut command = skep_command();
    command.args(["-H", &lab.endpoint(1)]).args(args.split(' ')).arg("--yes");
    // The image check reads the nodes through their sockets.
    let config = lab.path("maintenance.toml");
    let socket = |node| format!("[nodes.node{node}]\nendpoint = \"{}\"\n", lab.endpoint(node));
    fs::write(&config, (1..=5).map(socket).collect::<String>()).unwrap();
    command.arg("--config").arg(config);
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
    let mut child = confirmed_command(lab, args).spawn().unwrap();
    let mut lowest = usize::MAX;
    loop {
        let count = running(lab).len();
        if count < lowest.min(REPLICAS) {
            println!("        during {args}:\n{}", lab.docker(1, &["service", "ps", SERVICE]));
        }
        lowest = lowest.min(count);
        if let Some(status) = child.try_wait().unwrap() {
            return (status.code(), lowest);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Creates a service on the workers, with all tasks on node4. A task is healthy if `check` passes.
/// The registry token changes after the tasks have started. Returns the service's spec.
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
    let login = tempfile::tempdir().unwrap();
    let auths = r#"{"auths":{"https://index.docker.io/v1/":{"auth":"Y2k6dG9rZW4="}}}"#;
    fs::write(login.path().join("config.json"), auths).unwrap();
    let update = ["service", "update", "--detach", "--with-registry-auth", SERVICE];
    lab.docker(1, &[&["--config", login.path().to_str().unwrap()][..], &update].concat());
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
    let mut killed = confirmed_command(lab, "node drain --graceful node4").spawn().unwrap();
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

    // A single replica moves by a forced update, once its node is the fuller one.
    lab.docker(1, &["service", "scale", "--detach", &format!("{SERVICE}=1")]);
    lab.service("ballast", 4, &["--constraint=node.hostname==node4"]);
    lab.wait_for_replicas(SERVICE, "1");
    let before = (running(lab), spec(lab));
    assert_eq!(run_and_poll(lab, "rebalance moving --timeout 10s"), (Some(1), 1));
    assert_eq!((running(lab), spec(lab)), before);
    lab.docker(1, &["service", "rm", SERVICE, "ballast"]);
}

/// Runs skep, and kills it once it has made `writes` writes to the node or to [`SERVICE`].
fn kill_after(lab: &Lab, args: &str, writes: usize) {
    let mut child = confirmed_command(lab, args).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
    let is_write = |line: &String| {
        line.starts_with('✓') && (line.ends_with(SERVICE) || line.ends_with("node4"))
    };
    assert_eq!(lines.by_ref().filter(is_write).take(writes).count(), writes, "{args}");
    child.kill().unwrap();
    child.wait().unwrap();
}

pub fn drain_killed_at_each_step_is_repaired(lab: &Lab) {
    const DRAIN: &str = "node drain --graceful node4";
    // The writes are the pause, the scale-up and the drain. The scale-down is the last.
    for (writes, repair) in (1..=3).flat_map(|n| [(n, DRAIN), (n, "node activate node4")]) {
        let case = format!("{repair} after {writes} writes");
        let original = create_service(lab, "true");
        kill_after(lab, DRAIN, writes);
        assert_eq!(run_and_poll(lab, repair), (Some(0), REPLICAS), "{case}");
        assert_eq!((running(lab).len(), spec(lab)), (REPLICAS, original), "{case}");
        let expected = if repair == DRAIN { "drain" } else { "active" };
        assert_eq!(availability(lab, "node4"), expected, "{case}");
        lab.docker(1, &["service", "rm", SERVICE]);
        lab.docker(1, &["node", "update", "--availability=active", "node4"]);
    }
}

/// Stands in for `ssh`. A lab node has no boot of its own, so a reboot cycles its power, and the
/// PID of its namespaces is its boot ID.
const SSH: &str = r#"#!/bin/bash
[[ $1 == -o ]] && shift 2
n=${1#node}
case "${*:2}" in
  *boot_id) cat "$LAB/n$n/unshare.pid" ;;
  *info) "$SCRIPT" d "$n" info ;;
  *reboot) echo "$1" >>"$LAB/reboots"; "$SCRIPT" crash "$n"; (sleep 10; "$SCRIPT" start "$n") &>/dev/null & exit 255 ;;
esac
"#;

pub fn documented_loop_reboots_every_node() {
    let lab = &Lab::with_one_engine([3, 1]);
    lab.service(SERVICE, REPLICAS as u32, &[]);
    let bin = lab.path("bin");
    fs::create_dir_all(&bin).unwrap();
    fs::write(bin.join("ssh"), SSH).unwrap();
    fs::set_permissions(bin.join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
    std::os::unix::fs::symlink(binary(), bin.join("skep")).unwrap();
    let config = lab.path("docker").display().to_string();
    for node in 1..=3 {
        let name = format!("node{node}");
        let host = format!("host={}", lab.endpoint(node));
        lab.docker(1, &["--config", &config, "context", "create", &name, "--docker", &host]);
    }
    let manual = include_str!("../../docs/guides/maintenance.md");
    let (script, _) = manual.split_once("```bash\n").unwrap().1.split_once("```").unwrap();
    let lab_script = lab.script();
    let output = Command::new("bash")
        .args(["-c", script])
        .envs(lab_script.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .env("SCRIPT", lab_script.get_program())
        .env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()))
        .envs([("DOCKER_CONFIG", &*config), ("DOCKER_CONTEXT", "node1")])
        .envs(["XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, lab.path("home"))))
        .env_remove("DOCKER_HOST")
        .output()
        .unwrap();
    let [out, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{out}{errors}");
    assert_eq!(fs::read_to_string(lab.path("reboots")).unwrap(), "node4\nnode2\nnode3\nnode1\n");
    // A new leader lists every node as unknown until that node has reconnected.
    wait(LONG_TIMEOUT, "all nodes are ready and active", || {
        let states = lab.docker(1, &["node", "ls", "--format", "{{.Status}} {{.Availability}}"]);
        states.lines().eq(["Ready Active"; 4])
    });
    assert_eq!(running(lab).len(), REPLICAS);

    // A node that stays down fails the activation, whether or not it is already active.
    lab.docker(1, &["node", "update", "--availability=drain", "node4"]);
    lab.crash(4);
    let state = || lab.docker(1, &["node", "inspect", "--format", "{{.Status.State}}", "node4"]);
    wait(LONG_TIMEOUT, "node4 is down", || state() == "down");
    for (flag, code) in [("--timeout=3s", 1), ("--timeout=3s", 1), ("--detach", 0)] {
        let status =
            confirmed_command(lab, &format!("node activate node4 {flag}")).status().unwrap();
        assert_eq!((status.code(), &*availability(lab, "node4")), (Some(code), "active"), "{flag}");
    }
}
