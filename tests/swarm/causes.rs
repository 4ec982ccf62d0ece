//! Checks that triage reports the right cause when several are plausible. The cause must be based
//! on the eligible nodes, the failed task's own spec, and a job's most recent run. If no rule
//! applies, the engine's error is shown.

use std::{fs, path::Path};

use super::{
    lab::{Lab, MONITOR_UNTIL_FAILURE},
    node_reach::config,
    reach::Ssh,
    stacks::write_compose_file,
    support::{poll, wait},
    triage::{create, problems, remove, wait_until_healthy},
    tui::LONG_TIMEOUT,
};

/// Waits for a problem on `object` with the given cause and a message
/// that contains `expected_message`.
fn wait_for_problem(
    lab: &Lab,
    object: &str,
    cause: &str,
    expected_message: &str,
) -> serde_json::Value {
    poll(LONG_TIMEOUT, || {
        let mut reported = problems(lab, 1);
        reported.retain(|problem| problem["object"] == object);
        let is_match = |problem: &&serde_json::Value| {
            problem["cause"] == cause
                && problem["message"].as_str().is_some_and(|text| text.contains(expected_message))
        };
        reported.iter().find(is_match).cloned().ok_or_else(|| {
            let tasks = lab.docker(1, &["service", "ps", "--no-trunc", object]);
            format!(
                "for {cause} ({expected_message}) on {object}: {reported:#?}
{tasks}"
            )
        })
    })
}

/// Breaks several services at once. Each has either two plausible causes or an unrecognized one.
pub fn reports_correct_cause(lab: &Lab) {
    wait_until_healthy(lab);
    let command = ["lab/app:1.0", "sleep", "100000"];
    // This service keeps running on every node, which shows that no engine has stopped even if a
    // node's status was refreshed.
    create(lab, "standing", &[&["--mode", "global"][..], &command].concat());
    let on_node5 = ["--constraint", "node.hostname==node5"];
    let port = ["--publish", "mode=host,published=8188,target=80"];
    create(lab, "holder", &[&on_node5[..], &port, &command].concat());
    // Avoid the connected manager, because its engine would report exactly why a task exited.
    let rollback_args = ["--update-failure-action", "rollback", MONITOR_UNTIL_FAILURE];
    create(lab, "undone", &[&on_node5[..], &rollback_args, &command].concat());
    let job = ["--mode", "replicated-job", "--replicas", "2", "lab/app:1.0", "true"];
    create(lab, "nightly", &job);
    lab.wait_for_replicas("holder", "1");
    lab.wait_for_replicas("undone", "1");
    create(lab, "guest", &[&on_node5[..], &port, &command].concat());
    create(lab, "far", &[&on_node5[..], &["--reserve-memory", "999g"], &command].concat());
    create(lab, "train", &[&["--generic-resource", "NVIDIA-GPU=2"][..], &command].concat());
    create(lab, "strange", &[&["--cap-add", "NOSUCH"][..], &command].concat());
    let memory_hog = "sh -c 'a=$(yes | head -c 200000000); sleep 100'";
    let update = ["service", "update", "-d", "--no-resolve-image"];
    let update_args =
        ["--limit-memory", "8m", "--image", "lab/app:1.1", "--args", memory_hog, "undone"];
    lab.docker(1, &[&update[..], &update_args].concat());
    wait(LONG_TIMEOUT, "the job has completed", || {
        let list = ["service", "ls", "--filter", "name=nightly", "--format", "{{.Replicas}}"];
        lab.docker(1, &list).contains("(2/2 completed)")
    });
    lab.docker(1, &[&update[..], &["--force", "--args", "sh -c 'exit 5'", "nightly"]].concat());

    wait_for_problem(lab, "guest", "no-node-port", "host port 8188 is in use by holder on node5");
    let far = wait_for_problem(
        lab,
        "far",
        "no-node-resources",
        "no node has 999 GiB of memory to reserve",
    );
    assert!(far["message"].as_str().is_some_and(|m| m.contains("(best: node5")), "{far}");
    assert!(far["why"].as_str().is_some_and(|w| w.contains("has never run")), "{far}");
    wait_for_problem(lab, "train", "no-node-resources", "no node has NVIDIA-GPU");
    wait_for_problem(lab, "strange", "task-error", "unknown capability");
    let job = wait_for_problem(lab, "nightly", "exit-code", "job nightly 0 of 2 done");
    assert_eq!(job["rule"], "job-failed");
    // The memory limit comes from the killed task's spec, not from the service's current spec.
    let expected_message = "update rolled back: killed (exit 137), possibly at its memory limit of \
        8 MiB";
    wait_for_problem(lab, "undone", "oom-killed", expected_message);
    for name in ["holder", "guest", "far", "train", "strange", "undone", "nightly", "standing"] {
        remove(lab, name);
    }
    predicted_failures_come_true(lab);
}

/// A stack in which each service but `fine` has one fault. `fine` has the harmless counterparts.
const FAULTY_STACK: &str = r#"
version: "3.9"
x-base: &base
  image: lab/app:1.0
  stop_grace_period: 1s
  deploy:
    placement: { constraints: [node.hostname==node2] }
    restart_policy: { delay: 2s }
x-check: &check { interval: 1s, timeout: 2s, retries: 2 }
services:
  bind: { <<: *base, command: sleep 999, volumes: ["./absent:/data"] }
  foreign: { <<: *base, image: "lab/foreign:1" }
  own:
    <<: *base
    command: httpd -f -p 8080 -h /bin
    healthcheck: { <<: *check, test: "wget -qO /dev/null http://own:8080/sh" }
  path:
    <<: *base
    command: sh -c 'cat $$PW_FILE'
    environment: { PW_FILE: /run/secrets/password }
    secrets: [pw]
  mode:
    <<: *base
    command: cat /run/secrets/pw
    user: "1000"
    secrets: [{ source: pw, mode: 0400 }]
  fine:
    <<: *base
    hostname: fine
    user: "1000"
    command: sh -c 'cat $$PW_FILE && httpd -f -p 8080 -h /bin'
    environment: { PW_FILE: /run/secrets/pw }
    secrets: [{ source: pw, uid: "1000", mode: 0400 }]
    volumes: ["./pw:/present:ro"]
    healthcheck: { interval: 1s, start_period: 5m, test: "wget -qO /dev/null http://fine:8080/sh" }
secrets: { pw: { file: ./pw } }
"#;

/// Imports an image for s390x on node 2, whose command no other architecture can execute.
fn import_foreign_image(lab: &Lab, dir: &Path) {
    const ELF_MACHINE_OFFSET: usize = 18;
    let mut program = fs::read("/bin/busybox").unwrap();
    program[ELF_MACHINE_OFFSET] = 0x16;
    let mut header = tar::Header::new_gnu();
    header.set_size(program.len() as u64);
    header.set_mode(0o755);
    let path = dir.join("foreign.tar");
    let mut archive = tar::Builder::new(fs::File::create(&path).unwrap());
    archive.append_data(&mut header, "app", &program[..]).unwrap();
    archive.finish().unwrap();
    let import = ["import", "--platform", "linux/s390x", "-c", "CMD [\"/app\"]"];
    lab.docker(2, &[&import[..], &[path.to_str().unwrap(), "lab/foreign:1"]].concat());
}

/// Plans and deploys [`FAULTY_STACK`]. The plan and the diagnosis must name the same causes.
fn predicted_failures_come_true(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let dir = tempfile::tempdir().unwrap();
    let endpoint = lab.endpoint(1);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let skep =
        |args: &[&str]| ssh.skep(&[&["--config", &config, "-H", &endpoint], args].concat()).1;
    fs::write(dir.path().join("pw"), "x").unwrap();
    import_foreign_image(lab, dir.path());
    let file = write_compose_file(dir.path(), "faulty.yml", FAULTY_STACK).remove(0);
    let stack = ["-c", &file, "--resolve-image", "never", "faulty"];
    let expected = [
        ("faulty_bind", "/absent"),
        ("faulty_foreign", "s390x"),
        ("faulty_own", "calls own"),
        ("faulty_path", "PW_FILE"),
        ("faulty_mode", "can't read secret"),
    ];
    // The plan is about one stack, so it omits that stack's prefix.
    let names_all = |text: &str, omitted_prefix: &str| {
        let names = |(service, cause): &(&str, &str)| {
            let service = service.trim_start_matches(omitted_prefix);
            text.lines().any(|line| line.contains(service) && line.contains(cause))
        };
        expected.iter().all(names)
    };
    // A node that is slow to respond is left out of a plan, so try again.
    let mut plan = String::new();
    wait(LONG_TIMEOUT, "the plan names every fault", || {
        plan = skep(&[&["stack", "plan"], &stack[..]].concat());
        names_all(&plan, "faulty_")
    });
    assert!(!plan.lines().any(|line| line.starts_with("! fine")), "{plan}");

    lab.docker(1, &[&["stack", "deploy"], &stack[..]].concat());
    let mut report = String::new();
    wait(LONG_TIMEOUT, "the report names every cause", || {
        report = skep(&["report"]).replace('\\', "");
        names_all(&report, "")
    });
    lab.wait_for_replicas("faulty_fine", "1");

    // A server that shuts down cleanly hides its failed health check from the managers.
    let server = "sh -c 'trap exit TERM; while sleep 0.2; do :; done'";
    let check = ["--health-cmd", "curl localhost", "--health-retries", "2"];
    let update = ["service", "update", "--yes", "--timeout", "2m", "--args", server];
    let output =
        skep(&[&update[..], &check, &["--health-start-period", "1s", "faulty_fine"]].concat());
    assert!(output.contains("curl: not found"), "{output}");
    ssh.assert_no_leftovers();
}
