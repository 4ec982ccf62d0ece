//! Tests quorum loss, stale manager entries, and failover from dead endpoints.

use std::time::Instant;

use serde_json::Value;

use super::{
    lab::{Lab, open_tui},
    support::{skep, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// Returns a `-H` argument for each node in `order`.
fn hosts(lab: &Lab, order: &[u32]) -> Vec<String> {
    order.iter().flat_map(|n| ["-H".to_owned(), lab.endpoint(*n)]).collect()
}

fn run(hosts: &[String], command: &[&str]) -> (i32, String) {
    let mut args: Vec<&str> = hosts.iter().map(String::as_str).collect();
    args.extend(command);
    skep(&args)
}

fn find_problem(hosts: &[String], rule: &str) -> Option<Value> {
    let (_, text) = run(hosts, &["check", "--json"]);
    let json: Value = serde_json::from_str(&text[text.find('{')?..=text.rfind('}')?]).ok()?;
    json["problems"].as_array()?.iter().find(|p| p["rule"] == rule).cloned()
}

pub fn loss_is_reported(lab: &Lab) {
    lab.create_web_service();
    let mut tui = open_tui(lab, 1);
    lab.crash(2);
    tui.wait_for_text(LONG_TIMEOUT, "quorum at risk");
    lab.crash(3);
    // The old leader takes a while to notice. After that, list requests fail and skep relies on the
    // manager's own status.
    tui.wait_for_text(LONG_TIMEOUT, "✗ no leader");
    let latency =
        tui.wait_for_line(LONG_TIMEOUT, &["✗ quorum lost", "1 of 3 managers responds (node1)"]);
    println!("        quorum loss reported {} ms after the leader was lost", latency.as_millis());
    tui.keys("7");
    tui.wait_for_line(SHORT_TIMEOUT, &["critical", "quorum lost"]);
    tui.keys("2");
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "app:1"]);
    let screen = tui.screen();
    assert!(!screen.contains("managers 3/3") && !screen.contains("nodes 4/4"), "{screen}");
    // With all managers configured, the loss is certain immediately. With only one, skep first
    // waits as long as an election can take.
    let all_managers = hosts(lab, &[1, 2, 3]);
    let started_at = Instant::now();
    for (command, expected_code) in [("check", 2), ("snapshot", 3), ("report", 3)] {
        let (code, text) = run(&all_managers, &[command]);
        let is_reported = text.contains("quorum lost") && text.contains("(node1)");
        assert!(code == expected_code && is_reported, "{command}: {code} {text}");
    }
    crate::report_time("three commands without quorum", started_at.elapsed());
    let problem = find_problem(&hosts(lab, &[1]), "quorum-lost")
        .expect("a single endpoint should report the loss");
    assert_eq!(problem["severity"], "critical");
    // A newly started TUI and the wall report the loss too.
    let args: Vec<&str> = all_managers.iter().map(String::as_str).collect();
    let fresh = Tui::start(120, 40, &args);
    fresh.wait_for_line(SHORT_TIMEOUT, &["✗ no leader", "managers 1/3"]);
    fresh.wait_for_line(SHORT_TIMEOUT, &["✗ quorum lost", "1 of 3 managers responds (node1)"]);
    let mut wall = Tui::start(160, 50, &[&["--wall"], &args[..]].concat());
    wall.wait_for_text(SHORT_TIMEOUT, "quorum lost");
    wall.keys("q");
    fresh.quit();
    tui.wait_for_line(SHORT_TIMEOUT, &["✗ quorum lost"]);
    lab.start(2);
    lab.start(3);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.wait_for_text(LONG_TIMEOUT, "managers 3/3");
    tui.quit();
}

/// An unusable endpoint must not delay the connection to a working one.
pub fn dead_endpoints_are_skipped(lab: &Lab) {
    lab.create_web_service();
    let missing_socket = format!("unix://{}", lab.path("gone.sock").display());
    // A worker can't see the Swarm.
    for dead in [missing_socket, "tcp://127.0.0.1:1".into(), lab.endpoint(4)] {
        let both = ["-H".to_owned(), dead, "-H".to_owned(), lab.endpoint(1)];
        for command in [&["check"][..], &["snapshot"], &["report"], &["logs", "web", "--tail", "1"]]
        {
            let started_at = Instant::now();
            let (code, text) = run(&both, command);
            assert!(code == 0 || command == ["check"] && code < 3, "{command:?}: {code} {text}");
            crate::report_time("command with a dead endpoint", started_at.elapsed());
        }
        let args: Vec<&str> = both.iter().map(String::as_str).collect();
        let tui = Tui::start(120, 40, &args);
        tui.wait_for_text(SHORT_TIMEOUT, "● live node1");
        tui.wait_for_line(SHORT_TIMEOUT, &["web", "app:1"]);
        tui.quit();
    }
}

/// A manager that is forced to leave and then rejoins has a stale entry that counts toward quorum.
///
/// No node may have been promoted before. A 20.10 or 26.1 manager that has renewed its certificate
/// since its engine started rejects joins from 28.5 (`missing selected ALPN property`).
pub fn stale_entries_are_reported(lab: &Lab) {
    let id = |node: u32| lab.docker(node, &["info", "--format", "{{.Swarm.NodeID}}"]);
    let state = |id: &str| lab.docker(1, &["node", "inspect", id, "--format", "{{.Status.State}}"]);
    let node1_args = hosts(lab, &[1]);
    let rejoin = |node: u32, role: &str| {
        let old_id = id(node);
        lab.docker(node, &["swarm", "leave", "--force"]);
        let token = lab.docker(1, &["swarm", "join-token", "-q", role]);
        let manager = format!("{}:2377", lab.address(1));
        lab.docker(node, &["swarm", "join", "--token", &token, &manager]);
        wait(LONG_TIMEOUT, "the old entry is down", || state(&old_id) == "down");
        (old_id, id(node))
    };
    let (old_id, new_id) = rejoin(3, "manager");
    let risk = find_problem(&node1_args, "quorum-risk")
        .expect("quorum should be at risk with 3 of 4 managers");
    assert!(risk["message"].as_str().unwrap().contains("3 of 4 managers"), "{risk:#}");
    let mut tui = open_tui(lab, 1);
    tui.wait_for_text(SHORT_TIMEOUT, "managers 3/4");
    tui.keys("3/node2\rb");
    tui.wait_for_text(SHORT_TIMEOUT, "quorum is lost: 2 of 4 managers left, 3 needed");
    tui.keys("\x1b");
    tui.quit();
    // Once demoted, the stale entry only results in advice to remove it.
    lab.docker(1, &["node", "demote", &old_id]);
    wait(LONG_TIMEOUT, "the stale entry is reported", || {
        find_problem(&node1_args, "node-left-behind").is_some()
    });
    let advice = find_problem(&node1_args, "node-left-behind").unwrap();
    assert!(advice["message"].as_str().unwrap().contains(&new_id[..12]), "{advice:#}");
    assert!(
        find_problem(&node1_args, "node-down").is_none()
            && find_problem(&node1_args, "quorum-risk").is_none()
    );
    lab.docker(1, &["node", "rm", &old_id]);
    let (old_id, _) = rejoin(5, "worker");
    assert!(
        find_problem(&node1_args, "node-left-behind").is_some()
            && find_problem(&node1_args, "node-down").is_none()
    );
    // Two nodes share this hostname, so both the command and the confirmation use the ID.
    let mut tui = open_tui(lab, 1);
    tui.keys("3/down\r");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "node5", "down"]);
    tui.keys("\x1b[3~");
    tui.wait_for_text(SHORT_TIMEOUT, &format!("docker node rm {old_id}"));
    tui.wait_for_text(SHORT_TIMEOUT, &format!("type \"{}\"", &old_id[..12]));
    tui.keys("node5\r");
    tui.wait_for_text(SHORT_TIMEOUT, "does not match");
    tui.keys(&format!("\x15{}\r", &old_id[..12]));
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "node5"]);
    tui.quit();
    assert!(!lab.docker(1, &["node", "ls", "-q"]).contains(&old_id));
}

/// One of two managers is lost permanently, and the other recovers with `--force-new-cluster`.
pub fn recovers_after_force_new_cluster() {
    let lab = &Lab::with_one_engine([2, 1]);
    let node1_args = hosts(lab, &[1]);
    lab.service("web", 4, &[]);
    let agent = ["--mode", "global", "--stop-grace-period", "1s", "--no-resolve-image"];
    let create = ["service", "create", "--detach", "--name", "agent"];
    lab.docker(1, &[&create[..], &agent, &["lab/app:1.0", "sleep", "1d"]].concat());
    wait(LONG_TIMEOUT, "the agent runs on each node", || {
        run(&node1_args, &["snapshot"]).1.matches("running  running").count() == 7
    });
    lab.crash(2);
    lab.docker(1, &["swarm", "init", "--force-new-cluster", "--advertise-addr", &lab.address(1)]);
    // Make a join stall after the node has received its certificate.
    lab.docker(3, &["swarm", "leave", "--force"]);
    lab.break_joins(3);
    let token = lab.docker(1, &["swarm", "join-token", "-q", "worker"]);
    let manager = format!("{}:2377", lab.address(1));
    let unnamed_node_id = || {
        let list = lab.docker(1, &["node", "ls", "--format", "{{.ID}} {{.Hostname}}/{{.Status}}"]);
        list.lines().find_map(|l| l.strip_suffix(" /Unknown").map(str::to_owned))
    };
    std::thread::scope(|scope| {
        scope.spawn(|| lab.try_docker(3, &["swarm", "join", "--token", &token, &manager]));
        wait(LONG_TIMEOUT, "a node entry without a hostname appears", || {
            unnamed_node_id().is_some()
        });
        lab.crash(3);
    });
    let id = unnamed_node_id().expect("the join should never complete");
    let agent_tasks_args = ["service", "ps", "agent", "--filter", "desired-state=running", "-q"];
    wait(LONG_TIMEOUT, "Docker assigns a task to the entry", || {
        lab.docker(1, &agent_tasks_args).lines().count() == 2
    });
    // The lost manager is down. The task on the node that never joined does not count as missing.
    wait(LONG_TIMEOUT, "the old manager is down", || {
        find_problem(&node1_args, "node-down").is_some()
    });
    let snapshot = || {
        let (_, text) = run(&node1_args, &["snapshot", "--json"]);
        serde_json::from_str::<Value>(&text).map_or(Value::Null, |all| all["clusters"][0].clone())
    };
    wait(LONG_TIMEOUT, "all web replicas are running again", || {
        snapshot()["services"][1]["running"] == 4
    });
    let mut tui = open_tui(lab, 1);
    tui.wait_for_text(SHORT_TIMEOUT, "services 2/2");
    assert!(!tui.screen().contains("missing"), "{}", tui.screen());
    tui.keys("7/node2\r");
    tui.wait_for_text(SHORT_TIMEOUT, "before --force-new-cluster");
    // The entry is reported after a delay, and removing it needs no typed confirmation.
    wait(LONG_TIMEOUT, "the entry is reported", || {
        find_problem(&node1_args, "node-never-joined").is_some()
    });
    let advice = find_problem(&node1_args, "node-never-joined").unwrap();
    assert!(advice["message"].as_str().unwrap().contains(&id[..12]), "{advice:#}");
    assert!(
        advice["message"].as_str().unwrap().ends_with("never joined, 1 task is waiting for it")
    );
    tui.keys(&format!("3/{}\r\x1b[3~", &id[..12]));
    tui.wait_for_text(SHORT_TIMEOUT, &format!("docker node rm {id}"));
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", &id[..12]]);
    tui.quit();
    assert_eq!(unnamed_node_id(), None);
}
