//! Checks that plans target the right service, predict the real outcome, and require a deliberate
//! confirmation.

use std::time::Duration;

use super::{
    lab::{Lab, UPDATE_STATE, wait},
    scenarios::open,
    triage::{create, first, remove},
    tui::{LATER, SOON},
};

const SUM: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn forced(lab: &Lab, service: &str) -> String {
    lab.inspect(service, "{{.Spec.TaskTemplate.ForceUpdate}}")
}

/// A plan applies to the selected service, and only after a deliberate confirmation.
pub fn meant(lab: &Lab) {
    let image = |name: &str| lab.inspect(name, "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    create(lab, "pinned", &["--replicas", "0", &format!("lab/app:1.0@{SUM}")]);
    lab.service("marked", 1, &[]);
    lab.service("seen", 1, &[]);
    let mut tui = open(lab, 1);

    // Editing only the tag drops the digest, which belongs to the old image.
    tui.on_service("pinned");
    tui.keys("u");
    tui.shows(SOON, "image:");
    tui.keys(&format!("\x15lab/app:1.1@{SUM}\r"));
    tui.shows(SOON, "is removed because it would keep the old image");
    tui.keys("y");
    tui.line(LATER, &["✓", "update image of pinned"]);
    assert_eq!(image("pinned"), "lab/app:1.1");
    tui.keys("x");

    // A marked service that is hidden by the filter is ignored.
    tui.on_service("marked");
    tui.keys(" ");
    tui.on_service("seen");
    tui.shows(SOON, "1 marked but hidden");
    tui.keys("f");
    tui.shows(SOON, "docker service update --force seen");
    // Holding y, or pressing it with Ctrl or Alt, does not confirm the plan.
    for _ in 0..50 {
        tui.keys("yy");
        std::thread::sleep(Duration::from_millis(30));
    }
    for other in ["\x19", "\x1by"] {
        std::thread::sleep(Duration::from_millis(600));
        tui.keys(other);
    }
    assert_eq!((forced(lab, "marked"), forced(lab, "seen")), ("0".into(), "0".into()));
    // Alt-y may have been parsed as Esc, which closes the plan.
    if !tui.screen().contains("docker service update --force seen") {
        tui.keys("f");
    }
    tui.shows(SOON, "docker service update --force seen");
    tui.keys("y");
    tui.line(LATER, &["✓", "redeploy seen"]);
    assert_eq!((forced(lab, "marked"), forced(lab, "seen")), ("0".into(), "1".into()));
    tui.quit();
    for name in ["pinned", "marked", "seen"] {
        remove(lab, name);
    }
}

/// A start-first update is reported as blocked if the new task does not fit next to the old one.
pub fn start_first(lab: &Lab) {
    let pin = "node.hostname==node4";
    let port = "mode=host,published=8099,target=8080";
    let how = ["--constraint", pin, "--publish", port, "--update-order", "start-first"];
    lab.service("beside", 1, &how);
    lab.service(
        "twice",
        1,
        &["--constraint", pin, "--reserve-cpu", "1.2", "--update-order", "start-first"],
    );
    let mut tui = open(lab, 1);
    for (name, why) in [("beside", "host port 8099"), ("twice", "the reservations do not fit")] {
        tui.on_service(name);
        tui.keys("u");
        tui.shows(SOON, "image:");
        tui.keys("\x15lab/app:1.1\r");
        tui.shows(SOON, "The start-first update will hang");
        tui.shows(SOON, why);
        tui.keys("y");
        tui.line(LATER, &["!", name, "stuck"]);
        first(lab, name, &["update-stuck"], "", why);
        // The rollback succeeds because the old task is still running.
        tui.keys("\x12");
        tui.shows(SOON, &format!("Plan: roll back {name}"));
        tui.keys("y");
        tui.line(LATER, &["✓", &format!("roll back {name}")]);
        assert_eq!(lab.inspect(name, "{{.Spec.TaskTemplate.ContainerSpec.Image}}"), "lab/app:1.0");
        tui.keys("x");
        remove(lab, name);
    }
    tui.quit();
}

/// Plans and progress cards report failures that happen after the Swarm has accepted a change.
pub fn stay_true(lab: &Lab) {
    // One task still runs the previous spec, and tasks with the current spec can't start.
    lab.service("old", 2, &["--constraint", "node.role==worker"]);
    // Without a delay the engine may stop the second task before it pauses.
    let bad = ["--update-delay", "20s", "--args", "/no/such/program", "old"];
    lab.docker(1, &[&["service", "update", "--detach"][..], &bad].concat());
    wait(LATER, "the update is paused", || lab.inspect("old", UPDATE_STATE) == "paused");
    let tasks = ["service", "ps", "old", "--filter", "desired-state=running"];
    let tasks = lab.docker(1, &[&tasks[..], &["--format", "{{.CurrentState}} {{.Node}}"]].concat());
    let serves = tasks
        .lines()
        .find(|task| task.starts_with("Running"))
        .expect("the old task should be running");
    let node = serves.split(' ').next_back().unwrap_or_default().to_owned();
    let mut tui = open(lab, 1);
    tui.keys(&format!("3/\x15{node}\r"));
    tui.line(SOON, &["›", &node]);
    tui.keys("D");
    tui.shows(SOON, "New tasks of old will fail");
    tui.shows(SOON, "its replacement fails");
    tui.keys("\x1b");
    remove(lab, "old");

    // This service converges and then fails.
    let fails_late = ["sh", "-c", "sleep 15; exit 3"];
    let how = ["--replicas", "1", "--update-monitor", "2s", "lab/app:1.0"];
    create(lab, "late", &[&how[..], &fails_late].concat());
    tui.on_service("late");
    tui.keys("f");
    tui.shows(SOON, "Plan: redeploy late");
    tui.keys("y");
    tui.line(LATER, &["✓", "redeploy late", "converged"]);
    tui.shows(LATER, "non-zero exit (3)");
    tui.until(SOON, "the card no longer shows success", |s| {
        s.lines().all(|line| !(line.contains("redeploy late") && line.contains('✓')))
    });
    tui.quit();
    remove(lab, "late");
}
