//! Derives the conditions that may raise an alert from the state of a cluster.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use skep_base::text::{clean, format_age, truncate_middle};
use skep_cluster::{
    Store, Subject, TaskId, Timestamp,
    sites::SiteState,
    spec::{PublicText, without_variable_values},
    wiring::Site,
};
use skep_config::{AlertFilter, AlertSeverity, CONNECTION_RULE};
use skep_session::observer::Observer;
use skep_triage::{
    Problem, Quiet, Role, RuleId, Severity, SuppressedProblem,
    evidence::{EvidenceKey, evidence_task},
    facts::sites::responsible_services,
    next_steps,
};

use super::{alert::Alert, command_target::CommandTarget, policy::Policy};

/// The extra time that a lost connection must last, so that a failover raises no alert.
const FAILOVER_TIME: Duration = Duration::from_secs(20);
const MAX_TEXT_BYTES: usize = 600;
const MAX_RELATED: usize = 5;
/// The number of services and sites that are down that one notice lists.
const MAX_DOWN: usize = 1_000;

/// A problem or a lost connection that is present in an [`Observation`].
#[derive(Clone, Debug)]
pub struct Condition {
    pub alert: Alert,
    /// The problem itself and all problems that are grouped under it.
    members: Vec<Member>,
    /// The grouped problems that have their own key. They update their alerts, but open none.
    pub(super) grouped: Vec<Condition>,
    /// The services and sites that the problem itself reports as down.
    down: Vec<String>,
    /// True if the problem is muted or silenced.
    is_muted: bool,
    /// True while routine work explains the problem, so that it opens no alert yet.
    pub(super) is_routine: bool,
    /// How much longer than other conditions this one must last.
    pub(super) extra_delay: Duration,
    /// The task whose log may explain the problem.
    pub(super) log_task: Option<TaskId>,
    /// True while that log is being read.
    pub(super) awaits_logs: bool,
}

/// The properties of one problem that filters use.
#[derive(Clone, Debug)]
struct Member {
    rule: &'static str,
    cause: Option<&'static str>,
    severity: AlertSeverity,
    stack: Option<String>,
    is_silenced: bool,
}

impl Member {
    fn matches(&self, filter: &AlertFilter) -> bool {
        let allows = |list: &[String], value: Option<&str>| {
            list.is_empty() || list.iter().any(|item| Some(item.as_str()) == value)
        };
        let affects_all_stacks =
            [RuleId::QuorumLost.as_str(), CONNECTION_RULE].contains(&self.rule);
        self.severity >= filter.severity
            && (allows(&filter.rules, Some(self.rule)) || allows(&filter.rules, self.cause))
            && (affects_all_stacks || allows(&filter.stacks, self.stack.as_deref()))
    }
}

impl Condition {
    /// Returns true if the problem, or one that is grouped under it, passes the filter.
    pub(super) fn matches(&self, filter: &AlertFilter) -> bool {
        self.members.iter().any(|member| member.matches(filter))
    }

    /// Returns true if the problem is muted, or if all that the target subscribed to is silenced.
    pub(super) fn is_muted_for(&self, policy: &Policy) -> bool {
        let mut subscribed = self.members.iter().filter(|member| member.matches(&policy.filter));
        self.is_muted || (self.matches(&policy.filter) && subscribed.all(|m| m.is_silenced))
    }

    /// Returns the content for a target, or `None` while it is waiting for log lines.
    pub(super) fn alert_for(&self, policy: &Policy) -> Option<Alert> {
        if policy.includes_logs && self.awaits_logs {
            return None;
        }
        let mut alert = self.alert.clone();
        alert.down = self.down_for(policy).into_iter().take(MAX_DOWN).map(str::to_owned).collect();
        if !policy.includes_logs {
            alert.logs.clear();
        }
        Some(alert)
    }

    /// Returns the services and sites in the target's stacks that are down, other than the alert's
    /// own object.
    pub(super) fn down_for(&self, policy: &Policy) -> Vec<&str> {
        let stacks = &policy.filter.stacks;
        let is_of_interest = |condition: &&Self| {
            let stack = condition.alert.stack.as_ref();
            let is_subscribed = stacks.is_empty() || stack.is_some_and(|own| stacks.contains(own));
            let is_silenced = condition.members.iter().all(|member| member.is_silenced);
            is_subscribed && !is_silenced && !condition.is_routine
        };
        let conditions = std::iter::once(self).chain(self.grouped.iter().filter(is_of_interest));
        let names = conditions.flat_map(|condition| &condition.down).map(String::as_str);
        let mut listed = HashSet::from([self.alert.object.as_str()]);
        names.filter(|name| listed.insert(name)).collect()
    }
}

/// The conditions of one cluster at one time, worst first.
#[derive(Clone, Debug)]
pub struct Observation {
    pub conditions: Vec<Condition>,
    /// True if the data is current and complete, so that a missing condition is really gone.
    pub is_complete: bool,
    /// The keys of the conditions that may exist unnoticed, because a node was not measured.
    unmeasured: HashSet<String>,
}

impl Observation {
    /// Returns an observation in which every condition is gone.
    pub fn empty() -> Self {
        Self { conditions: Vec::new(), is_complete: true, unmeasured: HashSet::new() }
    }

    /// Observes an observer whose problems are up to date.
    pub fn new(observer: &Observer, mutes: &[SuppressedProblem]) -> Self {
        let is_current = observer.is_live() && observer.store().is_loaded();
        // Lost quorum is the only problem that can be diagnosed without current data.
        let problems = observer.problems().iter().filter(|problem| {
            problem.resolved_at.is_none() && (is_current || problem.rule == RuleId::QuorumLost)
        });
        let store = observer.store();
        let is_down = |site: &&Site| {
            store.tracked_site(&site.address).is_some_and(|status| status.state == SiteState::Down)
        };
        let down_sites: Vec<&Site> = store.wiring().sites().iter().filter(is_down).collect();
        let to_condition = |problem| problem_condition(observer, problem, mutes, &down_sites);
        let mut conditions: Vec<Condition> =
            problems.map(|problem| &**problem).filter_map(to_condition).collect();
        let connection = connection_condition(observer);
        let is_complete = is_current && connection.is_none();
        if let Some(connection) = connection {
            match conditions
                .iter_mut()
                .find(|condition| condition.alert.has_rule(RuleId::QuorumLost))
            {
                Some(quorum) => {
                    quorum.members.extend(connection.members.iter().cloned());
                    quorum.grouped.push(connection);
                }
                None => conditions.insert(0, connection),
            }
        }
        Self { conditions, is_complete, unmeasured: HashSet::new() }
    }

    /// Keeps the alerts about a node's memory and disk open while its metrics are missing.
    pub fn require_host_metrics(&mut self, store: &Store, now: Timestamp) {
        for node in store.nodes() {
            let host = store.usage().host(&node.id).filter(|h| node.is_up() && h.is_current(now));
            let has_disk = host.is_some_and(|host| host.machine.disk.is_some());
            for (rule, is_measured) in [
                (RuleId::NodeMemoryLow, host.is_some_and(|h| h.machine.available_memory.is_some())),
                (RuleId::NodeDiskLow, has_disk),
                (
                    RuleId::NodeDiskFilling,
                    has_disk && host.is_some_and(|h| h.disk_trends[0].growth().is_some()),
                ),
            ] {
                if !is_measured {
                    self.unmeasured
                        .insert(Problem::key_of(rule.as_str(), &Subject::Node(node.id.clone())));
                }
            }
        }
    }

    /// Adds the last log lines of the failed tasks, for the targets that have asked for them.
    pub fn attach_logs(&mut self, observer: &Observer) {
        let store = observer.store();
        for condition in &mut self.conditions {
            let Some(task) = condition.log_task.as_ref().and_then(|id| store.task(id)) else {
                continue;
            };
            let output = store.task_output(task);
            condition.awaits_logs =
                output.is_none() && observer.is_collecting(&EvidenceKey::task_output(task));
            let lines = output.iter().flat_map(|output| &output.tail).flat_map(|tail| &tail.lines);
            condition.alert.logs = lines.map(|(_, line)| public_line(store, line)).collect();
        }
    }

    /// Directs the suggested commands to `target`. `connected` is the endpoint of the
    /// manager in use.
    pub fn direct_commands(&mut self, target: &CommandTarget, connected: Option<&str>) {
        for Condition { alert, grouped, .. } in &mut self.conditions {
            let alerts = grouped.iter_mut().map(|condition| &mut condition.alert).chain([alert]);
            for command in alerts.flat_map(|alert| &mut alert.commands) {
                *command = command.map(|command| {
                    let mut command = command.to_owned();
                    target.add_options(&mut command, connected);
                    command
                });
            }
        }
    }

    /// Returns true if the data would show the condition with this key.
    pub(super) fn has_checked(&self, key: &str) -> bool {
        self.is_complete && !self.unmeasured.contains(key)
    }

    /// Returns all conditions, including the grouped ones.
    pub(super) fn by_key(&self) -> HashMap<&str, &Condition> {
        let grouped = self.conditions.iter().flat_map(|condition| &condition.grouped);
        // The last of several conditions with one key wins, which is the worst top-level one.
        let all = grouped.chain(self.conditions.iter().rev());
        all.map(|condition| (condition.alert.key.as_str(), condition)).collect()
    }
}

/// Returns true if a user has muted or silenced the problem. An acknowledgment does not count,
/// because it has no end time and could hide a later outage.
pub fn is_muted(problem: &Problem, mutes: &[SuppressedProblem], now: Timestamp) -> bool {
    let is_active =
        |mute: &&SuppressedProblem| matches!(mute.quiet, Quiet::Muted(end) if end > now);
    problem.silence.is_some()
        || mutes.iter().filter(is_active).any(|mute| mute.key == problem.key())
}

/// Returns the stack that a service, task or stack belongs to.
pub fn stack_of<'a>(store: &'a Store, subject: &'a Subject) -> Option<&'a str> {
    match subject {
        Subject::Stack(name) => Some(&**name),
        other => store.service(other.service()?)?.stack.as_deref(),
    }
}

/// Sanitizes and truncates a name from the cluster.
fn bounded(text: &str) -> String {
    clean(&truncate_middle(text, MAX_TEXT_BYTES)).into_owned()
}

/// Prepares one line of text from the cluster for a notification.
fn public_line(store: &Store, text: &str) -> PublicText {
    store.hidden_values().hide(&without_variable_values(text)).map(bounded)
}

/// Returns the key that identifies the alert of a problem.
///
/// A lost manager is first unreachable, then puts quorum at risk, and is finally down. All three
/// share a key, so they are one alert. Lost quorum is always an alert of its own.
fn alert_key(problem: &Problem) -> String {
    let node = match (problem.rule, problem.related.as_slice()) {
        (RuleId::QuorumLost, _) => return RuleId::QuorumLost.to_string(),
        (RuleId::QuorumRisk, [manager]) => Some(&manager.subject),
        (RuleId::NodeDown | RuleId::NodeDisconnected | RuleId::ManagerUnreachable, _) => {
            Some(&problem.subject)
        }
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

/// Returns the condition of a problem, or `None` for advice.
fn problem_condition(
    observer: &Observer,
    problem: &Problem,
    mutes: &[SuppressedProblem],
    down_sites: &[&Site],
) -> Option<Condition> {
    let store = observer.store();
    let alert = problem_alert(store, problem)?;
    let is_muted = is_muted(problem, mutes, observer.manager_now());
    let is_silenced = observer.silences().covering(store, problem).is_some();
    let member = |problem: &Problem| {
        Some(Member {
            rule: problem.rule.as_str(),
            cause: problem.cause.map(RuleId::as_str),
            severity: alert_severity(problem)?,
            stack: alert.stack.clone(),
            is_silenced,
        })
    };
    let mut members = Vec::from_iter(member(problem));
    let mut grouped = Vec::new();
    for related in &problem.related {
        let is_cause = related.rule.rule().role == Role::Cause;
        if is_cause || alert_key(related) == alert.key {
            members.extend(member(related));
        } else if let Some(mut condition) = problem_condition(observer, related, mutes, down_sites)
        {
            members.extend(condition.members.iter().cloned());
            condition.is_muted |= is_muted;
            grouped.append(&mut condition.grouped);
            grouped.push(condition);
        }
    }
    let log_task = evidence_task(store, problem).map(|task| task.id.clone());
    let extra_delay = Duration::ZERO;
    let is_routine = problem.is_routine(store, observer.manager_now());
    Some(Condition {
        alert,
        members,
        grouped,
        down: down_objects(store, problem, down_sites),
        is_muted,
        is_routine,
        extra_delay,
        log_task,
        awaits_logs: false,
    })
}

fn problem_alert(store: &Store, problem: &Problem) -> Option<Alert> {
    let severity = alert_severity(problem)?;
    let related = problem.related.iter().filter(|related| related.subject != problem.subject);
    let change = problem.preceding_change.as_ref();
    let steps = next_steps(store, problem).into_iter();
    let (next_steps, commands) = steps
        .map(|step| {
            let command = store.hidden_values().hide(step.command.as_deref().unwrap_or_default());
            (public_line(store, &step.text()), command)
        })
        .unzip();
    Some(Alert {
        key: alert_key(problem),
        rule: problem.rule.to_string(),
        severity,
        object: bounded(&problem.object),
        stack: stack_of(store, &problem.subject).map(bounded),
        message: public_line(store, &problem.message),
        since: problem.since.at_latest(),
        is_since_exact: problem.since.exact().is_some(),
        is_down: problem.is_service_down(),
        cause: problem.cause.map(|cause| cause.to_string()),
        explanation: public_line(store, &problem.explanation),
        preceding_change: change.map(|change| (change.at, public_line(store, &change.text))),
        next_steps,
        commands,
        related: related
            .take(MAX_RELATED)
            .map(|related| public_line(store, &related.message))
            .collect(),
        // These two depend on the target.
        down: Vec::new(),
        logs: Vec::new(),
    })
}

/// Returns the name of the problem's service if that is down, and those of `down_sites` whose
/// outage the problem reports.
fn down_objects(store: &Store, problem: &Problem, down_sites: &[&Site]) -> Vec<String> {
    let Some(service) = problem.subject.service() else { return Vec::new() };
    let is_affected = |site: &&&Site| {
        problem.can_take_sites_down() && responsible_services(store, site).any(|id| id == service)
    };
    let sites = down_sites.iter().filter(is_affected).map(|site| bounded(&site.address));
    let own = problem.is_service_down().then(|| bounded(&problem.object));
    own.into_iter().chain(sites).collect()
}

/// Returns a condition if the Swarm is unreachable, or if its nodes, services or tasks are.
fn connection_condition(observer: &Observer) -> Option<Condition> {
    let reason = match observer.disconnect_reason() {
        Some(reason) => reason.into_owned(),
        None if observer.is_live() => observer.store().unavailable().essential_summary()?,
        None if observer.is_stale() => {
            format!("no response for {}", format_age(observer.data_age()))
        }
        None => "no manager has responded".to_owned(),
    };
    let key = CONNECTION_RULE.to_owned();
    let severity = AlertSeverity::Critical;
    let is_silenced = observer.silences().covers_rule(CONNECTION_RULE, observer.manager_now());
    let member = Member { rule: CONNECTION_RULE, cause: None, severity, stack: None, is_silenced };
    let connection = observer.connection();
    let last_update = connection.last_update.filter(|_| !observer.is_live());
    let since = last_update.map(|at| at.add_nanos(connection.skew));
    let alert = Alert {
        key,
        rule: CONNECTION_RULE.to_owned(),
        severity,
        object: "swarm".to_owned(),
        message: public_line(observer.store(), &format!("skep can't read the Swarm: {reason}")),
        since,
        is_since_exact: since.is_some(),
        explanation: "Other problems may go unnoticed, and open alerts stay open.".into(),
        next_steps: vec!["check the managers, and the network path to them".into()],
        commands: vec!["skep doctor".into()],
        ..Alert::default()
    };
    Some(Condition {
        alert,
        members: vec![member],
        grouped: Vec::new(),
        down: Vec::new(),
        is_muted: is_silenced,
        is_routine: false,
        extra_delay: FAILOVER_TIME,
        log_task: None,
        awaits_logs: false,
    })
}
