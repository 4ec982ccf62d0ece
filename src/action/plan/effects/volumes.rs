//! Detects tasks that may start on a node without their local data.

use std::collections::BTreeSet;

use super::{
    SpecUpdate,
    cause::Cause,
    placement::{capacity_after, with_placement_of},
    scaling::running,
};
use crate::{
    action::plan::Risk,
    cluster::{
        Constraint, Mount, Node, NodeId, Service, Store, Task, earlier_volume_users, may_run,
        spec::is_stopped_spec, supports_platform,
    },
};

/// Returns a warning if a new task of `service` may find an empty volume where its data used to be.
pub(super) fn volume_move_risk(service: &Service, cause: Cause<'_>, store: &Store) -> Option<Risk> {
    if service.mode.is_global() || service.mode.is_job() {
        return None;
    }
    let mut volumes = service.mounts.iter().filter(|m| m.is_local_volume() && !m.read_only);
    let mut other_copies = Vec::new();
    let (volume, pin) = match cause {
        Cause::Eviction(leaving) => (volumes.next().filter(|_| leaving.rescheduled() > 0)?, None),
        Cause::Update(update) => {
            let volume = volumes.find(|volume| stays_mounted(volume, update))?;
            if !replaces_or_revives(update, service, store) {
                return None;
            }
            let updated = with_placement_of(service, update.after);
            let candidates: Vec<&Node> = store
                .nodes()
                .filter(|node| {
                    may_run(&updated, node) && supports_platform(&updated.platforms, node)
                })
                .collect();
            let homes = nodes_with_data(service, store);
            // With a template in its name, such as `data{{.Task.Slot}}`, each task has its own volume.
            let is_per_task = volume.source.contains("{{") && candidates.len() > 1;
            let may_move = if homes.is_empty() {
                // Swarm deletes the tasks of a stopped service, but its data is still on one node.
                is_stopped_spec(&update.document.spec) && candidates.len() > 1
            } else {
                is_per_task || candidates.iter().any(|node| !homes.contains(&node.id))
            };
            if !may_move {
                return None;
            }
            other_copies = nodes_with_other_copies(service, volume, &homes, store);
            // If the task has moved before, its current node may have only an empty copy.
            let is_unambiguous = homes.len() == 1 && other_copies.is_empty();
            let home = candidates.iter().find(|node| is_unambiguous && homes.contains(&node.id));
            (volume, home.map(|node| pin_constraint(node, store)))
        }
    };
    let (service, volume) = (service.name.to_string(), volume.source.to_string());
    Some(Risk::VolumeMayMove { service, volume, pin, other_copies })
}

/// Returns a warning if evicted tasks restart on another node without the files that they wrote to
/// a bind mount.
pub(super) fn bind_mount_risk(service: &Service, cause: Cause<'_>) -> Option<Risk> {
    let moves = matches!(cause, Cause::Eviction(leaving) if leaving.rescheduled() > 0);
    (moves && !service.mode.is_job() && service.writable_bind_mount().is_some())
        .then(|| Risk::BindMountsStay { services: vec![service.name.to_string()] })
}

fn stays_mounted(volume: &Mount, update: SpecUpdate<'_>) -> bool {
    let mounts = update.after["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array();
    mounts.into_iter().flatten().any(|mount| mount["Source"] == *volume.source)
}

/// Returns true if a new task will take the place of one that runs or used to run. Additional
/// replicas do not count, because they have no data yet.
fn replaces_or_revives(update: SpecUpdate<'_>, service: &Service, store: &Store) -> bool {
    let (from, to) = update.replicas();
    if to == Some(0) {
        // This is the last chance to warn with the node's name, because Swarm deletes the tasks.
        return running(service, store) > 0;
    }
    let revives = running(service, store) == 0 && (update.replaces_tasks() || from == Some(0));
    (revives || update.outdated_tasks(service, store) > 0)
        && capacity_after(update, service, store).tasks > 0
}

/// Returns the nodes of the running tasks or, if there are none, of the last task that ran.
fn nodes_with_data<'s>(service: &Service, store: &'s Store) -> BTreeSet<&'s NodeId> {
    let node_of = |task: &'s Task| task.node.as_ref();
    let current = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    let nodes: BTreeSet<_> = current.filter_map(node_of).collect();
    if !nodes.is_empty() {
        return nodes;
    }
    let all = store.tasks_of(&service.id).chain(store.observations().removed_tasks(&service.id));
    let ran = all.filter(|task| task.container.is_some() && task.state.is_terminal());
    ran.max_by_key(|task| task.created).and_then(node_of).into_iter().collect()
}

/// Returns the hostnames of the nodes outside `homes` on which earlier tasks used `volume`.
fn nodes_with_other_copies(
    service: &Service,
    volume: &Mount,
    homes: &BTreeSet<&NodeId>,
    store: &Store,
) -> Vec<String> {
    let tasks = store.tasks_of(&service.id).chain(store.observations().removed_tasks(&service.id));
    let Some(newest) = tasks.max_by_key(|task| task.created) else { return Vec::new() };
    let earlier = earlier_volume_users(service, volume, newest, store);
    let nodes = earlier.iter().filter_map(|task| task.node.as_ref());
    let hostnames: BTreeSet<&str> =
        nodes.filter(|node| !homes.contains(node)).map(|node| store.hostname(node)).collect();
    hostnames.into_iter().map(str::to_owned).collect()
}

/// Returns a constraint that only `node` satisfies, by hostname if possible.
fn pin_constraint(node: &Node, store: &Store) -> String {
    let by_hostname = format!("node.hostname=={}", node.hostname);
    let matching = Constraint::parse(&by_hostname)
        .map(|constraint| store.nodes().filter(|other| constraint.matches(other)).count());
    if matching == Some(1) { by_hostname } else { format!("node.id=={}", node.id) }
}
