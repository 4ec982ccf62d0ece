//! Works out, node by node, why the scheduler cannot place a waiting task.
//!
//! The engine's error counts each node under the first filter that rejects it, in this order:
//! readiness, resources, plugins, constraints, platform, host ports, replicas per node, volumes
//! (swarmkit `manager/scheduler`). The largest count therefore often refers to nodes that were
//! never eligible. This module reports the reason that applies to the eligible nodes instead.

use crate::{
    cluster::{
        Availability, Node, NodeId, NodeState, PublishMode, Service, Task, TaskSpec, TaskState,
        supports, unmet,
    },
    triage::{
        ServiceContext,
        error_class::{NoNode, Why},
    },
};

/// Reasons that make a node ineligible regardless of its current state.
const NEVER_MEANT: [NoNode; 2] = [NoNode::Constraints, NoNode::Platform];

/// An analysis of why a service's waiting tasks cannot be scheduled.
#[derive(Debug)]
pub struct Refusal<'a> {
    /// The tasks that are waiting for a node.
    pub tasks: Vec<&'a Task>,
    /// The spec of the newest waiting task.
    pub spec: &'a TaskSpec,
    /// The primary reason on the eligible nodes.
    pub leads: NoNode,
    /// True if the model shows no obstacle, because it is incomplete or newer than the last
    /// scheduling attempt. The engine's error is then the only information.
    pub is_unexplained: bool,
    /// Secondary reasons, each with the nodes that it applies to.
    pub besides: Vec<(NoNode, Vec<&'a Node>)>,
    /// The nodes that were checked. These are all nodes, unless the tasks are preassigned.
    pub asked: Vec<&'a Node>,
    /// Nodes that could run the task now.
    pub free: Vec<&'a Node>,
    /// True if a suitable node has just changed, so the manager is about to schedule the task.
    pub is_about_to_end: bool,
}

impl<'a> Refusal<'a> {
    /// Analyzes the tasks that are waiting for a node. Returns `None` if there are none.
    pub fn of(s: &ServiceContext<'a>) -> Option<Self> {
        // Without the node list, only the engine's error can be reported.
        if !s.cx.store.nodes_known() {
            return None;
        }
        let tasks = s.because(|why| matches!(why, Why::NoNode(_)));
        let newest = *tasks.first()?;
        let stated = s.trouble.iter().find_map(|(task, why)| match why {
            Why::NoNode(reasons) if task.id == newest.id => Some(reasons.as_slice()),
            _ => None,
        })?;
        let asked = Asked { s, spec: &newest.spec, stated, ports: host_ports(s.service) };
        let meant: Vec<&NodeId> = tasks.iter().filter_map(|t| t.node.as_ref()).collect();
        let is_asked = |node: &&Node| meant.is_empty() || meant.contains(&&node.id);
        let mut nodes: Vec<&Node> = s.cx.store.nodes().filter(is_asked).collect();
        nodes.sort_by(|a, b| (&a.hostname, &a.id).cmp(&(&b.hostname, &b.id)));
        let refused: Vec<(&Node, Vec<NoNode>)> =
            nodes.iter().map(|node| (*node, asked.refuse(node))).collect();
        let (leads, is_unexplained, besides) = lead(&refused, stated);
        let (cx, grace) = (s.cx, s.cx.thresholds.grace);
        let is_new = |n: &Node| !cx.lasts(cx.state_since(n).max(n.updated), grace);
        let is_about_to_end =
            refused.iter().any(|(node, reasons)| reasons.is_empty() && is_new(node));
        // A stopping task holds its ports and memory until it exits.
        let stops = |node: &Node| s.cx.store.tasks_on(&node.id).any(Task::is_stopping);
        let free = refused.iter().filter(|(node, reasons)| reasons.is_empty() && !stops(node));
        let free = free.map(|(node, _)| *node).collect();
        Some(Self {
            spec: &newest.spec,
            tasks,
            leads,
            is_unexplained,
            besides,
            asked: nodes,
            free,
            is_about_to_end,
        })
    }
}

/// The requirements that a task places on a node.
struct Asked<'s, 'a> {
    s: &'s ServiceContext<'a>,
    spec: &'a TaskSpec,
    stated: &'s [(NoNode, u64)],
    ports: Vec<u32>,
}

impl Asked<'_, '_> {
    /// Returns all reasons why `node` cannot run the task, permanent ones first. Plugins and
    /// volumes are not in the model, so the engine's error is trusted if nothing else explains it.
    fn refuse(&self, node: &Node) -> Vec<NoNode> {
        let store = self.s.cx.store;
        let own = |t: &&Task| t.service == self.s.service.id && t.is_wanted();
        let checks = [
            (NoNode::Constraints, unmet(&self.spec.constraints, node).is_some()),
            (NoNode::Platform, !supports(&self.spec.platforms, node)),
            (NoNode::Unavailable, !takes_tasks(node)),
            (NoNode::Resources, !self.spec.reserved.fits(&store.free_on(node))),
            (NoNode::Port, !self.ports.is_empty() && self.is_port_taken(node)),
            (NoNode::MaxPerNode, {
                let most = self.spec.max_per_node;
                most > 0 && store.tasks_on(&node.id).filter(own).count() as u64 >= most
            }),
        ];
        let mut all: Vec<NoNode> =
            checks.iter().filter(|(_, refuses)| *refuses).map(|(reason, _)| *reason).collect();
        let said = |reason: &NoNode| self.stated.iter().any(|(r, _)| r == reason);
        let meant = !all.iter().any(|r| NEVER_MEANT.contains(r) || *r == NoNode::Unavailable);
        // The engine counts each node only once, so skip nodes that already match one of its
        // reasons.
        if meant && !all.iter().any(said) {
            all.extend([NoNode::Plugin, NoNode::Volume].iter().filter(|r| said(r)));
        }
        all
    }

    fn is_port_taken(&self, node: &Node) -> bool {
        let store = self.s.cx.store;
        let placed = |t: &&Task| t.is_wanted() && t.state.number() > TaskState::Pending.number();
        store.tasks_on(&node.id).filter(placed).any(|task| {
            store
                .service(&task.service)
                .is_some_and(|other| host_ports(other).iter().any(|p| self.ports.contains(p)))
        })
    }
}

/// Returns true if the node is ready and active.
pub fn takes_tasks(node: &Node) -> bool {
    node.state == NodeState::Ready && node.availability == Availability::Active
}

/// Returns the ports that a service publishes in host mode.
pub fn host_ports(service: &Service) -> Vec<u32> {
    let host = service.ports.iter().filter(|p| p.mode == PublishMode::Host && p.published > 0);
    host.map(|p| p.published).collect()
}

type Besides<'a> = Vec<(NoNode, Vec<&'a Node>)>;

/// Returns the primary reason, whether the model fails to explain it, and the secondary reasons.
fn lead<'a>(
    refused: &[(&'a Node, Vec<NoNode>)],
    stated: &[(NoNode, u64)],
) -> (NoNode, bool, Besides<'a>) {
    let first = |reasons: &[NoNode]| reasons.first().copied();
    let of = |is: &dyn Fn(Option<NoNode>) -> bool| -> Vec<&(&'a Node, Vec<NoNode>)> {
        refused.iter().filter(|(_, reasons)| is(first(reasons))).collect()
    };
    let would_do = of(&|r| !r.is_some_and(|r| NEVER_MEANT.contains(&r)));
    if would_do.is_empty() {
        // Nodes that meet the constraints but have the wrong platform are the closest match.
        let platform = of(&|r| r == Some(NoNode::Platform));
        let leads = if platform.is_empty() { NoNode::Constraints } else { NoNode::Platform };
        let nearest = if platform.is_empty() { refused.iter().collect() } else { platform };
        return (leads, refused.is_empty(), besides(&nearest, leads, true));
    }
    let available =
        of(&|r| r.is_none_or(|r| !NEVER_MEANT.contains(&r) && r != NoNode::Unavailable));
    if available.is_empty() {
        return (NoNode::Unavailable, false, besides(&would_do, NoNode::Unavailable, true));
    }
    let here = |reason: NoNode| {
        available.iter().filter(|(_, reasons)| reasons.contains(&reason)).count() as u64
    };
    let said = |reason: NoNode| -> u64 {
        // `max replicas per node limit exceed` has no number.
        stated.iter().filter(|(r, _)| *r == reason).map(|(_, n)| (*n).max(1)).sum()
    };
    // Break ties in the order in which the engine applies its filters.
    let most = |of: &[NoNode], counts: &dyn Fn(NoNode) -> u64| {
        let all = of.iter().copied().rev().filter(|r| counts(*r) > 0);
        all.max_by_key(|r| (counts(*r), said(*r)))
    };
    let order =
        [NoNode::Resources, NoNode::Plugin, NoNode::Port, NoNode::MaxPerNode, NoNode::Volume];
    if let Some(leads) = most(&order, &here) {
        return (leads, false, besides(&available, leads, false));
    }
    let all = [NoNode::Unavailable, NoNode::Constraints, NoNode::Platform];
    let leads = most(&order, &said).or_else(|| most(&all, &said)).unwrap_or(NoNode::Resources);
    (leads, true, Vec::new())
}

/// Returns the secondary reasons on `nodes`. With `on_all`, a reason must apply to all of them.
fn besides<'a>(nodes: &[&(&'a Node, Vec<NoNode>)], leads: NoNode, on_all: bool) -> Besides<'a> {
    let mut found: Besides<'a> = Vec::new();
    for (node, reasons) in nodes.iter().copied() {
        for reason in reasons.iter().filter(|r| **r != leads && !NEVER_MEANT.contains(r)) {
            match found.iter_mut().find(|(r, _)| r == reason) {
                Some((_, on)) => on.push(node),
                None => found.push((*reason, vec![node])),
            }
        }
    }
    found.retain(|(_, on)| !on_all || on.len() == nodes.len());
    found
}
