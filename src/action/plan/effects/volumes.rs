//! The mounts that tie a service to a node, and the warnings about them that are no losses.

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{
    Mount, NodeId, Service, Store,
    scheduling::{may_run, may_run_image, meets_constraints},
    spec::is_stopped_spec,
    volumes::{Location, locate_data, split_volumes},
};

use super::{SpecUpdate, specified::new_service};
use crate::plan::risk::{Details, Fix, Warning, WarningId};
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
) -> Option<Warning> {
    let node = updated.stopped_on()?;
    if service.stopped_on().is_some() || allowed_nodes(updated, store) <= 1 {
        return None;
    }
    let text = format!(
        "The volume {} is on {}. A start pins {} to that node.",
        movable_volumes(updated).next()?.source,
        store.node_label(&node),
        service.name
    );
    Some(Warning::note(WarningId::DataNodeRecorded, text).for_service(&service.name))
}

/// Returns a warning if a stopped service starts, and none of its nodes has its volume any more.
pub(super) fn missing_volume_risk(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<Warning> {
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
    let text = format!(
        "{} starts empty, because its node lacks the volume {}. Pin it to a node that has the \
         data ('skep volume ls'), or restore a backup first.",
        service.name, missing.source
    );
    Some(Warning::caution(WarningId::VolumeGone, text).for_service(&service.name))
}

/// Warns about each service that gets to share a local volume with a service that may run on
/// another node. `written` has the name and the new spec of each service, which is null
/// for a removal.
pub(in crate::plan) fn split_risks(written: &[(&str, &Value)], store: &Store) -> Vec<Warning> {
    let is_written = |service: &Service| written.iter().any(|(name, _)| *name == &*service.name);
    let to_service = |(name, spec): &(&str, &Value)| {
        let id = store.service_by_name(name).map_or("", |service| service.id.as_str());
        new_service(spec, id)
    };
    let updated: Vec<Service> = written.iter().map(to_service).collect();

    let before = split_volumes(store.services(), store);
    let after = store.services().filter(|service| !is_written(service)).chain(&updated);

    let mut warnings = Vec::new();
    for split in split_volumes(after, store) {
        let old = before.iter().filter(|old| old.name == split.name).flat_map(|old| &old.services);
        if split.services.iter().all(|new| old.clone().any(|old| old.id == new.id)) {
            continue;
        }

        let pin = split.meeting_node(store).map(|node| pin_constraint(node, store));
        for service in split.services.iter().filter(|service| is_written(service)) {
            let others = split.services.iter().filter(|other| other.name != service.name);
            let others = name_list(others.map(|other| &other.name));
            let pin = if allowed_nodes(service, store) > 1 { pin.clone() } else { None };
            warnings.push(split_warning(&service.name, &others, split.name, pin));
        }
    }
    warnings
}

/// `pin` is the constraint that would keep `service` with the `others`, if there is one.
fn split_warning(service: &str, others: &str, volume: &str, pin: Option<String>) -> Warning {
    let advice = match &pin {
        Some(pin) => format!("Pin {service} with {pin}."),
        None => "Pin them to one node.".to_owned(),
    };
    let text = format!(
        "{service} and {others} get separate copies of the local volume {volume} on different \
         nodes. {advice}"
    );
    Warning::caution(WarningId::VolumeSplit, text)
        .for_service(service)
        .with_fix(Fix::Pin, pin)
        .with_details(Details::SplitVolume(volume.to_owned()))
}

/// Counts the nodes that meet the service's constraints, whether or not they are available now.
pub(in crate::plan) fn allowed_nodes(service: &Service, store: &Store) -> usize {
    store.nodes().filter(|node| meets_constraints(&service.constraints, node)).count()
}
