//! Rules for updates and rollbacks, based on a service's `UpdateStatus`.

use std::time::Duration;

use skep_base::text::{format_duration, pluralize};
use skep_cluster::{
    FailureAction, Task, TaskId, TaskState, Timestamp, UpdateState, UpdateStatus,
    history::running_since,
    scheduling::{StartFirstConflict, stalled_update, unmet_constraint},
};

use crate::{
    facts::context::{RECENT_WINDOW, ServiceContext},
    problem::{Remedy, Severity, Statement, wording::predicate},
    rules::finding::Finding,
};

/// How long an automatic rollback is reported as a warning before it becomes advice.
const ROLLBACK_WARNING_PERIOD: Duration = Duration::from_secs(24 * 3_600);

/// How long after a pause a newly started task is still expected to fail like the earlier ones.
const SETTLE_TIME: Duration = Duration::from_secs(120);

fn status<'s>(s: &ServiceContext<'s>, state: &UpdateState) -> Option<&'s UpdateStatus> {
    // swarm-cronjob starts each run with an update, and `job-failed` reports its failure.
    s.service.update.as_ref().filter(|update| update.state == *state && !s.has_failed_cron_run())
}

/// Returns when the update stopped. A pause has no timestamp of its own, but it is the last write
/// to the service (observed on Docker 26.1).
fn stopped_at(s: &ServiceContext<'_>, update: &UpdateStatus) -> Option<Timestamp> {
    let is_paused = matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused);
    let paused = s.service.updated.filter(|at| is_paused && Some(*at) > update.started);
    update.completed.or(paused).or_else(|| first_failure_at(s, update))
}

/// Returns when the update's first task failed, or the closest known time.
fn first_failure_at(s: &ServiceContext<'_>, update: &UpdateStatus) -> Option<Timestamp> {
    let failed = failed_tasks(s, update);
    // Services are fetched before their tasks, so the failed task may not be known yet.
    if failed.is_empty() && s.cx.is_recent(update.started, RECENT_WINDOW) {
        return None;
    }
    let first = failed.last().filter(|_| !s.history_is_full());
    first.map_or(update.started, |t| t.since)
}

/// Returns the update's failed tasks, newest first.
fn failed_tasks<'s>(s: &ServiceContext<'s>, update: &UpdateStatus) -> Vec<&'s Task> {
    let is_complete = update.state == UpdateState::RollbackCompleted;
    let is_from_update = |t: &&Task| {
        if is_complete {
            s.is_from_rolled_back_update(update, t)
        } else {
            t.since >= update.started
        }
    };
    s.history
        .failures
        .iter()
        .copied()
        .filter(is_from_update)
        .chain(s.exits_of_failed_update())
        .collect()
}

/// Returns the update's tasks that completed successfully, if nothing else stopped the update.
///
/// The engine treats any exit during the monitor period as a failure, even for one-shot or periodic
/// services (observed on Docker 20.10 and 28.5).
fn completed_tasks<'s>(
    s: &ServiceContext<'s>,
    update: &UpdateStatus,
    is_from_update: impl Fn(&Task) -> bool,
) -> Vec<&'s Task> {
    let created =
        s.tasks().iter().copied().filter(|t| t.created >= update.started && is_from_update(t));
    let mut tasks: Vec<&Task> = created.collect();
    let is_done = |t: &Task| t.state == TaskState::Complete && !t.completed_unexpectedly();
    let nothing_failed = match task_in_message(&tasks, update) {
        Some(task) => is_done(task),
        // The task was pruned, or the status message does not name one.
        None => !tasks.iter().any(|t| t.state.is_failure() && !t.was_orphaned_by_node_removal()),
    };
    tasks.retain(|t| nothing_failed && is_done(t));
    tasks
}

/// Returns the task named in the status message `… due to failure or early termination of task X`.
fn task_in_message<'s>(tasks: &[&'s Task], update: &UpdateStatus) -> Option<&'s Task> {
    let id = TaskId::from(update.message.split("of task ").nth(1)?.trim());
    tasks.iter().copied().find(|t| t.id == id)
}

/// Returns the task that paused the update, if it was stopped deliberately, for example by a drain.
fn stopped_task<'s>(s: &ServiceContext<'s>, update: &UpdateStatus) -> Option<&'s Task> {
    let was_stopped =
        |t: &&Task| t.state == TaskState::Shutdown || t.was_canceled() || t.is_stopping();
    task_in_message(s.tasks(), update).filter(was_stopped)
}

/// Returns true if the final state of the task that stopped the update has not been fetched yet.
/// Services are fetched before their tasks, and only the task shows whether it really failed.
fn is_task_state_pending(s: &ServiceContext<'_>, update: &UpdateStatus) -> bool {
    let stop_time = update.completed.or(s.service.updated);
    let is_unread = match task_in_message(s.tasks(), update) {
        Some(task) => task.is_wanted() && !task.state.is_terminal(),
        None if update.is_rollback()
            && s.history.failures.iter().any(|t| s.is_from_rolled_back_update(update, t)) =>
        {
            false
        }
        None => {
            s.cx.store.tasks_listed_at(&s.service.id).is_some_and(|heard| Some(heard) < stop_time)
        }
    };
    is_unread && s.cx.is_recent(stop_time, s.cx.thresholds.grace)
}

/// Counts the slots that a paused update did not reach. Returns `None` unless the pause was caused
/// by tasks that completed successfully.
fn slots_not_updated(s: &ServiceContext<'_>, update: &UpdateStatus) -> Option<usize> {
    let is_new = |t: &Task| s.cx.store.is_up_to_date(t, s.service);
    // Removing a node also removes the completed runs that explain the pause.
    let has_lost_its_runs = s.service.restart.is_periodic()
        && !s.service.is_server()
        && failed_tasks(s, update).is_empty()
        && task_in_message(s.tasks(), update).is_none_or(Task::was_orphaned_by_node_removal);
    if completed_tasks(s, update, is_new).is_empty() && !has_lost_its_runs {
        return None;
    }
    let newest =
        s.history.tasks.slots().filter_map(|slot| slot.newest(|t| t.desired != TaskState::Remove));
    Some(newest.filter(|t| !is_new(t)).count())
}

const ANY_EXIT_EXPLANATION: &str = "The engine treats any task exit during the update's monitor \
    period as a failure, even exit 0.";

/// Returns true if every replica runs the intended spec and has outlived the update's failures.
/// Docker keeps the state `paused` until the next update.
fn has_recovered(s: &ServiceContext<'_>, update: &UpdateStatus) -> bool {
    let store = s.cx.store;
    let grace = s.cx.thresholds.grace;
    let is_intended = |task: &&Task| {
        // A task's template doesn't include its placement.
        let node = task.node.as_ref().and_then(|id| store.node(id));
        store.is_up_to_date(task, s.service)
            && node.is_none_or(|node| unmet_constraint(&s.service.constraints, node).is_none())
    };
    // A task that ran until it was shut down also proves that the spec works. Otherwise, draining
    // its node would make the paused update a problem again.
    let proves_spec = |task: &&Task| {
        let has_lasted = match task.state {
            TaskState::Running => s.cx.has_elapsed(running_since(task, grace), grace),
            TaskState::Shutdown => {
                task.created.map(|at| at.saturating_add(SETTLE_TIME)) <= task.since
            }
            _ => false,
        };
        task.created >= update.started
            && task.container.is_some()
            && is_intended(task)
            && has_lasted
    };
    let mut crashes = s.tasks().iter().filter_map(|task| s.history.unresolved_crash(task));
    let is_short = s.is_failing || s.is_missing_tasks() && s.is_overdue();
    !is_short
        && crashes.all(|crash| crash.run_time >= SETTLE_TIME)
        && s.running.iter().chain(&s.waiting).all(is_intended)
        && s.tasks().iter().any(proves_spec)
}

/// Returns true if no old task is left, and the service fails while a server that it uses is down.
/// That outage is the problem, whereas the pause may date from an earlier failure.
fn only_lacks_its_server(s: &ServiceContext<'_>) -> bool {
    let store = s.cx.store;
    let servers =
        store.wiring().dependencies_of(&s.service.id).flat_map(|dependency| &dependency.servers);
    let mut servers = servers.filter(|id| **id != s.service.id).filter_map(|id| store.service(id));
    s.is_unstable()
        && s.running.iter().chain(&s.waiting).all(|task| store.is_up_to_date(task, s.service))
        && servers.any(|server| {
            let server = ServiceContext::new(s.cx, server);
            server.stable_count() == 0
                && (server.is_unstable() || server.is_missing_tasks() && server.is_overdue())
        })
}

/// Reports an update that Docker shows as paused, although its tasks have completed or recovered.
pub fn paused_when_done(s: &ServiceContext<'_>) -> Option<Finding> {
    let update =
        status(s, &UpdateState::Paused).or_else(|| status(s, &UpdateState::RollbackPaused))?;
    if slots_not_updated(s, update) != Some(0) {
        return has_recovered(s, update).then(|| {
            Finding::advice(format!(
                "{}: Docker shows the update as {}, but all replicas have recovered",
                s.service.name, update.state
            ))
            .explanation("Docker keeps this state until the next update. No action is needed.")
        });
    }
    Some(
        Finding::advice(format!(
            "{}: Docker shows the update as {}, but all tasks completed",
            s.service.name, update.state
        ))
        .explanation(format!("{ANY_EXIT_EXPLANATION} No action is needed."))
        .remedy(
            Remedy::Update,
            "set the failure action to 'continue' so that such updates complete",
        ),
    )
}

/// Reports `update paused due to failure or early termination of task X`. This can be critical,
/// because the service runs a mix of old and new tasks until someone intervenes.
pub fn paused(s: &ServiceContext<'_>) -> Option<Finding> {
    let update =
        status(s, &UpdateState::Paused).filter(|update| !is_task_state_pending(s, update))?;
    match slots_not_updated(s, update) {
        Some(0) => return None,
        Some(remaining) => return Some(paused_by_completed_task(s, update, remaining)),
        None if has_recovered(s, update) || only_lacks_its_server(s) => return None,
        None => {}
    }
    let message = format!("{}'s update is paused ({})", s.service.name, s.format_running());
    if let Some(task) = stopped_task(s, update) {
        return Some(paused_by_stopped_task(s, update, (message, task), "resume the update"));
    }
    // Users are unaffected while all replicas are running, but a task that just started
    // may fail too.
    let is_fresh = |t: &&Task| {
        t.spec.template == s.service.template
            && !s.cx.has_elapsed(running_since(t, s.cx.thresholds.grace), s.cx.thresholds.grace)
    };
    let may_fail =
        s.running.iter().any(is_fresh) && s.cx.is_recent(stopped_at(s, update), SETTLE_TIME);
    let is_worse = s.is_missing_tasks() || s.is_unstable() || may_fail;
    let severity = if is_worse { Severity::Critical } else { Severity::Warning };
    let old_versions =
        match s.running.iter().filter(|t| t.spec.template != s.service.template).count() {
            0 => String::new(),
            count => format!(
                " {} an earlier spec.",
                pluralize(count, "task still runs", "tasks still run")
            ),
        };
    Some(
        Finding::new(severity, message, stopped_at(s, update))
            .brief("'s update is paused")
            .explanation(format!(
                "Tasks with the new spec failed, and the failure action is pause.{old_versions}"
            ))
            .fact(stopped_at(s, update), &*update.message)
            .tasks(s.cx, failed_tasks(s, update))
            .remedy(Remedy::Rollback, "undo the update")
            .remedy(Remedy::Logs, "read the failed task's output")
            .remedy(Remedy::Update, "fix the image or spec"),
    )
}

const STOPPED_TASK_EXPLANATION: &str = "A new task was stopped during the update's monitor period, \
    for example by a node drain. The engine treats this as a failure.";

/// Builds the warning for an update or rollback that paused because a task was stopped.
fn paused_by_stopped_task(
    s: &ServiceContext<'_>,
    update: &UpdateStatus,
    (message, task): (String, &Task),
    resume_hint: &str,
) -> Finding {
    let since = if task.state.is_terminal() { task.since } else { task.updated };
    Finding::warning(message, since)
        .explanation(STOPPED_TASK_EXPLANATION)
        .fact(since, &*update.message)
        .tasks(s.cx, [task])
        .remedy(Remedy::Force, resume_hint)
}

/// Builds the warning for an update that paused on a completed task before reaching every slot.
fn paused_by_completed_task(
    s: &ServiceContext<'_>,
    update: &UpdateStatus,
    remaining: usize,
) -> Finding {
    let verb = if remaining == 1 { "has" } else { "have" };
    Finding::warning(
        predicate(format!(
            "{}: update paused, {remaining} of {} {verb} not run the new spec",
            s.format_counts(),
            s.missing.desired
        )),
        stopped_at(s, update),
    )
    .explanation(format!("{ANY_EXIT_EXPLANATION} The failure action is pause."))
    .fact(stopped_at(s, update), &*update.message)
    .remedy(Remedy::Update, "resume the update by setting its failure action to 'continue'")
}

/// Reports `rollback_paused`, which is critical because the previous spec is failing too.
pub fn rollback_paused(s: &ServiceContext<'_>) -> Option<Finding> {
    let should_report = |update: &&UpdateStatus| {
        !is_task_state_pending(s, update)
            && slots_not_updated(s, update) != Some(0)
            && !has_recovered(s, update)
    };
    let update = status(s, &UpdateState::RollbackPaused).filter(should_report)?;
    let message = format!("{}'s rollback is paused ({})", s.service.name, s.format_running());
    if let Some(task) = stopped_task(s, update) {
        return Some(paused_by_stopped_task(s, update, (message, task), "resume the rollback"));
    }
    Some(
        Finding::critical(message, stopped_at(s, update))
            .brief("'s rollback is paused")
            .explanation(
                "The previous spec is failing too. If it used to work, one of its dependencies may \
                 have changed.",
            )
            .fact(stopped_at(s, update), &*update.message)
            .tasks(s.cx, failed_tasks(s, update))
            .remedy(Remedy::Logs, "read the failed task's output")
            .remedy(Remedy::Force, "retry once the cause is fixed")
            .remedy(Remedy::Update, "fix the image or spec"),
    )
}

/// Reports an automatic rollback. The service is running, but not the intended version.
///
/// While a rollback is in progress, its message shows whether it is automatic or manual. Both end
/// with `rollback completed`, but only a manual rollback keeps a `PreviousSpec` (swarmkit
/// `orchestrator/update`, `manager/controlapi/service.go`).
pub fn rolled_back(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref()?;
    let mentions_failure = update.message.contains("due to failure");
    let should_report = match update.state {
        UpdateState::RollbackStarted => mentions_failure,
        UpdateState::RollbackCompleted => mentions_failure || s.service.previous.is_none(),
        _ => false,
    };
    if !should_report || is_task_state_pending(s, update) {
        return None;
    }
    let done = completed_tasks(s, update, |t| t.spec.template != s.service.template);
    let summary = match (done.is_empty(), update.state == UpdateState::RollbackStarted) {
        (true, true) => "update failed, rolling back",
        (true, false) => "update rolled back",
        (false, true) => "rolling back although its tasks exited with code 0",
        (false, false) => "update rolled back although its tasks exited with code 0",
    };
    // Omit the counts if replicas are missing for a reason unrelated to the rollback.
    let message = if s.has_problem_after_rollback {
        Statement::from(format!("{}: {summary}", s.service.name))
    } else {
        predicate(format!("{}: {summary}", s.format_counts()))
    };
    // Date the problem from the first failure, not from the end of the rollback.
    let started_at = if failed_tasks(s, update).is_empty() {
        stopped_at(s, update)
    } else {
        first_failure_at(s, update)
    };
    let mut finding = Finding::warning(message, started_at);
    finding.is_resolved = s.has_problem_after_rollback || super::exits::oom_repeated(s).is_some();
    if update.completed.is_some() && !s.cx.is_recent(update.completed, ROLLBACK_WARNING_PERIOD) {
        finding.severity = Severity::Advice;
    }
    if !done.is_empty() {
        let explanation = format!(
            "{ANY_EXIT_EXPLANATION} The failure action is rollback, so the previous spec was \
             restored and runs again."
        );
        return Some(
            finding
                .explanation(explanation)
                .fact(stopped_at(s, update), &*update.message)
                .tasks(s.cx, done)
                .remedy(
                    Remedy::Update,
                    "reapply the new spec with the failure action set to 'continue'",
                ),
        );
    }
    let explanation = match stopped_task(s, update) {
        Some(_) => format!("{STOPPED_TASK_EXPLANATION} The failure action is rollback."),
        None => "Tasks with the new spec failed, and the failure action is rollback.".into(),
    };
    Some(
        finding
            .explanation(explanation)
            .fact(stopped_at(s, update), &*update.message)
            .tasks(s.cx, failed_tasks(s, update))
            .remedy(Remedy::Logs, "read the failed task's output")
            .remedy(Remedy::Update, "try again with another image or spec"),
    )
}

/// Estimates how long an update should take. Each batch needs the update delay, the monitor period,
/// and some time to stop and start its tasks.
fn expected_duration(s: &ServiceContext<'_>) -> Duration {
    let config = &s.service.update_config;
    let tasks = s.missing.desired.max(1);
    let batch_size = if config.parallelism == 0 { tasks } else { config.parallelism };
    let batches = u32::try_from(tasks.div_ceil(batch_size)).unwrap_or(u32::MAX);
    (config.delay + config.monitor + Duration::from_secs(30)).saturating_mul(batches)
}

/// Reports an update that has taken more than twice as long as its settings suggest.
pub fn slow(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref().filter(|update| update.is_running())?;
    let limit = (expected_duration(s) * 2).max(s.cx.thresholds.update_slow);
    let started = update.started?;
    s.cx.has_elapsed(started, limit).then(|| {
        let new = s.running.iter().filter(|t| s.cx.store.is_up_to_date(t, s.service)).count();
        Finding::warning(
            predicate(format!(
                "{}: {} for {}, {} updated so far",
                s.format_counts(),
                update.state,
                format_duration(started.age(s.cx.now)),
                pluralize(new, "task", "tasks")
            )),
            started,
        )
        .explanation(format!(
            "Based on its settings, the update should take about {}.",
            format_duration(expected_duration(s))
        ))
        .tasks(s.cx, s.waiting.iter().copied())
        .remedy(Remedy::Tasks, "see which task the update is waiting for")
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Reports a start-first update whose new task cannot be scheduled while the old one is running.
/// The service stays up, but the update will never finish.
pub fn stuck(s: &ServiceContext<'_>) -> Option<Finding> {
    let Some(stall) = stalled_update(s.service, s.cx.store) else { return blocked_by_error(s) };
    let brief = stall.conflict.map_or_else(|| stall.explain(), StartFirstConflict::label);
    s.cx.has_elapsed(stall.started_at(), s.cx.thresholds.grace).then(|| {
        Finding::warning(
            predicate(format!("{}: update stuck: {}", s.format_counts(), stall.explain())),
            stall.started_at(),
        )
        .brief(format!(" {}: update stuck: {brief}", s.format_counts()))
        .explanation(
            "The update order is start-first, so the old task is not stopped until the new one is \
             running.",
        )
        .tasks(s.cx, [stall.task])
        .remedy(Remedy::Update, "set the update order to stop-first to unblock the update")
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Reports an update whose new tasks are waiting with a persistent error, such as a failed pull
/// that Docker 29 keeps retrying. The old tasks keep running but cannot be replaced if
/// they are lost.
fn blocked_by_error(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref().filter(|update| update.is_running())?;
    let is_new = |t: &&&Task| t.spec.template == s.service.template && t.created >= update.started;
    let blocked: Vec<&Task> = s
        .waiting
        .iter()
        .filter(is_new)
        .filter(|t| !t.err.is_empty() && s.has_persistent_error(t))
        .copied()
        .collect();
    let since = blocked.first()?.created;
    s.cx.has_elapsed(since, s.cx.thresholds.grace * 2).then(|| {
        Finding::warning(predicate(format!("{}: update stuck", s.format_counts())), since)
            .explanation("The new tasks can't start.")
            .tasks(s.cx, blocked)
            .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Reports an update with failure action `continue` whose new tasks all fail. This is critical,
/// because it replaces every healthy task and then reports success.
pub fn continuing_despite_failures(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref()?;
    let is_complete = update.state == UpdateState::Completed;
    let ignores_failures = s.service.update_config.on_failure == FailureAction::Continue
        && (is_complete || update.is_running());
    if !ignores_failures || s.has_failed_cron_run() || !(s.is_missing_tasks() || s.is_unstable()) {
        return None;
    }
    let has_current_spec = |t: &&&Task| t.spec.template == s.service.template;
    let stable_count = s.stable.iter().filter(has_current_spec).count();
    let failed: Vec<&Task> = s
        .history
        .failures
        .iter()
        .filter(has_current_spec)
        .filter(|t| t.since >= update.started)
        .copied()
        .collect();
    if stable_count > 0
        || failed.len() < 2
        || (is_complete && !failed_during_update(s, update, &failed))
    {
        return None;
    }
    let (summary, explanation) = if is_complete {
        ("completed, but all new tasks are failing", "replaced every task with a failing one")
    } else {
        (
            "is continuing, but all new tasks are failing",
            "will replace every task with a failing one",
        )
    };
    Some(
        Finding::critical(
            predicate(format!("{}: update {summary}", s.format_counts())),
            update.started,
        )
        .explanation(format!("The failure action is continue, so the engine {explanation}."))
        .tasks(s.cx, failed)
        .remedy(Remedy::Rollback, "undo the update")
        .remedy(Remedy::Logs, "read the failed task's output"),
    )
}

/// Returns true if the retained tasks started failing before or soon after the update completed.
fn failed_during_update(s: &ServiceContext<'_>, update: &UpdateStatus, failed: &[&Task]) -> bool {
    failed.last().is_some_and(|first| first.since <= update.completed)
        || (s.history_is_full() && s.cx.is_recent(update.completed, RECENT_WINDOW))
}
