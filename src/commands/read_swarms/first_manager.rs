//! Selects the manager that a command uses to read and modify a cluster.

use std::time::Duration;

use super::greet_all;
use crate::{
    cluster::{Store, Timestamp},
    connect::Wanted,
    engine::{Engine, Probe},
    session::load,
};

/// After one manager returns incomplete data, how long to wait for another that may do better.
pub(super) const BETTER: Duration = Duration::from_secs(2);

/// The state of a Swarm, together with the manager that it was loaded from.
pub struct Loaded {
    pub engine: Engine,
    pub probe: Probe,
    pub store: Store,
    /// The load time, according to the manager's clock.
    pub at: Timestamp,
}

/// Returns the first of the cluster's managers to respond.
pub async fn first_manager(cluster: &Wanted) -> Result<(Engine, Probe), String> {
    let mut greeted = greet_all(cluster.endpoints.clone());
    let mut why = Vec::new();
    while let Some(Ok((_, greeting))) = greeted.join_next().await {
        match greeting {
            Ok(found) => return Ok(found),
            Err(error) => why.push(error.to_string()),
        }
    }
    Err(why.join("; "))
}

/// Loads a cluster from the first manager that can list nodes, services and tasks. If none can,
/// uses the first partial result. `beside` runs concurrently with the load, against the same
/// manager.
pub async fn first_loaded<T>(
    cluster: &Wanted,
    beside: impl AsyncFn(&Engine) -> T,
) -> Result<(Loaded, T), String> {
    let mut greeted = greet_all(cluster.endpoints.clone());
    let (mut swarm, mut partly, mut why) = (None, None, Vec::new());
    loop {
        let patience = if partly.is_some() { BETTER } else { Duration::MAX };
        let next = tokio::time::timeout(patience, greeted.join_next()).await;
        let (engine, probe) = match next {
            Ok(Some(Ok((_, Ok(found))))) => found,
            Ok(Some(Ok((_, Err(error))))) => {
                why.push(error.to_string());
                continue;
            }
            _ => return partly.ok_or_else(|| why.join("; ")),
        };
        // Endpoints from repeated `-H` flags may belong to different Swarms.
        let id = &probe.info.id;
        if !id.is_empty() && swarm.get_or_insert_with(|| id.clone()) != id {
            continue;
        }
        match tokio::try_join!(load(&engine, &probe), async { Ok(beside(&engine).await) }) {
            Ok(((store, at), more)) => {
                let is_whole = store.unread().unjudged().is_none();
                let read = (Loaded { engine, probe, store, at }, more);
                if is_whole {
                    return Ok(read);
                }
                partly.get_or_insert(read);
            }
            Err(error) => why.push(error.to_string()),
        }
    }
}
