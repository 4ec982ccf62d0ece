//! `skep logs`, especially when a node that runs tasks doesn't respond.

use std::time::{Duration, Instant};

use skep::{
    cluster::TaskId,
    connect::{Connector, Endpoint},
    session::read_log_ends,
};

use super::{between::Between, host, serve, skep};

/// Returns the nodes that appear in the logs of `service`.
async fn nodes(host: &str, service: &str) -> Vec<String> {
    let (code, lines, said) = skep(&["-H", host, "logs", service, "--tail", "3"]).await;
    assert_eq!((code, &*said), (0, ""), "{lines}");
    let mut nodes: Vec<String> = lines
        .lines()
        .filter_map(|l| Some(l.split_once('@')?.1.split_once(" | ")?.0.to_owned()))
        .collect();
    nodes.sort();
    nodes.dedup();
    nodes
}

/// Runs `skep logs` with `fault` injected on one node, and checks that the other nodes' logs are
/// shown. Returns the faulty node, the command's result and the elapsed time.
async fn with_a_node_that(fault: &str) -> (String, (i32, String, String), Duration) {
    let (well, _dir) = serve("calm", &[]);
    let nodes = nodes(&host(&well), "shop_web").await;
    assert!(nodes.len() > 1, "{nodes:?}");
    let bad = nodes[0].clone();
    let (demo, _dir) = serve("calm", &[&format!("{fault}={bad}")]);
    let begun = Instant::now();
    let at = host(&demo);
    let args = ["-H", &at, "logs", "shop_web", "--tail", "3"];
    let reading = skep(&args);
    let ended = tokio::time::timeout(Duration::from_secs(60), reading)
        .await
        .expect("skep logs should exit");
    for node in &nodes[1..] {
        assert!(ended.1.contains(&format!("@{node} | ")), "{node}: {ended:?}");
    }
    assert!(!ended.1.contains(&format!("@{bad} | ")), "{ended:?}");
    (bad, ended, begun.elapsed())
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_node_is_reported_and_other_logs_are_shown() {
    let (bad, (code, lines, said), took) = with_a_node_that("silent-logs").await;
    assert_eq!(code, 1, "{lines}{said}");
    let told = format!(" on {bad}: the node is not responding");
    assert!(said.contains("cannot read logs of shop_web.") && said.contains(&told), "{said}");
    assert!(took < Duration::from_secs(30), "{took:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_log_stream_is_reported_with_the_engine_error() {
    let (bad, (code, lines, said), _) = with_a_node_that("broken-logs").await;
    assert_eq!(code, 1, "{lines}{said}");
    let told = format!(" on {bad}: Error grabbing logs: ");
    assert!(said.contains("cannot read logs of shop_web.") && said.contains(&told), "{said}");
    let mut all: Vec<&str> = said.lines().collect();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), said.lines().count(), "each error should be reported once: {said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_log_stops_after_the_requested_number_of_lines() {
    let (demo, _dir) = serve("calm", &["endless-logs"]);
    let host = host(&demo);
    let args = ["-H", &host, "logs", "shop_web", "--tail", "3"];
    let (code, lines, said) = tokio::time::timeout(Duration::from_secs(60), skep(&args))
        .await
        .expect("skep logs should exit");
    assert_eq!((code, &*said), (0, ""), "{lines}");
    let mut tasks: Vec<&str> = lines.lines().filter_map(|l| Some(l.split_once('@')?.0)).collect();
    assert!(tasks.len() > 3 && tasks.len().is_multiple_of(3), "{lines}");
    tasks.sort_unstable();
    assert!(tasks.chunks(3).all(|of_one| of_one.iter().all(|task| *task == of_one[0])), "{lines}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_logs_include_all_of_its_services() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let (code, lines, said) = skep(&["-H", &host, "logs", "shop", "--tail", "1"]).await;
    assert_eq!((code, &*said), (0, ""), "{lines}");
    for service in ["shop_web.", "shop_api.", "shop_db.", "shop_worker."] {
        assert!(lines.contains(service), "{service}: {lines}");
    }
    let (code, _, said) = skep(&["-H", &host, "logs", "shopp"]).await;
    assert!(code == 1 && said.contains("no such service or stack: shopp"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_node_does_not_delay_other_logs() {
    let (well, _dir) = serve("calm", &[]);
    let bad = nodes(&host(&well), "shop_web").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("silent-logs={bad}")]);
    let mut child = tokio::process::Command::new(env!("CARGO_BIN_EXE_skep"))
        .args(["-H", &host(&demo), "logs", "shop_web", "--tail", "3"])
        .env("XDG_STATE_HOME", crate::state_home())
        .env("XDG_CONFIG_HOME", crate::state_home())
        .env_remove("DOCKER_HOST")
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut out = tokio::io::BufReader::new(child.stdout.take().unwrap());
    let mut line = String::new();
    let read = tokio::io::AsyncBufReadExt::read_line(&mut out, &mut line);
    tokio::time::timeout(Duration::from_secs(60), read)
        .await
        .expect("a line should arrive")
        .unwrap();
    assert!(!line.is_empty());
    assert!(
        child.try_wait().unwrap().is_none(),
        "skep should still be waiting for the unresponsive node"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn follow_reports_an_unresponsive_node_and_continues() {
    let (well, _dir) = serve("calm", &[]);
    let bad = nodes(&host(&well), "shop_web").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("silent-logs={bad}")]);
    let mut child = tokio::process::Command::new(env!("CARGO_BIN_EXE_skep"))
        .args(["-H", &host(&demo), "logs", "shop_web", "--follow", "--tail", "1"])
        .env("XDG_STATE_HOME", crate::state_home())
        .env("XDG_CONFIG_HOME", crate::state_home())
        .env_remove("DOCKER_HOST")
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut said = tokio::io::BufReader::new(child.stderr.take().unwrap());
    let mut line = String::new();
    let read = tokio::io::AsyncBufReadExt::read_line(&mut said, &mut line);
    tokio::time::timeout(Duration::from_secs(40), read)
        .await
        .expect("the node should be reported")
        .unwrap();
    assert!(line.contains(&format!(" on {bad}: the node is not responding")), "{line}");
    assert!(child.try_wait().unwrap().is_none(), "skep should keep following");
}

/// An unresponsive node must block neither the incident report nor the logs of other nodes.
#[tokio::test(flavor = "multi_thread")]
async fn log_tails_are_read_in_bounded_time() {
    let (well, _dir) = serve("calm", &[]);
    let bad = nodes(&host(&well), "shop_web").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("silent-logs={bad}")]);
    let (_, json, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let tasks = json["clusters"][0]["tasks"].as_array().unwrap();
    let tasks: Vec<(TaskId, bool)> = tasks
        .iter()
        .filter(|task| task["state"] == "running")
        .map(|task| (task["id"].as_str().unwrap().into(), task["node"] == bad.as_str()))
        .collect();
    let (hang, answer): (Vec<_>, Vec<_>) = tasks.iter().partition(|(_, hangs)| *hangs);
    assert!(!hang.is_empty() && !answer.is_empty(), "{tasks:?}");
    let begun = Instant::now();
    let asked = tasks.iter().map(|(task, _)| task.clone()).collect();
    let endpoint = Endpoint::parse(&host(&demo), None).unwrap();
    let ends = read_log_ends(Connector::new(endpoint), asked).await;
    assert!(begun.elapsed() < Duration::from_secs(12), "{:?}", begun.elapsed());
    assert_eq!(ends.len(), tasks.len());
    for (task, hangs) in &tasks {
        match &ends[task] {
            Ok(lines) => assert!(!hangs && !lines.is_empty() && lines.len() <= 10, "{lines:?}"),
            Err(why) => assert!(*hangs && why == "the node is not responding", "{why}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_task_is_reported_as_missing_logs() {
    let (demo, _dir) = serve("calm", &[]);
    let between = Between::new(demo.socket());
    let tasks = between.body_of("/v1.41/tasks").await;
    let odd = tasks.replacen("\"Slot\":1,", "\"Slot\":-1,", 1);
    assert_ne!(tasks, odd, "{tasks}");
    between.answer("/tasks?", format!("200 OK\r\nContent-Length: {}\r\n\r\n{odd}", odd.len()));
    let at = between.endpoint().to_string();
    let (code, lines, said) = skep(&["-H", &at, "logs", "shop_web", "--tail", "1"]).await;
    assert!(code == 1 && lines.contains("shop_web."), "{code} {lines}{said}");
    assert!(
        said.contains("tasks cannot be read: 1 of ") && said.contains("some logs are missing"),
        "{said}"
    );
}
