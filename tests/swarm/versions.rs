//! Spec history: rolling back to earlier specs, and detecting drift since the last deploy.

use serde_json::Value;

use super::{
    lab::{Lab, open_tui},
    support::{skep, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT},
};

/// Writes a Compose file with two services and returns its path. `image` is the tag for `web`.
fn write_compose_file(lab: &Lab, image: &str) -> String {
    let service = |image: &str, replicas: u32| {
        format!(
            "{{ image: \"lab/app:{image}\", command: sleep 100000, stop_grace_period: 1s, deploy: \
             {{ replicas: {replicas}, update_config: {{ monitor: 1s }} }} }}"
        )
    };
    let web = service(image, 2);
    let api = service("1.0", 1);
    let text = format!("version: \"3.8\"\nservices:\n  web: {web}\n  api: {api}\n");
    let path = lab.path(&format!("past-{image}.yml"));
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

fn image(lab: &Lab) -> String {
    lab.inspect("past_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}")
}

/// Rolls back two versions, even after a no-op deploy has overwritten the engine's previous spec.
pub fn rolls_back_to_older_spec(lab: &Lab) {
    let deploy = |image: &str| {
        let file = write_compose_file(lab, image);
        lab.docker(1, &["stack", "deploy", "--resolve-image", "never", "-c", &file, "past"]);
    };
    let mut tui = open_tui(lab, 1);
    for version in ["1.0", "1.1", "1.2"] {
        deploy(version);
        tui.select_service("past_web");
        tui.wait_for_line(LONG_TIMEOUT, &["past_web", &format!("app:{version}")]);
        // A rollout that is still in progress would change the rollback's plan while it is open.
        wait(LONG_TIMEOUT, "both tasks run the version", || {
            let tasks = lab
                .docker(1, &["service", "ps", "--format={{.Image}} {{.CurrentState}}", "past_web"]);
            tasks.matches(&format!(":{version} Running")).count() == 2
        });
    }
    deploy("1.2");
    let previous = "{{.PreviousSpec.TaskTemplate.ContainerSpec.Image}}";
    let before = lab.inspect("past_web", previous);
    assert!(
        before.ends_with(":1.2"),
        "Docker should overwrite the previous spec on a no-op deploy: {before}"
    );
    tui.keys("r");
    tui.wait_for_text(SHORT_TIMEOUT, "the previous spec is identical");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "lab/app:1.1"]);
    tui.keys("G");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "lab/app:1.0"]);
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: roll back past_web");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "roll back past_web"]);
    assert!(image(lab).ends_with(":1.0"), "{}", image(lab));
    tui.quit();
}

/// Manual changes since a deploy are reported as drift, but a later deploy is not.
pub fn detects_drift(lab: &Lab) {
    let endpoint = lab.endpoint(1);
    let drift = |extra_args: &[&str]| {
        let args = [&["-H", &endpoint, "stack", "drift", "later"][..], extra_args].concat();
        skep(&args)
    };
    let deploy =
        |file: &str| skep(&["-H", &endpoint, "stack", "deploy", "later", "-c", file, "--yes"]);
    let (code, output) = deploy(&write_compose_file(lab, "1.0"));
    assert_eq!(code, 0, "{output}");
    let (code, output) = drift(&[]);
    assert!(code == 0 && output.contains("no drift"), "{code} {output}");
    lab.docker(1, &["service", "scale", "-d", "later_web=4"]);
    lab.docker(1, &["service", "update", "-d", "--env-add", "DB_PASSWORD=s3cret", "later_api"]);
    let (code, output) = drift(&[]);
    assert!(code == 2 && output.contains("later_web: replicas 2 → 4"), "{code} {output}");
    assert!(output.contains("env DB_PASSWORD=") && !output.contains("s3cret"), "{output}");
    let (code, output) = drift(&["--json"]);
    let json: Value = serde_json::from_str(&output).unwrap();
    assert_eq!((code, &json["stack"], &json["changed"]), (2, &"later".into(), &true.into()));
    assert_eq!(json["changes"][1]["diff"][0]["path"], "Mode.Replicated.Replicas", "{output}");

    // A deploy with the Docker CLI becomes the new baseline.
    let file = write_compose_file(lab, "1.1");
    lab.docker(1, &["stack", "deploy", "--resolve-image", "never", "-c", &file, "later"]);
    wait(LONG_TIMEOUT, "the deploy is detected", || drift(&[]).0 == 0);
    let (_, output) = drift(&[]);
    assert!(output.contains("by an unknown user"), "{output}");
}

/// A single plan rolls a stack back to its first deploy and reverts manual changes to its services.
pub fn rolls_back_stack(lab: &Lab) {
    let endpoint = lab.endpoint(1);
    let stack = |args: &[&str]| skep(&[&["-H", &endpoint, "stack"], args].concat());
    for version in ["1.0", "1.1"] {
        let (code, output) =
            stack(&["deploy", "whole", "-c", &write_compose_file(lab, version), "--yes"]);
        assert_eq!(code, 0, "{output}");
    }
    for service in ["whole_api", "whole_web"] {
        lab.docker(1, &["service", "update", "-d", "--env-add", "BAD=1", service]);
    }
    let (code, output) = stack(&["drift", "whole"]);
    let is_reported = |service| output.contains(&format!("{service}: env BAD=1 added"));
    assert!(code == 2 && is_reported("whole_api") && is_reported("whole_web"), "{code} {output}");
    let (_, output) = stack(&["plan", "whole", "-c", &write_compose_file(lab, "1.1")]);
    assert!(output.contains("Reverts changes since the last deploy: env BAD=1 added"), "{output}");

    let mut tui = open_tui(lab, 1);
    tui.keys("9/\x15whole\r");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "whole"]);
    tui.keys("r");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "2 of 2", "env BAD removed"]);
    tui.keys("j\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: roll back stack whole");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "roll back stack whole"]);
    tui.quit();
    let container = "{{.Spec.TaskTemplate.ContainerSpec.Image}} \
        {{.Spec.TaskTemplate.ContainerSpec.Env}}";
    assert_eq!(lab.inspect("whole_web", container), "lab/app:1.0 []");

    lab.docker(1, &["service", "rm", "whole_api"]);
    let (code, output) = stack(&["drift", "whole"]);
    assert!(code == 2 && output.contains("- whole_api: removed since"), "{code} {output}");
    let mut tui = open_tui(lab, 1);
    tui.keys("9/\x15whole\r");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "whole"]);
    tui.keys("r");
    tui.wait_for_text(SHORT_TIMEOUT, "api: recreated");
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: roll back stack whole");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "roll back stack whole"]);
    tui.quit();
    assert!(lab.inspect("whole_api", "{{.Spec.Name}}").contains("whole_api"));
}

/// A crash loop must not count as converged, although tasks that last two seconds are running at
/// most polls.
pub fn crash_loop_never_converges(lab: &Lab) {
    let service = "{ image: \"lab/app:1.0\", command: [sh, -c, \"sleep 2; exit 3\"] }";
    let path = lab.path("loop.yml");
    std::fs::write(&path, format!("version: \"3.8\"\nservices:\n  web: {service}\n")).unwrap();
    let endpoint = lab.endpoint(1);
    let file = path.display().to_string();
    let args = ["stack", "deploy", "loop", "-c", &file, "--yes", "--timeout", "60s"];
    let (code, output) = skep(&[&["-H", &endpoint][..], &args].concat());
    assert!(
        code == 1 && output.contains("timed out after 1m waiting for loop_web"),
        "{code} {output}"
    );
}
