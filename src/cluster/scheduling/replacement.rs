//! Replacement of tasks: the new one is made of the spec in force, whatever the old one was made of.

use std::time::Duration;

use crate::cluster::{Service, Store, Task, Timestamp};

/// A task that has run for so long, and for twice as long as the one that failed last, shows that its spec works.
const LASTS: Duration = Duration::from_secs(30);
/// One that ran for so long before it failed shows it as well.
const RAN: Duration = Duration::from_secs(60);
/// Failures that are a rule, where one alone may be an accident.
const AGAIN: usize = 3;
/// A program that went to the background ends within this. Work that takes longer may be repeated on purpose.
pub const BRIEF: Duration = Duration::from_secs(5);

/// The newest failure of the spec in force, if nothing made of it keeps running: what starts now will fail as well.
pub fn spec_fails<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    nothing_lasts(service, store, |task| task.state.is_failure())
}

/// The same, where an end with exit 0 counts as well if the task should have gone on.
pub fn spec_ends<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let has_ended = |t: &Task| t.state.is_failure() || ended_too_soon(t, service);
    nothing_lasts(service, store, has_ended)
}

/// A running task of an older spec than the previous one, where the spec in force fails half way through its update and no
/// task shows that the previous one runs: the update to that never finished either. The manager may have forgotten why.
pub fn older_than_previous<'s>(service: &Service, store: &'s Store) -> Option<&'s Task> {
    let previous = service.previous_template?;
    service.update.as_ref().filter(|update| update.is_half_way())?;
    let wanted = || store.tasks_of(&service.id).filter(|t| t.is_wanted());
    let (of_now, older): (Vec<&Task>, Vec<&Task>) =
        wanted().filter(|t| store.is_running(t)).partition(|t| t.spec.template == service.template);
    // Engine 29 does not fail a task whose image can't be pulled.
    let is_held_up = |t: &Task| t.spec.template == service.template && !t.err.is_empty();
    let fails =
        spec_fails(service, store).is_some() || of_now.is_empty() && wanted().any(is_held_up);
    let is_previous_up = older.iter().any(|t| t.spec.template == previous);
    older.into_iter().max_by_key(|t| t.created).filter(|_| fails && !is_previous_up)
}

/// Whether a task ended with exit 0 that should have gone on: soon after its start, or at any time if others reach it
/// by a port or its health is checked.
pub fn ended_too_soon(task: &Task, service: &Service) -> bool {
    let lived = task.created.zip(task.since).map(|(created, end)| created.age(end));
    // It may have waited for the restart delay first.
    let is_brief = lived.is_some_and(|lived| lived < BRIEF + task.spec.restart.delay);
    task.ended_though_it_serves() && !service.mode.is_job() && (service.is_server() || is_brief)
}

/// The newest end of a task of the spec in force, if nothing made of it keeps running.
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
    // Whatever kills a container leaves the same trace.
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

/// Whether it may have ended for no fault of its own: its start was called off, or its node or engine stopped.
fn ended_with_its_engine(task: &Task) -> bool {
    task.went_with_its_node() || task.ended_like_its_engine() || task.was_called_off()
}
