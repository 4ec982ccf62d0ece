//! Plans the services of a deploy by comparing normalized specs and predicting the effect on tasks.

use serde_json::{Value, json};
use skep_base::text::pluralize;
use skep_cluster::{Service, Store, spec::same_spec};

use super::{
    Purpose, RecordedWrite, Recording, StackChange, WriteTarget, scheduled::leave_runs_alone,
};
use crate::plan::{
    review::outline::new_service,
    risk::{Warning, WarningId, short_digest},
};
use crate::{
    plan::{
        change::{CanaryError, Change, canary::with_canary_policy},
        effects::{
            self, Prediction, Uptime, assess_removal, predict_moved_tag, predict_new_service,
            reruns::count_outdated_in_unfinished_update, specified::with_spec,
        },
        object::{
            Document,
            document::set_field,
            id_of, name_of,
            policy::{has_canary_policy, set_policy, update_policy},
        },
        review::{StackAction, outline::named_differences},
    },
    spec::{StackObject, image::drops_only_digest},
};

/// Plans the change to a service. Returns `None` if an existing service is missing from the
/// recording or can't be decoded. `names` has the ID and the name of each network and node.
pub(super) fn plan_service(
    write: &RecordedWrite,
    recording: &Recording,
    store: &Store,
    names: &[(&str, &str)],
) -> Option<StackChange> {
    let removed;
    let (id, version) = match &write.target {
        WriteTarget::New(_) => {
            let mut body = write.body.clone();
            resolve_network_ids(&mut body, recording);
            let mut change = StackChange::new(write, name_of(&write.body), Value::Null, body);
            change.task_summary = predict_start(&mut change, "", recording, store);
            change.restarts = Some(0);
            change.is_migration = recording.must_complete(&change.name);
            change.descriptions = new_service::describe(&write.body, names);
            return Some(change);
        }
        WriteTarget::Existing { id, version } => (id, *version),
        WriteTarget::Removed(id) => {
            removed = recording.known_objects.by_id(write.kind, id)?;
            let before = removed["Spec"].clone();
            let mut change = StackChange::new(write, name_of(removed), before, Value::Null);
            let running = store.tally(&id.as_str().into()).running;
            change.restarts = Some(running);
            change.task_summary = describe_stopped_tasks(running);
            change.is_dangerous = true;
            if running > 0 && !mode_of(&change.before).ends_with("-job") {
                change.warnings.push(effects::service_removed());
            }
            change.add_risks(assess_removal(&id.as_str().into(), store));
            return Some(change);
        }
    };
    let existing = recording.known_objects.by_id(write.kind, id)?;
    let before = existing["Spec"].clone();
    let mut submitted = write.body.clone();
    resolve_network_ids(&mut submitted, recording);
    let digest_warning = keep_digest(&mut submitted, &before, recording);
    if !recording.purpose.is_rollback() {
        keep_platforms(&mut submitted, &before);
    }
    let document = Document { version, ..Document::from_service(existing).ok()? };
    let mut after = recording.normalize_spec(&submitted, &before);
    if let Some(service) = store.service(&id.as_str().into()) {
        leave_runs_alone(service, &before, &mut after, recording, store);
    }
    let changes_mode = mode_of(&before) != mode_of(&after);
    let original_policy = update_policy(&after).clone();
    let canary_spec = if recording.must_complete(name_of(existing)) {
        Err(CanaryError::MustComplete(name_of(existing).to_owned()))
    } else {
        with_canary_policy(&document, &after, recording.watch.unwrap_or_default())
    };
    let continues_canary =
        recording.watch.is_some() && canary_spec.is_err() && is_in_canary(&document, store);
    if continues_canary {
        // The file's own policy would replace the remaining tasks without monitoring them.
        set_policy(&mut after, update_policy(&before));
    }
    let supports_canary = (canary_spec.is_ok() || continues_canary) && !changes_mode;
    // Leave the canary policy out of the differences. It is the same for every service, and the
    // task summary already describes it.
    let descriptions = describe_changes(&before, &after, names);
    if let (Ok(canary_spec), Some(_), false) = (&canary_spec, recording.watch, changes_mode) {
        after = canary_spec.clone();
    }
    let mut change = StackChange::new(write, name_of(existing), before, after);
    change.descriptions = descriptions;
    change.original_policy = supports_canary.then_some(original_policy);
    change.warnings.extend(digest_warning);
    if change.action == StackAction::Unchanged {
        if mode_of(&change.after).ends_with("-job") {
            let text =
                "Unlike Docker, skep does not rerun an unchanged job. Force an update to run it.";
            change.warnings.push(Warning::note(WarningId::UnchangedJob, text));
        }
        // The result of a scheduled run is not that of the deploy.
        if let Some(service) = store.service(&id.as_str().into())
            && !service.is_cron_job()
            && !store.is_converged(service)
        {
            change.is_unconverged = true;
            change.warnings.push(not_converged(service, store));
        }
        return Some(change);
    }
    if changes_mode {
        change.action = StackAction::Replace;
        change.is_dangerous = true;
        let running = store.tally(&id.as_str().into()).running;
        change.restarts = Some(running);
        let starts = predict_start(&mut change, id, recording, store);
        change.task_summary = format!("{}, and {starts}", describe_stopped_tasks(running));
        let text = format!(
            "The service is down while it is recreated. The engine can't change its mode ({} → {}).",
            mode_of(&change.before),
            mode_of(&change.after)
        );
        change.warnings.push(Warning::danger(WarningId::ModeChange, text).lasting());
        // The prediction for the new service already has the risks to the data.
        change.uptime = change.uptime.min(assess_removal(&id.as_str().into(), store).uptime);
        let replaced = store.service(&id.as_str().into()).map_or(Uptime::DownBriefly, |service| {
            Uptime::until_replaced(&with_spec(service, &change.after), &change.after, store)
        });
        change.uptime = change.uptime.max(replaced);
        return Some(change);
    }
    let restores_policies = recording.purpose == Purpose::RestorePolicies;
    let change_kind = if restores_policies {
        Change::PromoteCanary(Box::default())
    } else {
        Change::Deploy(None)
    };
    let mut prediction = change_kind.predict(&document, &change.after, store);
    if let Some(service) =
        store.service(&id.as_str().into()).filter(|_| recording.purpose.is_rollback())
    {
        prediction.absorb(predict_moved_tag(&change.before, &change.after, service, store));
    }
    change.task_summary = std::mem::take(&mut prediction.summary);
    let pending_restarts = store.service(&id.as_str().into()).filter(|_| restores_policies);
    let pending_restarts =
        pending_restarts.and_then(|service| count_outdated_in_unfinished_update(service, store));
    let restarts = pending_restarts.unwrap_or(prediction.restarts);
    change.restarts = Some(restarts);
    change.restarts_is_upper_bound = prediction.restarts_is_upper_bound;
    change.unplaced = Some(prediction.unplaced);
    // A changed migration is meant to run again.
    change.is_migration = recording.must_complete(&change.name);
    if change.is_migration {
        let running = store.tally(&id.as_str().into()).running;
        let is_replaced = restarts > 0 || mode_of(&change.after).ends_with("-job");
        if running > 0 && is_replaced {
            let text = "The previous run has not completed, and is interrupted.";
            change.warnings.push(Warning::danger(WarningId::InterruptsMigration, text).lasting());
        }
        prediction
            .warnings
            .retain(|warning| !matches!(warning.id, WarningId::OneShotRerun | WarningId::JobRerun));
    }
    change.add_risks(prediction);
    change.desired_tasks = change_kind.update(&document, &change.after).desired_tasks(store);
    if let Some(monitor) =
        recording.watch.filter(|_| effects::replaces_tasks(&document, &change.after))
    {
        if let Err(reason) = canary_spec {
            let warning = Warning::caution(WarningId::CanarySkipped, reason.to_string());
            change.warnings.push(warning.lasting());
        } else if supports_canary && change.desired_tasks == 1 {
            change.warnings.push(effects::single_canary_note(monitor));
        }
    }
    if restarts > 0 {
        let task_fields = |spec: &Value| {
            let template = &spec["TaskTemplate"];
            let endpoint = &spec["EndpointSpec"];
            json!({ "TaskTemplate": template, "EndpointSpec": endpoint })
        };
        change.restart_reasons =
            describe_changes(&task_fields(&change.before), &task_fields(&change.after), names);
        change.restarts_only_for_image = differs_only_in_image(&change.before, &change.after);
    }
    Some(change)
}

fn not_converged(service: &Service, store: &Store) -> Warning {
    let progress = store.service_progress(service);
    if progress.is_satisfied() {
        let text = "Not converged: the last update is unfinished.";
        return Warning::caution(WarningId::UpdateUnfinished, text);
    }
    let text =
        format!("Not converged: {} of {} tasks are running.", progress.running, progress.desired);
    Warning::caution(WarningId::TasksMissing, text)
}

/// Returns true if `write` gives a job, a finished one-shot or a scheduled service a new run.
pub(super) fn runs_again(write: &RecordedWrite, recording: &Recording, store: &Store) -> bool {
    let Some(service) = store.service_by_name(name_of(&write.body)) else { return false };
    let is_job = service.mode.is_job();
    if !is_job && !service.is_cron_job() && !store.has_finished(service) {
        return false;
    }

    let Some(change) = plan_service(write, recording, store, &[]) else { return false };
    if is_job {
        return change.action != StackAction::Unchanged;
    }
    change.before["TaskTemplate"] != change.after["TaskTemplate"]
}

/// Returns true if nothing but the image makes the engine replace the tasks of the spec `before`.
/// The platforms come from the registry along with the image.
fn differs_only_in_image(before: &Value, after: &Value) -> bool {
    let without_image = |spec: &Value| {
        let mut template = spec["TaskTemplate"].clone();
        for (section, field) in [("ContainerSpec", "Image"), ("Placement", "Platforms")] {
            if let Some(Value::Object(fields)) = template.get_mut(section) {
                fields.shift_remove(field);
            }
        }
        json!({ "TaskTemplate": template, "EndpointSpec": spec["EndpointSpec"] })
    };
    same_spec(&without_image(before), &without_image(after))
}

fn describe_changes(before: &Value, after: &Value, names: &[(&str, &str)]) -> Vec<String> {
    named_differences(before, after, names).into_iter().map(|each| each.text).collect()
}

/// Replaces the names of existing networks with their IDs, as the engine does.
fn resolve_network_ids(spec: &mut Value, recording: &Recording) {
    let networks = spec.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut);
    for attachment in networks.into_iter().flatten() {
        let Some(target) = attachment.get_mut("Target") else { continue };
        let name = target.as_str().unwrap_or_default();
        if let Some(network) = recording.known_objects.by_name(StackObject::Network, name) {
            *target = id_of(network).into();
        }
    }
}

/// Keeps the current digest of an unchanged image that the registry could not resolve. Otherwise, a
/// registry outage would restart every task.
fn keep_digest(submitted: &mut Value, before: &Value, recording: &Recording) -> Option<Warning> {
    let image =
        |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().map(str::to_owned);
    let requested = image(submitted)?;
    let current = image(before)?;
    let (_, digest) = current.split_once('@')?;
    if !drops_only_digest(&current, &requested) {
        return None;
    }
    let (_, reason) = recording.unresolved.iter().find(|(name, _)| *name == requested)?;
    set_field(submitted, &["TaskTemplate", "ContainerSpec", "Image"], current.as_str()).ok()?;
    let text = format!(
        "{requested} stays at {}…, because the registry returned no digest ({reason}).",
        short_digest(digest)
    );
    Some(Warning::caution(WarningId::DigestKept, text).lasting())
}

/// Keeps the platforms of an unchanged image. They come from the registry along with the digest.
fn keep_platforms(submitted: &mut Value, before: &Value) {
    let image = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Image"].clone();
    let platforms = &before["TaskTemplate"]["Placement"]["Platforms"];
    let path = ["TaskTemplate", "Placement", "Platforms"];
    let lacks_platforms = path.iter().fold(&*submitted, |parent, field| &parent[field]).is_null();
    if lacks_platforms && !platforms.is_null() && image(submitted) == image(before) {
        // If this fails, the placement is malformed and the engine rejects it anyway.
        let _ = set_field(submitted, &path, platforms.clone());
    }
}

/// Returns the service's mode as it is spelled in a Compose file.
fn mode_of(spec: &Value) -> &'static str {
    let mode = &spec["Mode"];
    let has_mode = |name: &str| mode.get(name).is_some();
    if has_mode("Global") {
        "global"
    } else if has_mode("ReplicatedJob") {
        "replicated-job"
    } else if has_mode("GlobalJob") {
        "global-job"
    } else {
        "replicated"
    }
}

/// Describes the running tasks that stop when their service is removed.
fn describe_stopped_tasks(running: u64) -> String {
    match running {
        0 => "no tasks are running".into(),
        n => pluralize(n, "running task stops", "running tasks stop"),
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
    let removed_services =
        recording.writes.iter().filter(|write| write.kind == StackObject::Service);
    let removed_services = removed_services.filter_map(|write| match &write.target {
        WriteTarget::Removed(id) => Some(id.as_str().into()),
        _ => None,
    });
    let removed: Vec<_> = removed_services.collect();
    let mut prediction = predict_new_service(&change.after, id, &removed, store);
    let summary = std::mem::take(&mut prediction.summary);
    change.unplaced = Some(prediction.unplaced);
    change.add_risks(prediction);
    summary
}

impl StackChange {
    fn add_risks(&mut self, prediction: Prediction) {
        self.is_dangerous |= prediction.is_dangerous();
        self.uptime = self.uptime.min(prediction.uptime);
        self.warnings.extend(prediction.warnings);
        self.query.merge(prediction.query);
    }
}

/// Returns true if the service has the canary policy, and is not known to have finished its rollout.
fn is_in_canary(document: &Document, store: &Store) -> bool {
    let service = document.target.service().and_then(|id| store.service(id));
    let has_finished =
        service.is_some_and(|s| s.version >= document.version && store.is_converged(s));
    has_canary_policy(&document.spec) && !has_finished
}
