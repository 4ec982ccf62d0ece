//! Fault injection. Every fault must produce a clear message, without a hang or a panic.

use std::time::{Duration, Instant};

use skep::engine::{
    Engine,
    connect::{Connector, Endpoint},
};

use super::{
    host,
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    serve, serve_seed, skep,
    tui::LONG_TIMEOUT,
};
use crate::support::binary;

async fn assert_check_unknown(faults: &[&str], expected_text: &str) {
    assert_check_exits(3, faults, expected_text).await;
}

async fn assert_check_exits(expected_code: i32, faults: &[&str], expected_text: &str) {
    let (demo, _dir) = serve("calm", faults);
    let checked = tokio::time::timeout(LONG_TIMEOUT, skep(&["-H", &host(&demo), "check"])).await;
    let (code, out, err) = checked.expect("skep check should exit");
    assert_eq!(code, expected_code, "{faults:?}: {out}{err}");
    assert!(out.contains(expected_text) && out.trim().lines().count() == 1, "{faults:?}: {out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_is_unknown_when_list_responses_are_invalid() {
    assert_check_unknown(&["garbage"], "not a Docker Engine").await;
    assert_check_unknown(&["cut"], "the response was cut off").await;
    assert_check_unknown(&["error"], "something broke in the engine").await;
    // The size limit or the deadline ends this one, depending on the speed of the machine.
    assert_check_unknown(&["endless"], "SWARM UNKNOWN").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_explains_why_an_engine_is_unusable() {
    // skep waits long enough for an election. After that, the missing leader is a critical finding
    // rather than an unknown state.
    let lost = "no leader, 1 of 3 managers responds";
    tokio::join!(
        assert_check_exits(2, &["no-leader"], lost),
        assert_check_exits(2, &["no-leader", "silent"], lost),
    );
    assert_check_unknown(&["worker"], "Connect to a manager: 10.0.8.1:2377").await;
    assert_check_unknown(&["locked"], "docker swarm unlock").await;
    assert_check_unknown(&["no-swarm"], "docker swarm init").await;
    assert_check_unknown(&["expired"], "certificates have expired").await;
    assert_check_unknown(&["expired"], "leaving deletes all services").await;
    assert_check_unknown(&["old"], "engine too old: it supports API 1.40").await;
    assert_check_unknown(&["new"], "engine too new: it requires API 1.90").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_without_a_leader_uses_the_endpoint_as_its_title() {
    let (demo, _dir) = serve("calm", &["no-leader"]);
    let host = host(&demo);
    let (code, out, err) = skep(&["-H", &host, "report", "--since=10s"]).await;
    assert_eq!(code, 3, "{out}{err}");
    assert!(out.starts_with(&format!("# Incident report: {}", &host[..8])), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_times_out_when_the_engine_never_responds() {
    // The lists are requested together, so any of them can be the first to time out.
    assert_check_unknown(&["silent"], "no response to GET /").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unanswered_request_is_named_and_leaves_only_its_part_unknown() {
    tokio::join!(
        assert_check_exits(0, &["silent=info"], "info unknown: unix:///"),
        assert_check_exits(0, &["silent=info"], "no response to GET /info within 4s"),
        assert_check_unknown(&["silent=nodes"], "no response to GET /nodes within "),
        assert_check_unknown(
            &["silent=nodes", "silent=info"],
            "no response to GET /nodes within 14s"
        ),
        assert_check_unknown(&["silent=services"], "no response to GET /services within "),
        assert_check_unknown(&["silent=tasks"], "tasks unknown: unix:///"),
        assert_check_unknown(&["silent=tasks"], "no response to GET /tasks within "),
        assert_check_unknown(&["trickle"], "no response to GET /tasks (response body) within "),
    );
}

/// Stale tasks must not be presented as current.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_become_unknown_when_their_requests_stop_being_answered() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_until_loaded().await;
    let _held = proxy.hold("/tasks");
    live.wait_for("tasks silent").await;
    let text = live.text();
    assert!(!text.contains("● live") && !text.contains("missing"), "{text}");
    live.keys("4").await;
    live.wait_for("unavailable: unix:///").await;
}

/// `/info` and events keep working while one list fails.
/// The UI shows the age of the data and the error.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_is_not_shown_as_live_while_a_list_keeps_failing() {
    tokio::join!(
        assert_list_failure_shown(
            "/nodes",
            "◍ nodes silent",
            "nodes outdated: GET /nodes: the engine returned 500"
        ),
        assert_list_failure_shown(
            "/tasks",
            "◍ tasks silent",
            "tasks unknown: GET /tasks: the engine returned 500"
        ),
        assert_list_failure_shown(
            "/services",
            "✗ lost, data",
            "GET /services: the engine returned 500"
        ),
    );
}

async fn assert_list_failure_shown(list: &'static str, header: &str, reason: &str) {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("● live").await;
    live.wait_for("6/6").await;
    proxy.fail(list);
    live.wait_for(header).await;
    live.wait_for(reason).await;
    assert!(!live.text().contains("● live"), "{}", live.text());
    proxy.forward_all();
    // Without a manual refresh, the next retry could take up to a minute.
    live.keys("C").await;
    live.wait_for("● live").await;
}

/// A proxy truncates every task list. The lost connection is reported only once.
#[tokio::test(flavor = "multi_thread")]
async fn reconnects_back_off_when_every_connection_breaks() {
    tokio::join!(assert_backoff(1), assert_backoff(2));
}

/// Asserts that the delay between connection attempts grows beyond one second.
async fn assert_backoff(managers: usize) {
    let (demo, _dir) = serve("calm", &[]);
    let truncating_proxy = |_| {
        let proxy = MockProxy::new(demo.socket());
        proxy.respond("/tasks", "200 OK\r\nContent-Length: 9\r\n\r\n[{".into());
        proxy
    };
    let proxies: Vec<MockProxy> = (0..managers).map(truncating_proxy).collect();
    let endpoints = proxies.iter().map(MockProxy::endpoint).collect();
    let mut live = HeadlessUi::open_endpoints(vec![(endpoints, true)]);
    live.keys("5").await;
    while live.retry_delays.len() < 5 {
        live.run_for(Duration::from_millis(50)).await;
    }
    let delays = &live.retry_delays;
    assert!(delays.iter().any(|delay| *delay > Duration::from_secs(1)), "{delays:?}");
    let text = live.text();
    let loss_events = text.lines().filter(|line| line.contains("skep  connection lost"));
    assert!(loss_events.count() <= managers && !text.contains("reconnected"), "{text}");
}

/// A load balancer sends requests to two Swarms in turn.
#[tokio::test(flavor = "multi_thread")]
async fn two_swarms_at_one_address_are_detected_and_not_evaluated() {
    let (first, _one) = serve_seed(1, "calm", &[]);
    let (second, _other) = serve_seed(2, "calm", &[]);
    let proxy = MockProxy::new(first.socket());
    let first = first.socket().to_owned();
    let second = second.socket().to_owned();
    let mut turn = 0;
    proxy.handler(move |line| {
        // If all requests took turns, one Swarm could get all that matter by chance.
        turn += usize::from(line.contains("/info"));
        let is_second = line.contains("/tasks") || line.contains("/info") && turn % 2 == 1;
        ProxyAction::Forward(if is_second { second.clone() } else { first.clone() })
    });
    let expected = "this address leads to two different Swarms";
    let (code, out, err) = skep(&["-H", &proxy.endpoint().to_string(), "check"]).await;
    assert!(code == 3 && out.contains(expected), "{out}{err}");
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for(expected).await;
    for _ in 0..60 {
        live.run_for(Duration::from_millis(50)).await;
        let text = live.text();
        assert!(text.contains(expected) && !text.contains("● live"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_endless_lists_share_one_size_limit() {
    let (demo, _dir) = serve("calm", &["endless"]);
    let engine = Engine::new(Connector::new(Endpoint::Unix(demo.socket().to_owned())));
    let lists = tokio::join!(engine.networks(), engine.secrets(), engine.configs());
    assert!(lists.0.is_err() && lists.1.is_err() && lists.2.is_err());
    // The lists are cut off one after another, at 21, 32 and 64 MiB.
    assert!(engine.cost().bytes < 150 << 20, "{:?}", engine.cost());
}

/// `/info` hangs during a leader election, so a manager that is probed then has no name at first.
#[tokio::test(flavor = "multi_thread")]
async fn manager_info_is_requested_again_after_a_timeout() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let held = proxy.hold("/info");
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("no response to GET /info within 4s").await;
    drop(held);
    live.wait_for("● live mgr-1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn non_http_socket_is_reported_as_not_an_engine() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("odd.sock");
    let listener = tokio::net::UnixListener::bind(&path).unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ =
                tokio::io::AsyncWriteExt::write_all(&mut stream, b"SSH-2.0-OpenSSH_9.2\r\n").await;
            std::mem::forget(stream);
        }
    });
    let (code, out, _) = skep(&["-H", &format!("unix://{}", path.display()), "check"]).await;
    assert!(code == 3 && out.contains("not a Docker Engine"), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_arguments_and_config_files_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("c.toml");
    std::fs::write(&config, "# mine\nread_onli = true\n").unwrap();
    let config = config.to_str().unwrap();
    for (args, code, expected_text) in [
        (&["--nonsense"][..], 64, "--nonsense"),
        (&["-H", "tcp://h:99999", "check"], 64, "the port must be a number"),
        (&["-H", "ssh://u:pw@h", "check"], 64, "cannot contain a password"),
        (&["--config", config], 64, "line 2"),
        (&["--config", config], 64, "read_onli"),
        (&["--config", "/no/such/file"], 64, "/no/such/file"),
        (&["--theme", "nope"], 64, "unknown theme 'nope'"),
        (&["--view", "nope"], 64, "unknown view 'nope'"),
        (&["--demo", "--budget", "99"], 64, "0.1 to 50"),
        (&["--demo"], 1, "skep snapshot"),
        (&["demo-serve", "--socket", "/tmp/x", "--fault", "nope"], 64, "unknown fault 'nope'"),
    ] {
        let (actual_code, out, err) = skep(args).await;
        assert_eq!(actual_code, code, "{args:?}: {out}{err}");
        assert!(err.contains(expected_text), "{args:?}: {err}");
    }
    for (args, expected_text) in
        [(&["completions", "bash"][..], "_skep"), (&["man"], ".TH skep"), (&["--version"], "skep ")]
    {
        let (code, out, _) = skep(args).await;
        assert!(code == 0 && out.contains(expected_text), "{args:?}");
    }
}

#[test]
fn sigterm_exits_even_when_terminal_output_is_blocked() {
    use portable_pty::{PtySize, native_pty_system};
    let pair = native_pty_system()
        .openpty(PtySize { cols: 200, rows: 60, pixel_width: 0, pixel_height: 0 })
        .unwrap();
    let mut command = crate::support::isolated_in_terminal(binary());
    command.arg("--demo");
    // Nothing reads the output, so the first frames fill the terminal's buffer.
    let mut child = pair.slave.spawn_command(command).unwrap();
    std::thread::sleep(Duration::from_secs(4));
    assert!(child.try_wait().unwrap().is_none(), "skep should still be running");
    let pid = i32::try_from(child.process_id().unwrap()).unwrap();
    let pid = rustix::process::Pid::from_raw(pid).unwrap();
    let started_at = Instant::now();
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    while child.try_wait().unwrap().is_none() {
        assert!(started_at.elapsed() < LONG_TIMEOUT, "skep did not exit");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// This happens when a proxy closes an idle connection.
#[tokio::test(flavor = "multi_thread")]
async fn read_is_retried_once_when_its_connection_is_closed() {
    let (demo, _dir) = serve("calm", &[]);
    for (closed, succeeds) in [(1, true), (2, false)] {
        let proxy = MockProxy::new(demo.socket());
        let upstream = demo.socket().to_owned();
        let mut actions = std::iter::repeat_n(ProxyAction::Respond(String::new()), closed);
        proxy.handler(move |_| actions.next().unwrap_or(ProxyAction::Forward(upstream.clone())));
        assert_eq!(Engine::new(Connector::new(proxy.endpoint())).nodes().await.is_ok(), succeeds);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn manager_whose_swarm_has_failed_reports_the_reason_of_its_engine() {
    let (demo, _dir) = crate::serve("calm", &["worker"]);
    let proxy = crate::mock_proxy::MockProxy::new(demo.socket());
    let endpoint = proxy.endpoint().to_string();
    let (_, _, err) = crate::skep_at(&endpoint, "service ls").await;
    assert!(err.contains("is a worker"), "{err}");

    let info = r#"{"Swarm":{"LocalNodeState":"error","Error":"irreparable WAL error"}}"#;
    proxy.respond("/info", format!("200 OK\r\nContent-Length: {}\r\n\r\n{info}", info.len()));
    for line in ["service ls", "why", "check"] {
        let (_, out, err) = crate::skep_at(&endpoint, line).await;
        let text = out + &err;
        assert!(text.contains("irreparable WAL") && !text.contains("worker"), "{line}: {text}");
    }
}
