//! Works out, node by node, why the scheduler cannot place a waiting task.
//!
//! The engine's error counts each node under the first filter that rejects it, in this order:
//! readiness, resources, plugins, constraints, platform, host ports, replicas per node, volumes
//! (swarmkit `manager/scheduler`). The largest count therefore often refers to nodes that were
//! never eligible. This module reports the reason that applies to the eligible nodes instead.

use skep_base::sort::SharedSort;
use skep_cluster::{
    Availability, Node, NodeId, NodeState, PublishMode, Service, Task, TaskSpec, TaskState,
    scheduling::{supports_platform, unmet_constraint},
};

use crate::facts::{
    context::ServiceContext,
    error_class::{ErrorClass, PlacementFailure},
};

/// Reasons that make a node ineligible regardless of its current state.
const INELIGIBLE_REASONS: [PlacementFailure; 2] =
    [PlacementFailure::Constraints, PlacementFailure::Platform];

/// An analysis of why a service's waiting tasks cannot be scheduled.
#[derive(Debug)]
pub struct PlacementDiagnosis<'a> {
    /// The tasks that are waiting for a node.
    pub tasks: Vec<&'a Task>,
    /// The spec of the newest waiting task.
    pub spec: &'a TaskSpec,
    /// The primary reason on the eligible nodes.
    pub primary_reason: PlacementFailure,
    /// True if the model shows no obstacle, because it is incomplete or newer than the last
    /// scheduling attempt. The engine's error is then the only information.
    pub is_unexplained: bool,
    /// Secondary reasons, each with the nodes that it applies to.
    pub secondary_reasons: Vec<(PlacementFailure, Vec<&'a Node>)>,
    /// The nodes that were checked. These are all nodes, unless the tasks are preassigned.
    pub checked_nodes: Vec<&'a Node>,
    /// Nodes that could run the task now.
    pub suitable_nodes: Vec<&'a Node>,
    /// True if a suitable node has just changed, so the manager is about to schedule the task.
    pub is_about_to_resolve: bool,
}

impl<'a> PlacementDiagnosis<'a> {
    /// Analyzes the tasks that are waiting for a node. Returns `None` if there are none.
    pub fn analyze(s: &ServiceContext<'a>) -> Option<Self> {
        // Without the node list, only the engine's error can be reported.
        if !s.cx.store.nodes_known() {
            return None;
        }
        let tasks = s.tasks_with_error(|class| matches!(class, ErrorClass::Unschedulable(_)));
        let newest = *tasks.first()?;
        let reported_reasons = s.task_errors.iter().find_map(|(task, class)| match class {
            ErrorClass::Unschedulable(reasons) if task.id == newest.id => Some(reasons.as_slice()),
            _ => None,
        })?;
        let requirements =
            Requirements { s, spec: &newest.spec, reported_reasons, ports: host_ports(s.service) };
        let assigned_nodes: Vec<&NodeId> = tasks.iter().filter_map(|t| t.node.as_ref()).collect();
        let is_candidate =
            |node: &&Node| assigned_nodes.is_empty() || assigned_nodes.contains(&&node.id);
        let mut nodes: Vec<&Node> = s.cx.store.nodes().filter(is_candidate).collect();
        nodes.shared_sort_by(|a, b| (&a.hostname, &a.id).cmp(&(&b.hostname, &b.id)));
        let rejections: Vec<(&Node, Vec<PlacementFailure>)> =
            nodes.iter().map(|node| (*node, requirements.rejection_reasons(node))).collect();
        let (primary_reason, is_unexplained, secondary_reasons) =
            rank_reasons(&rejections, reported_reasons);
        let cx = s.cx;
        let grace = s.cx.thresholds.grace;
        let is_new = |n: &Node| !cx.has_elapsed(cx.state_since(n).max(n.updated), grace);
        let is_about_to_resolve =
            rejections.iter().any(|(node, reasons)| reasons.is_empty() && is_new(node));
        // A stopping task holds its ports and memory until it exits.
        let has_stopping_task = |node: &Node| s.cx.store.tasks_on(&node.id).any(Task::is_stopping);
        let free = rejections
            .iter()
            .filter(|(node, reasons)| reasons.is_empty() && !has_stopping_task(node));
        let free = free.map(|(node, _)| *node).collect();
        Some(Self {
            spec: &newest.spec,
            tasks,
            primary_reason,
            is_unexplained,
            secondary_reasons,
            checked_nodes: nodes,
            suitable_nodes: free,
            is_about_to_resolve,
        })
    }
}

/// The requirements that a task places on a node.
struct Requirements<'s, 'a> {
    s: &'s ServiceContext<'a>,
    spec: &'a TaskSpec,
    reported_reasons: &'s [(PlacementFailure, u64)],
    ports: Vec<u32>,
}

impl Requirements<'_, '_> {
    /// Returns all reasons why `node` cannot run the task, permanent ones first. Plugins and
    /// volumes are not in the model, so the engine's error is trusted if nothing else explains it.
    fn rejection_reasons(&self, node: &Node) -> Vec<PlacementFailure> {
        let store = self.s.cx.store;
        let own = |t: &&Task| t.service == self.s.service.id && t.is_wanted();
        let checks = [
            (
                PlacementFailure::Constraints,
                unmet_constraint(&self.spec.constraints, node).is_some(),
            ),
            (PlacementFailure::Platform, !supports_platform(&self.spec.platforms, node)),
            (PlacementFailure::Unavailable, !is_available(node)),
            (PlacementFailure::Resources, !self.spec.reserved.fits_in(&store.free_on(node))),
            (PlacementFailure::Port, !self.ports.is_empty() && self.is_port_taken(node)),
            (PlacementFailure::MaxPerNode, {
                let limit = self.spec.max_per_node;
                limit > 0 && store.tasks_on(&node.id).filter(own).count() as u64 >= limit
            }),
        ];
        let mut all: Vec<PlacementFailure> =
            checks.iter().filter(|(_, rejects)| *rejects).map(|(reason, _)| *reason).collect();
        let is_reported =
            |reason: &PlacementFailure| self.reported_reasons.iter().any(|(r, _)| r == reason);
        let is_eligible = !all
            .iter()
            .any(|r| INELIGIBLE_REASONS.contains(r) || *r == PlacementFailure::Unavailable);
        // The engine counts each node only once, so skip nodes that already match one
        // of its reasons.
        if is_eligible && !all.iter().any(is_reported) {
            all.extend(
                [PlacementFailure::Plugin, PlacementFailure::Volume]
                    .iter()
                    .filter(|r| is_reported(r)),
            );
        }
        all
    }

    fn is_port_taken(&self, node: &Node) -> bool {
        let store = self.s.cx.store;
        let placed = |t: &&Task| t.is_wanted() && t.state.ordinal() > TaskState::Pending.ordinal();
        store.tasks_on(&node.id).filter(placed).any(|task| {
            store
                .service(&task.service)
                .is_some_and(|other| host_ports(other).iter().any(|p| self.ports.contains(p)))
        })
    }
}

/// Returns true if the node is ready and active.
pub fn is_available(node: &Node) -> bool {
    node.state == NodeState::Ready && node.availability == Availability::Active
}

/// Returns the ports that a service publishes in host mode.
pub fn host_ports(service: &Service) -> Vec<u32> {
    let host = service.ports.iter().filter(|p| p.mode == PublishMode::Host && p.published > 0);
    host.map(|p| p.published).collect()
}

type SecondaryReasons<'a> = Vec<(PlacementFailure, Vec<&'a Node>)>;

/// Returns the primary reason, whether the model fails to explain it, and the secondary reasons.
fn rank_reasons<'a>(
    rejections: &[(&'a Node, Vec<PlacementFailure>)],
    reported_reasons: &[(PlacementFailure, u64)],
) -> (PlacementFailure, bool, SecondaryReasons<'a>) {
    let first = |reasons: &[PlacementFailure]| reasons.first().copied();
    let nodes_where = |predicate: &dyn Fn(Option<PlacementFailure>) -> bool| -> Vec<&(&'a Node, Vec<PlacementFailure>)> {
        rejections.iter().filter(|(_, reasons)| predicate(first(reasons))).collect()
    };
    let eligible = nodes_where(&|r| !r.is_some_and(|r| INELIGIBLE_REASONS.contains(&r)));
    if eligible.is_empty() {
        // Nodes that meet the constraints but have the wrong platform are the closest match.
        let platform = nodes_where(&|r| r == Some(PlacementFailure::Platform));
        let primary_reason = if platform.is_empty() {
            PlacementFailure::Constraints
        } else {
            PlacementFailure::Platform
        };
        let nearest = if platform.is_empty() { rejections.iter().collect() } else { platform };
        return (
            primary_reason,
            rejections.is_empty(),
            secondary_reasons(&nearest, primary_reason, true),
        );
    }
    let available = nodes_where(&|r| {
        r.is_none_or(|r| !INELIGIBLE_REASONS.contains(&r) && r != PlacementFailure::Unavailable)
    });
    if available.is_empty() {
        return (
            PlacementFailure::Unavailable,
            false,
            secondary_reasons(&eligible, PlacementFailure::Unavailable, true),
        );
    }
    let node_count = |reason: PlacementFailure| {
        available.iter().filter(|(_, reasons)| reasons.contains(&reason)).count() as u64
    };
    let reported_count = |reason: PlacementFailure| -> u64 {
        // `max replicas per node limit exceed` has no number.
        reported_reasons.iter().filter(|(r, _)| *r == reason).map(|(_, n)| (*n).max(1)).sum()
    };
    // Break ties in the order in which the engine applies its filters.
    let most_common = |nodes_where: &[PlacementFailure],
                       counts: &dyn Fn(PlacementFailure) -> u64| {
        let all = nodes_where.iter().copied().rev().filter(|r| counts(*r) > 0);
        all.max_by_key(|r| (counts(*r), reported_count(*r)))
    };
    let order = [
        PlacementFailure::Resources,
        PlacementFailure::Plugin,
        PlacementFailure::Port,
        PlacementFailure::MaxPerNode,
        PlacementFailure::Volume,
    ];
    if let Some(primary_reason) = most_common(&order, &node_count) {
        return (primary_reason, false, secondary_reasons(&available, primary_reason, false));
    }
    let all =
        [PlacementFailure::Unavailable, PlacementFailure::Constraints, PlacementFailure::Platform];
    let primary_reason = most_common(&order, &reported_count)
        .or_else(|| most_common(&all, &reported_count))
        .unwrap_or(PlacementFailure::Resources);
    (primary_reason, true, Vec::new())
}

/// Returns the secondary reasons on `nodes`. With `on_all`, a reason must apply to all of them.
fn secondary_reasons<'a>(
    nodes: &[&(&'a Node, Vec<PlacementFailure>)],
    primary_reason: PlacementFailure,
    on_all: bool,
) -> SecondaryReasons<'a> {
    let mut result: SecondaryReasons<'a> = Vec::new();
    for (node, reasons) in nodes.iter().copied() {
        for reason in
            reasons.iter().filter(|r| **r != primary_reason && !INELIGIBLE_REASONS.contains(r))
        {
            match result.iter_mut().find(|(r, _)| r == reason) {
                Some((_, affected)) => affected.push(node),
                None => result.push((*reason, vec![node])),
            }
        }
    }
    result.retain(|(_, affected)| !on_all || affected.len() == nodes.len());
    result
}
