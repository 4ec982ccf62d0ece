//! Groups findings by root cause.

use crate::text::pluralize;
use std::{
    cmp::{Ordering, Reverse},
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use super::{
    Family, Onset, PrecedingChange, Problem, Remedy, Role, RuleId, Severity,
    context::format_names,
    preceding_change::{annotate_with_changes, attribution, describe_disruption, running_again_at},
    rule::Finding,
    rules::{
        RULES, nodes::has_other_active_node, service::REPLACEMENT_STARTING,
        transfer::is_planned_stop,
    },
};
use crate::{
    cluster::{Disruption, DisruptionKind, Mode, Service, ServiceId, Store, Subject, Timestamp},
    order::Order,
};

/// The findings for one object, each paired with its rule's index in `RULES`.
pub(super) type RuleFindings = Vec<(usize, Finding)>;

/// The time that dependents get to recover after a service is scaled back up from 0.
const RECOVERY_WINDOW: Duration = Duration::from_secs(120);
/// The time that dependents get to recover once that service is running.
const RECONNECT_WINDOW: Duration = Duration::from_secs(30);

/// A problem that has not yet been grouped with the problems of other objects.
#[derive(Clone)]
struct UngroupedProblem {
    problem: Arc<Problem>,
    /// The byte offset in the message where consequences are inserted.
    consequences_offset: usize,
    /// The stop or removal of another service that preceded the problem.
    disruption: Option<Disruption>,
}

/// The problems built from one object's findings. They are cached until the findings change,
/// because only a few change at a time even when there are thousands.
pub(super) struct SubjectProblems {
    heads: Vec<UngroupedProblem>,
    advice: Vec<(usize, Arc<Problem>)>,
    /// The store's disruption count at the time the problems were built.
    disruption_count: u64,
}

impl SubjectProblems {
    /// Builds the problems for one object. `last` is the previous result for that object. `onset_of`
    /// returns when a problem started and when its previous occurrence was resolved.
    pub fn new(
        store: &Store,
        subject: &Subject,
        findings: &RuleFindings,
        last: Option<&Self>,
        onset_of: impl Fn(&Problem) -> (Onset, Option<Timestamp>),
    ) -> Self {
        let with_role = |role: Role| {
            findings.iter().filter(move |(rule_index, _)| RULES[*rule_index].role == role)
        };
        let mut heads: Vec<(Problem, usize)> = Vec::new();
        heads.extend(symptoms(store, subject, findings).map(|problem| (problem, 0)));
        for (rule_index, finding) in with_role(Role::Standalone) {
            heads
                .push((problem(store, subject, *rule_index, finding), finding.consequences_offset));
        }
        let advice = with_role(Role::Advice)
            .map(|(rule_index, finding)| {
                (*rule_index, Arc::new(problem(store, subject, *rule_index, finding)))
            })
            .collect();
        let head = |(mut problem, consequences_offset): (Problem, _)| {
            problem.related.order_by(compare_by_impact);
            // Reuse the disruption found earlier, because the manager prunes the tasks that show
            // it.
            let last = last.into_iter().flat_map(|last| &last.heads);
            let last = last.filter(|head| head.problem.key() == problem.key());
            let last = last.filter_map(|head| head.disruption.as_ref()).next();
            let (since, previous_resolved_at) = onset_of(&problem);
            let disruption =
                annotate_with_changes(store, &mut problem, (since, previous_resolved_at), last);
            UngroupedProblem { problem: Arc::new(problem), consequences_offset, disruption }
        };
        let heads = heads.into_iter().map(head).collect();
        Self { heads, advice, disruption_count: store.observations().disruption_revision() }
    }

    /// Returns true if `subject` caused any of these problems.
    pub fn is_caused_by(&self, subject: &Subject) -> bool {
        self.heads.iter().any(|head| head.problem.caused_by.as_ref() == Some(subject))
    }

    /// Returns true if a service has been stopped, removed or updated since these problems were
    /// built. That change may be their cause.
    pub fn is_outdated(&self, store: &Store) -> bool {
        !self.heads.is_empty()
            && self.disruption_count != store.observations().disruption_revision()
    }
}

/// Orders problems by descending impact, then by object name.
fn compare_by_impact(a: &Arc<Problem>, b: &Arc<Problem>) -> Ordering {
    b.impact.cmp(&a.impact).then_with(|| a.object.cmp(&b.object))
}

/// Groups services that started failing after another service was scaled to 0 into one problem
/// about that service. The group lasts until shortly after the service is scaled back up.
fn group_dependents(
    store: &Store,
    heads: Vec<UngroupedProblem>,
    now: Timestamp,
) -> Vec<UngroupedProblem> {
    let is_failing = |id: &ServiceId| {
        heads.iter().any(|head| matches!(&head.problem.subject, Subject::Service(own) if own == id))
    };
    let has_recovered = |service: &Service| {
        store.spec_changed_at(service).is_none_or(|at| at.age(now) >= RECOVERY_WINDOW)
            || running_again_at(store, &service.id)
                .is_some_and(|at| at.age(now) >= RECONNECT_WINDOW)
            || is_failing(&service.id)
    };
    let is_stopped = |id: &ServiceId| {
        let is_scaled_to_zero = |service: &Service| service.mode == Mode::Replicated(0);
        store
            .service(id)
            .is_some_and(|service| is_scaled_to_zero(service) || !has_recovered(service))
    };
    let stopped_ids: HashSet<ServiceId> = heads
        .iter()
        .filter_map(|head| head.disruption.as_ref())
        .map(|event| event.service.clone())
        .filter(is_stopped)
        .collect();
    let mut groups: BTreeMap<ServiceId, Vec<UngroupedProblem>> = BTreeMap::new();
    let mut all: Vec<UngroupedProblem> = Vec::with_capacity(heads.len());
    for head in heads {
        match &head.disruption {
            Some(event) if stopped_ids.contains(&event.service) => {
                groups.entry(event.service.clone()).or_default().push(head);
            }
            _ => all.push(head),
        }
    }
    for (id, mut group) in groups {
        let last =
            group.iter().filter_map(|head| head.disruption.clone()).max_by_key(|event| event.at);
        let is_planned = store.service(&id).is_some_and(|service| is_planned_stop(service, now));
        match last {
            Some(event) if group.len() > 1 || is_planned => {
                let dependents = group.into_iter().map(|head| head.problem).collect();
                let mut head = stopped_service_problem(
                    store,
                    &Subject::Service(id),
                    &event,
                    is_planned,
                    dependents,
                );
                // The stopped service may have a symptom of its own, such as a rolled-back update.
                // That problem has the same key, and keys must be unique.
                let key = head.problem.key();
                if let Some(index) = all.iter().position(|other| other.problem.key() == key) {
                    Arc::make_mut(&mut head.problem).related.push(all.remove(index).problem);
                }
                all.push(head);
            }
            _ => all.append(&mut group),
        }
    }
    all
}

/// Builds the problem for a service that was scaled to 0, with its failing dependents under it.
fn stopped_service_problem(
    store: &Store,
    subject: &Subject,
    event: &Disruption,
    is_planned: bool,
    mut related: Vec<Arc<Problem>>,
) -> UngroupedProblem {
    related.order_by(compare_by_impact);
    let service = store.service(&event.service);
    let is_scaled_to_zero = service.is_some_and(|s| s.mode == Mode::Replicated(0));
    let is_in_transfer = service.is_some_and(|s| s.transfer().is_some());
    let state = match running_again_at(store, &event.service) {
        _ if is_in_transfer => "is stopped for a volume transfer".to_owned(),
        _ if is_scaled_to_zero => format!("was {}", describe_disruption(event)),
        Some(_) => "is running again".to_owned(),
        None => "is starting again".to_owned(),
    };
    let summary = format!(" {state}{}", consequences(&related));
    let worst = related.iter().map(|p| p.severity).max().unwrap_or(Severity::Critical);
    let severity = if is_planned { Severity::Warning } else { worst };
    let since = related.iter().fold(Onset::Unknown, |since, p| since.or_earlier(p.since));
    // The dependents may already have been failing before the service was stopped.
    let since = if since.at_latest() < Some(event.at) { event.at.into() } else { since };
    let mut finding = Finding::new(severity, format!("{}{summary}", event.name), since)
        .brief(summary)
        .explanation(
            "These services started failing afterward and share a stack or network with it.",
        );
    let mut scale_target = None;
    if let DisruptionKind::Stopped(from) = event.kind
        && is_scaled_to_zero
        && !is_in_transfer
    {
        finding = finding.remedy(Remedy::Scale, format!("back to {from}"));
        scale_target = Some((event.service.clone(), from));
    }
    finding.evidence = related.iter().filter_map(|p| p.evidence.first().cloned()).take(8).collect();
    finding.impact = related.iter().map(|p| p.impact).max();
    let at = RuleId::ServiceDown as usize;
    let mut problem = problem(store, subject, at, &finding);
    problem.scale_target = scale_target;
    let text = format!("{}{}", event.text, attribution(store, subject, event.at));
    problem.preceding_change = Some(PrecedingChange { at: event.at, text });
    problem.related = related;
    problem.summary = format!("{} {state}", event.name);
    UngroupedProblem { problem: Arc::new(problem), consequences_offset: 0, disruption: None }
}

/// Groups all findings into an unsorted list of problems.
pub(super) fn group_findings<'m>(
    store: &Store,
    now: Timestamp,
    cached: impl Iterator<Item = &'m SubjectProblems>,
) -> Vec<Arc<Problem>> {
    let mut heads = Vec::new();
    let mut advice: BTreeMap<usize, Vec<Arc<Problem>>> = BTreeMap::new();
    for subject_problems in cached {
        heads.extend(subject_problems.heads.iter().cloned());
        for (at, problem) in &subject_problems.advice {
            advice.entry(*at).or_default().push(Arc::clone(problem));
        }
    }
    let mut all = group_by_root_cause(group_dependents(store, heads, now));
    all.extend(advice.into_iter().map(|(at, problems)| merge_advice(at, problems)));
    all
}

fn impact(at: usize, finding: &Finding) -> u8 {
    finding.impact.unwrap_or(RULES[at].impact)
}

fn problem(store: &Store, subject: &Subject, at: usize, finding: &Finding) -> Problem {
    let subject = finding.about.as_ref().unwrap_or(subject);
    let object = match subject {
        Subject::Node(id) => store.hostname(id).to_owned(),
        Subject::Service(id) | Subject::Task(_, id) => {
            store.service(id).map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
        }
        Subject::Other => "swarm".to_owned(),
        other => store.name_of(other),
    };
    // Most messages start with the object's name, so the remainder can serve as the short form.
    let rest = || finding.message.strip_prefix(&*object).map(str::to_owned);
    let brief = finding.brief.clone().or_else(rest).unwrap_or_default();
    let mut remedies = finding.remedies.clone();
    // Draining the last active node would stop everything. A drain that has begun is the user's choice.
    if let Subject::Node(id) = subject
        && RULES[at].id != RuleId::DrainUnfinished
    {
        remedies.retain(|(remedy, _)| *remedy != Remedy::Drain || has_other_active_node(store, id));
    }
    Problem {
        rule: RULES[at].id,
        severity: finding.severity,
        subject: subject.clone(),
        object,
        message: finding.message.clone(),
        summary: finding.message.clone(),
        brief,
        since: finding.since,
        cause: None,
        nodes: finding.nodes.clone(),
        cause_summary: String::new(),
        caused_by: finding.caused_by.clone(),
        logged_error: finding.logged_error.clone(),
        explanation: finding.explanation.clone(),
        evidence: finding.evidence.clone(),
        preceding_change: None,
        remedies,
        scale_target: None,
        needs_older_spec: false,
        related: Vec::new(),
        impact: impact(at, finding),
        resolved_at: None,
        occurrences: 1,
        suppression: None,
        silence: None,
        detected_at: None,
    }
}

/// Drops remedies that cannot work. A rollback needs a previous spec that was not itself rolled
/// back, and logs need a container that ran.
fn retain_applicable_remedies(store: &Store, problem: &mut Problem) {
    let service = match &problem.subject {
        Subject::Service(id) | Subject::Task(_, id) => store.service(id),
        _ => None,
    };
    let Some(service) = service else { return };
    let has_log = problem.evidence.iter().any(|e| e.task.is_some());
    problem.remedies.retain(|(remedy, _)| match remedy {
        Remedy::Rollback => service.can_roll_back() && !service.was_rolled_back(),
        Remedy::Logs => has_log,
        _ => true,
    });
}

/// Builds a problem from a service's worst symptom and its most likely cause.
fn symptoms(store: &Store, subject: &Subject, findings: &RuleFindings) -> Option<Problem> {
    let mut symptoms: Vec<&(usize, Finding)> =
        findings.iter().filter(|(at, _)| RULES[*at].role == Role::Symptom).collect();
    // At equal severity, prefer an update symptom, whose message also has the replica counts.
    symptoms.order_by_key(|(at, f)| {
        let rule = &RULES[*at];
        (f.is_resolved, Reverse((f.severity, rule.family == Family::Update, rule.impact)), *at)
    });
    let (at, head) = symptoms.first()?;
    // Current failures cannot have caused a symptom that is already resolved.
    let is_cause =
        |at: usize| RULES[at].role == Role::Cause && !head.is_resolved && !head.names_cause;
    let mut causes: Vec<&(usize, Finding)> =
        findings.iter().filter(|(at, _)| is_cause(*at)).collect();
    // Prefer the cause with the newest evidence. A waiting task explains the least, so it goes
    // last.
    causes.order_by_key(|(at, f)| {
        let newest = f.evidence.iter().filter_map(|e| e.at).max();
        (RULES[*at].family == Family::Waiting, Reverse(newest), *at)
    });
    let mut main = problem(store, subject, *at, head);
    main.impact = symptoms.iter().map(|(at, f)| impact(*at, f)).max().unwrap_or(main.impact);
    if let Some((at, cause)) = causes.first() {
        main.cause = Some(RULES[*at].id);
        main.message = format!("{}: {}", main.message, cause.message);
        let cause_summary = cause.brief.as_ref().unwrap_or(&cause.message);
        if !main.brief.is_empty() {
            main.brief = format!("{}: {cause_summary}", main.brief);
        }
        main.explanation = if main.explanation.is_empty() {
            cause.explanation.clone()
        } else {
            format!("{} {}", main.explanation, cause.explanation)
        };
        // The cause's evidence and remedies are more specific, so list them first.
        let mut evidence = cause.evidence.clone();
        evidence.extend(main.evidence.drain(..).filter(|e| !cause.evidence.contains(e)));
        main.evidence = evidence;
        let mut remedies = cause.remedies.clone();
        let has_remedy = |remedies: &[(Remedy, String)], r| remedies.iter().any(|(k, _)| *k == r);
        for (remedy, description) in main.remedies.drain(..) {
            if !has_remedy(&remedies, remedy) {
                remedies.push((remedy, description));
            }
        }
        main.remedies = remedies;
        main.cause_summary.clone_from(&cause.message);
        main.logged_error.clone_from(&cause.logged_error);
        main.caused_by = cause.caused_by.clone().or(main.caused_by);
    } else if main.caused_by.is_none()
        && !store.tasks_unavailable()
        && matches!(main.rule, RuleId::ServiceDown | RuleId::ServiceBelow)
        && !main.message.ends_with(REPLACEMENT_STARTING)
    {
        main.message += ": tasks are not starting";
    }
    main.evidence.truncate(8);
    retain_applicable_remedies(store, &mut main);
    main.related = symptoms[1..]
        .iter()
        .chain(causes.iter().skip(1))
        .map(|(at, f)| Arc::new(problem(store, subject, *at, f)))
        .collect();
    Some(main)
}

/// Groups problems under the node, quorum, network or server problem that explains them.
fn group_by_root_cause(heads: Vec<UngroupedProblem>) -> Vec<Arc<Problem>> {
    const NODE_FAILURE_RULES: [RuleId; 3] =
        [RuleId::NodeDown, RuleId::NodeDisconnected, RuleId::DiskFull];
    // These findings describe the same incident when their node is lost.
    const NODE_SIDE_EFFECT_RULES: [RuleId; 3] =
        [RuleId::ManagerUnreachable, RuleId::CertExpiry, RuleId::NodeFlapping];
    let lost: HashMap<Subject, usize> = heads
        .iter()
        .enumerate()
        .filter(|(_, head)| NODE_FAILURE_RULES.contains(&head.problem.rule))
        .map(|(at, head)| (head.problem.subject.clone(), at))
        .collect();
    let quorum = heads.iter().position(|h| h.problem.family() == Family::Quorum);
    let leaderless = heads.iter().position(|h| h.problem.rule == RuleId::QuorumLost);
    let mut parent_of: Vec<Option<usize>> = vec![None; heads.len()];
    for (at, UngroupedProblem { problem, .. }) in heads.iter().enumerate() {
        if NODE_FAILURE_RULES.contains(&problem.rule) {
            continue;
        }
        let blamed = problem.caused_by.as_ref().and_then(|subject| lost.get(subject));
        let same = NODE_SIDE_EFFECT_RULES
            .contains(&problem.rule)
            .then(|| lost.get(&problem.subject))
            .flatten();
        parent_of[at] = blamed.or(same).copied();
        if parent_of[at].is_none() && problem.rule == RuleId::ManagerUnreachable {
            parent_of[at] = quorum;
        }
        if parent_of[at].is_none() && is_waiting_without_cause(problem) {
            parent_of[at] = leaderless;
        }
    }
    // Report a full network under the service that cannot get an address on it.
    for (at, full) in
        heads.iter().enumerate().filter(|(_, h)| h.problem.rule == RuleId::NetworkFull)
    {
        let lacks = |(_, head): &(usize, &UngroupedProblem)| {
            head.problem.caused_by.as_ref() == Some(&full.problem.subject)
        };
        let lacking = heads.iter().enumerate().filter(lacks);
        parent_of[at] =
            lacking.min_by(|a, b| compare_by_impact(&a.1.problem, &b.1.problem)).map(|(to, _)| to);
    }
    group_clients(&heads, &mut parent_of);
    let consequences_offset: Vec<usize> =
        heads.iter().map(|head| head.consequences_offset).collect();
    let mut remaining: Vec<Option<Arc<Problem>>> =
        heads.into_iter().map(|h| Some(h.problem)).collect();
    for at in 0..remaining.len() {
        if let Some(to) = parent_of[at]
            && let Some(problem) = remaining[at].take()
            && let Some(head) = &mut remaining[to]
        {
            let head = Arc::make_mut(head);
            if let Some(node_remedy) = pinned_service_remedy(&problem)
                && !head.remedies.iter().any(|(remedy, _)| *remedy == node_remedy.0)
            {
                head.remedies.insert(0, node_remedy);
            }
            head.severity = head.severity.max(problem.severity);
            head.impact = head.impact.max(problem.impact);
            // List the steps that restore quorum before those for a single node.
            if problem.family() == Family::Quorum {
                head.remedies.splice(0..0, problem.remedies.iter().cloned());
            }
            head.related.push(problem);
        }
    }
    let has_consequences = |p: &Problem| {
        NODE_FAILURE_RULES.contains(&p.rule)
            || p.family() == Family::Quorum
            || has_failing_clients(p)
    };
    let all =
        remaining.into_iter().zip(consequences_offset).filter_map(|(head, at)| Some((head?, at)));
    let mut all: Vec<(Arc<Problem>, usize)> = all.collect();
    for (head, consequences_offset) in
        all.iter_mut().filter(|(p, _)| has_consequences(p) && !p.related.is_empty())
    {
        let head = Arc::make_mut(head);
        head.related.order_by(compare_by_impact);
        if NODE_FAILURE_RULES.contains(&head.rule) {
            let summary = consequences(&head.related);
            head.message.insert_str(*consequences_offset, &summary);
            let state = match head.rule {
                RuleId::NodeDown => "is down",
                RuleId::DiskFull => "has no disk space left",
                _ => "is disconnected",
            };
            if !summary.is_empty() {
                head.brief = format!(" {state}{summary}");
            }
        } else if head.rule == RuleId::QuorumLost {
            head.message += &consequences(&head.related);
        } else if head.cause.is_some() {
            let clients = head.related.iter().filter(|related| related.subject != head.subject);
            head.message += &consequences(&Vec::from_iter(clients.cloned()));
        }
    }
    all.into_iter().map(|(head, _)| head).collect()
}

/// Puts the clients of a server that is down into the same group as that server.
fn group_clients(heads: &[UngroupedProblem], parent_of: &mut [Option<usize>]) {
    let problems = || heads.iter().map(|head| &head.problem).enumerate();
    let down: HashMap<&Subject, usize> = problems()
        .filter(|(_, p)| p.is_service_down())
        .map(|(index, p)| (&p.subject, index))
        .collect();
    let mut clients: Vec<(usize, usize)> = problems()
        .filter_map(|(index, p)| Some((index, *down.get(p.caused_by.as_ref()?)?)))
        .collect();
    // Services can wait for each other. A fixed order keeps the same one at the top of their group.
    clients.order_by_key(|(client, _)| &heads[*client].problem.object);
    for (client, server) in clients {
        let root = parent_of[server].unwrap_or(server);
        if root != client {
            // Groups have one level, so the client's own clients move along with it.
            parent_of
                .iter_mut()
                .filter(|parent| **parent == Some(client))
                .for_each(|parent| *parent = Some(root));
            parent_of[client] = Some(root);
        }
    }
}

fn has_failing_clients(problem: &Problem) -> bool {
    problem.related.iter().any(|related| related.caused_by.as_ref() == Some(&problem.subject))
}

/// Returns true if a service is missing tasks or updating slowly, with no known cause other than
/// waiting tasks. Lost quorum explains this, because no task starts without a leader.
fn is_waiting_without_cause(problem: &Problem) -> bool {
    let shortage_rules =
        [RuleId::ServiceDown, RuleId::ServiceBelow, RuleId::GlobalMissing, RuleId::UpdateSlow];
    let cause = problem.cause.map(RuleId::rule);
    shortage_rules.contains(&problem.rule)
        && cause.is_none_or(|cause| cause.family == Family::Waiting)
}

/// Returns the remedy for a service that can only run on the lost node.
fn pinned_service_remedy(problem: &Problem) -> Option<(Remedy, String)> {
    let mut candidates =
        problem.remedies.iter().filter(|_| problem.cause == Some(RuleId::NoNodeAvailable));
    let (_, description) = candidates.find(|(remedy, _)| *remedy == Remedy::Node)?;
    Some((Remedy::Node, format!("{description} ({} can't run anywhere else)", problem.object)))
}

/// Summarizes the consequences of a problem, for example
/// `; shop_db is down; 3 services are missing replicas`.
fn consequences(related: &[Arc<Problem>]) -> String {
    // Also match a symptom that was grouped under an update problem of the same service.
    let matches_rule = |p: &Problem, rule: RuleId| {
        p.rule == rule || p.related.iter().any(|f| f.rule == rule && f.subject == p.subject)
    };
    let objects_with_rule = |rule: RuleId| -> Vec<&str> {
        related.iter().filter(|p| matches_rule(p, rule)).map(|p| &*p.object).collect()
    };
    let mut text = String::new();
    if related.iter().any(|p| p.rule == RuleId::QuorumRisk) {
        text += "; quorum at risk: can't lose another manager";
    }
    let down = objects_with_rule(RuleId::ServiceDown);
    if !down.is_empty() {
        text += &format!(
            "; {} {} down",
            format_names(down.iter().copied()),
            if down.len() == 1 { "is" } else { "are" }
        );
    }
    let short = objects_with_rule(RuleId::ServiceBelow).len()
        + objects_with_rule(RuleId::GlobalMissing).len();
    if short > 0 {
        text += &format!("; {} missing replicas", pluralize(short, "service is", "services are"));
    }
    text
}

/// Merges one rule's advice for several objects into a single problem.
fn merge_advice(rule_index: usize, mut problems: Vec<Arc<Problem>>) -> Arc<Problem> {
    problems.sort_unstable_by(|a, b| a.object.cmp(&b.object));
    if let [_] = problems.as_slice() {
        return problems.remove(0);
    }
    let mut merged = Problem::clone(&problems[0]);
    merged.subject = Subject::Other;
    merged.object = format!("{} objects", problems.len());
    let all = format_names(problems.iter().map(|p| &*p.object));
    merged.message = format!("{} {}: {all}", problems.len(), RULES[rule_index].description);
    merged.brief.clear();
    merged.evidence.clear();
    merged.related = problems;
    Arc::new(merged)
}
