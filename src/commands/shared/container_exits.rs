//! Fetches the exit details of failed containers from their nodes, for one-shot commands.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{
    StreamExt,
    stream::{self, FuturesUnordered},
};

use crate::{
    access::NodeEngines,
    cluster::{ContainerExit, NodeId, Task, TaskId},
    connect::{ClusterTarget, Connector, Endpoint},
    engine::Engine,
    session::{Event, connect_and_probe},
    watcher::Watcher,
};

/// The total time allowed for all nodes. After that, problems only show what the Swarm reports.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of containers to inspect per node.
const MAX_TASKS_PER_NODE: usize = 16;
/// The number of containers that are inspected at once on one node.
const MAX_CONCURRENT_READS: usize = 4;

/// A task ID and its container ID.
type FailedTask = (TaskId, Arc<str>);

/// A task ID and the exit details of its container.
type TaskExit = (TaskId, ContainerExit);

/// Fetches exit details for the failed tasks that problems refer to, then recomputes the problems.
pub async fn add_container_exits(watcher: &mut Watcher, manager: &Engine, cluster: &ClusterTarget) {
    let store = watcher.store();
    let manager_node = NodeId::from(&*store.info().manager_id);
    let is_manager = |id: &NodeId| store.node(id).is_some_and(|n| n.manager.is_some() && n.is_up());
    let mut tasks: Vec<&Task> = watcher.tasks_to_inspect().collect();
    let is_on_down_node = |task: &Task| {
        task.node.as_ref().and_then(|id| store.node(id)).is_some_and(|node| !node.is_up())
    };
    tasks.retain(|task| !is_on_down_node(task));
    let exits = read_container_exits(&tasks, (manager, &manager_node), is_manager, cluster).await;
    if exits.is_empty() {
        return;
    }
    for (task, exit) in exits {
        watcher.handle_event(Event::ContainerExited(task, exit));
    }
    watcher.evaluate_all();
}

/// Fetches the exit details of `tasks`, as far as their nodes respond in time.
///
/// Every configured manager is queried, so the result doesn't depend on which one responded first.
/// Other nodes are queried if node access is configured, or if a task is worth a login.
pub async fn read_container_exits(
    tasks: &[&Task],
    (manager, manager_node): (&Engine, &NodeId),
    is_manager: impl Fn(&NodeId) -> bool,
    cluster: &ClusterTarget,
) -> Vec<TaskExit> {
    let may_have_endpoint =
        |id: &NodeId| id == manager_node || cluster.endpoints.len() > 1 && is_manager(id);
    let on_endpoints = group_by_node(tasks, |node, _| may_have_endpoint(node));
    let on_others = group_by_node(tasks, |node, task| {
        node != manager_node && (cluster.nodes.config.is_set() || task.needs_exit_details())
    });
    let (mut exits, mut others) = (Vec::new(), Vec::new());
    let reading = async {
        tokio::join!(
            read_from_endpoints(&cluster.endpoints, &on_endpoints, &mut exits),
            read_from_other_nodes(manager, manager_node, &on_others, cluster, &mut others),
        )
    };
    let _ = tokio::time::timeout(TIMEOUT, reading).await;
    exits.append(&mut others);
    exits
}

/// Groups the containers of the tasks for which `include` holds by their node.
fn group_by_node(
    tasks: &[&Task],
    include: impl Fn(&NodeId, &Task) -> bool,
) -> BTreeMap<NodeId, Vec<FailedTask>> {
    let mut by_node: BTreeMap<NodeId, Vec<FailedTask>> = BTreeMap::new();
    for task in tasks {
        let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
        if !include(node, task) {
            continue;
        }
        let tasks = by_node.entry(node.clone()).or_default();
        if tasks.len() < MAX_TASKS_PER_NODE && tasks.iter().all(|(id, _)| *id != task.id) {
            tasks.push((task.id.clone(), Arc::clone(container)));
        }
    }
    by_node
}

/// Fetches exit details from each endpoint for the tasks on that endpoint's node. Returns as soon
/// as all of those nodes have responded.
async fn read_from_endpoints(
    endpoints: &[Endpoint],
    tasks_by_node: &BTreeMap<NodeId, Vec<FailedTask>>,
    exits: &mut Vec<TaskExit>,
) {
    let mut nodes: Vec<&NodeId> = tasks_by_node.keys().collect();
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

/// Fetches exit details through node access, without prompting.
async fn read_from_other_nodes(
    manager: &Engine,
    manager_node: &NodeId,
    tasks_by_node: &BTreeMap<NodeId, Vec<FailedTask>>,
    cluster: &ClusterTarget,
    exits: &mut Vec<TaskExit>,
) {
    if tasks_by_node.is_empty() {
        return;
    }
    let (nodes, _) = NodeEngines::start(cluster.nodes.clone());
    nodes.use_manager(manager.clone(), manager_node.clone());
    let read = async |(node, tasks): (&NodeId, &Vec<FailedTask>)| match nodes.engine(node).await {
        Ok(engine) => read_exits(&engine, tasks).await,
        Err(_) => Vec::new(),
    };
    let mut reads: FuturesUnordered<_> = tasks_by_node.iter().map(read).collect();
    while let Some(read) = reads.next().await {
        exits.extend(read);
    }
}

async fn read_exits(engine: &Engine, tasks: &[FailedTask]) -> Vec<TaskExit> {
    let read = |(task, container): FailedTask| async move {
        Some((task, engine.container_exit_details(&container).await.ok()?))
    };
    let reads = stream::iter(tasks.to_vec()).map(read).buffered(MAX_CONCURRENT_READS);
    // Skip containers that no longer exist.
    reads.filter_map(std::future::ready).collect().await
}
