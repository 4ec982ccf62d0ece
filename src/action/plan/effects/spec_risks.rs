//! Risks that come from the new spec itself or from the state of the service's last update: images,
//! rollback targets and canary rollouts.

use std::time::Duration;

use skep_cluster::{
    Mount, Service, Store, Task, UpdateState, hosts::is_image_id, image_parts,
    scheduling::task_predating_previous_spec, tags::TagVersion,
};

use skep_base::text::format_duration_exact;
use skep_cluster::scheduling::{DISCARD_LABEL, DISPOSABLE_LABEL, OVERLAP_LABEL, STORAGE_LABEL};

use super::{
    SpecUpdate,
    failures::{error_of, last_failure},
};
use crate::{
    plan::{
        object::{Request, RolloutRole, policy::canary_duration},
        risk::{Consequence, Warning, WarningId, short_digest},
    },
    spec::image::image_of,
};

/// Collects the risks of `update`.
pub(super) fn collect(
    update: SpecUpdate<'_>,
    service: Option<&Service>,
    store: &Store,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if let Some(watch) = update.canary {
        warnings.extend(canary_risks(update.desired_tasks(store), watch));
    }
    warnings.extend(service.and_then(|service| unfinished_update(update, service, store)));
    if changes_policy(update) {
        let text = "After this, `docker service rollback` restores only the update policy.";
        warnings.push(Warning::note(WarningId::RollbackTargetReplaced, text));
    }

    warnings.extend(labels_on_containers(&update.document.name, update.after));
    warnings.extend(dropped_digest(update));
    warnings.extend(kept_build(update));
    warnings.extend(major_version_with_data(update));
    warnings.extend(unpinned_image(update, service, store));
    warnings.extend(service.and_then(|service| pinned_image_failure(update, service, store)));

    if update.is_rollback() {
        if let Some(service) = service {
            warnings.extend(rollback_target(update, service, store));
        }
        let (from, to) = update.replicas();
        if from != to {
            let from = from.unwrap_or(0);
            let to = to.unwrap_or(0);
            let text = format!("The rollback changes the replica count from {from} to {to}.");
            warnings.push(Warning::caution(WarningId::RollbackChangesScale, text));
        }
    }
    warnings
}

/// Warns about each of skep's labels that `spec` has only on its containers.
pub(super) fn labels_on_containers(service: &str, spec: &serde_json::Value) -> Vec<Warning> {
    let is_misplaced = |label: &&str| {
        spec["Labels"][label].is_null()
            && !spec["TaskTemplate"]["ContainerSpec"]["Labels"][label].is_null()
    };
    let labels = [DISCARD_LABEL, DISPOSABLE_LABEL, OVERLAP_LABEL, STORAGE_LABEL].into_iter();
    let warn = |label| {
        let text = format!(
            "The label {label} of {service} is ignored, because it is a container label. Move it \
             from labels to deploy.labels."
        );
        Warning::caution(WarningId::LabelOnContainers, text).for_service(service)
    };
    labels.filter(is_misplaced).map(warn).collect()
}

fn changes_policy(update: SpecUpdate<'_>) -> bool {
    update.profile.rollout == RolloutRole::PolicyOnly
}

fn unfinished_update(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Option<Warning> {
    let status = service.update.as_ref()?;
    let is_update = matches!(status.state, UpdateState::Updating | UpdateState::Paused);
    let action = if is_update { "update" } else { "rollback" };
    if matches!(status.state, UpdateState::Paused | UpdateState::RollbackPaused) {
        let message = store.replace_task_ids(&status.message).to_string();
        let text = match message.split_once("due to failure or early termination of task ") {
            Some((_, task)) => {
                // A task that the manager has pruned has only an ID, which has no slot.
                let task = if task.contains('.') { task } else { "a task" };
                format!("The last {action} paused because {task} failed or stopped early.")
            }
            None => format!("The last {action} is paused: {message}"),
        };
        return Some(Warning::note(WarningId::UpdatePaused, text).about(&message));
    }

    // A policy change is meant to be applied during a rollout.
    if !status.is_running() || changes_policy(update) {
        None
    } else if service.update_config.is_canary() && !update.replaces_tasks() {
        let text =
            "A canary rollout is in progress. This change replaces its next task immediately.";
        Some(Warning::caution(WarningId::CanaryAdvances, text))
    } else {
        let text = format!("This change supersedes the {action} that is in progress.");
        Some(Warning::caution(WarningId::UpdateInProgress, text))
    }
}

fn new_image(update: SpecUpdate<'_>) -> Option<&str> {
    image_of(update.after).filter(|new| image_of(&update.document.spec) != Some(new))
}

/// Returns a note if a forced update leaves the image pinned to the same digest.
fn kept_build(update: SpecUpdate<'_>) -> Option<Warning> {
    let counter =
        |spec: &serde_json::Value| spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
    let is_forced = counter(update.after) > counter(&update.document.spec);
    let is_pinned = image_of(update.after).is_some_and(|image| image.contains('@'));
    let text = "The image is pinned, so this keeps its build. For a newer one, update the image.";
    (is_forced && is_pinned && new_image(update).is_none())
        .then(|| Warning::note(WarningId::ForceKeepsBuild, text))
}

fn major_version_with_data(update: SpecUpdate<'_>) -> Option<Warning> {
    let before = &update.document.spec;
    let images = [image_of(before)?, new_image(update)?];
    major_version_risk(
        &update.document.name,
        images,
        [&Mount::all_in(before), &Mount::all_in(update.after)],
    )
}

/// Returns a warning if another major version of the image gets the data that the old one has written.
pub(super) fn major_version_risk(
    service: &str,
    [old_image, image]: [&str; 2],
    [old_mounts, mounts]: [&[Mount]; 2],
) -> Option<Warning> {
    let (old_repository, old_tag) = image_parts(old_image);
    let (repository, tag) = image_parts(image);
    // A mirror has the same versions under another registry and path.
    if repository.rsplit('/').next() != old_repository.rsplit('/').next() {
        return None;
    }
    let from = TagVersion::parse(old_tag)?.major()?;
    let to = TagVersion::parse(tag)?.major().filter(|to| *to != from)?;

    // An anonymous volume starts empty with each task.
    let keeps_data = |mount: &&Mount| {
        let was_written = |old: &Mount| old.source == mount.source && old.holds_data();
        !mount.source.is_empty() && mount.holds_data() && old_mounts.iter().any(was_written)
    };
    let data = &mounts.iter().find(keeps_data)?.source;
    let warning = if to > from {
        let text = format!(
            "Version {to} of {service} may convert or reject the data in {data}. A rollback may \
             not undo that, so back it up first."
        );
        Warning::danger(WarningId::MajorVersionChanges, text)
    } else {
        let text = format!(
            "Version {to} of {service} may reject the data that version {from} has written to \
             {data}."
        );
        Warning::caution(WarningId::MajorVersionChanges, text)
    };
    Some(warning.for_service(service).lasting())
}

/// Returns a warning if the user typed a new tag in front of the old digest.
fn dropped_digest(update: SpecUpdate<'_>) -> Option<Warning> {
    let typed = update.typed_image?;
    if image_of(update.after) == Some(typed) {
        return None;
    }

    let (_, digest) = typed.split_once('@')?;
    let digest = short_digest(digest);
    let text = format!("The digest {digest}… is removed because it would keep the old image.");
    Some(Warning::note(WarningId::OldDigestDropped, text))
}

fn unpinned_image(
    update: SpecUpdate<'_>,
    service: Option<&Service>,
    store: &Store,
) -> Vec<Warning> {
    // A stack plan reports the images of all its services together.
    if update.profile.request == Request::Deploy {
        return Vec::new();
    }
    let is_tag = |image: &&str| !image.contains('@') && !is_image_id(image);
    let Some(image) = new_image(update).filter(is_tag) else { return Vec::new() };

    let text = format!("{image} has no digest, so nodes may run different images.");
    let mut warnings = vec![Warning::note(WarningId::ImageNotPinned, text)];
    if !store.running_tasks_near_image(image).any(|task| task.image_tag() == image) {
        match service.and_then(|service| last_failure(service, image, None, store)) {
            Some(error) => warnings.push(image_failed_before(image, &error)),
            None if store.node_facts().settles(image) => {}
            None => warnings.push(image_not_running(image)),
        }
    }
    warnings
}

/// Returns a warning if the user chose a pinned image that the service has failed to run before.
fn pinned_image_failure(
    update: SpecUpdate<'_>,
    service: &Service,
    store: &Store,
) -> Option<Warning> {
    let (Some(image), Some(_)) = (new_image(update), update.typed_image) else { return None };
    let (tag, _) = image.split_once('@')?;

    // A task without a container could not pull the image, which says nothing about its content.
    let used_image = |task: &&Task| {
        task.container.is_some() && (*task.spec.image == *image || *task.spec.image == *tag)
    };
    if store.running_tasks_near_image(tag).any(|task| used_image(&task)) {
        return None;
    }

    let last = store.tasks_of(&service.id).filter(used_image).max_by_key(|task| task.created)?;
    if !last.state.is_failure() {
        return None;
    }
    Some(image_failed_before(tag, &error_of(last)))
}

fn image_failed_before(image: &str, error: &str) -> Warning {
    let text = format!("The last task that used {image} failed: {error}");
    Warning::danger(WarningId::ImageFailedBefore, text).causing(Consequence::FailingTasks)
}

pub(in crate::plan) fn image_not_running(image: &str) -> Warning {
    let text = format!("No task runs {image}. New tasks fail if nodes can't pull it.");
    Warning::caution(WarningId::ImageNotRunning, text)
}

/// Returns the reasons to doubt that the previous spec works.
fn rollback_target(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let image = image_of(update.after).unwrap_or_default();
    // After a second update, the previous spec may have the same failing image.
    if new_image(update).is_none()
        && let Some(error) = last_failure(service, image, service.previous_template, store)
    {
        let text = format!("The rollback keeps the image {image}, whose last task failed: {error}");
        let warning = Warning::danger(WarningId::RollbackKeepsFailingImage, text);
        warnings.push(warning.causing(Consequence::FailingTasks));
    }

    if let Some(task) = task_predating_previous_spec(service, store) {
        let text = format!(
            "The previous spec ({}) may fail too. Its rollout never finished, and tasks still run \
             an older spec ({}).",
            image.split_once('@').map_or(image, |(tag, _)| tag),
            task.image_tag()
        );
        let warning = Warning::danger(WarningId::RollbackTargetNeverRan, text);
        warnings.push(warning.causing(Consequence::FailingTasks));
    }

    if service.was_rolled_back() {
        let text = "This returns to the spec that was rolled back.";
        let mut warning = Warning::caution(WarningId::RollbackUndoesRollback, text);
        if let Some(task) = store.failed_before_rollback(service) {
            warning.text += &format!(" Its tasks failed: {}", error_of(task));
            warning.consequence = Some(Consequence::FailingTasks);
        }
        warnings.push(warning);
    } else if let Some(task) = store.failed_before_change(service) {
        let text =
            format!("The previous spec was failing when it was replaced: {}", error_of(task));
        let warning = Warning::caution(WarningId::RollbackTargetWasFailing, text);
        warnings.push(warning.causing(Consequence::FailingTasks));
    }

    // After a bad release and then a scale, the rollback undoes only the scale.
    if service.previous_template == Some(service.template)
        && skep_cluster::history::current_spec_failure(service, store).is_some()
    {
        let text = format!(
            "The previous spec failed too: it runs the same containers. To choose an earlier \
             spec, run skep and enter :rollback {}.",
            service.name
        );
        warnings.push(Warning::note(WarningId::RollbackKeepsFailingTasks, text));
    }
    warnings
}

/// Returns the notes on a canary rollout of `tasks` tasks.
fn canary_risks(tasks: u64, monitor: Duration) -> Vec<Warning> {
    let schedule = match tasks {
        0 => return Vec::new(),
        1 => single_canary_note(monitor),
        tasks => {
            let text = format!(
                "Swarm updates {tasks} tasks, one every {0}, and watches the last for an extra {0} \
                 ({1} in total). A leader change or another update skips the wait.",
                format_duration_exact(monitor),
                format_duration_exact(canary_duration(tasks, monitor))
            );
            Warning::note(WarningId::CanarySchedule, text)
        }
    };
    let text =
        "The canary update policy stays in place afterward. skep offers to restore the original.";
    vec![schedule, Warning::note(WarningId::CanaryPolicyStays, text)]
}

pub(in crate::plan) fn single_canary_note(monitor: Duration) -> Warning {
    let monitor = format_duration_exact(monitor);
    let text =
        format!("The canary is the only task. Swarm rolls back if it fails within {monitor}.");
    Warning::note(WarningId::CanaryHasOneTask, text)
}
