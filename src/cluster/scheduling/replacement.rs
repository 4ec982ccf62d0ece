//! Predicts the nodes on which the replacements of running tasks start.

use std::{collections::BTreeSet, sync::Arc};

use super::{Balancer, may_run_image};
use crate::{NodeId, Service, Store};

/// In a larger Swarm, a command doesn't load all tasks only to learn which nodes are the emptiest.
const MAX_NODES_LOADED: usize = 32;

/// Running tasks of one service that a change replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The service, with the image and the placement that it has after the change.
    pub service: Arc<Service>,
    /// The node of each task that is replaced.
    pub from: Vec<NodeId>,
    pub starts_first: bool,
    /// The node that the tasks are evicted from.
    pub vacated: Option<NodeId>,
}

/// Returns the nodes that each of `replacements` may get a task on. These are the tasks' current
/// nodes, and those that the scheduler prefers.
pub fn likely_nodes(replacements: &[&Replacement], store: &Store) -> Vec<BTreeSet<NodeId>> {
    let vacated = BTreeSet::from_iter(replacements.iter().flat_map(|r| &r.vacated));
    let replaced: usize = replacements.iter().map(|replacement| replacement.from.len()).sum();
    let knows_loads = store.has_all_tasks() || store.nodes().count() <= MAX_NODES_LOADED;

    let mut balancer = None;
    let mut results = Vec::new();
    for replacement in replacements {
        let Replacement { service, from, .. } = replacement;
        let eligible = store.nodes().filter(|node| may_run_image(service, node));
        let mut candidates = BTreeSet::from_iter(eligible.map(|node| node.id.clone()));
        candidates.retain(|node| !vacated.contains(node));

        let current = from.iter().filter(|node| candidates.contains(*node));
        let mut nodes = BTreeSet::from_iter(current.cloned());
        if candidates.len() == 1 {
            nodes = candidates;
        } else if nodes != candidates && knows_loads && !service.mode.is_global() {
            // The other services' tasks move at the same time, and change the loads of the nodes.
            let slack = (replaced - from.len()) as u64;
            let balancer = balancer.get_or_insert_with(|| Balancer::new(store));
            nodes.extend(balancer.preferred_nodes(replacement, &candidates, slack));
        }
        results.push(nodes);
    }
    results
}
