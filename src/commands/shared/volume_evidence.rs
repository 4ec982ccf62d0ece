//! Adds the evidence about local volumes that the managers don't have, for one-shot commands.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::output::print_notices;
use crate::{
    access::{NodeEngines, nodes::storage::read_volume_copies},
    cluster::{NodeId, Store, Timestamp},
    connect::ClusterTarget,
    engine::Engine,
    state::read_stays,
};

/// The total time allowed for all nodes. After that, the rules rely on the history alone.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Loads the stays that the UI or the monitor has stored with the timeline.
pub async fn add_stays(store: &mut Store, cluster: &ClusterTarget) {
    let has_data = store.services().any(|service| service.sole_volumes().next().is_some());
    let Some(timeline) = cluster.timeline.clone().filter(|_| has_data) else { return };
    let swarm = store.info().id.clone();
    let read = tokio::task::spawn_blocking(move || read_stays(&timeline, &swarm)).await;
    match read.unwrap_or_else(|error| Err(error.into())) {
        Ok(stays) => store.load_stays(stays),
        Err(error) => print_notices(&[format!("history is incomplete: {error}")]),
    }
}

/// Loads the stays, and lists the volumes that the rules need. No volume is measured.
pub async fn add_volume_evidence(
    store: &mut Store,
    manager: &Engine,
    cluster: &ClusterTarget,
    at: Timestamp,
) {
    add_stays(store, cluster).await;
    let mut nodes = store.nodes_of_moved_services(at);
    nodes.extend(store.nodes_to_compare(|_| cluster.nodes.config.is_set()));
    if nodes.is_empty() {
        return;
    }
    let (engines, _) = NodeEngines::start(cluster.nodes.clone());
    engines.use_manager(manager.clone(), NodeId::from(&*store.info().manager_id));
    let mut reads = read_volume_copies(&engines, Vec::from_iter(nodes));
    let deadline = Instant::now() + TIMEOUT;
    while let Ok(Some(read)) = timeout_at(deadline, reads.join_next()).await {
        if let Ok((node, Ok(volumes))) = read {
            store.record_volumes(node, volumes, at);
        }
    }
}
