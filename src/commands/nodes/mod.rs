//! `skep nodes`: lists every node with its access method and host metrics.

mod text;

use std::{collections::HashSet, io::IsTerminal, time::Duration};

use anyhow::{Result, anyhow, bail};
use serde_json::{Value, json};
use skep_base::sort::SharedSort;
use skep_cluster::{Node, NodeId, StatePart, Store};
use skep_engine::{
    Engine,
    connect::{ClusterTarget, Connector, prompts::request_logins},
};
use skep_session::{
    Needs, Selected, StateLoader,
    access::{NodeAccess, NodeAccessStatus, NodeEngines},
    select_managers, try_logins,
};

pub use self::text::nodes_text;
use crate::CommandContext;
use crate::shared::{
    error::{UNKNOWN, WithExitCode},
    output::{print, print_notices},
    read_swarms::swarm_scope,
    swarm_access::swarm_access,
    table::json_text,
};

/// The time between the two readings that give the share of a host's CPUs. The kernel counts in
/// steps of 10 ms, so a shorter period would be too coarse.
const CPU_PERIOD: Duration = Duration::from_millis(250);

/// The arguments of `skep nodes`.
#[derive(Debug, clap::Args)]
pub struct NodesArgs {
    /// Prompt for host keys, passphrases and passwords on nodes that require them
    #[arg(long)]
    pub login: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The data for one row of the node table.
pub struct NodeRow {
    /// The node as reported by the Swarm.
    pub node: Node,
    /// The data collected from the node itself.
    pub details: NodeAccessStatus,
    /// The share of the host's CPUs that was busy, from 0 to 1.
    pub cpu_share: Option<f64>,
}

/// Prints the nodes of every Swarm. Exits with [`UNKNOWN`] if a Swarm can't be read.
pub async fn run(cx: &CommandContext<'_>, args: &NodesArgs) -> Result<u8> {
    let NodesArgs { login, json } = *args;
    if login && !std::io::stdin().is_terminal() {
        bail!("--login requires stdin to be a terminal");
    }
    print_notices(&cx.notices);
    let mut swarms = Vec::new();
    let mut errors = Vec::new();
    let mut seen_ids = HashSet::new();
    for cluster in &cx.clusters {
        for swarm in read_cluster_nodes(cx, cluster, login).await {
            match swarm {
                Ok((id, rows)) if id.is_empty() || seen_ids.insert(id.clone()) => swarms.push(rows),
                Ok(_) => {}
                Err(error) => errors.push(error.to_string()),
            }
        }
    }
    if swarms.is_empty() {
        return Err(anyhow!(errors.join("; "))).exit_code(UNKNOWN);
    }
    print_notices(&errors);
    let text = if json {
        let nodes = swarms.iter().flatten().map(node_json).collect();
        json_text(&json!({ "nodes": Value::Array(nodes) }))
    } else {
        swarms.iter().map(|rows| nodes_text(rows)).collect::<Vec<_>>().join("\n").into()
    };
    print(&text)?;
    Ok(if errors.is_empty() { 0 } else { UNKNOWN })
}

/// A Swarm's ID and its nodes.
type SwarmNodes = (String, Vec<NodeRow>);

/// Reads the nodes of each Swarm behind the cluster's endpoints, using the first manager of that
/// Swarm to respond.
async fn read_cluster_nodes(
    cx: &CommandContext<'_>,
    cluster: &ClusterTarget,
    login: bool,
) -> Vec<Result<SwarmNodes>> {
    let managers: Vec<_> = cluster.endpoints.iter().cloned().map(Connector::new).collect();
    if login {
        request_logins(try_logins(&managers).await.0).await;
    }
    let loader = StateLoader::on_demand(Needs::nodes(), managers.len());
    let (selected, errors) = select_managers(managers, &loader, &swarm_scope(cluster)).await;
    let mut swarms = Vec::new();
    for Selected { manager, data: (store, _), .. } in selected {
        swarms.push(read_swarm_nodes(cx, cluster, manager.engine, &store, login).await);
    }
    if swarms.is_empty() || cluster.may_span_clusters && swarms.len() > 1 {
        swarms.extend(errors.into_iter().map(|error| Err(error.into())));
    }
    swarms
}

async fn read_swarm_nodes(
    cx: &CommandContext<'_>,
    cluster: &ClusterTarget,
    engine: Engine,
    store: &Store,
    login: bool,
) -> Result<SwarmNodes> {
    if !store.nodes_known() {
        let reason = store.unavailable().reason(StatePart::Nodes).map(ToString::to_string);
        bail!("can't list the nodes: {}", reason.as_deref().unwrap_or("the Swarm has no leader"));
    }
    let mut listed = Vec::from_iter(store.nodes().cloned());
    listed.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let settings = if login { cluster.nodes.on_request() } else { cluster.nodes.clone() };
    let (engines, _) = NodeEngines::start(settings);
    engines.set_swarm_access(swarm_access(cluster, &cx.history, &store.info().id));
    engines.use_manager(engine, NodeId::from(&*store.info().manager_id));
    if login {
        engines.log_in(&Vec::from_iter(listed.iter().map(|node| node.id.clone()))).await;
    }
    let inspect = |node: Node| {
        let engines = engines.clone();
        async move {
            let details = engines.status(&node.id).await;
            let cpu_share = measure_cpu(&engines, &node.id, &details).await;
            NodeRow { node, details, cpu_share }
        }
    };
    let rows = futures_util::future::join_all(listed.into_iter().map(inspect)).await;
    Ok((store.info().id.to_string(), rows))
}

/// Reads a host again, and returns the share of its CPUs that was busy since the `first` reading.
async fn measure_cpu(
    engines: &NodeEngines,
    node: &NodeId,
    first: &NodeAccessStatus,
) -> Option<f64> {
    let earlier = first.machine.as_ref()?.cpu_time?;
    tokio::time::sleep(CPU_PERIOD).await;
    engines.poll(node.clone());
    engines.status(node).await.machine?.cpu_time?.share_since(earlier)
}

/// Returns a node as JSON, with null for unknown values. Fields may be added but never renamed.
pub fn node_json(row: &NodeRow) -> Value {
    let node = &row.node;
    let access = &row.details.access;
    let machine = row.details.machine.as_deref().cloned().unwrap_or_default();
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let percent = |share: f64| (share * 1_000.0).round() / 10.0;
    let (reason, hint) = match access {
        NodeAccess::Unreachable { reason, hint } => (Some(reason.clone()), Some(hint)),
        _ => (machine.read_error.as_ref().map(ToString::to_string), None),
    };
    json!({
        "id": node.id.as_str(),
        "hostname": &*node.hostname,
        "reach": access.label(),
        "why": reason,
        "hint": hint,
        "engine": machine.engine.as_deref().map(str::to_owned).or_else(|| text(&node.engine)),
        "kernel": machine.kernel,
        "os": machine.os,
        "arch": machine.arch.as_deref().map(str::to_owned).or_else(|| text(&node.arch)),
        "cgroup": machine.cgroup,
        "storage": machine.storage,
        "cpu_percent": row.cpu_share.map(percent),
        "mem_percent": machine.memory_share().map(percent),
        "disk_percent": machine.disk_share().map(percent),
        "load1": machine.load.map(|load| load[0]),
        "mem_total": machine.memory.or(Some(node.memory).filter(|n| *n > 0)),
        "mem_available": machine.available_memory,
        "disk_total": machine.disk.map(|disk| disk.total),
        "disk_free": machine.disk.map(|disk| disk.free),
        "containerd_disk_total": machine.containerd_disk.map(|disk| disk.total),
        "containerd_disk_free": machine.containerd_disk.map(|disk| disk.free),
        "uptime_s": machine.uptime.map(|time| time.as_secs()),
    })
}
