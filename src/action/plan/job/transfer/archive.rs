//! Plans the backup of a volume to an archive, and its restore from one.

use std::{collections::BTreeMap, path::Path};

use serde_json::Value;
use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize, shell_quote, truncate_message},
};
use skep_cluster::{
    Mount, Node, Service, Store, Task,
    history::IdleState,
    scheduling::may_run,
    spec::items,
    volumes::{
        Lineage, Provider, STRAY_WARNING_PERIOD, Staleness, Storage, VolumeCopy, VolumeUse,
        VolumeUser, idle_copies, locate_data,
    },
};

use super::{
    Backup, BackupMode, CopyChoice, Hold, Restore, Site, Transfer, TransferRefusal,
    draft::{Draft, Planned, reject_foreign_containers, site_names, with_size},
    output::RESTORED_FILE_LABEL,
};
use crate::plan::risk::{Details, Warning, WarningId};

/// The maximum length of a volume name. It leaves room for the suffix of a safety volume within the
/// 255 bytes of a directory name.
const MAX_NAME_LEN: usize = 200;
/// The first major version of Docker whose archives have an entry for an unreadable directory.
const FIRST_ENGINE_TO_LIST_UNREADABLE: u32 = 24;

pub(super) fn backup(
    draft: &mut Draft<'_>,
    choice: &CopyChoice,
    mode: BackupMode,
    output: Option<&Path>,
) -> Planned<Transfer> {
    let volume = choice.volume.as_str();
    let node = choice.node.as_deref();
    draft.set_title("back up", volume);
    if mode == BackupMode::Stop {
        draft.request_restart_checks(volume);
    }
    request_path_checks(draft, volume);
    let missing = || TransferRefusal::NoSuchObject { kind: "volume", name: volume.to_owned() };
    let site = locate(draft, volume, node)?.ok_or_else(missing)?;
    let owner = sole_user(draft.store, volume);
    if owner.is_some() {
        // A recreated service has no history, so its data may be on any node.
        draft.extend_survey(draft.store.nodes().filter(|node| node.is_up()).map(|n| n.id.clone()));
    }
    let name = volume.to_owned();
    let host = site.name.clone();
    let Some(copy) = draft.copy_on(volume, &site)? else {
        return Err(TransferRefusal::NotOnNode { volume: name, node: host });
    };
    if let Some(staleness @ Staleness::Incomplete) = check_staleness(draft, choice, &site)? {
        return Err(TransferRefusal::StaleSource { volume: name, node: host, staleness });
    }
    let may_lack_data = check_other_copies(draft, volume, &site);
    let left_behind_on = draft.warnings.iter().find_map(|warning| match &warning.details {
        Some(Details::OtherCopies { nodes, .. }) => Some(nodes.clone()),
        _ => None,
    });
    let idle_copies = match owner {
        Some(_) if copy.storage.is_none() => idle_copies(volume, &site.id, draft.store),
        _ => Vec::new(),
    };
    let (other_copies, unread) = list_other_copies(draft, volume, &site);
    // A service that was recreated in the last days may have left its data on an unread node.
    let created = draft.lineage(copy, &site).first_created().filter(|_| owner.is_some());
    let is_young = created.is_some_and(|at| at.age(draft.now) < STRAY_WARNING_PERIOD);
    let unread_homes = if is_young { &unread[..] } else { &[] };
    let may_lack_data = may_lack_data || !unread_homes.is_empty();
    let has_older_copies = check_older_copies(draft, (copy, &site), &idle_copies, unread_homes);
    let is_old = |node: &Node| {
        node.engine_major().is_some_and(|major| major < FIRST_ENGINE_TO_LIST_UNREADABLE)
    };
    let may_omit_directories = !copy.is_plain && draft.store.node(&site.id).is_some_and(is_old);
    if may_omit_directories && !draft.survey(&site)?.has_gnu_tar {
        let text = format!(
            "Not checked: whether {host} can read every directory. Before Docker 24, an unreadable \
             directory is left out without a trace."
        );
        draft.warnings.push(Warning::caution(WarningId::OmissionsUndetectable, text));
    }
    draft.query.attributes.insert(site.id.clone());
    draft.details.extend([
        ("volume", with_size(volume, copy.size)),
        ("node", host),
        ("to", describe_path(output, "standard output")),
    ]);
    let services = active_services(draft, volume, &site, Some(copy));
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
        BackupMode::Live if copy.provider == Provider::Plugin => {
            return Err(TransferRefusal::PluginVolumeInUse {
                volume: name,
                user: users[0].to_owned(),
            });
        }
        BackupMode::Live => {
            let text = format!(
                "The backup may be inconsistent, because {} can write during the copy.",
                name_list(users)
            );
            draft.warnings.push(Warning::caution(WarningId::BackupInconsistent, text));
        }
        BackupMode::Unused => {
            return Err(TransferRefusal::InUse { volume: name, users: name_list(users) });
        }
    }
    if has_older_copies {
        // A lasting pin would tie the service to a copy that may be the wrong one.
        holds.iter_mut().for_each(|hold| hold.is_pin_temporary = true);
        draft.warnings.retain(|warning| warning.id != WarningId::PinnedToCopy);
    }
    draft.summary = match output {
        Some(_) => "The archive is verified. It replaces no archive of another copy.",
        None => "The archive is written to standard output.",
    }
    .to_owned();
    draft.command = backup_command(volume, output);
    Ok(Transfer::Backup(Backup {
        volume: name,
        lineage: draft.lineage(copy, &site).into(),
        site,
        size: copy.size,
        is_live: mode == BackupMode::Live,
        is_from_plugin: copy.provider == Provider::Plugin,
        left_behind_on,
        may_omit_directories,
        restored_file: copy.labels.get(RESTORED_FILE_LABEL).cloned(),
        may_lack_data,
        idle_copies,
        other_copies,
        unread,
        service: owner.map(|service| service.name.to_string()),
        holds,
        output: output.map(Path::to_owned),
    }))
}

/// Returns the closest `docker` command for a backup.
pub fn backup_command(volume: &str, output: Option<&Path>) -> String {
    let redirect = output.map(|path| format!(" > {}", shell_quote(&path.to_string_lossy())));
    let mount = shell_quote(&format!("{volume}:/v:ro"));
    format!("docker run --rm -v {mount} busybox tar czC /v .{}", redirect.unwrap_or_default())
}

/// Requests the file system of the host path behind `volume`, which shows whether it is shared.
fn request_path_checks(draft: &mut Draft<'_>, volume: &str) {
    let store = draft.store;
    for service in store.services_with_volume(volume) {
        let Some(path) = service.volume(volume, store).and_then(Mount::host_path) else { continue };
        for node in locate_data(service, store).current() {
            draft.query.data.entry(node.clone()).or_default().paths.insert(path.into());
        }
    }
}

/// Warns if the services on `site` have strayed. Returns true if any node that they have left has
/// or may have a copy.
fn check_other_copies(draft: &mut Draft<'_>, volume: &str, site: &Site) -> bool {
    let usage = VolumeUse::new(volume, draft.store);
    let mut unread = draft.survey_earlier_nodes(volume);
    unread.retain(|other| draft.survey(other).is_err());
    let mut left = draft.all_sites();
    left.retain(|other| {
        draft.survey(other).is_ok_and(|survey| survey.volume(volume).is_some())
            && usage.is_current(&site.id)
            && usage.is_left_behind(&other.id)
    });
    let may_lack_data = !left.is_empty() || !unread.is_empty();

    // A service that has come back to its data needs no warning.
    let strayed_from = usage.strayed_from(&site.id);
    let is_certain = draft.store.stale_copy(volume, &site.id).is_some();
    left.retain(|other| is_certain || strayed_from.contains(&other.id));
    unread.retain(|other| strayed_from.contains(&other.id));
    if !left.is_empty() {
        // This warning names the other copy, so it replaces the general one.
        draft.warnings.retain(|warning| warning.id != WarningId::CopySuperseded);
        draft.warnings.push(data_left_behind(site_names(&left), is_certain));
    } else if !unread.is_empty() {
        draft.warnings.push(may_lack_data_on(site_names(&unread)));
    }
    may_lack_data
}

fn data_left_behind(nodes: String, is_certain: bool) -> Warning {
    let text = format!(
        "This copy {} the data on {nodes}, which the service left behind. Keep your earlier \
         backups, and back that copy up too (--node, --stale).",
        if is_certain { "lacks" } else { "may lack" }
    );
    Warning::danger(WarningId::DataLeftBehind, text)
        .with_details(Details::OtherCopies { nodes, is_certain })
}

fn may_lack_data_on(nodes: String) -> Warning {
    let text = format!("This copy may lack the data on {nodes}, where the service ran before.");
    Warning::caution(WarningId::MayLackData, text)
        .with_details(Details::OtherCopies { nodes, is_certain: false })
}

/// Lowers the danger that a backup lacks the data of another copy, unless that is certain.
pub fn soften_doubt(warning: &mut Warning) {
    if let Some(Details::OtherCopies { nodes, is_certain: false }) = &warning.details {
        *warning = may_lack_data_on(nodes.clone());
    }
}

/// Warns that a restore doesn't start `service`.
pub fn stays_down(service: &str) -> Warning {
    let text = format!(
        "{service} stays down, because Swarm has given up on it. To start it, run 'skep service \
         update {service} --force'."
    );
    Warning::caution(WarningId::StaysDown, text)
}

/// Returns a service whose only task keeps its data in `volume`.
fn sole_user<'s>(store: &'s Store, volume: &str) -> Option<&'s Service> {
    let is_user = |service: &&Service| service.sole_volumes().any(|m| &*m.source == volume);
    store.services().filter(is_user).min_by_key(|service| &service.name)
}

/// Notes the idle copies that may be older than `copy`, and the `unread` nodes that are down.
/// Returns true if there are any. Unlike [`check_other_copies`], this needs no history
/// of the service.
fn check_older_copies(
    draft: &mut Draft<'_>,
    (copy, site): (&VolumeCopy, &Site),
    idle: &[Lineage],
    unread: &[Site],
) -> bool {
    let here = draft.lineage(copy, site);
    // Before Engine 23, `created` is the time of the last change, which is only an upper bound.
    let created_by = here.first_created().or(copy.created);
    // A copy from before the service existed may hold the data of its predecessor.
    let owner = sole_user(draft.store, &copy.name);
    let created_by = created_by.map(|at| at.max(owner.and_then(|s| s.created).unwrap_or(at)));
    let is_newer = |other: &Lineage| {
        other.first_created().zip(created_by).is_some_and(|(other, here)| other > here)
    };
    let older = idle.iter().filter(|other| !here.descends_from(other) && !is_newer(other));
    let older: Vec<Site> = older.map(|other| draft.site(&other.source.node)).collect();
    let lost = Vec::from_iter(unread.iter().filter(|n| !draft.store.is_up(Some(&n.id))).cloned());
    if !lost.is_empty() {
        let text = format!(
            "This copy is only days old. A node that is down may have an older one: {}.",
            site_names(&lost)
        );
        draft.warnings.push(Warning::note(WarningId::CopyOnLostNode, text));
    }
    let is_named = |warning: &Warning| warning.id == WarningId::DataLeftBehind;
    if !older.is_empty() && !draft.warnings.iter().any(is_named) {
        let text =
            format!("An idle copy on {} may have data that this copy lacks.", site_names(&older));
        draft.warnings.push(Warning::note(WarningId::OlderCopy, text));
    }
    !older.is_empty() || !lost.is_empty()
}

/// Returns the copies on other nodes that are not marked as stale, and the nodes that weren't read.
fn list_other_copies(draft: &Draft<'_>, volume: &str, site: &Site) -> (Vec<Lineage>, Vec<Site>) {
    let mut copies = Vec::new();
    let mut unread = Vec::new();
    for other in draft.all_sites().into_iter().filter(|other| other != site) {
        match draft.survey(&other) {
            _ if draft.store.stale_copy(volume, &other.id).is_some() => {}
            Ok(survey) => copies.extend(survey.volume(volume).map(|c| draft.lineage(c, &other))),
            Err(_) => unread.push(other),
        }
    }
    (copies, unread)
}

/// Warns about the services that mount `volume` and don't use `site`.
/// Returns true if there are any.
fn warn_about_other_nodes(draft: &mut Draft<'_>, volume: &str, site: &Site) -> bool {
    let users = VolumeUse::new(volume, draft.store).users_on(&site.id);
    let mut absent = draft.store.services_with_volume(volume);
    absent.retain(|service| users.iter().all(|user| user.id != service.id));
    for service in &absent {
        let text = format!(
            "{} won't see the restored data, because it doesn't use the copy on {}.",
            service.name, site.name
        );
        draft.warnings.retain(|warning| warning.id != WarningId::CopyUnused);
        draft.warnings.push(Warning::caution(WarningId::RestoredElsewhere, text));
    }
    !absent.is_empty()
}

pub(super) fn restore(
    draft: &mut Draft<'_>,
    choice: &CopyChoice,
    replace: bool,
    strip: Option<usize>,
    input: Option<&Path>,
) -> Planned<Transfer> {
    let volume = choice.volume.as_str();
    let node = choice.node.as_deref();
    draft.set_title("restore", volume);
    draft.request_restart_checks(volume);
    let site = match (locate(draft, volume, node)?, draft.all_sites().as_slice()) {
        (Some(site), _) => site,
        (None, [only]) => only.clone(),
        (None, _) => return Err(TransferRefusal::NeedsNode(volume.to_owned())),
    };
    let name = volume.to_owned();
    let host = site.name.clone();
    let copy = draft.copy_on(volume, &site)?;
    if copy.is_some() {
        check_staleness(draft, choice, &site)?;
        // A restore reports a superseded copy with `StaysSuperseded` instead.
        draft.warnings.retain(|warning| warning.id != WarningId::CopySuperseded);
    }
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
        Some(copy) => draft.lineage(copy, &site).pass_on(copy.labels.clone()),
        None => serde_json::from_value(options["Labels"].clone()).unwrap_or_default(),
    };
    let from = describe_path(input, "standard input");
    draft.details.extend([("from", from), ("volume", name), ("node", host)]);
    let services = active_services(draft, volume, &site, copy);
    let holds = hold_all(draft, volume, &site, &services)?;
    let destination = draft.destination(volume, &site, labels)?;
    // If the service has moved to another node, this copy is still stale after the restore.
    let mut records = draft.store.stale_copies().filter(|copy| copy.is_about(volume, &site.id));
    let superseded = records.find(|copy| copy.staleness == Staleness::Superseded);
    let superseded = superseded.filter(|_| holds.is_empty());
    let stays_superseded = superseded.is_some();
    if let Some(copy) = superseded {
        let text = format!(
            "No service may use this copy, because the data has moved to another node. To allow \
             that, remove the config {}.",
            copy.config
        );
        draft.warnings.push(Warning::caution(WarningId::StaysSuperseded, text));
    }
    let store = draft.store;
    let is_given_up = |service: &&Service| {
        let slots = service.idle_slots(store.tasks_of(&service.id), store);
        holds.iter().all(|hold| hold.id != service.id)
            && slots.values().any(|state| *state == IdleState::GivenUp)
    };
    let given_up = store.services_with_volume(volume).into_iter().filter(is_given_up);
    let given_up: Vec<String> = given_up.map(|service| service.name.to_string()).collect();
    draft.warnings.extend(given_up.iter().map(|service| stays_down(service)));
    let is_idle = warn_about_other_nodes(draft, volume, &site);
    draft.query.attributes.insert(site.id.clone());
    draft
        .details
        .extend(strip.map(|count| ("strip", pluralize(count, "directory", "directories"))));
    draft.summary = "The archive is checked first, and the volume is verified afterward.".into();
    let redirect = input.map(|path| format!(" < {}", shell_quote(&path.to_string_lossy())));
    // With `-f`, gzip passes an uncompressed archive through.
    draft.command = format!(
        "gzip -dcf{} | docker run --rm -i -v {volume}:/v busybox tar xC /v{} # on {}, into an \
         empty volume",
        redirect.unwrap_or_default(),
        strip.map(|count| format!(" --strip-components {count}")).unwrap_or_default(),
        site.name
    );
    let free = draft.survey(&site)?.free;
    let input = input.map(Path::to_owned);
    Ok(Transfer::Restore(Restore {
        destination,
        free,
        holds,
        input,
        strip,
        stays_superseded,
        given_up,
        takes_over_at: (!is_idle).then_some(draft.now),
    }))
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
    if is_cluster_volume(volume, draft.store) {
        return Err(TransferRefusal::ClusterVolume(volume.to_owned()));
    }
    if let Some(node) = node {
        let site = draft.site(&draft.store.find_node(node)?.id);
        draft.request_survey(std::slice::from_ref(&site), None);
        draft.survey_earlier_nodes(volume);
        return Ok(Some(site));
    }
    draft.request_survey(&draft.all_sites(), None);
    let usage = VolumeUse::new(volume, draft.store);
    let nodes = usage.candidates();
    let volume = volume.to_owned();
    let mut sites = draft.all_sites();
    sites.retain(|site| nodes.contains(&site.id));
    match sites.iter().find(|site| draft.survey(site).is_err()) {
        Some(site) if sites.len() > 1 || !usage.is_current(&site.id) => {
            Err(TransferRefusal::MayExistElsewhere { volume, node: site.name.clone() })
        }
        _ if sites.len() > 1 => {
            Err(TransferRefusal::SeveralCopies { volume, copies: usage.describe(&nodes) })
        }
        _ => Ok(sites.pop()),
    }
}

/// Returns true if a spec or a manager shows that `volume` is a CSI volume.
fn is_cluster_volume(volume: &str, store: &Store) -> bool {
    let mut surveys = store.node_facts().surveys.values().flatten();
    store.relations().volume(volume).is_some_and(|volume| volume.is_cluster)
        || surveys
            .any(|survey| survey.volume(volume).is_some_and(|c| c.provider == Provider::Cluster))
}

/// Rejects a stale copy on `site` unless the user has allowed it, and warns about it otherwise.
fn check_staleness(
    draft: &mut Draft<'_>,
    choice: &CopyChoice,
    site: &Site,
) -> Planned<Option<Staleness>> {
    let staleness = VolumeUse::new(&choice.volume, draft.store).staleness(&site.id);
    let recorded = draft.store.stale_copy(&choice.volume, &site.id).map(|copy| copy.staleness);
    match staleness {
        Some(staleness @ (Staleness::Superseded | Staleness::Unused)) if !choice.allows_stale => {
            let volume = choice.volume.clone();
            let node = site.name.clone();
            return Err(TransferRefusal::Stale { volume, node, staleness });
        }
        Some(Staleness::Unused) => {
            let text = "The service uses the copy on another node, which may have other data.";
            draft.warnings.push(Warning::caution(WarningId::CopyUnused, text));
        }
        _ if recorded == Some(Staleness::Superseded) => {
            let text = "This copy is stale. The service has moved to another node with its data.";
            draft.warnings.push(Warning::caution(WarningId::CopySuperseded, text));
        }
        Some(Staleness::Incomplete | Staleness::Superseded) | None => {}
    }
    Ok(staleness)
}

/// Returns the `VolumeOptions` with which a service mounts `volume`, or null.
fn mount_options(store: &Store, volume: &str) -> Value {
    let options_in = |service: &Service| {
        let spec: Value = serde_json::from_str(&service.spec).ok()?;
        let mounts = items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"]);
        let source = &*service.volume(volume, store)?.source;
        mounts.iter().find(|mount| mount["Source"] == source)?.get("VolumeOptions").cloned()
    };
    store.services_with_volume(volume).into_iter().find_map(options_in).unwrap_or_default()
}

/// Returns the services that use `volume` on `site` now, or that may do so at any moment. Those
/// include the services that reach the same data from other nodes or under other names.
fn active_services<'s>(
    draft: &mut Draft<'s>,
    volume: &str,
    site: &Site,
    copy: Option<&VolumeCopy>,
) -> Vec<&'s Service> {
    let store = draft.store;
    let usage = VolumeUse::new(volume, draft.store);
    let storage = usage.storage_on(&site.id);
    let is_path_of_others =
        matches!(storage, Storage::Path(_)) && usage.users_on(&site.id).is_empty();
    let mut services = Vec::new();
    let mut unsure = Vec::new();
    for service in store.services() {
        let has_name = service.volume(volume, store).is_some();
        let writes = |mount: &Mount| !mount.read_only && mount.storage().as_ref() == Some(&storage);
        let is_writer = service.mounts.iter().any(writes);
        let is_due = |task: &&Task| task.is_wanted() && !task.state.is_terminal();
        let due = || store.tasks_of(&service.id).filter(is_due);
        let may_land = |task: &Task| match &task.node {
            Some(node) => *node == site.id,
            None => store.node(&site.id).is_some_and(|node| may_run(service, node)),
        };
        let mut users = copy.into_iter().flat_map(|copy| &copy.users);
        let is_here = users.any(|u| u.is_running && u.service.as_ref() == Some(&service.id))
            || (has_name || is_writer) && due().any(may_land);
        let is_writing = is_writer && due().next().is_some();
        // A plugin's volume is one disk, whichever node mounts it.
        let is_on_plugin = copy.is_some_and(|copy| copy.provider == Provider::Plugin);
        let holds_disk = is_on_plugin && has_name && due().next().is_some();
        match storage {
            _ if is_here || holds_disk => services.push(service),
            Storage::Share(_) if is_writing => services.push(service),
            Storage::Path(_) if is_writing && has_name && is_path_of_others => {
                let text = format!(
                    "{} uses this path on another node. If the nodes don't share it, this copy is \
                     stale.",
                    service.name
                );
                draft.warnings.push(Warning::caution(WarningId::UsedElsewhere, text));
                services.push(service);
            }
            Storage::Path(_) if is_writing => unsure.push(&*service.name),
            Storage::Local(_) | Storage::Path(_) | Storage::Share(_) => {}
        }
    }
    unsure.sort_unstable();
    if !unsure.is_empty() {
        let text = format!(
            "If the nodes share this path, {} can write during the copy from another node.",
            name_list(unsure)
        );
        draft.warnings.push(Warning::caution(WarningId::MayBeShared, text));
    }
    services.shared_sort_by(|a, b| a.name.cmp(&b.name));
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
    let storage = VolumeUse::new(volume, store).storage_on(&site.id);
    let is_local = matches!(storage, Storage::Local(_));
    let is_left = |service: &&Service| {
        let is_same = |mount: &Mount| mount.storage().as_ref() == Some(&storage);
        service.transfer().is_some()
            && (service.volume(volume, store).is_some() || service.mounts.iter().any(is_same))
            && (matches!(storage, Storage::Share(_))
                || service.stopped_on().is_none_or(|node| node == site.id)
                || !is_local && active.is_empty() && service.volume(volume, store).is_some())
            && active.iter().all(|other| other.id != service.id)
    };
    let mut holds = Vec::new();
    for service in active.iter().copied().chain(store.services().filter(is_left)) {
        if let Some(target) = service.transfer_target() {
            let service = service.name.to_string();
            let node = store.node_label(&target);
            return Err(TransferRefusal::MoveUnfinished { service, node });
        }
        // A service that reaches the data from another node returns to that node.
        let location = locate_data(service, store);
        let home = location.node().filter(|_| !is_local).map(|node| draft.site(node));
        let mut hold = draft.hold_in_place(service, home.as_ref().unwrap_or(site))?;
        if !is_local || hold.is_roaming {
            hold.nodes.extend(store.nodes().filter(|n| n.is_up()).map(|node| node.id.clone()));
        }
        holds.push(hold);
    }
    Ok(holds)
}
