//! A socket proxy in front of the engine. Data that it denies is reported as unknown, and
//! everything else keeps working.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{between::Between, host, live::Live, serve, skep};

/// Runs `check`, `snapshot` and `report` through a proxy that denies the given endpoints. Returns
/// the exit code of `check`, the combined text output, and the cluster's JSON snapshot.
async fn look(deny: &[&str]) -> (i32, String, Value) {
    let faults: Vec<String> = deny.iter().map(|part| format!("deny={part}")).collect();
    let faults: Vec<&str> = faults.iter().map(String::as_str).collect();
    let (demo, _dir) = serve("calm", &faults);
    let (code, out, err) = skep(&["-H", &host(&demo), "check"]).await;
    let (text_code, text, text_err) = skep(&["-H", &host(&demo), "snapshot"]).await;
    let (_, json, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    let (report_code, report, report_err) = skep(&["-H", &host(&demo), "report"]).await;
    let all = [&out, &err, &text, &text_err, &json, &report].map(String::as_str).join("\n");
    assert!(!all.contains("<html") && !all.contains("administrative"), "{deny:?}: {all}");
    let lists = ["nodes", "tasks", "networks", "secrets", "configs"];
    let missing = deny.iter().find(|part| lists.contains(part));
    let expected = if missing.is_some() { 3 } else { 0 };
    assert_eq!([text_code, report_code], [expected; 2], "{deny:?}: {text}{text_err}");
    let said = missing.map(|part| format!("{part} unknown: GET /{part} is denied"));
    for err in [&text_err, &report_err] {
        assert!(said.as_ref().is_none_or(|said| err.contains(said)), "{deny:?}: {err}");
    }
    let json: Value = serde_json::from_str(&json).unwrap();
    (code, format!("{out}{text}{report}"), json["clusters"][0].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_part_is_unknown_and_the_rest_still_works() {
    let (code, _, whole) = look(&[]).await;
    assert!(code == 0 && whole["unknown"].is_null());
    for part in ["info", "nodes", "tasks", "networks", "secrets", "configs", "events", "ping"] {
        let (code, text, state) = look(&[part]).await;
        // Health is derived from nodes and tasks, so the check can't pass without them.
        let judged = matches!(part, "nodes" | "tasks");
        assert_eq!(code, if judged { 3 } else { 0 }, "{part}: {text}");
        // One-shot commands don't open an event stream, and the ping has a fallback.
        let is_told = !matches!(part, "events" | "ping");
        assert_eq!(state["unknown"][0]["part"] == part, is_told, "{part}: {state}");
        let said = format!("{part} unknown: GET /{part} is denied (403 Forbidden)");
        assert_eq!(text.contains(&said), is_told, "{part}: {text}");
        assert_eq!(state["services"], whole["services"], "{part}");
        for (what, key) in [("nodes", "nodes"), ("tasks", "tasks"), ("info", "id")] {
            if what == part {
                assert!(state[key].is_null(), "{part}: {}", state[key]);
            } else if key != "tasks" {
                assert_eq!(state[key].is_null(), whole[key].is_null(), "{part} {key}");
            }
        }
        assert!(!text.contains("0 nodes") && !text.contains("0 of 0"), "{part}: {text}");
    }
}

/// This is the proxy's default configuration, with only services allowed in addition.
#[tokio::test(flavor = "multi_thread")]
async fn services_are_the_only_required_list() {
    let all = ["info", "nodes", "tasks", "networks", "secrets", "configs", "ping", "version"];
    let (code, text, state) = look(&all).await;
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
    let (demo, _dir) = serve("story", &["deny=tasks"]);
    let (code, out, _) = skep(&["-H", &host(&demo), "check"]).await;
    assert!((1..=3).contains(&code) && out.contains("tasks unknown"), "{out}");
    let mut live = Live::start(&demo, true);
    live.until("● live").await;
    live.keys("7").await;
    live.until("crit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_screen_shows_which_parts_are_unknown() {
    let (demo, _dir) = serve("calm", &["deny=nodes", "deny=tasks", "deny=info", "deny=networks"]);
    let mut live = Live::start(&demo, true);
    live.until("● live").await;
    live.until("nodes ?").await;
    live.until("managers ?").await;
    assert!(live.text().contains("unavailable: GET /nodes is denied (403"), "{}", live.text());
    for (keys, says) in [
        ("3", "unavailable: GET /nodes is denied (403 Forbidden)"),
        ("4", "unavailable: GET /tasks is denied (403 Forbidden)"),
        ("7", "nodes and tasks unknown"),
        ("8", "?"),
    ] {
        live.keys(keys).await;
        live.until(says).await;
        let text = live.text();
        assert!(!text.contains("0/0") && !text.contains("loading"), "{keys}: {text}");
    }
    live.keys("2/shop_web\rd").await;
    live.until("network names are unavailable").await;
    live.until("can run on").await;
    assert!(!live.text().contains("0 of 0"), "{}", live.text());
}

/// A denied request is not a timeout, so the connection stays live.
#[tokio::test(flavor = "multi_thread")]
async fn list_denied_after_startup_becomes_unknown() {
    let (demo, _dir) = serve("calm", &[]);
    let between = Between::new(demo.socket());
    let mut live = Live::open_at(vec![(vec![between.endpoint()], true)]);
    live.until("nodes 6/6").await;
    between.answer("/nodes", "403 Forbidden\r\nContent-Length: 0\r\n\r\n".into());
    while live.text().contains("nodes 6/6") {
        assert!(!live.text().contains("nodes silent"), "{}", live.text());
        live.listen(Duration::from_millis(300)).await;
    }
    live.until("unavailable: GET /nodes is denied").await;
    live.until("● live").await;
}

/// A proxy's rules can change while skep is running.
#[tokio::test(flavor = "multi_thread")]
async fn manual_refresh_retries_denied_lists() {
    let deny = ["networks", "secrets", "nodes"].map(|part| format!("deny={part}@0-1500"));
    let (demo, _dir) = serve("calm", &deny.each_ref().map(String::as_str));
    let mut live = Live::start(&demo, true);
    live.until("● live").await;
    live.keys(":networks\r").await;
    live.until("networks is denied (403 Forbidden)").await;
    live.listen(Duration::from_secs(2)).await;
    live.keys("C").await;
    live.until("shop_net").await;
    live.keys(":secrets\r").await;
    live.until("shop_db_password").await;
    live.keys("3").await;
    live.until("mgr-1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn event_retries_the_denied_list() {
    let (demo, _dir) = serve("calm", &["deny=secrets@0-1500"]);
    let mut live = Live::start(&demo, true);
    live.until("● live").await;
    live.keys(":secrets\r").await;
    live.until("secrets is denied (403 Forbidden)").await;
    live.listen(Duration::from_secs(2)).await;
    let secret = r#"{"Name":"fresh","Data":"eA=="}"#;
    let post = format!(
        "POST /v1.41/secrets/create HTTP/1.1\r\nHost: d\r\nConnection: close\r\nContent-Type: \
         application/json\r\nContent-Length: {}\r\n\r\n{secret}",
        secret.len()
    );
    let mut engine = tokio::net::UnixStream::connect(demo.socket()).await.unwrap();
    engine.write_all(post.as_bytes()).await.unwrap();
    let mut answer = String::new();
    engine.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains(" 201 "), "{answer}");
    live.until("fresh").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_detected_by_polling_when_events_are_denied() {
    let (demo, _dir) = serve("calm", &["deny=events"]);
    let mut live = Live::start(&demo, false);
    live.until("● live").await;
    live.keys("2/shop_web\rs6\r").await;
    live.until("Plan: scale").await;
    live.confirm().await;
    live.until("converged").await;
    let asked = demo.requests().into_iter().filter(|r| r.ends_with("/events")).count();
    assert_eq!(asked, 1, "events should be requested only once");
}

/// The outcome is a definite rejection rather than unknown.
#[tokio::test(flavor = "multi_thread")]
async fn write_denied_by_a_read_only_proxy_is_reported() {
    let (demo, _dir) = serve("calm", &["deny=post"]);
    let mut live = Live::start(&demo, false);
    live.until("● live").await;
    live.keys("2/shop_web\rs6\r").await;
    live.until("Plan: scale").await;
    live.confirm().await;
    live.until("denied POST").await;
}

/// An idle timeout that closes the event stream doesn't count as a lost connection.
#[tokio::test(flavor = "multi_thread")]
async fn closed_event_stream_is_reopened_silently() {
    let (demo, _dir) = serve("calm", &["cut-events=700"]);
    let mut live = Live::start(&demo, true);
    live.until("● live").await;
    let begun = Instant::now();
    let opened = || demo.requests().iter().filter(|r| r.ends_with("/events")).count();
    while opened() < 4 {
        assert!(begun.elapsed() < Duration::from_secs(30), "the event stream was not reopened");
        live.listen(Duration::from_millis(50)).await;
        let text = live.text();
        assert!(!text.contains("lost") && text.contains("● live"), "{text}");
    }
    live.keys("5").await;
    assert!(!live.text().contains("connection"), "{}", live.text());
}
