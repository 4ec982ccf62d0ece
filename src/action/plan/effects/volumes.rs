//! The mounts that tie a service to a node, and the warnings about them that are no losses.

use serde_json::Value;
use skep_cluster::{
    Mount, NodeId, Service, Store,
    scheduling::{may_run, may_run_image, meets_constraints},
    spec::is_stopped_spec,
    volumes::{Location, locate_data, split_volumes},
};

use super::{SpecUpdate, specified::new_service};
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

/// Returns true if `mount` is a host path with data, unless it is on a network or cluster file
/// system on each of the service's nodes that could be checked.
pub(in crate::plan) fn may_stay_behind(mount: &Mount, service: &Service, store: &Store) -> bool {
    if !mount.holds_data() || mount.host_path().is_none() {
        return false;
    }

    let homes = locate_data(service, store);
    let is_home = |id: &NodeId| homes.current().any(|home| home == id);
    let nodes = store.nodes().filter(|node| may_run(service, node) || is_home(&node.id));
    let locations = nodes.filter_map(|node| Location::of(mount, &mount.target, &node.id, store));
    let mut checked = locations.filter_map(|location| location.facts(store)).peekable();
    checked.peek().is_none() || checked.any(|facts| !facts.is_shared)
}

/// Returns true if a task of `service` has bind-mounted files to itself that may exist only on
/// its node.
pub(in crate::plan) fn has_local_files(service: &Service, store: &Store) -> bool {
    !service.has_shared_storage()
        && service.exclusive_mounts().any(|mount| may_stay_behind(mount, service, store))
}

/// Returns a note if a stop records the node that has the data, so that the start can return to it.
pub(super) fn recorded_node_note(
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<Risk> {
    let node = updated.stopped_on()?;
    if service.stopped_on().is_some() || allowed_nodes(updated, store) <= 1 {
        return None;
    }
    Some(Risk::DataNodeRecorded {
        service: service.name.to_string(),
        volume: movable_volumes(updated).next()?.source.to_string(),
        node: store.node_label(&node),
    })
}

/// Returns a warning if a stopped service starts, and none of its nodes has its volume any more.
pub(super) fn missing_volume_risk(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<Risk> {
    let has_run = is_stopped_spec(&update.document.spec) || service.previous_replicas() > Some(0);
    let nodes = Vec::from_iter(store.nodes().filter(|node| may_run_image(updated, node)));
    if !has_run || !matches!(update.replicas(), (Some(0), Some(1..))) || nodes.is_empty() {
        return None;
    }

    let was_mounted = |mount: &&Mount| service.mounts.iter().any(|old| old.source == mount.source);
    let mut volumes = movable_volumes(updated).filter(was_mounted);
    let missing = volumes.find(|volume| {
        let mut copies = nodes.iter().map(|n| Location::of(volume, &volume.target, &n.id, store));
        !updated.discards(&volume.target)
            && copies.all(|copy| copy.is_some_and(|copy| copy.is_missing(store)))
    })?;
    Some(Risk::VolumeGone { service: service.name.to_string(), volume: missing.source.to_string() })
}

/// Warns about each service that gets to share a local volume with a service that may run on
/// another node. `written` has the name and the new spec of each service, which is null
/// for a removal.
pub(in crate::plan) fn split_risks(written: &[(&str, &Value)], store: &Store) -> Vec<Risk> {
    let is_written = |service: &Service| written.iter().any(|(name, _)| *name == &*service.name);
    let to_service = |(name, spec): &(&str, &Value)| {
        let id = store.service_by_name(name).map_or("", |service| service.id.as_str());
        new_service(spec, id)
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
