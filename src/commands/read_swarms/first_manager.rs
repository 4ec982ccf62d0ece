//! Selects the manager that a command uses to read and modify a cluster.

use std::time::Duration;

use super::probe_all;
use crate::{
    cluster::{Store, Timestamp},
    connect::ClusterTarget,
    engine::{Engine, Probe},
    session::load,
};

/// After one manager returns incomplete data, how long to wait for another that may do better.
pub(super) const FALLBACK_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a Swarm, together with the manager that it was loaded from.
pub struct LoadedCluster {
    pub engine: Engine,
    pub probe: Probe,
    pub store: Store,
    /// The load time, according to the manager's clock.
    pub at: Timestamp,
}

/// Returns the first of the cluster's managers to respond.
pub async fn first_manager(cluster: &ClusterTarget) -> Result<(Engine, Probe), String> {
    let mut probes = probe_all(cluster.endpoints.clone());
    let mut errors = Vec::new();
    while let Some(Ok((_, result))) = probes.join_next().await {
        match result {
            Ok(found) => return Ok(found),
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(errors.join("; "))
}

/// Loads a cluster from the first manager that can list nodes, services and tasks. If none can,
/// uses the first partial result. `load_extra` runs concurrently with the load, against the same
/// manager.
pub async fn load_cluster<T>(
    cluster: &ClusterTarget,
    load_extra: impl AsyncFn(&Engine) -> T,
) -> Result<(LoadedCluster, T), String> {
    let mut probes = probe_all(cluster.endpoints.clone());
    let (mut swarm_id, mut partial, mut errors) = (None, None, Vec::new());
    loop {
        let timeout = if partial.is_some() { FALLBACK_TIMEOUT } else { Duration::MAX };
        let next = tokio::time::timeout(timeout, probes.join_next()).await;
        let (engine, probe) = match next {
            Ok(Some(Ok((_, Ok(found))))) => found,
            Ok(Some(Ok((_, Err(error))))) => {
                errors.push(error.to_string());
                continue;
            }
            _ => return partial.ok_or_else(|| errors.join("; ")),
        };
        // Endpoints from repeated `-H` flags may belong to different Swarms.
        let id = &probe.info.id;
        if !id.is_empty() && swarm_id.get_or_insert_with(|| id.clone()) != id {
            continue;
        }
        match tokio::try_join!(load(&engine, &probe), async { Ok(load_extra(&engine).await) }) {
            Ok(((store, at), extra)) => {
                let is_complete = store.unavailable().essential_names().is_none();
                let loaded = (LoadedCluster { engine, probe, store, at }, extra);
                if is_complete {
                    return Ok(loaded);
                }
                partial.get_or_insert(loaded);
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
}
