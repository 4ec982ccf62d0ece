//! Token rotation and unlocking, against the simulated Swarm.

use serde_json::Value;
use skep::{
    action::swarm::read_settings,
    cluster::{JoinRole, SwarmSettings},
    demo::Demo,
    engine::{
        Engine,
        connect::{Connector, Endpoint},
    },
};

use crate::{live::HeadlessUi, serve};

async fn settings(demo: &Demo) -> SwarmSettings {
    let engine = Engine::new(Connector::new(Endpoint::Unix(demo.socket().to_owned())));
    read_settings(&engine).await.unwrap()
}

/// Returns the result of each audit line, after checking that no line has a token or a key.
fn audit_results(ui: &HeadlessUi) -> Vec<Value> {
    let audit = std::fs::read_to_string(ui.dir.path().join("audit.jsonl")).unwrap();
    assert!(!audit.contains("SWM"), "{audit}");
    audit
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["result"].clone())
        .collect()
}

async fn rotate_worker_token(demo: &Demo, expected: &str) -> HeadlessUi {
    let mut ui = HeadlessUi::start(demo, false);
    ui.wait_for("edge_proxy").await;
    ui.command("swarm").await;
    ui.wait_for("Join as a worker").await;
    ui.keys("W").await;
    ui.confirm().await;
    ui.wait_for(expected).await;
    ui
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_replaces_one_token_and_preserves_the_spec() {
    let (demo, _dir) = serve("calm", &[]);
    let before = settings(&demo).await;
    let ui = rotate_worker_token(&demo, "Rotated").await;
    let after = settings(&demo).await;
    assert_ne!(after.join_token(JoinRole::Worker), before.join_token(JoinRole::Worker));
    assert_eq!(after.join_token(JoinRole::Manager), before.join_token(JoinRole::Manager));
    assert_eq!(after.spec, before.spec);
    assert_eq!(audit_results(&ui), ["sent", "taken"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn conflicting_rotation_is_not_sent_again() {
    let (demo, _dir) = serve("calm", &["conflict"]);
    let ui = rotate_worker_token(&demo, "Can't rotate").await;
    assert_eq!(demo.requests().iter().filter(|line| line.starts_with("POST ")).count(), 1);
    assert_eq!(audit_results(&ui), ["sent", "conflict"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_manager_connects_after_the_right_key() {
    let (demo, _dir) = serve("calm", &["locked"]);
    let mut ui = HeadlessUi::start(&demo, false);
    ui.wait_for("is locked").await;
    ui.command("swarm").await;
    ui.keys("uSWMKEY-1-wrong\r").await;
    ui.wait_for("Can't unlock").await;
    ui.keys("uSWMKEY-1-demo\r").await;
    ui.wait_for("Join as a worker").await;
    ui.wait_for("Unlocked").await;
    assert_eq!(audit_results(&ui), ["sent", "refused", "sent", "taken"]);
}
