//! Checks that plans target the right service, predict the real outcome, and require
//! a deliberate confirmation.

use std::time::Duration;

use super::{
    lab::{Lab, UPDATE_STATE, open_tui},
    support::wait,
    triage::{create, remove, wait_for_top_problem},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT},
};

const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn force_update_count(lab: &Lab, service: &str) -> String {
    lab.inspect(service, "{{.Spec.TaskTemplate.ForceUpdate}}")
}

/// A plan applies to the selected service, and only after a deliberate confirmation.
pub fn apply_only_to_confirmed_target(lab: &Lab) {
    let image = |name: &str| lab.inspect(name, "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    create(lab, "pinned", &["--replicas", "0", &format!("lab/app:1.0@{DIGEST}")]);
    lab.service("marked", 1, &[]);
    lab.service("seen", 1, &[]);
    let mut tui = open_tui(lab, 1);

    // Editing only the tag drops the digest, which belongs to the old image.
    tui.select_service("pinned");
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "image:");
    tui.keys(&format!("\x15lab/app:1.1@{DIGEST}\r"));
    tui.wait_for_text(SHORT_TIMEOUT, "is removed because it would keep the old image");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "update image of pinned"]);
    assert_eq!(image("pinned"), "lab/app:1.1");
    tui.keys("x");

    // A marked service that is hidden by the filter is ignored.
    tui.select_service("marked");
    tui.keys(" ");
    tui.select_service("seen");
    tui.wait_for_text(SHORT_TIMEOUT, "1 marked but hidden");
    tui.keys("f");
    tui.wait_for_text(SHORT_TIMEOUT, "docker service update --force seen");
    // Holding y, or pressing it with Ctrl or Alt, does not confirm the plan.
    for _ in 0..50 {
        tui.keys("yy");
        std::thread::sleep(Duration::from_millis(30));
    }
    for modified_key in ["\x19", "\x1by"] {
        std::thread::sleep(Duration::from_millis(600));
        tui.keys(modified_key);
    }
    assert_eq!(
        (force_update_count(lab, "marked"), force_update_count(lab, "seen")),
        ("0".into(), "0".into())
    );
    // Alt-y may have been parsed as Esc, which closes the plan.
    if !tui.screen().contains("docker service update --force seen") {
        tui.keys("f");
    }
    tui.wait_for_text(SHORT_TIMEOUT, "docker service update --force seen");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "restart seen"]);
    assert_eq!(
        (force_update_count(lab, "marked"), force_update_count(lab, "seen")),
        ("0".into(), "1".into())
    );
    tui.quit();
    for name in ["pinned", "marked", "seen"] {
        remove(lab, name);
    }
}

/// A start-first update is reported as blocked if the new task does not fit next to the old one.
pub fn blocked_start_first_update_is_reported(lab: &Lab) {
    let constraint = "node.hostname==node4";
    let port = "mode=host,published=8099,target=8080";
    let options = ["--constraint", constraint, "--publish", port, "--update-order", "start-first"];
    lab.service("beside", 1, &options);
    lab.service(
        "twice",
        1,
        &["--constraint", constraint, "--reserve-cpu", "1.2", "--update-order", "start-first"],
    );
    let mut tui = open_tui(lab, 1);
    for (name, reason) in [("beside", "host port 8099"), ("twice", "the reservations do not fit")] {
        tui.select_service(name);
        tui.keys("u");
        tui.wait_for_text(SHORT_TIMEOUT, "image:");
        tui.keys("\x15lab/app:1.1\r");
        tui.wait_for_text(SHORT_TIMEOUT, "The start-first update will hang");
        tui.wait_for_text(SHORT_TIMEOUT, reason);
        tui.keys("y");
        tui.wait_for_line(LONG_TIMEOUT, &["!", name, "stuck"]);
        wait_for_top_problem(lab, name, &["update-stuck"], "", reason);
        // The rollback succeeds because the old task is still running.
        tui.keys("\x12");
        tui.wait_for_text(SHORT_TIMEOUT, &format!("Plan: roll back {name}"));
        tui.keys("y");
        tui.wait_for_line(LONG_TIMEOUT, &["✓", &format!("roll back {name}")]);
        assert_eq!(lab.inspect(name, "{{.Spec.TaskTemplate.ContainerSpec.Image}}"), "lab/app:1.0");
        tui.keys("x");
        remove(lab, name);
    }
    tui.quit();
}

/// Plans and progress cards report failures that happen after the Swarm has accepted a change.
pub fn report_later_failures(lab: &Lab) {
    // One task still runs the previous spec, and tasks with the current spec can't start.
    lab.service("old", 2, &["--constraint", "node.role==worker"]);
    // Without a delay the engine may stop the second task before it pauses.
    let failing_update = ["--update-delay", "20s", "--args", "/no/such/program", "old"];
    lab.docker(1, &[&["service", "update", "--detach"][..], &failing_update].concat());
    wait(LONG_TIMEOUT, "the update is paused", || lab.inspect("old", UPDATE_STATE) == "paused");
    let tasks = ["service", "ps", "old", "--filter", "desired-state=running"];
    let tasks = lab.docker(1, &[&tasks[..], &["--format", "{{.CurrentState}} {{.Node}}"]].concat());
    let running_task = tasks
        .lines()
        .find(|task| task.starts_with("Running"))
        .expect("the old task should be running");
    let node = running_task.split(' ').next_back().unwrap_or_default().to_owned();
    let mut tui = open_tui(lab, 1);
    tui.keys(&format!("3/\x15{node}\r"));
    tui.wait_for_line(SHORT_TIMEOUT, &["›", &node]);
    tui.keys("D");
    tui.wait_for_text(SHORT_TIMEOUT, "New tasks of old will fail");
    tui.wait_for_text(SHORT_TIMEOUT, "its replacement fails");
    tui.keys("\x1b");
    remove(lab, "old");

    // This service converges and then fails.
    let fails_late = ["sh", "-c", "sleep 15; exit 3"];
    let options = ["--replicas", "1", "--update-monitor", "2s", "lab/app:1.0"];
    create(lab, "late", &[&options[..], &fails_late].concat());
    tui.select_service("late");
    // A plan that is built before the task runs asks for confirmation again.
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "late", "1/1"]);
    tui.keys("f");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: restart late");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "restart late", "converged"]);
    tui.wait_for_text(LONG_TIMEOUT, "exit 3");
    tui.wait_until(SHORT_TIMEOUT, "the card no longer shows success", |s| {
        s.lines().all(|line| !(line.contains("restart late") && line.contains('✓')))
    });
    tui.quit();
    remove(lab, "late");
}

/// An update of a global service skips the paused node, and the activation catches up.
pub fn paused_node_keeps_its_task_until_it_is_activated(lab: &Lab) {
    let options = "--mode global lab/app:1.0 sleep 9999";
    create(lab, "agent", &Vec::from_iter(options.split(' ')));
    let tasks = || {
        let format = "{{.Node}} {{.Image}} {{.CurrentState}}";
        lab.docker(
            1,
            &["service", "ps", "agent", "-f", "desired-state=running", "--format", format],
        )
    };
    let count = |text: &str| tasks().matches(text).count();
    let nodes = lab.nodes().count();
    wait(LONG_TIMEOUT, "each node runs a task", || count(" Running") == nodes);
    lab.docker(1, &["node", "update", "--availability", "pause", "node3"]);

    let update = "service update agent --image lab/app:1.1 --no-resolve-image --yes";
    let (code, output) = lab.skep(1, &Vec::from_iter(update.split(' ')));
    assert_eq!(code, 0, "{output}");
    assert_eq!((count("lab/app:1.1"), count("node3 lab/app:1.0")), (nodes - 1, 1), "{}", tasks());
    assert!(output.contains(&format!("{} running tasks are replaced", nodes - 1)), "{output}");
    assert_eq!(output.matches("node3 is paused").count(), 2, "plan and outcome: {output}");

    let (code, output) = lab.skep(1, &["node", "activate", "node3", "--yes"]);
    assert!(code == 0 && output.contains("lab/app:1.0 → lab/app:1.1"), "{output}");
    wait(LONG_TIMEOUT, "node3 runs the new spec", || count("node3 lab/app:1.1 Running") == 1);
    remove(lab, "agent");
}
