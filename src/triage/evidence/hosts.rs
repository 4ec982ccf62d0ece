//! Decides which nodes to read, and which of them are worth a login.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use super::EvidenceRequest;
use crate::{
    cluster::{HostQuery, Login, Node, NodeId, Store, Subject, Task, Timestamp},
    order::Order,
    triage::{
        Problem, RuleId,
        rules::containers::{has_faulty_container, taken_port},
    },
};

/// The maximum number of nodes that are read. Those that are involved in a problem take priority.
const MAX_NODES: usize = 200;
/// How long the end of a task gives reason to read its node.
const SUSPICION_PERIOD: Duration = Duration::from_secs(10 * 60);

impl From<HostQuery> for EvidenceRequest {
    fn from(query: HostQuery) -> Self {
        Self::Host(query.into())
    }
}

/// Returns a query for each node. `login` applies unless the node gives reason for more effort.
pub fn host_queries(
    store: &Store,
    problems: &[Arc<Problem>],
    login: Login,
    now: Timestamp,
) -> Vec<HostQuery> {
    let open = problems.iter().filter(|problem| problem.resolved_at.is_none());
    let open = Vec::from_iter(open.flat_map(|problem| problem.with_related()));
    let troubled: HashSet<&NodeId> = open.iter().copied().filter_map(node_to_explain).collect();
    // Only the other nodes can show whether a stopped proxy was the only one.
    let has_stopped_proxy = open.iter().any(|problem| problem.rule == RuleId::ProxyStopped);
    let mut nodes = Vec::new();
    for node in store
        .nodes()
        .filter(|node| troubled.contains(&node.id) || node.is_up() && !node.never_joined())
    {
        let ports: BTreeSet<u32> =
            recently_ended(store, node, now).filter_map(|task| taken_port(store, task)).collect();
        let needs_facts = troubled.contains(&node.id) || !ports.is_empty();
        let is_suspect = needs_facts
            || has_stopped_proxy
            || recently_ended(store, node, now).any(Task::may_have_been_restarted)
            || has_faulty_container(store, node);
        nodes.push((node, is_suspect, needs_facts, ports));
    }
    nodes.order_by_key(|(node, is_suspect, ..)| {
        (Reverse((*is_suspect, node.manager.is_some())), &node.id)
    });

    let attachable = store.networks().filter(|network| network.attachable && network.is_overlay());
    let overlay_networks =
        Arc::new(attachable.flat_map(|n| [n.name.clone(), n.id.as_str().into()]).collect());
    let queries =
        nodes.into_iter().take(MAX_NODES).map(|(node, is_suspect, needs_facts, ports)| HostQuery {
            node: node.clone(),
            login: if is_suspect { login.max(Login::IfExpected) } else { login },
            reads_facts: needs_facts || login == Login::Always,
            ports,
            overlay_networks: Arc::clone(&overlay_networks),
        });
    queries.collect()
}

/// Returns the requests that routes need if they depend on a standalone proxy or the routing mesh.
pub fn entrance_evidence(store: &Store, now: Timestamp) -> Vec<EvidenceRequest> {
    let mut routes = store.wiring().routes().iter();
    if !routes.any(|route| store.lacks_proxy_service(route) || store.enters_through_mesh(route)) {
        return Vec::new();
    }
    host_queries(store, &[], Login::Always, now).into_iter().map(EvidenceRequest::from).collect()
}

fn node_to_explain(problem: &Problem) -> Option<&NodeId> {
    let Subject::Node(id) = &problem.subject else { return None };
    matches!(problem.rule, RuleId::NodeDown | RuleId::ManagerUnreachable | RuleId::PeerMissing)
        .then_some(id)
}

fn recently_ended<'s>(
    store: &'s Store,
    node: &Node,
    now: Timestamp,
) -> impl Iterator<Item = &'s Task> {
    let ended = store.tasks_on(&node.id).filter(|task| task.state.is_terminal());
    ended.filter(move |task| task.since.is_some_and(|at| at.age(now) < SUSPICION_PERIOD))
}
