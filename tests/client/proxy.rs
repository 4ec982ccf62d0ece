//! A socket proxy in front of the engine. Data that it denies is reported as unknown, and
//! everything else keeps working.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    host,
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep,
};

use crate::support::Sweep;

/// Runs `check`, `snapshot` and `report` through a proxy that denies the given endpoints. Returns
/// the exit code of `check`, the combined text output, and the cluster's JSON snapshot.
async fn run_with_denied(deny: &[&str]) -> (i32, String, Value) {
    let faults: Vec<String> = deny.iter().map(|part| format!("deny={part}")).collect();
    let faults: Vec<&str> = faults.iter().map(String::as_str).collect();
    let (demo, _dir) = serve("calm", &faults);
    let (code, out, err) = skep(&["-H", &host(&demo), "check"]).await;
    let (text_code, text, text_err) = skep(&["-H", &host(&demo), "snapshot"]).await;
    let (_, json, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    let (report_code, report, report_err) =
        skep(&["-H", &host(&demo), "report", "--since=10s"]).await;
    let all = [&out, &err, &text, &text_err, &json, &report].map(String::as_str).join("\n");
    assert!(!all.contains("<html") && !all.contains("administrative"), "{deny:?}: {all}");
    let lists = ["nodes", "tasks", "networks", "secrets", "configs"];
    let missing = deny.iter().find(|part| lists.contains(part));
    let expected = if missing.is_some() { 3 } else { 0 };
    assert_eq!([text_code, report_code], [expected; 2], "{deny:?}: {text}{text_err}");
    let message = missing.map(|part| format!("{part} unknown: GET /{part} is denied"));
    for err in [&text_err, &report_err] {
        assert!(message.as_ref().is_none_or(|message| err.contains(message)), "{deny:?}: {err}");
    }
    let json: Value = serde_json::from_str(&json).unwrap();
    (code, format!("{out}{text}{report}"), json["clusters"][0].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_part_is_unknown_and_the_rest_still_works() {
    let (code, _, complete) = run_with_denied(&[]).await;
    assert!(code == 0 && complete["unknown"].is_null());
    for part in Sweep::Essential
        .one_in(4, ["info", "nodes", "tasks", "networks", "secrets", "configs", "events", "ping"])
    {
        let (code, text, state) = run_with_denied(&[part]).await;
        // Health is derived from nodes and tasks, so the check can't pass without them.
        let is_required = matches!(part, "nodes" | "tasks");
        assert_eq!(code, if is_required { 3 } else { 0 }, "{part}: {text}");
        // One-shot commands don't open an event stream, and the ping has a fallback.
        let is_reported = !matches!(part, "events" | "ping");
        assert_eq!(state["unknown"][0]["part"] == part, is_reported, "{part}: {state}");
        let message = format!("{part} unknown: GET /{part} is denied (403 Forbidden)");
        assert_eq!(text.contains(&message), is_reported, "{part}: {text}");
        assert_eq!(state["services"], complete["services"], "{part}");
        for (name, key) in [("nodes", "nodes"), ("tasks", "tasks"), ("info", "id")] {
            if name == part {
                assert!(state[key].is_null(), "{part}: {}", state[key]);
            } else if key != "tasks" {
                assert_eq!(state[key].is_null(), complete[key].is_null(), "{part} {key}");
            }
        }
        assert!(!text.contains("0 nodes") && !text.contains("0 of 0"), "{part}: {text}");
    }
}

/// This is the proxy's default configuration, with only services allowed in addition.
#[tokio::test(flavor = "multi_thread")]
async fn services_are_the_only_required_list() {
    let all = ["info", "nodes", "tasks", "networks", "secrets", "configs", "ping", "version"];
    let (code, text, state) = run_with_denied(&all).await;
    assert_eq!(code, 3, "{text}");
    assert!(text.contains("services, ") && text.contains("tasks running"), "{text}");
    assert_eq!(state["unknown"].as_array().unwrap().len(), 6, "{state}");
    let (demo, _dir) = serve("calm", &["deny=nodes"]);
    let (_, out, _) = skep(&["-H", &host(&demo), "check", "--json"]).await;
    assert_eq!(serde_json::from_str::<Value>(&out).unwrap()["unknown"][0]["part"], "nodes");
    let (demo, _dir) = serve("calm", &["deny=services"]);
    let (code, out, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    assert_eq!((code, &*out), (3, ""), "the output must not look like an empty Swarm");
    let (code, out, _) = skep(&["-H", &host(&demo), "check"]).await;
    assert!(code == 3 && out.contains("denied GET /services (403 Forbidden)"), "{out}");
}

/// When tasks are denied, skep falls back to the engine's replica counts.
#[tokio::test(flavor = "multi_thread")]
async fn missing_replicas_are_detected_without_the_task_list() {
    let (demo, _dir) = serve("incidents", &["deny=tasks"]);
    let (code, out, _) = skep(&["-H", &host(&demo), "check"]).await;
    assert!((1..=3).contains(&code) && out.contains("tasks unknown"), "{out}");
    let mut live = HeadlessUi::start(&demo, true);
    live.wait_for("● live").await;
    live.keys("7").await;
    live.wait_for("crit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_screen_shows_which_parts_are_unknown() {
    let (demo, _dir) = serve("calm", &["deny=nodes", "deny=tasks", "deny=info", "deny=networks"]);
    let mut live = HeadlessUi::start(&demo, true);
    live.wait_for("● live").await;
    live.wait_for("nodes ?").await;
    live.wait_for("managers ?").await;
    assert!(live.text().contains("unavailable: GET /nodes"), "{}", live.text());
    for (keys, expected) in [
        ("3", "unavailable: GET /nodes is denied (403 Forbidden)"),
        ("4", "unavailable: GET /tasks is denied (403 Forbidden)"),
        ("7", "nodes and tasks unknown"),
        ("8", "?"),
    ] {
        live.keys(keys).await;
        live.wait_for(expected).await;
        let text = live.text();
        assert!(!text.contains("0/0") && !text.contains("loading"), "{keys}: {text}");
    }
    live.keys("2/shop_web\rd").await;
    live.wait_for("network names are unavailable").await;
    live.wait_for("can run on").await;
    assert!(!live.text().contains("0 of 0"), "{}", live.text());
}

/// A denied request is not a timeout, so the connection stays live.
#[tokio::test(flavor = "multi_thread")]
async fn list_denied_after_startup_becomes_unknown() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("nodes 6/6").await;
    proxy.respond("/nodes", "403 Forbidden\r\nContent-Length: 0\r\n\r\n".into());
    while live.text().contains("nodes 6/6") {
        assert!(!live.text().contains("nodes silent"), "{}", live.text());
        live.run_for(Duration::from_millis(300)).await;
    }
    live.wait_for("unavailable: GET /nodes").await;
    live.wait_for("● live").await;
}

/// A proxy's rules can change while skep is running.
#[tokio::test(flavor = "multi_thread")]
async fn manual_refresh_retries_denied_lists() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    proxy.deny(&["/networks", "/secrets", "/nodes"]);
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("● live").await;
    live.keys(":networks\r").await;
    live.wait_for("networks is denied (403 Forbidden)").await;
    live.keys(":secrets\r").await;
    live.wait_for("secrets is denied (403 Forbidden)").await;
    live.keys(":networks\r").await;
    proxy.forward_all();
    live.keys("C").await;
    live.wait_for("shop_net").await;
    live.keys(":secrets\r").await;
    live.wait_for("shop_db_password").await;
    live.keys("3").await;
    live.wait_for("mgr-1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn event_retries_the_denied_list() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    proxy.deny(&["/secrets"]);
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("● live").await;
    live.keys(":secrets\r").await;
    live.wait_for("secrets is denied (403 Forbidden)").await;
    proxy.forward_all();
    let secret = r#"{"Name":"fresh","Data":"eA=="}"#;
    let post = format!(
        "POST /v1.41/secrets/create HTTP/1.1\r\nHost: d\r\nConnection: close\r\nContent-Type: \
         application/json\r\nContent-Length: {}\r\n\r\n{secret}",
        secret.len()
    );
    let mut engine = tokio::net::UnixStream::connect(demo.socket()).await.unwrap();
    engine.write_all(post.as_bytes()).await.unwrap();
    let mut response = String::new();
    engine.read_to_string(&mut response).await.unwrap();
    assert!(response.contains(" 201 "), "{response}");
    live.wait_for("fresh").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_detected_by_polling_when_events_are_denied() {
    let (demo, _dir) = serve("calm", &["deny=events"]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.keys("2/shop_web\rs6\r").await;
    live.wait_for("Plan: scale").await;
    live.confirm().await;
    live.wait_for("converged").await;
    let event_requests = demo.requests().into_iter().filter(|r| r.ends_with("/events")).count();
    assert_eq!(event_requests, 1, "events should be requested only once");
}

/// The outcome is a definite rejection rather than unknown.
#[tokio::test(flavor = "multi_thread")]
async fn write_denied_by_a_read_only_proxy_is_reported() {
    let (demo, _dir) = serve("calm", &["deny=post"]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.keys("2/shop_web\rs6\r").await;
    live.wait_for("Plan: scale").await;
    live.confirm().await;
    live.wait_for("denied POST").await;
}

/// An idle timeout that closes the event stream doesn't count as a lost connection.
#[tokio::test(flavor = "multi_thread")]
async fn closed_event_stream_is_reopened_silently() {
    let (demo, _dir) = serve("calm", &["cut-events=700"]);
    let proxy = MockProxy::new(demo.socket());
    let engine = demo.socket().to_owned();
    let opened = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&opened);
    proxy.handler(move |line| {
        count.fetch_add(usize::from(line.contains("/events?since=")), Ordering::Relaxed);
        ProxyAction::Forward(engine.clone())
    });
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("● live").await;
    live.wait_until("the event stream is reopened", |text| {
        assert!(!text.contains("lost") && text.contains("● live"), "{text}");
        opened.load(Ordering::Relaxed) >= 4
    })
    .await;
    live.keys("5").await;
    assert!(!live.text().contains("connection"), "{}", live.text());
}
