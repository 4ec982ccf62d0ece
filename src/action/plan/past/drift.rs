//! Detects drift: the changes that were made to a stack since its last deploy.

use serde_json::Value;

use super::{
    KeptSpecs,
    deploys::{AT_ONCE, KnownDeploy, Member, by_others, by_skep, is_same_image, written},
    gone_since, is_same_but_for_policy, with_force_of,
};
use crate::{
    action::plan::{
        rollout::policy::{has_careful_policy, set_policy, update_policy},
        stack::fields,
    },
    cluster::{
        Drift, FieldDiff, IMAGE_LABEL, Service, ServiceDrift, SpecVersion, Stack, Store,
        UnfinishedDeploy, differences, same_spec, without_scale,
    },
};

/// The label for a change whose author skep could not record.
const UNKNOWN_USER: &str = "an unknown user";
/// The label for an update that the engine rolled back because its tasks failed.
const BY_ENGINE: &str = "the engine rolled it back";

/// Compares a stack with its last deploy.
pub fn drift_of(store: &Store, stack: &Stack, past: &mut impl KeptSpecs) -> Drift {
    let services = stack.services.iter().filter_map(|id| store.service(id));
    let (read, unread): (Vec<_>, Vec<_>) = services.partition(|service| !service.is_unread);
    let members: Vec<Member<'_>> = read.into_iter().map(|one| (one, past.of(&one.id))).collect();
    let unfinished = past.unfinished(&stack.name);
    let theirs = by_others(&members, unfinished.as_ref());
    let last = by_skep(&members).into_iter().chain(theirs.last().cloned());
    let last = last.max_by_key(|known| known.deploy.at);
    let mut warnings: Vec<String> =
        unread.iter().map(|service| format!("{} can't be read", service.name)).collect();
    if last.is_none() {
        warnings.push("no recorded deploy, so only images are compared".into());
    }
    let mut services = Vec::new();
    for (place, (service, versions)) in members.iter().enumerate() {
        let Some(last) = &last else {
            services.extend(other_image(service));
            continue;
        };
        let deploy = &last.deploy;
        if let Some(then) = deployed(place, versions, &theirs, last) {
            services.extend(differs(service, versions, then));
        } else if service.created.is_some_and(|at| at > deploy.at.later(AT_ONCE)) {
            services.push(ServiceDrift {
                name: service.name.clone(),
                is_new: true,
                is_gone: false,
                words: vec!["created since the deploy".into()],
                fields: Vec::new(),
                by: Vec::new(),
                since: service.created,
            });
        } else if written(service).is_some_and(|at| at > deploy.at.later(AT_ONCE)) {
            services.extend(other_image(service));
            warnings.push(format!(
                "{} was updated since the deploy and has no earlier history, so only its image is compared",
                service.name
            ));
        }
    }
    let deploy = last.map(|known| known.deploy);
    if let Some(deploy) = &deploy {
        let gone = past.gone(deploy.at);
        let gone = gone_since(deploy, &stack.name, &gone).into_iter();
        // Skip services that have been recreated.
        let gone = gone.filter(|(name, _)| members.iter().all(|(one, _)| *one.name != **name));
        services.extend(gone.map(|(name, _)| ServiceDrift {
            name: name.into(),
            is_new: false,
            is_gone: true,
            words: vec!["removed since the deploy".into()],
            fields: Vec::new(),
            by: Vec::new(),
            since: None,
        }));
    }
    // A later deploy supersedes an unfinished one.
    let is_last = |one: &UnfinishedDeploy| deploy.as_ref().is_none_or(|d| d.at <= one.deploy.at);
    let unfinished = unfinished.filter(is_last);
    Drift { stack: stack.name.clone(), deploy, unfinished, services, warnings }
}

/// Returns the spec of a service after the last deploy that included it, with or without skep.
fn deployed<'v>(
    place: usize,
    versions: &'v [SpecVersion],
    theirs: &[KnownDeploy],
    last: &KnownDeploy,
) -> Option<&'v SpecVersion> {
    let at = |one: &SpecVersion| one.deployed_here().map(|deploy| deploy.at);
    let theirs = theirs.iter().rfind(|known| known.has_written(place));
    let ours = versions.iter().filter(|one| at(one).is_some()).max_by_key(|one| at(one));
    match ours.filter(|one| at(one) >= theirs.map(|known| known.deploy.at)) {
        Some(ours) => Some(ours),
        None => theirs.unwrap_or(last).spec_of(place, versions),
    }
}

fn differs(
    service: &Service,
    versions: &[SpecVersion],
    then: &SpecVersion,
) -> Option<ServiceDrift> {
    let now: Value = serde_json::from_str(&service.spec).ok()?;
    let mut before = with_force_of(&now, &then.spec);
    // The canary policy is temporary, so it does not count as drift.
    if has_careful_policy(&before) || has_careful_policy(&now) {
        set_policy(&mut before, update_policy(&now));
    }
    let words = differences(&before, &now);
    if words.is_empty() {
        return None;
    }
    let mut by = Vec::new();
    let mut last = &before;
    let later = later(versions, then);
    for one in &later {
        let previous = std::mem::replace(&mut last, &one.spec);
        // Writes that only set or remove the canary policy did not cause the drift.
        let is_rollout = has_careful_policy(previous) || has_careful_policy(&one.spec);
        if is_rollout && is_same_but_for_policy(previous, &one.spec) {
            continue;
        }
        let said = match (&one.who, &one.action) {
            (Some(who), Some(action)) => Some(format!("{who}: {action}")),
            (Some(who), None) => Some(who.to_string()),
            (None, _) if one.start().by_engine => Some(BY_ENGINE.into()),
            (None, _) if one.is_rollback() && !service.was_undone() => {
                Some("rolled back by an unknown user".into())
            }
            (None, _) if one.is_rollback() => None,
            (None, _) => Some(UNKNOWN_USER.into()),
        };
        by.extend(said.filter(|said| !by.contains(said)));
    }
    if by == [UNKNOWN_USER] {
        by.clear();
    }
    if service.was_undone() && by.iter().all(|said| said != BY_ENGINE) {
        by.push(BY_ENGINE.into());
    }
    // Ignore replica counts, so that an autoscaler does not keep resetting the start of the drift.
    let now_bare = without_scale(&now);
    let same = later.iter().rev().take_while(|one| without_scale(&one.spec) == now_bare).last();
    let since = same.filter(|one| one.exactly).map(|one| one.at).or(written(service));
    let fields = fields(&before, &now);
    Some(ServiceDrift {
        name: service.name.clone(),
        is_new: false,
        is_gone: false,
        words,
        fields,
        by,
        since,
    })
}

/// Returns the specs that a service has had since `then`, excluding deploys that were undone.
fn later<'v>(versions: &'v [SpecVersion], then: &'v SpecVersion) -> Vec<&'v SpecVersion> {
    let mut later = vec![then];
    for one in versions.iter().filter(|one| one.version > then.version) {
        // Undoing a deploy is recorded as a deploy, but it is not a baseline for comparison.
        let is_back = one.action.as_deref() == Some("deploy") && one.deploys.is_empty();
        let before = later.iter().rposition(|known| is_back && same_spec(&known.spec, &one.spec));
        match before {
            Some(at) => later.truncate(at + 1),
            None => later.push(one),
        }
    }
    later.split_off(1)
}

/// Reports drift if the image differs from the image label that the last deploy set.
fn other_image(service: &Service) -> Option<ServiceDrift> {
    let (_, noted) = service.labels.iter().find(|(key, _)| &**key == IMAGE_LABEL)?;
    let image = service.image_tag();
    let noted = noted.split('@').next().unwrap_or(noted);
    (!is_same_image(noted, image)).then(|| ServiceDrift {
        name: service.name.clone(),
        is_new: false,
        is_gone: false,
        words: vec![format!("image {noted} → {image}")],
        fields: vec![FieldDiff {
            path: "TaskTemplate.ContainerSpec.Image".into(),
            before: noted.into(),
            after: image.into(),
        }],
        by: Vec::new(),
        since: written(service),
    })
}
