//! Rotates a secret under running services, and stops and starts a stack.

use super::{
    lab::{Lab, MONITOR_UNTIL_FAILURE},
    support::{skep, wait},
    tui::LONG_TIMEOUT,
};

const SERVICES: [&str; 3] = ["rot_a", "rot_b", "rot_c"];

/// Runs a `docker service create` command, given as words separated by spaces, with a shell script.
fn create_service(lab: &Lab, options: &str, script: &str) {
    let mut args = vec!["service", "create", "--detach", "--no-resolve-image"];
    args.extend(["--stop-grace-period", "1s", "--update-monitor", "3s"]);
    args.extend(options.split(' '));
    args.extend(["lab/app:1.0", "sh", "-c", script]);
    lab.docker(1, &args);
}

/// Returns the name of the service's secret, followed by its target, owner and mode.
fn secret_of(lab: &Lab, service: &str) -> (String, String) {
    let field = |field: &str| {
        let secret = "(index .Spec.TaskTemplate.ContainerSpec.Secrets 0)";
        lab.inspect(service, &format!("{{{{json {secret}.{field}}}}}"))
    };
    (field("SecretName"), field("File"))
}

pub fn rotates_secret_under_three_services(lab: &Lab) {
    let endpoint = lab.endpoint(1);
    let file = lab.path("rotated-secret");
    let run = |verb: &str, value: &str| {
        std::fs::write(&file, value).unwrap();
        skep(&["-H", &endpoint, "secret", verb, "rot_key", file.to_str().unwrap(), "--yes"])
    };
    let names = || SERVICES.map(|service| secret_of(lab, service).0);
    let (code, text) = run("create", "first-value");
    assert_eq!(code, 0, "{text}");
    for service in SERVICES {
        // Each service fails if the secret names it.
        let script = format!(
            "cat /run/secrets/key; echo; ! grep -q {service} /run/secrets/key && exec sleep 100000"
        );
        let secret = "source=rot_key,target=key,uid=7,mode=0440";
        create_service(lab, &format!("--name {service} --secret {secret}"), &script);
    }
    SERVICES.iter().for_each(|service| lab.wait_for_replicas(service, "1"));
    let (original, mount) = secret_of(lab, "rot_a");

    let (code, text) = run("rotate", "second-value");
    assert_eq!(code, 0, "{text}");
    let [second, ..] = names();
    assert_ne!(second, original);
    for service in SERVICES {
        assert_eq!(secret_of(lab, service), (second.clone(), mount.clone()));
        assert!(lab.docker(1, &["service", "logs", service]).contains("second-value"));
    }

    let rotate_and_break = |service: &str| {
        lab.docker(1, &["service", "update", "--detach", MONITOR_UNTIL_FAILURE, service]);
        run("rotate", &format!("breaks-{service}"))
    };
    let (code, text) = rotate_and_break("rot_c");
    assert_eq!(code, 1, "{text}");
    let [third, b, c] = names();
    assert!(third != second && b == third && c == third, "{text}");
    let states = SERVICES.map(|service| lab.inspect(service, "{{.UpdateStatus.State}}"));
    assert_eq!(states, ["completed", "completed", "paused"], "{text}");
    assert!(SERVICES.iter().all(|service| text.contains(service)), "{text}");
    // The old version still exists, so the failed service can be rolled back.
    lab.docker(1, &["service", "rollback", "--detach", "rot_c"]);
    lab.wait_for_replicas("rot_c", "1");

    let (code, text) = rotate_and_break("rot_a");
    assert_eq!(code, 1, "{text}");
    assert_eq!(names()[1..], [third, second], "no service is updated after a failure: {text}");
}

pub fn stops_and_starts_stack(lab: &Lab) {
    let endpoint = lab.endpoint(1);
    let run = |verb: &str| {
        let (code, text) = skep(&["-H", &endpoint, "stack", verb, "nap", "--yes"]);
        assert_eq!(code, 0, "{text}");
    };
    let create = |options: &str, script: &str| {
        create_service(lab, &format!("--label com.docker.stack.namespace=nap {options}"), script);
    };
    create("--name nap_web --replicas 2", "exec sleep 100000");
    create("--name nap_agent --mode global --constraint node.role==manager", "exec sleep 100000");
    create("--name nap_once --restart-condition on-failure", "true");
    lab.wait_for_replicas("nap_web", "2");
    lab.wait_for_replicas("nap_agent", "3");
    let tasks = |service| lab.docker(1, &["service", "ps", "--format={{.CurrentState}}", service]);
    wait(LONG_TIMEOUT, "the one-shot has finished", || tasks("nap_once").contains("Complete"));
    let specs = || ["nap_web", "nap_agent", "nap_once"].map(|s| lab.inspect(s, "{{json .Spec}}"));
    let before = specs();

    run("stop");
    assert!(!tasks("nap_web").contains("Running") && !tasks("nap_agent").contains("Running"));
    assert_eq!(specs()[2], before[2]);
    let (_, problems) = skep(&["-H", &endpoint, "check", "--json"]);
    assert!(!problems.contains("nap_web") && !problems.contains("nap_agent"), "{problems}");

    run("start");
    assert_eq!(specs(), before);
    let running = |service| tasks(service).matches("Running").count();
    assert_eq!([running("nap_web"), running("nap_agent")], [2, 3]);
    assert_eq!(tasks("nap_once").lines().count(), 1, "the one-shot must not run again");
    lab.docker(1, &["service", "rm", "nap_web", "nap_agent", "nap_once"]);
}
