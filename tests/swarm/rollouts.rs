//! Canary rollouts, which skep implements with the engine's own update policy.

use super::{
    lab::Lab,
    stacks::written,
    tui::{LATER, SOON, Tui},
};

const NAME: &str = "slow";
const NODES: u32 = 5;

/// Starts skep with a monitoring period that is short enough for a test.
fn open(lab: &Lab) -> Tui {
    std::fs::create_dir_all(crate::state_home()).expect("failed to create the state directory");
    let config = crate::state_home().join("rollout.toml");
    std::fs::write(&config, "[rollout]\nwatch = \"30s\"\n").expect("failed to write the config");
    let config = config.to_str().expect("the path should be UTF-8");
    let tui = Tui::start(120, 40, &["-H", &lab.endpoint(1), "--config", config]);
    tui.shows(SOON, "● live");
    tui
}

/// Counts the running tasks that use `image`.
fn running(lab: &Lab, image: &str) -> usize {
    let format = "{{.Image}} {{.CurrentState}}";
    let wanted = "desired-state=running";
    let tasks = lab.docker(1, &["service", "ps", "--filter", wanted, "--format", format, NAME]);
    tasks.lines().filter(|line| line.starts_with(&format!("{image} Running"))).count()
}

fn update_carefully(tui: &mut Tui) {
    tui.keys("u");
    tui.shows(SOON, "image:");
    tui.keys("\x15lab/app:1.1\r");
    tui.shows(SOON, "Tab canary (1 task, 30s)");
    tui.keys("\t");
    tui.shows(SOON, "Plan: update image of slow (canary)");
    tui.line(SOON, &["+", "FailureAction: rollback"]);
    tui.keys("y");
    tui.line(LATER, &["◐", "update image of slow (canary)", "next task in"]);
}

/// A canary updates one task first and is visible to a second skep process. It can be promoted and
/// rolled back, and it rolls back automatically if the new task fails.
pub fn careful(lab: &Lab) {
    lab.service(NAME, 4, &["--update-parallelism", "2"]);
    let policy = || lab.inspect(NAME, "{{json .Spec.UpdateConfig}}");
    let own = policy();
    let mut tui = open(lab);
    tui.on_service(NAME);
    update_carefully(&mut tui);
    assert_eq!((running(lab, "lab/app:1.1"), running(lab, "lab/app:1.0")), (1, 3));
    let later = open(lab);
    later.line(SOON, &["◐", "update slow (canary)"]);
    later.quit();
    // The Swarm continues with the next task on its own.
    tui.shows(LATER, "2/4 new");

    tui.keys("\x07");
    tui.shows(SOON, "Plan: promote canary: slow");
    tui.shows(SOON, "2 at a time");
    tui.keys("y");
    tui.line(LATER, &["✓", "promote canary: update image of slow", "converged"]);
    assert_eq!((running(lab, "lab/app:1.1"), policy()), (4, own.clone()));

    // Docker's own rollback would only return to the canary spec, which has the new image.
    assert_eq!(
        lab.inspect(NAME, "{{.PreviousSpec.TaskTemplate.ContainerSpec.Image}}"),
        "lab/app:1.1"
    );
    tui.keys("\x12");
    tui.shows(SOON, "Plan: roll back slow");
    tui.line(SOON, &["+", "Image: lab/app:1.0"]);
    tui.keys("y");
    tui.line(LATER, &["✓", "roll back slow", "converged"]);
    assert_eq!(running(lab, "lab/app:1.0"), 4);
    tui.keys("x");

    update_carefully(&mut tui);
    for node in 1..=NODES {
        let named = format!("name={NAME}.");
        let format = "{{.Image}} {{.ID}}";
        let all = lab.docker(node, &["ps", "--filter", &named, "--format", format]);
        for new in all.lines().filter_map(|line| line.strip_prefix("lab/app:1.1 ")) {
            lab.docker(node, &["kill", new]);
        }
    }
    tui.line(LATER, &["✗", "update image of slow (canary)", "failed"]);
    tui.shows(SOON, "rolled back");
    tui.shows(SOON, "4/4 on the old spec");
    assert_eq!((running(lab, "lab/app:1.0"), policy()), (4, own));
    tui.quit();
    lab.docker(1, &["service", "rm", NAME]);
}

/// Deploys a stack with one canary task per service. One service fails and rolls back, another is
/// promoted, and then the whole deploy is undone.
pub fn careful_stack(lab: &Lab) {
    let dir = lab.path("careful stack");
    std::fs::create_dir_all(&dir).expect("failed to create the stack directory");
    let service = |name: &str, image: &str| {
        format!(
            "  {name}: {{ image: \"{image}\", command: sleep 100000, stop_grace_period: 1s, deploy: {{ replicas: 3, restart_policy: {{ delay: 1s }}, update_config: {{ parallelism: 2, monitor: 2s }} }} }}\n"
        )
    };
    let file = |name: &str, services: &[(&str, &str)]| {
        let services: String = services.iter().map(|(name, image)| service(name, image)).collect();
        written(&dir, name, &format!("version: \"3.8\"\nservices:\n{services}")).remove(0)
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
    tui.shows(LATER, "Plan: deploy first");
    assert!(!tui.screen().contains("canary (1 task"), "{}", tui.screen());
    tui.keys("y");
    tui.line(LATER, &["✓", "deploy first", "3 of 3 services converged"]);
    let own = policy();
    let version = lab.inspect("first_db", "{{.Version.Index}}");

    tui.keys(&format!(":stack deploy '{second}' first\r"));
    tui.shows(LATER, "Tab canary (1 task, 30s)");
    tui.keys("\t");
    tui.shows(SOON, "Plan: deploy first (canary)");
    tui.keys("y");
    tui.line(LATER, &["✗", "first_web", "rolled back"]);
    tui.line(LATER, &["◐", "first_api 1/3 new", "next task in"]);
    assert_eq!(image("first_web"), "lab/app:1.0");
    assert_eq!(
        lab.inspect("first_db", "{{.Version.Index}}"),
        version,
        "an unchanged service should not be updated"
    );
    let later = open(lab);
    later.line(SOON, &["◐", "update first_api (canary)"]);
    later.quit();

    tui.keys("\x07");
    tui.shows(LATER, "Plan: promote canary: first");
    tui.shows(SOON, "2 running tasks are replaced, 2 at a time");
    tui.keys("y");
    tui.line(LATER, &["promote canary: first", "2 of 3 services converged"]);
    assert_eq!((image("first_api").as_str(), policy()), ("lab/app:1.1", own));

    tui.keys("\x12");
    tui.shows(LATER, "Plan: undo the deploy of first");
    tui.keys("first\r");
    tui.line(LATER, &["✓", "undo the deploy of first", "converged"]);
    assert_eq!(image("first_api"), "lab/app:1.0");
    assert!(!lab.try_docker(1, &["service", "inspect", "first_mail"]).status.success());
    tui.quit();
    lab.docker(1, &["stack", "rm", "first"]);
}
