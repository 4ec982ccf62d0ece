//! Compresses a day of use into one run: a million task changes, a dropped connection after every
//! thousand, and constant view switching and resizing. At the end, the model must match a fresh
//! load and memory must not have grown.

use std::time::{Duration, Instant};

use skep::{
    cluster::{Store, Task},
    connect::{Connector, Endpoint},
    session::load_once,
};

use super::{
    live::Live,
    process::{Relay, Served, memory},
    row,
};

const CHANGES: u64 = 1_000_000;
const PER_LINK: u64 = 1_000;
/// Number of changes between memory samples.
const SAMPLE: u64 = 25_000;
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
fn compare(ours: &Store, fresh: &Store) {
    let (a, b) = (tasks(ours), tasks(fresh));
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
    let served = Served::start(SWARM);
    let relay = Relay::to(&served.socket, "soak-relay.sock");
    let endpoint = Endpoint::Unix(relay.socket.clone());
    let mut live = Live::open_at(vec![(vec![endpoint], true)]);
    live.until("● live").await;
    let mut rng = fastrand::Rng::with_seed(5);
    let (begun, pid) = (Instant::now(), std::process::id());
    let (mut changes, mut links) = (0, 1);
    let mut before = live.app.cluster().model.store.revision();
    let mut samples: Vec<u64> = Vec::new();
    while changes < CHANGES {
        live.listen(Duration::from_millis(50)).await;
        let now = live.app.cluster().model.store.revision();
        changes += now - before;
        before = now;
        live.keys(rng.choice(KEYS).unwrap()).await;
        if rng.u8(..) < 40 {
            let (cols, rows) = *rng.choice(&SIZES).unwrap();
            live.resize(cols, rows);
        }
        assert!(!live.text().is_empty());
        // Changes missed while disconnected count too, so an overdue drop happens right after
        // reconnecting.
        if changes >= links * PER_LINK && live.text().contains("● live") {
            links += 1;
            relay.cut();
        }
        if changes >= (samples.len() as u64 + 1) * SAMPLE {
            samples.push(memory(pid, "VmRSS"));
            println!("# {changes} changes: {:.1} MiB", mb(samples[samples.len() - 1]));
        }
        assert!(
            begun.elapsed() < Duration::from_secs(3_600),
            "only {changes} changes after an hour"
        );
    }
    served.calm();
    live.listen(Duration::from_secs(15)).await;
    // The Swarm is now stable. Force a reconnect so that everything is reloaded.
    relay.cut();
    live.listen(Duration::from_secs(8)).await;
    let connector = Connector::new(Endpoint::Unix(served.socket.clone()));
    let (fresh, _, _) = load_once(connector).await.unwrap();
    compare(&live.app.cluster().model.store, &fresh);
    // Skip the first quarter, during which the task history and the event list fill up.
    let quarter = samples.len() / 4;
    let middle = |part: &[u64]| {
        let mut part = part.to_vec();
        part.sort_unstable();
        part[part.len() / 2]
    };
    let (early, late) =
        (middle(&samples[quarter..2 * quarter]), middle(&samples[samples.len() - quarter..]));
    let detail = format!(
        "{changes} changes, {links} connections, {} tasks including history, {:.0} s; {:.0} MiB in \
         the second quarter, {:.0} MiB in the last; the model matches a fresh load",
        fresh.task_count(),
        begun.elapsed().as_secs_f64(),
        mb(early),
        mb(late)
    );
    row("soak: memory in the last quarter / in the second", late as f64 / early as f64, &detail);
}
