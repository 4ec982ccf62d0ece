//! Finds the change that preceded a problem. It may be a change to the object itself, to a node
//! that evicted its tasks, or to a service that it may depend on.

use std::{sync::Arc, time::Duration};

use skep_cluster::{
    Disruption, DisruptionKind, EntryCategory, Mode, PastChange, Service, ServiceId, Store,
    Subject, Task, Timestamp, scheduling::unmet_constraint, wiring::ListenFault,
};

use super::{
    context::nanos,
    onset_window::{ChangeKind, SpecChange},
    rollback::offer_rollback,
};
use crate::problem::{
    CauseEdge, Family, Fix, GRACE, Lead, Onset, PrecedingChange, Problem, Remedy, RuleId,
    ServerFault, Severity, urgency::may_be_caused_by_dependency,
};

const MINUTE: i64 = 60 * 1_000_000_000;
/// The maximum time between a change and a problem that it may have caused.
const CHANGE_WINDOW: i64 = 30 * MINUTE;
/// Like [`CHANGE_WINDOW`], but for a change to a node or to another service.
const INDIRECT_CHANGE_WINDOW: i64 = 3 * MINUTE;
/// The maximum time between a skep action and the resulting change.
const ACTION_WINDOW: i64 = 15 * 1_000_000_000;
/// The tolerance for comparing timestamps from different clocks.
const CLOCK_TOLERANCE: i64 = 5 * 1_000_000_000;

/// A task must run at least this long to count as having been healthy.
const MIN_HEALTHY_TIME: Duration = Duration::from_secs(30);

/// Returns true if `change` happened after the problem started, allowing for clock skew.
pub(crate) fn is_after(change: Timestamp, since: Onset) -> bool {
    since.at_latest().is_some_and(|since| change > since.add_nanos(CLOCK_TOLERANCE))
}

/// Returns true if `change` happened at most `within` nanoseconds before the problem started.
fn is_shortly_before(change: Timestamp, since: Onset, within: i64) -> bool {
    let exactly = since.exact();
    !is_after(change, since) && exactly.is_none_or(|since| change.nanos_until(since) <= within)
}

/// Returns true if the engine rolled `change` back before the problem started. In that case the
/// failing spec predates the change.
fn was_rolled_back_before(
    store: &Store,
    service: &ServiceId,
    change: Timestamp,
    since: Onset,
) -> bool {
    let service = store.service(service).filter(|service| service.was_auto_rolled_back());
    service.and_then(|service| service.update.as_ref()).is_some_and(|update| {
        let is_from_update =
            update.started.is_some_and(|from| change >= from.add_nanos(-ACTION_WINDOW));
        let rolled_back_at = update.completed.filter(|end| is_from_update && change <= *end);
        rolled_back_at.is_some_and(|end| since.at_latest() > Some(end))
    })
}

/// Describes an automatically rolled-back update from its tasks, since its spec is not retained.
fn describe_rolled_back_update(store: &Store, service: &Service, started: Timestamp) -> String {
    let is_from_update =
        |t: &&Task| t.created >= Some(started) && t.spec.template != service.template;
    let task = store.tasks_of(&service.id).filter(is_from_update).max_by_key(|t| t.created);
    task.map_or(String::new(), |task| match (service.image_tag(), task.image_tag()) {
        (old_image, new_image) if old_image != new_image => {
            format!("image {old_image} → {new_image}")
        }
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
        let subject = Subject::Node(node.clone());
        let grace = nanos(task.spec.stop_grace).saturating_add(ACTION_WINDOW);
        let is_unfit = || {
            let node = store.node(node);
            node.is_some_and(|node| unmet_constraint(&task.spec.constraints, node).is_some())
        };
        let caused_eviction = |change: &&PastChange| {
            let evicts = match change.category {
                EntryCategory::Change => true,
                EntryCategory::Labels => task.was_evicted() || is_unfit(),
                _ => false,
            };
            evicts
                && (-ACTION_WINDOW..=grace).contains(&change.at.nanos_until(end))
                && task.created < Some(change.at)
        };
        let changes = store.observations().changes(&subject).filter(caused_eviction);
        found.extend(changes.map(|change| {
            let text = format!("{} {}", store.hostname(node), change.text);
            (change.at, subject.clone(), text.into())
        }));
    }
    found
}

/// Returns the last change to the problem's subject shortly before `since`. For a service, this
/// considers its recorded changes, its last update, and node changes that evicted its tasks. For a
/// node, label changes are ignored.
fn own_change(
    store: &Store,
    problem: &Problem,
    since: Onset,
) -> Option<(Timestamp, Subject, Arc<str>)> {
    if [RuleId::DiskFull, RuleId::NodeDown, RuleId::NodeDisconnected].contains(&problem.rule) {
        return None;
    }
    let own = store
        .observations()
        .changes(&problem.subject)
        .filter(|c| c.category == EntryCategory::Change);
    let mut changes: Vec<(Timestamp, Subject, Arc<str>)> =
        own.map(|c| (c.at, problem.subject.clone(), Arc::clone(&c.text))).collect();
    if let Subject::Service(id) = &problem.subject
        && let Some(service) = store.service(id)
        && let Some(update) = &service.update
        && let Some(started) = update.started
        && !changes.iter().any(|(at, ..)| *at >= started.add_nanos(-ACTION_WINDOW))
    {
        let description = if service.was_auto_rolled_back() {
            describe_rolled_back_update(store, service, started)
        } else if update.is_rollback() {
            String::new()
        } else {
            store.last_changes(service).join(", ")
        };
        if !description.is_empty() {
            changes.push((started, problem.subject.clone(), description.into()));
        }
    }
    changes.retain(|(at, ..)| is_shortly_before(*at, since, CHANGE_WINDOW));
    if let Subject::Service(id) = &problem.subject {
        changes.retain(|(at, ..)| !was_rolled_back_before(store, id, *at, since));
        let evictions = evictions(store, id).into_iter();
        changes.extend(
            evictions.filter(|(at, ..)| is_shortly_before(*at, since, INDIRECT_CHANGE_WINDOW)),
        );
    }
    changes.into_iter().max_by_key(|(at, ..)| *at)
}

/// Returns true if `service` was still failing well after the stopped service was scaled back up,
/// which points to a different cause.
fn failed_after_recovery(store: &Store, event: &Disruption, service: &ServiceId) -> bool {
    let failed = store.tasks_of(service).filter(|task| task.failed());
    let newest = failed.filter_map(|task| task.since).max();
    let ready_at = running_again_at(store, &event.service).map(|at| at.saturating_add(GRACE));
    event.until.zip(newest).is_some_and(|(until, newest)| {
        newest > until.add_nanos(MINUTE) || ready_at.is_some_and(|at| newest > at)
    })
}

/// Returns when the first of the running tasks of `service` started.
pub(crate) fn running_again_at(store: &Store, service: &ServiceId) -> Option<Timestamp> {
    let running = store.tasks_of(service).filter(|task| task.is_wanted() && store.is_running(task));
    running.filter_map(|task| task.since).min()
}

/// Returns the disruption of another service that preceded the failures. A stop or removal is
/// preferred over an update, because it is the more likely cause.
fn disruption<'s>(store: &'s Store, problem: &Problem, since: Onset) -> Option<&'s Disruption> {
    let Subject::Service(id) = &problem.subject else { return None };
    let service = store.service(id)?;
    if !may_be_caused_by_dependency(problem) {
        return None;
    }

    let is_stop_or_removal = |event: &Disruption| event.kind != DisruptionKind::Updated;
    // The service may have failed earlier, recovered, and then run until the disruption.
    let was_healthy_until = |event: &Disruption| {
        let ended_soon_after = |task: &Task| {
            task.since
                .is_some_and(|end| is_shortly_before(event.at, end.into(), INDIRECT_CHANGE_WINDOW))
        };
        let ran =
            |task: &Task| task.created.is_some_and(|from| from.age(event.at) >= MIN_HEALTHY_TIME);
        store.tasks_of(id).any(|task| task.failed() && ran(task) && ended_soon_after(task))
    };
    let may_be_cause = |event: &&Disruption| {
        let is_near = match since {
            Onset::At(_) => is_shortly_before(event.at, since, INDIRECT_CHANGE_WINDOW),
            // The exact start time was lost when the manager pruned old tasks.
            Onset::By(by) => {
                is_stop_or_removal(event)
                    && !is_after(event.at, since)
                    && event.at.nanos_until(by) <= CHANGE_WINDOW
            }
            Onset::Unknown => false,
        };
        // A log that names one server clears the others.
        let is_named = problem
            .caused_by
            .as_ref()
            .and_then(CauseEdge::service)
            .is_none_or(|id| *id == event.service);
        is_named
            && event.may_affect(service)
            && !failed_after_recovery(store, event, id)
            && (is_stop_or_removal(event)
                || !was_rolled_back_before(store, &event.service, event.at, since))
            && (is_near || is_stop_or_removal(event) && was_healthy_until(event))
    };
    let found = store.observations().disruptions().filter(may_be_cause);
    found
        .max_by_key(|event| (is_stop_or_removal(event), is_linked(store, problem, event), event.at))
}

/// Returns the last change before a problem that started at `since`, along with the disruption if
/// the change was to another service.
///
/// `previous_disruption` is the disruption found by the previous evaluation. Changes up to
/// `previous_resolved_at`, when the previous occurrence was resolved, are ignored because the
/// service was healthy after them.
pub(crate) fn preceding_change(
    store: &Store,
    problem: &Problem,
    (since, previous_resolved_at): (Onset, Option<Timestamp>),
    previous_disruption: Option<&Disruption>,
) -> Option<(PrecedingChange, Option<Disruption>)> {
    let is_new = |at: Timestamp| Some(at) > previous_resolved_at;
    let own = own_change(store, problem, since).filter(|(at, ..)| is_new(*at));
    // A deploy changes many services at once, so prefer the service's own change.
    let is_later = |event: &&Disruption| {
        own.as_ref().is_none_or(|(at, ..)| event.at > at.add_nanos(ACTION_WINDOW))
    };
    let other = previous_disruption.or_else(|| disruption(store, problem, since).filter(is_later));
    let other = other.filter(|event| is_new(event.at));
    let (at, subject, text) = match other {
        Some(event) => {
            let text = format!("{} {}", event.name, event.text);
            (event.at, Subject::Service(event.service.clone()), text.into())
        }
        None => own?,
    };
    let text = format!("{text}{}", attribution(store, &subject, at));
    Some((PrecedingChange { at, text }, other.cloned()))
}

/// Returns a suffix such as ` (by ann, through skep)` if skep made the change at time `at`.
pub(crate) fn attribution(store: &Store, subject: &Subject, at: Timestamp) -> String {
    let actions =
        store.observations().changes(subject).rev().filter(|c| c.category == EntryCategory::Action);
    let mut near = actions.filter(|c| c.at.nanos_until(at).abs() <= ACTION_WINDOW);
    let user = near.next().and_then(|c| c.user.as_ref());
    user.map_or(String::new(), |user| format!(" (by {user}, through skep)"))
}

/// Returns true if the failing service is known to use the stopped one. The effects of a volume
/// transfer are always grouped, because they would otherwise each send an alert.
fn is_linked(store: &Store, problem: &Problem, event: &Disruption) -> bool {
    let Some(client) = problem.subject.service().and_then(|id| store.service(id)) else {
        return false;
    };
    let configs = client.configs.iter().filter_map(|config| store.config(config.id.as_str()));
    let references =
        client.wiring.references.iter().chain(configs.flat_map(|config| &config.references));
    let in_log = problem.logged_error.as_ref().and_then(|error| error.host.as_deref());
    let server = store.service(&event.service);
    let is_its_name = |host: &str| {
        server.map_or(*event.name == *host || event.name.ends_with(&format!("_{host}")), |server| {
            server.has_name(host)
        })
    };
    problem.is_caused_by(&Subject::Service(event.service.clone()))
        || server.is_some_and(|server| server.transfer().is_some())
        || in_log.map_or_else(
            || references.map(|reference| &*reference.host).any(is_its_name),
            is_its_name,
        )
}

/// Mentions the last change made after the problem started, which may explain why it persists.
fn note_later_change(store: &Store, problem: &mut Problem, since: Onset) {
    if problem.cause.is_none() || problem.rule == RuleId::UpdateRolledBack {
        return;
    }
    let last = store
        .observations()
        .changes(&problem.subject)
        .rfind(|c| c.category == EntryCategory::Change);
    if let Some(change) = last.filter(|change| is_after(change.at, since)) {
        append_explanation(
            problem,
            &format!("Changed after the problem started: {}.", change.text),
        );
    }
}

pub(crate) fn append_explanation(problem: &mut Problem, more: &str) {
    problem.explanation = [&*problem.explanation, more].join(" ").trim_start().to_owned();
}

/// Returns true if the last change affected neither the tasks nor their placement. Placement is
/// compared separately because the template fingerprint excludes it.
pub(crate) fn last_change_kept_tasks(service: &Service) -> bool {
    let placement = |spec: &str| {
        let spec: serde_json::Value = serde_json::from_str(spec).unwrap_or_default();
        spec["TaskTemplate"]["Placement"].clone()
    };
    service.previous_template == Some(service.template)
        && service
            .previous
            .as_ref()
            .is_some_and(|previous| placement(previous) == placement(&service.spec))
}

/// Adds the preceding change to `problem` and adjusts its remedies to match. Returns the stop or
/// removal of another service if that was the change. See [`preceding_change`] for the parameters.
pub(crate) fn annotate_with_changes(
    store: &Store,
    problem: &mut Problem,
    (since, previous_resolved_at): (Onset, Option<Timestamp>),
    previous_disruption: Option<&Disruption>,
) -> Option<Disruption> {
    // No change in the Swarm explains what was done to a container on its node. Failing requests
    // can have their cause in any service behind them, so the last change of this
    // one proves nothing.
    if problem.severity == Severity::Advice
        || problem.family() == Family::Container
        || problem.is_about_requests()
    {
        return None;
    }
    // Look the disruption up again, because the service may have been scaled back up.
    let previous_disruption =
        previous_disruption.filter(|_| may_be_caused_by_dependency(problem)).and_then(|event| {
            let is_same = |candidate: &&Disruption| {
                candidate.service == event.service && candidate.at == event.at
            };
            store.observations().disruptions().find(is_same).or(Some(event))
        });
    let previous_disruption = previous_disruption.filter(|event| match &problem.subject {
        Subject::Service(id) => !failed_after_recovery(store, event, id),
        _ => true,
    });
    let previous_disruption = stop_of_server(store, problem).or(previous_disruption);
    let (before, other) =
        preceding_change(store, problem, (since, previous_resolved_at), previous_disruption)
            .unzip();
    problem.preceding_change = before;
    let mut after = other.flatten();
    offer_rollback(store, problem, since, after.is_some());
    blame_named_server(store, problem, since, after.as_ref());
    note_later_change(store, problem, since);
    if let Some(event) = after
        .take_if(|event| event.kind == DisruptionKind::Updated || !is_linked(store, problem, event))
    {
        let text = format!("was {}", describe_disruption(&event));
        problem.leads.push(Lead {
            is_impaired: false,
            service: event.service,
            name: event.name,
            text,
            logged_error: None,
        });
    }
    if let Some(after) = after.as_ref().filter(|event| event.until.is_none()) {
        problem.wording.after = Some(format!("{} was {}", after.name, describe_disruption(after)));
        let is_scaled_to_zero = |service: &Service| service.mode == Mode::Replicated(0);
        match after.kind {
            DisruptionKind::Stopped(from)
                if store.service(&after.service).is_some_and(is_scaled_to_zero) =>
            {
                problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Scale);
                problem.fixes.insert(0, Fix::Scale(after.service.clone(), from));
            }
            DisruptionKind::Removed if store.service_by_name(&after.name).is_none() => {
                append_explanation(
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

/// Replaces the client's change and its steps with those of the server that is named as the cause,
/// unless the client's own release has broken the connection. `shown` is the change of another
/// service that the problem already has.
fn blame_named_server(
    store: &Store,
    problem: &mut Problem,
    since: Onset,
    shown: Option<&Disruption>,
) {
    let Some(CauseEdge::Server(id, fault)) = problem.caused_by.clone() else { return };
    let client = problem.subject.service().and_then(|client| store.service(client));
    let Some((client, server)) = client.zip(store.service(&id)) else { return };
    // A server that is down has a problem of its own, and an update has to be ended in any case.
    if fault == ServerFault::Down || problem.family() == Family::Update {
        return;
    }

    let changed_at = store.spec_changed_at(server);
    let change = changed_at.and_then(|at| SpecChange::of(server, store, at)).filter(|change| {
        change.kind != ChangeKind::Created
            && is_shortly_before(change.at, since, INDIRECT_CHANGE_WINDOW)
    });
    let is_unreachable = matches!(fault, ServerFault::NotListening(ListenFault::BoundAddress(_)));
    let is_due_to_release = matches!(fault, ServerFault::NotListening(_))
        && change.as_ref().is_some_and(|change| change.kind == ChangeKind::Released)
        && (is_unreachable || changed_at > store.spec_changed_at(client));
    let is_client_blamed = problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback);
    if is_client_blamed && !is_due_to_release {
        return;
    }

    if shown.is_none_or(|event| event.service != id) {
        problem.preceding_change = change.map(|change| {
            let PrecedingChange { at, text } = change.describe(server, store);
            PrecedingChange { at, text: format!("{} {text}", server.name) }
        });
    }
    if is_due_to_release {
        problem.remedies.retain(|(remedy, _)| !matches!(remedy, Remedy::Rollback | Remedy::Update));
        if server.can_roll_back() && !server.was_rolled_back() {
            problem.fixes.insert(0, Fix::Rollback(id));
        }
    }
}

/// Returns the stop of the server that the problem's log names, while that server is stopped.
fn stop_of_server<'s>(store: &'s Store, problem: &Problem) -> Option<&'s Disruption> {
    let server = problem.caused_by.as_ref()?.service()?;
    let mut events = store.observations().disruptions().filter(|event| event.service == *server);
    events.rfind(|event| matches!(event.kind, DisruptionKind::Stopped(_)) && event.until.is_none())
}

/// Describes a disruption, such as `scaled 1 → 0` or `removed`.
pub(crate) fn describe_disruption(event: &Disruption) -> String {
    match event.kind {
        DisruptionKind::Stopped(from) => format!("scaled {from} → 0"),
        DisruptionKind::Removed => "removed".to_owned(),
        DisruptionKind::Updated => "updated".to_owned(),
    }
}
