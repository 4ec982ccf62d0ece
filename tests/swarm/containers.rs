//! Tests the list of a node's containers, including those that Swarm does not manage.

use super::{
    lab::{Lab, wait},
    node_reach::config,
    reach::Ssh,
    tui::{LATER, SOON, Tui},
};

/// Creates three standalone containers: one that logs, one with a TTY, and one that has failed.
fn outside(lab: &Lab, node: u32) {
    let run = |name: &str, more: &[&str], script: &str| {
        let start = ["run", "--detach", "--network", "none", "--name", name];
        lab.docker(node, &[&start[..], more, &["lab/app:1.0", "sh", "-c", script]].concat());
    };
    run(
        "plain",
        &["--env", "DB_PASSWORD=hunter2"],
        "while true; do echo plain speaks; sleep 1; done",
    );
    run("onatty", &["--tty"], "while true; do echo a terminal speaks; sleep 1; done");
    run("failed", &[], "echo last words; exit 3");
    let state = ["inspect", "--format", "{{.State.Status}}", "failed"];
    wait(SOON, "the container has exited", || {
        lab.try_docker(node, &state).stdout.trim_ascii() == b"exited"
    });
}

/// Opens the log of the container `name`, waits for `said`, and returns to the unfiltered list.
fn log_of(tui: &mut Tui, name: &str, said: &str) {
    tui.keys(&format!("/{name}\r"));
    tui.shows(SOON, &format!("/{name}"));
    tui.keys("l");
    tui.shows(SOON, &format!("Logs of {name}"));
    tui.shows(SOON, said);
    tui.keys("\x1b");
    tui.shows(SOON, &format!("/{name}"));
    tui.keys("\x1b");
    tui.shows(SOON, "Containers on");
}

fn look_at(tui: &mut Tui, node: &str) {
    tui.keys(&format!(":containers {node}\r"));
    tui.shows(SOON, &format!("Containers on {node}"));
    tui.line(LATER, &["talker.", " task ", "Up "]);
    tui.line(SOON, &["plain", "outside", "Up "]);
    tui.line(SOON, &["failed", "outside", "Exited (3)"]);
    log_of(tui, "plain", "plain speaks");
    log_of(tui, "onatty", "a terminal speaks");
    log_of(tui, "failed", "last words");
    log_of(tui, "talker", "a task speaks");
}

pub fn of_a_node(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let talk = "while true; do echo a task speaks; sleep 1; done";
    let create = ["service", "create", "--detach", "--no-resolve-image", "--name", "talker"];
    let how = ["--mode", "global", "lab/app:1.0", "sh", "-c", talk];
    lab.docker(1, &[&create[..], &how].concat());
    // Use the connected manager and two workers with different engine versions.
    [1, 4, 5].into_iter().for_each(|node| outside(lab, node));
    let logins = |node| lab.logins(node);
    let before: Vec<usize> = (1..=5).map(logins).collect();
    let mut tui = ssh.open(&["--config", &direct, "-H", &lab.endpoint(1)]);
    tui.shows(SOON, "● live");
    look_at(&mut tui, "node1");
    assert_eq!((1..=5).map(logins).collect::<Vec<_>>(), before, "the manager needs no SSH login");
    for node in ["node4", "node5"] {
        look_at(&mut tui, node);
    }
    let now: Vec<usize> = (1..=5).map(logins).collect();
    let more: Vec<usize> = now.iter().zip(&before).map(|(now, before)| now - before).collect();
    assert_eq!(more, [0, 0, 0, 1, 1], "expected one login on each viewed worker only");
    // The describe page hides secret values.
    tui.keys("/plain\r");
    tui.shows(SOON, "/plain");
    tui.keys("d");
    tui.line(SOON, &["Swarm", "standalone container"]);
    tui.line(SOON, &["command", "plain speaks"]);
    tui.line(SOON, &["DB_PASSWORD=<hidden>"]);
    tui.keys("\x1b");
    tui.shows(SOON, "/plain");
    tui.keys("\x1b");
    // A lost connection is reported and recovers automatically.
    tui.shows(SOON, "Containers on node5");
    lab.run(&["cut", "5"]);
    tui.shows(LATER, "no longer updating");
    lab.run(&["heal", "5"]);
    wait(LATER, "the list is updating again", || !tui.screen().contains("no longer updating"));
    lab.docker(5, &["rm", "--force", "plain"]);
    wait(LATER, "the removed container disappears", || !tui.screen().contains("plain"));
    // The versions page covers every node, regardless of its engine version.
    tui.keys(":versions\r");
    tui.line(SOON, &["ENGINE", "KERNEL", "SYSTEM"]);
    wait(LATER, "all versions are loaded", || !tui.screen().contains('?'));
    for (host, version) in lab.versions() {
        let screen = tui.screen();
        let mut rows = screen.lines().skip_while(|line| !line.contains(&version));
        let (row, names) = (rows.next().unwrap_or_default(), rows.next().unwrap_or_default());
        assert!(row.contains("Linux") || row.contains("Debian"), "{screen}");
        assert!(names.contains(&host), "{host}: {screen}");
    }
    tui.keys("\x1b");
    tui.quit();
    lab.docker(1, &["service", "rm", "talker"]);
    for node in [1, 4, 5] {
        lab.try_docker(node, &["rm", "--force", "plain", "onatty", "failed"]);
    }
    ssh.nothing_left();
    wait(LATER, "node5 is ready", || {
        let args = ["node", "inspect", "node5", "--format", "{{.Status.State}}"];
        lab.try_docker(1, &args).stdout.trim_ascii() == b"ready"
    });
}
