//! Crash detection through container events.
//!
//! Most of these tests freeze the lists that skep polls regularly. A crash can then only appear on
//! screen if a container event made skep request the tasks of that service.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use skep::{
    demo::{Demo, Faults, Options, Size, TaskLocation},
    engine::{Engine, EngineError, TaskExit, connect::Connector},
};

use super::{
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    tui::LONG_TIMEOUT,
};

/// The entry that the Events view shows for a crashed task.
const CRASH: &str = "running → failed";
/// Identifies the request for container events. The request for Swarm events starts with `since`.
const CONTAINER_EVENTS: &str = "/events?filters=";
/// Identifies a request for the tasks of particular services.
const SERVICE_TASKS: &str = "/tasks?filters=";

/// A quiet simulated Swarm with tasks on every node, behind a proxy.
struct Swarm {
    demo: Demo,
    proxy: MockProxy,
    _dir: tempfile::TempDir,
}

impl Swarm {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let size = Size { nodes: 3, services: 3, tasks: 30, stacks: 1, networks: 1, churn: 0.0 };
        let faults = Faults::default();
        let options = Options { scenario: String::new(), size: Some(size), seed: 1, faults };
        let demo = Demo::start(&dir.path().join("docker.sock"), options).unwrap();
        let proxy = MockProxy::new(demo.socket());
        Self { demo, proxy, _dir: dir }
    }

    /// Returns an action that always responds with the engine's current response to `path`.
    async fn frozen(&self, path: &str) -> ProxyAction {
        ProxyAction::json(&serde_json::from_str(&self.proxy.get_body(path).await).unwrap())
    }

    /// Freezes the service list and the list of all tasks. `intercept` may handle
    /// any request first.
    async fn freeze_lists(
        &self,
        mut intercept: impl FnMut(&str) -> Option<ProxyAction> + Send + 'static,
    ) {
        let services = self.frozen("/services?status=true").await;
        let tasks = self.frozen("/tasks").await;
        let engine = ProxyAction::Forward(self.demo.socket().to_owned());
        self.proxy.handler(move |line| match intercept(line) {
            Some(action) => action,
            None if line.contains("/services") => services.clone(),
            None if line.contains("/tasks ") => tasks.clone(),
            None => engine.clone(),
        });
    }

    /// Opens the Events view, which polls no service, and waits until everything is loaded and
    /// `streams` event streams have reached the engine.
    async fn open(&self, streams: usize) -> HeadlessUi {
        let mut live = HeadlessUi::open_unthrottled(self.proxy.endpoint());
        live.keys("5").await;
        let started_at = Instant::now();
        loop {
            let screen = live.text();
            let header = screen.lines().next().unwrap_or_default();
            let is_loaded =
                header.contains("● live") && !header.replace("sites ?", "").contains(['?', '…']);
            let opened = self.demo.requests().iter().filter(|r| r.ends_with("/events")).count();
            live.run_for(Duration::from_millis(200)).await;
            // One more request reads the past events.
            if is_loaded && opened > streams {
                assert!(!screen.contains(CRASH), "{screen}");
                return live;
            }
            assert!(started_at.elapsed() < LONG_TIMEOUT, "{opened} streams:\n{screen}");
        }
    }

    /// Reads the exits from a container event stream that consists of `body`.
    async fn read_exits(&self, body: &str) -> Result<Vec<TaskExit>, EngineError> {
        self.proxy.respond(CONTAINER_EVENTS, format!("200 OK\r\n\r\n{body}"));
        let mut stream = Engine::new(Connector::new(self.proxy.endpoint())).task_exits().await?;
        let mut exits = Vec::new();
        while let Some(batch) = stream.next().await? {
            exits.extend(batch);
        }
        Ok(exits)
    }
}

fn response(status: &str, body: &str) -> ProxyAction {
    ProxyAction::Respond(format!("HTTP/1.1 {status}\r\n\r\n{body}"))
}

fn container_event(action: &str, service: &str, task: &str) -> Value {
    let labels =
        json!({ "com.docker.swarm.service.id": service, "com.docker.swarm.task.id": task });
    json!({ "Type": "container", "Action": action, "Actor": { "ID": "c1", "Attributes": labels } })
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_on_the_managers_node_appears_without_polling() {
    let swarm = Swarm::start();
    swarm.freeze_lists(|_| None).await;
    let mut live = swarm.open(2).await;
    swarm.demo.kill_task(TaskLocation::Manager).unwrap();
    live.wait_for(CRASH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_are_requested_again_if_the_manager_has_not_seen_the_exit_yet() {
    let swarm = Swarm::start();
    let mut outdated = Some(swarm.frozen("/tasks").await);
    swarm.freeze_lists(move |line| outdated.take_if(|_| line.contains(SERVICE_TASKS))).await;
    let mut live = swarm.open(2).await;
    swarm.demo.kill_task(TaskLocation::Manager).unwrap();
    live.wait_for(CRASH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn container_events_are_reopened_after_an_error_or_a_closed_stream() {
    let swarm = Swarm::start();
    let mut failures =
        [response("502 Bad Gateway", ""), response("200 OK", "{\"Type\":")].into_iter();
    let intercept =
        move |line: &str| if line.contains(CONTAINER_EVENTS) { failures.next() } else { None };
    swarm.freeze_lists(intercept).await;
    let mut live = swarm.open(2).await;
    swarm.demo.kill_task(TaskLocation::Manager).unwrap();
    live.wait_for(CRASH).await;
    assert!(!live.text().contains("connection"), "{}", live.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_is_found_by_polling_when_container_events_are_denied() {
    let swarm = Swarm::start();
    let denied = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&denied);
    let engine = ProxyAction::Forward(swarm.demo.socket().to_owned());
    swarm.proxy.handler(move |line| {
        if !line.contains(CONTAINER_EVENTS) {
            return engine.clone();
        }
        count.fetch_add(1, Relaxed);
        response("403 Forbidden", "")
    });
    let mut live = swarm.open(1).await;
    // A key press lifts the idle budget, which is tiny for three services.
    live.keys("j").await;
    swarm.demo.kill_task(TaskLocation::Manager).unwrap();
    live.wait_for(CRASH).await;
    let screen = live.text();
    assert!(screen.contains("● live") && !screen.contains("denied"), "{screen}");
    assert_eq!(denied.load(Relaxed), 1, "a denied stream is not retried at once");
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_reports_only_the_exits_on_its_own_node() {
    let swarm = Swarm::start();
    let engine = Engine::new(Connector::new(swarm.proxy.endpoint()));
    let mut stream = engine.task_exits().await.unwrap();
    swarm.demo.kill_task(TaskLocation::OtherNode).unwrap();
    let local_service = swarm.demo.kill_task(TaskLocation::Manager).unwrap();
    let exit = loop {
        if let Some(exit) = stream.next().await.unwrap().unwrap().into_iter().next() {
            break exit;
        }
    };
    let service = engine.inspect_json("services", exit.service.as_str()).await.unwrap();
    assert_eq!(service["Spec"]["Name"], local_service);
    let task = engine.inspect_json("tasks", exit.task.as_str()).await.unwrap();
    assert_eq!(task["Status"]["State"], "failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_and_invalid_container_events_are_skipped() {
    let events = [
        container_event("start", "web", "t1"),
        container_event("die", "", "t2"),
        container_event("die", "web", &"t".repeat(1_000)),
        json!("not an event"),
        container_event("die", "web", "t3"),
    ];
    let body = events.map(|event| format!("{event}\n")).concat();
    let exits = Swarm::start().read_exits(&body).await.unwrap();
    assert_eq!(exits, [TaskExit { service: "web".into(), task: "t3".into() }]);
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_container_event_ends_the_stream() {
    let result = Swarm::start().read_exits(&"x".repeat(5 << 20)).await;
    assert!(matches!(result, Err(EngineError::NotDocker { .. })), "{result:?}");
}
