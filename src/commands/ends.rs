//! Fetches the exit details of failed containers from their nodes, for one-shot commands.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};

use super::Taken;
use crate::{
    cluster::{ContainerEnd, Delta, NodeId, TaskId},
    connect::{Connector, Endpoint, Wanted},
    engine::Engine,
    session::{NodeEngines, greet},
    triage::Thresholds,
};

/// The total time allowed for all nodes. After that, problems only show what the Swarm reports.
const PATIENCE: Duration = Duration::from_secs(3);
/// The maximum number of containers to inspect per node.
const MOST: usize = 16;

/// A task ID and its container ID.
type FailedTask = (TaskId, Arc<str>);

/// A task ID and the exit details of its container.
type EndedTask = (TaskId, ContainerEnd);

/// Fetches exit details for the failed tasks that problems refer to, then recomputes the problems.
///
/// Every configured manager is queried, so the result doesn't depend on which one responded first.
/// Other nodes are queried only if node access is configured.
pub(super) async fn add_ends(taken: &mut Taken, cluster: &Wanted, thresholds: &Thresholds) {
    let own = NodeId::from(&*taken.store.info().manager_id);
    let is_manager = |id: &NodeId| {
        taken.store.node(id).is_some_and(|node| node.manager.is_some() && node.is_up())
    };
    let may_be_given = |id: &NodeId| *id == own || cluster.endpoints.len() > 1 && is_manager(id);
    let mut wanted = failed(taken);
    wanted.retain(|node, _| may_be_given(node) || cluster.nodes.config.is_set());
    let given: Vec<&NodeId> = wanted.keys().filter(|node| may_be_given(node)).collect();
    let (mut ends, mut others) = (Vec::new(), Vec::new());
    let reading = async {
        tokio::join!(
            read_given(&cluster.endpoints, &wanted, given, &mut ends),
            read_others(taken.reached.as_ref(), &own, &wanted, cluster, &mut others),
        )
    };
    let _ = tokio::time::timeout(PATIENCE, reading).await;
    ends.append(&mut others);
    if ends.is_empty() {
        return;
    }
    for (task, end) in ends {
        taken.store.apply(Delta::Ended(task, end), taken.at);
    }
    taken.problems = crate::triage::problems(&taken.store, taken.at, thresholds);
}

/// Returns the failed tasks that problems refer to, grouped by node.
fn failed(taken: &Taken) -> BTreeMap<NodeId, Vec<FailedTask>> {
    let mut failed: BTreeMap<NodeId, Vec<FailedTask>> = BTreeMap::new();
    let all = taken.problems.iter().flat_map(|p| std::iter::once(p).chain(&p.folded));
    let named = all.flat_map(|p| &p.evidence).filter_map(|e| taken.store.task(e.task.as_ref()?));
    for task in named.filter(|task| task.state.is_failure()) {
        let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
        let tasks = failed.entry(node.clone()).or_default();
        if tasks.len() < MOST && tasks.iter().all(|(id, _)| *id != task.id) {
            tasks.push((task.id.clone(), Arc::clone(container)));
        }
    }
    failed
}

/// Fetches exit details from each endpoint for the tasks on that endpoint's node. Returns as soon
/// as all of `nodes` have responded.
async fn read_given(
    endpoints: &[Endpoint],
    wanted: &BTreeMap<NodeId, Vec<FailedTask>>,
    mut nodes: Vec<&NodeId>,
    ends: &mut Vec<EndedTask>,
) {
    let read = async |endpoint: &Endpoint| {
        let (engine, probe) = greet(Connector::new(endpoint.clone())).await.ok()?;
        let (node, tasks) = wanted.get_key_value(&NodeId::from(&*probe.info.manager_id))?;
        Some((node, read(&engine, tasks).await))
    };
    let mut reads: FuturesUnordered<_> = endpoints.iter().map(read).collect();
    while !nodes.is_empty()
        && let Some(read) = reads.next().await
    {
        if let Some((node, read)) = read {
            nodes.retain(|left| *left != node);
            ends.extend(read);
        }
    }
}

/// Fetches exit details from every node except `own`, if node access is configured.
async fn read_others(
    manager: Option<&Endpoint>,
    own: &NodeId,
    wanted: &BTreeMap<NodeId, Vec<FailedTask>>,
    cluster: &Wanted,
    ends: &mut Vec<EndedTask>,
) {
    let others: Vec<_> = wanted.iter().filter(|(node, _)| *node != own).collect();
    let Some(manager) = manager.filter(|_| !others.is_empty() && cluster.nodes.config.is_set())
    else {
        return;
    };
    let Ok((engine, _)) = greet(Connector::new(manager.clone())).await else { return };
    let (nodes, _) = NodeEngines::start(cluster.nodes.clone());
    nodes.use_manager(engine, own.clone());
    let read = async |(node, tasks): (&NodeId, &Vec<FailedTask>)| match nodes.engine(node).await {
        Ok(engine) => read(&engine, tasks).await,
        Err(_) => Vec::new(),
    };
    let mut reads: FuturesUnordered<_> = others.into_iter().map(read).collect();
    while let Some(read) = reads.next().await {
        ends.extend(read);
    }
}

async fn read(engine: &Engine, tasks: &[FailedTask]) -> Vec<EndedTask> {
    let mut ends = Vec::new();
    for (task, container) in tasks {
        // Skip containers that no longer exist.
        let end = engine.container_end(container).await.ok();
        ends.extend(end.map(|end| (task.clone(), end)));
    }
    ends
}
