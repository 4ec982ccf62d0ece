//! Fetches networks, secrets and configs, and looks up referenced IDs that the lists omit.

use std::{collections::HashSet, sync::Arc};

use futures_util::{StreamExt, stream::FuturesUnordered};
use skep_cluster::{Delta, NetworkId, Service, StatePart};
use skep_engine::{DecodedList, Engine, EngineError, ResponseCost};

use crate::poller::{
    references::{OBJECT_KINDS, References},
    refusals::{list_deltas, list_status_delta},
};

/// The maximum number of unlisted IDs to look up per list. Normally the only unlisted networks are
/// `host` and `bridge`.
const MAX_LOOKUPS: usize = 20;

/// A fetched list of networks, secrets or configs.
pub(crate) struct FetchedObjects {
    pub part: StatePart,
    pub cost: ResponseCost,
    pub deltas: Vec<Delta>,
    ids: Vec<Arc<str>>,
    /// The referenced IDs that were looked up along with the list.
    requested: Vec<Arc<str>>,
}

impl FetchedObjects {
    /// Records the listed IDs in `references` and returns the deltas for the model.
    pub fn into_deltas(self, references: &mut References) -> Vec<Delta> {
        references.listed(self.part, self.ids, self.requested);
        self.deltas
    }
}

/// Fetches the list for `part` and looks up the IDs in `requested` that it does not contain.
///
/// # Errors
/// Returns an error if the list can't be fetched.
pub(crate) async fn read_objects(
    engine: &Engine,
    part: StatePart,
    requested: Vec<Arc<str>>,
    removed: &HashSet<Arc<str>>,
) -> Result<FetchedObjects, EngineError> {
    let (ids, cost, mut deltas, is_complete) = match part {
        StatePart::Networks => {
            let (mut list, cost) = engine.networks().await?;
            list.items.retain(|network| !removed.contains(network.id.as_str()));
            unpack_list(part, list, cost, |n| n.id.as_str().into(), Delta::Networks)
        }
        StatePart::Secrets => {
            let (list, cost) = engine.secrets().await?;
            unpack_list(part, list, cost, |s| s.id.as_str().into(), Delta::Secrets)
        }
        _ => {
            let (list, cost) = engine.configs().await?;
            unpack_list(part, list, cost, |c| c.id.as_str().into(), Delta::Configs)
        }
    };
    // If some entries could not be decoded, a missing ID may be one of them.
    if is_complete {
        for id in requested.iter().filter(|id| !ids.contains(id)).take(MAX_LOOKUPS) {
            deltas.extend(resolve_unlisted(engine, part, id).await);
        }
    }
    Ok(FetchedObjects { part, cost, deltas, ids, requested })
}

/// Resolves an ID that is missing from a list fetched after the service that references it.
async fn resolve_unlisted(engine: &Engine, part: StatePart, id: &Arc<str>) -> Option<Delta> {
    if part != StatePart::Networks {
        return Some(Delta::Absent(part, Arc::clone(id)));
    }
    match engine.unlisted_network(&NetworkId::from(Arc::clone(id))).await {
        Ok(Some(network)) => Some(Delta::UnlistedNetwork(network)),
        Ok(None) => Some(Delta::Absent(part, Arc::clone(id))),
        Err(error) => {
            tracing::debug!(%error, "failed to look up a network that a service references");
            None
        }
    }
}

/// Returns a list's IDs, cost and deltas, and whether every entry could be decoded.
fn unpack_list<T>(
    part: StatePart,
    list: DecodedList<T>,
    cost: ResponseCost,
    id: fn(&T) -> Arc<str>,
    delta: fn(Vec<T>) -> Delta,
) -> (Vec<Arc<str>>, ResponseCost, Vec<Delta>, bool) {
    let ids = list.iter().map(id).collect();
    let is_complete = list.gaps.count == 0;
    let status = list_status_delta(part, list.len(), &list.gaps);
    (ids, cost, list_deltas(status, list, delta), is_complete)
}

/// The network, secret and config lists of one snapshot. Each list can fail independently.
#[derive(Default)]
pub(crate) struct ObjectLists(Vec<(StatePart, Result<FetchedObjects, EngineError>)>);

impl ObjectLists {
    /// Fetches all three lists concurrently. If canceled, the lists fetched so far are retained.
    pub async fn read(&mut self, engine: &Engine) {
        let read = |part| async move {
            (part, read_objects(engine, part, Vec::new(), &HashSet::new()).await)
        };
        let mut requests: FuturesUnordered<_> = OBJECT_KINDS.into_iter().map(read).collect();
        while let Some(result) = requests.next().await {
            self.0.push(result);
        }
    }

    /// Returns deltas for the fetched lists, and marks failed or unfinished lists as unavailable.
    pub fn deltas(self, references: &mut References) -> Vec<Delta> {
        let mut deltas = Vec::new();
        let mut missing = OBJECT_KINDS.to_vec();
        for (part, result) in self.0 {
            missing.retain(|known| *known != part);
            match result {
                Ok(result) => deltas.extend(result.into_deltas(references)),
                Err(error) => deltas.push(Delta::Unavailable(part, error.brief().into())),
            }
        }
        let timed_out = |part: StatePart| {
            Delta::Unavailable(part, format!("GET /{} timed out", part.as_str()).into())
        };
        deltas.extend(missing.into_iter().map(timed_out));
        deltas
    }
}

/// Looks up objects that services reference but the earlier lists omitted. This can happen when
/// services and objects are fetched concurrently.
pub(crate) async fn resolve_references<'s>(
    engine: &Engine,
    references: &mut References,
    services: impl Iterator<Item = &'s Service>,
) -> Vec<Delta> {
    let mut deltas = Vec::new();
    for part in references.update(services) {
        match read_objects(engine, part, references.unresolved_ids(part), &references.removed_ids())
            .await
        {
            Ok(fetched) => deltas.extend(fetched.into_deltas(references)),
            Err(error) => tracing::debug!(%error, "failed to look up referenced objects"),
        }
    }
    deltas
}
