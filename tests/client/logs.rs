//! `skep logs`, especially when a node that runs tasks doesn't respond.

use std::time::Duration;

use futures_util::StreamExt;
use skep::{
    cluster::{Delta, Node, Task, evidence::Reading},
    engine::{
        Engine, LogRequest,
        connect::{Connector, Endpoint},
    },
    session::{Collector, LogAccess, connect_and_probe, load_once},
    triage::evidence::EvidenceRequest,
};
use tokio::time::timeout;

use super::{
    host,
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep,
    tui::LONG_TIMEOUT,
};
use crate::support::skep_command;

/// Returns the nodes that appear in the logs of `service`.
async fn nodes(host: &str, service: &str) -> Vec<String> {
    let (code, lines, stderr) = skep(&["-H", host, "logs", service, "--tail", "3"]).await;
    assert_eq!((code, &*stderr), (0, ""), "{lines}");
    let mut nodes: Vec<String> = lines
        .lines()
        .filter_map(|l| Some(l.split_once('@')?.1.split_once(" | ")?.0.to_owned()))
        .collect();
    nodes.sort();
    nodes.dedup();
    nodes
}

/// Runs `skep logs` with `fault` injected on one node, and checks that the other nodes' logs are
/// shown. Returns the faulty node and the command's result.
async fn logs_with_faulty_node(fault: &str) -> (String, (i32, String, String)) {
    let (healthy, _dir) = serve("calm", &[]);
    let nodes = nodes(&host(&healthy), "shop_web").await;
    assert!(nodes.len() > 1, "{nodes:?}");
    let faulty_node = nodes[0].clone();
    let (demo, _dir) = serve("calm", &[&format!("{fault}={faulty_node}")]);
    let endpoint = host(&demo);
    let args = ["-H", &endpoint, "logs", "shop_web", "--tail", "3"];
    let command = skep(&args);
    let result = tokio::time::timeout(LONG_TIMEOUT, command).await.expect("skep logs should exit");
    for node in &nodes[1..] {
        assert!(result.1.contains(&format!("@{node} | ")), "{node}: {result:?}");
    }
    assert!(!result.1.contains(&format!("@{faulty_node} | ")), "{result:?}");
    (faulty_node, result)
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_node_is_reported_and_other_logs_are_shown() {
    let (faulty_node, (code, lines, stderr)) = logs_with_faulty_node("silent-logs").await;
    assert_eq!(code, 1, "{lines}{stderr}");
    let expected = format!(" on {faulty_node}: the node is not responding");
    assert!(
        stderr.contains("cannot read logs of shop_web.") && stderr.contains(&expected),
        "{stderr}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_log_stream_is_reported_with_the_engine_error() {
    let (faulty_node, (code, lines, stderr)) = logs_with_faulty_node("broken-logs").await;
    assert_eq!(code, 1, "{lines}{stderr}");
    let expected = format!(" on {faulty_node}: Error grabbing logs: ");
    assert!(
        stderr.contains("cannot read logs of shop_web.") && stderr.contains(&expected),
        "{stderr}"
    );
    let mut all: Vec<&str> = stderr.lines().collect();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), stderr.lines().count(), "each error should be reported once: {stderr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_log_stops_after_the_requested_number_of_lines() {
    let (demo, _dir) = serve("calm", &["endless-logs"]);
    let host = host(&demo);
    let args = ["-H", &host, "logs", "shop_web", "--tail", "3"];
    let (code, lines, stderr) =
        tokio::time::timeout(LONG_TIMEOUT, skep(&args)).await.expect("skep logs should exit");
    assert_eq!((code, &*stderr), (0, ""), "{lines}");
    let mut tasks: Vec<&str> = lines.lines().filter_map(|l| Some(l.split_once('@')?.0)).collect();
    assert!(tasks.len() > 3 && tasks.len().is_multiple_of(3), "{lines}");
    tasks.sort_unstable();
    assert!(tasks.chunks(3).all(|chunk| chunk.iter().all(|task| *task == chunk[0])), "{lines}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_logs_include_all_of_its_services() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let (code, lines, stderr) = skep(&["-H", &host, "logs", "shop", "--tail", "1"]).await;
    assert_eq!((code, &*stderr), (0, ""), "{lines}");
    for service in ["shop_web.", "shop_api.", "shop_db.", "shop_worker."] {
        assert!(lines.contains(service), "{service}: {lines}");
    }
    let (code, _, stderr) = skep(&["-H", &host, "logs", "shopp"]).await;
    assert!(code == 1 && stderr.contains("No such service or stack: shopp"), "{stderr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_node_does_not_delay_other_logs() {
    let (healthy, _dir) = serve("calm", &[]);
    let faulty_node = nodes(&host(&healthy), "shop_web").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("silent-logs={faulty_node}")]);
    let mut child = tokio::process::Command::from(skep_command())
        .args(["-H", &host(&demo), "logs", "shop_web", "--tail", "3"])
        .env_remove("DOCKER_HOST")
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut out = tokio::io::BufReader::new(child.stdout.take().unwrap());
    let mut line = String::new();
    let read = tokio::io::AsyncBufReadExt::read_line(&mut out, &mut line);
    tokio::time::timeout(LONG_TIMEOUT, read).await.expect("a line should arrive").unwrap();
    assert!(!line.is_empty());
    assert!(
        child.try_wait().unwrap().is_none(),
        "skep should still be waiting for the unresponsive node"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn follow_reports_an_unresponsive_node_and_continues() {
    let (healthy, _dir) = serve("calm", &[]);
    let faulty_node = nodes(&host(&healthy), "shop_web").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("silent-logs={faulty_node}")]);
    let mut child = tokio::process::Command::from(skep_command())
        .args(["-H", &host(&demo), "logs", "shop_web", "--follow", "--tail", "1"])
        .env_remove("DOCKER_HOST")
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut stderr = tokio::io::BufReader::new(child.stderr.take().unwrap());
    let mut line = String::new();
    let read = tokio::io::AsyncBufReadExt::read_line(&mut stderr, &mut line);
    tokio::time::timeout(LONG_TIMEOUT, read).await.expect("the node should be reported").unwrap();
    assert!(line.contains(&format!(" on {faulty_node}: the node is not responding")), "{line}");
    assert!(child.try_wait().unwrap().is_none(), "skep should keep following");
}

/// An unresponsive node must block neither the incident report nor the logs of other nodes.
#[tokio::test(flavor = "multi_thread")]
async fn log_tails_are_read_although_a_node_does_not_respond() {
    let (healthy, _dir) = serve("calm", &[]);
    let faulty_node = nodes(&host(&healthy), "shop_web").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("silent-logs={faulty_node}")]);
    let connector = Connector::new(Endpoint::parse(&host(&demo), None).unwrap());
    let (store, ..) = load_once(connector.clone()).await.unwrap();
    let (engine, probe) = connect_and_probe(connector).await.unwrap();
    let access = LogAccess::new(engine, (&*probe.info.manager_id).into(), Default::default());
    let first_task = |node: &Node| store.tasks_on(&node.id).find(|task| store.is_running(task));
    let (hanging, healthy): (Vec<_>, Vec<_>) = (store.nodes().filter_map(first_task))
        .partition(|task| store.hostname(task.node.as_ref().unwrap()) == faulty_node);
    assert!(hanging.len() == 1 && !healthy.is_empty());
    let read = |tasks: &[&Task], time_limit: Duration| {
        let requests = tasks.iter().map(|task| EvidenceRequest::TaskOutput((*task).clone()));
        let deadline = tokio::time::Instant::now() + time_limit;
        let collector = Collector::new(access.clone(), Default::default(), deadline);
        collector.collect(requests.collect()).map(|(_, delta)| match delta {
            Some(Delta::Evidence(Reading::TaskOutput(output))) => output.tail,
            _ => panic!("{delta:?}"),
        })
    };

    // The log that hangs is requested first, and outlasts the test.
    let tails = read(&[&hanging[..], &healthy].concat(), 100 * LONG_TIMEOUT).take(healthy.len());
    for tail in tokio::time::timeout(LONG_TIMEOUT, tails.collect::<Vec<_>>()).await.unwrap() {
        assert!((1..=10).contains(&tail.unwrap().lines.len()));
    }
    let tails = read(&hanging, Duration::from_millis(100)).collect::<Vec<_>>();
    let tails = tokio::time::timeout(LONG_TIMEOUT, tails).await.unwrap();
    assert_eq!(tails, [Err("the node is not responding".to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_task_is_reported_as_missing_logs() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let tasks = proxy.get_body("/v1.41/tasks").await;
    let malformed = tasks.replacen("\"Slot\":1,", "\"Slot\":-1,", 1);
    assert_ne!(tasks, malformed, "{tasks}");
    proxy.respond(
        "/tasks?",
        format!("200 OK\r\nContent-Length: {}\r\n\r\n{malformed}", malformed.len()),
    );
    let endpoint = proxy.endpoint().to_string();
    let (code, lines, stderr) = skep(&["-H", &endpoint, "logs", "shop_web", "--tail", "1"]).await;
    assert!(code == 1 && lines.contains("shop_web."), "{code} {lines}{stderr}");
    assert!(
        stderr.contains("tasks cannot be read: 1 of ") && stderr.contains("some logs are missing"),
        "{stderr}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn search_reports_the_tasks_that_it_could_not_cover() {
    let (healthy, _dir) = serve("calm", &[]);
    let (host, faulty_node) = (host(&healthy), nodes(&host(&healthy), "shop_web").await.remove(0));
    let search = ["logs", "shop_web", "--since", "20m", "--until", "15m", "--grep", "checkout"];
    let (code, lines, stderr) = skep(&[&["-H", &host], &search[..]].concat()).await;
    assert_eq!((code, &*stderr), (0, ""));
    assert!(!lines.is_empty() && lines.lines().all(|line| line.contains("/checkout")), "{lines}");

    let (demo, _dir) = serve("calm", &[&format!("broken-logs={faulty_node}")]);
    let (code, _, stderr) = skep(&[&["-H", &super::host(&demo)], &search[..]].concat()).await;
    assert!(code == 1 && stderr.contains(&format!(" on {faulty_node}: ")), "{code} {stderr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_selection_is_a_usage_error() {
    for options in
        ["--since 5m --until 1h", "--until soon", "-C 10001", "--until 1m -f", "--grep ("]
    {
        let args: Vec<&str> =
            "--demo calm logs shop_web".split(' ').chain(options.split(' ')).collect();
        let (code, lines, stderr) = skep(&args).await;
        assert_eq!((code, &*lines), (64, ""), "{options}: {stderr}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_nodes_have_an_engine_log() {
    let args = ["--demo", "calm", "node", "logs", "mgr-2", "--since", "1h", "--level", "warn"];
    let (code, lines, stderr) = skep(&args).await;
    assert_eq!((code, &*stderr), (0, ""));
    assert!(
        !lines.is_empty() && lines.lines().all(|line| line.contains("level=warning")),
        "{lines}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_node_without_ssh_is_reached_only_through_the_swarm() {
    let args = ["--demo", "no-ssh", "node", "logs", "mgr-2", "--since", "1h"];
    let (code, _, stderr) = skep(&args).await;
    assert!(code != 0 && stderr.contains("--via-swarm"), "{stderr}");

    let (code, lines, stderr) = skep(&[&["--via-swarm"], &args[..]].concat()).await;
    assert!(code == 0 && lines.contains("level="), "{lines}{stderr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn context_groups_of_different_tasks_are_not_interleaved() {
    let args = ["--demo", "calm", "logs", "shop_web", "--since", "1m", "--grep", "checkout", "-C1"];
    let (code, text, stderr) = skep(&args).await;
    assert_eq!((code, &*stderr), (0, ""));
    assert!(text.contains("\n--\n"), "{text}");
    for group in text.split("\n--\n") {
        let task = |line: &str| line.split('@').next().map(str::to_owned);
        let is_one_task = group.lines().all(|line| task(line) == task(group));
        assert!(is_one_task && group.contains("/checkout"), "{group}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn search_without_a_name_covers_all_services() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, lines, stderr) =
        skep(&["-H", &host(&demo), "logs", "--grep", "e", "--since", "30s"]).await;
    assert_eq!(code, 0, "{stderr}");
    assert!(lines.contains("shop_web.") && lines.contains("edge_proxy."), "{lines}");
    assert_eq!(skep(&["-H", &host(&demo), "logs"]).await.0, 64);
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_log_shows_its_last_lines_and_is_not_blamed_on_the_node() {
    let (healthy, _dir) = serve("calm", &[]);
    let node = nodes(&host(&healthy), "shop_db").await.remove(0);
    let (demo, _dir) = serve("calm", &[&format!("truncated-logs={node}")]);

    let (code, lines, err) = skep(&["-H", &host(&demo), "logs", "shop_db", "--tail", "3"]).await;
    assert_eq!((code, lines.lines().count()), (0, 3), "{lines}{err}");
    assert!(err.contains("truncated") && !err.contains("not responding"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_log_is_followed_without_another_request_for_its_tail() {
    let (demo, _dir) = serve("calm", &["truncated-logs=mgr-1"]);
    let tasks = MockProxy::new(demo.socket()).get_body("/containers/json").await;
    let tasks: Vec<serde_json::Value> = serde_json::from_str(&tasks).unwrap();
    let task = tasks.iter().find_map(|own| own["Labels"]["com.docker.swarm.task.id"].as_str());
    let engine = Engine::new(Connector::new(Endpoint::Unix(demo.socket().to_owned())));
    let log_requests = || demo.requests().iter().filter(|line| line.contains("/logs")).count();

    let mut counts = Vec::new();
    for _ in 0..2 {
        let request = LogRequest { follow: true, tail: Some(2), since: None };
        let mut stream = engine.task_logs(&task.unwrap().into(), request).await.unwrap();
        let mut lines = 0;
        while let Some(batch) = timeout(LONG_TIMEOUT, stream.next()).await.unwrap().unwrap() {
            lines += batch.len();
        }
        assert!(stream.is_truncated() && lines == 2, "{lines}");
        counts.push(log_requests());
    }
    assert_eq!(counts[1] - counts[0], 1, "only the whole file should be requested again");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_tail_is_awaited_while_its_node_responds() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let upstream = demo.socket().to_owned();
    let (release, released) = tokio::sync::watch::channel(());
    let mut release = Some(release);
    let mut checks = 0;
    proxy.handler(move |line| {
        if line.contains("tail=3&") {
            return ProxyAction::HoldBody(released.clone(), upstream.clone());
        }
        // The fifth check comes after the time at which a silent node is given up.
        checks += usize::from(line.contains("tail=1&"));
        if checks == 5 {
            release.take();
        }
        ProxyAction::Forward(upstream.clone())
    });

    let endpoint = proxy.endpoint().to_string();
    let (code, lines, err) = skep(&["-H", &endpoint, "logs", "shop_db", "--tail", "3"]).await;
    assert_eq!((code, lines.lines().count(), &*err), (0, 3, ""), "{lines}");
}
