//! Finds the tasks of global services that an update skips. The orchestrator leaves a paused node
//! alone, and replaces its outdated tasks once it is active again, regardless of the update policy
//! (swarmkit `orchestrator/global`).

use skep_base::sort::SharedSort;

use crate::{Availability, Mode, Service, Store, Task};

/// Returns true if updates of `service` skip `task`, because its node is paused.
pub fn is_skipped_by_updates(task: &Task, service: &Service, store: &Store) -> bool {
    let node = task.node.as_ref().and_then(|id| store.node(id));
    service.mode == Mode::Global && node.is_some_and(|n| n.availability == Availability::Pause)
}

/// Returns true if `task` runs an old spec of `service` until its node is activated.
pub fn awaits_activation(task: &Task, service: &Service, store: &Store) -> bool {
    store.is_running(task)
        && task.is_wanted()
        && is_skipped_by_updates(task, service, store)
        && !store.is_up_to_date(task, service)
}

/// Returns the names of the paused nodes that run an old spec of `service`, sorted.
pub fn nodes_awaiting_activation(service: &Service, store: &Store) -> Vec<String> {
    if service.mode != Mode::Global {
        return Vec::new();
    }

    let tasks = store.tasks_of(&service.id).filter(|task| awaits_activation(task, service, store));
    let nodes = tasks.filter_map(|task| task.node.as_ref());
    let mut names = Vec::from_iter(nodes.map(|node| store.node_label(node)));
    names.shared_sort();
    names
}
