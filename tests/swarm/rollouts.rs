//! Canary rollouts, which skep implements with the engine's own update policy.

use super::{
    lab::Lab,
    stacks::write_compose_file,
    support::state_home,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

const NAME: &str = "slow";
const NODES: u32 = 5;

/// Starts skep with a monitoring period that is short enough for a test.
fn open(lab: &Lab) -> Tui {
    let config = state_home().join("rollout.toml");
    std::fs::write(&config, "[rollout]\nwatch = \"30s\"\n").expect("failed to write the config");
    let config = config.to_str().expect("the path should be UTF-8");
    let tui = Tui::start(120, 40, &["-H", &lab.endpoint(1), "--config", config]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui
}

/// Counts the running tasks that use `image`.
fn count_running(lab: &Lab, image: &str) -> usize {
    let format = "{{.Image}} {{.CurrentState}}";
    let filter = "desired-state=running";
    let tasks = lab.docker(1, &["service", "ps", "--filter", filter, "--format", format, NAME]);
    tasks.lines().filter(|line| line.starts_with(&format!("{image} Running"))).count()
}

fn start_canary(tui: &mut Tui) {
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "image:");
    tui.keys("\x15lab/app:1.1\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Tab canary (30s per task)");
    tui.keys("\t");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: update image of slow (canary)");
    tui.show_plan_details();
    tui.wait_for_line(SHORT_TIMEOUT, &["+", "FailureAction: rollback"]);
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["◐", "update image of slow (canary)", "next task in"]);
}

/// A canary updates one task first and is visible to a second skep process. It can be promoted and
/// rolled back, and it rolls back automatically if the new task fails.
pub fn service_canary(lab: &Lab) {
    lab.service(NAME, 4, &["--update-parallelism", "2"]);
    let policy = || lab.inspect(NAME, "{{json .Spec.UpdateConfig}}");
    let original_policy = policy();
    let mut tui = open(lab);
    tui.select_service(NAME);
    start_canary(&mut tui);
    assert_eq!((count_running(lab, "lab/app:1.1"), count_running(lab, "lab/app:1.0")), (1, 3));
    let second_tui = open(lab);
    second_tui.wait_for_line(SHORT_TIMEOUT, &["◐", "update slow (canary)"]);
    second_tui.quit();
    // The Swarm continues with the next task on its own.
    tui.wait_for_text(LONG_TIMEOUT, "2/4 new");

    tui.keys("\x07");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: promote the canary of slow");
    tui.show_plan_details();
    tui.wait_for_text(SHORT_TIMEOUT, "2 at a time");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "promote canary: update image of slow", "converged"]);
    assert_eq!((count_running(lab, "lab/app:1.1"), policy()), (4, original_policy.clone()));

    // Docker's own rollback would only return to the canary spec, which has the new image.
    assert_eq!(
        lab.inspect(NAME, "{{.PreviousSpec.TaskTemplate.ContainerSpec.Image}}"),
        "lab/app:1.1"
    );
    tui.keys("\x12");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: roll back slow");
    tui.show_plan_details();
    tui.wait_for_line(SHORT_TIMEOUT, &["+", "Image: lab/app:1.0"]);
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "roll back slow", "converged"]);
    assert_eq!(count_running(lab, "lab/app:1.0"), 4);
    tui.keys("x");

    start_canary(&mut tui);
    // Kill only the canary. Killing its replacement as well would pause the rollback.
    let canary = (1..=NODES).find_map(|node| {
        let filter = format!("name={NAME}.");
        let format = "{{.Image}} {{.ID}}";
        let containers = lab.docker(node, &["ps", "--filter", &filter, "--format", format]);
        let id = containers.lines().find_map(|line| line.strip_prefix("lab/app:1.1 "))?;
        Some((node, id.to_owned()))
    });
    let (node, container) = canary.expect("the canary should be running");
    lab.docker(node, &["kill", &container]);
    tui.wait_for_line(LONG_TIMEOUT, &["✗", "update image of slow (canary)", "failed"]);
    tui.wait_for_text(SHORT_TIMEOUT, "rolled back");
    tui.wait_for_text(SHORT_TIMEOUT, "4/4 on the old spec");
    assert_eq!((count_running(lab, "lab/app:1.0"), policy()), (4, original_policy));
    tui.quit();
    lab.docker(1, &["service", "rm", NAME]);
}

/// Deploys a stack with one canary task per service. One service fails and rolls back, another is
/// promoted, and then the whole deploy is undone.
pub fn stack_canary(lab: &Lab) {
    let dir = lab.path("careful stack");
    std::fs::create_dir_all(&dir).expect("failed to create the stack directory");
    let service = |name: &str, image: &str| {
        format!(
            "  {name}: {{ image: \"{image}\", command: sleep 100000, stop_grace_period: 1s, \
             deploy: {{ replicas: 3, restart_policy: {{ delay: 1s }}, update_config: {{ \
             parallelism: 2, monitor: 2s }} }} }}\n"
        )
    };
    let file = |name: &str, services: &[(&str, &str)]| {
        let services: String = services.iter().map(|(name, image)| service(name, image)).collect();
        write_compose_file(&dir, name, &format!("version: \"3.8\"\nservices:\n{services}"))
            .remove(0)
    };
    let first =
        file("first.yml", &[("api", "lab/app:1.0"), ("db", "lab/app:1.0"), ("web", "lab/app:1.0")]);
    let second = file(
        "second.yml",
        &[
            ("api", "lab/app:1.1"),
            ("db", "lab/app:1.0"),
            ("web", "lab/none:1"),
            ("mail", "lab/app:1.1"),
        ],
    );
    let policy = || lab.inspect("first_api", "{{json .Spec.UpdateConfig}}");
    let image = |name| lab.inspect(name, "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    let mut tui = open(lab);
    tui.keys(&format!(":stack deploy '{first}' first\r"));
    tui.wait_for_text(LONG_TIMEOUT, "Plan: deploy first");
    assert!(!tui.screen().contains("Tab canary"), "{}", tui.screen());
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "deploy first", "3 of 3 services converged"]);
    let original_policy = policy();
    let version = lab.inspect("first_db", "{{.Version.Index}}");

    tui.keys(&format!(":stack deploy '{second}' first\r"));
    tui.wait_for_text(LONG_TIMEOUT, "Tab canary (30s per task)");
    tui.keys("\t");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: deploy first (canary)");
    tui.keys("first\r");
    tui.wait_for_line(LONG_TIMEOUT, &["✗ web:", "rolled back"]);
    tui.wait_for_line(LONG_TIMEOUT, &["◐ api 1/3 new", "next task in"]);
    assert_eq!(image("first_web"), "lab/app:1.0");
    assert_eq!(
        lab.inspect("first_db", "{{.Version.Index}}"),
        version,
        "an unchanged service should not be updated"
    );
    let second_tui = open(lab);
    second_tui.wait_for_line(SHORT_TIMEOUT, &["◐", "update first_api (canary)"]);
    second_tui.quit();

    tui.keys("\x07");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: promote the canary of first");
    tui.show_plan_details();
    tui.wait_for_text(SHORT_TIMEOUT, "2 running tasks are replaced, 2 at a time");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["promote the canary of first", "2 of 3 services converged"]);
    assert_eq!((image("first_api").as_str(), policy()), ("lab/app:1.1", original_policy));

    tui.keys("\x12");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: undo deploy first");
    tui.keys("first\r");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "undo deploy first", "converged"]);
    assert_eq!(image("first_api"), "lab/app:1.0");
    assert!(!lab.try_docker(1, &["service", "inspect", "first_mail"]).status.success());
    tui.quit();
}
