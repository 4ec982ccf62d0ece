//! Predicts whether replacement tasks will work. A replacement always uses the service's current
//! spec, regardless of the spec of the task that it replaces.

use std::time::Duration;

use crate::cluster::{Service, Store, Task, Timestamp};

/// The minimum uptime for a running task to show that its spec works. The task must also have run
/// twice as long as the most recent failed task.
const LASTS: Duration = Duration::from_secs(30);
/// A task that ran this long before it failed also shows that its spec works.
const RAN: Duration = Duration::from_secs(60);
/// The number of failures that indicates a pattern when a single failure could be a one-off.
const AGAIN: usize = 3;
/// A program that daemonizes exits within this time. Longer runs may be intentional periodic work.
pub const BRIEF: Duration = Duration::from_secs(5);

/// Returns the latest failed task of the current spec if no task of that spec stays running. In
/// that case, new tasks are likely to fail too.
pub fn spec_fails<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    nothing_lasts(service, store, |task| task.state.is_failure())
}

/// Like [`spec_fails`], but also counts tasks that exited with code 0 when they should have kept
/// running.
pub fn spec_ends<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let has_ended = |t: &Task| t.state.is_failure() || ended_too_soon(t, service);
    nothing_lasts(service, store, has_ended)
}

/// Returns a running task whose spec is older than the previous spec, if the current update is
/// failing and no task runs the previous spec.
///
/// This means that the update to the previous spec never finished either. The manager may already
/// have pruned the tasks that would explain why.
pub fn older_than_previous<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let previous = service.previous_template?;
    service.update.as_ref().filter(|update| update.is_half_way())?;
    let wanted = || store.tasks_of(&service.id).filter(|t| t.is_wanted());
    let (of_now, older): (Vec<&Task>, Vec<&Task>) =
        wanted().filter(|t| store.is_running(t)).partition(|t| t.spec.template == service.template);
    // Docker Engine 29 does not mark a task as failed when its image can't be pulled.
    let is_held_up = |t: &Task| t.spec.template == service.template && !t.err.is_empty();
    let fails =
        spec_fails(service, store).is_some() || of_now.is_empty() && wanted().any(is_held_up);
    let is_previous_up = older.iter().any(|t| t.spec.template == previous);
    older.into_iter().max_by_key(|t| t.created).filter(|_| fails && !is_previous_up)
}

/// Returns true if `task` exited with code 0 when it should have kept running. This applies to an
/// exit soon after startup, or to any exit if the service has ports or a health check.
pub fn ended_too_soon(task: &Task, service: &Service) -> bool {
    let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
    // The lifetime may include the restart delay.
    let is_brief = lived.is_some_and(|lived| lived < BRIEF + task.spec.restart.delay);
    task.ended_though_it_serves() && !service.mode.is_job() && (service.is_server() || is_brief)
}

/// Returns the latest task of the current spec that matches `has_ended`, unless there is evidence
/// that the spec works.
fn nothing_lasts<'s>(
    service: &Service,
    store: &'s Store,
    has_ended: impl Fn(&Task) -> bool,
) -> Option<&'s Task> {
    let is_of_it = |t: &&Task| t.spec.template == service.template && service.is_of_this_run(t);
    let tasks = || store.tasks_of(&service.id).filter(is_of_it);
    let failed = || tasks().filter(|t| has_ended(t) && !ended_with_its_engine(t));
    let newest = failed().max_by_key(|t| (t.since, &t.id))?;
    let lived = newest.created.zip(newest.since).map_or(LASTS, |(at, end)| at.age(end));
    let runs = tasks().any(|t| store.is_running(t) && t.is_wanted());
    // Exit code 137 only shows that the container was killed, which can have any cause.
    let may_be_accident = runs || newest.exit_code == Some(137);
    if lived >= RAN || (may_be_accident && failed().count() < AGAIN) {
        return None;
    }
    let heard = store.tasks_heard(&service.id);
    let proof = LASTS.max(lived.saturating_mul(2));
    let lasts = |since: Timestamp| heard.is_some_and(|heard| since.age(heard) >= proof);
    let works = |t: &Task| store.is_running(t) && t.since.is_none_or(lasts);
    (!tasks().any(works)).then_some(newest)
}

/// Returns true if the task may have stopped through no fault of its own, because it was canceled
/// or because its node or engine went away.
fn ended_with_its_engine(task: &Task) -> bool {
    task.went_with_its_node() || task.ended_like_its_engine() || task.was_called_off()
}
