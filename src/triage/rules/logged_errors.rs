//! Rules for the errors that running tasks log. Most healthy applications log some errors, so an
//! error is reported only if it keeps occurring and something else sets it apart, or if the work of
//! its service has ended with it.

use std::time::Duration;

use skep_cluster::{
    evidence::{EVIDENCE_VALIDITY, Observation, RunningError},
    logs::ErrorKind,
};

use super::{sites::failing_requests, stated_errors::with_stated_error};
use crate::{
    facts::{
        blocked_work::blocks_work,
        context::ServiceContext,
        onset_window::began_with_release,
        periods::NEW_ERROR_PERIOD,
        suspects::{MAX_TRACES, suspects_of},
        upstream::{Obstacle, obstacle, servers_of},
    },
    problem::{Evidence, Onset, Remedy, Severity, wording::predicate},
    rules::finding::Finding,
};

/// How long an error must have been occurring to be a symptom by itself.
const MIN_SYMPTOM_TIME: Duration = Duration::from_secs(15);

/// What sets an error apart, most specific first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Distinction {
    UnreachableServer,
    /// The error is about the disk or the network of the only node that logs it.
    NodeFault,
    New,
    /// The error keeps the service from working, although no release has introduced it.
    BlocksWork,
    /// The error is new, and nothing else would show whether the site in front of
    /// the service works.
    OnlySymptom,
    OneNode,
}

/// Reports a running service that keeps failing to connect to a service that is unreachable.
pub fn dependency_failing(s: &ServiceContext<'_>) -> Option<Finding> {
    const CONDITION: &str = "keeps failing to connect";
    let (distinction, logged) = leading_error(s)?;
    if distinction != Distinction::UnreachableServer {
        return None;
    }
    Some(finding(s, logged, Severity::Warning, CONDITION, "").condition(CONDITION))
}

/// Reports an error that came with a recent deploy, that keeps the service from working, or that is
/// the only symptom of a site.
///
/// The thresholds are [`NEW_ERROR_PERIOD`], [`MIN_SYMPTOM_TIME`] and those of
/// [`crate::facts::blocked_work`].
pub fn errors_new(s: &ServiceContext<'_>) -> Option<Finding> {
    let (distinction, logged) = leading_error(s)?;
    let (text, explanation) = match distinction {
        Distinction::BlocksWork if logged.has_ended_work => (
            "has logged nothing since an error",
            "It had logged continuously until then, so it may hang.",
        ),
        Distinction::BlocksWork => ("keeps logging a new error", ""),
        Distinction::OnlySymptom => {
            ("keeps logging a new error", "No access log shows whether requests fail.")
        }
        Distinction::New => (
            "logs a new error since its last deploy",
            "The tasks of the previous spec did not log this error.",
        ),
        Distinction::UnreachableServer | Distinction::NodeFault | Distinction::OneNode => {
            return None;
        }
    };
    Some(finding(s, logged, Severity::Warning, text, explanation))
}

/// Returns true if `logged` keeps recurring behind a site whose requests skep can't observe.
fn is_only_symptom(s: &ServiceContext<'_>, logged: &RunningError) -> bool {
    if logged.recurring_since().age(logged.last) < MIN_SYMPTOM_TIME {
        return false;
    }

    let store = s.cx.store;
    let observation = store.recent_errors(&s.service.id).and_then(|log| log.observation_of(logged));
    if !observation.is_some_and(Observation::is_recurring_error) {
        return false;
    }

    let sites = store.wiring().sites().iter().filter(|site| store.is_unobserved(site));
    let fronts = sites.filter_map(|site| store.service(&site.service)).take(MAX_TRACES);
    fronts
        .flat_map(|front| suspects_of(store, front, None, s.cx.now))
        .any(|behind| !behind.is_guess && behind.service.id == s.service.id)
}

/// Reports an error that only one node logs.
/// It is advice, unless it is about a disk or the network.
pub fn errors_on_one_node(s: &ServiceContext<'_>) -> Option<Finding> {
    let (distinction, logged) = leading_error(s)?;
    let severity = match distinction {
        Distinction::NodeFault => Severity::Warning,
        Distinction::OneNode => Severity::Advice,
        _ => return None,
    };

    let text = format!("logs an error only on {}", logged.only_on.as_ref()?);
    Some(finding(s, logged, severity, &text, "The replicas on other nodes don't log this error."))
}

/// Returns the service's most telling error and its distinction. One fault often causes
/// several errors, which would otherwise become several problems.
fn leading_error<'a>(s: &ServiceContext<'a>) -> Option<(Distinction, &'a RunningError)> {
    let store = s.cx.store;
    let id = &s.service.id;
    let is_current = s.cx.is_recent(store.recent_errors(id)?.read_at, EVIDENCE_VALIDITY);
    // The rules for exits explain a service that crashes.
    if !is_current || s.has_own_failures || !s.looping.is_empty() {
        return None;
    }

    store
        .running_errors(id)
        .filter(|logged| logged.keeps_occurring || logged.has_ended_work)
        .filter_map(|logged| Some((distinction(s, logged)?, logged)))
        .min_by_key(|(distinction, logged)| (!blocks_work(store, s.service, logged), *distinction))
}

fn distinction(s: &ServiceContext<'_>, logged: &RunningError) -> Option<Distinction> {
    // A worker that hangs doesn't notice that its server has returned.
    if logged.has_ended_work {
        return blocks_work(s.cx.store, s.service, logged).then_some(Distinction::BlocksWork);
    }

    let error = &logged.error;
    let has_ended = error.is_connection_failure() && has_server_returned(s, logged);
    match obstacle(s.cx, s.service, error) {
        None | Some(Obstacle::OldAddress(_)) if has_ended => return None,
        Some(_) => return Some(Distinction::UnreachableServer),
        None => {}
    }

    // The failed requests in a proxy's log belong to its sites.
    if logged.is_request && s.service.wiring.proxy.is_some() {
        return None;
    }

    let is_new = s.cx.is_recent(logged.new_since, NEW_ERROR_PERIOD)
        && began_with_release(logged, s.service, s.cx.store);
    let is_about_node = error.is_connection_failure()
        || matches!(error.kind, Some(ErrorKind::DiskFull | ErrorKind::ReadOnly));
    let is_on_one_node = logged.only_on.is_some();
    if is_on_one_node && is_about_node {
        return Some(Distinction::NodeFault);
    }
    if is_new {
        return Some(Distinction::New);
    }
    if is_only_symptom(s, logged) {
        return Some(Distinction::OnlySymptom);
    }

    // Failing requests are the clearer symptom, and their trace finds the same error.
    if blocks_work(s.cx.store, s.service, logged) && failing_requests(s.cx, &s.service.id).is_none()
    {
        return Some(Distinction::BlocksWork);
    }
    is_on_one_node.then_some(Distinction::OneNode)
}

/// Returns true if the errors ended when their server started, so they only record its absence.
fn has_server_returned(s: &ServiceContext<'_>, logged: &RunningError) -> bool {
    let store = s.cx.store;
    let servers = servers_of(store, s.service, &logged.error).into_iter();
    let mut starts = servers.filter_map(|server| store.representative_task(server.service)?.since);
    starts.any(|started_at| started_at.age(logged.last) < s.cx.thresholds.grace)
}

fn finding(
    s: &ServiceContext<'_>,
    logged: &RunningError,
    severity: Severity,
    text: &str,
    explanation: &str,
) -> Finding {
    let mut finding = Finding::new(severity, predicate(text), Onset::By(logged.recurring_since()))
        .explanation(explanation)
        .remedy(Remedy::Logs, "read the error in its context");
    let text =
        format!("logged {} times since {}", logged.count, logged.first.format_time_with_zone());
    finding.evidence.push(Evidence {
        at: Some(logged.last),
        text,
        task: Some(logged.task.clone()),
    });
    finding.is_work_blocked = blocks_work(s.cx.store, s.service, logged);
    with_stated_error(finding, s, &logged.error)
}
