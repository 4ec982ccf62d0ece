//! Decides which nodes to read, and which of them are worth a login.

use std::{
    cell::LazyCell,
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    NodeId, Since, Subject,
    hosts::{HostQuery, Login},
};

use super::{EvidenceKey, EvidenceRequest, Situation, investigation::Plan, needs::open_problems};
use crate::{
    problem::RuleId,
    rules::containers::{has_faulty_container, taken_port},
};

/// The maximum number of nodes that are read. Those that are involved in a problem take priority.
const MAX_NODES: usize = 200;
/// How long the end of a task gives reason to read its node.
const SUSPICION_PERIOD: Duration = Duration::from_secs(10 * 60);
/// The maximum number of ended tasks that are examined, newest first.
const MAX_ENDED_TASKS: usize = 1_000;

/// The reasons to read one node.
#[derive(Default)]
struct Suspicion {
    /// True if the node itself has a problem.
    is_troubled: bool,
    /// The ports that its tasks could not bind.
    ports: BTreeSet<u32>,
}

/// Reads the nodes for which `is_wanted` holds. `login` is the default login policy. A node that is
/// involved in a problem can get a higher level.
pub(super) fn read_hosts(
    plan: &mut Plan<'_>,
    login: Login,
    is_wanted: impl Fn(&NodeId, Login) -> bool,
) {
    let store = plan.cx.store;
    let mut suspects = suspects(&plan.cx);
    // Only the other nodes can show whether a stopped proxy was the only one.
    let has_stopped_proxy = open_problems(&plan.cx).any(|p| p.rule == RuleId::ProxyStopped);
    let mut nodes = Vec::new();
    for node in store.nodes() {
        let suspicion = suspects.remove(&node.id);
        let is_suspect =
            suspicion.is_some() || has_stopped_proxy || has_faulty_container(store, node);
        let suspicion = suspicion.unwrap_or_default();
        let effort = if is_suspect { login.max(Login::IfExpected) } else { login };
        if suspicion.is_troubled || node.is_up() && !node.never_joined() {
            nodes.push((Reverse((is_suspect, node.manager.is_some())), node, effort, suspicion));
        }
    }
    if nodes.len() > MAX_NODES {
        nodes.select_nth_unstable_by_key(MAX_NODES, |(priority, node, ..)| (*priority, &node.id));
        nodes.truncate(MAX_NODES);
    }
    nodes.shared_sort_by_key(|(priority, node, ..)| (*priority, &node.id));

    let overlay_networks = LazyCell::new(|| {
        let attachable = store.networks().filter(|n| n.attachable && n.is_overlay());
        Arc::new(attachable.flat_map(|n| [n.name.clone(), n.id.as_str().into()]).collect())
    });
    nodes.retain(|(_, node, login, _)| is_wanted(&node.id, *login));
    for (_, node, login, suspicion) in nodes {
        plan.add_with_login(EvidenceKey::Host(node.id.clone()), login, || {
            let Suspicion { is_troubled, ports } = suspicion;
            Some(EvidenceRequest::Host(Box::new(HostQuery {
                node: node.clone(),
                login,
                reads_facts: is_troubled || !ports.is_empty() || login == Login::Always,
                ports,
                overlay_networks: Arc::clone(&overlay_networks),
            })))
        });
    }
}

/// Reads Traefik's files. Hosting panels run it as a standalone container on a manager, which has
/// to be found first.
pub(super) fn read_proxy_files(plan: &mut Plan<'_>, login: Login) {
    let store = plan.cx.store;
    if store.may_have_standalone_proxy() {
        let is_unread_manager = |id: &NodeId, _| {
            store.host(id).is_none() && store.node(id).is_some_and(|node| node.manager.is_some())
        };
        read_hosts(plan, login.min(Login::IfExpected), is_unread_manager);
    }
    for proxy in store.proxies_with_files() {
        let request =
            || Some(EvidenceRequest::ProxyFiles(store.proxy_file_query(proxy)?.into(), login));
        plan.add_with_login(EvidenceKey::ProxyFiles(proxy.id.clone()), login, request);
    }
}

/// Reads all nodes if a route depends on a standalone proxy or on the routing mesh.
pub(super) fn read_entrances(plan: &mut Plan<'_>) {
    let store = plan.cx.store;
    let mut routes = store.wiring().routes().iter();
    if routes.any(|route| store.lacks_proxy_service(route) || store.enters_through_mesh(route)) {
        read_hosts(plan, Login::Always, |_, _| true);
    }
    read_proxy_files(plan, Login::Always);
}

fn suspects<'s>(cx: &Situation<'s>) -> HashMap<&'s NodeId, Suspicion> {
    let mut suspects: HashMap<&NodeId, Suspicion> = HashMap::new();
    for problem in open_problems(cx) {
        let needs_host = [RuleId::NodeDown, RuleId::ManagerUnreachable, RuleId::PeerMissing];
        if let Subject::Node(id) = &problem.subject
            && needs_host.contains(&problem.rule)
        {
            suspects.entry(id).or_default().is_troubled = true;
        }
    }
    let ended = cx.store.abnormal_ends_since(Since::Ago(SUSPICION_PERIOD).resolve(cx.now));
    for task in ended.take(MAX_ENDED_TASKS) {
        let port = taken_port(cx.store, task);
        if let Some(node) = &task.node
            && (port.is_some() || task.may_have_been_restarted())
        {
            suspects.entry(node).or_default().ports.extend(port);
        }
    }
    suspects
}
