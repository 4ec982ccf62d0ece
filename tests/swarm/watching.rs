//! The wall follows the logs with only a manager's socket.

use crate::{
    lab::Lab,
    support::{leading_json, skep_with_env, wait},
    tui::{LONG_TIMEOUT, Tui},
};

/// Works until it gets `SIGUSR1`. It then retries in a tight loop, and later once a second.
const WORKER: &str = r#"trap 'is_full=1' USR1; error='ERROR cannot write /job: No space left on device'
until [ $is_full ]; do echo INFO job done; sleep 1; done
yes "$error" | head -n 60000; while sleep 1; do echo "$error"; done"#;

/// Logs 128 KB a second, which is more than all services together are allowed.
const LONG_LINES: &str =
    "words=$(yes abcdefg | head -n 8000); while sleep .5; do echo INFO $words; done";

fn create(lab: &Lab, name: &str, node: u32, script: &str) {
    let flags = format!(
        "service create -d --no-resolve-image --stop-grace-period=0s --name={name} \
         --constraint=node.hostname==node{node} lab/app:1.0 sh -c"
    );
    lab.docker(1, &Vec::from_iter(flags.split_whitespace().chain([script])));
    lab.wait_for_replicas(name, "1");
}

pub fn floods_hide_no_full_disk(lab: &Lab) {
    let node = *lab.nodes().end();
    create(lab, "exporter", node, WORKER);
    create(lab, "verbose", node, LONG_LINES);
    let wall = Tui::start(120, 30, &["-H", &lab.endpoint(1), "--wall", "--manager-only"]);
    wall.wait_for_text(LONG_TIMEOUT, "following logs");

    let container = lab.docker(node, &["ps", "-q", "--filter=name=exporter.1"]);
    wait(LONG_TIMEOUT, "the worker has a regular line", || {
        lab.docker(node, &["logs", &container]).lines().count() >= 20
    });
    lab.docker(node, &["kill", "--signal=USR1", &container]);
    wall.wait_for_line(LONG_TIMEOUT, &["exporter", "disk full"]);

    wait(LONG_TIMEOUT, "why gives the same verdict", || {
        // A debug build on a busy machine can't read past the flood within the usual deadline.
        let env = [("SKEP_EVIDENCE_TIMEOUT".into(), "3m".into())];
        let args = ["-H", &lab.endpoint(1), "--manager-only", "why", "exporter", "--json"];
        let answer = leading_json(&skep_with_env(&args, &env).1);
        answer["problems"][0]["rule"] == "errors-new"
    });
}
