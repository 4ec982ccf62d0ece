//! Rules for updates and rollbacks, based on a service's `UpdateStatus`.

use std::{collections::HashMap, time::Duration};

use crate::{
    cluster::{
        FailureAction, NoRoom, Place, Task, TaskId, TaskState, Timestamp, UpdateState,
        UpdateStatus, stalled,
    },
    text::{count, span},
    triage::{Remedy, ServiceContext, Severity, context::LATELY, rule::Found},
};

/// How long an automatic rollback is reported as a warning before it becomes advice.
const UNDONE: Duration = Duration::from_secs(24 * 3_600);

/// How long after a pause a newly started task is still expected to fail like the earlier ones.
const SETTLES: Duration = Duration::from_secs(120);

fn status<'s>(s: &ServiceContext<'s>, state: &UpdateState) -> Option<&'s UpdateStatus> {
    s.service.update.as_ref().filter(|u| u.state == *state)
}

/// Returns when the update stopped. A pause has no timestamp of its own, but it is the last write
/// to the service (observed on Docker 26.1).
fn ended(s: &ServiceContext<'_>, u: &UpdateStatus) -> Option<Timestamp> {
    let is_paused = matches!(u.state, UpdateState::Paused | UpdateState::RollbackPaused);
    let paused = s.service.updated.filter(|at| is_paused && Some(*at) > u.started);
    u.completed.or(paused).or_else(|| broke(s, u))
}

/// Returns when the update's first task failed, or the closest known time.
fn broke(s: &ServiceContext<'_>, u: &UpdateStatus) -> Option<Timestamp> {
    let failed = failed(s, u);
    // Services are fetched before their tasks, so the failed task may not be known yet.
    if failed.is_empty() && s.cx.recent(u.started, LATELY) {
        return None;
    }
    let first = failed.last().filter(|_| !s.history_is_full());
    first.map_or(u.started, |t| t.since)
}

/// Returns the update's failed tasks, newest first.
fn failed<'s>(s: &ServiceContext<'s>, u: &UpdateStatus) -> Vec<&'s Task> {
    let is_over = u.state == UpdateState::RollbackCompleted;
    let is_of_it = |t: &&Task| if is_over { s.is_of_undone(u, t) } else { t.since >= u.started };
    s.failures.iter().copied().filter(is_of_it).collect()
}

/// Returns the update's tasks that completed successfully, if nothing else stopped the update.
///
/// The engine treats any exit during the monitor period as a failure, even for one-shot or periodic
/// services (observed on Docker 20.10 and 28.5).
fn done<'s>(
    s: &ServiceContext<'s>,
    u: &UpdateStatus,
    is_of_it: impl Fn(&Task) -> bool,
) -> Vec<&'s Task> {
    let made = s.tasks.iter().copied().filter(|t| t.created >= u.started && is_of_it(t));
    let mut tasks: Vec<&Task> = made.collect();
    let is_done = |t: &Task| t.state == TaskState::Complete && !t.ended_though_it_serves();
    let well = match named(&tasks, u) {
        Some(task) => is_done(task),
        // The task was pruned, or the status message does not name one.
        None => !tasks.iter().any(|t| t.state.is_failure()),
    };
    tasks.retain(|t| well && is_done(t));
    tasks
}

/// Returns the task named in the status message `… due to failure or early termination of task X`.
fn named<'s>(tasks: &[&'s Task], u: &UpdateStatus) -> Option<&'s Task> {
    let id = TaskId::from(u.message.split("of task ").nth(1)?.trim());
    tasks.iter().copied().find(|t| t.id == id)
}

/// Returns the task that paused the update, if it was stopped deliberately, for example by a drain.
fn stopped<'s>(s: &ServiceContext<'s>, u: &UpdateStatus) -> Option<&'s Task> {
    let was_stopped =
        |t: &&Task| t.state == TaskState::Shutdown || t.was_called_off() || t.is_stopping();
    named(&s.tasks, u).filter(was_stopped)
}

/// Returns true if the final state of the task that stopped the update has not been fetched yet.
/// Services are fetched before their tasks, and only the task shows whether it really failed.
fn is_unread(s: &ServiceContext<'_>, u: &UpdateStatus) -> bool {
    let stopped = u.completed.or(s.service.updated);
    let is_unread = match named(&s.tasks, u) {
        Some(task) => task.is_wanted() && !task.state.is_terminal(),
        None if u.is_rollback() && s.failures.iter().any(|t| s.is_of_undone(u, t)) => false,
        None => s.cx.store.tasks_heard(&s.service.id).is_some_and(|heard| Some(heard) < stopped),
    };
    is_unread && s.cx.recent(stopped, s.cx.thresholds.grace)
}

/// Counts the slots that a paused update did not reach. Returns `None` unless the pause was caused
/// by tasks that completed successfully.
fn not_reached(s: &ServiceContext<'_>, u: &UpdateStatus) -> Option<usize> {
    let is_new = |t: &Task| s.cx.store.is_up_to_date(t, s.service);
    if done(s, u, is_new).is_empty() {
        return None;
    }
    let mut newest: HashMap<Place<'_>, &Task> = HashMap::new();
    for task in s.tasks.iter().copied().filter(|t| t.desired != TaskState::Remove) {
        let at = newest.entry(task.place()).or_insert(task);
        *at = if task.created > at.created { task } else { at };
    }
    Some(newest.values().filter(|t| !is_new(t)).count())
}

const ANY_END: &str =
    "The engine treats any task exit during the update's monitor period as a failure, even exit 0.";

/// Reports an update that is paused only because its tasks completed successfully.
pub fn paused_when_done(s: &ServiceContext<'_>) -> Option<Found> {
    let u = status(s, &UpdateState::Paused)
        .or_else(|| status(s, &UpdateState::RollbackPaused))
        .filter(|u| not_reached(s, u) == Some(0))?;
    Some(
        Found::advice(format!("{}: Docker shows the update as {}, but all tasks completed", s.service.name, u.state))
        .why(format!("{ANY_END} No action is needed."))
            .remedy(
                Remedy::Update,
                "set the failure action to continue so such updates complete (Ctrl-e: UpdateConfig.FailureAction)",
            ),
    )
}

/// Reports `update paused due to failure or early termination of task X`. This can be critical,
/// because the service runs a mix of old and new tasks until someone intervenes.
pub fn paused(s: &ServiceContext<'_>) -> Option<Found> {
    let u = status(s, &UpdateState::Paused).filter(|u| !is_unread(s, u))?;
    match not_reached(s, u) {
        Some(0) => return None,
        Some(left) => return Some(half_done(s, u, left)),
        None => {}
    }
    let message = format!("{} {}: update paused", s.service.name, s.figures());
    if let Some(task) = stopped(s, u) {
        return Some(stopped_half_way(s, u, (message, task), "resume the update"));
    }
    // Users are unaffected while all replicas are running, but a task that just started may fail
    // too.
    let is_fresh = |t: &&Task| {
        t.spec.template == s.service.template
            && !s.cx.lasts(s.cx.runs_since(t), s.cx.thresholds.grace)
    };
    let may_fail = s.running.iter().any(is_fresh) && s.cx.recent(ended(s, u), SETTLES);
    let is_worse = s.is_short() || s.is_unsteady() || may_fail;
    let severity = if is_worse { Severity::Critical } else { Severity::Warning };
    Some(
        Found::new(severity, message, ended(s, u))
            .why("Tasks with the new spec failed, and the failure action is pause.")
            .fact(ended(s, u), &*u.message)
            .tasks(s.cx, failed(s, u))
            .remedy(Remedy::Rollback, "undo the update")
            .remedy(Remedy::Logs, "read the failed task's output")
            .remedy(Remedy::Update, "or fix the image or spec"),
    )
}

const STOPPED: &str = "A new task was stopped during the update's monitor period, for example by a node drain. \
    The engine treats this as a failure.";

/// Builds the warning for an update or rollback that paused because a task was stopped.
fn stopped_half_way(
    s: &ServiceContext<'_>,
    u: &UpdateStatus,
    (message, task): (String, &Task),
    go_on: &str,
) -> Found {
    let since = if task.state.is_terminal() { task.since } else { task.updated };
    Found::warning(message, since)
        .why(STOPPED)
        .fact(since, &*u.message)
        .tasks(s.cx, [task])
        .remedy(Remedy::Force, go_on)
}

/// Builds the warning for an update that paused on a completed task before reaching every slot.
fn half_done(s: &ServiceContext<'_>, u: &UpdateStatus, left: usize) -> Found {
    let has = if left == 1 { "has" } else { "have" };
    Found::warning(
        format!(
            "{} {}: update paused, {left} of {} {has} not run the new spec",
            s.service.name,
            s.figures(),
            s.missing.desired
        ),
        ended(s, u),
    )
    .why(format!("{ANY_END} The failure action is pause."))
    .fact(ended(s, u), &*u.message)
    .remedy(
        Remedy::Update,
        "set the failure action to continue to resume the update (Ctrl-e: UpdateConfig.FailureAction)",
    )
}

/// Reports `rollback_paused`, which is critical because the previous spec is failing too.
pub fn rollback_paused(s: &ServiceContext<'_>) -> Option<Found> {
    let is_told = |u: &&UpdateStatus| !is_unread(s, u) && not_reached(s, u) != Some(0);
    let u = status(s, &UpdateState::RollbackPaused).filter(is_told)?;
    let message = format!("{} {}: rollback paused", s.service.name, s.figures());
    if let Some(task) = stopped(s, u) {
        return Some(stopped_half_way(s, u, (message, task), "resume the rollback"));
    }
    Some(
        Found::critical(message, ended(s, u))
            .why("The previous spec is failing too. If it used to work, one of its dependencies may have changed.")
            .fact(ended(s, u), &*u.message)
            .tasks(s.cx, failed(s, u))
            .remedy(Remedy::Logs, "read the failed task's output")
            .remedy(Remedy::Force, "retry once the cause is fixed")
            .remedy(Remedy::Update, "or fix the image or spec"),
    )
}

/// Reports an automatic rollback. The service is running, but not the intended version.
///
/// While a rollback is in progress, its message shows whether it is automatic or manual. Both end
/// with `rollback completed`, but only a manual rollback keeps a `PreviousSpec` (swarmkit
/// `orchestrator/update`, `manager/controlapi/service.go`).
pub fn rolled_back(s: &ServiceContext<'_>) -> Option<Found> {
    let u = s.service.update.as_ref()?;
    let says_so = u.message.contains("due to failure");
    let is_told = match u.state {
        UpdateState::RollbackStarted => says_so,
        UpdateState::RollbackCompleted => says_so || s.service.previous.is_none(),
        _ => false,
    };
    if !is_told || is_unread(s, u) {
        return None;
    }
    let done = done(s, u, |t| t.spec.template != s.service.template);
    let how = match (done.is_empty(), u.state == UpdateState::RollbackStarted) {
        (true, true) => "update failed, rolling back",
        (true, false) => "update rolled back",
        (false, true) => "rolling back although its tasks exited with code 0",
        (false, false) => "update rolled back although its tasks exited with code 0",
    };
    // Omit the counts if replicas are missing for a reason unrelated to the rollback.
    let figures = if s.is_past_undoing { String::new() } else { format!(" {}", s.figures()) };
    let message = format!("{}{figures}: {how}", s.service.name);
    // Date the problem from the first failure, not from the end of the rollback.
    let began = if failed(s, u).is_empty() { ended(s, u) } else { broke(s, u) };
    let mut found = Found::warning(message, began);
    found.is_over = s.is_past_undoing;
    if u.completed.is_some() && !s.cx.recent(u.completed, UNDONE) {
        found.severity = Severity::Advice;
    }
    if !done.is_empty() {
        let why = format!(
            "{ANY_END} The failure action is rollback, so the previous spec was restored and runs again."
        );
        return Some(found.why(why).fact(ended(s, u), &*u.message).tasks(s.cx, done).remedy(
            Remedy::Update,
            "reapply the new spec with the failure action set to continue (Ctrl-e: UpdateConfig.FailureAction)",
        ));
    }
    let why = match stopped(s, u) {
        Some(_) => format!("{STOPPED} The failure action is rollback."),
        None => "Tasks with the new spec failed, and the failure action is rollback.".into(),
    };
    Some(
        found
            .why(why)
            .fact(ended(s, u), &*u.message)
            .tasks(s.cx, failed(s, u))
            .remedy(Remedy::Logs, "read the failed task's output")
            .remedy(Remedy::Update, "try again with another image or spec"),
    )
}

/// Estimates how long an update should take. Each batch needs the update delay, the monitor period,
/// and some time to stop and start its tasks.
fn expected(s: &ServiceContext<'_>) -> Duration {
    let c = &s.service.update_config;
    let tasks = s.missing.desired.max(1);
    let at_once = if c.parallelism == 0 { tasks } else { c.parallelism };
    let batches = u32::try_from(tasks.div_ceil(at_once)).unwrap_or(u32::MAX);
    (c.delay + c.monitor + Duration::from_secs(30)).saturating_mul(batches)
}

/// Reports an update that has taken more than twice as long as its settings suggest.
pub fn slow(s: &ServiceContext<'_>) -> Option<Found> {
    let u = s.service.update.as_ref().filter(|u| u.is_running())?;
    let limit = (expected(s) * 2).max(s.cx.thresholds.update_slow);
    let started = u.started?;
    s.cx.lasts(started, limit).then(|| {
        let new = s.running.iter().filter(|t| s.cx.store.is_up_to_date(t, s.service)).count();
        Found::warning(
            format!(
                "{} {}: {} for {}, {} updated so far",
                s.service.name,
                s.figures(),
                u.state,
                span(started.age(s.cx.now)),
                count(new, "task", "tasks"),
            ),
            started,
        )
        .why(format!("Based on its settings, the update should take about {}.", span(expected(s))))
        .tasks(s.cx, s.waiting.iter().copied())
        .remedy(Remedy::Tasks, "see which task the update is waiting for")
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Reports a start-first update whose new task cannot be scheduled while the old one is running.
/// The service stays up, but the update will never finish.
pub fn stuck(s: &ServiceContext<'_>) -> Option<Found> {
    let Some(stall) = stalled(s.service, s.cx.store) else { return held_up(s) };
    let brief = stall.why.map_or_else(|| stall.words(), NoRoom::brief);
    s.cx.lasts(stall.began(), s.cx.thresholds.grace).then(|| {
        Found::warning(
            format!("{} {}: update stuck: {}", s.service.name, s.figures(), stall.words()),
            stall.began(),
        )
        .brief(format!(" {}: update stuck: {brief}", s.figures()))
        .why("The update order is start-first, so the old task is not stopped until the new one is running.")
        .tasks(s.cx, [stall.task])
        .remedy(
            Remedy::Update,
            "switch to stop-first to unblock the update (Ctrl-e: UpdateConfig.Order)",
        )
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Reports an update whose new tasks are waiting with a persistent error, such as a failed pull
/// that Docker 29 keeps retrying. The old tasks keep running but cannot be replaced if they are
/// lost.
fn held_up(s: &ServiceContext<'_>) -> Option<Found> {
    let u = s.service.update.as_ref().filter(|u| u.is_running())?;
    let is_new = |t: &&&Task| t.spec.template == s.service.template && t.created >= u.started;
    let held: Vec<&Task> = s
        .waiting
        .iter()
        .filter(is_new)
        .filter(|t| !t.err.is_empty() && s.stays_so(t))
        .copied()
        .collect();
    let since = held.first()?.created;
    s.cx.lasts(since, s.cx.thresholds.grace * 2).then(|| {
        Found::warning(format!("{} {}: update stuck", s.service.name, s.figures()), since)
            .why("The new tasks can't start.")
            .tasks(s.cx, held)
            .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Reports an update with failure action `continue` whose new tasks all fail. This is critical,
/// because it replaces every healthy task and then reports success.
pub fn endless(s: &ServiceContext<'_>) -> Option<Found> {
    let u = s.service.update.as_ref()?;
    let is_over = u.state == UpdateState::Completed;
    let goes_on = s.service.update_config.on_failure == FailureAction::Continue
        && (is_over || u.is_running());
    if !goes_on || !(s.is_short() || s.is_unsteady()) {
        return None;
    }
    let of_now = |t: &&&Task| t.spec.template == s.service.template;
    let stay = s.steady.iter().filter(of_now).count();
    let failed: Vec<&Task> =
        s.failures.iter().filter(of_now).filter(|t| t.since >= u.started).copied().collect();
    if stay > 0 || failed.len() < 2 || (is_over && !failed_at_once(s, u, &failed)) {
        return None;
    }
    let (how, why) = if is_over {
        ("completed, but all new tasks are failing", "replaced every task with a failing one")
    } else {
        (
            "is continuing, but all new tasks are failing",
            "will replace every task with a failing one",
        )
    };
    Some(
        Found::critical(format!("{} {}: update {how}", s.service.name, s.figures()), u.started)
            .why(format!("The failure action is continue, so the engine {why}."))
            .tasks(s.cx, failed)
            .remedy(Remedy::Rollback, "undo the update")
            .remedy(Remedy::Logs, "read the failed task's output"),
    )
}

/// Returns true if the retained tasks started failing before or soon after the update completed.
fn failed_at_once(s: &ServiceContext<'_>, u: &UpdateStatus, failed: &[&Task]) -> bool {
    failed.last().is_some_and(|first| first.since <= u.completed)
        || (s.history_is_full() && s.cx.recent(u.completed, LATELY))
}
