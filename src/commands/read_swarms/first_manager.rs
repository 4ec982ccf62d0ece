//! The manager through which a command reads and writes one cluster.

use std::time::Duration;

use super::greet_all;
use crate::{
    cluster::{Store, Timestamp},
    connect::Wanted,
    engine::{Engine, Probe},
    session::load,
};

/// Time for a better manager to answer, once one has listed a part of the Swarm.
pub(super) const BETTER: Duration = Duration::from_secs(2);

/// A Swarm, as one manager listed it.
pub struct Loaded {
    pub engine: Engine,
    pub probe: Probe,
    pub store: Store,
    /// The manager's time.
    pub at: Timestamp,
}

/// Its first manager that answers.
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

/// Reads a cluster through its first manager that lists nodes, services and tasks; if none does, through the first that
/// lists a part. `beside` reads more through the same manager meanwhile.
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
        // Endpoints that were only given together may be of several Swarms.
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
