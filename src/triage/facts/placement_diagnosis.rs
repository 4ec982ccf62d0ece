//! Works out, node by node, why the scheduler cannot place a waiting task.
//!
//! The engine's error counts each node under the first filter that rejects it, in this order:
//! readiness, resources, plugins, constraints, platform, host ports, replicas per node, volumes
//! (swarmkit `manager/scheduler`). The largest count therefore often refers to nodes that were
//! never eligible. This module reports the reason that applies to the eligible nodes instead.

use skep_base::sort::SharedSort;
use skep_cluster::scheduling::is_available;
use skep_cluster::{
    Node, NodeId, Task, TaskSpec,
    scheduling::{
        conflicts_with_port, holds_host_ports, host_bindings, is_at_replica_limit,
        meets_constraints, replica_limit, supports_platform,
    },
};

use crate::facts::{
    context::ServiceContext,
    error_class::{ErrorClass, PlacementFailure},
};

/// Reasons that make a node ineligible regardless of its current state.
const INELIGIBLE_REASONS: [PlacementFailure; 2] =
    [PlacementFailure::Constraints, PlacementFailure::Platform];

/// Reasons that can apply to an eligible, available node, in the order of the engine's filters.
const CAPACITY_REASONS: [PlacementFailure; 5] = [
    PlacementFailure::Resources,
    PlacementFailure::Plugin,
    PlacementFailure::Port,
    PlacementFailure::MaxPerNode,
    PlacementFailure::Volume,
];

/// Reasons that rule out a node regardless of its tasks, in the order of the engine's filters.
const NODE_REASONS: [PlacementFailure; 3] =
    [PlacementFailure::Unavailable, PlacementFailure::Constraints, PlacementFailure::Platform];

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

        let requirements = Requirements { s, spec: &newest.spec, reported_reasons };
        let checked_nodes = nodes_to_check(s, &tasks);
        let checks: Vec<NodeCheck<'a>> = checked_nodes
            .iter()
            .map(|&node| NodeCheck { node, reasons: requirements.rejection_reasons(node) })
            .collect();
        let (primary_reason, is_unexplained, secondary_reasons) =
            rank_reasons(&checks, reported_reasons);

        let accepted = || checks.iter().filter(|c| c.reasons.is_empty()).map(|c| c.node);
        let is_about_to_resolve = accepted().any(|node| has_just_changed(s, node));
        // A stopping task holds its ports and memory until it exits.
        let suitable_nodes = accepted()
            .filter(|node| !s.cx.store.tasks_on(&node.id).any(Task::is_stopping))
            .collect();

        Some(Self {
            spec: &newest.spec,
            tasks,
            primary_reason,
            is_unexplained,
            secondary_reasons,
            checked_nodes,
            suitable_nodes,
            is_about_to_resolve,
        })
    }
}

/// Returns the nodes that `tasks` are preassigned to, or else all nodes, sorted by hostname.
fn nodes_to_check<'a>(s: &ServiceContext<'a>, tasks: &[&Task]) -> Vec<&'a Node> {
    let assigned: Vec<&NodeId> = tasks.iter().filter_map(|task| task.node.as_ref()).collect();
    let is_candidate = |node: &&Node| assigned.is_empty() || assigned.contains(&&node.id);

    let mut nodes: Vec<&Node> = s.cx.store.nodes().filter(is_candidate).collect();
    nodes.shared_sort_by(|a, b| (&a.hostname, &a.id).cmp(&(&b.hostname, &b.id)));
    nodes
}

fn has_just_changed(s: &ServiceContext<'_>, node: &Node) -> bool {
    let changed_at = s.cx.state_since(node).max(node.updated);
    !s.cx.has_elapsed(changed_at, s.cx.thresholds.grace)
}

/// A node and all reasons why it cannot run the task.
struct NodeCheck<'a> {
    node: &'a Node,
    reasons: Vec<PlacementFailure>,
}

impl NodeCheck<'_> {
    fn has(&self, reason: PlacementFailure) -> bool {
        self.reasons.contains(&reason)
    }

    fn is_eligible(&self) -> bool {
        !INELIGIBLE_REASONS.iter().any(|reason| self.has(*reason))
    }
}

/// The requirements that a task places on a node.
struct Requirements<'s, 'a> {
    s: &'s ServiceContext<'a>,
    spec: &'a TaskSpec,
    reported_reasons: &'s [(PlacementFailure, u64)],
}

impl Requirements<'_, '_> {
    /// Returns all reasons why `node` cannot run the task, permanent ones first. Plugins and
    /// volumes are not in the model, so the engine's error is trusted if nothing else explains it.
    fn rejection_reasons(&self, node: &Node) -> Vec<PlacementFailure> {
        let spec = self.spec;
        let checks = [
            (PlacementFailure::Constraints, !meets_constraints(&spec.constraints, node)),
            (PlacementFailure::Platform, !supports_platform(&spec.platforms, node)),
            (PlacementFailure::Unavailable, !is_available(node)),
            (PlacementFailure::Resources, !spec.reserved.fits_in(&self.s.cx.store.free_on(node))),
            (PlacementFailure::Port, self.is_port_taken(node)),
            (PlacementFailure::MaxPerNode, self.has_max_replicas(node)),
        ];
        let mut reasons: Vec<PlacementFailure> =
            checks.iter().filter(|(_, rejects)| *rejects).map(|(reason, _)| *reason).collect();

        // The engine counts each node only once, so skip nodes that already match one
        // of its reasons.
        let is_explained =
            reasons.iter().any(|reason| NODE_REASONS.contains(reason) || self.is_reported(*reason));
        if !is_explained {
            let unmodeled = [PlacementFailure::Plugin, PlacementFailure::Volume];
            reasons.extend(unmodeled.into_iter().filter(|reason| self.is_reported(*reason)));
        }
        reasons
    }

    fn is_reported(&self, reason: PlacementFailure) -> bool {
        self.reported_reasons.iter().any(|(reported, _)| *reported == reason)
    }

    fn is_port_taken(&self, node: &Node) -> bool {
        let service = self.s.service;
        if host_bindings(service).next().is_none() {
            return false;
        }

        let store = self.s.cx.store;
        store
            .tasks_on(&node.id)
            .filter(|task| holds_host_ports(task))
            .filter_map(|task| store.service(&task.service))
            .flat_map(host_bindings)
            .any(|bound| conflicts_with_port(service, bound))
    }

    fn has_max_replicas(&self, node: &Node) -> bool {
        if replica_limit(self.spec.max_per_node).is_none() {
            return false;
        }

        let is_own = |task: &&Task| task.service == self.s.service.id && task.is_wanted();
        let count = self.s.cx.store.tasks_on(&node.id).filter(is_own).count();
        is_at_replica_limit(self.spec.max_per_node, count as u64)
    }
}

type SecondaryReasons<'a> = Vec<(PlacementFailure, Vec<&'a Node>)>;

/// Returns the primary reason, whether the model fails to explain it, and the secondary reasons.
fn rank_reasons<'a>(
    checks: &[NodeCheck<'a>],
    reported_reasons: &[(PlacementFailure, u64)],
) -> (PlacementFailure, bool, SecondaryReasons<'a>) {
    let eligible = Vec::from_iter(checks.iter().filter(|check| check.is_eligible()));
    if eligible.is_empty() {
        let (reason, closest) = closest_matches(checks);
        return (reason, checks.is_empty(), secondary_reasons(&closest, reason, true));
    }

    let mut available = eligible.clone();
    available.retain(|check| !check.has(PlacementFailure::Unavailable));
    if available.is_empty() {
        let reason = PlacementFailure::Unavailable;
        return (reason, false, secondary_reasons(&eligible, reason, true));
    }

    let node_count = |reason| available.iter().filter(|check| check.has(reason)).count() as u64;
    if let Some(reason) = most_common(&CAPACITY_REASONS, node_count, reported_reasons) {
        return (reason, false, secondary_reasons(&available, reason, false));
    }

    // The model shows no obstacle, so only the engine's error is left.
    let reported = |reason| reported_count(reason, reported_reasons);
    let reason = most_common(&CAPACITY_REASONS, reported, reported_reasons)
        .or_else(|| most_common(&NODE_REASONS, reported, reported_reasons))
        .unwrap_or(PlacementFailure::Resources);
    (reason, true, Vec::new())
}

/// Returns the ineligible nodes that come closest to being eligible, and the reason why they are
/// not. Nodes that meet the constraints but have the wrong platform are the closest.
fn closest_matches<'c, 'a>(
    ineligible: &'c [NodeCheck<'a>],
) -> (PlacementFailure, Vec<&'c NodeCheck<'a>>) {
    let wrong_platform =
        Vec::from_iter(ineligible.iter().filter(|check| !check.has(PlacementFailure::Constraints)));
    if wrong_platform.is_empty() {
        (PlacementFailure::Constraints, ineligible.iter().collect())
    } else {
        (PlacementFailure::Platform, wrong_platform)
    }
}

/// Returns the one of `reasons` with the highest nonzero `count`. Ties go to the reason that the
/// engine reports for more nodes, and then to the earlier reason.
fn most_common(
    reasons: &[PlacementFailure],
    count: impl Fn(PlacementFailure) -> u64,
    reported_reasons: &[(PlacementFailure, u64)],
) -> Option<PlacementFailure> {
    let applicable = reasons.iter().copied().rev().filter(|reason| count(*reason) > 0);
    applicable.max_by_key(|reason| (count(*reason), reported_count(*reason, reported_reasons)))
}

/// Returns the number of nodes for which the engine's error gives `reason`.
fn reported_count(reason: PlacementFailure, reported_reasons: &[(PlacementFailure, u64)]) -> u64 {
    // `max replicas per node limit exceed` has no number.
    reported_reasons.iter().filter(|(r, _)| *r == reason).map(|(_, n)| (*n).max(1)).sum()
}

/// Returns the secondary reasons on `nodes`. With `on_all`, a reason must apply to all of them.
fn secondary_reasons<'a>(
    nodes: &[&NodeCheck<'a>],
    primary_reason: PlacementFailure,
    on_all: bool,
) -> SecondaryReasons<'a> {
    let mut result: SecondaryReasons<'a> = Vec::new();
    for NodeCheck { node, reasons } in nodes {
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
