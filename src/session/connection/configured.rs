//! Recognizes the clusters of the config file by their Swarm IDs, even while they don't respond.

use std::{path::PathBuf, sync::Arc};

use skep_engine::connect::{ClusterTarget, Endpoint};
use skep_state::{DISK, last_swarm_id, store_swarm_id};

use super::identify::Identification;

/// The clusters of the config file, with the ID that each has reported last.
#[derive(Clone, Debug, Default)]
pub struct ConfiguredClusters {
    pub clusters: Arc<[ClusterTarget]>,
    /// The state directory.
    pub dir: PathBuf,
}

impl ConfiguredClusters {
    /// Stores `swarm` as the ID of each cluster that has `endpoint`.
    pub async fn remember(&self, endpoint: &Endpoint, swarm: &str) {
        if swarm.is_empty() {
            return;
        }
        let reached =
            ClusterTarget { endpoints: vec![endpoint.clone()], ..ClusterTarget::default() };
        for cluster in self.clusters.iter().filter(|own| own.shared_endpoint(&reached).is_some()) {
            let dir = self.dir.clone();
            let endpoints = endpoint_names(cluster);
            let swarm = swarm.to_owned();
            on_disk(move || store_swarm_id(&dir, &endpoints, &swarm)).await;
        }
    }

    /// Returns the Swarm ID that `cluster` has reported last.
    pub async fn last_id(&self, cluster: &ClusterTarget) -> Option<String> {
        let dir = self.dir.clone();
        let endpoints = endpoint_names(cluster);
        on_disk(move || last_swarm_id(&dir, &endpoints)).await?
    }

    /// Returns the Swarm ID of `cluster`, whose endpoints have just been asked with the result
    /// `found`. If none has named its Swarm, the stored ID counts.
    pub async fn current_id(
        &self,
        cluster: &ClusterTarget,
        found: &Identification,
    ) -> Option<String> {
        let Some((endpoint, swarm)) = found.swarm_ids().next() else {
            return self.last_id(cluster).await;
        };
        self.remember(endpoint, swarm).await;
        Some(swarm.to_owned())
    }
}

fn endpoint_names(cluster: &ClusterTarget) -> Vec<String> {
    cluster.endpoints.iter().map(|endpoint| endpoint.with_sudo(None).to_string()).collect()
}

/// Runs `access` within the disk's time limit. A failure is only logged, because skep must work
/// without a state directory.
async fn on_disk<T: Send + 'static>(
    access: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Option<T> {
    let result = tokio::task::spawn_blocking(move || DISK.run(access, drop)).await.ok()?;
    result.inspect_err(|error| tracing::warn!(%error, "cannot use the stored Swarm IDs")).ok()
}
