//! Tests node actions and the loss of a worker or the connected manager.

use std::{
    io::{self, Read, Write},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
};

use super::{
    lab::{Lab, open_tui},
    support::{skep, state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
    writes::scale_to,
};

/// Applies each node action and verifies it with Docker. Unsafe actions must be rejected.
pub fn actions_apply_as_planned(lab: &Lab) {
    // With one task on each node, the drain always has a task to move.
    lab.service("web", 5, &[]);
    let inspect_node = |node: &str, format: &str| {
        lab.docker(1, &["node", "inspect", node, "--format", format]).trim().to_owned()
    };
    let create = ["service", "create", "--detach", "--no-resolve-image", "--name"];
    // The tasks of a removed service linger for a few seconds, so skep's first list includes them.
    let command = ["lab/app:1.0", "sleep", "100000"];
    lab.docker(1, &[&create[..], &["gone", "--mode", "global"], &command].concat());
    lab.wait_for_replicas("gone", "5");
    lab.docker(1, &["service", "rm", "gone"]);
    let mut tui = open_tui(lab, 1);
    tui.wait_for_text(SHORT_TIMEOUT, "nodes 5/5");
    tui.keys("3");
    let select_node = |tui: &mut Tui, node: &str| {
        tui.keys(&format!("/\x15{node}\r"));
        tui.wait_until(SHORT_TIMEOUT, "the node is selected", |s| {
            s.lines().any(|l| l.contains('›') && l.contains(node))
        });
    };
    select_node(&mut tui, "node4");
    tui.keys("D");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: drain node4");
    tui.wait_for_text(SHORT_TIMEOUT, "$ docker node update --availability drain node4");
    tui.show_plan_details();
    tui.wait_for_text(SHORT_TIMEOUT, "+ Availability: drain");
    assert_eq!(
        inspect_node("node4", "{{.Spec.Availability}}"),
        "active",
        "changed before confirmation"
    );
    // If the drain would take a service down, the node's name must be typed.
    tui.keys(if tui.screen().contains("type \"node4\"") { "node4\r" } else { "y" });
    tui.wait_for_text(LONG_TIMEOUT, "✓ drain node4");
    assert_eq!(inspect_node("node4", "{{.Spec.Availability}}"), "drain");
    let remaining =
        lab.docker(1, &["node", "ps", "node4", "--filter", "desired-state=running", "-q"]);
    assert_eq!(remaining.trim(), "", "the drained node should have no tasks");
    tui.keys("xD");
    tui.wait_for_text(SHORT_TIMEOUT, "availability is already set to drain");
    tui.keys("A");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: activate node4");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ activate node4");
    assert_eq!(inspect_node("node4", "{{.Spec.Availability}}"), "active");
    tui.keys("xP");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: pause node4");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ pause node4");
    tui.keys("xA");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: activate node4");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ activate node4");
    tui.keys("xt");
    tui.wait_for_text(SHORT_TIMEOUT, "Labels of node4");
    tui.keys("\x15zone=b \"note=two words\"\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: label node4");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ label node4");
    assert_eq!(inspect_node("node4", "{{.Spec.Labels.zone}} {{.Spec.Labels.note}}"), "b two words");
    tui.keys("xt");
    tui.wait_for_text(SHORT_TIMEOUT, "Labels of node4");
    tui.keys("\x15\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: label node4");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ label node4");
    assert_eq!(inspect_node("node4", "{{.Spec.Labels}}"), "map[]");
    tui.keys("x+");
    tui.wait_for_text(SHORT_TIMEOUT, "4 managers are no more fault tolerant than 3");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ promote node4");
    tui.wait_for_text(LONG_TIMEOUT, "managers 4/4");
    tui.keys("x-");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: demote node4");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "✓ demote node4");
    tui.wait_for_text(LONG_TIMEOUT, "managers 3/3");
    tui.keys("x\x1b[3~");
    tui.wait_for_text(SHORT_TIMEOUT, "can't remove a node that is ready");
    // A demotion leaves two managers, which lose quorum if either one fails.
    select_node(&mut tui, "node2");
    tui.keys("-");
    tui.wait_for_text(SHORT_TIMEOUT, "type \"node2\" to confirm");
    tui.wait_for_text(SHORT_TIMEOUT, "One more manager failure would lose quorum");
    tui.keys("\x1b");
    tui.quit();
}

pub fn lost_node_is_reported(lab: &Lab) {
    lab.create_web_service();
    let tui = open_tui(lab, 1);
    tui.wait_for_text(SHORT_TIMEOUT, "nodes 5/5");
    lab.crash(5);
    let is_down =
        || lab.docker(1, &["node", "inspect", "node5", "--format", "{{.Status.State}}"]) == "down";
    wait(LONG_TIMEOUT, "the manager reports the node as down", is_down);
    let latency = tui.wait_for_text(SHORT_TIMEOUT, "nodes 4/5");
    crate::report_time("change on screen", latency);
    tui.wait_for_text(SHORT_TIMEOUT, "node node5 is down");
    tui.wait_for_line(LONG_TIMEOUT, &["web", "3/3"]);
    assert_eq!(skep(&["-H", &lab.endpoint(1), "check"]).0, 2);
    lab.start(5);
    tui.wait_for_text(LONG_TIMEOUT, "nodes 5/5");
    tui.wait_for_line(SHORT_TIMEOUT, &["node5", "down → ready"]);
    tui.quit();
}

pub fn reconnects_after_manager_restart(lab: &Lab) {
    lab.create_web_service();
    let mut wall = Tui::start(160, 50, &["--wall", "-H", &lab.endpoint(3)]);
    wall.wait_for_text(SHORT_TIMEOUT, "nodes 5/5");
    let mut tui = open_tui(lab, 3);
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    tui.select_service("web");
    lab.crash(3);
    tui.wait_for_text(LONG_TIMEOUT, "✗ lost");
    tui.wait_for_text(SHORT_TIMEOUT, "retry in");
    // The wall reports the connection failure and the age of its last counts.
    wall.wait_until(SHORT_TIMEOUT, "the wall shows the lost connection", |s| {
        s.contains("retry in") && s.contains("ago: nodes 5/5")
    });
    // The last known state stays on the screen.
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "app:1"]);
    tui.keys("s4\r");
    tui.wait_for_text(SHORT_TIMEOUT, "replicas:");
    tui.keys("\x1b");
    lab.start(3);
    let reconnect_time = tui.wait_for_text(LONG_TIMEOUT, "● live");
    println!("        reconnected {} ms after the engine started", reconnect_time.as_millis());
    wall.wait_until(SHORT_TIMEOUT, "the wall has reconnected", |s| {
        s.contains(" live ") && !s.contains("retry in")
    });
    wall.keys("q");
    assert_eq!(wall.wait_for_exit(SHORT_TIMEOUT), 0);
    tui.wait_until(SHORT_TIMEOUT, "the same service is selected", |s| {
        s.lines().any(|l| l.contains('›') && l.contains("web"))
    });
    tui.quit();
}

pub fn wait_for_managers(lab: &Lab) {
    wait(LONG_TIMEOUT, "three managers are reachable", || {
        // The command fails until a leader is elected.
        let list = lab.try_docker(1, &["node", "ls", "--format", "{{.ManagerStatus}}"]).stdout;
        let list = String::from_utf8_lossy(&list);
        list.lines().filter(|l| *l == "Leader" || *l == "Reachable").count() == 3
    });
}

pub fn interrupted_write_is_not_resent(lab: &Lab) {
    lab.create_web_service();
    let replicas = || {
        lab.docker(
            1,
            &["service", "inspect", "web", "--format", "{{.Spec.Mode.Replicated.Replicas}}"],
        )
    };
    let before = replicas();
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("docker.sock");
    let writes = swallow_writes(&socket, lab.endpoint(3).trim_start_matches("unix://").into());
    let mut tui = Tui::start(120, 40, &["-H", &format!("unix://{}", socket.display())]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.select_service("web");
    scale_to(&mut tui, "+1");
    tui.keys("y");
    tui.wait_for_text(SHORT_TIMEOUT, "sending");
    let audit = state_home().join("skep/audit.jsonl");
    wait(SHORT_TIMEOUT, "the request has been sent", || {
        let entries = std::fs::read_to_string(&audit).unwrap_or_default();
        entries.lines().last().is_some_and(|line| line.contains(r#""result":"sent""#))
    });
    writes.recv_timeout(SHORT_TIMEOUT).expect("the write should arrive");
    lab.crash(3);
    tui.wait_for_text(LONG_TIMEOUT, "outcome unknown");
    lab.start(3);
    tui.wait_for_text(LONG_TIMEOUT, "not applied yet");
    assert_eq!(replicas(), before);
    assert_eq!(writes.try_iter().count(), 0, "the write should not be sent again");
    tui.quit();
}

/// Relays `socket` to `engine`, except for updates. The receiver reports each of those.
fn swallow_writes(socket: &Path, engine: PathBuf) -> mpsc::Receiver<()> {
    let listener = UnixListener::bind(socket).unwrap();
    let (report, writes) = mpsc::channel();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = UnixStream::connect(&engine) else { continue };
            let (mut responses, mut back) =
                (server.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || {
                let _ = io::copy(&mut responses, &mut back);
                back.shutdown(Shutdown::Both)
            });

            let report = report.clone();
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(length @ 1..) = client.read(&mut buffer) {
                    if String::from_utf8_lossy(&buffer[..length]).contains("/update?") {
                        let _ = report.send(());
                        return;
                    }
                    let _ = server.write_all(&buffer[..length]);
                }
                let _ = server.shutdown(Shutdown::Both);
            });
        }
    });
    writes
}
