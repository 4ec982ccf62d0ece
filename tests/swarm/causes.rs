//! Checks that triage reports the right cause when several are plausible. The cause must be based
//! on the eligible nodes, the failed task's own spec, and a job's most recent run. If no rule
//! applies, the engine's error is shown.

use super::{
    lab::{Lab, wait},
    triage::{calm, create, problems, remove},
    tui::LATER,
};

/// Waits for a problem on `object` with the given cause and a message that contains `says`.
fn told(lab: &Lab, object: &str, cause: &str, says: &str) -> serde_json::Value {
    let begun = std::time::Instant::now();
    loop {
        let all = problems(lab, 1);
        let is = |p: &&serde_json::Value| {
            p["object"] == object
                && p["cause"] == cause
                && p["message"].as_str().is_some_and(|said| said.contains(says))
        };
        if let Some(found) = all.iter().find(is) {
            return found.clone();
        }
        let told: Vec<_> = all.iter().filter(|p| p["object"] == object).collect();
        let tasks = || lab.docker(1, &["service", "ps", "--no-trunc", object]);
        let late = begun.elapsed() >= LATER;
        assert!(!late, "expected {cause} ({says}) on {object}, got {told:#?}\n{}", tasks());
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// Breaks several services at once. Each has either two plausible causes or an unrecognized one.
pub fn told_right(lab: &Lab) {
    calm(lab);
    let run = ["lab/app:1.0", "sleep", "100000"];
    // This service keeps running on every node, which shows that no engine has stopped even if a
    // node's status was refreshed.
    create(lab, "standing", &[&["--mode", "global"][..], &run].concat());
    let on_node5 = ["--constraint", "node.hostname==node5"];
    let port = ["--publish", "mode=host,published=8188,target=80"];
    create(lab, "holder", &[&on_node5[..], &port, &run].concat());
    // Avoid the connected manager, because its engine would report exactly why a task exited.
    let back = ["--update-failure-action", "rollback"];
    create(lab, "undone", &[&on_node5[..], &back, &run].concat());
    let job = ["--mode", "replicated-job", "--replicas", "2", "lab/app:1.0", "true"];
    create(lab, "nightly", &job);
    lab.converged("holder", "1");
    lab.converged("undone", "1");
    create(lab, "guest", &[&on_node5[..], &port, &run].concat());
    create(lab, "far", &[&on_node5[..], &["--reserve-memory", "999g"], &run].concat());
    create(lab, "train", &[&["--generic-resource", "NVIDIA-GPU=2"][..], &run].concat());
    create(lab, "strange", &[&["--cap-add", "NOSUCH"][..], &run].concat());
    let hog = "sh -c 'a=$(yes | head -c 200000000); sleep 100'";
    let update = ["service", "update", "-d", "--no-resolve-image"];
    let to = ["--limit-memory", "8m", "--image", "lab/app:1.1", "--args", hog, "undone"];
    lab.docker(1, &[&update[..], &to].concat());
    wait(LATER, "the job has completed", || {
        let list = ["service", "ls", "--filter", "name=nightly", "--format", "{{.Replicas}}"];
        lab.docker(1, &list).contains("(2/2 completed)")
    });
    lab.docker(1, &[&update[..], &["--force", "--args", "sh -c 'exit 5'", "nightly"]].concat());

    told(lab, "guest", "no-node-port", "host port 8188 is in use by holder on node5");
    let far = told(lab, "far", "no-node-resources", "no node has 999 GiB of memory to reserve");
    assert!(far["message"].as_str().is_some_and(|m| m.contains("(best: node5")), "{far}");
    assert!(far["why"].as_str().is_some_and(|w| w.contains("has never run")), "{far}");
    told(lab, "train", "no-node-resources", "no node has NVIDIA-GPU");
    told(lab, "strange", "task-error", "unknown capability");
    let job = told(lab, "nightly", "exit-code", "job nightly 0 of 2 done");
    assert_eq!(job["rule"], "job-failed");
    // The memory limit comes from the killed task's spec, not from the service's current spec.
    let says = "update rolled back: killed (exit 137), possibly at its memory limit of 8 MiB";
    told(lab, "undone", "oom-killed", says);
    for name in ["holder", "guest", "far", "train", "strange", "undone", "nightly", "standing"] {
        remove(lab, name);
    }
    calm(lab);
}
