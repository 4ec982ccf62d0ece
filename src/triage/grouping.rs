//! Groups findings by root cause.

use crate::text::count;
use std::{
    cmp::{Ordering, Reverse},
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use super::{
    Before, Began, Family, Problem, Remedy, Role, Severity,
    changed_before::{by_whom, ended, note_before},
    context::names,
    rule::Found,
    rules::{RULES, rule, service::NEXT_STARTS},
};
use crate::cluster::{
    Disruption, DisruptionKind, Mode, Service, ServiceId, Store, Subject, Timestamp,
};

/// The findings for one object, each paired with its rule's index in `RULES`.
pub(super) type Raw = Vec<(usize, Found)>;

/// The time that dependents get to recover after a service is scaled back up from 0.
const RECOVERY: Duration = Duration::from_secs(120);

/// A problem that has not yet been grouped with the problems of other objects.
#[derive(Clone)]
struct Head {
    problem: Arc<Problem>,
    /// The object that caused the problem.
    blames: Option<Subject>,
    /// The byte offset in the message where consequences are inserted.
    toll_at: usize,
    /// The stop or removal of another service that preceded the problem.
    after: Option<Disruption>,
}

/// The problems built from one object's findings. They are cached until the findings change,
/// because only a few change at a time even when there are thousands.
pub(super) struct Made {
    heads: Vec<Head>,
    advice: Vec<(usize, Arc<Problem>)>,
    /// The store's disruption count at the time the problems were built.
    disrupted: u64,
}

impl Made {
    /// Builds the problems for one object. `last` is the previous result for that object. `known`
    /// returns when a problem started and when its previous occurrence was resolved.
    pub fn new(
        store: &Store,
        subject: &Subject,
        found: &Raw,
        last: Option<&Self>,
        known: impl Fn(&Problem) -> (Began, Option<Timestamp>),
    ) -> Self {
        let of = |role: Role| found.iter().filter(move |(at, _)| RULES[*at].role == role);
        let mut heads: Vec<(Problem, Option<Subject>, usize)> = Vec::new();
        heads.extend(symptoms(store, subject, found).map(|(p, blames)| (p, blames, 0)));
        for (at, one) in of(Role::Standing) {
            heads.push((problem(store, subject, *at, one), one.blames.clone(), one.toll_at));
        }
        let advice = of(Role::Advice)
            .map(|(at, one)| (*at, Arc::new(problem(store, subject, *at, one))))
            .collect();
        let head = |(mut problem, blames, toll_at): (Problem, _, _)| {
            problem.folded.sort_by(by_harm);
            // Reuse the disruption found earlier, because the manager prunes the tasks that show
            // it.
            let last = last.into_iter().flat_map(|last| &last.heads);
            let last = last.filter(|head| head.problem.key() == problem.key());
            let last = last.filter_map(|head| head.after.as_ref()).next();
            let (since, over) = known(&problem);
            let after = note_before(store, &mut problem, (since, over), last);
            Head { problem: Arc::new(problem), blames, toll_at, after }
        };
        let heads = heads.into_iter().map(head).collect();
        Self { heads, advice, disrupted: store.memory().disrupted() }
    }

    /// Returns true if `subject` caused any of these problems.
    pub fn blames(&self, subject: &Subject) -> bool {
        self.heads.iter().any(|head| head.blames.as_ref() == Some(subject))
    }

    /// Returns true if a service has been stopped, removed or updated since these problems were
    /// built. That change may be their cause.
    pub fn is_outdated(&self, store: &Store) -> bool {
        !self.heads.is_empty() && self.disrupted != store.memory().disrupted()
    }
}

/// Orders problems by descending impact, then by object name.
fn by_harm(a: &Arc<Problem>, b: &Arc<Problem>) -> Ordering {
    b.harm.cmp(&a.harm).then_with(|| a.object.cmp(&b.object))
}

/// Groups services that started failing after another service was scaled to 0 into one problem
/// about that service. The group lasts until shortly after the service is scaled back up.
fn join_dependents(store: &Store, heads: Vec<Head>, now: Timestamp) -> Vec<Head> {
    let fails = |id: &ServiceId| {
        heads.iter().any(|head| matches!(&head.problem.subject, Subject::Service(own) if own == id))
    };
    let is_back = |service: &Service| {
        store.changed(service).is_none_or(|at| at.age(now) >= RECOVERY) || fails(&service.id)
    };
    let is_stopped = |id: &ServiceId| {
        let is_at_0 = |service: &Service| service.mode == Mode::Replicated(0);
        store.service(id).is_some_and(|service| is_at_0(service) || !is_back(service))
    };
    let stopped_ids: HashSet<ServiceId> = heads
        .iter()
        .filter_map(|head| head.after.as_ref())
        .map(|one| one.service.clone())
        .filter(is_stopped)
        .collect();
    let mut groups: BTreeMap<ServiceId, Vec<Head>> = BTreeMap::new();
    let mut all = Vec::with_capacity(heads.len());
    for head in heads {
        match &head.after {
            Some(one) if stopped_ids.contains(&one.service) => {
                groups.entry(one.service.clone()).or_default().push(head);
            }
            _ => all.push(head),
        }
    }
    for (id, mut group) in groups {
        let last = group.iter().filter_map(|head| head.after.clone()).max_by_key(|one| one.at);
        match last {
            Some(one) if group.len() > 1 => {
                let folded = group.into_iter().map(|head| head.problem).collect();
                all.push(stopped(store, &Subject::Service(id), &one, folded));
            }
            _ => all.append(&mut group),
        }
    }
    all
}

/// Builds the problem for a service that was scaled to 0, with its failing dependents under it.
fn stopped(
    store: &Store,
    subject: &Subject,
    one: &Disruption,
    mut folded: Vec<Arc<Problem>>,
) -> Head {
    folded.sort_by(by_harm);
    let said = format!(" was {}{}", ended(one), toll(&folded));
    let severity = folded.iter().map(|p| p.severity).max().unwrap_or(Severity::Critical);
    let since = folded.iter().fold(Began::Unknown, |since, p| since.or_earlier(p.since));
    // The dependents may already have been failing before the service was stopped.
    let since = if since.at_latest() < Some(one.at) { one.at.into() } else { since };
    let mut found = Found::new(severity, format!("{}{said}", one.name), since)
        .brief(said)
        .why("These services started failing afterward and share a stack or network with it.");
    let is_at_0 = store.service(&one.service).is_some_and(|s| s.mode == Mode::Replicated(0));
    if let DisruptionKind::Stopped(from) = one.kind
        && is_at_0
    {
        found = found.remedy(Remedy::Scale, format!("back to {from}"));
    }
    found.evidence = folded.iter().filter_map(|p| p.evidence.first().cloned()).take(8).collect();
    found.harm = folded.iter().map(|p| p.harm).max();
    let at = RULES.iter().position(|rule| rule.id == "service-down").unwrap_or_default();
    let mut problem = problem(store, subject, at, &found);
    let text = format!("{}{}", one.text, by_whom(store, subject, one.at));
    problem.before = Some(Before { at: one.at, text });
    problem.folded = folded;
    Head { problem: Arc::new(problem), blames: None, toll_at: 0, after: None }
}

/// Groups all findings into an unsorted list of problems.
pub(super) fn fold<'m>(
    store: &Store,
    now: Timestamp,
    made: impl Iterator<Item = &'m Made>,
) -> Vec<Arc<Problem>> {
    let mut heads = Vec::new();
    let mut advice: BTreeMap<usize, Vec<Arc<Problem>>> = BTreeMap::new();
    for one in made {
        heads.extend(one.heads.iter().cloned());
        for (at, problem) in &one.advice {
            advice.entry(*at).or_default().push(Arc::clone(problem));
        }
    }
    let mut all = blame(join_dependents(store, heads, now));
    all.extend(advice.into_iter().map(|(at, found)| together(at, found)));
    all
}

fn harm(at: usize, found: &Found) -> u8 {
    found.harm.unwrap_or(RULES[at].harm)
}

fn problem(store: &Store, subject: &Subject, at: usize, found: &Found) -> Problem {
    let subject = found.about.as_ref().unwrap_or(subject);
    let object = match subject {
        Subject::Node(id) => store.hostname(id).to_owned(),
        Subject::Service(id) | Subject::Task(_, id) => {
            store.service(id).map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
        }
        Subject::Other => "swarm".to_owned(),
        other => store.name_of(other),
    };
    // Most messages start with the object's name, so the remainder can serve as the short form.
    let rest = || found.message.strip_prefix(&*object).map(str::to_owned);
    let brief = found.brief.clone().or_else(rest).unwrap_or_default();
    Problem {
        rule: RULES[at].id,
        severity: found.severity,
        subject: subject.clone(),
        object,
        message: found.message.clone(),
        brief,
        since: found.since,
        cause: None,
        why: found.why.clone(),
        evidence: found.evidence.clone(),
        before: None,
        remedies: found.remedies.clone(),
        to_scale: None,
        folded: Vec::new(),
        harm: harm(at, found),
        resolved: None,
        times: 1,
        quiet: None,
        noticed: None,
    }
}

/// Drops remedies that cannot work. A rollback needs a previous spec that was not itself rolled
/// back, and logs need a container that ran.
fn keep_workable(store: &Store, problem: &mut Problem) {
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
fn symptoms(store: &Store, subject: &Subject, found: &Raw) -> Option<(Problem, Option<Subject>)> {
    let mut symptoms: Vec<&(usize, Found)> =
        found.iter().filter(|(at, _)| RULES[*at].role == Role::Symptom).collect();
    // At equal severity, prefer an update symptom, whose message also has the replica counts.
    symptoms.sort_by_key(|(at, f)| {
        let rule = &RULES[*at];
        (f.is_over, Reverse((f.severity, rule.family == Family::Update, rule.harm)), *at)
    });
    let (at, head) = symptoms.first()?;
    // Current failures cannot have caused a symptom that is already resolved.
    let is_why = |at: usize| RULES[at].role == Role::Cause && !head.is_over;
    let mut causes: Vec<&(usize, Found)> = found.iter().filter(|(at, _)| is_why(*at)).collect();
    // Prefer the cause with the newest evidence. A waiting task explains the least, so it goes
    // last.
    causes.sort_by_key(|(at, f)| {
        let newest = f.evidence.iter().filter_map(|e| e.at).max();
        (RULES[*at].family == Family::Waiting, Reverse(newest), *at)
    });
    let mut main = problem(store, subject, *at, head);
    main.harm = symptoms.iter().map(|(at, f)| harm(*at, f)).max().unwrap_or(main.harm);
    let mut blames = head.blames.clone();
    if let Some((at, cause)) = causes.first() {
        main.cause = Some(RULES[*at].id);
        main.message = format!("{}: {}", main.message, cause.message);
        let why = cause.brief.as_ref().unwrap_or(&cause.message);
        if !main.brief.is_empty() {
            main.brief = format!("{}: {why}", main.brief);
        }
        main.why = if main.why.is_empty() {
            cause.why.clone()
        } else {
            format!("{} {}", main.why, cause.why)
        };
        // The cause's evidence and remedies are more specific, so list them first.
        let mut evidence = cause.evidence.clone();
        evidence.extend(main.evidence.drain(..).filter(|e| !cause.evidence.contains(e)));
        main.evidence = evidence;
        let mut remedies = cause.remedies.clone();
        let known = |remedies: &[(Remedy, String)], r| remedies.iter().any(|(k, _)| *k == r);
        for (remedy, words) in main.remedies.drain(..) {
            if !known(&remedies, remedy) {
                remedies.push((remedy, words));
            }
        }
        main.remedies = remedies;
        blames = cause.blames.clone().or(blames);
    } else if blames.is_none()
        && !store.tasks_refused()
        && matches!(main.rule, "service-down" | "service-below")
        && !main.message.ends_with(NEXT_STARTS)
    {
        main.message += ": tasks are not starting";
    }
    main.evidence.truncate(8);
    keep_workable(store, &mut main);
    main.folded = symptoms[1..]
        .iter()
        .chain(causes.iter().skip(1))
        .map(|(at, f)| Arc::new(problem(store, subject, *at, f)))
        .collect();
    Some((main, blames))
}

/// Groups problems under the node, quorum or network problem that explains them.
fn blame(heads: Vec<Head>) -> Vec<Arc<Problem>> {
    const LOST: [&str; 3] = ["node-down", "node-disconnected", "disk-full"];
    // These findings describe the same incident when their node is lost.
    const SAME: [&str; 3] = ["manager-unreachable", "cert-expiry", "node-flapping"];
    let lost: HashMap<Subject, usize> = heads
        .iter()
        .enumerate()
        .filter(|(_, head)| LOST.contains(&head.problem.rule))
        .map(|(at, head)| (head.problem.subject.clone(), at))
        .collect();
    let quorum = heads.iter().position(|h| h.problem.family() == Some(Family::Quorum));
    let leaderless = heads.iter().position(|h| h.problem.rule == "quorum-lost");
    let mut into: Vec<Option<usize>> = vec![None; heads.len()];
    for (at, Head { problem, blames, .. }) in heads.iter().enumerate() {
        if LOST.contains(&problem.rule) {
            continue;
        }
        let blamed = blames.as_ref().and_then(|subject| lost.get(subject));
        let same = SAME.contains(&problem.rule).then(|| lost.get(&problem.subject)).flatten();
        into[at] = blamed.or(same).copied();
        if into[at].is_none() && problem.rule == "manager-unreachable" {
            into[at] = quorum;
        }
        if into[at].is_none() && waits_unexplained(problem) {
            into[at] = leaderless;
        }
    }
    // Report a full network under the service that cannot get an address on it.
    for (at, full) in heads.iter().enumerate().filter(|(_, h)| h.problem.rule == "network-full") {
        let lacks =
            |(_, head): &(usize, &Head)| head.blames.as_ref() == Some(&full.problem.subject);
        let lacking = heads.iter().enumerate().filter(lacks);
        into[at] = lacking.min_by(|a, b| by_harm(&a.1.problem, &b.1.problem)).map(|(to, _)| to);
    }
    let toll_at: Vec<usize> = heads.iter().map(|head| head.toll_at).collect();
    let mut kept: Vec<Option<Arc<Problem>>> = heads.into_iter().map(|h| Some(h.problem)).collect();
    for at in 0..kept.len() {
        if let Some(to) = into[at]
            && let Some(problem) = kept[at].take()
            && let Some(head) = &mut kept[to]
        {
            let head = Arc::make_mut(head);
            if let Some(way) = way_without(&problem)
                && !head.remedies.iter().any(|(remedy, _)| *remedy == way.0)
            {
                head.remedies.insert(0, way);
            }
            head.severity = head.severity.max(problem.severity);
            head.harm = head.harm.max(problem.harm);
            // List the steps that restore quorum before those for a single node.
            if problem.family() == Some(Family::Quorum) {
                head.remedies.splice(0..0, problem.remedies.iter().cloned());
            }
            head.folded.push(problem);
        }
    }
    let took = |p: &Problem| LOST.contains(&p.rule) || p.family() == Some(Family::Quorum);
    let all = kept.into_iter().zip(toll_at).filter_map(|(head, at)| Some((head?, at)));
    let mut all: Vec<(Arc<Problem>, usize)> = all.collect();
    for (head, toll_at) in all.iter_mut().filter(|(p, _)| took(p) && !p.folded.is_empty()) {
        let head = Arc::make_mut(head);
        head.folded.sort_by(by_harm);
        if LOST.contains(&head.rule) {
            let toll = toll(&head.folded);
            head.message.insert_str(*toll_at, &toll);
            let state = match head.rule {
                "node-down" => "is down",
                "disk-full" => "has no disk space left",
                _ => "is disconnected",
            };
            if !toll.is_empty() {
                head.brief = format!(" {state}{toll}");
            }
        } else if head.rule == "quorum-lost" {
            head.message += &toll(&head.folded);
        }
    }
    all.into_iter().map(|(head, _)| head).collect()
}

/// Returns true if a service is missing tasks or updating slowly, with no known cause other than
/// waiting tasks. Lost quorum explains this, because no task starts without a leader.
fn waits_unexplained(problem: &Problem) -> bool {
    let waits = ["service-down", "service-below", "global-missing", "update-slow"];
    let cause = problem.cause.and_then(rule);
    waits.contains(&problem.rule) && cause.is_none_or(|cause| cause.family == Family::Waiting)
}

/// Returns the remedy for a service that can only run on the lost node.
fn way_without(problem: &Problem) -> Option<(Remedy, String)> {
    let mut ways = problem.remedies.iter().filter(|_| problem.cause == Some("no-node-available"));
    let (_, words) = ways.find(|(remedy, _)| *remedy == Remedy::Node)?;
    Some((Remedy::Node, format!("{words} ({} can't run anywhere else)", problem.object)))
}

/// Summarizes the consequences of a problem, for example
/// `; shop_db is down; 3 services are missing replicas`.
fn toll(folded: &[Arc<Problem>]) -> String {
    // Also match a symptom that was grouped under an update problem of the same service.
    let is = |p: &Problem, rule: &str| {
        p.rule == rule || p.folded.iter().any(|f| f.rule == rule && f.subject == p.subject)
    };
    let named = |rule: &str| -> Vec<&str> {
        folded.iter().filter(|p| is(p, rule)).map(|p| &*p.object).collect()
    };
    let mut said = String::new();
    if folded.iter().any(|p| p.rule == "quorum-risk") {
        said += "; quorum at risk: can't lose another manager";
    }
    let down = named("service-down");
    if !down.is_empty() {
        said += &format!(
            "; {} {} down",
            names(down.iter().copied()),
            if down.len() == 1 { "is" } else { "are" }
        );
    }
    let short = named("service-below").len() + named("global-missing").len();
    if short > 0 {
        said += &format!("; {} missing replicas", count(short, "service is", "services are"));
    }
    said
}

/// Merges one rule's advice for several objects into a single problem.
fn together(at: usize, mut found: Vec<Arc<Problem>>) -> Arc<Problem> {
    found.sort_unstable_by(|a, b| a.object.cmp(&b.object));
    if let [_] = found.as_slice() {
        return found.remove(0);
    }
    let mut one = Problem::clone(&found[0]);
    one.subject = Subject::Other;
    one.object = format!("{} objects", found.len());
    let all = names(found.iter().map(|p| &*p.object));
    one.message = format!("{}: {} ({all})", RULES[at].catches, found.len());
    one.brief.clear();
    one.evidence.clear();
    one.folded = found;
    Arc::new(one)
}
