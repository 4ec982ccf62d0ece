//! Adding, listing and removing silences against the simulated Swarm.

use std::path::Path;

use serde_json::{Value, json};
use skep::demo::Demo;

use crate::{
    host,
    live::HeadlessUi,
    serve,
    support::{skep_command, wait_for},
};

/// Runs skep with its state in `dir`. Returns the exit code and standard output.
fn run(demo: &Demo, dir: &Path, line: &str) -> (i32, String) {
    let mut command = skep_command();
    command.args(["-H", &host(demo)]).args(line.split(' '));
    let out = command.env("XDG_STATE_HOME", dir).env("XDG_CONFIG_HOME", dir).output().unwrap();
    (out.status.code().unwrap(), String::from_utf8(out.stdout).unwrap())
}

fn silences(demo: &Demo, dir: &Path) -> Vec<Value> {
    let listed: Value = serde_json::from_str(&run(demo, dir, "silence ls --json").1).unwrap();
    listed["silences"].as_array().unwrap().clone()
}

/// Returns the method of each write.
fn writes(demo: &Demo) -> Vec<String> {
    let methods = demo.requests().into_iter().map(|r| r.split(' ').next().unwrap().to_owned());
    methods.filter(|method| method != "GET" && method != "HEAD").collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn silence_is_planned_audited_listed_and_removed_together_with_expired_ones() {
    let (demo, dir) = serve("calm", &[]);
    let demo = &demo;
    let dir = dir.path();
    let add = "silence add --node node-5 --stack shop --for 2h --comment kernel";
    assert_eq!(run(demo, dir, &format!("{add} --dry-run --fail-on warning")).0, 0);
    assert_eq!(writes(demo), [""; 0]);
    assert_eq!(run(demo, dir, &format!("{add} --yes")).0, 0);
    let added = silences(demo, dir).remove(0);
    let fields = ["nodes", "stacks", "rules", "comment"].map(|field| added[field].clone());
    assert_eq!(fields, [json!(["node-5"]), json!(["shop"]), json!([]), json!("kernel")]);
    let name = added["name"].as_str().unwrap();
    assert!(run(demo, dir, "silence ls").1.contains(name));
    let report = run(demo, dir, "report").1;
    let section = report.split_once("## Silences").expect(&report).1;
    assert!(section.contains("node-5") && section.contains("`kernel`"), "{report}");
    assert!(std::fs::read_to_string(dir.join("skep/audit.jsonl")).unwrap().contains(name));

    let add_short = || {
        assert_eq!(run(demo, dir, "silence add --rule connection-lost --for 1s --yes").0, 0);
        wait_for("the silence to expire", || (silences(demo, dir).len() == 1).then_some(()));
    };
    add_short();
    add_short();
    assert_eq!(writes(demo), ["POST", "POST", "POST", "DELETE"]);
    assert_eq!(run(demo, dir, &format!("silence rm {name} --yes")).0, 0);
    assert_eq!(writes(demo)[4..], ["DELETE", "DELETE"]);
    assert!(!run(demo, dir, "snapshot --json").1.contains("skep-silence"));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_silence_writes_nothing() {
    let (demo, dir) = serve("calm", &[]);
    let snapshot: Value =
        serde_json::from_str(&run(&demo, dir.path(), "snapshot --json").1).unwrap();
    let config = snapshot["clusters"][0]["configs"][0]["name"].as_str().unwrap();
    for (line, code) in [
        ("silence add --for 2h".to_owned(), 64),
        ("silence add --node node-5".to_owned(), 64),
        ("silence add --node node-5 --for 31d".to_owned(), 64),
        ("silence add --rule nope --for 2h".to_owned(), 64),
        ("silence add --node nope --for 2h".to_owned(), 1),
        ("silence add --service nope --for 2h".to_owned(), 1),
        (format!("silence add --stack shop --for 2h --comment {}", "x".repeat(1_001)), 1),
        (format!("silence rm {config}"), 1),
        ("--read-only silence add --node node-5 --for 2h".to_owned(), 4),
    ] {
        assert_eq!(run(&demo, dir.path(), &format!("{line} --yes")).0, code, "{line}");
    }
    assert_eq!(writes(&demo), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_in_problems_adds_a_silence_and_removes_it_again() {
    let (demo, dir) = serve("incidents", &[]);
    let mut ui = HeadlessUi::start(&demo, false);
    ui.keys("7").await;
    ui.wait_for("update is paused").await;
    ui.keys("/update-paused\r").await;
    ui.keys("S1h new image\r").await;
    ui.wait_for("No monitor or wall").await;
    ui.confirm().await;
    ui.wait_for("– silenced").await;
    let added = silences(&demo, dir.path()).remove(0);
    assert_eq!(
        [&added["services"], &added["comment"]],
        [&json!(["shop_api"]), &json!("new image")]
    );
    assert_eq!(run(&demo, dir.path(), "check --only update-paused").0, 2);
    ui.wait_for_plans().await;
    ui.keys("S").await;
    ui.wait_for("Monitors and walls").await;
    ui.confirm().await;
    ui.wait_until("the silence has ended", |screen| {
        screen.contains("✗ critical") && !screen.contains("– silenced")
    })
    .await;
    ui.wait_until("the config is removed", |_| writes(&demo).len() > 1).await;
    assert_eq!(writes(&demo), ["POST", "DELETE"]);
}
