//! Tests the list of a node's containers, including those that Swarm does not manage.

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::wait,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// Creates three standalone containers: one that logs, one with a TTY, and one that has failed.
fn create_standalone_containers(lab: &Lab, node: u32) {
    let run = |name: &str, extra_args: &[&str], script: &str| {
        let start = ["run", "--detach", "--network", "none", "--name", name];
        lab.docker(node, &[&start[..], extra_args, &["lab/app:1.0", "sh", "-c", script]].concat());
    };
    run(
        "plain",
        &["--env", "DB_PASSWORD=hunter2"],
        "while true; do echo plain speaks; sleep 1; done",
    );
    run("onatty", &["--tty"], "while true; do echo a terminal speaks; sleep 1; done");
    run("failed", &[], "echo last words; exit 3");
    let state = ["inspect", "--format", "{{.State.Status}}", "failed"];
    wait(SHORT_TIMEOUT, "the container has exited", || {
        lab.try_docker(node, &state).stdout.trim_ascii() == b"exited"
    });
}

/// Opens the log of the container `name`, waits for `expected`, and returns to the unfiltered list.
fn assert_log_contains(tui: &mut Tui, name: &str, expected: &str) {
    tui.keys(&format!("/{name}\r"));
    tui.wait_for_text(SHORT_TIMEOUT, &format!("/{name}"));
    tui.keys("l");
    tui.wait_for_text(SHORT_TIMEOUT, &format!("Logs of {name}"));
    tui.wait_for_text(SHORT_TIMEOUT, expected);
    tui.keys("\x1b");
    tui.wait_for_text(SHORT_TIMEOUT, &format!("/{name}"));
    tui.keys("\x1b");
    tui.wait_for_text(SHORT_TIMEOUT, "Containers on");
}

fn check_node_containers(tui: &mut Tui, node: &str) {
    tui.keys(&format!(":containers {node}\r"));
    tui.wait_for_text(SHORT_TIMEOUT, &format!("Containers on {node}"));
    tui.wait_for_line(LONG_TIMEOUT, &["talker.", " task ", "Up "]);
    tui.wait_for_line(SHORT_TIMEOUT, &["plain", "outside", "Up "]);
    tui.wait_for_line(SHORT_TIMEOUT, &["failed", "outside", "Exited (3)"]);
    assert_log_contains(tui, "plain", "plain speaks");
    assert_log_contains(tui, "onatty", "a terminal speaks");
    assert_log_contains(tui, "failed", "last words");
    assert_log_contains(tui, "talker", "a task speaks");
}

pub fn lists_containers_and_logs(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct_config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let script = "while true; do echo a task speaks; sleep 1; done";
    let create = ["service", "create", "--detach", "--no-resolve-image", "--name", "talker"];
    let options = ["--mode", "global", "lab/app:1.0", "sh", "-c", script];
    lab.docker(1, &[&create[..], &options].concat());
    // Use the connected manager and two workers with different engine versions.
    [1, 4, 5].into_iter().for_each(|node| create_standalone_containers(lab, node));
    let logins = || [1, 4, 5].map(|node| lab.login_count(node));
    let [manager, first, second] = logins();
    let mut tui = ssh.open(&["--config", &direct_config, "-H", &lab.endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    check_node_containers(&mut tui, "node1");
    for node in ["node4", "node5"] {
        check_node_containers(&mut tui, node);
    }
    assert_eq!(
        logins(),
        [manager, first + 1, second + 1],
        "expected one login on each viewed worker only"
    );
    // The describe page hides secret values.
    tui.keys("/plain\r");
    tui.wait_for_text(SHORT_TIMEOUT, "/plain");
    tui.keys("d");
    tui.wait_for_line(SHORT_TIMEOUT, &["Swarm", "standalone container"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["command", "plain speaks"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["DB_PASSWORD=<hidden>"]);
    tui.keys("\x1b");
    tui.wait_for_text(SHORT_TIMEOUT, "/plain");
    tui.keys("\x1b");
    // A lost connection is reported and recovers automatically.
    tui.wait_for_text(SHORT_TIMEOUT, "Containers on node5");
    lab.run(&["cut", "5"]);
    tui.wait_for_text(LONG_TIMEOUT, "no longer updating");
    lab.run(&["heal", "5"]);
    wait(LONG_TIMEOUT, "the list is updating again", || {
        !tui.screen().contains("no longer updating")
    });
    lab.docker(5, &["rm", "--force", "plain"]);
    wait(LONG_TIMEOUT, "the removed container disappears", || !tui.screen().contains("plain"));
    // The versions page covers every node, regardless of its engine version.
    tui.keys(":versions\r");
    tui.wait_for_line(SHORT_TIMEOUT, &["ENGINE", "KERNEL", "SYSTEM"]);
    wait(LONG_TIMEOUT, "all versions are loaded", || !tui.screen().contains("Versions marked ?"));
    for (host, version) in lab.versions() {
        let screen = tui.screen();
        let mut rows = screen.lines().skip_while(|line| !line.contains(&version));
        let row = rows.next().unwrap_or_default();
        let names = rows.next().unwrap_or_default();
        assert!(row.contains("Linux") || row.contains("Debian"), "{screen}");
        assert!(names.contains(&host), "{host}: {screen}");
    }
    tui.keys("\x1b");
    tui.quit();
    ssh.assert_no_leftovers();
}
