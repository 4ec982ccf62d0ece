//! Fetches the exit details of failed containers from their nodes, for one-shot commands.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::{
    cluster::{ContainerExit, NodeId, TaskId},
    connect::{ClusterTarget, Connector, Endpoint},
    engine::Engine,
    session::{Event, NodeEngines, connect_and_probe},
    watcher::Watcher,
};

/// The total time allowed for all nodes. After that, problems only show what the Swarm reports.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of containers to inspect per node.
const MAX_TASKS_PER_NODE: usize = 16;

/// A task ID and its container ID.
type FailedTask = (TaskId, Arc<str>);

/// A task ID and the exit details of its container.
type TaskExit = (TaskId, ContainerExit);

/// Fetches exit details for the failed tasks that problems refer to, then recomputes the problems.
///
/// Every configured manager is queried, so the result doesn't depend on which one responded first.
/// Other nodes are queried only if node access is configured.
pub(super) async fn add_container_exits(
    watcher: &mut Watcher,
    manager: &Engine,
    cluster: &ClusterTarget,
) {
    let manager_node = NodeId::from(&*watcher.store().info().manager_id);
    let is_manager = |id: &NodeId| {
        watcher.store().node(id).is_some_and(|node| node.manager.is_some() && node.is_up())
    };
    let may_have_endpoint =
        |id: &NodeId| *id == manager_node || cluster.endpoints.len() > 1 && is_manager(id);
    let mut tasks_by_node = failed_tasks_by_node(watcher);
    tasks_by_node.retain(|node, _| may_have_endpoint(node) || cluster.nodes.config.is_set());
    let endpoint_nodes: Vec<&NodeId> =
        tasks_by_node.keys().filter(|node| may_have_endpoint(node)).collect();
    let (mut exits, mut others) = (Vec::new(), Vec::new());
    let reading = async {
        tokio::join!(
            read_from_endpoints(&cluster.endpoints, &tasks_by_node, endpoint_nodes, &mut exits),
            read_from_other_nodes(manager, &manager_node, &tasks_by_node, cluster, &mut others),
        )
    };
    let _ = tokio::time::timeout(TIMEOUT, reading).await;
    exits.append(&mut others);
    if exits.is_empty() {
        return;
    }
    for (task, exit) in exits {
        watcher.handle_event(Event::ContainerExited(task, exit));
    }
    watcher.evaluate_all();
}

/// Returns the failed tasks that problems refer to, grouped by node.
fn failed_tasks_by_node(watcher: &Watcher) -> BTreeMap<NodeId, Vec<FailedTask>> {
    let mut by_node: BTreeMap<NodeId, Vec<FailedTask>> = BTreeMap::new();
    for task in watcher.failed_evidence_tasks() {
        let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
        let tasks = by_node.entry(node.clone()).or_default();
        if tasks.len() < MAX_TASKS_PER_NODE && tasks.iter().all(|(id, _)| *id != task.id) {
            tasks.push((task.id.clone(), Arc::clone(container)));
        }
    }
    by_node
}

/// Fetches exit details from each endpoint for the tasks on that endpoint's node. Returns as soon
/// as all of `nodes` have responded.
async fn read_from_endpoints(
    endpoints: &[Endpoint],
    tasks_by_node: &BTreeMap<NodeId, Vec<FailedTask>>,
    mut nodes: Vec<&NodeId>,
    exits: &mut Vec<TaskExit>,
) {
    let read = async |endpoint: &Endpoint| {
        let (engine, probe) = connect_and_probe(Connector::new(endpoint.clone())).await.ok()?;
        let (node, tasks) = tasks_by_node.get_key_value(&NodeId::from(&*probe.info.manager_id))?;
        Some((node, read_exits(&engine, tasks).await))
    };
    let mut reads: FuturesUnordered<_> = endpoints.iter().map(read).collect();
    while !nodes.is_empty()
        && let Some(read) = reads.next().await
    {
        if let Some((node, read)) = read {
            nodes.retain(|pending| *pending != node);
            exits.extend(read);
        }
    }
}

/// Fetches exit details from every node except `manager_node`, if node access is configured.
async fn read_from_other_nodes(
    manager: &Engine,
    manager_node: &NodeId,
    tasks_by_node: &BTreeMap<NodeId, Vec<FailedTask>>,
    cluster: &ClusterTarget,
    exits: &mut Vec<TaskExit>,
) {
    let others: Vec<_> = tasks_by_node.iter().filter(|(node, _)| *node != manager_node).collect();
    if others.is_empty() || !cluster.nodes.config.is_set() {
        return;
    }
    let (nodes, _) = NodeEngines::start(cluster.nodes.clone());
    nodes.use_manager(manager.clone(), manager_node.clone());
    let read = async |(node, tasks): (&NodeId, &Vec<FailedTask>)| match nodes.engine(node).await {
        Ok(engine) => read_exits(&engine, tasks).await,
        Err(_) => Vec::new(),
    };
    let mut reads: FuturesUnordered<_> = others.into_iter().map(read).collect();
    while let Some(read) = reads.next().await {
        exits.extend(read);
    }
}

async fn read_exits(engine: &Engine, tasks: &[FailedTask]) -> Vec<TaskExit> {
    let mut exits = Vec::new();
    for (task, container) in tasks {
        // Skip containers that no longer exist.
        let exit = engine.container_exit_details(container).await.ok();
        exits.extend(exit.map(|exit| (task.clone(), exit)));
    }
    exits
}
