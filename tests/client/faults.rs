//! Fault injection. Every fault must produce a clear message, without a hang or a panic.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use skep::{
    connect::{Connector, Endpoint},
    engine::Engine,
};

use super::{
    between::{Between, Fate},
    host,
    live::Live,
    serve, serve_seed, skep,
};

async fn check(faults: &[&str], says: &str, limit: Duration) {
    check_exits(3, faults, says, limit).await;
}

async fn check_exits(expected: i32, faults: &[&str], says: &str, limit: Duration) {
    let (demo, _dir) = serve("calm", faults);
    let begun = Instant::now();
    let (code, out, err) = skep(&["-H", &host(&demo), "check"]).await;
    assert_eq!(code, expected, "{faults:?}: {out}{err}");
    assert!(out.contains(says) && out.trim().lines().count() == 1, "{faults:?}: {out}");
    // Allow twice the limit in case the machine is busy.
    assert!(begun.elapsed() < 2 * limit, "{faults:?} took {:?}", begun.elapsed());
}

const QUICK: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn check_is_unknown_when_list_responses_are_invalid() {
    check(&["garbage"], "not a Docker Engine", QUICK).await;
    check(&["cut"], "the response was cut off", QUICK).await;
    check(&["error"], "something broke in the engine", QUICK).await;
    check(&["endless"], "is too large (more than 64 MiB", Duration::from_secs(20)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_explains_why_an_engine_is_unusable() {
    // skep waits long enough for an election. After that, the missing leader is a critical finding
    // rather than an unknown state.
    let lost = "no leader, 1 of 3 managers responds";
    let limit = Duration::from_secs(17);
    tokio::join!(
        check_exits(2, &["no-leader"], lost, limit),
        check_exits(2, &["no-leader", "silent"], lost, limit),
    );
    check(&["worker"], "Point skep at a manager: 10.0.8.1:2377", QUICK).await;
    check(&["locked"], "docker swarm unlock", QUICK).await;
    check(&["no-swarm"], "docker swarm init", QUICK).await;
    check(&["expired"], "certificates have expired", QUICK).await;
    check(&["old"], "engine too old: it supports API 1.40", QUICK).await;
    check(&["new"], "engine too new: it requires API 1.90", QUICK).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_without_a_leader_uses_the_endpoint_as_its_title() {
    let (demo, _dir) = serve("calm", &["no-leader"]);
    let host = host(&demo);
    let (code, out, err) = skep(&["-H", &host, "report"]).await;
    assert_eq!(code, 3, "{out}{err}");
    assert!(out.starts_with(&format!("# Incident report: {}", &host[..8])), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_times_out_when_the_engine_never_responds() {
    let limit = Duration::from_secs(17);
    check(&["silent"], "no response to GET /nodes within 14s", limit).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unanswered_request_is_named_and_leaves_only_its_part_unknown() {
    // The overall timeout is 15 seconds. The rest is slack for a busy machine.
    let limit = Duration::from_secs(17);
    tokio::join!(
        check_exits(0, &["silent=info"], "info unknown: unix:///", limit),
        check_exits(0, &["silent=info"], "no response to GET /info within 4s", limit),
        check(&["silent=nodes"], "no response to GET /nodes within 14s", limit),
        check(&["silent=nodes", "silent=info"], "no response to GET /nodes within 10s", limit),
        check(&["silent=services"], "no response to GET /services within 14s", limit),
        check(&["silent=tasks"], "tasks unknown: unix:///", limit),
        check(&["silent=tasks"], "no response to GET /tasks within 14s", limit),
        check(&["trickle"], "no response to GET /tasks (the rest of it) within 14s", limit),
    );
}

/// Stale tasks must not be presented as current.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_become_unknown_when_their_requests_stop_being_answered() {
    let (demo, _dir) = serve("calm", &["silent=tasks@3000"]);
    let mut live = Live::start(&demo, true);
    live.until("● live").await;
    live.until("tasks silent").await;
    let text = live.text();
    assert!(!text.contains("● live") && !text.contains("missing"), "{text}");
    live.keys("4").await;
    live.until("unavailable: unix:///").await;
}

/// `/info` and events keep working while one list fails. The UI shows the age of the data and the
/// error.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_is_not_shown_as_live_while_a_list_keeps_failing() {
    tokio::join!(
        failing("/nodes", "◍ nodes silent", "nodes outdated: GET /nodes: the engine returned 500"),
        failing("/tasks", "◍ tasks silent", "tasks unknown: GET /tasks: the engine returned 500"),
        failing("/services", "✗ lost, data", "GET /services: the engine returned 500"),
    );
}

async fn failing(list: &'static str, header: &str, reason: &str) {
    let (demo, _dir) = serve("calm", &[]);
    let between = Between::new(demo.socket());
    let mut live = Live::open_at(vec![(vec![between.endpoint()], true)]);
    live.until("● live").await;
    live.until("6/6").await;
    between.fail(list);
    live.until(header).await;
    live.until(reason).await;
    assert!(!live.text().contains("● live"), "{}", live.text());
    between.pass_all();
    // Without a manual refresh, the next retry could take up to a minute.
    live.keys("C").await;
    live.until("● live").await;
}

/// A proxy truncates every task list. The lost connection is reported only once.
#[tokio::test(flavor = "multi_thread")]
async fn reconnects_back_off_when_every_connection_breaks() {
    tokio::join!(breaking(1, 6, 4), breaking(2, 7, 1));
}

/// Asserts that `tries` connection attempts take more than `seconds` seconds.
async fn breaking(managers: usize, tries: usize, seconds: u64) {
    let (demo, _dir) = serve("calm", &[]);
    let (opened, begun) = (Arc::new(AtomicUsize::new(0)), Instant::now());
    let cut = |_| {
        let (between, opened) = (Between::new(demo.socket()), Arc::clone(&opened));
        let to = demo.socket().to_owned();
        between.choose(move |line| {
            opened.fetch_add(usize::from(line.contains("/events")), Ordering::Relaxed);
            match line.contains("/tasks") {
                true => Fate::Answered("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n[{".into()),
                false => Fate::To(to.clone()),
            }
        });
        between
    };
    let all: Vec<Between> = (0..managers).map(cut).collect();
    let endpoints = all.iter().map(Between::endpoint).collect();
    let mut live = Live::open_at(vec![(endpoints, true)]);
    live.keys("5").await;
    while opened.load(Ordering::Relaxed) < tries {
        live.listen(Duration::from_millis(50)).await;
    }
    assert!(begun.elapsed() > Duration::from_secs(seconds), "{:?}", begun.elapsed());
    let text = live.text();
    let told = text.lines().filter(|line| line.contains("skep  connection lost"));
    assert!(told.count() <= managers && !text.contains("reconnected"), "{text}");
}

/// A load balancer sends requests to two Swarms in turn.
#[tokio::test(flavor = "multi_thread")]
async fn two_swarms_at_one_address_are_detected_and_not_evaluated() {
    let (one, _one) = serve_seed(1, "calm", &[]);
    let (other, _other) = serve_seed(2, "calm", &[]);
    let between = Between::new(one.socket());
    let (one, other) = (one.socket().to_owned(), other.socket().to_owned());
    let mut turn = 0;
    between.choose(move |_| {
        turn += 1;
        Fate::To(if turn % 2 == 0 { one.clone() } else { other.clone() })
    });
    let said = "this address leads to two different Swarms";
    let (code, out, err) = skep(&["-H", &between.endpoint().to_string(), "check"]).await;
    assert!(code == 3 && out.contains(said), "{out}{err}");
    let mut live = Live::open_at(vec![(vec![between.endpoint()], true)]);
    live.until(said).await;
    for _ in 0..60 {
        live.listen(Duration::from_millis(50)).await;
        let text = live.text();
        assert!(text.contains(said) && !text.contains("● live"), "{text}");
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
    let (demo, _dir) = serve("calm", &["silent=info@0-13000"]);
    let mut live = Live::start(&demo, true);
    live.until("no response to GET /info within 4s").await;
    live.until("● live mgr-1").await;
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
    for (args, code, says) in [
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
        let (got, out, err) = skep(args).await;
        assert_eq!(got, code, "{args:?}: {out}{err}");
        assert!(err.contains(says), "{args:?}: {err}");
    }
    for (args, says) in
        [(&["completions", "bash"][..], "_skep"), (&["man"], ".TH skep"), (&["--version"], "skep ")]
    {
        let (code, out, _) = skep(args).await;
        assert!(code == 0 && out.contains(says), "{args:?}");
    }
}

#[test]
fn sigterm_exits_even_when_terminal_output_is_blocked() {
    use portable_pty::{CommandBuilder, PtySize, native_pty_system};
    let pair = native_pty_system()
        .openpty(PtySize { cols: 200, rows: 60, pixel_width: 0, pixel_height: 0 })
        .unwrap();
    let mut command = CommandBuilder::new(env!("CARGO_BIN_EXE_skep"));
    command.args(["--demo"]);
    command.env("TERM", "xterm-256color");
    command.env("XDG_STATE_HOME", std::env::temp_dir().join("skep-client-tests"));
    // Nothing reads the output, so the first frames fill the terminal's buffer.
    let mut child = pair.slave.spawn_command(command).unwrap();
    std::thread::sleep(Duration::from_secs(4));
    assert!(child.try_wait().unwrap().is_none(), "skep should still be running");
    let pid = i32::try_from(child.process_id().unwrap()).unwrap();
    let pid = rustix::process::Pid::from_raw(pid).unwrap();
    let begun = Instant::now();
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    while child.try_wait().unwrap().is_none() {
        assert!(begun.elapsed() < Duration::from_secs(8), "skep did not exit");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// This happens when a proxy closes an idle connection.
#[tokio::test(flavor = "multi_thread")]
async fn read_is_retried_once_when_its_connection_is_closed() {
    let (demo, _dir) = serve("calm", &[]);
    for (closed, is_read) in [(1, true), (2, false)] {
        let (between, to) = (Between::new(demo.socket()), demo.socket().to_owned());
        let mut fates = std::iter::repeat_n(Fate::Answered(String::new()), closed);
        between.choose(move |_| fates.next().unwrap_or(Fate::To(to.clone())));
        assert_eq!(Engine::new(Connector::new(between.endpoint())).nodes().await.is_ok(), is_read);
    }
}
