//! Leaves the runs of a scheduled service to its scheduler.
//!
//! swarm-cronjob starts a run with a forced update that also sets the replica count, and it leaves
//! that count in place. A service with 0 replicas therefore still runs on its schedule.

use serde_json::Value;
use skep_cluster::{Mode, Service, Store, history::IdleState};

use super::{Purpose, Recording};
use crate::plan::object::document::{replicas, set_field};

const REPLICAS: [&str; 3] = ["Mode", "Replicated", "Replicas"];

/// Returns true if a scheduler or a restart delay repeatedly runs the service to completion.
pub(super) fn is_scheduled(service: &Service, store: &Store) -> bool {
    let idle = service.idle_slots(store.tasks_of(&service.id), store);
    service.is_cron_job() || idle.values().any(|slot| matches!(slot, IdleState::NextRun(_)))
}

pub(super) fn has_run_in_progress(service: &Service, store: &Store) -> bool {
    service.is_cron_job() && store.tasks_of(&service.id).any(|task| task.is_wanted())
}

/// Returns true if the service can get any spec along with 0 replicas, without missing a run.
pub(super) fn can_wait_at_zero(service: &Service, store: &Store) -> bool {
    service.is_cron_job()
        && matches!(service.mode, Mode::Replicated(_))
        && !has_run_in_progress(service, store)
}

/// Sets the replica count of a replicated service to 0.
pub(super) fn wait_at_zero(spec: &mut Value) {
    if spec["Mode"]["Replicated"].is_object() {
        let _ = set_field(spec, &REPLICAS, 0);
    }
}

/// Returns true if swarm-cronjob runs `spec` to completion, and the replica count is 0 or that of a
/// run.
fn has_scheduled_replicas(spec: &Value) -> bool {
    let labels = &spec["Labels"];
    let condition = &spec["TaskTemplate"]["RestartPolicy"]["Condition"];
    let per_run = labels["swarm.cronjob.replicas"].as_str().and_then(|count| count.parse().ok());
    labels["swarm.cronjob.enable"] == "true"
        && (condition == "none" || condition == "on-failure")
        && spec["EndpointSpec"]["Ports"][0].is_null()
        && spec["Mode"]["Replicated"].is_object()
        && replicas(spec).is_some_and(|count| count == 0 || count == per_run.unwrap_or(1))
}

/// Returns `spec` with the replica count of `current`, if they differ only by a scheduler's run.
pub(super) fn with_scheduled_replicas_of(current: &Value, spec: &Value) -> Value {
    let mut spec = spec.clone();
    if has_scheduled_replicas(current) && has_scheduled_replicas(&spec) {
        let _ = set_field(&mut spec, &["Mode"], current["Mode"].clone());
    }
    spec
}

/// Sets the replica count in the new spec `after`, so that writing it neither stops a run without
/// need nor starts one that the Compose files don't ask for.
pub(super) fn leave_runs_alone(
    service: &Service,
    before: &Value,
    after: &mut Value,
    recording: &Recording,
    store: &Store,
) {
    if !service.is_cron_job() {
        return;
    }

    let kept = with_scheduled_replicas_of(before, after);
    let keeps_tasks = before["TaskTemplate"] == after["TaskTemplate"];
    let is_from_files = recording.purpose == Purpose::Deploy;
    if kept == *before || keeps_tasks && has_run_in_progress(service, store) {
        *after = kept;
    } else if !is_from_files && after["Labels"]["swarm.cronjob.enable"] == "true" {
        wait_at_zero(after);
    }
}
