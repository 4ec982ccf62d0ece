//! Finds services that would lose most or all of their replicas if a single node failed.

use std::collections::{BTreeSet, HashMap};

use skep_base::sort::SharedSort;

use crate::{Mode, NodeId, Service, ServiceId, Store};

/// The effect on a service of losing one node, before its tasks are rescheduled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLossImpact {
    pub node: NodeId,
    /// The number of tasks running on the node.
    pub lost: u64,
    /// The number of tasks running on other nodes.
    pub remaining: u64,
    /// The desired number of replicas.
    pub desired: u64,
}

impl NodeLossImpact {
    /// Returns true if the service would have no running tasks left.
    pub fn is_total(&self) -> bool {
        self.lost > 0 && self.remaining == 0
    }

    /// Returns true if fewer than half of the desired replicas would be left.
    pub fn is_below_half(&self) -> bool {
        self.lost > 0 && self.remaining * 2 < self.desired
    }
}

/// Returns the replica count of a replicated service that is not scaled to 0. Global services are
/// excluded because each of their tasks serves only its own node.
fn replicas(service: &Service) -> Option<u64> {
    match service.mode {
        Mode::Replicated(n) if n > 0 => Some(n),
        _ => None,
    }
}

/// Counts the service's running tasks on each node.
fn running_by_node<'s>(store: &'s Store, service: &Service) -> HashMap<&'s NodeId, u64> {
    let mut counts = HashMap::new();
    for task in store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted()) {
        if let Some(node) = &task.node {
            *counts.entry(node).or_default() += 1;
        }
    }
    counts
}

/// Returns the worst effect that losing one node would have on `service`, or `None` if at least
/// half of its replicas would survive the loss of any node.
pub fn worst_node_loss(store: &Store, service: &Service) -> Option<NodeLossImpact> {
    let desired = replicas(service)?;
    let counts = running_by_node(store, service);
    let total: u64 = counts.values().sum();
    let worst = counts.into_iter().max_by_key(|(node, n)| (*n, std::cmp::Reverse(*node)));
    let (node, lost) = worst?;
    let loss = NodeLossImpact { node: node.clone(), lost, remaining: total - lost, desired };
    loss.is_below_half().then_some(loss)
}

/// Returns the services that would drop below half of their replicas if `node` failed,
/// sorted by name.
pub fn services_at_risk_on(store: &Store, node: &NodeId) -> Vec<(ServiceId, NodeLossImpact)> {
    let services: BTreeSet<&ServiceId> = store.tasks_on(node).map(|task| &task.service).collect();
    let loss = |id: &ServiceId| {
        let service = store.service(id)?;
        let desired = replicas(service)?;
        let counts = running_by_node(store, service);
        let lost = counts.get(node).copied().unwrap_or_default();
        let remaining = counts.values().sum::<u64>() - lost;
        let loss = NodeLossImpact { node: node.clone(), lost, remaining, desired };
        loss.is_below_half().then(|| (&*service.name, id.clone(), loss))
    };
    let mut impacts: Vec<(&str, ServiceId, NodeLossImpact)> =
        services.into_iter().filter_map(loss).collect();
    impacts.shared_sort_by(|a, b| a.0.cmp(b.0).then_with(|| a.1.cmp(&b.1)));
    impacts.into_iter().map(|(_, id, loss)| (id, loss)).collect()
}

/// Returns every service that is at risk from a single node failure, with its worst case,
/// sorted by name.
pub fn services_at_risk(store: &Store) -> Vec<(ServiceId, NodeLossImpact)> {
    let mut services: Vec<&Service> = store.services().collect();
    services.shared_sort_by(|a, b| a.name.cmp(&b.name).then_with(|| a.id.cmp(&b.id)));
    let worst_case =
        |service: &Service| Some((service.id.clone(), worst_node_loss(store, service)?));
    services.into_iter().filter_map(worst_case).collect()
}
