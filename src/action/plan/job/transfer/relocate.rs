//! Plans the move of a service with its local volumes to another node.

use std::{collections::BTreeSet, time::Duration};

use skep_base::text::{format_duration, shell_quote};
use skep_cluster::{
    Availability, Mode, Node, NodeId, Service, Store,
    scheduling::{supports_platform, unmet_constraint},
    spec::STOPPED_LABEL,
    volumes::{DataLocation, Staleness, VolumeUse, locate_data},
};

use super::{
    Destination, Existing, Move, MovedVolume, Site, Transfer, TransferRefusal,
    draft::{Draft, Planned, reject_foreign_containers, require_plain, site_names, with_size},
};
use crate::plan::{
    effects::{Turnover, running_tasks, volumes::pin_constraint},
    object::constraints::is_pin,
    risk::{Details, MissingImage, Warning, WarningId},
};

/// The assumed copy rate for estimating the downtime, in bytes per second.
const ASSUMED_RATE: u64 = 30 << 20;
/// The estimated time to update the service and start its new task.
const OVERHEAD: Duration = Duration::from_secs(10);

pub(super) fn plan(
    draft: &mut Draft<'_>,
    service: &str,
    from: Option<&str>,
    to: &str,
) -> Planned<Transfer> {
    let store = draft.store;
    let service = draft.store.find_service(service)?;
    let node = draft.store.find_node(to)?;
    let name = service.name.to_string();
    draft.set_title("move", &name);
    let volumes = movable_volumes(service, store)?;
    let first = volumes.first().copied().unwrap_or_default();
    let source = find_source(draft, service, first, from, &node.id)?;
    let target = draft.site(&node.id);
    // With `--from`, the service may be on another node than the copy that moves.
    let current = locate_data(service, store).node().map_or(source.clone(), |id| draft.site(id));
    if source == target {
        return Err(TransferRefusal::AlreadyThere { service: name, node: target.name });
    }
    let is_resumed = match service.transfer_target() {
        Some(other) if other != target.id => {
            let node = store.node_label(&other);
            return Err(TransferRefusal::MoveUnfinished { service: name, node });
        }
        unfinished => unfinished.is_some(),
    };
    if let Some(id) = service.transfer().filter(|_| is_resumed) {
        draft.id = id.to_owned();
    }
    let pin = pin_constraint(node, store);
    let mut moved = service.clone();
    moved.constraints.retain(|constraint| !is_pin(constraint));
    moved.constraints.push(pin.as_str().into());
    moved.labels.retain(|(key, _)| &**key != STOPPED_LABEL);
    if let Some(reason) = placement_obstacle(&moved, node, store) {
        return Err(TransferRefusal::Unsuitable { service: name, node: target.name, reason });
    }
    let hold = draft.hold(service, &current)?;
    if draft.query.survey.is_none() {
        draft.request_survey(&[source.clone(), target.clone()], None);
    }
    for volume in &volumes {
        warn_about_other_copies(draft, volume, &source, &current);
    }
    check_turnover(draft, service, &moved, &target)?;

    draft.details.extend([("from", source.name.clone()), ("to", target.name.clone())]);
    let volumes = volumes.into_iter().map(|v| plan_volume(draft, service, v, &source, &target));
    let volumes: Vec<MovedVolume> = volumes.collect::<Planned<_>>()?;
    let (needed, streamed) = sizes(&volumes).unzip();
    draft.check_space(&target, needed)?;
    for mount in service.mounts.iter().filter(|mount| mount.host_path().is_some()) {
        let text = format!(
            "The bind mount {} is not copied. It must exist on the new node.",
            mount.source
        );
        draft.warnings.push(Warning::caution(WarningId::BindMountStays, text));
    }
    draft.query.attributes.extend([source.id.clone(), target.id.clone()]);
    if service.stack.is_some() {
        let text = format!(
            "The Compose file needs the constraint {pin}. A deploy that allows the old node is \
             blocked."
        );
        draft.warnings.push(Warning::caution(WarningId::UpdateComposeFile, text));
    }
    draft.details.push(("constraint", pin.clone()));
    // Every byte is read a second time for the verification.
    let copying = streamed.map(|bytes| Duration::from_secs(bytes / (ASSUMED_RATE / 2)));
    let downtime = match copying.map(|time| time + OVERHEAD + hold.stop_grace) {
        _ if !hold.restarts => "The service stays stopped.".to_owned(),
        Some(time) => format!("The downtime is about {} at 30 MiB/s.", format_duration(time)),
        None => "The downtime is unknown.".to_owned(),
    };
    draft.summary = format!("{downtime} The old copy stays on {}.", source.name);
    let removed = service.constraints.iter().filter(|constraint| is_pin(constraint));
    let removed: Vec<String> =
        removed.map(|old| format!("--constraint-rm {} ", shell_quote(old))).collect();
    draft.command = format!(
        "docker service update {}--constraint-add {} {} # after copying the volumes",
        removed.concat(),
        shell_quote(&pin),
        shell_quote(&name)
    );
    let is_in_stack = service.stack.is_some();
    Ok(Transfer::Move(Move { hold, source, target, volumes, pin, is_in_stack }))
}

/// Plans the rollback of an unfinished move. This works even if the nodes are unreachable.
pub(super) fn undo(draft: &mut Draft<'_>, service: &str) -> Planned<Transfer> {
    let service = draft.store.find_service(service)?;
    draft.set_title("undo the move of", &service.name);
    let (Some(id), Some(source), Some(target)) =
        (service.transfer(), service.stopped_on(), service.transfer_target())
    else {
        return Err(TransferRefusal::NothingToUndo(service.name.to_string()));
    };
    draft.id = id.to_owned();
    let source = draft.site(&source);
    let target = draft.site(&target);
    let hold = draft.hold_in_place(service, &source)?;
    let to_moved = |volume: &str| {
        let volume = volume.to_owned();
        let site = target.clone();
        let labels = Default::default();
        let destination = Destination { volume, site, labels, existing: Existing::Leftover };
        MovedVolume { destination, size: None }
    };
    let volumes = local_volumes(service).into_iter().map(to_moved).collect();
    draft.details = vec![("return to", source.name.clone()), ("clean up", target.name.clone())];
    let (outcome, replicas) = if hold.restarts { ("starts", 1) } else { ("stays stopped", 0) };
    draft.summary = format!("The service {outcome} on {} with its untouched data.", source.name);
    draft.command = format!("docker service scale {}={replicas}", shell_quote(&service.name));
    let pin = String::new();
    let is_in_stack = service.stack.is_some();
    Ok(Transfer::UndoMove(Move { hold, source, target, volumes, pin, is_in_stack }))
}

fn local_volumes(service: &Service) -> BTreeSet<&str> {
    service.mounts.iter().filter(|m| m.is_local_volume()).map(|m| &*m.source).collect()
}

/// Returns the volumes that move with `service`.
fn movable_volumes<'s>(service: &'s Service, store: &Store) -> Planned<BTreeSet<&'s str>> {
    let name = service.name.to_string();
    let refuse = |reason| Err(TransferRefusal::CannotMove { service: name.clone(), reason });
    let has_one_replica = match service.mode {
        Mode::Replicated(0) => service.label(STOPPED_LABEL) == Some("1"),
        Mode::Replicated(count) => count == 1,
        _ => false,
    };
    if !has_one_replica {
        return refuse("it does not have exactly one replica");
    }
    if let Some(bind) = service.writable_bind_mount() {
        let mount = format!("the bind mount {}", bind.source);
        return Err(TransferRefusal::UnmovableMount { service: name, mount });
    }
    let volumes = local_volumes(service);
    if volumes.is_empty() {
        return refuse("it has no local volume. Change its constraints instead");
    } else if volumes.iter().any(|volume| volume.contains("{{")) {
        return refuse("the name of its volume is a template");
    }
    for other in store.services().filter(|other| other.id != service.id) {
        if let Some(volume) = volumes.iter().find(|volume| other.volume(volume, store).is_some()) {
            let volume = (*volume).to_owned();
            let service = other.name.to_string();
            return Err(TransferRefusal::SharedVolume { volume, service });
        }
    }
    Ok(volumes)
}

/// Returns the node on which `service` has its current data. `from` settles an ambiguity.
fn find_source(
    draft: &mut Draft<'_>,
    service: &Service,
    volume: &str,
    from: Option<&str>,
    target: &NodeId,
) -> Planned<Site> {
    let store = draft.store;
    let name = service.name.to_string();
    let from = from.map(|name| draft.store.find_node(name).map(|node| &node.id)).transpose()?;
    let location = locate_data(service, store);
    let resumed = service.transfer_target().and(service.stopped_on());
    if running_tasks(service, store).is_empty() && resumed.is_none() && from.is_none() {
        draft.request_survey(&draft.all_sites(), None);
    }
    match (resumed.as_ref().or(location.node()), from, &location) {
        (Some(current), Some(from), _) if current != from => {
            // A failed move returns the service to its current copy, so that one must
            // not be replaced.
            if current != target && store.nodes_that_used(volume).contains(from) {
                return Ok(draft.site(from));
            }
            let volume = volume.to_owned();
            let node = store.node_label(from);
            Err(TransferRefusal::StaleSource { volume, node, staleness: Staleness::Unused })
        }
        (Some(node), ..) | (_, Some(node), _) => Ok(draft.site(node)),
        (.., DataLocation::Current(nodes) | DataLocation::Ambiguous(nodes)) => {
            let copies = VolumeUse::new(volume, store).describe(nodes);
            Err(TransferRefusal::AmbiguousSource { service: name, copies })
        }
        (.., DataLocation::Unknown) => {
            let reason = "the node with its data is unknown. Name it with --from";
            Err(TransferRefusal::CannotMove { service: name, reason })
        }
    }
}

/// Names the copies with data that a move from `source` doesn't take. The service is on `current`.
fn warn_about_other_copies(draft: &mut Draft<'_>, volume: &str, source: &Site, current: &Site) {
    draft.survey_earlier_nodes(volume);
    let mut nodes = VolumeUse::new(volume, draft.store).strayed_from(&current.id);
    nodes.insert(current.id.clone());
    nodes.remove(&source.id);
    if !nodes.is_empty() {
        let nodes = site_names(&Vec::from_iter(nodes.iter().map(|id| draft.site(id))));
        let text = format!(
            "The data of {volume} on {nodes} is not moved. To move that copy instead, use --from."
        );
        draft.warnings.push(Warning::danger(WarningId::CopyNotMoved, text));
    }
}

/// Returns the reason why the scheduler would not place `service` on `node`.
fn placement_obstacle(service: &Service, node: &Node, store: &Store) -> Option<String> {
    if !node.is_up() {
        Some("the node is down".into())
    } else if node.availability != Availability::Active {
        Some("the node is paused or drained".into())
    } else if let Some(constraint) = unmet_constraint(&service.constraints, node) {
        Some(format!("the node does not meet the constraint {constraint}"))
    } else if !supports_platform(&service.platforms, node) {
        Some("the image was not built for the node's platform".into())
    } else if !store.has_room_on(node, &service.reserved) {
        Some("the node has too few unreserved resources".into())
    } else {
        None
    }
}

/// Checks that replacing the task loses no anonymous volume, and that the target has the image or
/// can pull it.
fn check_turnover(
    draft: &mut Draft<'_>,
    service: &Service,
    moved: &Service,
    target: &Site,
) -> Planned<()> {
    let store = draft.store;
    let image = service.image_tag().to_owned();
    let turnover = Turnover::of_transfer(moved, store);
    let prediction = turnover.assess(store);
    draft.query.merge(prediction.query);
    for warning in prediction.warnings {
        match warning.details {
            Some(Details::DataLoss(loss)) => {
                let mount = format!("an anonymous volume at {}", loss.paths.join(", "));
                return Err(TransferRefusal::UnmovableMount { service: loss.service, mount });
            }
            Some(Details::MissingImage(MissingImage { has_digest, .. })) => {
                let service = moved.name.to_string();
                let node = target.name.clone();
                return Err(TransferRefusal::ImageMissing { service, image, node, has_digest });
            }
            _ => draft.warnings.push(warning),
        }
    }
    // Only the container shows whether the image declares further volumes.
    let mut unseen = running_tasks(service, store);
    unseen.retain(|task| {
        !service.is_disposable() && !store.node_facts().image_volumes.contains_key(&task.spec.image)
    });
    if let Some(site) = unseen.iter().find_map(|task| task.node.as_ref()).map(|id| draft.site(id)) {
        draft.survey(&site)?;
        let reason = "it did not list the task's container in time".to_owned();
        return Err(TransferRefusal::Unreadable { node: site.name, reason });
    }
    if store.node_facts().has_image(&target.id, &service.image) == Some(false) {
        let text = format!("{} doesn't have {image} yet.", target.name);
        draft.warnings.push(Warning::note(WarningId::ImagePulled, text));
    }
    Ok(())
}

fn plan_volume(
    draft: &mut Draft<'_>,
    service: &Service,
    volume: &str,
    source: &Site,
    target: &Site,
) -> Planned<MovedVolume> {
    let name = volume.to_owned();
    let node = source.name.clone();
    let Some(copy) = draft.copy_on(volume, source)? else {
        return Err(TransferRefusal::NotOnNode { volume: name, node });
    };
    require_plain(copy, source)?;
    reject_foreign_containers(copy, source, |user| {
        user.is_running && user.service.as_ref() != Some(&service.id)
    })?;
    // Ignore this move's own record. An interrupted attempt may have marked the source as stale
    // just before committing.
    let record = draft.store.stale_copy(volume, &source.id);
    if let Some(record) = record.filter(|record| record.transfer != draft.id) {
        let staleness = record.staleness;
        return Err(TransferRefusal::StaleSource { volume: name, node, staleness });
    }
    if let Some(existing) = draft.copy_on(volume, target)? {
        reject_foreign_containers(existing, target, |user| user.is_running)?;
    }
    draft.details.push(("volume", with_size(volume, copy.size)));
    let labels = draft.lineage(copy, source).pass_on(copy.labels.clone());
    let destination = draft.destination(volume, target, labels)?;
    Ok(MovedVolume { destination, size: copy.size })
}

/// Returns the free space that the target needs and the number of bytes that are copied, if all
/// sizes are known. A safety copy takes the place of the volume that it was made from.
fn sizes(volumes: &[MovedVolume]) -> Option<(u64, u64)> {
    volumes.iter().try_fold((0_u64, 0_u64), |(needed, streamed), volume| {
        let old = match &volume.destination.existing {
            Existing::Data { size, .. } => (*size)?,
            Existing::Nothing | Existing::Leftover => 0,
        };
        let new = volume.size?;
        Some((
            needed.saturating_add(new.max(old)),
            streamed.saturating_add(new).saturating_add(old),
        ))
    })
}
