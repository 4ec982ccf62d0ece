//! Predicts whether replacement tasks will work. A replacement always uses the service's current
//! spec, regardless of the spec of the task that it replaces.

use std::time::Duration;

use crate::cluster::{Service, Store, Task, Timestamp};

/// The minimum uptime for a running task to show that its spec works. The task must also have run
/// twice as long as the most recent failed task.
const MIN_STABLE_UPTIME: Duration = Duration::from_secs(30);
/// A task that ran this long before it failed also shows that its spec works.
const MIN_UPTIME_BEFORE_FAILURE: Duration = Duration::from_secs(60);
/// The number of failures that indicates a pattern when a single failure could be a one-off.
const MIN_REPEATED_FAILURES: usize = 3;
/// A program that daemonizes exits within this time. Longer runs may be intentional periodic work.
pub const EARLY_EXIT_THRESHOLD: Duration = Duration::from_secs(5);

/// Returns the latest failed task of the current spec if no task of that spec stays running. In
/// that case, new tasks are likely to fail too.
pub fn current_spec_failure<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    latest_exit_if_unstable(service, store, |task| task.state.is_failure())
}

/// Like [`current_spec_failure`], but also counts tasks that exited with code 0 when they should have kept
/// running.
pub fn current_spec_exit<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let has_ended = |t: &Task| t.state.is_failure() || exited_prematurely(t, service);
    latest_exit_if_unstable(service, store, has_ended)
}

/// Returns a running task whose spec is older than the previous spec, if the current update is
/// failing and no task runs the previous spec.
///
/// This means that the update to the previous spec never finished either. The manager may already
/// have pruned the tasks that would explain why.
pub fn task_predating_previous_spec<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let previous = service.previous_template?;
    service.update.as_ref().filter(|update| update.is_unfinished())?;
    let desired = || store.tasks_of(&service.id).filter(|t| t.is_wanted());
    let (current, older): (Vec<&Task>, Vec<&Task>) = desired()
        .filter(|t| store.is_running(t))
        .partition(|t| t.spec.template == service.template);
    // Docker Engine 29 does not mark a task as failed when its image can't be pulled.
    let is_blocked = |t: &Task| t.spec.template == service.template && !t.err.is_empty();
    let is_failing = current_spec_failure(service, store).is_some()
        || current.is_empty() && desired().any(is_blocked);
    let is_previous_up = older.iter().any(|t| t.spec.template == previous);
    older.into_iter().max_by_key(|t| t.created).filter(|_| is_failing && !is_previous_up)
}

/// Returns true if `task` exited with code 0 when it should have kept running. This applies to an
/// exit soon after startup, or to any exit if the service has ports or a health check.
pub fn exited_prematurely(task: &Task, service: &Service) -> bool {
    let lifetime = task.created.zip(task.since).map(|(created, end)| created.age(end));
    // The lifetime may include the restart delay.
    let is_short_lived =
        lifetime.is_some_and(|lifetime| lifetime < EARLY_EXIT_THRESHOLD + task.spec.restart.delay);
    task.completed_unexpectedly()
        && !service.mode.is_job()
        && (service.is_server() || is_short_lived)
}

/// Returns the latest task of the current spec that matches `has_ended`, unless there is evidence
/// that the spec works.
fn latest_exit_if_unstable<'s>(
    service: &Service,
    store: &'s Store,
    has_ended: impl Fn(&Task) -> bool,
) -> Option<&'s Task> {
    let has_current_spec =
        |t: &&Task| t.spec.template == service.template && service.is_current_iteration(t);
    let tasks = || store.tasks_of(&service.id).filter(has_current_spec);
    let failed = || tasks().filter(|t| has_ended(t) && !stopped_externally(t));
    let newest = failed().max_by_key(|t| (t.since, &t.id))?;
    let lifetime =
        newest.created.zip(newest.since).map_or(MIN_STABLE_UPTIME, |(at, end)| at.age(end));
    let has_running_task = tasks().any(|t| store.is_running(t) && t.is_wanted());
    // Exit code 137 only shows that the container was killed, which can have any cause.
    let may_be_one_off = has_running_task || newest.exit_code == Some(137);
    if lifetime >= MIN_UPTIME_BEFORE_FAILURE
        || (may_be_one_off && failed().count() < MIN_REPEATED_FAILURES)
    {
        return None;
    }
    let listed_at = store.tasks_listed_at(&service.id);
    let required_uptime = MIN_STABLE_UPTIME.max(lifetime.saturating_mul(2));
    let has_required_uptime = |since: Timestamp| {
        listed_at.is_some_and(|listed_at| since.age(listed_at) >= required_uptime)
    };
    let is_stable = |t: &Task| store.is_running(t) && t.since.is_none_or(has_required_uptime);
    (!tasks().any(is_stable)).then_some(newest)
}

/// Returns true if the task may have stopped through no fault of its own, because it was canceled
/// or because its node or engine went away.
fn stopped_externally(task: &Task) -> bool {
    task.was_orphaned_by_node_removal() || task.looks_like_engine_restart() || task.was_canceled()
}
