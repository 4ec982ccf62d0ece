//! Multiple managers and clusters: manager selection, failover, and merging the endpoints
//! of one Swarm.

use std::time::Duration;

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Confirmation, Document, Plan, ScaleTo},
    cluster::{Store, grant::ClusterNo},
    commands::write_grant,
    demo::Demo,
    engine::connect::{Connector, Endpoint, NodeSettings},
    session::{
        Budget, Call, Command, ConnectionStatus, Event, Outcome, Session, SessionConfig,
        SessionEvent, Sessions,
    },
    state::{History, SpecHistory},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
};

use super::{
    host,
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    serve, serve_seed, skep,
    tui::{LONG_TIMEOUT, Tui},
};

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_of_the_same_swarm_are_merged() {
    let (first, _a) = serve("calm", &[]);
    let (second, _b) = serve("calm", &[]);
    let (other, _c) = serve_seed(8, "calm", &[]);
    let mut live = HeadlessUi::open(&[(&[&first], false), (&[&second], true), (&[&other], false)]);
    live.keys("8").await;
    live.wait_for("Clusters 2").await;
    live.wait_for("ready").await;
    // Both the active and the standby endpoint are listed.
    for demo in [&first, &second] {
        live.wait_for(&demo.socket().display().to_string()[..15]).await;
    }
    // One of the two endpoints is read-only, which makes the merged cluster read-only.
    live.wait_for("RO").await;
    let text = live.text();
    assert_eq!(text.lines().filter(|l| l.contains(" RW ")).count(), 1, "{text}");
}

/// Waits for the first session event for which `filter` returns `Some`, and returns that value.
async fn wait_for_event<T>(
    sessions: &mut Sessions,
    filter: impl Fn(SessionEvent) -> Option<T>,
) -> T {
    let first = async {
        loop {
            if let Some(found) = sessions.events.recv().await.and_then(&filter) {
                return found;
            }
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, first).await.expect("timed out waiting for an event")
}

/// Once a read-only endpoint turns out to lead to a Swarm that is open for writing, even plans that
/// are already approved are rejected.
#[tokio::test(flavor = "multi_thread")]
async fn merging_a_read_only_endpoint_blocks_writes() {
    let (first, dir) = serve("calm", &[]);
    let (second, _b) = serve("calm", &[]);
    let config = |index, demo: &Demo, read_only| SessionConfig {
        credentials: Default::default(),
        tag_source: Default::default(),
        configured: Default::default(),
        uncompared: Vec::new(),
        managers: vec![Connector::new(Endpoint::Unix(demo.socket().to_owned()))],
        shell: None,
        allow_multiple_swarms: false,
        grant: write_grant(ClusterNo(index), read_only, false),
        history: History {
            timeline: None,
            audit: dir.path().join("audit.jsonl"),
            versions: SpecHistory::default(),
            retention: skep::state::Retention::default(),
        },
        user: "tester".into(),
        budget: Budget::default(),
        nodes: NodeSettings::default(),
    };
    let mut sessions =
        Sessions::start(vec![config(0, &first, false)], vec![config(1, &second, true)]);
    let is_live = |event| {
        matches!(
            event,
            SessionEvent::Cluster(_, Event::Connection(_, ConnectionStatus::Live { .. }))
        )
    };
    wait_for_event(&mut sessions, |event| is_live(event).then_some(())).await;
    sessions.open(ClusterNo(1));
    let merged = wait_for_event(&mut sessions, |event| match event {
        SessionEvent::Merged { from: gone, into, read_only } => Some((gone.0, into.0, read_only)),
        _ => None,
    });
    assert_eq!(merged.await, (1, 0, true));
    // Once the session lists both managers, it has processed the merge.
    let managers = |event| match event {
        SessionEvent::Cluster(_, Event::Managers(lines)) => (lines.len() == 2).then_some(()),
        _ => None,
    };
    wait_for_event(&mut sessions, managers).await;
    let document = serde_json::json!({ "ID": "s1", "Version": { "Index": 7 }, "Spec": {
        "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 2 } } } });
    let document = Document::from_service(&document).unwrap();
    let change = Change::Scale(ScaleTo::Exactly(3));
    let plan = Plan::new(ClusterNo(0), &[document], &change, &Store::default());
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    let approved = plan.approve(&grant, &Confirmation::Yes).unwrap();
    sessions.send(ClusterNo(0), Command::Apply(approved));
    let outcome = wait_for_event(&mut sessions, |event| match event {
        SessionEvent::Cluster(_, Event::Outcome(_, outcome)) => Some(outcome),
        _ => None,
    });
    let outcome = outcome.await;
    assert!(
        matches!(&*outcome, Outcome::Rejected(reason) if reason.contains("this cluster is read-only")),
        "{outcome:?}"
    );
    let requests = [first.requests(), second.requests()].concat();
    assert!(requests.iter().all(|request| request.starts_with("GET ")), "{requests:?}");
}

/// Docker contexts are probed when the context list is opened. Selecting a context whose Swarm is
/// already open switches to the existing cluster.
#[tokio::test(flavor = "multi_thread")]
async fn context_opens_alongside_existing_clusters() {
    let (own, _a) = serve("calm", &[]);
    let (same, _b) = serve("calm", &[]);
    let (other, dir) = serve_seed(8, "calm", &[]);
    let docker = dir.path().join("docker");
    let hosts =
        [("again", host(&same)), ("other", host(&other)), ("lost", "unix:///nowhere".into())];
    for (name, host) in hosts {
        let meta = docker.join("contexts/meta").join(name);
        std::fs::create_dir_all(&meta).unwrap();
        let endpoints = serde_json::json!({ "docker": { "Host": host } });
        let text = serde_json::json!({ "Name": name, "Endpoints": endpoints }).to_string();
        std::fs::write(meta.join("meta.json"), text).unwrap();
    }
    let env = [("DOCKER_CONFIG".to_owned(), docker.display().to_string())];
    tokio::task::block_in_place(|| {
        let mut tui = Tui::start_with_env(120, 30, &["-H", &host(&own)], &env);
        tui.wait_for_text(LONG_TIMEOUT, "● live");
        tui.keys(":ctx\r");
        tui.wait_until(LONG_TIMEOUT, "all contexts are probed", |s| {
            s.matches("manager mgr-").count() == 2 && !s.contains("checking…")
        });
        assert!(
            tui.screen().lines().any(|l| l.contains("lost") && l.contains("no such socket")),
            "{}",
            tui.screen()
        );
        // The default context comes first, then the others by name: again, lost, other.
        tui.keys("G\r");
        tui.wait_until(LONG_TIMEOUT, "the second cluster is shown", |s| {
            s.contains(" other ") && s.contains("● live")
        });
        tui.keys(":ctx\rj\r");
        tui.wait_until(LONG_TIMEOUT, "the first cluster is shown", |s| {
            !s.lines().next().unwrap().contains("other")
        });
        tui.keys("8");
        tui.wait_for_text(LONG_TIMEOUT, "Clusters 2");
        tui.quit();
    });
}

/// Opens two managers as one cluster, and lets `slow` respond only after skep has connected.
async fn open_with_slow_manager(slow: &MockProxy, fast: &Demo) -> HeadlessUi {
    let _held = slow.hold("/");
    let endpoints = vec![slow.endpoint(), Endpoint::Unix(fast.socket().to_owned())];
    let mut live = HeadlessUi::open_endpoints(vec![(endpoints, false)]);
    live.wait_for("● live").await;
    live
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_demo_closes_its_open_connections() {
    let (demo, _dir) = serve("calm", &[]);
    let mut stream = UnixStream::connect(demo.socket()).await.unwrap();
    stream.write_all(b"GET /events HTTP/1.1\r\nHost: d\r\n\r\n").await.unwrap();
    stream.read_u8().await.unwrap();
    drop(demo);
    let closed = tokio::time::timeout(LONG_TIMEOUT, stream.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "the event stream should end");
}

#[tokio::test(flavor = "multi_thread")]
async fn fastest_manager_is_used_and_another_takes_over_when_it_dies() {
    let (other, _a) = serve("calm", &[]);
    let (fast, _b) = serve("calm", &[]);
    let slow = MockProxy::new(other.socket());
    let mut live = open_with_slow_manager(&slow, &fast).await;
    live.keys("2/shop_api\r8").await;
    live.wait_for("ready").await;
    let in_use = |text: &str| text.lines().find(|l| l.contains("in use")).unwrap().to_owned();
    let path = fast.socket().display().to_string();
    assert!(in_use(&live.text()).contains(&path[..15]), "{}", live.text());
    drop(fast);
    live.wait_for("Now connected via").await;
    live.wait_for("● live").await;
    live.keys("\u{1b}").await;
    live.keys("2").await;
    live.wait_for("/shop_api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_manager_is_skipped() {
    // Accepts list requests but never responds, as a manager without quorum does for 20 seconds.
    let (stuck, _a) = serve("calm", &["silent"]);
    let (healthy, _b) = serve("calm", &["delay=50"]);
    let mut live = HeadlessUi::open(&[(&[&stuck, &healthy], false)]);
    live.wait_for("● live").await;
    assert!(live.retry_delays.is_empty(), "the first attempt should succeed");
}

#[tokio::test(flavor = "multi_thread")]
async fn manager_of_another_swarm_is_reported_and_not_used() {
    let (ours, _a) = serve("calm", &[]);
    let (foreign, _b) = serve_seed(8, "calm", &[]);
    let foreign = MockProxy::new(foreign.socket());
    let mut live = open_with_slow_manager(&foreign, &ours).await;
    live.keys("8").await;
    live.wait_for("another Swarm").await;
    drop(ours);
    live.wait_for("✗ lost").await;
    live.run_for(Duration::from_secs(3)).await;
    assert!(!live.text().contains("● live"), "writes must not go to another Swarm");
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_passed_together_are_split_when_their_swarms_differ() {
    let (first, _a) = serve("calm", &[]);
    let (second, _b) = serve("calm", &[]);
    let (other, dir) = serve_seed(8, "calm", &[]);
    let gone = dir.path().join("gone.sock");
    let unix = |demo: &skep::demo::Demo| Endpoint::Unix(demo.socket().to_owned());
    let all = vec![Endpoint::Unix(gone), unix(&first), unix(&other), unix(&second)];
    let mut live = HeadlessUi::open_mixed(all);
    live.wait_for("● live").await;
    live.keys("8").await;
    // Three of the four endpoints are grouped as one Swarm. The fourth is a separate cluster.
    live.wait_for("Clusters 2").await;
    live.wait_for("no such socket").await;
    assert!(!live.text().contains("another Swarm"), "{}", live.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_skip_a_dead_endpoint() {
    let (alive, dir) = serve("calm", &[]);
    let (stuck, _b) = serve("calm", &["silent"]);
    let gone = format!("unix://{}", dir.path().join("gone.sock").display());
    for (dead, expected) in [(gone, "no such socket"), (host(&stuck), "")] {
        for command in
            [&["check"][..], &["snapshot"], &["report", "--since=10s"], &["logs", "shop_web"]]
        {
            let alive = host(&alive);
            let args = [&["-H", &dead, "-H", &alive], command].concat();
            let (code, out, err) = skep(&args).await;
            assert!(code == 0 || command == ["check"] && code < 3, "{args:?}: {code} {out}{err}");
            if command != ["logs", "shop_web"] {
                assert!(err.contains(expected), "{args:?}: {err}");
            }
        }
    }
}

/// With several Swarms, there is no way to know which one a dead endpoint belongs to.
#[tokio::test(flavor = "multi_thread")]
async fn dead_endpoint_among_several_swarms_makes_the_check_unknown() {
    let (first, dir) = serve("calm", &[]);
    let (other, _b) = serve_seed(8, "calm", &[]);
    let missing = format!("unix://{}", dir.path().join("gone.sock").display());
    let first = host(&first);
    let other = host(&other);
    let (code, out, _) = skep(&["-H", &first, "-H", &other, "check"]).await;
    assert!(code < 3, "{code} {out}");
    let (code, out, _) = skep(&["-H", &first, "-H", &missing, "-H", &other, "check"]).await;
    assert!(code == 3 && out.contains("no such socket"), "{code} {out}");
}

/// Only the engine on a task's node knows why its container exited. Here a service fails on each of
/// two managers, and both causes must be reported regardless of which manager is in use.
#[tokio::test(flavor = "multi_thread")]
async fn exit_causes_do_not_depend_on_which_manager_responds_first() {
    let (demo, _dir) = serve("calm", &[]);
    let managers = [MockProxy::new(demo.socket()), MockProxy::new(demo.socket())];
    let read =
        async |path| serde_json::from_str::<Value>(&managers[0].get_body(path).await).unwrap();
    let info = read("/info").await;
    let nodes = read("/nodes").await;
    let own = info["Swarm"]["NodeID"].clone();
    let is_other = |node: &&Value| node["Spec"]["Role"] == "manager" && node["ID"] != own;
    let other = nodes.as_array().unwrap().iter().find(is_other).unwrap()["ID"].clone();
    let services = read("/services").await;
    let mut tasks = read("/tasks").await;
    let containers = ["a".repeat(64), "b".repeat(64)];
    for (name, node, container) in
        [("shop_db", &own, &containers[0]), ("shop_api", &other, &containers[1])]
    {
        let service = services.as_array().unwrap().iter().find(|s| s["Spec"]["Name"] == name);
        let id = &service.unwrap()["ID"];
        for task in tasks.as_array_mut().unwrap().iter_mut().filter(|t| t["ServiceID"] == *id) {
            task["NodeID"] = node.clone();
            task["Status"]["State"] = "failed".into();
            task["Status"]["Err"] = "task: non-zero exit (137)".into();
            task["Status"]["ContainerStatus"] =
                json!({ "ContainerID": container, "ExitCode": 137 });
        }
    }
    let response = |status: &str, body: &Value| {
        let body = body.to_string();
        let head = format!("HTTP/1.1 {status}");
        ProxyAction::Respond(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
    };
    let oom_killed = response("200 OK", &json!({ "State": { "OOMKilled": true } }));
    let not_found = response("404 Not Found", &json!({ "message": "No such container" }));
    let tasks = response("200 OK", &tasks);
    for ((manager, node), container) in managers.iter().zip([own, other]).zip(containers) {
        let mut info = info.clone();
        info["Swarm"]["NodeID"] = node;
        let info = response("200 OK", &info);
        let engine = ProxyAction::Forward(demo.socket().to_owned());
        let tasks = tasks.clone();
        let oom_killed = oom_killed.clone();
        let not_found = not_found.clone();
        manager.handler(move |line| match line {
            _ if line.contains("/info") => info.clone(),
            _ if line.contains("/tasks") => tasks.clone(),
            _ if line.contains(&container) => oom_killed.clone(),
            _ if line.contains("/containers/") => not_found.clone(),
            _ => engine.clone(),
        });
    }
    let [first, second] = managers.each_ref().map(|manager| manager.endpoint().to_string());
    let (_, out, err) = skep(&["-H", &first, "-H", &second, "check"]).await;
    assert_eq!(out.matches("out of memory at its limit").count(), 2 + 1, "{out}{err}");
}

/// A proxy in front of one manager hides its Swarm ID. skep trusts the user that both managers
/// belong to the same Swarm, regardless of which one is in use.
#[tokio::test(flavor = "multi_thread")]
async fn manager_without_a_swarm_id_is_usable_for_failover() {
    let cases: [[&[&str]; 2]; 2] = [[&["deny=info"], &[]], [&[], &["deny=info"]]];
    for faults in cases {
        let (first, _a) = serve("calm", faults[0]);
        let (second, _b) = serve("calm", faults[1]);
        let second = MockProxy::new(second.socket());
        let mut live = open_with_slow_manager(&second, &first).await;
        live.keys("8").await;
        live.wait_for("ready").await;
        let text = live.text();
        assert!(
            !text.contains("another Swarm") && text.contains("Clusters 1"),
            "{faults:?}: {text}"
        );
        drop(first);
        live.wait_for("Now connected via").await;
        live.wait_for("● live").await;
        assert!(!live.text().contains("another Swarm"), "{faults:?}: {}", live.text());
    }
}

/// Logs are streamed through the current manager, even if they were opened while disconnected.
#[tokio::test(flavor = "multi_thread")]
async fn logs_resume_after_failover_and_start_after_reconnect() {
    let (fast, _a) = serve("calm", &[]);
    let (slow, dir) = serve("calm", &[]);
    let proxy = MockProxy::new(slow.socket());
    let mut live = open_with_slow_manager(&proxy, &fast).await;
    live.keys("2/shop_web\r").await;
    live.keys("l").await;
    live.wait_for("GET / 200").await;
    let has_log_request = |demo: &Demo| demo.requests().iter().any(|r| r.contains("/logs"));
    assert!(has_log_request(&fast));
    drop(fast);
    live.wait_until("the logs resume", |_| has_log_request(&slow)).await;
    live.wait_for("● live").await;
    live.keys("\u{1b}").await;
    drop(slow);
    live.wait_for("✗ lost").await;
    live.keys("2l").await;
    let options = skep::demo::Options {
        scenario: "calm".into(),
        size: None,
        seed: 7,
        faults: skep::demo::Faults::default(),
    };
    let restarted = Demo::start(&dir.path().join("docker.sock"), options).unwrap();
    live.wait_until("the logs start", |_| has_log_request(&restarted)).await;
}

/// With the normal backoff, a hundred attempts would take a quarter of an hour.
#[tokio::test(flavor = "multi_thread")]
async fn manual_retry_skips_the_backoff() {
    let dir = tempfile::tempdir().unwrap();
    let mut sessions = start_without_manager(&dir);
    let attempts = async {
        for _ in 0..100 {
            let is_lost = |event| {
                matches!(
                    event,
                    SessionEvent::Cluster(_, Event::Connection(_, ConnectionStatus::Lost { .. }))
                )
            };
            wait_for_event(&mut sessions, |event| is_lost(event).then_some(())).await;
            sessions.send(ClusterNo(0), Command::Retry);
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, attempts).await.expect("a retry should not wait");
}

/// Starts a session whose only manager doesn't exist.
fn start_without_manager(dir: &tempfile::TempDir) -> Sessions {
    let config = SessionConfig {
        credentials: Default::default(),
        tag_source: Default::default(),
        configured: Default::default(),
        uncompared: Vec::new(),
        managers: vec![Connector::new(Endpoint::Unix(dir.path().join("none.sock")))],
        shell: None,
        allow_multiple_swarms: false,
        grant: None,
        history: History {
            timeline: None,
            audit: dir.path().join("audit.jsonl"),
            versions: SpecHistory::default(),
            retention: skep::state::Retention::default(),
        },
        user: "tester".into(),
        budget: Budget::default(),
        nodes: NodeSettings::default(),
    };
    Sessions::start(vec![config], Vec::new())
}

#[tokio::test]
async fn call_without_a_connection_returns_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let mut sessions = start_without_manager(&dir);
    let (call, mut reply) = Call::new(Session::documents, Vec::new());
    sessions.send(ClusterNo(0), Command::Call(call));

    let delivery = wait_for_event(&mut sessions, |event| match event {
        SessionEvent::Cluster(_, Event::Reply(delivery)) => Some(delivery),
        _ => None,
    });
    let delivery = delivery.await;
    assert!(reply.take().is_none(), "a result must not overtake the events before it");
    delivery.deliver();
    assert!(reply.take().unwrap().is_err());
}

#[tokio::test]
async fn dropping_a_reply_cancels_its_call() {
    let dir = tempfile::tempdir().unwrap();
    let sessions = start_without_manager(&dir);
    let (sender, mut signals) = tokio::sync::mpsc::unbounded_channel();
    let hang = |_, sender: tokio::sync::mpsc::UnboundedSender<()>| async move {
        sender.send(()).unwrap();
        sender.closed().await;
    };
    let (call, reply) = Call::new(hang, sender);
    sessions.send(ClusterNo(0), Command::Call(call));
    assert_eq!(signals.recv().await, Some(()));

    drop(reply);
    assert_eq!(tokio::time::timeout(LONG_TIMEOUT, signals.recv()).await, Ok(None));
}
