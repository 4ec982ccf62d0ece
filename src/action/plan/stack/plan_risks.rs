//! Finds the risks of a deploy as a whole, including effects that Docker does not report.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_cluster::{
    Drift, IMAGE_LABEL, ServiceDrift, Store,
    rotation::initial_passwords,
    spec::{FieldDiff, TRANSFER_LABEL, field_label, is_stopped_spec, variables},
};

use super::{
    Content, Recording, StackChange, StackPlan, exclude::describe_exclusion, history::is_same_image,
};
use crate::{
    plan::{
        effects::{WiringChange, image_not_running, subnets, volumes::split_risks},
        object::{document::replicas, id_of, name_of, rotations},
        review::StackAction,
        risk::{Details, Warning, WarningId},
    },
    spec::{StackObject, VolumeChange, image::image_of},
};

/// Adds the warnings about the services that the Compose files leave out.
pub(super) fn warn_about_unlisted_services(plan: &mut StackPlan, recording: &Recording) {
    let is_planned = |name: &str| {
        plan.changes.iter().any(|change| change.kind == StackObject::Service && change.name == name)
    };
    let is_in_stack = |service: &&Value| {
        service["Spec"]["Labels"]["com.docker.stack.namespace"] == recording.stack.as_str()
    };

    let services = recording.known_objects.of_kind(StackObject::Service).filter(is_in_stack);
    let orphans: Vec<String> = services
        .map(|service| name_of(service).to_owned())
        .filter(|name| !is_planned(name) && !recording.inactive_services.contains(name))
        .filter(|name| !recording.excluded.contains(name))
        .collect();
    if !recording.excluded.is_empty() {
        plan.warnings
            .push(Warning::note(WarningId::Excluded, describe_exclusion(&recording.excluded)));
    }
    if !recording.inactive_services.is_empty() {
        let services = recording.inactive_services.join(", ");
        let text = format!("Services of inactive profiles stay as they are: {services}");
        plan.warnings.push(Warning::note(WarningId::InactiveServices, text));
    }
    for service in orphans {
        let text =
            format!("Service {service} is not in the Compose files. Use --prune to remove it.");
        plan.warnings.push(Warning::caution(WarningId::NotInFiles, text).about(&service));
    }
}

/// Adds the warnings that follow from the new specs of all services together.
pub(super) fn warn_about_combined_specs(
    plan: &mut StackPlan,
    recording: &Recording,
    store: &Store,
) {
    let broken = wiring_risks(plan, recording, store);
    plan.warnings.extend(broken);
    plan.warnings.extend(address_shortages(plan, store));
    add_split_volumes(plan, store);
}

/// Returns the routes and dependencies that the deploy breaks.
fn wiring_risks(plan: &mut StackPlan, recording: &Recording, store: &Store) -> Vec<Warning> {
    let host_network = recording.known_objects.by_name(StackObject::Network, "host").map(id_of);
    let mut wiring = WiringChange { host_network, ..WiringChange::default() };
    for change in plan.changes.iter().filter(|change| change.action != StackAction::Unchanged) {
        match (change.kind, change.action) {
            (StackObject::Service, _) => {
                wiring.services.push((&change.name, &change.after));
                wiring
                    .keeping_tasks
                    .extend((change.restarts.unwrap_or(0) == 0).then_some(&*change.name));
            }
            (StackObject::Network, StackAction::Create) => wiring.networks.push(&change.after),
            _ => {}
        }
    }
    let names = recording.container_names.iter();
    wiring.container_names = names.map(|(name, service)| (&**name, &**service)).collect();
    wiring.warnings(store, &mut plan.query)
}

/// Warns about the services that share a local volume and may run on different nodes.
fn add_split_volumes(plan: &mut StackPlan, store: &Store) {
    let services = plan.changes.iter().filter(|change| change.kind == StackObject::Service);
    let services: Vec<_> = services.map(|change| (&*change.name, &change.after)).collect();
    for warning in split_risks(&services, store) {
        let mut services = plan.changes.iter_mut().filter(|c| c.kind == StackObject::Service);
        if let Some(change) = services.find(|change| Some(&change.name) == warning.service.as_ref())
        {
            change.warnings.push(warning);
        }
    }
}

/// Warns about networks that have too few addresses for the stack's tasks.
fn address_shortages(plan: &StackPlan, store: &Store) -> Vec<Warning> {
    let changed = |kind: StackObject| {
        plan.changes.iter().filter(move |c| c.kind == kind && c.action != StackAction::Unchanged)
    };
    let services: Vec<_> = changed(StackObject::Service).map(|c| (&*c.name, &c.after)).collect();
    let networks: Vec<&Value> = changed(StackObject::Network).map(|c| &c.after).collect();
    subnets::shortages(&services, &networks, store)
}

/// Returns the warnings about a network or a secret that `change` creates.
pub(super) fn new_object_warnings(change: &StackChange, store: &Store) -> Vec<Warning> {
    match change.kind {
        _ if change.action != StackAction::Create => Vec::new(),
        StackObject::Network => subnets::conflicts(&change.after, store),
        StackObject::Secret => {
            let content = Content::from_spec(&change.after).filter(Content::is_line_with_newline);
            let text =
                "The secret ends with a newline, which some programs read as part of a password.";
            Vec::from_iter(content.map(|_| Warning::note(WarningId::TrailingNewline, text)))
        }
        _ => Vec::new(),
    }
}

/// Warns about volumes whose mount options a rollback changes.
pub(super) fn volume_options(change: &StackChange, recording: &Recording) -> Vec<Warning> {
    if change.kind != StackObject::Service || change.action == StackAction::Unchanged {
        return Vec::new();
    }
    let others =
        recording.known_objects.of_kind(StackObject::Service).map(|service| &service["Spec"]);
    let current: Vec<&Value> = [&change.before].into_iter().chain(others).collect();
    VolumeChange::find(&change.after, &current).iter().map(Warning::from).collect()
}

/// Warns if `change` gives a database another secret for the password that it was initialized with.
pub(super) fn initial_password(change: &StackChange) -> Option<Warning> {
    let before = initial_passwords(&change.before);
    let is_replaced = |(variable, id): &(&str, &str)| {
        before.iter().any(|(old_variable, old_id)| old_variable == variable && old_id != id)
    };
    let (variable, _) = initial_passwords(&change.after).into_iter().find(is_replaced)?;
    let text = format!(
        "Keeps its old password, because it reads {variable} only when it is initialized. Change \
         the password in the database too, or clients are rejected."
    );
    Some(Warning::caution(WarningId::KeepsInitialPassword, text).lasting())
}

/// Warns if `change` starts a stopped service.
pub(super) fn started_service(change: &StackChange) -> Option<Warning> {
    let runs_afterward = change.action != StackAction::Remove
        && !is_stopped_spec(&change.after)
        && replicas(&change.after) != Some(0);
    (is_stopped_spec(&change.before) && runs_afterward).then(|| {
        if change.before["Labels"][TRANSFER_LABEL].is_null() {
            let text = "Stopped now, and started by this plan.";
            Warning::caution(WarningId::StartsStoppedService, text).lasting()
        } else {
            let text = "A backup, a restore or a move has stopped this service, and may still be \
                        copying its data. This plan starts it.";
            Warning::danger(WarningId::InterruptsTransfer, text).lasting()
        }
    })
}

/// Warns about each secret or config that `change` takes from a rotated version back to an earlier
/// one. This happens if the object was rotated outside a deploy, and the files were not updated.
pub(super) fn undone_rotations(change: &StackChange, store: &Store) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for kind in [StackObject::Secret, StackObject::Config] {
        for undone in rotations::undone_rotations(kind, (&change.before, &change.after), store) {
            warnings.push(undone_rotation_warning(
                kind,
                &undone.current.name,
                &undone.earlier.name,
            ));
        }
    }
    warnings
}

fn undone_rotation_warning(kind: StackObject, current: &str, earlier: &str) -> Warning {
    let text = format!(
        "Undoes the rotation of {} {earlier}. To keep {current}, put its content in the file that \
         the stack reads, or use its name.",
        kind.as_str()
    );
    let details =
        Details::UndoneRotation { kind, current: current.into(), earlier: earlier.into() };
    Warning::danger(WarningId::UndoesRotation, text).with_details(details).lasting()
}

/// Warns if `change` reverts changes that were made to the service since the last deploy.
pub(super) fn reverted_drift(change: &StackChange, drift: &Drift) -> Option<Warning> {
    let is_same_service = |service: &&ServiceDrift| {
        *service.name == *change.name && !service.is_new && !service.is_removed
    };
    let drift = drift
        .services
        .iter()
        .find(is_same_service)
        .filter(|drift| change.action != StackAction::Unchanged && !drift.is_from_deploy)?;
    let is_written =
        |field: &&FieldDiff| change.fields.iter().any(|written| written.path == field.path);
    let lost: Vec<&FieldDiff> = drift.fields.iter().filter(is_written).collect();
    let changes = match lost.len() {
        0 => return None,
        n if n == drift.fields.len() => drift.differences.clone(),
        _ => lost.iter().map(|field| field_label(&field.path)).collect(),
    };
    Some(drift_warning(changes, drift.causes.last().cloned()))
}

pub(super) fn drift_warning(changes: Vec<String>, by: Option<String>) -> Warning {
    let author = by.as_ref().map(|by| format!(" ({by})")).unwrap_or_default();
    let text = format!("Reverts changes since the last deploy: {}{author}", changes.join(", "));
    Warning::caution(WarningId::RevertsDrift, text)
        .with_details(Details::RevertedDrift { changes, by })
        .lasting()
}

/// Notes if a service keeps an image that was set by hand. Unless the Docker CLI resolves every
/// image, it keeps the current one for as long as the file's image equals the label of
/// the last deploy.
pub(super) fn kept_image(change: &StackChange) -> Option<Warning> {
    let image = image_of(&change.after)?;
    let in_file = change.after["Labels"][IMAGE_LABEL].as_str()?;
    let is_kept = image_of(&change.before) == Some(image) && !is_same_image(in_file, image);
    let tag = |image: &str| image.split('@').next().unwrap_or_default().to_owned();
    let text = format!(
        "Stays on {}, although the file has {}. Use --resolve-image=always to revert it.",
        tag(image),
        tag(in_file)
    );
    is_kept.then(|| Warning::note(WarningId::ImageKept, text))
}

/// Warns about variables whose new value is the old one with its quotes, variable references or
/// comment removed. This happens when an unchanged env file is first read by Compose.
pub(super) fn reparsed_variables(change: &StackChange) -> Option<Warning> {
    let before: BTreeMap<&str, &str> = variables(&change.before).collect();
    let is_reparsed = |(name, new): &(&str, &str)| {
        before.get(name).is_some_and(|old| {
            let mut rest = old.chars();
            old.len() > new.len()
                && old.contains(['$', '"', '\'', '#'])
                && new.chars().all(|kept| rest.any(|next| next == kept))
        })
    };
    let names = variables(&change.after).filter(is_reparsed).map(|(name, _)| name.to_owned());
    let names: Vec<String> = names.collect();
    let text = format!(
        "The value of {} loses characters. Unlike Docker, Compose interprets quotes, $ and # in \
         env files. Put the value in single quotes to keep them.",
        names.join(", ")
    );
    (!names.is_empty()).then(|| Warning::caution(WarningId::VariablesReparsed, text).lasting())
}

/// Returns the images that the plan writes without a digest.
fn images_without_digest(plan: &StackPlan) -> impl Iterator<Item = &str> {
    let written = plan.changes.iter().filter(|c| c.action != StackAction::Unchanged);
    let services = written.filter(|change| change.kind == StackObject::Service);
    let images = services
        .filter_map(|change| change.after["TaskTemplate"]["ContainerSpec"]["Image"].as_str());
    images.filter(|image| !image.contains('@'))
}

/// Warns about images that may not exist: the registry did not resolve them, no task runs them, and
/// the lookups on the nodes were inconclusive.
pub(super) fn missing_image_warning(
    plan: &StackPlan,
    recording: &Recording,
    store: &Store,
) -> Option<Warning> {
    let is_unresolved = |image: &&str| recording.unresolved.iter().any(|(name, _)| name == image);
    let mut images: BTreeSet<&str> = images_without_digest(plan).filter(is_unresolved).collect();
    images.retain(|image| {
        store.running_tasks_near_image(image).all(|task| task.image_tag() != *image)
    });
    images.retain(|image| !store.node_facts().settles(image));
    let images: Vec<&str> = images.into_iter().collect();
    (!images.is_empty()).then(|| image_not_running(&images.join(", ")))
}

/// Notes the new images that are written without a digest, with one note for each cause.
pub(super) fn no_digest_warnings(plan: &StackPlan, recording: &Recording) -> Vec<Warning> {
    let mut images: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let is_new = |image: &&str| {
        plan.changes
            .iter()
            .any(|c| image_of(&c.after) == Some(image) && image_of(&c.before) != Some(image))
    };
    for image in images_without_digest(plan).filter(is_new) {
        let reason = recording.unresolved.iter().find(|(name, _)| name == image);
        images.entry(reason.map_or("", |(_, reason)| reason)).or_default().insert(image);
    }
    let warnings = images.into_iter().map(|(cause, images)| {
        let images = Vec::from_iter(images).join(", ");
        let cause = if cause.is_empty() { String::new() } else { format!(" ({cause})") };
        let text = format!("No digest for {images}, so nodes may run different images{cause}.");
        Warning::note(WarningId::NoDigest, text).about(&images)
    });
    warnings.collect()
}
