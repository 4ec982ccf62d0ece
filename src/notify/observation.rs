//! Derives the conditions that may raise an alert from the state of a cluster.

use std::time::Duration;

use super::alert::Alert;
use crate::{
    cluster::{Store, Subject, TaskId, Timestamp},
    config::{AlertFilter, AlertSeverity, CONNECTION_RULE},
    text::{clean, format_age, truncate_middle},
    triage::{
        Problem, Quiet, Severity, SuppressedProblem,
        incident::{evidence_task, remedy_label},
    },
    watcher::Watcher,
};

/// The extra time that a lost connection must last, so that a failover raises no alert.
const FAILOVER_TIME: Duration = Duration::from_secs(20);
const QUORUM_LOST: &str = "quorum-lost";
const MAX_TEXT_BYTES: usize = 600;
const MAX_RELATED: usize = 5;
const MAX_NEXT_STEPS: usize = 3;

/// A problem or a lost connection that is present in an [`Observation`].
#[derive(Clone, Debug)]
pub struct Condition {
    pub alert: Alert,
    /// The problem itself and all problems that are grouped under it.
    members: Vec<Member>,
    pub(super) is_muted: bool,
    /// How much longer than other conditions this one must last.
    pub(super) extra_delay: Duration,
    /// The task whose log may explain the problem.
    pub(super) log_task: Option<TaskId>,
    /// True while that log is being read.
    pub(super) awaits_logs: bool,
}

/// The properties of one problem that filters and grouping use.
#[derive(Clone, Debug)]
struct Member {
    key: String,
    rule: &'static str,
    cause: Option<&'static str>,
    severity: AlertSeverity,
    stack: Option<String>,
}

impl Condition {
    /// Returns true if the problem, or one that is grouped under it, passes the filter.
    pub(super) fn matches(&self, filter: &AlertFilter) -> bool {
        let allows = |list: &[String], value: Option<&str>| {
            list.is_empty() || list.iter().any(|item| Some(item.as_str()) == value)
        };
        self.members.iter().any(|member| {
            member.severity >= filter.severity
                && (allows(&filter.rules, Some(member.rule)) || allows(&filter.rules, member.cause))
                && allows(&filter.stacks, member.stack.as_deref())
        })
    }

    /// Returns the keys of the problem and of all problems that are grouped under it.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(|member| member.key.as_str())
    }
}

/// The conditions of one cluster at one time, worst first.
#[derive(Clone, Debug)]
pub struct Observation {
    pub conditions: Vec<Condition>,
    /// True if the data is current and complete, so that a missing condition is really gone.
    pub is_complete: bool,
}

impl Observation {
    /// Observes a watcher whose problems are up to date.
    pub fn new(watcher: &Watcher, mutes: &[SuppressedProblem]) -> Self {
        let store = watcher.store();
        let is_current = watcher.is_live() && store.is_loaded();
        // Lost quorum is the only problem that can be diagnosed without current data.
        let problems = watcher.problems().iter().filter(|problem| {
            problem.resolved_at.is_none() && (is_current || problem.rule == QUORUM_LOST)
        });
        let mut conditions: Vec<Condition> = problems
            .filter_map(|problem| {
                problem_condition(store, problem, is_muted(problem, mutes, watcher.manager_now()))
            })
            .collect();
        let connection = connection_condition(watcher);
        let is_complete = is_current && connection.is_none();
        if let Some(connection) = connection {
            match conditions.iter_mut().find(|condition| condition.alert.rule == QUORUM_LOST) {
                Some(quorum) => quorum.members.extend(connection.members),
                None => conditions.insert(0, connection),
            }
        }
        Self { conditions, is_complete }
    }
}

/// Returns true if a user has muted the problem. An acknowledgment does not count, because it has
/// no end time and could hide a later outage.
pub fn is_muted(problem: &Problem, mutes: &[SuppressedProblem], now: Timestamp) -> bool {
    let is_active =
        |mute: &&SuppressedProblem| matches!(mute.quiet, Quiet::Muted(end) if end > now);
    mutes.iter().filter(is_active).any(|mute| mute.key == problem.key())
}

/// Returns the stack that a service, task or stack belongs to.
pub fn stack_of<'a>(store: &'a Store, subject: &'a Subject) -> Option<&'a str> {
    match subject {
        Subject::Stack(name) => Some(&**name),
        other => store.service(other.service()?)?.stack.as_deref(),
    }
}

/// Sanitizes and truncates one line of text from the cluster.
pub(super) fn bounded(text: &str) -> String {
    clean(&truncate_middle(text, MAX_TEXT_BYTES)).into_owned()
}

/// Returns the key that identifies the alert of a problem.
///
/// A lost manager is first unreachable, then puts quorum at risk, and is finally down. All three
/// share a key, so they are one alert. Lost quorum is always an alert of its own.
fn alert_key(problem: &Problem) -> String {
    let node = match (problem.rule, problem.related.as_slice()) {
        (QUORUM_LOST, _) => return QUORUM_LOST.to_owned(),
        ("quorum-risk", [manager]) => Some(&manager.subject),
        ("node-down" | "node-disconnected" | "manager-unreachable", _) => Some(&problem.subject),
        _ => None,
    };
    match node {
        Some(Subject::Node(id)) => bounded(&format!("lost {id}")),
        _ => bounded(&problem.key()),
    }
}

fn alert_severity(problem: &Problem) -> Option<AlertSeverity> {
    match problem.severity {
        Severity::Advice => None,
        Severity::Warning => Some(AlertSeverity::Warning),
        Severity::Critical => Some(AlertSeverity::Critical),
    }
}

fn collect_members(store: &Store, problem: &Problem, members: &mut Vec<Member>) {
    let Some(severity) = alert_severity(problem) else { return };
    members.push(Member {
        key: alert_key(problem),
        rule: problem.rule,
        cause: problem.cause,
        severity,
        stack: stack_of(store, &problem.subject).map(bounded),
    });
    for related in &problem.related {
        collect_members(store, related, members);
    }
}

/// Returns the condition of a problem, or `None` for advice.
fn problem_condition(store: &Store, problem: &Problem, is_muted: bool) -> Option<Condition> {
    let severity = alert_severity(problem)?;
    let steps = problem.remedies.iter().take(MAX_NEXT_STEPS);
    let related = problem.related.iter().filter(|related| related.subject != problem.subject);
    let change = problem.preceding_change.as_ref();
    let alert = Alert {
        key: alert_key(problem),
        rule: problem.rule.to_owned(),
        severity,
        object: bounded(&problem.object),
        stack: stack_of(store, &problem.subject).map(bounded),
        message: bounded(&problem.message),
        since: problem.since.at_latest(),
        cause: problem.cause.map(str::to_owned),
        explanation: bounded(&problem.explanation),
        preceding_change: change.map(|change| (change.at, bounded(&change.text))),
        next_steps: steps
            .map(|(remedy, text)| bounded(&format!("{}: {text}", remedy_label(*remedy))))
            .collect(),
        related: related.take(MAX_RELATED).map(|related| bounded(&related.message)).collect(),
        logs: Vec::new(),
    };
    let mut members = Vec::new();
    collect_members(store, problem, &mut members);
    let log_task = evidence_task(store, problem).cloned();
    let extra_delay = Duration::ZERO;
    Some(Condition { alert, members, is_muted, extra_delay, log_task, awaits_logs: false })
}

/// Returns a condition if the Swarm is unreachable, or if its nodes, services or tasks are.
fn connection_condition(watcher: &Watcher) -> Option<Condition> {
    let reason = match watcher.disconnect_reason() {
        Some(reason) => reason.into_owned(),
        None if watcher.is_live() => watcher.store().unavailable().essential_summary()?,
        None if watcher.is_stale() => format!("no response for {}", format_age(watcher.data_age())),
        None => "no manager has responded".to_owned(),
    };
    let (key, severity) = (CONNECTION_RULE.to_owned(), AlertSeverity::Critical);
    let member =
        Member { key: key.clone(), rule: CONNECTION_RULE, cause: None, severity, stack: None };
    let alert = Alert {
        key,
        rule: CONNECTION_RULE.to_owned(),
        severity,
        object: "swarm".to_owned(),
        message: bounded(&format!("skep can't read the Swarm: {reason}")),
        explanation: "Other problems may go unnoticed, and open alerts stay open.".to_owned(),
        next_steps: vec!["check the managers, and the network path to them".to_owned()],
        ..Alert::default()
    };
    Some(Condition {
        alert,
        members: vec![member],
        is_muted: false,
        extra_delay: FAILOVER_TIME,
        log_task: None,
        awaits_logs: false,
    })
}
