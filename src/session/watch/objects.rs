//! Fetches networks, secrets and configs, and looks up referenced IDs that the lists omit.

use std::{collections::HashSet, sync::Arc};

use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::session::watch::{
    references::{OBJECTS, References},
    refusals::{told_gaps, told_list},
};
use crate::{
    cluster::{Delta, NetworkId, Part, Service},
    engine::{Engine, EngineError, Listed, Price},
};

/// The maximum number of unlisted IDs to look up per list. Normally the only unlisted networks are
/// `host` and `bridge`.
const MOST_LOOKED_UP: usize = 20;

/// A fetched list of networks, secrets or configs.
pub(in crate::session) struct ObjectsRead {
    pub part: Part,
    pub price: Price,
    pub deltas: Vec<Delta>,
    ids: Vec<Arc<str>>,
    /// The referenced IDs that were looked up along with the list.
    sought: Vec<Arc<str>>,
}

impl ObjectsRead {
    /// Records the listed IDs in `references` and returns the deltas for the model.
    pub fn settle(self, references: &mut References) -> Vec<Delta> {
        references.listed(self.part, self.ids, self.sought);
        self.deltas
    }
}

/// Fetches the list for `part` and looks up the IDs in `sought` that it does not contain.
///
/// # Errors
/// Returns an error if the list can't be fetched.
pub(in crate::session) async fn read_objects(
    engine: &Engine,
    part: Part,
    sought: Vec<Arc<str>>,
    gone: &HashSet<Arc<str>>,
) -> Result<ObjectsRead, EngineError> {
    let (ids, price, mut deltas, is_whole) = match part {
        Part::Networks => {
            let (mut list, price) = engine.networks().await?;
            list.items.retain(|network| !gone.contains(network.id.as_str()));
            told(part, list, price, |n| n.id.as_str().into(), Delta::Networks)
        }
        Part::Secrets => {
            let (list, price) = engine.secrets().await?;
            told(part, list, price, |s| s.id.as_str().into(), Delta::Secrets)
        }
        _ => {
            let (list, price) = engine.configs().await?;
            told(part, list, price, |c| c.id.as_str().into(), Delta::Configs)
        }
    };
    // If some entries could not be decoded, a missing ID may be one of them.
    if is_whole {
        for id in sought.iter().filter(|id| !ids.contains(id)).take(MOST_LOOKED_UP) {
            deltas.extend(found_out(engine, part, id).await);
        }
    }
    Ok(ObjectsRead { part, price, deltas, ids, sought })
}

/// Resolves an ID that is missing from a list fetched after the service that references it.
async fn found_out(engine: &Engine, part: Part, id: &Arc<str>) -> Option<Delta> {
    if part != Part::Networks {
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
fn told<T>(
    part: Part,
    list: Listed<T>,
    price: Price,
    id: fn(&T) -> Arc<str>,
    delta: fn(Vec<T>) -> Delta,
) -> (Vec<Arc<str>>, Price, Vec<Delta>, bool) {
    let ids = list.iter().map(id).collect();
    let is_whole = list.gaps.count == 0;
    let said = told_gaps(part, list.len(), &list.gaps);
    (ids, price, told_list(said, list, delta), is_whole)
}

/// The network, secret and config lists of one snapshot. Each list can fail independently.
#[derive(Default)]
pub(in crate::session) struct ObjectLists(Vec<(Part, Result<ObjectsRead, EngineError>)>);

impl ObjectLists {
    /// Fetches all three lists concurrently. If canceled, the lists fetched so far are retained.
    pub async fn read(&mut self, engine: &Engine) {
        let read = |part| async move {
            (part, read_objects(engine, part, Vec::new(), &HashSet::new()).await)
        };
        let mut all: FuturesUnordered<_> = OBJECTS.into_iter().map(read).collect();
        while let Some(one) = all.next().await {
            self.0.push(one);
        }
    }

    /// Returns deltas for the fetched lists, and marks failed or unfinished lists as unavailable.
    pub fn deltas(self, references: &mut References) -> Vec<Delta> {
        let mut deltas = Vec::new();
        let mut missing = OBJECTS.to_vec();
        for (part, read) in self.0 {
            missing.retain(|known| *known != part);
            match read {
                Ok(read) => deltas.extend(read.settle(references)),
                Err(error) => deltas.push(Delta::Unread(part, error.brief().into())),
            }
        }
        let late =
            |part: Part| Delta::Unread(part, format!("GET /{} timed out", part.word()).into());
        deltas.extend(missing.into_iter().map(late));
        deltas
    }
}

/// Looks up objects that services reference but the earlier lists omitted. This can happen when
/// services and objects are fetched concurrently.
pub(in crate::session) async fn look_for<'s>(
    engine: &Engine,
    references: &mut References,
    services: impl Iterator<Item = &'s Service>,
) -> Vec<Delta> {
    let mut deltas = Vec::new();
    for part in references.take(services) {
        match read_objects(engine, part, references.wanted(part), &references.gone()).await {
            Ok(read) => deltas.extend(read.settle(references)),
            Err(error) => tracing::debug!(%error, "failed to look up referenced objects"),
        }
    }
    deltas
}
