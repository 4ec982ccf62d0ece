//! Loads the record of where services have used their local volumes, for one-shot commands.

use skep_cluster::Store;
use skep_engine::connect::ClusterTarget;
use skep_state::read_stays;

use super::output::print_notices;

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
