//! Compresses a day of use into one run: a million task changes, a dropped connection after every
//! thousand, and constant view switching and resizing. At the end, the model must match a fresh
//! load and memory must not have grown.

use std::time::{Duration, Instant};

use skep::{
    cluster::{Store, Task},
    engine::connect::{Connector, Endpoint},
    session::load_once,
};

use super::{
    live::HeadlessUi,
    print_row,
    process::{DemoServer, Relay, memory},
};

const CHANGES: u64 = 1_000_000;
const CHANGES_PER_CONNECTION: u64 = 1_000;
/// Number of changes between memory samples.
const CHANGES_PER_SAMPLE: u64 = 25_000;
const SWARM: &[&str] =
    &["--nodes", "50", "--services", "100", "--tasks", "5000", "--churn", "150", "--seed", "11"];
const SIZES: [(u16, u16); 5] = [(80, 24), (120, 40), (200, 60), (40, 12), (59, 15)];
const KEYS: [&str; 14] = ["1", "2", "3", "4", "5", "7", "8", "j", "k", "G", "g", "o", "H", "\t"];

fn mb(bytes: u64) -> f64 {
    bytes as f64 / 1_048_576.0
}

fn tasks(store: &Store) -> Vec<Task> {
    let mut tasks: Vec<Task> = store.tasks().cloned().collect();
    tasks.sort_by(|a, b| a.id.cmp(&b.id));
    tasks
}

/// Asserts that two stores describe the same Swarm state.
fn assert_same_state(ours: &Store, fresh: &Store) {
    let a = tasks(ours);
    let b = tasks(fresh);
    assert_eq!(a.len(), b.len(), "task counts differ");
    for (a, b) in a.iter().zip(&b) {
        assert_eq!(a, b);
    }
    assert_eq!(ours.total(), fresh.total());
    assert_eq!(ours.health(), fresh.health());
    for service in fresh.services() {
        assert_eq!(ours.service(&service.id), Some(service));
        assert_eq!(ours.tally(&service.id), fresh.tally(&service.id), "{}", service.name);
    }
    for node in fresh.nodes() {
        assert_eq!(ours.node(&node.id), Some(node));
        assert_eq!(ours.node_tally(&node.id), fresh.node_tally(&node.id), "{}", node.hostname);
    }
}

pub fn soak() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    runtime.block_on(run());
}

async fn run() {
    // The Swarm runs in its own process so that only skep's memory is measured.
    let server = DemoServer::start(SWARM);
    let relay = Relay::start(&server.socket, "soak-relay.sock");
    let endpoint = Endpoint::Unix(relay.socket.clone());
    let mut live = HeadlessUi::open_endpoints(vec![(vec![endpoint], true)]);
    live.wait_for("● live").await;
    let mut rng = fastrand::Rng::with_seed(5);
    let started_at = Instant::now();
    let pid = std::process::id();
    let mut changes = 0;
    let mut connections = 1;
    let mut last_revision = live.app.cluster().model.store().revision();
    let mut samples: Vec<u64> = Vec::new();
    while changes < CHANGES {
        live.run_for(Duration::from_millis(50)).await;
        let revision = live.app.cluster().model.store().revision();
        changes += revision - last_revision;
        last_revision = revision;
        live.keys(rng.choice(KEYS).unwrap()).await;
        if rng.u8(..) < 40 {
            let (cols, rows) = *rng.choice(&SIZES).unwrap();
            live.resize(cols, rows);
        }
        assert!(!live.text().is_empty());
        // Changes missed while disconnected count too, so an overdue drop happens
        // right after reconnecting.
        if changes >= connections * CHANGES_PER_CONNECTION && live.text().contains("● live") {
            connections += 1;
            relay.disconnect_all();
        }
        if changes >= (samples.len() as u64 + 1) * CHANGES_PER_SAMPLE {
            samples.push(memory(pid, "VmRSS"));
            println!("# {changes} changes: {:.1} MiB", mb(samples[samples.len() - 1]));
        }
        assert!(
            started_at.elapsed() < Duration::from_secs(3_600),
            "only {changes} changes after an hour"
        );
    }
    server.stop_churn();
    live.run_for(Duration::from_secs(15)).await;
    // The Swarm is now stable. Force a reconnect so that everything is reloaded.
    relay.disconnect_all();
    live.run_for(Duration::from_secs(8)).await;
    let connector = Connector::new(Endpoint::Unix(server.socket.clone()));
    let (fresh, _, _) = load_once(connector).await.unwrap();
    assert_same_state(live.app.cluster().model.store(), &fresh);
    // Skip the first quarter, during which the task history and the event list fill up.
    let quarter = samples.len() / 4;
    let median = |part: &[u64]| {
        let mut part = part.to_vec();
        part.sort_unstable();
        part[part.len() / 2]
    };
    let early = median(&samples[quarter..2 * quarter]);
    let late = median(&samples[samples.len() - quarter..]);
    let detail = format!(
        "{changes} changes, {connections} connections, {} tasks including history, {:.0} s; {:.0} \
         MiB in the second quarter, {:.0} MiB in the last; the model matches a fresh load",
        fresh.task_count(),
        started_at.elapsed().as_secs_f64(),
        mb(early),
        mb(late)
    );
    print_row(
        "soak: memory in the last quarter / in the second",
        late as f64 / early as f64,
        &detail,
    );
}
