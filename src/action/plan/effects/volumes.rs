//! Detects tasks that may start on a node without their local data.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_cluster::{
    Mode, Mount, Node, NodeId, Service, Store,
    scheduling::{may_run_image, meets_constraints},
    spec::{is_stopped_spec, start_pin},
    volumes::{locate_data, split_volumes, started_tasks},
};

use super::{
    SpecUpdate,
    placement::capacity_after,
    scaling::running,
    specified::{mounts_of, new_service},
};
use crate::plan::risk::Risk;
pub(in crate::plan) use skep_cluster::scheduling::pin_constraint;

/// Returns the volumes whose data stays behind if a task of `service` moves.
pub(in crate::plan) fn movable_volumes(service: &Service) -> impl Iterator<Item = &Mount> {
    let can_move = !service.mode.is_global() && !service.mode.is_job();
    service
        .mounts
        .iter()
        .filter(move |mount| can_move && mount.is_local_volume() && !mount.read_only)
}

/// Returns a warning if evicted tasks leave a local volume on their node.
pub(super) fn eviction_risk(service: &Service) -> Option<Risk> {
    let volume = movable_volumes(service).next()?;
    Some(Risk::VolumeMayMove {
        service: service.name.to_string(),
        volume: volume.source.to_string(),
        pin: None,
        other_copies: Vec::new(),
        is_movable: service.mode == Mode::Replicated(1),
    })
}

/// Returns a warning if a new task may find an empty volume where its data used to be. `updated` is
/// `service` with the new spec.
pub(super) fn volume_risk(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<Risk> {
    let volume = movable_volumes(service).find(|volume| stays_mounted(volume, update))?;
    if updated.is_disposable() {
        return None;
    }

    // A stop records the node that has the data, so that the start can return to it.
    if let Some(node) = updated.stopped_on() {
        if service.stopped_on().is_some() || allowed_nodes(updated, store) <= 1 {
            return None;
        }
        return Some(Risk::DataNodeRecorded {
            service: service.name.to_string(),
            volume: volume.source.to_string(),
            node: store.node_label(&node),
        });
    }

    if !replaces_or_revives(update, service, store) {
        let pin = lost_pin(update, service, updated, store)?;
        return Some(Risk::PinRemoved {
            service: service.name.to_string(),
            volume: volume.source.to_string(),
            pin,
        });
    }

    let placement = VolumePlacement {
        service,
        volume,
        candidates: store.nodes().filter(|node| may_run_image(updated, node)).collect(),
        homes: nodes_with_data(service, store),
        store,
    };
    if placement.may_move(update, updated) {
        return Some(placement.move_risk());
    }

    let missing = missing_volume(update, service, &placement.candidates, store)?;
    Some(Risk::VolumeGone { service: service.name.to_string(), volume: missing.source.to_string() })
}

/// The nodes that have the data of a local volume, and the nodes on which a new task may start.
struct VolumePlacement<'a> {
    /// The service before the update.
    service: &'a Service,
    volume: &'a Mount,
    /// The nodes that may get a new task.
    candidates: Vec<&'a Node>,
    /// The nodes that are known to have the current data.
    homes: BTreeSet<NodeId>,
    store: &'a Store,
}

impl VolumePlacement<'_> {
    /// Returns true if a new task may start on a node that lacks its current data.
    fn may_move(&self, update: SpecUpdate<'_>, updated: &Service) -> bool {
        let Self { service, volume, candidates, homes, store } = self;
        let has_choice = candidates.len() > 1;

        // With a template in its name, such as `data{{.Task.Slot}}`, each task has its own volume.
        let may_swap_volumes = volume.source.contains("{{") && has_choice;
        if !may_swap_volumes && is_refilling_nodes(service, updated, candidates.len(), store) {
            return false;
        }
        if !homes.is_empty() {
            return may_swap_volumes || candidates.iter().any(|node| !homes.contains(&node.id));
        }

        // Swarm deletes the tasks of a stopped service, but its data is still on one node.
        if has_choice && is_idle_after_running(update, service) {
            return true;
        }
        candidates.iter().any(|node| {
            started_tasks(service, store).any(|task| task.node.as_ref() != Some(&node.id))
        })
    }

    /// Returns the warning for a task that may start away from its current data.
    fn move_risk(&self) -> Risk {
        let service = self.service.name.to_string();
        let volume = self.volume.source.to_string();
        let other_copies =
            nodes_with_other_copies(self.service, self.volume, &self.homes, self.store);

        if let [only] = self.candidates.as_slice()
            && self.has_earlier_copy(only, &other_copies)
        {
            return Risk::EarlierCopyUsed { service, volume, node: only.hostname.to_string() };
        }

        let pin = self.node_to_pin(&other_copies).map(|node| pin_constraint(node, self.store));
        let is_movable = self.service.mode == Mode::Replicated(1);
        Risk::VolumeMayMove { service, volume, pin, other_copies, is_movable }
    }

    /// Returns true if `node` has the volume from an earlier task.
    fn has_earlier_copy(&self, node: &Node, other_copies: &[String]) -> bool {
        if other_copies.iter().any(|name| **name == *node.hostname) {
            return true;
        }

        // A recreated service has no history, but the node shows that it has a copy.
        let source = &self.volume.source;
        let contents = self.store.node_facts().nodes.get(&node.id);
        contents.is_some_and(|contents| contents.volumes.contains(source))
            && self.store.stale_copy(source, &node.id).is_none()
    }

    /// Returns the candidate that certainly has the data of the service's only task.
    fn node_to_pin(&self, other_copies: &[String]) -> Option<&Node> {
        if self.service.has_several_replicas() {
            return None;
        }
        if self.homes.is_empty() {
            return only_node_with_copy(self.volume, &self.candidates, self.store);
        }

        // If the task has moved before, its current node may have only an empty copy.
        if self.homes.len() > 1 || !other_copies.is_empty() {
            return None;
        }
        self.candidates.iter().copied().find(|node| self.homes.contains(&node.id))
    }
}

/// Returns the one among `nodes` that has `volume`, if all of them have been read.
fn only_node_with_copy<'n>(volume: &Mount, nodes: &[&'n Node], store: &Store) -> Option<&'n Node> {
    let mut with_copy = Vec::new();
    for node in nodes {
        let contents = store.node_facts().nodes.get(&node.id)?;
        if contents.volumes.contains(&volume.source) {
            with_copy.push(*node);
        }
    }

    let [only] = with_copy[..] else { return None };
    store.stale_copy(&volume.source, &only.id).is_none().then_some(only)
}

/// Returns the constraint that tied `service` to one node, if `updated` may run on several nodes.
pub(super) fn lost_pin(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<String> {
    if allowed_nodes(updated, store) <= 1 {
        return None;
    }
    if let Some(pin) = start_pin(&update.document.spec) {
        return Some(pin.to_owned());
    }

    if allowed_nodes(service, store) != 1 {
        return None;
    }
    let removed = service.constraints.iter().find(|old| !updated.constraints.contains(old))?;
    Some(removed.to_string())
}

/// Returns true if the service has a replica for each of its `nodes`, and some replicas are down.
/// Their nodes have no running task, but they do have copies.
fn is_refilling_nodes(service: &Service, updated: &Service, nodes: usize, store: &Store) -> bool {
    let Mode::Replicated(replicas @ 2..) = service.mode else { return false };
    let is_degraded = running(service, store) < replicas
        || service.update.as_ref().is_some_and(|update| update.is_unfinished());
    is_degraded && replicas >= nodes as u64 && service.constraints == updated.constraints
}

/// Returns true if the service has been stopped or scaled to 0 before `update`.
pub(super) fn is_idle_after_running(update: SpecUpdate<'_>, service: &Service) -> bool {
    let has_run = is_stopped_spec(&update.document.spec) || service.previous_replicas() > Some(0);
    has_run && update.replicas().0 == Some(0)
}

/// Returns a volume that a service had before it was stopped, and that none of `nodes` has now.
fn missing_volume<'s>(
    update: SpecUpdate<'_>,
    service: &'s Service,
    nodes: &[&Node],
    store: &Store,
) -> Option<&'s Mount> {
    if !is_idle_after_running(update, service) || nodes.is_empty() {
        return None;
    }
    movable_volumes(service).filter(|volume| !volume.source.contains("{{")).find(|volume| {
        let mut contents = nodes.iter().map(|node| store.node_facts().nodes.get(&node.id));
        contents.all(|node| node.is_some_and(|node| !node.volumes.contains(&volume.source)))
    })
}

/// Warns about each service that gets to share a local volume with a service that may run on
/// another node. `written` has the name and the new spec of each service, which is null
/// for a removal.
pub(in crate::plan) fn split_risks(written: &[(&str, &Value)], store: &Store) -> Vec<Risk> {
    let is_written = |service: &Service| written.iter().any(|(name, _)| *name == &*service.name);
    let to_service = |(name, spec): &(&str, &Value)| {
        let id = store.service_by_name(name).map_or("", |service| service.id.as_str());
        Service { mounts: mounts_of(spec), ..new_service(spec, id) }
    };
    let updated: Vec<Service> = written.iter().map(to_service).collect();

    let before = split_volumes(store.services(), store);
    let after = store.services().filter(|service| !is_written(service)).chain(&updated);

    let mut risks = Vec::new();
    for split in split_volumes(after, store) {
        let old = before.iter().filter(|old| old.name == split.name).flat_map(|old| &old.services);
        if split.services.iter().all(|new| old.clone().any(|old| old.id == new.id)) {
            continue;
        }

        let pin = split.meeting_node(store).map(|node| pin_constraint(node, store));
        for service in split.services.iter().filter(|service| is_written(service)) {
            let others = split.services.iter().filter(|other| other.name != service.name);
            risks.push(Risk::VolumeSplit {
                service: service.name.to_string(),
                volume: split.name.to_owned(),
                others: others.map(|other| other.name.to_string()).collect(),
                pin: if allowed_nodes(service, store) > 1 { pin.clone() } else { None },
            });
        }
    }
    risks
}

/// Counts the nodes that meet the service's constraints, whether or not they are available now.
pub(in crate::plan) fn allowed_nodes(service: &Service, store: &Store) -> usize {
    store.nodes().filter(|node| meets_constraints(&service.constraints, node)).count()
}

/// Returns true if the new spec still lets tasks write to `mount`.
pub(super) fn stays_mounted(mount: &Mount, update: SpecUpdate<'_>) -> bool {
    let mounts = update.after["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array();
    mounts
        .into_iter()
        .flatten()
        .any(|new| new["Source"] == *mount.source && new["ReadOnly"] != true)
}

/// Returns true if a new task will take the place of one that runs or used to run. Additional
/// replicas do not count, because they have no data yet.
pub(super) fn replaces_or_revives(
    update: SpecUpdate<'_>,
    service: &Service,
    store: &Store,
) -> bool {
    let (from, to) = update.replicas();
    if to == Some(0) {
        // This is the last chance to warn with the node's name, because Swarm deletes the tasks.
        return running(service, store) > 0;
    }

    let revives = running(service, store) == 0 && (update.replaces_tasks() || from == Some(0));
    (revives || update.outdated_tasks(service, store) > 0)
        && capacity_after(update, service, store).tasks > 0
}

/// Returns the nodes that are known to have the service's current data.
pub(super) fn nodes_with_data(service: &Service, store: &Store) -> BTreeSet<NodeId> {
    locate_data(service, store).current().cloned().collect()
}

/// Returns the hostnames of the nodes outside `homes` on which earlier tasks used `volume`.
fn nodes_with_other_copies(
    service: &Service,
    volume: &Mount,
    homes: &BTreeSet<NodeId>,
    store: &Store,
) -> Vec<String> {
    let stays = store.stays(service, volume);
    let nodes = stays.iter().map(|stay| &stay.node);
    let hostnames: BTreeSet<&str> =
        nodes.filter(|node| !homes.contains(*node)).map(|node| store.hostname(node)).collect();
    hostnames.into_iter().map(str::to_owned).collect()
}
