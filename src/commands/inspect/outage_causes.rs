//! Looks up why nodes were down, for `skep report`.

use futures_util::{StreamExt, stream};

use crate::{
    cluster::{NodeId, Timestamp},
    connect::ClusterTarget,
    engine::Engine,
    order::Order,
    session::{Event, LogAccess},
    watcher::Watcher,
};

/// The maximum number of outages to look up. The newest take priority.
const MAX_OUTAGES: usize = 16;
const MAX_CONCURRENT_READS: usize = 4;

/// Reads the journals of the nodes that have been down since `since` and are back.
pub async fn add_outage_causes(
    watcher: &mut Watcher,
    manager: &Engine,
    cluster: &ClusterTarget,
    since: Timestamp,
) {
    let mut outages = watcher.store().unexplained_outages(since);
    outages.order_by_key(|outage| std::cmp::Reverse(outage.lost_at));
    outages.truncate(MAX_OUTAGES);
    let manager_node = NodeId::from(&*watcher.store().info().manager_id);
    let access = &LogAccess::new(manager.clone(), manager_node, cluster.nodes.clone());
    let reads = stream::iter(outages).map(|outage| async move {
        let cause = access.explain_outage(&outage).await;
        Event::OutageExplained(outage.node, cause)
    });
    for event in reads.buffer_unordered(MAX_CONCURRENT_READS).collect::<Vec<_>>().await {
        watcher.handle_event(event);
    }
}
