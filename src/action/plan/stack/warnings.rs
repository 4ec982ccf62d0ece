//! Risks of a whole deploy, and what docker does without a word.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Recording, StackAction, StackChange, StackObject, StackPlan, name_of};
use crate::{
    action::plan::Risk,
    cluster::{Drift, FieldDiff, ServiceDrift, Store, words_of},
};

/// Risks of the whole.
pub(super) fn of_whole(plan: &mut StackPlan, recording: &Recording, store: &Store) {
    plan.warnings = recording.warnings.iter().map(|said| open_wider(said)).collect();
    if !recording.restores_policies {
        plan.warnings.extend(without_digest(plan, recording));
        plan.warnings.extend(unseen(plan, recording, store));
    }
    if let Some(watch) = recording.watch {
        let remarks = plan.rollout_remarks(watch);
        plan.warnings.extend(remarks);
    }
    let planned = |name: &str| {
        plan.changes.iter().any(|change| change.kind == StackObject::Service && change.name == name)
    };
    let of_stack = |service: &&Value| {
        service["Spec"]["Labels"]["com.docker.stack.namespace"] == recording.stack.as_str()
    };
    let drift = store.drift(&recording.stack);
    plan.warnings.extend(drift.and_then(|drift| Some(drift.unfinished.as_ref()?.said())));
    if recording.is_way_back {
        return;
    }
    let services = recording.read.of(StackObject::Service).filter(of_stack);
    let stay: Vec<String> =
        services.map(|service| name_of(service).to_owned()).filter(|name| !planned(name)).collect();
    for name in stay {
        plan.warnings.push(format!(
            "service {name} is not in the files and stays as it is: --prune removes it"
        ));
    }
}

/// Changes since the last deploy that a service loses by this one.
pub(super) fn overwritten(change: &StackChange, drift: &Drift) -> Option<String> {
    let is_it = |one: &&ServiceDrift| *one.name == *change.name && !one.is_new && !one.is_gone;
    let drift =
        drift.services.iter().find(is_it).filter(|_| change.action != StackAction::Unchanged)?;
    let is_written =
        |field: &&FieldDiff| change.fields.iter().any(|written| written.path == field.path);
    let lost: Vec<&FieldDiff> = drift.fields.iter().filter(is_written).collect();
    let said = match lost.len() {
        0 => return None,
        n if n == drift.fields.len() => drift.words.join(", "),
        _ => lost.iter().map(|field| words_of(&field.path)).collect::<Vec<_>>().join(", "),
    };
    let by = match drift.by.as_slice() {
        [] => String::new(),
        by => format!(" ({})", by.join(", ")),
    };
    Some(format!("overwrites what was changed since the last deploy: {said}{by}"))
}

/// A port that is open wider than the file says: docker mentions it in passing.
fn open_wider(said: &str) -> String {
    let port = said.split_once("ignoring IP-address (").and_then(|(_, rest)| rest.split_once(')'));
    match port {
        Some((port, _)) => format!(
            "{port} is published on EVERY address of every node, not only on the one in the file: a Swarm \
             can't do that. Use a host-mode port behind a firewall, or publish none"
        ),
        None => said.to_owned(),
    }
}

/// Images without a digest of the services that are written.
fn undigested(plan: &StackPlan) -> impl Iterator<Item = &str> {
    let written = plan.changes.iter().filter(|c| c.action != StackAction::Unchanged);
    let services = written.filter(|change| change.kind == StackObject::Service);
    let images = services
        .filter_map(|change| change.after["TaskTemplate"]["ContainerSpec"]["Image"].as_str());
    images.filter(|image| !image.contains('@'))
}

/// Images that no registry told of and no task runs: perhaps no node has them.
fn unseen(plan: &StackPlan, recording: &Recording, store: &Store) -> Option<String> {
    let is_unresolved = |image: &&str| recording.unresolved.iter().any(|(name, _)| name == image);
    let mut images: BTreeSet<&str> = undigested(plan).filter(is_unresolved).collect();
    for task in store.tasks().filter(|task| store.is_running(task)) {
        images.remove(task.image_tag());
    }
    images.retain(|image| !recording.images.iter().any(|node| node.has(image)));
    let images: Vec<&str> = images.into_iter().collect();
    (!images.is_empty()).then(|| Risk::ImageNotRunning { image: images.join(", ") }.to_string())
}

/// Images that are written without a digest, a line for each reason.
fn without_digest(plan: &StackPlan, recording: &Recording) -> Vec<String> {
    let mut images: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for image in undigested(plan) {
        let why = recording.unresolved.iter().find(|(name, _)| name == image);
        images.entry(why.map_or("", |(_, why)| why)).or_default().insert(image);
    }
    let said = images.into_iter().map(|(why, images)| {
        let names = images.into_iter().collect::<Vec<_>>().join(", ");
        let why = if why.is_empty() { String::new() } else { format!(" ({why})") };
        format!("no digest for {names}: nodes may run different images under one tag{why}")
    });
    said.collect()
}
