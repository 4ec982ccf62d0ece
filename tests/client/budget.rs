//! The load that skep puts on a manager while it watches a cluster.

use std::time::Duration;

use serde_json::Value;
use skep::{
    demo::{Demo, Faults, Options, Size},
    engine::connect::Endpoint,
};

use super::{
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    serve,
};

/// Starts an idle simulated Swarm with a single service that has `tasks` tasks.
fn serve_one_service(tasks: usize, faults: &[String]) -> (Demo, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let size = Size { nodes: 3, services: 1, tasks, stacks: 1, networks: 1, churn: 0.0 };
    let faults = Faults::parse(faults).unwrap();
    let options = Options { scenario: String::new(), size: Some(size), seed: 1, faults };
    (Demo::start(&dir.path().join("docker.sock"), options).unwrap(), dir)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_swarm_is_polled_rarely_until_a_key_is_pressed() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, true);
    live.wait_for("● live").await;
    live.run_for(Duration::from_secs(22)).await;
    let before = demo.requests().len();
    live.run_for(Duration::from_secs(10)).await;
    let requests = demo.requests()[before..].to_vec();
    // The Overview samples each task that it shows once in 15 seconds.
    let (samples, requests): (Vec<_>, Vec<_>) =
        requests.iter().partition(|r| r.ends_with("/stats"));
    assert_eq!(std::collections::BTreeSet::from_iter(&samples).len(), samples.len(), "{samples:?}");
    assert!((3..=9).contains(&requests.len()), "{requests:?}");
    // These are listed only once, because events report changes to them.
    let list_count = |kind: &str| demo.requests().iter().filter(|r| r.ends_with(kind)).count();
    for kind in ["/networks", "/secrets", "/configs"] {
        assert_eq!(list_count(kind), 1, "{kind}");
    }
    // One service uses a node-local network, which is missing from the network list.
    let lookups = demo.requests().iter().filter(|r| r.contains("/networks/")).count();
    assert_eq!(lookups, 1);
    let before = demo.requests().len();
    live.keys("j").await;
    let has_task_list = |_: &str| demo.requests()[before..].iter().any(|r| r.ends_with("/tasks"));
    live.wait_until("the tasks are requested", has_task_list).await;
}

/// While the full task list is loading, skep doesn't separately request the tasks of a service that
/// owns most of them.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_large_service_are_fetched_once() {
    let assert_task_requests = async |tasks, is_fetched_once: bool| {
        let (demo, _dir) = serve_one_service(tasks, &["silent=tasks".into()]);
        let count = || demo.requests().iter().filter(|r| r.ends_with("/tasks")).count();
        let mut live = HeadlessUi::start(&demo, true);
        live.wait_for("● live").await;
        live.keys("2").await;
        live.wait_until("the requests", |_| count() > usize::from(!is_fetched_once)).await;
        live.run_for(Duration::from_secs(2)).await;
        assert_eq!(count() == 1, is_fetched_once, "{tasks} tasks");
    };
    tokio::join!(assert_task_requests(2_000, true), assert_task_requests(20, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_to_a_dead_manager_is_retried_with_a_delay() {
    let (demo, _dir) = serve("calm", &[]);
    let alive = MockProxy::new(demo.socket());
    let dead = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = dead.local_addr().unwrap().port();
    let attempts = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let count = attempts.clone();
    tokio::spawn(async move {
        while dead.accept().await.is_ok() {
            count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    });
    let dead = Endpoint::parse(&format!("tcp://127.0.0.1:{port}"), None).unwrap();
    let mut live = HeadlessUi::open_endpoints(vec![(vec![alive.endpoint(), dead], true)]);
    live.wait_until_loaded().await;
    let _held = alive.hold("/tasks");
    live.wait_for("tasks silent").await;
    live.run_for(Duration::from_secs(4)).await;
    let attempts = attempts.load(std::sync::atomic::Ordering::Relaxed);
    assert!((2..40).contains(&attempts), "{attempts}");
}

/// If skep connects while a task is starting, it has missed the event that created the task. The
/// engine's running count may or may not include the task yet.
#[tokio::test(flavor = "multi_thread")]
async fn task_that_is_starting_when_skep_connects_is_tracked() {
    let assert_tracked = async |running_count: u64| {
        let (demo, _dir) = serve_one_service(3, &[]);
        let proxy = MockProxy::new(demo.socket());
        let list = async |path| serde_json::from_str::<Value>(&proxy.get_body(path).await);
        let mut tasks = list("/tasks").await.unwrap();
        tasks[0]["Status"]["State"] = "starting".into();
        tasks[0]["Status"]["Timestamp"] = jiff::Timestamp::now().to_string().into();
        tasks[0]["Version"]["Index"] = 1.into();
        let mut services = list("/services?status=true").await.unwrap();
        services[0]["ServiceStatus"]["RunningTasks"] = running_count.into();
        let engine = ProxyAction::Forward(demo.socket().to_owned());
        proxy.handler(move |line| match line {
            _ if line.contains("/tasks") => ProxyAction::json(&tasks),
            _ if line.contains("/services") => ProxyAction::json(&services),
            _ => engine.clone(),
        });
        let mut live = HeadlessUi::open_unthrottled(proxy.endpoint());
        live.wait_for("starting").await;
        // The first frame triggers a request for the visible data.
        live.run_for(Duration::from_millis(500)).await;
        let before = demo.requests().len();
        proxy.forward_all();
        live.wait_for("starting → running").await;
        let requests = demo.requests()[before..].to_vec();
        // The liveness check (`GET /swarm`) is only sent after several idle seconds, so the
        // tasks must be fetched before it.
        let before_task_list = requests.iter().take_while(|request| !request.ends_with("/tasks"));
        assert_eq!(
            before_task_list.filter(|r| r.ends_with("/swarm")).count(),
            0,
            "{running_count}: {requests:?}"
        );
    };
    tokio::join!(assert_tracked(2), assert_tracked(3));
}
