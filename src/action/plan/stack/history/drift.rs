//! Detects drift: the changes that were made to a stack since its last deploy.

use serde_json::{Value, json};
use skep_cluster::{
    Drift, IMAGE_LABEL, Service, ServiceDrift, Stack, Store, UnfinishedDeploy,
    spec::{
        FieldDiff, SpecVersion, remove_start_pin, same_spec, without_scale,
        without_temporary_changes,
    },
};

use super::{
    SpecHistorySource,
    deploys::{
        DEPLOY_WINDOW, KnownDeploy, Member, external_deploys, is_same_image, skep_deploys, written,
    },
    is_same_except_policy, removed_since, with_force_update_of, with_scheduled_replicas_of,
};
use crate::{
    plan::object::policy::{has_canary_policy, set_policy, update_policy},
    spec::fields::fields,
};

/// The label for a change whose author skep could not record.
const UNKNOWN_USER: &str = "an unknown user";
/// The label for an update that the engine rolled back because its tasks failed.
const BY_ENGINE: &str = "the engine rolled it back";

/// Compares a stack with its last deploy.
pub fn detect_drift(store: &Store, stack: &Stack, history: &mut impl SpecHistorySource) -> Drift {
    let services = stack.services.iter().filter_map(|id| store.service(id));
    let (readable, unreadable): (Vec<_>, Vec<_>) =
        services.partition(|service| !service.is_unreadable);
    let members: Vec<Member<'_>> =
        readable.into_iter().map(|item| (item, history.versions_of(&item.id))).collect();
    let unfinished = history.unfinished(&stack.name);
    let external = external_deploys(&members, unfinished.as_ref());
    let last = skep_deploys(&members).into_iter().chain(external.last().cloned());
    let last = last.max_by_key(|known| known.deploy.at);
    let mut warnings: Vec<String> =
        unreadable.iter().map(|service| format!("{} can't be read", service.name)).collect();
    if last.is_none() {
        warnings.push("no recorded deploy, so only images are compared".into());
    }
    let mut services = Vec::new();
    for (index, (service, versions)) in members.iter().enumerate() {
        let Some(last) = &last else {
            services.extend(image_drift(service));
            continue;
        };
        let deploy = &last.deploy;
        if let Some(baseline) = deployed_spec(index, versions, &external, last) {
            services.extend(service_drift(service, versions, baseline, store));
        } else if service.created.is_some_and(|at| at > deploy.at.saturating_add(DEPLOY_WINDOW)) {
            services.push(ServiceDrift {
                name: service.name.clone(),
                is_new: true,
                is_removed: false,
                is_from_deploy: false,
                differences: vec!["created since the deploy".into()],
                specs: [Value::Null, serde_json::from_str(&service.spec).unwrap_or_default()],
                fields: Vec::new(),
                causes: Vec::new(),
                since: service.created,
            });
        } else if written(service).is_some_and(|at| at > deploy.at.saturating_add(DEPLOY_WINDOW)) {
            services.extend(image_drift(service));
            warnings.push(format!(
                "{} was updated since the deploy and has no earlier history, so only its image is \
                 compared",
                service.name
            ));
        }
    }
    let deploy = last.map(|known| known.deploy);
    if let Some(deploy) = &deploy {
        let gone = history.removed_services(deploy.at);
        let gone = removed_since(deploy, &stack.name, &gone).into_iter();
        // Skip services that have been recreated.
        let gone = gone.filter(|(name, _)| members.iter().all(|(item, _)| *item.name != **name));
        services.extend(gone.map(|(name, _)| ServiceDrift {
            name: name.into(),
            is_new: false,
            is_removed: true,
            is_from_deploy: false,
            differences: vec!["removed since the deploy".into()],
            specs: [json!({ "Name": name }), Value::Null],
            fields: Vec::new(),
            causes: Vec::new(),
            since: None,
        }));
    }
    // A later deploy supersedes an unfinished one.
    let is_last = |item: &UnfinishedDeploy| deploy.as_ref().is_none_or(|d| d.at <= item.deploy.at);
    let unfinished = unfinished.filter(is_last);
    Drift { stack: stack.name.clone(), deploy, unfinished, services, warnings }
}

/// Returns the spec of a service after the last deploy that included it, with or without skep.
fn deployed_spec<'v>(
    index: usize,
    versions: &'v [SpecVersion],
    external: &[KnownDeploy],
    last: &KnownDeploy,
) -> Option<&'v SpecVersion> {
    let deployed_at = |entry: &SpecVersion| entry.last_skep_deploy().map(|deploy| deploy.at);
    let external = external.iter().rfind(|known| known.has_written(index));
    let internal = versions
        .iter()
        .filter(|entry| deployed_at(entry).is_some())
        .max_by_key(|entry| deployed_at(entry));
    match internal.filter(|entry| deployed_at(entry) >= external.map(|known| known.deploy.at)) {
        Some(internal) => Some(internal),
        None => external.unwrap_or(last).spec_of(index, versions),
    }
}

fn service_drift(
    service: &Service,
    versions: &[SpecVersion],
    baseline: &SpecVersion,
    store: &Store,
) -> Option<ServiceDrift> {
    let mut current = without_temporary_changes(&serde_json::from_str(&service.spec).ok()?);
    let before = with_force_update_of(&current, &baseline.spec);
    let mut before = with_scheduled_replicas_of(&current, &before);
    // A start adds its pin to protect the data, not to depart from the Compose files.
    remove_start_pin(&mut current);
    remove_start_pin(&mut before);
    // The canary policy is temporary, so it does not count as drift.
    if has_canary_policy(&before) || has_canary_policy(&current) {
        set_policy(&mut before, update_policy(&current));
    }
    let changes = store.differences(&before, &current);
    if changes.is_empty() {
        return None;
    }
    let mut authors = Vec::new();
    let mut last = &before;
    let newer = versions_since(versions, baseline);
    for entry in &newer {
        let previous = std::mem::replace(&mut last, &entry.spec);
        // Writes that only set or remove the canary policy did not cause the drift.
        let is_rollout = has_canary_policy(previous) || has_canary_policy(&entry.spec);
        if is_rollout && is_same_except_policy(previous, &entry.spec) {
            continue;
        }
        let author = match (&entry.who, &entry.action) {
            (Some(who), Some(action)) => Some(format!("{who}: {action}")),
            (Some(who), None) => Some(who.to_string()),
            (None, _) if entry.start().is_auto_rollback => Some(BY_ENGINE.into()),
            (None, _) if entry.is_rollback() && !service.was_auto_rolled_back() => {
                Some("rolled back by an unknown user".into())
            }
            (None, _) if entry.is_rollback() => None,
            (None, _) => Some(UNKNOWN_USER.into()),
        };
        authors.retain(|earlier| Some(earlier) != author.as_ref());
        authors.extend(author);
    }
    if authors == [UNKNOWN_USER] {
        authors.clear();
    }
    if service.was_auto_rolled_back() && authors.iter().all(|author| author != BY_ENGINE) {
        authors.push(BY_ENGINE.into());
    }
    // Ignore replica counts, so that an autoscaler does not keep resetting the start of the drift.
    let current_unscaled = without_scale(&current);
    let first_matching = newer
        .iter()
        .rev()
        .take_while(|entry| without_scale(&entry.spec) == current_unscaled)
        .last();
    let since =
        first_matching.filter(|entry| entry.exactly).map(|entry| entry.at).or(written(service));
    let fields = fields(&before, &current);
    Some(ServiceDrift {
        name: service.name.clone(),
        is_new: false,
        is_removed: false,
        is_from_deploy: newer.last().is_some_and(|last| same_spec(&last.spec, &current))
            && newer.iter().all(|entry| entry.action.as_deref() == Some("deploy")),
        differences: changes,
        specs: [before, current],
        fields,
        causes: authors,
        since,
    })
}

/// Returns the specs that a service has had since `baseline`, excluding deploys that were undone.
fn versions_since<'v>(
    versions: &'v [SpecVersion],
    baseline: &'v SpecVersion,
) -> Vec<&'v SpecVersion> {
    let mut newer = vec![baseline];
    for entry in versions.iter().filter(|entry| entry.version > baseline.version) {
        // Undoing a deploy is recorded as a deploy, but it is not a baseline for comparison.
        let is_undo = entry.action.as_deref() == Some("deploy") && entry.deploys.is_empty();
        let before = newer.iter().rposition(|known| is_undo && same_spec(&known.spec, &entry.spec));
        match before {
            Some(index) => newer.truncate(index + 1),
            None => newer.push(entry),
        }
    }
    newer.split_off(1)
}

/// Reports drift if the image differs from the image label that the last deploy set.
fn image_drift(service: &Service) -> Option<ServiceDrift> {
    let (_, labeled_image) = service.labels.iter().find(|(key, _)| &**key == IMAGE_LABEL)?;
    let image = service.image_tag();
    let labeled_image = labeled_image.split('@').next().unwrap_or(labeled_image);
    if is_same_image(labeled_image, image) {
        return None;
    }
    let current: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    let mut deployed = current.clone();
    if let Some(image) = deployed.pointer_mut("/TaskTemplate/ContainerSpec/Image") {
        *image = labeled_image.into();
    }
    Some(ServiceDrift {
        specs: [deployed, current],
        name: service.name.clone(),
        is_new: false,
        is_removed: false,
        is_from_deploy: false,
        differences: vec![format!("image {labeled_image} → {image}")],
        fields: vec![FieldDiff {
            path: "TaskTemplate.ContainerSpec.Image".into(),
            before: labeled_image.into(),
            after: image.into(),
        }],
        causes: Vec::new(),
        since: written(service),
    })
}
