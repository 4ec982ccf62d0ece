//! The preview: what it shows, and what it asks the session to read.

use std::sync::Arc;

use serde_json::json;
use skep::{
    cluster::{TaskState, UpdateState},
    engine::{LogFrame, Output},
    session::{Command, Event, FollowedLog, Session, Token},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
    errors_fixture::{answer, is_new_task, repeated, startup},
};

pub fn with_containers(mut c: Cluster) -> Cluster {
    for task in &mut c.tasks {
        task.container = Some(format!("container-of-{}", task.id).into());
    }
    c
}

pub fn calm() -> Cluster {
    with_containers(
        cluster()
            .manager("m1")
            .node("n2")
            .service("shop_api", 2)
            .service("shop_db", 1)
            .service("shop_web", 3),
    )
}

/// Returns a service with `old` tasks of version 1.8, and one of version 1.9.
fn rollout(old: u64) -> Cluster {
    let mut c = cluster()
        .manager("m1")
        .node("n2")
        .service("shop_api", old)
        .update(UpdateState::Updating, "");
    let api = c.last();
    (api.template, api.image, api.previous) = (2, "shop/api:1.9".into(), Some("{ }".into()));
    c = c.task(1, TaskState::Running, "", 100);
    let spec = Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec);
    spec.template = 2;
    spec.image = "shop/api:1.9".into();
    with_containers(c)
}

pub fn open(c: &Cluster, keys: &str) -> Driver {
    let mut driver = Driver::new(c, false);
    driver.keys(keys);
    driver.advance_secs(1);
    driver
}

/// Returns the logs that the session follows for the preview.
pub fn streams(driver: &Driver) -> (Token, Vec<FollowedLog>) {
    let mut requests = driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, Command::PreviewLogs(token, logs)) => Some((*token, logs.clone())),
        _ => None,
    });
    requests.next_back().unwrap_or_default()
}

/// Sends `lines` on one of the streams. They are a second apart, and end now.
pub fn log(driver: &mut Driver, stream: usize, lines: &[&str]) {
    let (token, logs) = streams(driver);
    let frames = (1 - lines.len() as i64..).zip(lines).map(|(second, text)| LogFrame {
        at: Some(driver.now.add_nanos(second * 1_000_000_000)),
        output: Output::Stdout,
        text: text.as_bytes().to_vec(),
    });
    driver.send(Event::Lines(token, logs[stream].source.clone(), frames.collect()));
}

#[test]
fn log_follows_the_cursor_once_it_rests() {
    for view in ["1", "2"] {
        let mut driver = open(&calm(), view);
        log(&mut driver, 0, &["from the api"]);
        assert!(driver.screen(80, 24).contains("from the api"));
        for _ in 0..2 {
            driver.keys("j");
            assert_eq!(streams(&driver).1, []);
        }
        assert!(!driver.screen(80, 24).contains("from the api"));
        driver.advance_secs(1);
        assert_eq!(streams(&driver).1.len(), 3);
    }
}

#[test]
fn only_a_visible_log_is_streamed() {
    for (keys, count) in [
        ("4", 1),
        ("9", 6),
        ("2H", 0),
        ("2HH", 2),
        ("2.", 0),
        ("2.j", 0),
        ("2.,", 2),
        ("3", 0),
        ("w", 0),
        ("2p", 0),
    ] {
        let mut driver = open(&calm(), "");
        driver.keys(keys);
        driver.advance_secs(1);
        assert_eq!(streams(&driver).1.len(), count, "{keys}");
    }
}

#[test]
fn preview_pauses_without_a_key_except_during_a_rollout() {
    for (c, pauses) in [(calm(), true), (rollout(2), false)] {
        let mut driver = open(&c, "2");
        driver.advance_secs(301);
        assert_eq!(streams(&driver).1.is_empty(), pauses);
        assert_eq!(driver.screen(80, 24).contains("PAUSED"), pauses);
        driver.keys("k");
        assert_ne!(streams(&driver).1, []);
    }
}

#[test]
fn sample_of_a_large_service_has_both_versions_and_is_labeled_as_a_sample() {
    let c = rollout(30);
    let driver = open(&c, "2");
    let logs = streams(&driver).1;
    assert_eq!(logs.len(), 8);
    assert!(logs.iter().any(|log| log.source.task() == c.tasks.last().map(|task| &task.id)));
    assert!(driver.screen(80, 24).contains("8 of 31 tasks"));
}

#[test]
fn every_tab_masks_credentials() {
    let mut c = with_containers(cluster().manager("m1").service("web", 1));
    let spec =
        |env| json!({ "TaskTemplate": { "ContainerSpec": { "Env": env } } }).to_string().into();
    c.last().spec = spec(vec![
        "MODE=fast",
        "API_TOKEN=Hunter2Hunter2",
        "DB=postgres://app:Hunter3Hunter3@db/app",
    ]);
    c.last().previous = Some(spec(vec![]));
    let mut driver = open(&c, "2");
    log(
        &mut driver,
        0,
        &[
            "using Hunter2Hunter2",
            "Cookie: id=Hunter5; csrf=Hunter6",
            "login \x1b[1mpassword\x1b[0m=Hunter4 done",
        ],
    );
    for expected in ["using <hidden>", "[Errors]", "[Charts]", "MODE=fast", "MODE"] {
        let screen = driver.screen(160, 45);
        assert!(screen.contains(expected) && !screen.contains("Hunter"), "{screen}");
        driver.keys(".");
    }
}

#[test]
fn zoomed_preview_scrolls_and_keeps_its_service() {
    let mut driver = open(&calm(), "2");
    log(&mut driver, 0, &[&["oldest"][..], &["filler"; 40]].concat());
    driver.keys("zjjg");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("oldest") && !screen.contains("● web"), "{screen}");
    driver.keys("<esc>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("›● api") && !screen.contains("oldest"), "{screen}");
}

#[test]
fn rollout_that_was_started_elsewhere_compares_its_versions() {
    let c = rollout(3);
    let mut driver = open(&c, "2");
    assert!(!driver.screen(80, 24).contains("req/s"), "unknown is not zero");
    for stream in 0..3 {
        log(&mut driver, stream, &["GET /cart 200 40ms"; 30]);
    }
    log(&mut driver, 3, &["GET /cart 500 3ms"; 30]);
    let (call, (queries, _)) = driver.streams(Session::errors).remove(0);
    let errors = answer(&queries[0], |log| {
        Some(if is_new_task(&c, log) {
            repeated("ERROR PAYMENT_KEY is not set", 20, 1)
        } else {
            startup()
        })
    });
    driver.send(call.reply(errors));
    driver.advance_secs(1);
    insta::assert_snapshot!(driver.screen(80, 24));
}

#[test]
fn skipped_lines_are_mentioned_after_their_marker_has_scrolled_away() {
    let mut driver = open(&calm(), "2");
    log(&mut driver, 0, &["busy"; 50]);
    assert!(!driver.screen(80, 24).contains("skipped"));
    let (token, logs) = streams(&driver);
    driver.send(Event::LogGap(token, logs[1].source.clone(), ago(60), ago(50)));
    assert!(driver.screen(80, 24).contains("lines skipped"));
}

#[test]
fn hidden_log_gives_its_ssh_sessions_to_the_preview() {
    use skep::cluster::logs::SourceError;
    for (error, remaining) in
        [(SourceError::Other("gone".into()), 2), (SourceError::SessionLimit("full".into()), 0)]
    {
        let mut driver = open(&calm(), "2l<esc>j");
        let (token, logs) = streams(&driver);
        driver.send(Event::LogError(token, logs[0].source.clone(), Some(error)));
        assert_eq!(crate::acting::followed(&driver).1.len(), remaining);
        driver.keys("6");
        assert_eq!(crate::acting::followed(&driver).1.len(), 2);
    }
}
