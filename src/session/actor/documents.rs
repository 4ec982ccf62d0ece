//! Reads the documents and the spec history that a plan or a page needs, and reads objects back
//! after a write.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use skep_action::{
    execute,
    plan::{self, Document, ReadBack, ServiceHistory, Target},
};
use skep_cluster::{Delta, Service, ServiceId, Store};
use skep_engine::{Engine, EngineError};
use skep_state::SpecHistory;

use crate::{
    access::{clock::wall_clock, panics::catch_panic},
    protocol::{Event, RawKind, Token, outbox::EventSender},
    stacks::drift::SwarmSpecs,
};

/// Fetches the documents needed for a plan. If any read fails, the whole request fails, because a
/// plan for several marked objects must not silently omit one.
pub(crate) fn fetch_documents(
    engine: &Engine,
    out: &EventSender,
    token: Token,
    targets: Vec<Target>,
) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let result = read_documents(&engine, &targets);
        let result =
            catch_panic(&engine.endpoint().to_string(), result).await.and_then(|result| result);
        let _ = out.send(Event::Documents(token, result.map_err(|e| e.to_string()))).await;
    });
}

/// Reads the documents of `targets`, several at a time.
pub(crate) async fn read_documents(
    engine: &Engine,
    targets: &[Target],
) -> Result<Vec<Document>, EngineError> {
    const MAX_CONCURRENT_READS: usize = 8;
    let reads = Vec::from_iter(targets.iter().map(|target| execute::read(engine, target)));
    stream::iter(reads).buffered(MAX_CONCURRENT_READS).try_collect().await
}

/// The error shown for a rollback when spec history is disabled.
const SPEC_HISTORY_DISABLED: &str = "spec history is disabled: [history] specs is false in the \
    config file";

/// Adds the earlier specs in the Swarm with the ID `swarm` to a service's document. Unreadable specs
/// only make the history incomplete.
pub(crate) async fn load_history(
    document: Document,
    spec_store: SpecHistory,
    swarm: String,
) -> ServiceHistory {
    let service = ServiceId::from(document.target.id());
    let stored = tokio::task::spawn_blocking(move || {
        if spec_store.is_enabled() {
            spec_store.load(&swarm, &service).map_err(|error| error.to_string())
        } else {
            Err(SPEC_HISTORY_DISABLED.into())
        }
    });

    let stored = stored.await.map_err(|error| error.to_string()).and_then(|stored| stored);
    let incomplete_reason = stored.as_ref().err().cloned();
    let mut versions = stored.unwrap_or_default();
    versions.reverse();
    ServiceHistory { document, versions, incomplete_reason }
}

/// Reports a service and its earlier specs as an event.
pub(super) fn versions(
    engine: &Engine,
    out: &EventSender,
    token: Token,
    service: ServiceId,
    (spec_store, swarm): (SpecHistory, String),
) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let history = async {
            let document = execute::read(&engine, &service.into()).await?;
            Ok(load_history(document, spec_store, swarm).await)
        };
        let history = catch_panic(&engine.endpoint().to_string(), history).await;
        let past = history.and_then(|read| read).map(Box::new).map_err(|error| error.to_string());
        let _ = out.send(Event::Versions(token, past)).await;
    });
}

/// Reports the past deploys to which the stacks of these services can be rolled back.
pub(super) fn past_deploys(
    out: &EventSender,
    token: Token,
    services: Vec<Arc<Service>>,
    (spec_store, swarm): (SpecHistory, String),
) {
    let out = out.clone();
    tokio::spawn(async move {
        let result = tokio::task::spawn_blocking(move || {
            if !spec_store.is_enabled() {
                return Err(SPEC_HISTORY_DISABLED.to_owned());
            }
            let mut store = Store::default();
            store.apply(Delta::Services(services), wall_clock());
            let mut specs = SwarmSpecs::new(&spec_store, &swarm, &store);
            let stacks = store.relations().stacks().iter();
            Ok(stacks.flat_map(|stack| plan::past_deploys(&store, stack, &mut specs)).collect())
        });
        let result = result.await.map_err(|error| error.to_string()).and_then(|result| result);
        let _ = out.send(Event::PastDeploys(token, result)).await;
    });
}

/// Reads each object back. A failure to read one object does not affect the others.
pub(crate) fn read_back(engine: &Engine, out: &EventSender, token: Token, targets: Vec<Target>) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let endpoint = engine.endpoint().to_string();
        let mut results = Vec::with_capacity(targets.len());
        for target in targets {
            let found = catch_panic(&endpoint, execute::find(&engine, &target)).await;
            let found = found.unwrap_or_else(|error| ReadBack::Unreadable(error.to_string()));
            results.push((target, found));
        }
        let _ = out.send(Event::ReadBack(token, results)).await;
    });
}

/// Fetches one raw document for display.
pub(super) fn fetch_raw_document(
    engine: &Engine,
    out: &EventSender,
    token: Token,
    kind: RawKind,
    id: String,
) {
    let engine = engine.clone();
    let out = out.clone();
    tokio::spawn(async move {
        let result = engine.inspect_raw(kind.path(), &id);
        let result =
            catch_panic(&engine.endpoint().to_string(), result).await.and_then(|result| result);
        let result = result.map_err(|e| e.to_string());
        let value = result.and_then(|b| serde_json::from_slice(&b).map_err(|e| e.to_string()));
        let _ = out.send(Event::Raw(token, value.map(Box::new))).await;
    });
}
