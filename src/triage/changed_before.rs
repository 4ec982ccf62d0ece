//! The change before a problem: of the object itself, of a node that its tasks had to leave, or of another service
//! that it may use.

use std::{sync::Arc, time::Duration};

use super::{Before, Began, Family, Problem, Remedy, Severity, context::nanos, rule};
use crate::cluster::{
    Disruption, DisruptionKind, Meaning, Mode, PastChange, Service, ServiceId, Store, Subject,
    Task, Timestamp, UpdateStatus, older_than_previous, unmet,
};

const MINUTE: i64 = 60 * 1_000_000_000;
/// Longest time between a change and a problem that it may have caused.
const BEFORE: i64 = 30 * MINUTE;
/// Longest time between a change of a node or of another service, and a problem that it may have caused.
const SOON: i64 = 3 * MINUTE;
/// Longest time between an action of skep and the change that it made.
const TOGETHER: i64 = 15 * 1_000_000_000;
/// Two clocks may tell one instant so far apart.
const CLOCKS: i64 = 5 * 1_000_000_000;
/// A problem that is younger may be one failure and the wait for the next task.
const ONCE: i64 = 10 * 1_000_000_000;

/// A task that ran for less has not been seen to run well.
const WELL: Duration = Duration::from_secs(30);

/// Causes that may lie in another service: the program runs and does not find what it needs.
const NEEDS_OTHERS: [&str; 4] = ["exit-code", "exit-zero", "unhealthy", "stuck-starting"];

/// Whether a change came only after a problem had begun. That may be told by another clock: a moment after still counts
/// as before.
pub(super) fn is_after(change: Timestamp, since: Began) -> bool {
    since.at_latest().is_some_and(|since| change > since.shifted(CLOCKS))
}

/// Whether a problem that began `since` can have come of a change, at most `within` before it.
fn is_near(change: Timestamp, since: Began, within: i64) -> bool {
    let exactly = since.exactly();
    !is_after(change, since) && exactly.is_none_or(|since| change.until(since) <= within)
}

/// Whether the engine had undone a change of a service before a problem began: what fails then ran before it, too.
fn was_undone(store: &Store, service: &ServiceId, change: Timestamp, since: Began) -> bool {
    let service = store.service(service).filter(|service| service.was_undone());
    service.and_then(|service| service.update.as_ref()).is_some_and(|update| {
        let is_of_it = update.started.is_some_and(|from| change >= from.shifted(-TOGETHER));
        let ended = update.completed.filter(|end| is_of_it && change <= *end);
        ended.is_some_and(|end| since.at_latest() > Some(end))
    })
}

/// Changes of an update that the engine undid, as far as its tasks tell: no spec of it is kept.
fn undone(store: &Store, service: &Service, started: Timestamp) -> String {
    let of_it = |t: &&Task| t.created >= Some(started) && t.spec.template != service.template;
    let task = store.tasks_of(&service.id).filter(of_it).max_by_key(|t| t.created);
    task.map_or(String::new(), |task| match (service.image_tag(), task.image_tag()) {
        (before, after) if before != after => format!("image {before} → {after}"),
        (image, _) => format!("another spec of the same image {image}"),
    })
}

/// Changes of nodes that took tasks of a service with them: a drain, another role, or a label that its constraints
/// ask for. What failed by itself did not have to leave.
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

/// Last change shortly before: of the service itself, by its own journal or the spec before the last update, or of a
/// node that its tasks had to leave; of a node likewise, but for its labels.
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

/// Whether the cause of a problem may lie in another service.
pub(super) fn needs_others(problem: &Problem) -> bool {
    problem.cause.is_some_and(|cause| NEEDS_OTHERS.contains(&cause))
}

/// Whether a service failed again well after the one that was stopped had been scaled up: that has another reason.
fn is_past(store: &Store, one: &Disruption, service: &ServiceId) -> bool {
    let failed = store.tasks_of(service).filter(|task| task.failed());
    let newest = failed.filter_map(|task| task.since).max();
    one.until.zip(newest).is_some_and(|(until, newest)| newest > until.shifted(MINUTE))
}

/// The disruption of another service after which a service began to fail. One that was stopped or removed explains more
/// than one that was updated.
fn disruption<'s>(store: &'s Store, problem: &Problem, since: Began) -> Option<&'s Disruption> {
    let Subject::Service(id) = &problem.subject else { return None };
    let service = store.service(id)?;
    if !needs_others(problem) {
        return None;
    }
    let is_gone = |one: &Disruption| one.kind != DisruptionKind::Updated;
    // It may have failed before and run well since.
    let until_then = |one: &Disruption| {
        let ended = |task: &Task| task.since.is_some_and(|end| is_near(one.at, end.into(), SOON));
        let ran = |task: &Task| task.created.is_some_and(|from| from.age(one.at) >= WELL);
        store.tasks_of(id).any(|task| task.failed() && ran(task) && ended(task))
    };
    let may_be_why = |one: &&Disruption| {
        let is_near = match since {
            Began::At(_) => is_near(one.at, since, SOON),
            // The manager has forgotten when it began.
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

/// Last change shortly before a problem that began `since`, and the disruption of another service, if it is that. `known`
/// is the one that it was when the problem was looked at before. What was changed until the problem before this one was
/// `over` is no reason: the service ran well with it.
pub(super) fn before(
    store: &Store,
    problem: &Problem,
    (since, over): (Began, Option<Timestamp>),
    known: Option<&Disruption>,
) -> Option<(Before, Option<Disruption>)> {
    let is_new = |at: Timestamp| Some(at) > over;
    let own = own(store, problem, since).filter(|(at, ..)| is_new(*at));
    // A deploy changes many services at once: its own change is the nearer one.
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

/// ` (by ann, through skep)`, if a change was made so.
pub(super) fn by_whom(store: &Store, about: &Subject, at: Timestamp) -> String {
    let actions = store.memory().changes(about).rev().filter(|c| c.meaning == Meaning::Action);
    let mut near = actions.filter(|c| c.at.until(at).abs() <= TOGETHER);
    let who = near.next().and_then(|c| c.who.as_ref());
    who.map_or(String::new(), |who| format!(" (by {who}, through skep)"))
}

/// Whether the spec in force had run for minutes when its service began to fail: the one before it is no remedy. Only a
/// leak of memory takes its time.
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

/// Offers a rollback where the tasks of a spec found no image or no node as soon as it came.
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
        problem.remedies.push((Remedy::Rollback, "or go back to the spec before".into()));
    }
}

/// Names the last change of a service that came after its problem began: it may be why that goes on.
fn note_later_change(store: &Store, problem: &mut Problem, since: Began) {
    if problem.cause.is_none() || problem.rule == "update-rolled-back" {
        return;
    }
    let last = store.memory().changes(&problem.subject).rfind(|c| c.meaning == Meaning::Change);
    if let Some(change) = last.filter(|change| is_after(change.at, since)) {
        add_why(problem, &format!("changed after it began: {}", change.text));
    }
}

fn add_why(problem: &mut Problem, more: &str) {
    problem.why = [&*problem.why, more].join("; ").trim_start_matches("; ").to_owned();
}

/// Words the offer of a rollback anew where one step back, as `docker service rollback` goes, is no cure.
fn doubt_rollback(store: &Store, problem: &mut Problem, since: Began) {
    let offer = problem.remedies.iter_mut().find(|(remedy, _)| *remedy == Remedy::Rollback);
    let service = problem.subject.service().and_then(|id| store.service(id));
    let Some(((_, said), service)) = offer.zip(service) else { return };
    let cause = problem.cause.and_then(rule).map(|cause| cause.family);
    if matches!(cause, Some(Family::Exit | Family::Image)) && keeps_tasks(service) {
        *said = "to an older spec: the last change left its containers as they were".into();
    } else if store.changed(service).is_some_and(|at| is_after(at.shifted(-ONCE), since)) {
        *said = "to an older spec, if one ran well: it failed before the last change, too".into();
    }
}

/// Tells of an update before the last one that did not finish either: the problem may be as old as that, and the tasks
/// that still run show what worked.
fn note_earlier_update(store: &Store, problem: &mut Problem, since: Began) {
    let offer = problem.remedies.iter_mut().find(|(remedy, _)| *remedy == Remedy::Rollback);
    let service = problem.subject.service().and_then(|id| store.service(id));
    let Some(((_, said), service)) = offer.zip(service) else { return };
    let Some(task) = older_than_previous(service, store) else { return };
    *said = "to an older spec, if skep has kept it: one step back may be no cure".into();
    if store.changed(service).is_some_and(|at| !is_after(at, since)) {
        problem.since = Began::by(problem.since.at_latest());
    }
    add_why(problem, "an earlier update did not finish either");
    if task.image_tag() != service.image_tag() {
        problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Update);
        let back = format!("back to {}, which still runs", task.image_tag());
        problem.remedies.insert(0, (Remedy::Update, back));
    }
}

/// Whether its last change left its tasks as and where they were. The template's fingerprint lacks the placement.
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

/// Adds to a problem that began `since` what was changed before it, and after the one before it was over. Returns the other
/// service whose end that was; `known` is the one that it was when the problem was looked at before.
pub(super) fn note_before(
    store: &Store,
    problem: &mut Problem,
    (since, over): (Began, Option<Timestamp>),
    known: Option<&Disruption>,
) -> Option<Disruption> {
    if problem.severity == Severity::Advice {
        return None;
    }
    // It may have been scaled up since.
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
                add_why(problem, &format!("it may need {}: deploy that again", after.name));
            }
            _ => {}
        }
    }
    after
}

/// `scaled 1 → 0`, `removed`
pub(super) fn ended(one: &Disruption) -> String {
    match one.kind {
        DisruptionKind::Stopped(from) => format!("scaled {from} → 0"),
        DisruptionKind::Removed => "removed".to_owned(),
        DisruptionKind::Updated => "updated".to_owned(),
    }
}
