//! Finds services that would lose most or all of their replicas if a single node failed.

use std::collections::{BTreeSet, HashMap};

use crate::cluster::{Mode, NodeId, Service, ServiceId, Store};

/// The effect on a service of losing one node, before its tasks are rescheduled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub node: NodeId,
    /// The number of tasks running on the node.
    pub loses: u64,
    /// The number of tasks running on other nodes.
    pub keeps: u64,
    /// The desired number of replicas.
    pub desired: u64,
}

impl Loss {
    /// Returns true if the service would have no running tasks left.
    pub fn is_whole(&self) -> bool {
        self.loses > 0 && self.keeps == 0
    }

    /// Returns true if fewer than half of the desired replicas would be left.
    pub fn is_half(&self) -> bool {
        self.loses > 0 && self.keeps * 2 < self.desired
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
fn by_node<'s>(store: &'s Store, service: &Service) -> HashMap<&'s NodeId, u64> {
    let mut on = HashMap::new();
    for task in store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted()) {
        if let Some(node) = &task.node {
            *on.entry(node).or_default() += 1;
        }
    }
    on
}

/// Returns the worst effect that losing one node would have on `service`, or `None` if at least
/// half of its replicas would survive the loss of any node.
pub fn without_spare(store: &Store, service: &Service) -> Option<Loss> {
    let desired = replicas(service)?;
    let on = by_node(store, service);
    let all: u64 = on.values().sum();
    let worst = on.into_iter().max_by_key(|(node, n)| (*n, std::cmp::Reverse(*node)));
    let (node, loses) = worst?;
    let loss = Loss { node: node.clone(), loses, keeps: all - loses, desired };
    loss.is_half().then_some(loss)
}

/// Returns the services that would drop below half of their replicas if `node` failed, sorted by
/// name.
pub fn not_spared(store: &Store, node: &NodeId) -> Vec<(ServiceId, Loss)> {
    let here: BTreeSet<&ServiceId> = store.tasks_on(node).map(|task| &task.service).collect();
    let loss = |id: &ServiceId| {
        let service = store.service(id)?;
        let desired = replicas(service)?;
        let on = by_node(store, service);
        let loses = on.get(node).copied().unwrap_or_default();
        let keeps = on.values().sum::<u64>() - loses;
        let loss = Loss { node: node.clone(), loses, keeps, desired };
        loss.is_half().then(|| (&*service.name, id.clone(), loss))
    };
    let mut all: Vec<(&str, ServiceId, Loss)> = here.into_iter().filter_map(loss).collect();
    all.sort_by(|a, b| a.0.cmp(b.0).then_with(|| a.1.cmp(&b.1)));
    all.into_iter().map(|(_, id, loss)| (id, loss)).collect()
}

/// Returns every service that is at risk from a single node failure, with its worst case, sorted by
/// name.
pub fn all_without_spare(store: &Store) -> Vec<(ServiceId, Loss)> {
    let mut services: Vec<&Service> = store.services().collect();
    services.sort_by(|a, b| a.name.cmp(&b.name).then_with(|| a.id.cmp(&b.id)));
    let one = |service: &Service| Some((service.id.clone(), without_spare(store, service)?));
    services.into_iter().filter_map(one).collect()
}
