//! Finds the change that preceded a problem. It may be a change to the object itself, to a node
//! that evicted its tasks, or to a service that it may depend on.

use std::{sync::Arc, time::Duration};

use super::{Before, Began, Family, Problem, Remedy, Severity, context::nanos, rule};
use crate::cluster::{
    Disruption, DisruptionKind, Meaning, Mode, PastChange, Service, ServiceId, Store, Subject,
    Task, Timestamp, UpdateStatus, older_than_previous, unmet,
};

const MINUTE: i64 = 60 * 1_000_000_000;
/// The maximum time between a change and a problem that it may have caused.
const BEFORE: i64 = 30 * MINUTE;
/// Like [`BEFORE`], but for a change to a node or to another service.
const SOON: i64 = 3 * MINUTE;
/// The maximum time between a skep action and the resulting change.
const TOGETHER: i64 = 15 * 1_000_000_000;
/// The tolerance for comparing timestamps from different clocks.
const CLOCKS: i64 = 5 * 1_000_000_000;
/// A problem younger than this may be a single failure followed by the wait for a new task.
const ONCE: i64 = 10 * 1_000_000_000;

/// A task must run at least this long to count as having been healthy.
const WELL: Duration = Duration::from_secs(30);

/// Causes that may originate in another service, because the process starts and then fails.
const NEEDS_OTHERS: [&str; 4] = ["exit-code", "exit-zero", "unhealthy", "stuck-starting"];

/// Returns true if `change` happened after the problem started, allowing for clock skew.
pub(super) fn is_after(change: Timestamp, since: Began) -> bool {
    since.at_latest().is_some_and(|since| change > since.shifted(CLOCKS))
}

/// Returns true if `change` happened at most `within` nanoseconds before the problem started.
fn is_near(change: Timestamp, since: Began, within: i64) -> bool {
    let exactly = since.exactly();
    !is_after(change, since) && exactly.is_none_or(|since| change.until(since) <= within)
}

/// Returns true if the engine rolled `change` back before the problem started. In that case the
/// failing spec predates the change.
fn was_undone(store: &Store, service: &ServiceId, change: Timestamp, since: Began) -> bool {
    let service = store.service(service).filter(|service| service.was_undone());
    service.and_then(|service| service.update.as_ref()).is_some_and(|update| {
        let is_of_it = update.started.is_some_and(|from| change >= from.shifted(-TOGETHER));
        let ended = update.completed.filter(|end| is_of_it && change <= *end);
        ended.is_some_and(|end| since.at_latest() > Some(end))
    })
}

/// Describes an automatically rolled-back update from its tasks, since its spec is not retained.
fn undone(store: &Store, service: &Service, started: Timestamp) -> String {
    let of_it = |t: &&Task| t.created >= Some(started) && t.spec.template != service.template;
    let task = store.tasks_of(&service.id).filter(of_it).max_by_key(|t| t.created);
    task.map_or(String::new(), |task| match (service.image_tag(), task.image_tag()) {
        (before, after) if before != after => format!("image {before} → {after}"),
        (image, _) => format!("spec changed, same image {image}"),
    })
}

/// Returns the node changes that evicted tasks of `service`: a drain, a role change, or a change to
/// a label that its constraints use. Tasks that failed on their own are ignored.
fn evictions(store: &Store, service: &ServiceId) -> Vec<(Timestamp, Subject, Arc<str>)> {
    let mut found = Vec::new();
    for task in store.tasks_of(service).filter(|task| !task.is_wanted() && !task.failed()) {
        let end = if task.state.is_terminal() { task.since } else { task.updated };
        let Some((node, end)) = task.node.as_ref().zip(end) else { continue };
        let about = Subject::Node(node.clone());
        let grace = nanos(task.spec.stop_grace).saturating_add(TOGETHER);
        let is_unfit = || {
            let node = store.node(node);
            node.is_some_and(|node| unmet(&task.spec.constraints, node).is_some())
        };
        let took = |change: &&PastChange| {
            let made_leave = match change.meaning {
                Meaning::Change => true,
                Meaning::Labels => task.was_evicted() || is_unfit(),
                _ => false,
            };
            made_leave
                && (-TOGETHER..=grace).contains(&change.at.until(end))
                && task.created < Some(change.at)
        };
        let changes = store.memory().changes(&about).filter(took);
        found.extend(changes.map(|change| {
            let text = format!("{} {}", store.hostname(node), change.text);
            (change.at, about.clone(), text.into())
        }));
    }
    found
}

/// Returns the last change to the problem's subject shortly before `since`. For a service, this
/// considers its recorded changes, its last update, and node changes that evicted its tasks. For a
/// node, label changes are ignored.
fn own(store: &Store, problem: &Problem, since: Began) -> Option<(Timestamp, Subject, Arc<str>)> {
    if ["disk-full", "node-down", "node-disconnected"].contains(&problem.rule) {
        return None;
    }
    let own = store.memory().changes(&problem.subject).filter(|c| c.meaning == Meaning::Change);
    let mut changes: Vec<(Timestamp, Subject, Arc<str>)> =
        own.map(|c| (c.at, problem.subject.clone(), Arc::clone(&c.text))).collect();
    if let Subject::Service(id) = &problem.subject
        && let Some(service) = store.service(id)
        && let Some(update) = &service.update
        && let Some(started) = update.started
        && !changes.iter().any(|(at, ..)| *at >= started.shifted(-TOGETHER))
    {
        let said = if service.was_undone() {
            undone(store, service, started)
        } else if update.is_rollback() {
            String::new()
        } else {
            service.last_changes().join(", ")
        };
        if !said.is_empty() {
            changes.push((started, problem.subject.clone(), said.into()));
        }
    }
    changes.retain(|(at, ..)| is_near(*at, since, BEFORE));
    if let Subject::Service(id) = &problem.subject {
        changes.retain(|(at, ..)| !was_undone(store, id, *at, since));
        let evictions = evictions(store, id).into_iter();
        changes.extend(evictions.filter(|(at, ..)| is_near(*at, since, SOON)));
    }
    changes.into_iter().max_by_key(|(at, ..)| *at)
}

/// Returns true if the problem may be caused by another service.
pub(super) fn needs_others(problem: &Problem) -> bool {
    problem.cause.is_some_and(|cause| NEEDS_OTHERS.contains(&cause))
}

/// Returns true if `service` was still failing well after the stopped service was scaled back up,
/// which points to a different cause.
fn is_past(store: &Store, one: &Disruption, service: &ServiceId) -> bool {
    let failed = store.tasks_of(service).filter(|task| task.failed());
    let newest = failed.filter_map(|task| task.since).max();
    one.until.zip(newest).is_some_and(|(until, newest)| newest > until.shifted(MINUTE))
}

/// Returns the disruption of another service that preceded the failures. A stop or removal is
/// preferred over an update, because it is the more likely cause.
fn disruption<'s>(store: &'s Store, problem: &Problem, since: Began) -> Option<&'s Disruption> {
    let Subject::Service(id) = &problem.subject else { return None };
    let service = store.service(id)?;
    if !needs_others(problem) {
        return None;
    }
    let is_gone = |one: &Disruption| one.kind != DisruptionKind::Updated;
    // The service may have failed earlier, recovered, and then run until the disruption.
    let until_then = |one: &Disruption| {
        let ended = |task: &Task| task.since.is_some_and(|end| is_near(one.at, end.into(), SOON));
        let ran = |task: &Task| task.created.is_some_and(|from| from.age(one.at) >= WELL);
        store.tasks_of(id).any(|task| task.failed() && ran(task) && ended(task))
    };
    let may_be_why = |one: &&Disruption| {
        let is_near = match since {
            Began::At(_) => is_near(one.at, since, SOON),
            // The exact start time was lost when the manager pruned old tasks.
            Began::By(by) => is_gone(one) && !is_after(one.at, since) && one.at.until(by) <= BEFORE,
            Began::Unknown => false,
        };
        one.may_reach(service)
            && !is_past(store, one, id)
            && (is_gone(one) || !was_undone(store, &one.service, one.at, since))
            && (is_near || is_gone(one) && until_then(one))
    };
    let found = store.memory().disruptions().filter(may_be_why);
    found.max_by_key(|one| (is_gone(one), one.at))
}

/// Returns the last change before a problem that started at `since`, along with the disruption if
/// the change was to another service.
///
/// `known` is the disruption found by the previous evaluation. Changes up to `over`, when the
/// previous occurrence was resolved, are ignored because the service was healthy after them.
pub(super) fn before(
    store: &Store,
    problem: &Problem,
    (since, over): (Began, Option<Timestamp>),
    known: Option<&Disruption>,
) -> Option<(Before, Option<Disruption>)> {
    let is_new = |at: Timestamp| Some(at) > over;
    let own = own(store, problem, since).filter(|(at, ..)| is_new(*at));
    // A deploy changes many services at once, so prefer the service's own change.
    let is_later =
        |one: &&Disruption| own.as_ref().is_none_or(|(at, ..)| one.at > at.shifted(TOGETHER));
    let other = known.or_else(|| disruption(store, problem, since).filter(is_later));
    let other = other.filter(|one| is_new(one.at));
    let (at, about, text) = match other {
        Some(one) => {
            let text = format!("{} {}", one.name, one.text);
            (one.at, Subject::Service(one.service.clone()), text.into())
        }
        None => own?,
    };
    let text = format!("{text}{}", by_whom(store, &about, at));
    Some((Before { at, text }, other.cloned()))
}

/// Returns a suffix such as ` (by ann, through skep)` if skep made the change at time `at`.
pub(super) fn by_whom(store: &Store, about: &Subject, at: Timestamp) -> String {
    let actions = store.memory().changes(about).rev().filter(|c| c.meaning == Meaning::Action);
    let mut near = actions.filter(|c| c.at.until(at).abs() <= TOGETHER);
    let who = near.next().and_then(|c| c.who.as_ref());
    who.map_or(String::new(), |who| format!(" (by {who}, through skep)"))
}

/// Returns true if the current spec ran for minutes before failing, so a rollback is unlikely to
/// help. OOM kills are an exception, because a memory leak takes time to show.
fn ran_well(store: &Store, problem: &Problem, since: Began) -> bool {
    let Subject::Service(id) = &problem.subject else { return false };
    let Some(service) = store.service(id) else { return false };
    let is_half_way = service.update.as_ref().is_some_and(UpdateStatus::is_half_way);
    matches!(problem.family(), Some(Family::Shortage | Family::Exit))
        && !is_half_way
        && problem.cause != Some("oom-killed")
        && store
            .changed(service)
            .zip(since.exactly())
            .is_some_and(|(changed, since)| changed.until(since) >= SOON)
}

/// Suggests a rollback if image or placement errors started right after a spec change.
fn offer_rollback(store: &Store, problem: &mut Problem, since: Began) {
    let Some(service) = problem.subject.service().and_then(|id| store.service(id)) else { return };
    let cause = problem.cause.and_then(rule).map(|cause| cause.family);
    let both = store.changed(service).zip(since.exactly());
    if matches!(cause, Some(Family::Image | Family::Placement))
        && both.is_some_and(|(changed, since)| changed.until(since).abs() <= TOGETHER)
        && service.can_roll_back()
        && !service.was_rolled_back()
        && !keeps_tasks(service)
        && problem.remedies.iter().all(|(remedy, _)| *remedy != Remedy::Rollback)
    {
        problem.remedies.push((Remedy::Rollback, "or restore the previous spec".into()));
    }
}

/// Mentions the last change made after the problem started, which may explain why it persists.
fn note_later_change(store: &Store, problem: &mut Problem, since: Began) {
    if problem.cause.is_none() || problem.rule == "update-rolled-back" {
        return;
    }
    let last = store.memory().changes(&problem.subject).rfind(|c| c.meaning == Meaning::Change);
    if let Some(change) = last.filter(|change| is_after(change.at, since)) {
        add_why(problem, &format!("Changed after the problem started: {}.", change.text));
    }
}

fn add_why(problem: &mut Problem, more: &str) {
    problem.why = [&*problem.why, more].join(" ").trim_start().to_owned();
}

/// Rewords the rollback suggestion if going back one version, as `docker service rollback` does,
/// would not help.
fn doubt_rollback(store: &Store, problem: &mut Problem, since: Began) {
    let offer = problem.remedies.iter_mut().find(|(remedy, _)| *remedy == Remedy::Rollback);
    let service = problem.subject.service().and_then(|id| store.service(id));
    let Some(((_, said), service)) = offer.zip(service) else { return };
    let cause = problem.cause.and_then(rule).map(|cause| cause.family);
    if matches!(cause, Some(Family::Exit | Family::Image)) && keeps_tasks(service) {
        *said = "pick an older spec; the last change did not affect the containers".into();
    } else if store.changed(service).is_some_and(|at| is_after(at.shifted(-ONCE), since)) {
        *said = "pick an older spec that worked; the failures predate the last change".into();
    }
}

/// Mentions an earlier update that also did not finish. The problem may date from that update, and
/// the tasks that are still running show which image worked.
fn note_earlier_update(store: &Store, problem: &mut Problem, since: Began) {
    let offer = problem.remedies.iter_mut().find(|(remedy, _)| *remedy == Remedy::Rollback);
    let service = problem.subject.service().and_then(|id| store.service(id));
    let Some(((_, said), service)) = offer.zip(service) else { return };
    let Some(task) = older_than_previous(service, store) else { return };
    *said = "pick an older spec if skep has one; the previous spec may fail too".into();
    if store.changed(service).is_some_and(|at| !is_after(at, since)) {
        problem.since = Began::by(problem.since.at_latest());
    }
    add_why(problem, "An earlier update also did not finish.");
    if task.image_tag() != service.image_tag() {
        problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Update);
        let back = format!("go back to {}, which is still running", task.image_tag());
        problem.remedies.insert(0, (Remedy::Update, back));
    }
}

/// Returns true if the last change affected neither the tasks nor their placement. Placement is
/// compared separately because the template fingerprint excludes it.
fn keeps_tasks(service: &Service) -> bool {
    let placement = |spec: &str| {
        let spec: serde_json::Value = serde_json::from_str(spec).unwrap_or_default();
        spec["TaskTemplate"]["Placement"].clone()
    };
    service.previous_template == Some(service.template)
        && service
            .previous
            .as_ref()
            .is_some_and(|before| placement(before) == placement(&service.spec))
}

/// Adds the preceding change to `problem` and adjusts its remedies to match. Returns the stop or
/// removal of another service if that was the change. See [`before`] for the parameters.
pub(super) fn note_before(
    store: &Store,
    problem: &mut Problem,
    (since, over): (Began, Option<Timestamp>),
    known: Option<&Disruption>,
) -> Option<Disruption> {
    if problem.severity == Severity::Advice {
        return None;
    }
    // Look the disruption up again, because the service may have been scaled back up.
    let known = known.filter(|_| needs_others(problem)).and_then(|one| {
        let is_it = |now: &&Disruption| now.service == one.service && now.at == one.at;
        store.memory().disruptions().find(is_it).or(Some(one))
    });
    let known = known.filter(|one| match &problem.subject {
        Subject::Service(id) => !is_past(store, one, id),
        _ => true,
    });
    let (before, other) = before(store, problem, (since, over), known).unzip();
    problem.before = before;
    let other = other.flatten();
    if other.is_some() || ran_well(store, problem, since) {
        problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Rollback);
    }
    offer_rollback(store, problem, since);
    doubt_rollback(store, problem, since);
    note_earlier_update(store, problem, since);
    note_later_change(store, problem, since);
    let after = other.filter(|one| one.kind != DisruptionKind::Updated);
    if let Some(after) = &after {
        let said = format!(", after {} was {}", after.name, ended(after));
        problem.message += &said;
        if !problem.brief.is_empty() {
            problem.brief += &said;
        }
        let is_at_0 = |service: &Service| service.mode == Mode::Replicated(0);
        match after.kind {
            DisruptionKind::Stopped(from) if store.service(&after.service).is_some_and(is_at_0) => {
                let back = (Remedy::Scale, format!("{} back to {from}", after.name));
                problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Scale);
                problem.remedies.insert(0, back);
                problem.to_scale = Some(after.service.clone());
            }
            DisruptionKind::Removed if store.service_named(&after.name).is_none() => {
                add_why(
                    problem,
                    &format!(
                        "The service may depend on {}. Try redeploying that service.",
                        after.name
                    ),
                );
            }
            _ => {}
        }
    }
    after
}

/// Describes a disruption, such as `scaled 1 → 0` or `removed`.
pub(super) fn ended(one: &Disruption) -> String {
    match one.kind {
        DisruptionKind::Stopped(from) => format!("scaled {from} → 0"),
        DisruptionKind::Removed => "removed".to_owned(),
        DisruptionKind::Updated => "updated".to_owned(),
    }
}
