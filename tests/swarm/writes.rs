//! Changes to services: scaling, image updates, spec edits, conflicts, bulk actions and removal.

use super::{
    lab::{Lab, UPDATE_STATE, open_tui},
    support::state_home,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

pub fn scale_to(tui: &mut Tui, replicas: &str) {
    tui.keys("s");
    tui.wait_for_text(SHORT_TIMEOUT, "replicas:");
    tui.keys(replicas);
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: scale web");
}

pub fn scales_service(lab: &Lab) {
    lab.create_web_service();
    let before = lab.inspect("web", "{{json .Spec}}");
    let mut tui = open_tui(lab, 1);
    tui.select_service("web");
    scale_to(&mut tui, "5");
    tui.wait_for_text(SHORT_TIMEOUT, "docker service scale web=5");
    tui.show_plan_details();
    tui.wait_for_text(SHORT_TIMEOUT, "2 replicas start");
    // Enter does not confirm a plan.
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Press y to confirm");
    assert_eq!(lab.inspect("web", "{{.Spec.Mode.Replicated.Replicas}}"), "3");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "scale web 3 → 5", "converged"]);
    assert_eq!(lab.inspect("web", "{{.Spec.Mode.Replicated.Replicas}}"), "5");
    tui.keys("x");

    scale_to(&mut tui, "0");
    tui.wait_for_text(SHORT_TIMEOUT, "goes down.");
    tui.keys("y\r");
    tui.wait_for_text(SHORT_TIMEOUT, "does not match");
    assert_eq!(lab.inspect("web", "{{.Spec.Mode.Replicated.Replicas}}"), "5");
    tui.keys("\x1b");
    tui.wait_for_text(SHORT_TIMEOUT, "replicas:");
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "type \"web\" to confirm");
    tui.keys("web\r");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "scale web 5 → 0", "converged"]);
    assert_eq!(lab.inspect("web", "{{.Spec.Mode.Replicated.Replicas}}"), "0");
    tui.keys("x");

    scale_to(&mut tui, "+2");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "scale web 0 → 2", "converged"]);
    tui.quit();
    // Only the replica count has changed.
    let after = lab.inspect("web", "{{json .Spec}}");
    assert_eq!(after, before.replace("\"Replicas\":3", "\"Replicas\":2"));
    let audit = std::fs::read_to_string(state_home().join("skep/audit.jsonl"))
        .expect("failed to read the audit file");
    let is_applied_scale =
        |l: &&str| l.contains(r#""action":"scale""#) && l.contains(r#""result":"taken""#);
    assert_eq!(audit.lines().filter(is_applied_scale).count(), 3, "{audit}");
    assert!(!audit.contains("hunter2"), "a secret leaked into the audit file");
}

fn set_image(tui: &mut Tui, image: &str) {
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "image:");
    tui.keys(image);
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: update image of web");
}

pub fn updates_image(lab: &Lab) {
    lab.create_web_service();
    let mut tui = open_tui(lab, 2);
    tui.select_service("web");
    set_image(&mut tui, "lab/app:1.1");
    tui.show_plan_details();
    tui.wait_for_line(SHORT_TIMEOUT, &["-", "Image: lab/app:1.0"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["+", "Image: lab/app:1.1"]);
    tui.wait_for_text(SHORT_TIMEOUT, "has no digest");
    tui.wait_for_text(
        SHORT_TIMEOUT,
        "docker service update --no-resolve-image --image lab/app:1.1 web",
    );
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "update image of web", "converged"]);
    assert_eq!(lab.inspect("web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}"), "lab/app:1.1");
    assert_eq!(lab.inspect("web", UPDATE_STATE), "completed");
    tui.quit();
}

pub fn rolls_back_missing_image(lab: &Lab) {
    lab.create_web_service();
    let image = || lab.inspect("web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    let before = image();
    let mut tui = open_tui(lab, 1);
    tui.select_service("web");
    set_image(&mut tui, "lab/app:9.9-missing");
    tui.wait_for_text(SHORT_TIMEOUT, "type \"web\" to confirm");
    // Without the download, the missing image shows only after a task has stopped.
    tui.keys("\x17");
    tui.wait_for_text(SHORT_TIMEOUT, "download first");
    tui.keys("web\r");
    let rejected = "image lab/app:9.9-missing not found";
    let retried = "can't reach the registry";
    tui.wait_until(LONG_TIMEOUT, "the cause is shown", |s| {
        s.contains(rejected) || s.contains(retried)
    });
    // Engines that retry the pull never give up, so the update neither fails nor completes.
    if tui.screen().contains(rejected) {
        tui.wait_for_line(LONG_TIMEOUT, &["✗", "update image of web", "failed"]);
        tui.wait_for_text(SHORT_TIMEOUT, "Ctrl-r");
        // The log view explains why the task has no log.
        tui.keys("\x18");
        tui.wait_for_text(SHORT_TIMEOUT, "rejected: No such image: lab/app:9.9-missing");
    } else {
        tui.wait_for_line(LONG_TIMEOUT, &["◐", "update image of web", "converging"]);
        tui.wait_for_text(SHORT_TIMEOUT, "failed to resolve");
    }
    // Leave the log view, where write actions are unavailable.
    if tui.screen().contains("Logs of web") {
        tui.keys("\x1b");
    }
    tui.keys("\x12");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: roll back web");
    tui.show_plan_details();
    tui.wait_for_line(SHORT_TIMEOUT, &["+", &format!("Image: {before}")]);
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "roll back web", "converged"]);
    assert_eq!(image(), before);
    tui.quit();
}

pub fn forces_update(lab: &Lab) {
    lab.create_web_service();
    let mut tui = open_tui(lab, 3);
    tui.select_service("web");
    let before = lab.inspect("web", "{{.Spec.TaskTemplate.ForceUpdate}}");
    tui.keys("f");
    tui.wait_for_text(SHORT_TIMEOUT, "docker service update --force web");
    tui.show_plan_details();
    tui.wait_for_text(SHORT_TIMEOUT, "running tasks are replaced");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "restart web", "converged"]);
    let after: u32 = lab
        .inspect("web", "{{.Spec.TaskTemplate.ForceUpdate}}")
        .parse()
        .expect("invalid ForceUpdate");
    assert_eq!(after, before.parse::<u32>().expect("invalid ForceUpdate") + 1);
    tui.quit();
}

pub fn edits_spec(lab: &Lab) {
    lab.create_web_service();
    let mut tui = open_tui(lab, 1);
    tui.select_service("web");
    let version = lab.inspect("web", "{{.Version.Index}}");
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "Ctrl-e");
    tui.keys("\x05");
    tui.wait_for_text(SHORT_TIMEOUT, "Edit web · version");
    tui.wait_for_text(SHORT_TIMEOUT, "DB_PASSWORD=<hidden 1>");
    // Insert an unknown field as the first line.
    tui.keys("Nonsense: 1\r\x13");
    tui.wait_for_text(SHORT_TIMEOUT, "line 1: unknown field 'Nonsense'");
    assert_eq!(lab.inspect("web", "{{.Version.Index}}"), version, "nothing should be sent");
    // The first Ctrl-k clears the line, and the second joins it with the next.
    tui.keys("\x1b[H\x0b\x0b\x13");
    tui.wait_until(SHORT_TIMEOUT, "the error is cleared", |s| !s.contains("unknown field"));
    // Edit a label. `Labels` is on the second line, and `team: hive` is on the third.
    tui.keys("\x1b[B\x1b[B\x1b[F-edited\x13");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: update web");
    tui.show_plan_details();
    tui.wait_for_line(SHORT_TIMEOUT, &["+", "team: hive-edited"]);
    tui.wait_for_text(SHORT_TIMEOUT, "no tasks are affected");
    tui.wait_for_text(SHORT_TIMEOUT, "--label-add team=hive-edited");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "update web", "converged"]);
    assert_eq!(lab.inspect("web", "{{.Spec.Labels.team}}"), "hive-edited");
    let env = lab.inspect("web", "{{.Spec.TaskTemplate.ContainerSpec.Env}}");
    assert_eq!(env, "[DB_PASSWORD=hunter2]", "the editor should preserve hidden values");
    tui.quit();
}

/// Pastes a whole new spec as JSON, which is valid YAML. It changes the environment, arguments,
/// labels, constraints, limits, mounts, ports, networks, secrets, configs, and the update and
/// rollback policies.
pub fn edits_every_field(lab: &Lab) {
    lab.service("all", 2, &["--env", "API_TOKEN=keep-me"]);
    let network = lab.docker(1, &["network", "create", "--driver", "overlay", "skep-net"]);
    let create_object = |kind: &str| {
        let file = state_home().join("value");
        std::fs::write(&file, "hush").expect("failed to write the value");
        lab.docker(
            1,
            &[
                kind,
                "create",
                &format!("skep-{kind}"),
                file.to_str().expect("the path should be UTF-8"),
            ],
        )
    };
    let secret = create_object("secret");
    let config = create_object("config");
    let mut spec: serde_json::Value =
        serde_json::from_str(&lab.inspect("all", "{{json .Spec}}")).expect("invalid spec");
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    container["Env"] = serde_json::json!(["API_TOKEN=<hidden 1>", "LEVEL=debug"]);
    container["Args"] = serde_json::json!(["sleep", "99999"]);
    container["Mounts"] = serde_json::json!([{ "Type": "tmpfs", "Target": "/scratch" }]);
    container["Secrets"] = serde_json::json!([{ "SecretID": secret, "SecretName": "skep-secret",
        "File": { "Name": "hush", "UID": "0", "GID": "0", "Mode": 292 } }]);
    container["Configs"] = serde_json::json!([{ "ConfigID": config, "ConfigName": "skep-config",
        "File": { "Name": "/conf", "UID": "0", "GID": "0", "Mode": 292 } }]);
    spec["Labels"] = serde_json::json!({ "tier": "back" });
    spec["TaskTemplate"]["Placement"]["Constraints"] = serde_json::json!(["node.role==manager"]);
    spec["TaskTemplate"]["Resources"] = serde_json::json!({
        "Limits": { "MemoryBytes": 67_108_864, "NanoCPUs": 500_000_000 },
        "Reservations": { "MemoryBytes": 16_777_216 } });
    spec["TaskTemplate"]["Networks"] = serde_json::json!([{ "Target": network }]);
    spec["EndpointSpec"] = serde_json::json!({ "Mode": "vip", "Ports": [{ "Protocol": "tcp", "TargetPort": 80,
        "PublishedPort": 8099, "PublishMode": "ingress" }] });
    spec["UpdateConfig"]["Parallelism"] = 2.into();
    spec["RollbackConfig"] = serde_json::json!({ "Parallelism": 1, "FailureAction": "pause",
        "Monitor": 2_000_000_000_i64, "MaxFailureRatio": 0, "Order": "stop-first" });

    let mut tui = open_tui(lab, 1);
    tui.select_service("all");
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "Ctrl-e");
    tui.keys("\x05");
    tui.wait_for_text(SHORT_TIMEOUT, "Edit all · version");
    // Delete every line, then paste the new spec.
    tui.keys(&"\x0b".repeat(300));
    tui.wait_until(SHORT_TIMEOUT, "the editor is empty", |s| !s.contains("TaskTemplate"));
    let text = serde_json::to_string_pretty(&spec).expect("failed to serialize the spec");
    tui.keys(&format!("\x1b[200~{text}\x1b[201~"));
    tui.wait_for_text(SHORT_TIMEOUT, "RollbackConfig");
    tui.keys("\x13");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: update all");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "update all", "converged"]);
    tui.resize(120, 80);
    tui.keys("xd");
    for text in [
        "skep-net",
        "tmpfs  → /scratch",
        "skep-secret",
        "skep-config",
        "node.role==manager",
        "8099 → 80/tcp on every node (ingress)",
    ] {
        tui.wait_for_text(SHORT_TIMEOUT, text);
    }
    tui.keys("\x1b");
    tui.quit();
    spec["TaskTemplate"]["ContainerSpec"]["Env"][0] = "API_TOKEN=keep-me".into();
    let actual: serde_json::Value =
        serde_json::from_str(&lab.inspect("all", "{{json .Spec}}")).expect("invalid spec");
    assert_eq!(actual, spec);
    lab.docker(1, &["service", "rm", "all"]);
}

pub fn replans_after_conflict(lab: &Lab) {
    lab.create_web_service();
    lab.docker(1, &["service", "scale", "--detach", "web=2"]);
    lab.wait_for_replicas("web", "2");
    let mut tui = open_tui(lab, 1);
    tui.select_service("web");
    scale_to(&mut tui, "3");
    lab.docker(
        2,
        &[
            "service",
            "update",
            "--detach",
            "--no-resolve-image",
            "--label-add",
            "by=someone",
            "web",
        ],
    );
    tui.keys("y");
    // skep notices the change before it writes, unless the event is late and the engine refuses.
    tui.wait_for_line(SHORT_TIMEOUT, &["web has changed since", "New plan:"]);
    assert_eq!(
        lab.inspect("web", "{{.Spec.Mode.Replicated.Replicas}}"),
        "2",
        "nothing should be applied"
    );
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "scale web 2 → 3", "converged"]);
    assert_eq!(
        lab.inspect("web", "{{.Spec.Labels.by}}"),
        "someone",
        "the concurrent change should be preserved"
    );
    tui.quit();
}

pub fn handles_global_services_and_jobs(lab: &Lab) {
    lab.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            "everywhere",
            "--mode",
            "global",
            "--stop-grace-period",
            "1s",
            "--update-parallelism",
            "0",
            "--update-monitor",
            "1s",
            "lab/app:1.0",
            "sleep",
            "100000",
        ],
    );
    lab.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            "once",
            "--mode",
            "replicated-job",
            "--replicas",
            "3",
            "lab/app:1.0",
            "true",
        ],
    );
    let mut tui = open_tui(lab, 1);
    tui.wait_for_line(LONG_TIMEOUT, &["everywhere", "5/5"]);
    tui.wait_for_line(LONG_TIMEOUT, &["once", "3/3 done"]);
    tui.select_service("everywhere");
    tui.keys("s");
    tui.wait_for_text(SHORT_TIMEOUT, "scale can only be used with replicated");
    tui.keys("f");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: restart everywhere");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "restart everywhere", "converged"]);
    tui.quit();
    lab.docker(1, &["service", "rm", "everywhere", "once"]);
}

pub fn scales_marked_services(lab: &Lab) {
    lab.service("pair-a", 1, &[]);
    lab.service("pair-b", 1, &[]);
    let mut tui = open_tui(lab, 1);
    tui.select_service("pair-");
    tui.wait_for_line(SHORT_TIMEOUT, &["pair-b"]);
    tui.keys("  s");
    tui.wait_for_text(SHORT_TIMEOUT, "Scale 2 services");
    tui.keys("2\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan: scale 2 services");
    tui.confirm_plan();
    // The first success may leave the panel before the second, but not the Actions page.
    tui.keys("X");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "scale pair-a 1 → 2"]);
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "scale pair-b 1 → 2"]);
    tui.quit();
    lab.docker(1, &["service", "rm", "pair-a", "pair-b"]);
}

pub fn removes_service_and_secret(lab: &Lab) {
    lab.create_web_service();
    let file = state_home().join("spare");
    std::fs::write(&file, "hush").expect("failed to write the secret");
    lab.docker(
        1,
        &["secret", "create", "old-key", file.to_str().expect("the path should be UTF-8")],
    );
    lab.service("old-api", 2, &["--secret", "old-key"]);
    let spec = lab.inspect("old-api", "{{json .Spec}}");
    let mut tui = open_tui(lab, 1);
    tui.keys(":secrets\r/old-key\r");
    // The filter in the title has the name too, so wait for the selected row.
    tui.wait_for_line(SHORT_TIMEOUT, &["›old-key"]);
    tui.keys("\x1b[3~");
    tui.wait_for_text(SHORT_TIMEOUT, "service old-api uses it");
    tui.keys("\x1b2");
    tui.select_service("old-api");
    tui.keys("\x1b[3~");
    tui.wait_for_text(SHORT_TIMEOUT, "docker service rm old-api");
    tui.show_plan_details();
    tui.wait_for_text(SHORT_TIMEOUT, "2 running tasks stop");
    tui.keys("old-api\r");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "remove old-api"]);
    assert!(!lab.docker(2, &["service", "ls"]).contains("old-api"));
    // Ctrl-r undoes an accidental removal.
    tui.wait_for_text(SHORT_TIMEOUT, "recreate old-api");
    tui.keys("\x12");
    tui.wait_for_text(SHORT_TIMEOUT, "Plan");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "recreate old-api"]);
    lab.wait_for_replicas("old-api", "2");
    assert_eq!(lab.inspect("old-api", "{{json .Spec}}"), spec);
    lab.docker(2, &["service", "rm", "old-api"]);
    tui.wait_for_text(LONG_TIMEOUT, "Services 0/1");
    tui.keys("x:secrets\r");
    tui.wait_for_line(SHORT_TIMEOUT, &["old-key"]);
    tui.keys("\x1b[3~");
    tui.wait_for_text(SHORT_TIMEOUT, "The secret's content can't be recovered");
    tui.keys("old-key\r");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "remove secret old-key"]);
    assert!(!lab.docker(2, &["secret", "ls"]).contains("old-key"));
    tui.quit();
}
