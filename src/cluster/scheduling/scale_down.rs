//! Predicts which replicas a scale-down removes.

use std::collections::HashMap;

use crate::cluster::{NodeId, ServiceId, SlotHistory, Store, TaskHistory};

/// Returns the number of running tasks that stop if the service is scaled down to `replicas`.
///
/// The orchestrator keeps the first task on each node, then the second, and so on. Within a node,
/// it prefers to keep running tasks. Slots with no node or with two tasks are removed first
/// (swarmkit `orchestrator/replicated`).
pub fn stopped_by_scaling(store: &Store, service: &ServiceId, replicas: u64) -> u64 {
    let history = TaskHistory::new(store.tasks_of(service).filter(|t| t.is_wanted()));
    let running =
        |slot: SlotHistory<'_, '_>| slot.tasks().filter(|t| store.is_running(t)).count() as u64;
    let mut slots: Vec<_> = history.slots().map(|slot| (running(slot), slot)).collect();
    slots.sort_by_key(|(running, _)| *running == 0);
    let mut on_node: HashMap<&NodeId, usize> = HashMap::new();
    let mut order = Vec::new();
    for (running, slot) in slots {
        let node =
            slot.tasks().next().filter(|_| slot.tasks().len() == 1).and_then(|t| t.node.as_ref());
        let rank = node
            .map_or(usize::MAX, |node| *on_node.entry(node).and_modify(|n| *n += 1).or_insert(1));
        order.push((rank, running));
    }
    order.sort_by_key(|(rank, _)| *rank);
    let retained = usize::try_from(replicas).unwrap_or(usize::MAX);
    order.iter().skip(retained).map(|(_, running)| running).sum()
}
