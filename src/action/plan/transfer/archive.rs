//! Plans the backup of a volume to an archive, and its restore from one.

use std::{collections::BTreeMap, path::Path};

use serde_json::Value;

use super::{
    Backup, BackupMode, Hold, Restore, Site, Transfer, TransferRefusal, TransferWarning,
    draft::{Draft, Planned, reject_foreign_containers, site_names, with_size},
};
use crate::{
    cluster::IdleState,
    cluster::{Service, Staleness, Store, Task, VolumeCopy, VolumeUser, may_run, spec::items},
    text::{name_list, shell_quote, truncate_message},
};

/// Leaves room for the suffix of a safety volume within the 255 bytes of a directory name.
const MAX_NAME_LEN: usize = 200;

pub(super) fn backup(
    draft: &mut Draft<'_>,
    volume: &str,
    node: Option<&str>,
    mode: BackupMode,
    output: Option<&Path>,
) -> Planned<Transfer> {
    draft.name("back up", volume);
    if mode == BackupMode::Stop {
        draft.request_turnover(volume);
    }
    let missing = || TransferRefusal::NoSuchObject { kind: "volume", name: volume.to_owned() };
    let site = locate(draft, volume, node)?.ok_or_else(missing)?;
    let (name, host) = (volume.to_owned(), site.name.clone());
    let Some(copy) = draft.copy_on(volume, &site)? else {
        return Err(TransferRefusal::NotOnNode { volume: name, node: host });
    };
    match draft.store.stale_copy(volume, &site.id).map(|record| record.staleness) {
        Some(staleness @ Staleness::Incomplete) => {
            return Err(TransferRefusal::StaleSource { volume: name, node: host, staleness });
        }
        Some(Staleness::Superseded) => draft.warnings.push(TransferWarning::Superseded),
        None => {}
    }
    draft.details.extend([
        ("volume", with_size(volume, copy.size)),
        ("node", host),
        ("to", describe_path(output, "standard output")),
    ]);
    let services = active_services(draft.store, volume, &site, Some(copy));
    let is_standalone = |user: &VolumeUser| user.is_running && user.service.is_none();
    let containers = copy.users.iter().filter(|user| is_standalone(user)).map(|user| &*user.name);
    let users: Vec<&str> = services.iter().map(|s| &*s.name).chain(containers).collect();
    let mut holds = Vec::new();
    match mode {
        BackupMode::Stop => {
            reject_foreign_containers(copy, &site, is_standalone)?;
            holds = hold_all(draft, volume, &site, &services)?;
        }
        _ if users.is_empty() => {}
        BackupMode::Live => draft.warnings.push(TransferWarning::Inconsistent(name_list(users))),
        BackupMode::Unused => {
            return Err(TransferRefusal::InUse { volume: name, users: name_list(users) });
        }
    }
    draft.summary = match output {
        Some(_) => "The archive is verified, and then replaces any file with its name.",
        None => "The archive is written to standard output.",
    }
    .to_owned();
    let redirect = output.map(|path| format!(" > {}", shell_quote(&path.to_string_lossy())));
    let mount = shell_quote(&format!("{volume}:/v:ro"));
    draft.command =
        format!("docker run --rm -v {mount} busybox tar czC /v .{}", redirect.unwrap_or_default());
    Ok(Transfer::Backup(Backup {
        volume: name,
        site,
        size: copy.size,
        is_live: mode == BackupMode::Live,
        holds,
        output: output.map(Path::to_owned),
    }))
}

pub(super) fn restore(
    draft: &mut Draft<'_>,
    volume: &str,
    node: Option<&str>,
    replace: bool,
    input: Option<&Path>,
) -> Planned<Transfer> {
    draft.name("restore", volume);
    draft.request_turnover(volume);
    let site = match (locate(draft, volume, node)?, draft.all_sites().as_slice()) {
        (Some(site), _) => site,
        (None, [only]) => only.clone(),
        (None, _) => return Err(TransferRefusal::NeedsNode(volume.to_owned())),
    };
    let (name, host) = (volume.to_owned(), site.name.clone());
    let copy = draft.copy_on(volume, &site)?;
    if copy.is_some() && !replace {
        return Err(TransferRefusal::Exists { volume: name, node: host });
    }
    // Swarm ignores a mount's options and labels if the volume already exists.
    let options = mount_options(draft.store, volume);
    let driver = &options["DriverConfig"];
    let has_options = driver["Options"].as_object().is_some_and(|options| !options.is_empty());
    if has_options || !matches!(driver["Name"].as_str(), None | Some("" | "local")) {
        return Err(TransferRefusal::NotPlain { volume: name, node: host });
    }
    let labels: BTreeMap<String, String> = match copy {
        Some(copy) => copy.labels.clone(),
        None => serde_json::from_value(options["Labels"].clone()).unwrap_or_default(),
    };
    let from = describe_path(input, "standard input");
    draft.details.extend([("from", from), ("volume", name), ("node", host)]);
    let services = active_services(draft.store, volume, &site, copy);
    let holds = hold_all(draft, volume, &site, &services)?;
    let destination = draft.destination(volume, &site, labels)?;
    // An archive is no newer than the copy on which the service runs elsewhere.
    let mut records = draft.store.stale_copies().filter(|copy| copy.is_about(volume, &site.id));
    let superseded = records.find(|copy| copy.staleness == Staleness::Superseded);
    let superseded = superseded.filter(|_| holds.is_empty());
    let stays_superseded = superseded.is_some();
    draft.warnings.extend(superseded.map(|copy| TransferWarning::StaysSuperseded(copy.config)));
    let store = draft.store;
    let is_given_up = |service: &&Service| {
        let slots = service.idle_slots(store.tasks_of(&service.id), store);
        holds.iter().all(|hold| hold.id != service.id)
            && slots.values().any(|state| *state == IdleState::GivenUp)
    };
    let given_up = store.services().filter(|service| mounts(service, volume)).filter(is_given_up);
    let given_up: Vec<String> = given_up.map(|service| service.name.to_string()).collect();
    draft.warnings.extend(given_up.iter().cloned().map(TransferWarning::StaysDown));
    draft.summary = "The archive is checked first, and the volume is verified afterward.".into();
    let redirect = input.map(|path| format!(" < {}", shell_quote(&path.to_string_lossy())));
    draft.command = format!(
        "docker run --rm -i -v {volume}:/v busybox tar xzC /v{} # into an empty volume",
        redirect.unwrap_or_default()
    );
    let (free, input) = (draft.survey(&site)?.free, input.map(Path::to_owned));
    Ok(Transfer::Restore(Restore { destination, free, holds, input, stays_superseded, given_up }))
}

fn describe_path(path: Option<&Path>, stream: &str) -> String {
    path.map_or_else(|| stream.to_owned(), |path| path.display().to_string())
}

/// Returns the named node, or else the only node that has a current copy of `volume`.
fn locate(draft: &mut Draft<'_>, volume: &str, node: Option<&str>) -> Planned<Option<Site>> {
    let is_valid = (2..=MAX_NAME_LEN).contains(&volume.len())
        && volume.starts_with(|c: char| c.is_ascii_alphanumeric())
        && volume.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if !is_valid {
        return Err(TransferRefusal::InvalidVolumeName(truncate_message(volume).into_owned()));
    }
    if let Some(node) = node {
        let site = draft.site(&draft.find_node(node)?.id);
        draft.request_survey(std::slice::from_ref(&site), None);
        return Ok(Some(site));
    }
    let (sites, volume) = (draft.all_sites(), volume.to_owned());
    draft.request_survey(&sites, None);
    let mut holders = Vec::new();
    for site in sites {
        match draft.survey(&site) {
            Ok(survey) => holders.extend(survey.volume(&volume).map(|_| site)),
            Err(_) => return Err(TransferRefusal::MayExistElsewhere { volume, node: site.name }),
        }
    }
    let is_current = |site: &Site| {
        let mut records =
            draft.store.stale_copies().filter(|copy| copy.is_about(&volume, &site.id));
        records.all(|copy| copy.staleness != Staleness::Superseded)
    };
    if holders.iter().any(is_current) {
        holders.retain(is_current);
    }
    match holders.len() {
        0 | 1 => Ok(holders.pop()),
        _ => Err(TransferRefusal::SeveralCopies { volume, nodes: site_names(&holders) }),
    }
}

pub(super) fn mounts(service: &Service, volume: &str) -> bool {
    service.mounts.iter().any(|mount| mount.is_named_volume() && &*mount.source == volume)
}

/// Returns the `VolumeOptions` with which a service mounts `volume`, or null.
fn mount_options(store: &Store, volume: &str) -> Value {
    let options_in = |service: &Service| {
        let spec: Value = serde_json::from_str(&service.spec).ok()?;
        let mounts = items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"]);
        mounts.iter().find(|mount| mount["Source"] == volume)?.get("VolumeOptions").cloned()
    };
    store.services().filter(|s| mounts(s, volume)).find_map(options_in).unwrap_or_default()
}

/// Returns the services that use `volume` on `site` now, or that may do so at any moment.
fn active_services<'s>(
    store: &'s Store,
    volume: &str,
    site: &Site,
    copy: Option<&VolumeCopy>,
) -> Vec<&'s Service> {
    let is_active = |service: &&Service| {
        let mut users = copy.into_iter().flat_map(|copy| &copy.users);
        let may_land = |task: &Task| match &task.node {
            Some(node) => *node == site.id,
            None => store.node(&site.id).is_some_and(|node| may_run(service, node)),
        };
        let is_due = |task: &Task| task.is_wanted() && !task.state.is_terminal() && may_land(task);
        users.any(|user| user.is_running && user.service.as_ref() == Some(&service.id))
            || mounts(service, volume) && store.tasks_of(&service.id).any(is_due)
    };
    let mut services: Vec<&Service> = store.services().filter(is_active).collect();
    services.sort_by(|a, b| a.name.cmp(&b.name));
    services
}

/// Plans a stop of `active`, and takes over the services that an earlier transfer left stopped.
fn hold_all(
    draft: &mut Draft<'_>,
    volume: &str,
    site: &Site,
    active: &[&Service],
) -> Planned<Vec<Hold>> {
    let store = draft.store;
    let is_left = |service: &&Service| {
        service.transfer().is_some()
            && mounts(service, volume)
            && service.stopped_on().is_none_or(|node| node == site.id)
            && active.iter().all(|other| other.id != service.id)
    };
    let mut holds = Vec::new();
    for service in active.iter().copied().chain(store.services().filter(is_left)) {
        if let Some(target) = service.transfer_target() {
            let (service, node) = (service.name.to_string(), store.node_label(&target));
            return Err(TransferRefusal::MoveUnfinished { service, node });
        }
        holds.push(draft.hold_in_place(service, site)?);
    }
    Ok(holds)
}
