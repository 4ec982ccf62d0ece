//! Checks that triage reports the right cause when several are plausible. The cause must be based
//! on the eligible nodes, the failed task's own spec, and a job's most recent run. If no rule
//! applies, the engine's error is shown.

use super::{
    lab::{Lab, MONITOR_UNTIL_FAILURE, wait},
    triage::{create, problems, remove, wait_until_healthy},
    tui::LONG_TIMEOUT,
};

/// Waits for a problem on `object` with the given cause and a message that contains `expected_message`.
fn wait_for_problem(
    lab: &Lab,
    object: &str,
    cause: &str,
    expected_message: &str,
) -> serde_json::Value {
    let started_at = std::time::Instant::now();
    loop {
        let all = problems(lab, 1);
        let is_match = |p: &&serde_json::Value| {
            p["object"] == object
                && p["cause"] == cause
                && p["message"].as_str().is_some_and(|message| message.contains(expected_message))
        };
        if let Some(found) = all.iter().find(is_match) {
            return found.clone();
        }
        let reported: Vec<_> = all.iter().filter(|p| p["object"] == object).collect();
        let tasks = || lab.docker(1, &["service", "ps", "--no-trunc", object]);
        let timed_out = started_at.elapsed() >= LONG_TIMEOUT;
        assert!(
            !timed_out,
            "expected {cause} ({expected_message}) on {object}, got {reported:#?}\n{}",
            tasks()
        );
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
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
    let expected_message =
        "update rolled back: killed (exit 137), possibly at its memory limit of 8 MiB";
    wait_for_problem(lab, "undone", "oom-killed", expected_message);
    for name in ["holder", "guest", "far", "train", "strange", "undone", "nightly", "standing"] {
        remove(lab, name);
    }
    wait_until_healthy(lab);
}
