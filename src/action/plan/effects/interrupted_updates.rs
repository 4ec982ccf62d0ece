//! Predicts rollouts that a node change pauses or rolls back.

use std::{collections::BTreeMap, time::Duration};

use serde_json::Value;
use skep_cluster::{Node, Service, ServiceId, Store, Task, TaskState};

use super::reruns::monitor_period;
use crate::plan::risk::{Warning, WarningId};

/// A monitor period of at least this length will still be running after the operator
/// reads the plan.
const LONG_MONITOR: Duration = Duration::from_secs(30);

/// Returns a warning for each rollout that fails because tasks stop on `node`.
///
/// The engine counts every new task that stops during the monitor period as a failure, even if a
/// drain, a constraint or the removal of its node stopped it (measured on 26.1).
pub(in crate::plan) fn interrupted_update_risks(
    node: &Node,
    store: &Store,
    stops: impl Fn(&Task) -> bool,
) -> Vec<Warning> {
    let mut ending: BTreeMap<&ServiceId, Vec<&Task>> = BTreeMap::new();
    for task in store.tasks_on(&node.id).filter(|t| !t.state.is_terminal() && stops(t)) {
        ending.entry(&task.service).or_default().push(task);
    }
    let outcome = |(id, ending)| outcome(store.service(id)?, ending, store);
    ending.into_iter().filter_map(outcome).collect()
}

/// Predicts what happens to the service's rollout when the tasks in `ending` stop.
fn outcome(service: &Service, ending: Vec<&Task>, store: &Store) -> Option<Warning> {
    let update = service.update.as_ref().filter(|update| update.is_running())?;
    let is_rollback = update.is_rollback();
    let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    let policy = &spec[if is_rollback { "RollbackConfig" } else { "UpdateConfig" }];
    let monitor = monitor_period(policy);

    let last_seen = store.tasks_listed_at(&service.id);
    let is_monitored = |task: &&Task| {
        let is_new = task.spec.template == service.template && task.created >= update.started;
        let has_passed = task.state == TaskState::Running
            && task.since.zip(last_seen).is_some_and(|(since, now)| since.age(now) >= monitor);
        is_new && !has_passed
    };
    let failures = ending.into_iter().filter(is_monitored).count();
    let allowed = policy["MaxFailureRatio"].as_f64().unwrap_or(0.0);
    if failures as f64 <= allowed * store.service_progress(service).desired as f64 {
        return None;
    }

    let is_certain = monitor >= LONG_MONITOR && allowed == 0.0;
    let (certain, possible) = match policy["FailureAction"].as_str() {
        Some("continue") => return None,
        Some("rollback") if !is_rollback => ("rolls back", "may roll back"),
        _ => ("pauses", "may pause"),
    };
    let effect = if is_certain { certain } else { possible };
    let action = if is_rollback { "rollback" } else { "update" };
    let text = format!("This {effect} the {action} of {} that is in progress.", service.name);
    Some(Warning::caution(WarningId::UpdateInterrupted, text).for_service(&service.name))
}
