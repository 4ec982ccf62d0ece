//! Plans the services of a deploy by comparing normalized specs and predicting the effect on tasks.

use serde_json::{Value, json};

use super::{
    RecordedWrite, Recording, StackAction, StackChange, StackObject, StackWarning, WriteTarget,
    id_of, made, name_of,
};
use crate::{
    action::plan::{
        Change, Document, Risk,
        document::set,
        effects::{
            self, SpecUpdate,
            placement::{NewPlacement, of_new},
            reruns::of_unfinished_update,
            scaling::more,
        },
        rollout::{deployed_carefully, policy::update_policy},
    },
    cluster::{IMAGE_LABEL, Store, changes, differences},
    text::count,
};

/// Plans the change to a service. Returns `None` if an existing service is missing from the
/// recording or can't be decoded.
pub(super) fn of_service(
    write: &RecordedWrite,
    recording: &Recording,
    store: &Store,
) -> Option<StackChange> {
    let removed;
    let (id, version) = match &write.target {
        WriteTarget::New(_) => {
            let mut body = write.body.clone();
            with_ids(&mut body, recording);
            let mut change = StackChange::new(write, name_of(&write.body), Value::Null, body);
            change.touches = predict_start(&mut change, "", recording, store);
            change.restarts = Some(0);
            change.words = made::words(&write.body);
            return Some(change);
        }
        WriteTarget::Existing { id, version } => (id, *version),
        WriteTarget::Removed(id) => {
            removed = recording.read.by_id(write.kind, id)?;
            let before = removed["Spec"].clone();
            let mut change = StackChange::new(write, name_of(removed), before, Value::Null);
            let running = store.tally(&id.as_str().into()).running;
            change.restarts = Some(running);
            change.touches = stops(running);
            change.is_dangerous = true;
            return Some(change);
        }
    };
    let there = recording.read.by_id(write.kind, id)?;
    let before = there["Spec"].clone();
    let mut sent = write.body.clone();
    with_ids(&mut sent, recording);
    let kept = keep_digest(&mut sent, &before, recording);
    if !recording.is_way_back {
        keep_platforms(&mut sent, &before);
    }
    let document = Document { version, ..Document::read(there).ok()? };
    let mut after = recording.noted(&sent, &before);
    let has_other_mode = mode_of(&before) != mode_of(&after);
    let own_policy = update_policy(&after).clone();
    let careful = deployed_carefully(&document, &after, recording.watch.unwrap_or_default());
    let can_be_careful = careful.is_ok() && !has_other_mode;
    let mut words = None;
    if let (Ok(careful), Some(_), false) = (&careful, recording.watch, has_other_mode) {
        // Leave the canary policy out of the differences. It is the same for every service, and the
        // task summary already describes it.
        words = Some(differences(&before, &after));
        after = careful.clone();
    }
    let mut change = StackChange::new(write, name_of(there), before, after);
    change.words = words.unwrap_or(change.words);
    change.own_policy = can_be_careful.then_some(own_policy);
    change.warnings.extend(kept);
    if change.action == StackAction::Unchanged {
        if mode_of(&change.after).ends_with("-job") {
            change.warnings.push(StackWarning::UnchangedJob);
        }
        if let Some(service) = store.service(&id.as_str().into())
            && !store.is_converged(service)
        {
            change.is_unconverged = true;
            let missing = store.missing(service);
            change.warnings.push(match missing.none() {
                true => StackWarning::UpdateInProgress,
                false => StackWarning::TasksMissing {
                    running: missing.running,
                    desired: missing.desired,
                },
            });
        }
        return Some(change);
    }
    if has_other_mode {
        change.action = StackAction::Replace;
        change.is_dangerous = true;
        let running = store.tally(&id.as_str().into()).running;
        change.restarts = Some(running);
        let starts = predict_start(&mut change, id, recording, store);
        change.touches = format!("{}, and {starts}", stops(running));
        let (from, to) = (mode_of(&change.before), mode_of(&change.after));
        change.warnings.push(StackWarning::ModeChange { from, to });
        return Some(change);
    }
    let purpose = match recording.restores_policies {
        true => Change::GoOn(Box::default()),
        false => Change::Deploy(None),
    };
    let prediction = effects::describe(&document, &change.after, &purpose, store);
    change.is_dangerous |= prediction.is_dangerous();
    change.touches = prediction.summary;
    change.warnings.extend(prediction.risks.into_iter().map(StackWarning::from));
    let rest = store.service(&id.as_str().into()).filter(|_| recording.restores_policies);
    let rest = rest.and_then(|service| of_unfinished_update(service, store));
    let restarts = rest.unwrap_or(prediction.restarts);
    change.restarts = Some(restarts);
    change.restarts_is_upper_bound = prediction.restarts_is_upper_bound;
    change.unplaced = Some(prediction.unplaced);
    change.tasks = SpecUpdate { document: &document, after: &change.after, change: &purpose }
        .desired_tasks(store);
    if let Some(watch) = recording.watch.filter(|_| effects::replaces(&document, &change.after)) {
        let of_one =
            (can_be_careful && change.tasks == 1).then(|| Risk::CanaryHasOneTask { watch }.into());
        change.warnings.extend(careful.err().map(StackWarning::CanarySkipped).or(of_one));
    }
    if restarts > 0 {
        let part = |spec: &Value| {
            json!({ "TaskTemplate": spec["TaskTemplate"], "EndpointSpec": spec["EndpointSpec"] })
                .to_string()
        };
        change.because = changes(&part(&change.before), &part(&change.after));
    }
    Some(change)
}

/// Replaces the names of existing networks with their IDs, as the engine does.
fn with_ids(spec: &mut Value, recording: &Recording) {
    let networks = spec.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut);
    for one in networks.into_iter().flatten() {
        let Some(target) = one.get_mut("Target") else { continue };
        let name = target.as_str().unwrap_or_default();
        if let Some(network) = recording.read.by_name(StackObject::Network, name) {
            *target = id_of(network).into();
        }
    }
}

/// Keeps the current digest of an unchanged image that the registry could not resolve. Otherwise, a
/// registry outage would restart every task.
fn keep_digest(sent: &mut Value, before: &Value, recording: &Recording) -> Option<StackWarning> {
    let image =
        |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().map(str::to_owned);
    let (asked, has) = (image(sent)?, image(before)?);
    let (tag, digest) = has.split_once('@')?;
    let label = |spec: &Value| spec["Labels"][IMAGE_LABEL].clone();
    if tag != asked || label(sent) != label(before) {
        return None;
    }
    let (_, why) = recording.unresolved.iter().find(|(name, _)| *name == asked)?;
    set(sent, &["TaskTemplate", "ContainerSpec", "Image"], has.as_str()).ok()?;
    Some(StackWarning::DigestKept { image: asked, digest: digest.to_owned(), cause: why.clone() })
}

/// Keeps the platforms of an unchanged image. They come from the registry along with the digest.
fn keep_platforms(sent: &mut Value, before: &Value) {
    let image = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Image"].clone();
    let platforms = &before["TaskTemplate"]["Placement"]["Platforms"];
    let path = ["TaskTemplate", "Placement", "Platforms"];
    let has_none = path.iter().fold(&*sent, |part, field| &part[field]).is_null();
    if has_none && !platforms.is_null() && image(sent) == image(before) {
        // If this fails, the placement is malformed and the engine rejects it anyway.
        let _ = set(sent, &path, platforms.clone());
    }
}

/// Returns the service's mode as it is spelled in a Compose file.
fn mode_of(spec: &Value) -> &'static str {
    let mode = &spec["Mode"];
    let has = |name: &str| mode.get(name).is_some();
    if has("Global") {
        "global"
    } else if has("ReplicatedJob") {
        "replicated-job"
    } else if has("GlobalJob") {
        "global-job"
    } else {
        "replicated"
    }
}

/// Describes the running tasks that stop when their service is removed.
fn stops(running: u64) -> String {
    match running {
        0 => "no tasks are running".into(),
        n => count(n, "running task stops", "running tasks stop"),
    }
}

/// Adds the predicted placement of a new service to `change`, and describes the tasks that start.
/// If the service is being recreated, `id` is the ID of the old service. Otherwise, it is empty.
fn predict_start(
    change: &mut StackChange,
    id: &str,
    recording: &Recording,
    store: &Store,
) -> String {
    let gone = recording.writes.iter().filter(|write| write.kind == StackObject::Service);
    let gone = gone.filter_map(|write| match &write.target {
        WriteTarget::Removed(id) => Some(id.as_str().into()),
        _ => None,
    });
    let spec = &change.after;
    let NewPlacement { room, unplaced, risks } = of_new(spec, id, &gone.collect::<Vec<_>>(), store);
    change.unplaced = Some(unplaced);
    change.warnings.extend(risks.into_iter().map(StackWarning::from));
    let mode = &spec["Mode"];
    match mode_of(spec) {
        "replicated" => more(0, mode["Replicated"]["Replicas"].as_u64().unwrap_or(1), room.tasks),
        _ if room.tasks == 0 => "no task starts".into(),
        "replicated-job" => {
            let total = mode["ReplicatedJob"]["TotalCompletions"].as_u64().unwrap_or(1);
            count(total, "task starts", "tasks start")
        }
        _ => "a task starts on each eligible node".into(),
    }
}
