//! Loads the state of a Swarm once, for one-shot commands.

use std::time::{Duration, Instant};

use skep_cluster::{Delta, ListId, Node, NodeId, ServiceId, StatePart, Store, Timestamp};
use skep_engine::{Engine, EngineError, Probe, connect::Connector};

use super::{
    fetch::{Fetched, OBJECT_LIST_TIMEOUT, read_deltas},
    needs::{Needs, ServiceNeed},
};
use crate::{
    access::{clock::wall_clock, panics::catch_panic},
    poller::{
        lists::add_to_sample,
        objects::resolve_references,
        refusals::{node_deltas, unavailable},
    },
};

/// How long to wait before rechecking an unreachable manager. Managers exchange several Raft
/// messages in this time.
const UNREACHABLE_RECHECK_DELAY: Duration = Duration::from_secs(3);

/// Connects to an engine and probes it without fetching any lists.
///
/// # Errors
/// Returns an error if the engine is unreachable or is not a usable manager.
pub async fn connect_and_probe(connector: Connector) -> Result<(Engine, Probe), EngineError> {
    let mut engine = Engine::new(connector);
    let probe = engine.probe_once(wall_clock).await?;
    Ok((engine, probe))
}

/// Connects and loads the cluster state once.
///
/// # Errors
/// Returns an error if the connection fails or a required list can't be fetched.
pub async fn load_once(connector: Connector) -> Result<(Store, Probe, Timestamp), EngineError> {
    let (engine, probe) = connect_and_probe(connector).await?;
    let (store, at) = load(&engine, &probe).await?;
    Ok((store, probe, at))
}

/// Loads the cluster state once from an engine that has already been probed.
///
/// # Errors
/// Returns an error if a required list can't be fetched.
pub(crate) async fn load(
    engine: &Engine,
    probe: &Probe,
) -> Result<(Store, Timestamp), EngineError> {
    let needs = Needs::everything();
    let read = async {
        let fetched = Fetched::request(engine, &needs).await?;
        fill(Store::default(), engine, probe, &needs, fetched).await
    };
    catch_panic(&engine.endpoint().to_string(), read).await.and_then(|read| read)
}

/// Fills an empty store with the responses for `needs`. Returns it with the time of the load.
pub(super) async fn fill(
    mut store: Store,
    engine: &Engine,
    probe: &Probe,
    needs: &Needs,
    fetched: Fetched,
) -> Result<(Store, Timestamp), EngineError> {
    let fetched_at = Instant::now();
    let at = wall_clock().add_nanos(probe.skew);
    store.apply(Delta::Cluster(probe.info.clone()), at);
    if let Some(reason) = &probe.info_error {
        store.apply(unavailable(StatePart::Info, reason), at);
    }

    let mut sample = Vec::new();
    let apply = |delta: Delta| {
        if let Delta::Tasks(_, chunk) = &delta {
            chunk.iter().for_each(|task| add_to_sample(&mut sample, task));
        }
        store.apply(delta, at);
    };
    let mut references = fetched.deliver(ListId(1), apply).await?;
    add_task_counts(&mut store, engine, needs, at).await?;
    if mixes_swarms(&store, &sample) {
        engine.ensure_single_swarm(&probe.info.id).await?;
    }

    if needs.objects {
        let missing = resolve_references(engine, &mut references, store.services());
        let missing = tokio::time::timeout(OBJECT_LIST_TIMEOUT, missing).await.unwrap_or_default();
        missing.into_iter().for_each(|delta| store.apply(delta, at));
    }

    // A command about the whole cluster must distinguish a lost manager from a slow one.
    if needs.tasks.is_all && store.nodes().any(Node::is_up_but_unreachable) {
        tokio::time::sleep_until((fetched_at + UNREACHABLE_RECHECK_DELAY).into()).await;
        if let Ok((nodes, _)) = engine.nodes().await {
            node_deltas(nodes).into_iter().for_each(|delta| store.apply(delta, at));
        }
    }
    Ok((store, at))
}

/// Has the manager count the tasks of the services in `needs`, if it doesn't list those tasks.
pub(crate) async fn add_task_counts(
    store: &mut Store,
    engine: &Engine,
    needs: &Needs,
    at: Timestamp,
) -> Result<(), EngineError> {
    if !store.tasks_unavailable() || needs.task_counts || needs.services == ServiceNeed::None {
        return Ok(());
    }
    let counts = Needs { services: needs.services.clone(), task_counts: true, ..Needs::default() };
    let mut engine = engine.clone();
    engine.restart_overall_timeout();
    for delta in read_deltas(&engine, &counts, ListId::default()).await? {
        store.apply(delta, at);
    }
    Ok(())
}

/// Returns true if the lists appear to come from different Swarms.
///
/// That is the case if this manager is not in the node list, or if the tasks in `sample` all belong
/// to unknown services or are all on unknown nodes.
fn mixes_swarms(store: &Store, sample: &[(ServiceId, NodeId)]) -> bool {
    let manager = NodeId::from(&*store.info().manager_id);
    let is_manager_missing = !manager.as_str().is_empty() && store.node(&manager).is_none();
    let are_tasks_foreign = sample.iter().all(|(service, _)| store.service(service).is_none())
        || sample.iter().all(|(_, node)| store.node(node).is_none());
    store.nodes().len() > 0 && (is_manager_missing || !sample.is_empty() && are_tasks_foreign)
}
