//! Risks that come from the new spec itself or from the state of the service's last update: images,
//! rollback targets and canary rollouts.

use std::time::Duration;

use skep_cluster::{
    Mount, Service, Store, Task, UpdateState, hosts::is_image_id, image_parts,
    scheduling::task_predating_previous_spec, tags::TagVersion,
};

use skep_cluster::scheduling::{DISCARD_LABEL, DISPOSABLE_LABEL, OVERLAP_LABEL, STORAGE_LABEL};

use super::{
    SpecUpdate,
    failures::{error_of, last_failure},
};
use crate::{
    plan::{
        object::{Request, RolloutRole, policy::canary_duration},
        risk::{Risk, SHORT_DIGEST_LEN},
    },
    spec::image::image_of,
};

/// Collects the risks of `update`.
pub(super) fn collect(
    update: SpecUpdate<'_>,
    service: Option<&Service>,
    store: &Store,
) -> Vec<Risk> {
    let mut risks = Vec::new();
    if let Some(watch) = update.canary {
        risks.extend(canary_risks(update.desired_tasks(store), watch));
    }
    risks.extend(service.and_then(|service| unfinished_update(update, service, store)));
    if changes_policy(update) {
        risks.push(Risk::RollbackTargetReplaced);
    }

    risks.extend(labels_on_containers(&update.document.name, update.after));
    risks.extend(dropped_digest(update));
    risks.extend(kept_build(update));
    risks.extend(major_version_with_data(update));
    risks.extend(unpinned_image(update, service, store));
    risks.extend(service.and_then(|service| pinned_image_failure(update, service, store)));

    if update.is_rollback() {
        if let Some(service) = service {
            risks.extend(rollback_target(update, service, store));
        }
        let (from, to) = update.replicas();
        if from != to {
            let from = from.unwrap_or(0);
            let to = to.unwrap_or(0);
            risks.push(Risk::RollbackChangesScale { from, to });
        }
    }
    risks
}

/// Warns about each of skep's labels that `spec` has only on its containers.
pub(super) fn labels_on_containers(service: &str, spec: &serde_json::Value) -> Vec<Risk> {
    let is_misplaced = |label: &&str| {
        spec["Labels"][label].is_null()
            && !spec["TaskTemplate"]["ContainerSpec"]["Labels"][label].is_null()
    };
    let labels = [DISCARD_LABEL, DISPOSABLE_LABEL, OVERLAP_LABEL, STORAGE_LABEL].into_iter();
    let to_risk = |label| Risk::LabelOnContainers { service: service.to_owned(), label };
    labels.filter(is_misplaced).map(to_risk).collect()
}

fn changes_policy(update: SpecUpdate<'_>) -> bool {
    update.profile.rollout == RolloutRole::PolicyOnly
}

fn unfinished_update(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Option<Risk> {
    let status = service.update.as_ref()?;
    let state = status.state.clone();
    if matches!(state, UpdateState::Paused | UpdateState::RollbackPaused) {
        let message = store.replace_task_ids(&status.message).to_string();
        return Some(Risk::UpdatePaused { state, message });
    }

    // A policy change is meant to be applied during a rollout.
    if !status.is_running() || changes_policy(update) {
        None
    } else if service.update_config.is_canary() && !update.replaces_tasks() {
        Some(Risk::CanaryAdvances)
    } else {
        Some(Risk::UpdateInProgress(state))
    }
}

fn new_image(update: SpecUpdate<'_>) -> Option<&str> {
    image_of(update.after).filter(|new| image_of(&update.document.spec) != Some(new))
}

/// Returns a note if a forced update leaves the image pinned to the same digest.
fn kept_build(update: SpecUpdate<'_>) -> Option<Risk> {
    let counter =
        |spec: &serde_json::Value| spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
    let is_forced = counter(update.after) > counter(&update.document.spec);
    let is_pinned = image_of(update.after).is_some_and(|image| image.contains('@'));
    (is_forced && is_pinned && new_image(update).is_none()).then_some(Risk::ForceKeepsBuild)
}

fn major_version_with_data(update: SpecUpdate<'_>) -> Option<Risk> {
    let before = &update.document.spec;
    let images = [image_of(before)?, new_image(update)?];
    major_version_risk(
        &update.document.name,
        images,
        [&Mount::all_in(before), &Mount::all_in(update.after)],
    )
}

/// Returns a note if another major version of the image gets the data that the old one has written.
pub(super) fn major_version_risk(
    service: &str,
    [old_image, image]: [&str; 2],
    [old_mounts, mounts]: [&[Mount]; 2],
) -> Option<Risk> {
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
    let data = mounts.iter().find(keeps_data)?.source.to_string();
    Some(Risk::MajorVersionChanges { service: service.to_owned(), from, to, data })
}

/// Returns a warning if the user typed a new tag in front of the old digest.
fn dropped_digest(update: SpecUpdate<'_>) -> Option<Risk> {
    let typed = update.typed_image?;
    if image_of(update.after) == Some(typed) {
        return None;
    }

    let (_, digest) = typed.split_once('@')?;
    Some(Risk::OldDigestDropped { digest: digest.get(..SHORT_DIGEST_LEN).unwrap_or(digest).into() })
}

fn unpinned_image(update: SpecUpdate<'_>, service: Option<&Service>, store: &Store) -> Vec<Risk> {
    // A stack plan reports the images of all its services together.
    if update.profile.request == Request::Deploy {
        return Vec::new();
    }
    let is_tag = |image: &&str| !image.contains('@') && !is_image_id(image);
    let Some(image) = new_image(update).filter(is_tag) else { return Vec::new() };

    let mut risks = vec![Risk::ImageNotPinned { image: image.into() }];
    if !store.running_tasks_near_image(image).any(|task| task.image_tag() == image) {
        match service.and_then(|service| last_failure(service, image, None, store)) {
            Some(error) => risks.push(Risk::ImageFailedBefore { image: image.into(), error }),
            None if store.node_facts().settles(image) => {}
            None => risks.push(Risk::ImageNotRunning { image: image.into() }),
        }
    }
    risks
}

/// Returns a warning if the user chose a pinned image that the service has failed to run before.
fn pinned_image_failure(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Option<Risk> {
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
    Some(Risk::ImageFailedBefore { image: tag.into(), error: error_of(last) })
}

/// Returns the reasons to doubt that the previous spec works.
fn rollback_target(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Vec<Risk> {
    let mut risks = Vec::new();
    let image = image_of(update.after).unwrap_or_default();
    // After a second update, the previous spec may have the same failing image.
    if new_image(update).is_none()
        && let Some(error) = last_failure(service, image, service.previous_template, store)
    {
        risks.push(Risk::RollbackKeepsFailingImage { image: image.into(), error });
    }

    if let Some(task) = task_predating_previous_spec(service, store) {
        risks.push(Risk::RollbackTargetNeverRan {
            running: task.image_tag().into(),
            target: image.split_once('@').map_or(image, |(tag, _)| tag).into(),
        });
    }

    if service.was_rolled_back() {
        let error = store.failed_before_rollback(service).map(error_of);
        risks.push(Risk::RollbackUndoesRollback { error });
    } else if let Some(task) = store.failed_before_change(service) {
        risks.push(Risk::RollbackTargetWasFailing { error: error_of(task) });
    }

    // After a bad release and then a scale, the rollback undoes only the scale.
    if service.previous_template == Some(service.template)
        && skep_cluster::history::current_spec_failure(service, store).is_some()
    {
        risks.push(Risk::RollbackKeepsFailingTasks { service: service.name.to_string() });
    }
    risks
}

/// Returns the notes on a canary rollout of `tasks` tasks.
fn canary_risks(tasks: u64, monitor: Duration) -> Vec<Risk> {
    let schedule = match tasks {
        0 => return Vec::new(),
        1 => Risk::CanaryHasOneTask { monitor },
        tasks => Risk::CanarySchedule { tasks, monitor, total: canary_duration(tasks, monitor) },
    };
    vec![schedule, Risk::CanaryPolicyStays]
}
