//! Explains why a service is not converging.

use std::time::Duration;

use skep_cluster::{
    Node, RestartCondition, Service, Store, Task, TaskId, TaskState, Timestamp,
    history::{CrashLoop, IdleState, TaskHistory, confirmed_crash_loop, exited_prematurely},
    scheduling::{host_bindings, may_run, stalled_update, unschedulable_task},
};

use super::{Phase, TaskCounts};
use crate::plan::explain_shortage;

/// After this many failed starts in one slot, the cause is unlikely to pass by itself.
const MIN_START_ATTEMPTS: usize = 3;
/// A task that stays unscheduled for this long is unlikely to find a node soon.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Returns the reason why a service can't converge, whether or not it is being updated.
pub(super) fn stuck_reason(service: &Service, store: &Store, now: Timestamp) -> Option<String> {
    let is_overdue =
        |task: &Task| task.created.is_none_or(|created_at| created_at.age(now) >= STUCK_AFTER);
    let start_first_stall = stalled_update(service, store).filter(|stall| is_overdue(stall.task));
    let start_first = |reason: String| format!("start-first update is blocked: {reason}");
    if let Some(reason) = start_first_stall.and_then(|stall| stall.conflict) {
        return Some(start_first(reason.explain()));
    }
    let waiting = unschedulable_task(service, store).filter(|task| is_overdue(task));
    let capacity_reason = waiting.and_then(|_| explain_shortage(service, store));
    let capacity_reason = capacity_reason.map(|reason| format!("scheduling is blocked: {reason}"));
    capacity_reason.or_else(|| start_first_stall.map(|stall| start_first(stall.explain())))
}

/// Returns the task of `template` that failed most recently since `started_at`, or that is waiting
/// with an error.
pub(super) fn latest_failure<'s>(
    service: &Service,
    store: &'s Store,
    template: Option<u64>,
    started_at: Timestamp,
) -> Option<&'s Task> {
    let has_error = |task: &Task| !task.err.is_empty() && task.is_wanted();
    // A task's error is set when it starts waiting, which may predate the action.
    let is_waiting =
        |task: &Task| has_error(task) && task.state.ordinal() < TaskState::Running.ordinal();
    store
        .tasks_of(&service.id)
        .filter(|task| Some(task.spec.template) == template)
        .filter(|t| t.state.is_failure() || has_error(t) || exited_prematurely(t, service))
        .filter(|task| task.since >= Some(started_at) || is_waiting(task))
        .max_by_key(|task| task.since)
}

/// Returns the ID of a failed task, with a message such as `web.1 failed on n2: non-zero exit (1)`.
pub(super) fn describe_failure(task: &Task, service: &Service, store: &Store) -> (TaskId, String) {
    let reason = if !exited_prematurely(task, service) {
        &*task.err
    } else if service.health_check {
        // Swarm stops an unhealthy container, and reports no error if it then exits cleanly.
        "exited with code 0, possibly after failing its health check"
    } else {
        "exited with code 0"
    };
    let location = task.node.as_ref().map(|node| format!(" on {}", store.hostname(node)));
    let name = store.task_name(task);
    let location = location.unwrap_or_default();
    let output = store.container_exit(&task.id).map(|exit| &*exit.health_output);
    let output = output.filter(|output| !output.is_empty());
    let output = output.map_or(String::new(), |output| format!("; check output: {output}"));
    let quote =
        store.crash_reason(task).map_or(String::new(), |error| format!(": \"{}\"", error.line));
    (task.id.clone(), format!("{name} {}{location}: {reason}{quote}{output}", task.state))
}

/// Returns the task that the engine's update message names as the cause of a failure.
pub(super) fn blamed_task<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let id = service.update.as_ref()?.message.split("of task ").nth(1)?;
    store.task(&TaskId::from(id.trim()))
}

/// Returns a task of the current spec that has stopped and that the restart policy
/// will not replace.
pub(super) fn abandoned_task<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    // During an update, the engine applies the failure action first. Jobs ignore restart limits.
    if service.is_updating() || service.mode.is_job() {
        return None;
    }
    let history = TaskHistory::new(store.tasks_of(&service.id));
    let slots = history
        .idle_slots(service, store)
        .into_iter()
        .filter(|(_, idle)| *idle == IdleState::GivenUp);
    // A global service needs no task on a node that is no longer eligible.
    let needed = slots.map(|(slot, _)| slot).filter(|(_, node)| {
        node.is_none_or(|id| store.node(id).is_some_and(|node| may_run(service, node)))
    });
    let last_tasks = needed.filter_map(|slot| history.slot(slot).tasks().next_back());
    // The engine is about to replace a task of an older spec, whatever the restart policy says.
    last_tasks
        .filter(|task| task.spec.template == service.template)
        .min_by_key(|task| task.slot_key())
}

/// Explains why an abandoned task will not be restarted.
pub(super) fn abandoned_message(task: &Task, store: &Store) -> String {
    let policy = &task.spec.restart;
    let cause = match policy.condition {
        RestartCondition::None => "restart condition is none".to_owned(),
        RestartCondition::OnFailure if task.state == TaskState::Complete => {
            "it exited with code 0 \
            and the restart condition is on-failure"
                .to_owned()
        }
        _ => format!("max_attempts of {} reached", policy.max_attempts),
    };
    format!("{} will not be restarted ({cause})", store.task_name(task))
}

/// Returns a failure message if the update has finished and the new tasks have been crash-looping
/// since `since`. The engine keeps restarting such tasks and still reports the update as completed.
///
/// Newly created services are exempt, because they may be waiting for other new services.
pub(super) fn crash_loop(
    service: &Service,
    store: &Store,
    since: Timestamp,
    now: Timestamp,
) -> Option<String> {
    let is_new_service = service.update.is_none() && service.previous.is_none();
    if is_new_service || service.is_updating() || service.mode.is_job() {
        return None;
    }
    let crash_loop = confirmed_crash_loop(service, store, since, now)?;
    let symptom = match crash_loop.crashes.first()?.state {
        TaskState::Complete => "keep exiting with code 0",
        TaskState::Rejected if has_no_working_node(&crash_loop, service, store) => {
            return Some("its new tasks keep being rejected".into());
        }
        _ => "keep failing",
    };
    let prefix = if service.update.is_some() { "the update finished, but " } else { "" };
    crash_loop.stable.is_empty().then(|| format!("{prefix}its tasks {symptom}"))
}

/// Returns a failure message for a new service whose program has never started, although Swarm has
/// retried. A service that waits for its database does start, and then exits.
pub(super) fn never_starts(service: &Service, store: &Store) -> Option<String> {
    if service.update.is_some() || service.previous.is_some() {
        return None;
    }
    let is_attempt = |task: &&Task| task.state.is_terminal() || task.state == TaskState::Running;
    let attempts = Vec::from_iter(store.tasks_of(&service.id).filter(is_attempt));
    let has_started = |task: &&Task| task.state != TaskState::Rejected && !task.never_started();
    if attempts.iter().any(has_started) {
        return None;
    }

    let history = TaskHistory::new(attempts.iter().copied());
    let has_retried = history.slots().any(|slot| slot.tasks().count() >= MIN_START_ATTEMPTS);
    if !has_retried {
        return None;
    }

    // A node that lacks the image or a mounted path rejects the task, but another node may not.
    let was_tried = |node: &Node| attempts.iter().any(|task| task.node.as_ref() == Some(&node.id));
    let has_untried_node = store.nodes().any(|node| may_run(service, node) && !was_tried(node));
    let is_rejected = attempts.iter().any(|task| task.state == TaskState::Rejected);
    if is_rejected && has_untried_node {
        return None;
    }
    Some("its tasks can't be started".into())
}

/// Returns true if no node is known to accept the rejected tasks of `crash_loop`, for example
/// because its image is missing. Otherwise, Swarm moves them there after a few more attempts.
fn has_no_working_node(crash_loop: &CrashLoop<'_>, service: &Service, store: &Store) -> bool {
    let has_host_port = host_bindings(service).next().is_some();
    let limit = if has_host_port || service.mode.is_global() { 1 } else { service.max_per_node };
    !crash_loop.stable.iter().any(|task| {
        let is_neighbor = |other: &&&Task| other.node == task.node;
        let node = task.node.as_ref().and_then(|id| store.node(id));
        node.is_some_and(|node| may_run(service, node))
            && !crash_loop.crashes.iter().any(|crash| is_neighbor(&crash))
            && (limit == 0 || (crash_loop.stable.iter().filter(is_neighbor).count() as u64) < limit)
    })
}

/// Returns the phase of an update that the engine paused with `message`.
///
/// The engine treats any exit during the monitor period as an update failure, even with exit code 0
/// (measured on 20.10 to 28.5). The update therefore counts as done if all tasks completed and are
/// not meant to keep running.
pub(super) fn paused_phase(
    service: &Service,
    store: &Store,
    tasks: &TaskCounts,
    message: String,
) -> Phase {
    let blamed = blamed_task(service, store);
    let succeeded = blamed.is_none_or(completed_normally) && tasks.ran_to_completion;
    if succeeded && tasks.done >= tasks.total {
        Phase::Done
    } else if succeeded && blamed.is_some() {
        let rest = if tasks.total - tasks.done == 1 { "the other is" } else { "the others are" };
        Phase::Failed(format!(
            "{} of {} exited with code 0; {rest} not updated. The engine paused the update because \
             it treats any exit within {:?} as a failure",
            tasks.done, tasks.total, service.update_config.monitor
        ))
    } else {
        Phase::Failed(message)
    }
}

/// Explains why the update that began at `started_at` was rolled back. `message` is the engine's.
pub(super) fn rollback_reason(
    service: &Service,
    store: &Store,
    started_at: Timestamp,
    message: &str,
) -> String {
    let is_stopped_new_task = |task: &&Task| {
        task.spec.template != service.template
            && task.created >= Some(started_at)
            && task.state.is_terminal()
    };
    let mut tasks = store.tasks_of(&service.id).filter(is_stopped_new_task).peekable();
    if tasks.peek().is_some() && tasks.all(completed_normally) {
        return format!(
            "exited with code 0, but the engine treats any exit within {:?} as a failure. It \
             rolled back and ran the previous spec again",
            service.update_config.monitor
        );
    }
    match message {
        "" | "rollback completed" if service.previous.is_some() => {
            "rolled back by another update".into()
        }
        "" | "rollback completed" => "rolled back by the engine".into(),
        _ => format!("rolled back: {message}"),
    }
}

/// Returns true if the task completed its work, as opposed to being a server that exited.
fn completed_normally(task: &Task) -> bool {
    task.state == TaskState::Complete && !task.completed_unexpectedly()
}
