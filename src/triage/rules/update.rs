//! Rules for updates and rollbacks, based on a service's `UpdateStatus`.

use std::time::Duration;

use skep_base::text::{format_duration, pluralize};
use skep_cluster::{
    FailureAction, Task, TaskId, TaskState, Timestamp, UpdateState, UpdateStatus,
    history::{RECENT_WINDOW, running_since},
    scheduling::{StartFirstConflict, stalled_update, unmet_constraint},
};

use crate::{
    facts::context::ServiceContext,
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
    if update.completed.is_some() {
        return update.completed;
    }

    let is_paused = matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused);
    if is_paused && s.service.updated > update.started {
        return s.service.updated;
    }
    first_failure_at(s, update)
}

/// Returns when the update's first task failed, or the closest known time.
fn first_failure_at(s: &ServiceContext<'_>, update: &UpdateStatus) -> Option<Timestamp> {
    let failed = failed_tasks(s, update);
    // Services are fetched before their tasks, so the failed task may not be known yet.
    if failed.is_empty() && s.cx.is_recent(update.started, RECENT_WINDOW) {
        return None;
    }

    match failed.last() {
        Some(first) if !s.history_is_full() => first.since,
        _ => update.started,
    }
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

    let nothing_failed = match task_in_message(&tasks, update) {
        Some(task) => is_done(task),
        // The task was pruned, or the status message does not name one.
        None => !tasks.iter().any(|t| t.state.is_failure() && !t.was_orphaned_by_node_removal()),
    };
    if !nothing_failed {
        return Vec::new();
    }

    tasks.retain(|task| is_done(task));
    tasks
}

/// Returns true if `task` completed and was meant to.
fn is_done(task: &Task) -> bool {
    task.state == TaskState::Complete && !task.completed_unexpectedly()
}

/// Returns the task named in the status message `… due to failure or early termination of task X`.
fn task_in_message<'s>(tasks: &[&'s Task], update: &UpdateStatus) -> Option<&'s Task> {
    let id = TaskId::from(update.message.split("of task ").nth(1)?.trim());
    tasks.iter().copied().find(|t| t.id == id)
}

/// Returns the task that paused the update, if it was stopped deliberately, for example by a drain.
fn stopped_task<'s>(s: &ServiceContext<'s>, update: &UpdateStatus) -> Option<&'s Task> {
    let task = task_in_message(s.tasks(), update)?;
    let was_stopped =
        task.state == TaskState::Shutdown || task.was_canceled() || task.is_stopping();
    was_stopped.then_some(task)
}

/// Returns true if the final state of the task that stopped the update has not been fetched yet.
/// Services are fetched before their tasks, and only the task shows whether it really failed.
fn is_task_state_pending(s: &ServiceContext<'_>, update: &UpdateStatus) -> bool {
    let stop_time = update.completed.or(s.service.updated);
    let is_outdated = if let Some(task) = task_in_message(s.tasks(), update) {
        task.is_wanted() && !task.state.is_terminal()
    } else if is_rollback_explained(s, update) {
        false
    } else {
        let listed_at = s.cx.store.tasks_listed_at(&s.service.id);
        listed_at.is_some_and(|at| Some(at) < stop_time)
    };
    is_outdated && s.cx.is_recent(stop_time, s.cx.thresholds.grace)
}

/// Returns true if `update` is a rollback, and a failure of the rolled-back update is known.
fn is_rollback_explained(s: &ServiceContext<'_>, update: &UpdateStatus) -> bool {
    update.is_rollback()
        && s.history.failures.iter().any(|task| s.is_from_rolled_back_update(update, task))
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

/// Returns true if every replica has the intended spec, and one task has shown that this spec works.
/// Docker keeps the state `paused` until the next update.
fn has_recovered(s: &ServiceContext<'_>, update: &UpdateStatus) -> bool {
    if s.is_failing || (s.is_missing_tasks() && s.is_overdue()) {
        return false;
    }

    let mut crashes = s.tasks().iter().filter_map(|task| s.history.unresolved_crash(task));
    if crashes.any(|crash| crash.run_time < SETTLE_TIME) {
        return false;
    }

    s.running.iter().chain(&s.waiting).all(|task| is_as_intended(s, task))
        && s.tasks().iter().any(|task| proves_spec(s, update, task))
}

/// Returns true if `task` has the current spec and its node meets the current constraints.
fn is_as_intended(s: &ServiceContext<'_>, task: &Task) -> bool {
    let store = s.cx.store;
    // A task's template doesn't include its placement.
    let node = task.node.as_ref().and_then(|id| store.node(id));
    store.is_up_to_date(task, s.service)
        && node.is_none_or(|node| unmet_constraint(&s.service.constraints, node).is_none())
}

/// Returns true if `task` comes from `update` and has run long enough to show that the spec works.
fn proves_spec(s: &ServiceContext<'_>, update: &UpdateStatus, task: &Task) -> bool {
    let has_lasted = match task.state {
        TaskState::Running => has_outlasted_grace(s, task),
        // A task that ran until it was shut down also counts. Otherwise, draining its node would
        // make the paused update a problem again.
        TaskState::Shutdown => task.created.map(|at| at.saturating_add(SETTLE_TIME)) <= task.since,
        _ => false,
    };
    has_lasted
        && task.created >= update.started
        && task.container.is_some()
        && is_as_intended(s, task)
}

/// Returns true if `task` has been running for [`crate::Thresholds::grace`].
fn has_outlasted_grace(s: &ServiceContext<'_>, task: &Task) -> bool {
    let grace = s.cx.thresholds.grace;
    s.cx.has_elapsed(running_since(task, grace), grace)
}

/// Returns true if no old task is left, and the service fails while a server that it uses is down.
/// That outage is the problem, whereas the pause may date from an earlier failure.
fn only_lacks_its_server(s: &ServiceContext<'_>) -> bool {
    let store = s.cx.store;
    let dependencies = store.wiring().dependencies_of(&s.service.id);
    let mut servers = dependencies
        .flat_map(|dependency| &dependency.servers)
        .filter(|id| **id != s.service.id)
        .filter_map(|id| store.service(id));

    s.is_unstable()
        && s.running.iter().chain(&s.waiting).all(|task| store.is_up_to_date(task, s.service))
        && servers.any(|server| is_down(&ServiceContext::new(s.cx, server)))
}

/// Returns true if `server` has no stable task, and is crash-looping or late to start one.
fn is_down(server: &ServiceContext<'_>) -> bool {
    server.stable_count() == 0
        && (server.is_unstable() || (server.is_missing_tasks() && server.is_overdue()))
}

/// Reports an update that Docker shows as paused, although its tasks have completed or recovered.
pub fn paused_when_done(s: &ServiceContext<'_>) -> Option<Finding> {
    let update =
        status(s, &UpdateState::Paused).or_else(|| status(s, &UpdateState::RollbackPaused))?;
    let name = &s.service.name;
    let state = &update.state;

    if slots_not_updated(s, update) == Some(0) {
        let message =
            format!("{name}: Docker shows the update as {state}, but all tasks completed");
        let finding = Finding::advice(message)
            .explanation(format!("{ANY_EXIT_EXPLANATION} No action is needed."))
            .remedy(
                Remedy::Update,
                "set the failure action to 'continue' so that such updates complete",
            );
        return Some(finding);
    }

    if !has_recovered(s, update) {
        return None;
    }
    let message =
        format!("{name}: Docker shows the update as {state}, but all replicas have recovered");
    let explanation = "Docker keeps this state until the next update. No action is needed.";
    Some(Finding::advice(message).explanation(explanation))
}

/// Reports `update paused due to failure or early termination of task X`. This can be critical,
/// because the service runs a mix of old and new tasks until someone intervenes.
pub fn paused(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = status(s, &UpdateState::Paused)?;
    if is_task_state_pending(s, update) {
        return None;
    }

    match slots_not_updated(s, update) {
        Some(0) => return None,
        Some(remaining) => return Some(paused_by_completed_task(s, update, remaining)),
        None => {}
    }
    if has_recovered(s, update) || only_lacks_its_server(s) {
        return None;
    }

    let message = format!("{}'s update is paused ({})", s.service.name, s.format_running());
    if let Some(task) = stopped_task(s, update) {
        return Some(paused_by_stopped_task(s, update, (message, task), "resume the update"));
    }

    let severity = pause_severity(s, update);
    let old_count = s.running.iter().filter(|t| t.spec.template != s.service.template).count();
    let old_versions = match old_count {
        0 => String::new(),
        n => format!(" {} an earlier spec.", pluralize(n, "task still runs", "tasks still run")),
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

/// Rates a paused update. Users are unaffected while all replicas are running, but a task that has
/// just started may fail too, for up to [`SETTLE_TIME`] after the pause.
fn pause_severity(s: &ServiceContext<'_>, update: &UpdateStatus) -> Severity {
    let mut new_tasks = s.running.iter().filter(|t| t.spec.template == s.service.template);
    let may_fail = new_tasks.any(|task| !has_outlasted_grace(s, task))
        && s.cx.is_recent(stopped_at(s, update), SETTLE_TIME);

    if s.is_missing_tasks() || s.is_unstable() || may_fail {
        Severity::Critical
    } else {
        Severity::Warning
    }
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
    let update = status(s, &UpdateState::RollbackPaused)?;
    if is_task_state_pending(s, update)
        || slots_not_updated(s, update) == Some(0)
        || has_recovered(s, update)
    {
        return None;
    }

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
/// The warning becomes advice after [`ROLLBACK_WARNING_PERIOD`].
pub fn rolled_back(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref()?;
    if !is_automatic_rollback(s, update) || is_task_state_pending(s, update) {
        return None;
    }

    let done = completed_tasks(s, update, |t| t.spec.template != s.service.template);
    let message = rollback_message(s, update, &done);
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

/// Returns true if `update` is a running or completed rollback that the engine started by itself.
///
/// While a rollback is in progress, its message shows whether it is automatic or manual. Both end
/// with `rollback completed`, but only a manual rollback keeps a `PreviousSpec` (swarmkit
/// `orchestrator/update`, `manager/controlapi/service.go`).
fn is_automatic_rollback(s: &ServiceContext<'_>, update: &UpdateStatus) -> bool {
    let mentions_failure = update.message.contains("due to failure");
    match update.state {
        UpdateState::RollbackStarted => mentions_failure,
        UpdateState::RollbackCompleted => mentions_failure || s.service.previous.is_none(),
        _ => false,
    }
}

/// Describes a rollback. `done` holds the update's tasks that completed successfully.
fn rollback_message(s: &ServiceContext<'_>, update: &UpdateStatus, done: &[&Task]) -> Statement {
    let summary = match (done.is_empty(), update.state == UpdateState::RollbackStarted) {
        (true, true) => "update failed, rolling back",
        (true, false) => "update rolled back",
        (false, true) => "rolling back although its tasks exited with code 0",
        (false, false) => "update rolled back although its tasks exited with code 0",
    };

    // Omit the counts if replicas are missing for a reason unrelated to the rollback.
    if s.has_problem_after_rollback {
        Statement::from(format!("{}: {summary}", s.service.name))
    } else {
        predicate(format!("{}: {summary}", s.format_counts()))
    }
}

/// The time that one batch of an update is expected to need for stopping and starting its tasks.
const BATCH_OVERHEAD: Duration = Duration::from_secs(30);
/// How many times its expected duration an update may take before it counts as slow.
const SLOW_FACTOR: u32 = 2;

/// Estimates how long an update should take. Each batch needs the update delay, the monitor period,
/// and some time to stop and start its tasks.
fn expected_duration(s: &ServiceContext<'_>) -> Duration {
    let config = &s.service.update_config;
    let tasks = s.missing.desired.max(1);
    let batch_size = if config.parallelism == 0 { tasks } else { config.parallelism };
    let batches = u32::try_from(tasks.div_ceil(batch_size)).unwrap_or(u32::MAX);
    (config.delay + config.monitor + BATCH_OVERHEAD).saturating_mul(batches)
}

/// Reports an update that has taken more than twice as long as its settings suggest.
///
/// The thresholds are [`SLOW_FACTOR`] and [`crate::Thresholds::update_slow`].
pub fn slow(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref().filter(|update| update.is_running())?;
    let limit = (expected_duration(s) * SLOW_FACTOR).max(s.cx.thresholds.update_slow);
    let started = update.started?;
    if !s.cx.has_elapsed(started, limit) {
        return None;
    }

    let new = s.running.iter().filter(|t| s.cx.store.is_up_to_date(t, s.service)).count();
    let finding = Finding::warning(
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
    .remedy(Remedy::Rollback, "undo the update");
    Some(finding)
}

/// Reports a start-first update whose new task cannot be scheduled while the old one is running.
/// The service stays up, but the update will never finish.
///
/// The threshold is [`crate::Thresholds::grace`].
pub fn stuck(s: &ServiceContext<'_>) -> Option<Finding> {
    let Some(stall) = stalled_update(s.service, s.cx.store) else { return blocked_by_error(s) };
    if !s.cx.has_elapsed(stall.started_at(), s.cx.thresholds.grace) {
        return None;
    }

    let brief = stall.conflict.map_or_else(|| stall.explain(), StartFirstConflict::label);
    let finding = Finding::warning(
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
    .remedy(Remedy::Rollback, "undo the update");
    Some(finding)
}

/// How many grace periods a new task may wait with an error before its update counts as stuck.
const BLOCKED_GRACE_PERIODS: u32 = 2;

/// Reports an update whose new tasks are waiting with a persistent error, such as a failed pull
/// that Docker 29 keeps retrying. The old tasks keep running but cannot be replaced if
/// they are lost.
fn blocked_by_error(s: &ServiceContext<'_>) -> Option<Finding> {
    let update = s.service.update.as_ref().filter(|update| update.is_running())?;
    let waiting = s.waiting.iter().copied();
    let blocked: Vec<&Task> = waiting
        .filter(|t| t.spec.template == s.service.template && t.created >= update.started)
        .filter(|t| !t.err.is_empty() && s.has_persistent_error(t))
        .collect();
    let since = blocked.first()?.created;
    if !s.cx.has_elapsed(since, s.cx.thresholds.grace * BLOCKED_GRACE_PERIODS) {
        return None;
    }

    let finding =
        Finding::warning(predicate(format!("{}: update stuck", s.format_counts())), since)
            .explanation("The new tasks can't start.")
            .tasks(s.cx, blocked)
            .remedy(Remedy::Rollback, "undo the update");
    Some(finding)
}

/// The number of failed new tasks from which an update that ignores failures is reported.
const MIN_IGNORED_FAILURES: usize = 2;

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
    if s.stable.iter().any(|t| t.spec.template == s.service.template) {
        return None;
    }

    let failures = s.history.failures.iter().copied();
    let failed: Vec<&Task> = failures
        .filter(|t| t.spec.template == s.service.template && t.since >= update.started)
        .collect();
    if failed.len() < MIN_IGNORED_FAILURES {
        return None;
    }
    if is_complete && !failed_during_update(s, update, &failed) {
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
