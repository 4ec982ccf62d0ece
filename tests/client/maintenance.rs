//! Graceful drains and rebalances against the simulated Swarm.

use crossterm::event::{KeyCode, KeyModifiers};
use skep::{
    action::plan::maintenance::Maintenance,
    cluster::{Availability, Node, Service, Store},
    demo::Demo,
    engine::connect::{Connector, Endpoint},
    session::load_once,
};

use crate::{host, live::HeadlessUi, mock_proxy::MockProxy, serve, skep};

async fn load(demo: &Demo) -> Store {
    load_once(Connector::new(Endpoint::Unix(demo.socket().to_owned()))).await.unwrap().0
}

fn specs(store: &Store) -> Vec<String> {
    let lasting = |service: &Service| {
        let mut spec: serde_json::Value = serde_json::from_str(&service.spec).unwrap();
        // A rebalance moves a service's only task with a forced update.
        spec["TaskTemplate"]["ForceUpdate"].take();
        spec.to_string()
    };
    let mut specs: Vec<String> = store.services().map(lasting).collect();
    specs.sort_unstable();
    specs
}

/// Returns a node that runs a task of `shop_api`.
fn api_node(store: &Store) -> &Node {
    let api = store.service_by_name("shop_api").unwrap();
    let tasks = store.tasks_of(&api.id).filter(|task| task.is_wanted());
    store.node(tasks.min_by_key(|task| task.slot).unwrap().node.as_ref().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_drain_activate_and_rebalance_and_restore_every_spec() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let before = load(&demo).await;
    let id = &api_node(&before).id;
    let name = &*api_node(&before).hostname;
    let run = async |args: &[&str], expected: i32| {
        let (code, out, err) = skep(&[&["-H", host.as_str()], args].concat()).await;
        assert_eq!(code, expected, "{args:?}: {out}{err}");
    };
    run(&["node", "drain", "--graceful", name, "--dry-run"], 0).await;
    run(&["node", "drain", "--graceful", name], 1).await;
    run(&["node", "drain", "--graceful", name, "--yes", "--read-only"], 4).await;
    run(&["node", "drain", "nope", "--yes"], 64).await;
    run(&["rebalance", "nope", "--yes"], 64).await;
    run(&["rebalance", "--undo", "--yes"], 0).await;
    assert!(demo.requests().iter().all(|request| request.starts_with("GET ")));

    run(&["node", "drain", "--graceful", name, "--yes"], 0).await;
    let drained = load(&demo).await;
    assert_eq!(drained.node(id).unwrap().availability, Availability::Drain);
    assert_eq!(drained.node(id).unwrap().labels, before.node(id).unwrap().labels);
    run(&["node", "activate", name, "--yes"], 0).await;
    run(&["rebalance", "--yes"], 0).await;
    let after = load(&demo).await;
    assert_eq!(specs(&after), specs(&before));
    assert_eq!(Maintenance::unfinished(&after), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_ui_offers_to_undo_a_drain_that_the_first_abandoned() {
    let (demo, _dir) = serve("calm", &[]);
    let before = load(&demo).await;
    let node = api_node(&before);
    let mut first = HeadlessUi::start(&demo, false);
    first.wait_until_loaded().await;
    first.command(&format!("drain {}", node.hostname)).await;
    first.wait_for("graceful").await;
    first.key(KeyCode::Tab, KeyModifiers::NONE).await;
    first.wait_for("gracefully").await;
    if first.text().contains("to confirm") {
        first.keys(&format!("{}\r", node.hostname)).await;
    } else {
        first.confirm().await;
    }
    first.wait_for("waiting for").await;
    drop(first);

    // The offer appears as soon as the services have loaded, but its plan needs the tasks.
    let proxy = MockProxy::new(demo.socket());
    let tasks = proxy.hold("/tasks");
    let mut second = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], false)]);
    second.wait_for("unfinished").await;
    second.keys("I").await;
    drop(tasks);
    second.wait_for("Plan: finish").await;
    second.key(KeyCode::Tab, KeyModifiers::NONE).await;
    second.wait_for("Plan: undo").await;
    second.confirm().await;
    second.wait_for("✓ undo").await;
    let after = load(&demo).await;
    assert_eq!(specs(&after), specs(&before));
    assert_eq!(after.node(&node.id).unwrap().availability, Availability::Active);
}
