//! Failover between managers when some of them can't serve every list.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use skep::demo::Demo;

use super::{
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep,
    tui::LONG_TIMEOUT,
};

fn forbidden() -> ProxyAction {
    ProxyAction::Respond("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n".into())
}

fn truncated() -> ProxyAction {
    ProxyAction::Respond("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n[".into())
}

/// Three managers of the same Swarm.
struct Managers {
    demo: Demo,
    proxies: [MockProxy; 3],
    /// The managers that received a request for Swarm events, in order. skep only sends it to the
    /// manager that it uses or is about to use.
    watched: Arc<Mutex<Vec<usize>>>,
    _dir: tempfile::TempDir,
}

impl Managers {
    fn new() -> Self {
        let (demo, _dir) = serve("calm", &[]);
        let proxies = std::array::from_fn(|_| MockProxy::new(demo.socket()));
        let managers = Self { demo, proxies, watched: Arc::default(), _dir };
        (0..3).for_each(|manager| managers.heal(manager));
        managers
    }

    /// Overrides how one manager handles `path`. All other requests are forwarded.
    fn override_path(&self, manager: usize, path: &'static str, action: ProxyAction) {
        let engine = self.demo.socket().to_owned();
        let watched = Arc::clone(&self.watched);
        self.proxies[manager].handler(move |line| {
            watched.lock().unwrap().extend(line.contains("/events?since=").then_some(manager));
            if line.contains(path) { action.clone() } else { ProxyAction::Forward(engine.clone()) }
        });
    }

    fn override_path_on_all(&self, path: &'static str, action: &ProxyAction) {
        (0..3).for_each(|manager| self.override_path(manager, path, action.clone()));
    }

    fn heal(&self, manager: usize) {
        self.override_path(manager, "", ProxyAction::Forward(self.demo.socket().to_owned()));
    }

    fn open(&self) -> HeadlessUi {
        HeadlessUi::open_endpoints(vec![(
            self.proxies.iter().map(MockProxy::endpoint).collect(),
            true,
        )])
    }

    /// Opens the UI and waits until everything is loaded.
    async fn open_and_load(&self) -> HeadlessUi {
        let mut live = self.open();
        wait_for_screen(&mut live, "everything is loaded", is_fully_loaded).await;
        live
    }

    fn connection_count(&self) -> usize {
        self.watched.lock().unwrap().len()
    }
}

/// Waits until the screen satisfies `condition`. Keys are pressed once at the start, so that the
/// visible tasks are polled often. Pressing more keys later would dismiss the message on screen.
async fn wait_for_screen(
    live: &mut HeadlessUi,
    description: &str,
    condition: impl Fn(&str) -> bool,
) {
    let started_at = Instant::now();
    live.keys("jk").await;
    while !condition(&live.text()) {
        assert!(
            started_at.elapsed() < LONG_TIMEOUT,
            "timed out waiting for: {description}\n{}",
            live.text()
        );
        live.run_for(Duration::from_millis(200)).await;
    }
}

fn is_fully_loaded(screen: &str) -> bool {
    let header = screen.lines().next().unwrap_or_default();
    header.contains("● live")
        && header.contains("tasks ")
        && !header.replace("sites ?", "").contains(['?', '…'])
}

/// Only one of the three managers keeps serving the list, and it is not the one in use.
#[tokio::test(flavor = "multi_thread")]
async fn session_fails_over_to_the_manager_that_still_serves_a_list() {
    let assert_fails_over = async |path, action: ProxyAction| {
        let managers = Managers::new();
        let mut live = managers.open_and_load().await;
        let watched = managers.watched.lock().unwrap().clone();
        // On a slow machine, skep may already have tried all three managers at startup.
        let Some(healthy) = (0..3).find(|manager| !watched.contains(manager)) else { return };
        (0..3)
            .filter(|m| *m != healthy)
            .for_each(|m| managers.override_path(m, path, action.clone()));
        let expected = format!("connected via {}", managers.proxies[healthy].endpoint());
        wait_for_screen(&mut live, path, |screen| screen.contains(&expected)).await;
    };
    tokio::join!(
        assert_fails_over("/nodes", forbidden()),
        assert_fails_over("/tasks", forbidden()),
        assert_fails_over("/tasks", ProxyAction::Hang)
    );
}

/// Failing over would fix nothing, reload every list, and keep showing stale tasks as live.
#[tokio::test(flavor = "multi_thread")]
async fn session_stays_and_reports_the_error_when_no_manager_lists_tasks() {
    let assert_stays = async |action, expected| {
        let managers = Managers::new();
        let mut live = managers.open_and_load().await;
        let links = managers.connection_count();
        managers.override_path_on_all("/tasks", &action);
        wait_for_screen(&mut live, expected, |screen| screen.contains(expected)).await;
        live.run_for(Duration::from_secs(3)).await;
        // On a busy machine, a slow response can cause an extra reconnect or two.
        assert!(
            managers.connection_count() <= links + 2,
            "{expected}: {} after {links}",
            managers.connection_count()
        );
    };
    tokio::join!(
        assert_stays(forbidden(), "GET /tasks is denied"),
        assert_stays(ProxyAction::Hang, "tasks silent")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_managers_are_tried_in_turn_until_one_recovers() {
    let assert_recovers = async |recovering| {
        let managers = Managers::new();
        managers.override_path_on_all("/tasks", &truncated());
        let mut live = managers.open();
        wait_for_screen(&mut live, "every manager has failed", |_| managers.connection_count() > 6)
            .await;
        managers.heal(recovering);
        wait_for_screen(&mut live, "everything is loaded", is_fully_loaded).await;
    };
    tokio::join!(assert_recovers(0), assert_recovers(2));
}

/// Each connection reloads the services, so stale tasks would appear to be just as fresh.
#[tokio::test(flavor = "multi_thread")]
async fn stale_tasks_are_dropped_when_repeated_connections_fail_to_load_them() {
    let managers = Managers::new();
    let mut live = managers.open_and_load().await;
    live.keys("4").await;
    live.wait_for("shop_web.1").await;
    managers.override_path_on_all("/tasks", &truncated());
    wait_for_screen(&mut live, "the tasks are dropped", |screen| !screen.contains("shop_web.1"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_fail_over_to_the_manager_that_serves_every_list() {
    let managers = Managers::new();
    let hosts = managers.proxies.each_ref().map(|manager| manager.endpoint().to_string());
    let hosts = hosts.iter().flat_map(|host| ["-H", host]).collect::<Vec<_>>();
    // Any manager may respond first, so make each one the healthy manager in turn.
    let broken = [("/tasks", forbidden()), ("/nodes", forbidden()), ("/tasks", truncated())];
    for (healthy, (path, action)) in broken.iter().cycle().take(6).enumerate() {
        managers.override_path_on_all(path, action);
        managers.heal(healthy / 2);
        for command in [&["check"][..], &["stack", "ls"]] {
            let (code, out, err) = skep(&[&hosts, command].concat()).await;
            assert_eq!(code, 0, "{path} {command:?}: {out}{err}");
        }
    }
    managers.override_path_on_all("/tasks", &forbidden());
    let (code, out, _) = skep(&[&hosts[..], &["check"]].concat()).await;
    assert!(code == 3 && out.contains("tasks unknown") && out.contains("services"), "{out}");
    let (code, _, err) = skep(&[&hosts[..], &["exec", "shop_db", "--", "true"]].concat()).await;
    assert!(code == 125 && err.contains("GET /tasks is denied"), "{code}: {err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn followed_log_moves_to_another_manager_without_repeating_a_line() {
    use tokio::io::{AsyncBufReadExt, BufReader};
    let managers = Managers::new();
    managers.override_path(1, "", forbidden());
    let mut command = tokio::process::Command::from(crate::support::skep_command());
    for proxy in &managers.proxies[..2] {
        command.args(["-H", &proxy.endpoint().to_string()]);
    }
    command.args(["logs", "shop_web", "--follow", "--tail", "1", "--json"]);
    command.stderr(std::process::Stdio::piped());
    let mut child =
        command.stdout(std::process::Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut seen = std::collections::HashSet::from([lines.next_line().await.unwrap().unwrap()]);

    let (sender, mut resumed) = tokio::sync::mpsc::unbounded_channel();
    let engine = managers.demo.socket().to_owned();
    managers.proxies[1].handler(move |line| {
        if line.contains("/logs?") {
            let _ = sender.send(());
        }
        ProxyAction::Forward(engine.clone())
    });
    managers.override_path(0, "", ProxyAction::Hang);
    tokio::time::timeout(LONG_TIMEOUT, resumed.recv())
        .await
        .expect("a stream on the other manager");
    // The probe of a manager has a deadline of five seconds, which the streams must outlast.
    let well_after_switch = crate::live::now().add_nanos(8_000_000_000).to_string();
    loop {
        let line = lines.next_line().await.unwrap().unwrap();
        let entry: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert!(seen.insert(line), "{entry}");
        if entry["at"].as_str().unwrap() > well_after_switch.as_str() {
            break;
        }
    }

    child.start_kill().unwrap();
    let notices = String::from_utf8(child.wait_with_output().await.unwrap().stderr).unwrap();
    let (_, since_switch) = notices.split_once("Continuing with").unwrap();
    assert_eq!(since_switch.lines().count(), 1, "{notices}");
}
