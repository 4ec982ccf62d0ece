//! The risks of changing which storage a service mounts: data that it no longer sees, data that
//! another server already uses, and data that an earlier service left on some node.

use serde_json::Value;
use skep_cluster::{
    Mode, Mount, Node, Service, Store,
    scheduling::{Overlap, may_run},
    spec::items,
};

use super::{Prediction, running_tasks, specified::mounts_of, volumes::pin_constraint};
use crate::plan::risk::Risk;

/// Predicts the effect of giving `updated` the mounts of the spec `after`. `current` is the service
/// as it is now, unless it is new.
pub(super) fn predict_mounts(
    current: Option<&Service>,
    updated: &Service,
    after: &Value,
    store: &Store,
) -> Prediction {
    let mut prediction = Prediction::default();
    if updated.is_disposable() || updated.mode.is_job() {
        return prediction;
    }

    let mounts = mounts_of(after);
    let name = || updated.name.to_string();
    for old in current.into_iter().flat_map(Service::exclusive_mounts) {
        let is_kept = |new: &Mount| new.source == old.source && new.target == old.target;
        // The source of a bind mount often changes with each release.
        if old.is_named_volume() && !mounts.iter().any(is_kept) {
            let volume = old.source.to_string();
            let path = old.target.to_string();
            prediction.risks.push(Risk::VolumeUnmounted { service: name(), volume, path });
        }
    }

    if updated.mode == Mode::Replicated(0) {
        return prediction;
    }
    for added in mounts.iter().filter(|mount| adds_storage(mount, current)) {
        if let Some(other) = same_server_on(added, updated, after, store) {
            let mount = added.source.to_string();
            let other = other.name.to_string();
            prediction.risks.push(Risk::SecondServer { service: name(), other, mount });
        } else if added.is_local_volume() && updated.mode == Mode::Replicated(1) {
            let nodes = store.nodes().filter(|node| node.is_up());
            prediction.query.nodes.extend(nodes.map(|node| node.id.clone()));
            prediction.risks.extend(existing_volume_risk(added, updated, store));
        }
    }
    prediction
}

/// Returns true if `mount` is storage with a fixed name that `current` does not mount yet.
fn adds_storage(mount: &Mount, current: Option<&Service>) -> bool {
    let has_fixed_name = !mount.is_anonymous_volume() && !mount.source.contains("{{");
    let is_mounted =
        current.is_some_and(|service| service.mounts.iter().any(|old| old.source == mount.source));
    mount.holds_data() && has_fixed_name && !is_mounted
}

/// A volume that exists keeps its options, so its name is enough to identify it.
fn is_same_storage(first: &Mount, second: &Mount) -> bool {
    first.source == second.source
        || first.storage().is_some() && first.storage() == second.storage()
}

/// Returns a running service that has `mount` to itself and runs the same program as `updated`, as
/// happens after a rename. Different programs that share a mount usually do so on purpose.
fn same_server_on<'s>(
    mount: &Mount,
    updated: &Service,
    after: &Value,
    store: &'s Store,
) -> Option<&'s Service> {
    let command = |spec: &Value| {
        ["Command", "Args"]
            .map(|field| items(&spec["TaskTemplate"]["ContainerSpec"][field]).to_vec())
    };
    store.services().find(|other| {
        let can_meet = |node: &Node| !mount.is_local_volume() || may_run(updated, node);
        other.id != updated.id
            && other.exclusive_mounts().any(|own| is_same_storage(own, mount))
            && other.image_parts().0 == updated.image_parts().0
            && ![other.overlap(), updated.overlap()].contains(&Overlap::Allow)
            && command(&serde_json::from_str(&other.spec).unwrap_or_default()) == command(after)
            && running_tasks(other, store)
                .iter()
                .filter_map(|task| store.node(task.node.as_ref()?))
                .any(can_meet)
    })
}

/// Returns a warning if `volume` exists on some nodes, and the task may start on another one.
fn existing_volume_risk(volume: &Mount, service: &Service, store: &Store) -> Option<Risk> {
    let has_volume = |node: &&Node| {
        let contents = store.node_facts().nodes.get(&node.id);
        contents.is_some_and(|contents| contents.volumes.contains(&volume.source))
    };
    let (homes, others): (Vec<&Node>, Vec<&Node>) = store.nodes().partition(has_volume);
    let is_read = |node: &&&Node| store.node_facts().nodes.contains_key(&node.id);
    if homes.is_empty() || !others.iter().filter(is_read).any(|node| may_run(service, node)) {
        return None;
    }

    let mut nodes: Vec<String> = homes.iter().map(|node| store.node_label(&node.id)).collect();
    nodes.sort_unstable();
    Some(Risk::VolumeExistsElsewhere {
        service: service.name.to_string(),
        volume: volume.source.to_string(),
        nodes,
        pin: match homes.as_slice() {
            [only] if may_run(service, only) => Some(pin_constraint(only, store)),
            _ => None,
        },
    })
}
