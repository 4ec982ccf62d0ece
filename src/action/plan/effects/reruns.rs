//! Predicts work that a write runs again: jobs, finished one-shot tasks, tasks that are waiting for
//! their next scheduled run, and tasks that an unfinished update has not replaced yet.

use std::time::Duration;

use serde_json::Value;
use skep_base::text::{format_duration_exact, pluralize};
use skep_cluster::{Mode, Service, Store, UpdateConfig, UpdateState, history::IdleState};

use crate::plan::risk::{Warning, WarningId};

/// Tasks that start without replacing a running task.
#[derive(Default)]
pub(super) struct Reruns {
    pub summary: Option<String>,
    pub warnings: Vec<Warning>,
}

/// Predicts the rerun of a job, or returns `None` if the service is not a job.
///
/// Every write starts a new iteration, whatever it changes (measured on 20.10 to 28.5; swarmkit
/// `controlapi/service.go` increments `JobIteration` on each update).
pub(super) fn predict_job_rerun(
    service: &Service,
    completions: Option<u64>,
    store: &Store,
) -> Option<Reruns> {
    if completions == Some(0) && service.mode.is_job() {
        return Some(Reruns {
            summary: Some("the job runs no tasks".into()),
            warnings: Vec::new(),
        });
    }
    let stops = match store.tally(&service.id).running {
        0 => String::new(),
        n => pluralize(n, "running task is stopped; ", "running tasks are stopped; "),
    };
    let starts = match service.mode {
        Mode::ReplicatedJob { total, .. } => {
            pluralize(completions.unwrap_or(total), "task starts", "tasks start")
        }
        Mode::GlobalJob => "a task starts on each eligible node".into(),
        _ => return None,
    };
    let (completed, _) = store.service_progress(service).job.unwrap_or_default();
    let rerun = (completed > 0).then(|| {
        let tasks = pluralize(completed, "completed task", "completed tasks");
        let text = format!("Any change reruns the whole job, including {tasks}.");
        Warning::caution(WarningId::JobRerun, text)
    });
    Some(Reruns {
        summary: Some(format!("{stops}the job runs again: {starts}")),
        warnings: Vec::from_iter(rerun),
    })
}

/// Predicts the tasks that a new template starts in idle slots, including slots whose work is done
/// or scheduled for later. `empty` is the number of such slots that a replicated service keeps.
pub(super) fn predict_idle_slot_starts(
    service: &Service,
    empty: Option<u64>,
    store: &Store,
) -> Reruns {
    let idle = service.idle_slots(store.tasks_of(&service.id), store);
    let starts = empty.unwrap_or(idle.len() as u64);
    let slots =
        |is: fn(&IdleState) -> bool| (idle.values().filter(|i| is(i)).count() as u64).min(starts);
    let done = slots(|idle| matches!(idle, IdleState::Done));
    let waiting = slots(|idle| matches!(idle, IdleState::NextRun(_)));

    let mut warnings = Vec::new();
    if done > 0 {
        warnings.push(one_shot_rerun(done));
    }
    if waiting > 0 {
        let tasks = pluralize(waiting, "task starts", "tasks start");
        let text = format!("{tasks} now instead of waiting for the next scheduled run.");
        warnings.push(Warning::caution(WarningId::ScheduledRunStartsEarly, text));
    }
    Reruns {
        summary: (starts > 0).then(|| pluralize(starts, "task starts", "tasks start")),
        warnings,
    }
}

/// Predicts the finished tasks that a rollback reruns. The engine ignores finished tasks during a
/// rollback and refills their slots, even if only a label differs (measured on 20.10 to 28.5).
pub(super) fn predict_rollback_reruns(
    service: &Service,
    empty: Option<u64>,
    store: &Store,
) -> Reruns {
    let idle = service.idle_slots(store.tasks_of(&service.id), store);
    let finished =
        idle.values().filter(|idle| !matches!(idle, IdleState::NextRun(_))).count() as u64;
    match finished.min(empty.unwrap_or(finished)) {
        0 => Reruns::default(),
        tasks => Reruns {
            summary: Some(pluralize(tasks, "task starts", "tasks start")),
            warnings: vec![one_shot_rerun(tasks)],
        },
    }
}

fn one_shot_rerun(tasks: u64) -> Warning {
    let tasks = pluralize(tasks, "task that has finished runs", "tasks that have finished run");
    Warning::caution(WarningId::OneShotRerun, format!("{tasks} again."))
}

/// Returns the time for which an update policy monitors each new task.
pub(super) fn monitor_period(policy: &Value) -> Duration {
    let monitor = policy["Monitor"].as_u64().filter(|m| *m > 0).map(Duration::from_nanos);
    monitor.unwrap_or(UpdateConfig::default().monitor)
}

/// Returns a warning if the service's tasks exit by design and `policy` reacts to that. The engine
/// counts any exit during the monitor period as a failure (measured on 20.10 to 28.5).
pub(super) fn early_exit_risk(policy: &Value, service: &Service, store: &Store) -> Option<Warning> {
    let idle = service.idle_slots(store.tasks_of(&service.id), store);
    let exits = idle.values().any(|idle| matches!(idle, IdleState::Done | IdleState::NextRun(_)));
    if !exits || policy["MaxFailureRatio"].as_f64().is_some_and(|ratio| ratio >= 1.0) {
        return None;
    }

    let desired = store.service_progress(service).desired;
    let has_several_batches = (1..desired).contains(&policy["Parallelism"].as_u64().unwrap_or(1));
    let reaction = match policy["FailureAction"].as_str() {
        Some("rollback") => "rolls back and runs it again with the old spec",
        Some("continue") => return None,
        // A pause only holds back later batches.
        _ if !has_several_batches => return None,
        _ => "pauses the update and the other tasks may not run",
    };
    let monitor = format_duration_exact(monitor_period(policy));
    let text = format!("If a task exits within {monitor}, even with code 0, Swarm {reaction}.");
    Some(Warning::caution(WarningId::EarlyExitFailsUpdate, text))
}

/// Counts the running tasks that a paused update has not replaced. Any write clears the update
/// status and restarts the updater, which then replaces them (measured).
pub(super) fn count_outdated_in_paused_update(service: &Service, store: &Store) -> Option<u64> {
    let update = service.update.as_ref()?;
    if !matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused) {
        return None;
    }
    outdated_tasks(service, store)
}

/// Counts the running tasks that a paused or running update has not replaced.
pub(in crate::plan) fn count_outdated_in_unfinished_update(
    service: &Service,
    store: &Store,
) -> Option<u64> {
    if !service.update.as_ref()?.is_unfinished() {
        return None;
    }
    outdated_tasks(service, store)
}

fn outdated_tasks(service: &Service, store: &Store) -> Option<u64> {
    let outdated = store
        .tasks_of(&service.id)
        .filter(|t| store.is_running(t) && t.is_wanted() && !store.is_up_to_date(t, service));
    Some(outdated.count() as u64).filter(|count| *count > 0)
}
