//! Predicts which replicas a scale-down removes.
//!
//! The orchestrator keeps the first task on each node, then the second, and so on. Within a node,
//! it prefers to keep running tasks. Slots with no node or with two tasks are removed first
//! (swarmkit `orchestrator/replicated`).

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use skep_base::sort::SharedSort;

use crate::{Mode, NodeId, Service, ServiceId, Store, Task};

/// Go's sort keeps equally ranked slots in order only up to this length.
const MAX_STABLE_SLOTS: usize = 12;

/// The tasks that occupy each slot of a replicated service.
pub type Slots<'s> = BTreeMap<u64, Vec<&'s Task>>;

fn wanted_slots<'s>(store: &'s Store, service: &ServiceId) -> Slots<'s> {
    let mut slots = Slots::new();
    for task in store.tasks_of(service).filter(|task| task.is_wanted()) {
        slots.entry(task.slot).or_default().push(task);
    }
    slots
}

/// Returns the slots that the orchestrator counts. A slot that the restart policy has given up on
/// still holds its last task.
pub fn occupied_slots<'s>(store: &'s Store, service: &Service) -> Slots<'s> {
    let mut slots = wanted_slots(store, &service.id);
    let Mode::Replicated(replicas) = service.mode else { return slots };

    let mut ended: Vec<&Task> = store.tasks_of(&service.id).filter(|t| !t.is_wanted()).collect();
    ended.shared_sort_by_key(|task| Reverse(task.created));
    for task in ended {
        if (slots.len() as u64) < replicas {
            slots.entry(task.slot).or_insert_with(|| vec![task]);
        }
    }
    slots
}

/// Returns true if a scale-down of `service` has not removed all the slots that it should.
///
/// The orchestrator fails to remove a task whose status changes at the same moment. It tries again
/// only after the next write to the service.
pub fn has_surplus_slots(store: &Store, service: &Service) -> bool {
    let Mode::Replicated(replicas) = service.mode else { return false };
    wanted_slots(store, &service.id).len() as u64 > replicas
}

/// Returns the rank and the number of running tasks of each slot. The last slot is removed first.
fn ranked(store: &Store, slots: &Slots<'_>) -> Vec<(usize, u64)> {
    let running = |tasks: &[&Task]| {
        tasks.iter().filter(|task| task.is_wanted() && store.is_running(task)).count() as u64
    };
    let mut slots: Vec<_> = slots.values().map(|tasks| (running(tasks), tasks)).collect();
    slots.shared_sort_by_key(|(running, _)| *running == 0);

    let mut on_node: HashMap<&NodeId, usize> = HashMap::new();
    let mut order = Vec::new();
    for (running, tasks) in slots {
        let rank = if let [task] = tasks.as_slice()
            && let Some(node) = &task.node
        {
            let count = on_node.entry(node).or_default();
            *count += 1;
            *count
        } else {
            usize::MAX
        };
        order.push((rank, running));
    }
    order.shared_sort_by_key(|(rank, _)| *rank);
    order
}

/// Returns the number of running tasks that stop if the service is scaled down to `replicas`.
pub fn stopped_by_scaling(store: &Store, service: &ServiceId, replicas: u64) -> u64 {
    let retained = usize::try_from(replicas).unwrap_or(usize::MAX);
    let order = ranked(store, &wanted_slots(store, service));
    order.iter().skip(retained).map(|(_, running)| running).sum()
}

/// Returns false if a scale-down to `replicas` may remove a running task and keep a slot
/// that has none.
pub fn is_safe_to_scale_down(store: &Store, slots: &Slots<'_>, replicas: u64) -> bool {
    let mut order = ranked(store, slots);
    if order.len() > MAX_STABLE_SLOTS {
        order.shared_sort();
    }
    let retained = usize::try_from(replicas).unwrap_or(usize::MAX).min(order.len());
    let (kept, removed) = order.split_at(retained);
    kept.iter().all(|(_, running)| *running > 0) || removed.iter().all(|(_, running)| *running == 0)
}
