//! Reads the manager's peer lists for one-shot commands.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use skep_cluster::{Delta, NodeId, Store, Timestamp, overlay::peer_networks};
use skep_engine::Engine;

/// How long a one-shot command waits for a peer list.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of missing nodes that are contacted through the manager.
const MAX_CONTACTED_NODES: usize = 16;

/// Adds the manager's peer lists to `store`. Lists that can't be read are left out.
///
/// A one-shot command can't wait to see whether a missing node is going down, so it checks that the
/// node still responds to the manager.
pub async fn add_peer_lists(store: &mut Store, manager: &Engine, at: Timestamp) {
    let networks = peer_networks(store.networks());
    let reads =
        networks.iter().map(|id| tokio::time::timeout(TIMEOUT, manager.network_view(id, false)));
    for (id, read) in networks.iter().zip(join_all(reads).await) {
        if let Ok(Ok((view, _))) = read {
            store.apply(Delta::Peers(id.clone(), view.peers), at);
        }
    }
    let absent: BTreeSet<&NodeId> =
        store.peer_lists().flat_map(|(_, list)| list.absent.keys()).collect();
    let mut tests = Vec::new();
    for node in absent {
        let Some(task) = store.tasks_on(node).find(|task| store.is_serving(task)) else { continue };
        let node = node.clone();
        let task = task.id.clone();
        tests.push(async move { manager.reaches_node_of(&task).await.then_some(node) });
    }
    tests.truncate(MAX_CONTACTED_NODES);
    for node in join_all(tests).await.into_iter().flatten() {
        store.apply(Delta::NodeResponded(node), at);
    }
}
