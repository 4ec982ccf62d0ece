//! Updates and rollbacks (`UpdateStatus`).

use std::{collections::HashMap, time::Duration};

use crate::{
    cluster::{
        FailureAction, NoRoom, Place, Task, TaskId, TaskState, Timestamp, UpdateState,
        UpdateStatus, stalled,
    },
    text::{count, span},
    triage::{Remedy, ServiceContext, Severity, context::LATELY, rule::Found},
};

/// An undone update asks for a human for so long; then it is history.
const UNDONE: Duration = Duration::from_secs(24 * 3_600);

/// Time after a pause within which a task that has just started may fail as those before it did.
const SETTLES: Duration = Duration::from_secs(120);

fn status<'s>(s: &ServiceContext<'s>, state: &UpdateState) -> Option<&'s UpdateStatus> {
    s.service.update.as_ref().filter(|u| u.state == *state)
}

/// When it stopped. A pause has no time of its own, but is the last that was written to the service (measured, 26.1).
fn ended(s: &ServiceContext<'_>, u: &UpdateStatus) -> Option<Timestamp> {
    let is_paused = matches!(u.state, UpdateState::Paused | UpdateState::RollbackPaused);
    let paused = s.service.updated.filter(|at| is_paused && Some(*at) > u.started);
    u.completed.or(paused).or_else(|| broke(s, u))
}

/// When its first task failed, or as near as is known.
fn broke(s: &ServiceContext<'_>, u: &UpdateStatus) -> Option<Timestamp> {
    let failed = failed(s, u);
    // Services are read before their tasks: which one failed is told in a moment.
    if failed.is_empty() && s.cx.recent(u.started, LATELY) {
        return None;
    }
    let first = failed.last().filter(|_| !s.history_is_full());
    first.map_or(u.started, |t| t.since)
}

/// Failed tasks of the update, the newest first.
fn failed<'s>(s: &ServiceContext<'s>, u: &UpdateStatus) -> Vec<&'s Task> {
    let is_over = u.state == UpdateState::RollbackCompleted;
    let is_of_it = |t: &&Task| if is_over { s.is_of_undone(u, t) } else { t.since >= u.started };
    s.failures.iter().copied().filter(is_of_it).collect()
}

/// Tasks of the update's spec that did their work and ended with exit 0, if it stopped for nothing else:
/// the engine takes any end of a task that it still watches for a failure (measured, 20.10 and 28.5), also
/// that of a one-shot or of a service that repeats its work after a delay.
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
        // The manager has forgotten it, or the message names none.
        None => !tasks.iter().any(|t| t.state.is_failure()),
    };
    tasks.retain(|t| well && is_done(t));
    tasks
}

/// The task that its message names: `… due to failure or early termination of task X`.
fn named<'s>(tasks: &[&'s Task], u: &UpdateStatus) -> Option<&'s Task> {
    let id = TaskId::from(u.message.split("of task ").nth(1)?.trim());
    tasks.iter().copied().find(|t| t.id == id)
}

/// The task for which an update was paused, if it was stopped on purpose while the engine watched it, as by a drain.
fn stopped<'s>(s: &ServiceContext<'s>, u: &UpdateStatus) -> Option<&'s Task> {
    let was_stopped =
        |t: &&Task| t.state == TaskState::Shutdown || t.was_called_off() || t.is_stopping();
    named(&s.tasks, u).filter(was_stopped)
}

/// Whether the end of the task for which it stopped is yet to be read: a service is read before its tasks, and only that
/// tells whether something failed or the work is done.
fn is_unread(s: &ServiceContext<'_>, u: &UpdateStatus) -> bool {
    let stopped = u.completed.or(s.service.updated);
    let is_unread = match named(&s.tasks, u) {
        Some(task) => task.is_wanted() && !task.state.is_terminal(),
        None if u.is_rollback() && s.failures.iter().any(|t| s.is_of_undone(u, t)) => false,
        None => s.cx.store.tasks_heard(&s.service.id).is_some_and(|heard| Some(heard) < stopped),
    };
    is_unread && s.cx.recent(stopped, s.cx.thresholds.grace)
}

/// Number of places that a paused update whose tasks only did their work never came to. Nothing if
/// something failed.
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
    "the engine takes any end of a task that it watches after an update for a failure, also exit 0";

/// Paused by tasks that did their work and ended with exit 0: nothing is left to do. Advice.
pub fn paused_when_done(s: &ServiceContext<'_>) -> Option<Found> {
    let u = status(s, &UpdateState::Paused)
        .or_else(|| status(s, &UpdateState::RollbackPaused))
        .filter(|u| not_reached(s, u) == Some(0))?;
    Some(
        Found::advice(format!("{}: docker shows its update as {}, but its work is done", s.service.name, u.state))
            .why(format!("{ANY_END}: nothing is left to do"))
            .remedy(
                Remedy::Update,
                "failure action continue: such updates then end as completed (Ctrl-e: UpdateConfig.FailureAction)",
            ),
    )
}

/// `paused`: `update paused due to failure or early termination of task X`. Critical: half of the
/// service may be new and half old, and it stays so until someone acts.
pub fn paused(s: &ServiceContext<'_>) -> Option<Found> {
    let u = status(s, &UpdateState::Paused).filter(|u| !is_unread(s, u))?;
    match not_reached(s, u) {
        Some(0) => return None,
        Some(left) => return Some(half_done(s, u, left)),
        None => {}
    }
    let message = format!("{} {}: update paused", s.service.name, s.figures());
    if let Some(task) = stopped(s, u) {
        return Some(stopped_half_way(s, u, (message, task), "go on with the update"));
    }
    // While all replicas run, users miss nothing. A new one that has just started may still fail as those before it.
    let is_fresh = |t: &&Task| {
        t.spec.template == s.service.template
            && !s.cx.lasts(s.cx.runs_since(t), s.cx.thresholds.grace)
    };
    let may_fail = s.running.iter().any(is_fresh) && s.cx.recent(ended(s, u), SETTLES);
    let is_worse = s.is_short() || s.is_unsteady() || may_fail;
    let severity = if is_worse { Severity::Critical } else { Severity::Warning };
    Some(
        Found::new(severity, message, ended(s, u))
            .why("tasks of the new spec failed, and the service's failure action is pause")
            .fact(ended(s, u), &*u.message)
            .tasks(s.cx, failed(s, u))
            .remedy(Remedy::Rollback, "undo the update")
            .remedy(Remedy::Logs, "what the failed task wrote")
            .remedy(Remedy::Update, "or mend it: another image or spec"),
    )
}

const STOPPED: &str = "a new task was stopped while the engine watched it, as by a drain of its node: for the engine that \
                       is a failure";

/// Paused although nothing failed. A warning.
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

/// Paused because a task did its work, before others were given the new spec. A warning.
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
    .why(format!("{ANY_END}, and the service's failure action is pause"))
    .fact(ended(s, u), &*u.message)
    .remedy(
        Remedy::Update,
        "failure action continue, which goes on (Ctrl-e: UpdateConfig.FailureAction)",
    )
}

/// `rollback_paused`: the old spec does not come up any more either. Critical.
pub fn rollback_paused(s: &ServiceContext<'_>) -> Option<Found> {
    let is_told = |u: &&UpdateStatus| !is_unread(s, u) && not_reached(s, u) != Some(0);
    let u = status(s, &UpdateState::RollbackPaused).filter(is_told)?;
    let message = format!("{} {}: rollback paused", s.service.name, s.figures());
    if let Some(task) = stopped(s, u) {
        return Some(stopped_half_way(s, u, (message, task), "go on with the rollback"));
    }
    Some(
        Found::critical(message, ended(s, u))
            .why("the spec before fails as well: if it once ran well, what it depends on may have changed")
            .fact(ended(s, u), &*u.message)
            .tasks(s.cx, failed(s, u))
            .remedy(Remedy::Logs, "what the failed task wrote")
            .remedy(Remedy::Force, "try again once the reason is gone")
            .remedy(Remedy::Update, "or mend it: another image or spec"),
    )
}

/// `rollback_started` and `rollback_completed` of a failed update: the engine undoes it. A warning: it
/// runs, but not what someone meant to run. While it goes on the message tells it from one that was asked
/// for. That ends with the same words (`rollback completed`), but keeps the spec it came from as
/// `PreviousSpec`; the engine's own keeps none (swarmkit `orchestrator/update`,
/// `manager/controlapi/service.go`).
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
        (false, true) => "rolling back its update, though its work ended with exit 0",
        (false, false) => "update rolled back, though its work ended with exit 0",
    };
    // Replicas that are missing long after the rollback are missing for another reason.
    let figures = if s.is_past_undoing { String::new() } else { format!(" {}", s.figures()) };
    let message = format!("{}{figures}: {how}", s.service.name);
    // Going back is no part of it.
    let began = if failed(s, u).is_empty() { ended(s, u) } else { broke(s, u) };
    let mut found = Found::warning(message, began);
    found.is_over = s.is_past_undoing;
    if u.completed.is_some() && !s.cx.recent(u.completed, UNDONE) {
        found.severity = Severity::Advice;
    }
    if !done.is_empty() {
        let why = format!(
            "{ANY_END}; the failure action is rollback: the spec before is back, and its work runs again"
        );
        return Some(found.why(why).fact(ended(s, u), &*u.message).tasks(s.cx, done).remedy(
            Remedy::Update,
            "the new spec again, with failure action continue (Ctrl-e: UpdateConfig.FailureAction)",
        ));
    }
    let why = match stopped(s, u) {
        Some(_) => format!("{STOPPED}, and the service's failure action is rollback"),
        None => "tasks of the new spec failed, and the service's failure action is rollback".into(),
    };
    Some(
        found
            .why(why)
            .fact(ended(s, u), &*u.message)
            .tasks(s.cx, failed(s, u))
            .remedy(Remedy::Logs, "what the failed task wrote")
            .remedy(Remedy::Update, "try again with another image or spec"),
    )
}

/// Time that an update should take by its own settings: batches, each with the delay and the time its
/// tasks are watched, and some to stop and start them.
fn expected(s: &ServiceContext<'_>) -> Duration {
    let c = &s.service.update_config;
    let tasks = s.missing.desired.max(1);
    let at_once = if c.parallelism == 0 { tasks } else { c.parallelism };
    let batches = u32::try_from(tasks.div_ceil(at_once)).unwrap_or(u32::MAX);
    (c.delay + c.monitor + Duration::from_secs(30)).saturating_mul(batches)
}

/// `updating` for more than twice as long as its settings explain. A warning.
pub fn slow(s: &ServiceContext<'_>) -> Option<Found> {
    let u = s.service.update.as_ref().filter(|u| u.is_running())?;
    let limit = (expected(s) * 2).max(s.cx.thresholds.update_slow);
    let started = u.started?;
    s.cx.lasts(started, limit).then(|| {
        let new = s.running.iter().filter(|t| s.cx.store.is_up_to_date(t, s.service)).count();
        Found::warning(
            format!(
                "{} {}: {} for {}, {} new so far",
                s.service.name,
                s.figures(),
                u.state,
                span(started.age(s.cx.now)),
                count(new, "task is", "tasks are"),
            ),
            started,
        )
        .why(format!("by its own settings it should take about {}", span(expected(s))))
        .tasks(s.cx, s.waiting.iter().copied())
        .remedy(Remedy::Tasks, "which task it waits for")
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// `updating`, and it can't get on: it starts the new task first, for which there is no place as long as
/// the old one runs. A warning: what runs goes on, but no update ever ends this way.
pub fn stuck(s: &ServiceContext<'_>) -> Option<Found> {
    let Some(stall) = stalled(s.service, s.cx.store) else { return held_up(s) };
    let brief = stall.why.map_or_else(|| stall.words(), NoRoom::brief);
    s.cx.lasts(stall.began(), s.cx.thresholds.grace).then(|| {
        Found::warning(
            format!("{} {}: the update is stuck: {}", s.service.name, s.figures(), stall.words()),
            stall.began(),
        )
        .brief(format!(" {}: update stuck: {brief}", s.figures()))
        .why("its order is start-first: the old task is stopped only once the new one runs")
        .tasks(s.cx, [stall.task])
        .remedy(
            Remedy::Update,
            "order stop-first (Ctrl-e: UpdateConfig.Order), which goes on at once",
        )
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// `updating`, and its new tasks wait with an error that does not pass, as for an image that can't be pulled (engine 29
/// goes on trying). A warning: those before them run, and can't be replaced if they are lost.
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
        Found::warning(
            format!("{} {}: the update does not get on", s.service.name, s.figures()),
            since,
        )
        .why("its new tasks can't start")
        .tasks(s.cx, held)
        .remedy(Remedy::Rollback, "undo the update")
    })
}

/// Failure action `continue` and every new task fails: the update goes on until nothing is left that
/// runs, and then ends as completed. Critical.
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
        ("ended, and all its new tasks fail", "has replaced every task by one that fails")
    } else {
        ("goes on although all its new tasks fail", "will replace every task by one that fails")
    };
    Some(
        Found::critical(format!("{} {}: the update {how}", s.service.name, s.figures()), u.started)
            .why(format!("its failure action is continue: the engine {why}"))
            .tasks(s.cx, failed)
            .remedy(Remedy::Rollback, "undo the update")
            .remedy(Remedy::Logs, "what the failed task wrote"),
    )
}

/// Whether its tasks failed before it ended, or soon after, as far as the kept ones tell.
fn failed_at_once(s: &ServiceContext<'_>, u: &UpdateStatus, failed: &[&Task]) -> bool {
    failed.last().is_some_and(|first| first.since <= u.completed)
        || (s.history_is_full() && s.cx.recent(u.completed, LATELY))
}
