//! Follows symptoms, such as failing requests, through the services behind them to their cause.
//!
//! `symptom` dates a problem, `suspects` lists the services that may have caused it, `case`
//! collects what began at that time in each of them, `judge` decides, and `describe` formats the
//! result. This file merges the symptoms that have the same cause into one problem.

mod case;
mod describe;
mod errors;
mod judge;
mod known_causes;
mod outside;
mod release;
pub(crate) mod symptom;

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, ServiceId, Store, Subject, Timestamp, evidence::ReachedLimit, logs::StatedError,
};

pub(crate) use self::known_causes::KnownCauses;
use self::{
    case::{Case, Sign},
    judge::{Verdict, judge},
    known_causes::KnownCause,
    symptom::Symptom,
};
use super::{
    edges::{add_effects, root_of},
    grouping::{compare_by_impact, problem},
};
use crate::{
    facts::suspects::MAX_TRACES,
    problem::{Family, Onset, Problem, Remedy, RuleId, Trace, TraceEnd},
};

/// The result of one trace.
struct Traced<'a> {
    /// The symptom's index in the list of problems.
    group: usize,
    case: Case<'a>,
    verdict: Verdict,
}

impl Traced<'_> {
    fn cause(&self) -> &Service {
        self.case.suspects[self.verdict.end()].service
    }

    fn trace(&self, symptom: &Arc<Problem>) -> Arc<Trace> {
        let mut hops = Vec::from_iter(
            self.verdict.path.windows(2).map(|pair| self.case.hop_between(pair[0], pair[1])),
        );
        let end = match self.verdict.cause {
            Some(Sign::Broken(_)) => TraceEnd::Problem(self.cause().id.clone()),
            Some(_) => TraceEnd::Cause,
            None => TraceEnd::Unknown,
        };
        if !matches!(end, TraceEnd::Problem(_)) {
            let last = self.case.last_hop(self.verdict.end(), self.verdict.cause.as_ref());
            // Clients often repeat the error of their server.
            let is_repetition = |error: &StatedError| {
                last.logged_error.as_ref().is_some_and(|own| error.line.contains(&*own.line))
            };
            hops.iter_mut()
                .for_each(|hop| drop(hop.logged_error.take_if(|error| is_repetition(error))));
            hops.push(last);
        }
        Arc::new(Trace { symptom: Arc::clone(symptom), hops, end })
    }

    fn passes_through(&self, service: &ServiceId) -> bool {
        self.verdict.path.iter().any(|index| self.case.suspects[*index].service.id == *service)
    }

    fn has_lead(&self, service: &ServiceId) -> bool {
        self.verdict
            .leads
            .iter()
            .any(|(index, _)| self.case.suspects[*index].service.id == *service)
    }

    /// Returns true if `other` is part of the same incident.
    fn explains(&self, other: &Self) -> bool {
        let own = self.cause();
        let cause = other.cause();
        let is_release = |t: &Self| matches!(t.verdict.cause, Some(Sign::Changed(_)));
        // A deploy often gives a web server and its worker the same image or secret.
        let is_same_release = is_release(self)
            && is_release(other)
            && own.stack == cause.stack
            && own.changes_since_previous() == cause.changes_since_previous();
        // `other` has found nothing but errors that this trace has weighed too.
        let has_only_errors = matches!(other.verdict.cause, None | Some(Sign::Logged(_)));
        let mut suspects = self.case.suspects.iter().zip(&self.case.facts);
        let is_overruled = has_only_errors
            && suspects.any(|(s, facts)| s.service.id == cause.id && !facts.errors.is_empty())
            && (self.verdict.cause.is_some()
                || self.has_lead(&cause.id) && other.case.symptom.error.is_some());
        let causes = self.verdict.cause.as_ref().zip(other.verdict.cause.as_ref());
        let is_same_outside = causes.is_some_and(|(a, b)| a.is_same_outside(b));
        // Without an onset, `other` has judged a part of this chain with less evidence.
        let is_undated_part = other.case.symptom.onset.is_none()
            && self.passes_through(&other.case.symptom.service.id);
        self.passes_through(&cause.id)
            || is_undated_part
            || is_same_release
            || is_overruled
            || is_same_outside
    }

    /// Returns true if the rule of `symptom` describes the problem better than a chain would.
    fn keeps_symptom(&self, symptom: &Problem) -> bool {
        let has_found_limit =
            matches!(self.verdict.cause, Some(Sign::Limit(_))) && symptom.family() == Family::Log;
        let stays_in_service =
            self.verdict.end() == 0 && !has_found_limit || self.verdict.cause.is_none();
        !symptom.is_about_requests() && (stays_in_service || symptom.caused_by.is_some())
    }

    /// Returns true if `problem` is the same failure as the symptom, as the site's proxy logs it.
    fn is_seen_by_proxy(&self, problem: &Problem) -> bool {
        let backend = &self.case.symptom.service.id;
        let mut proxies = self
            .case
            .store
            .wiring()
            .routes_to(backend)
            .filter_map(|route| route.router()?.proxy.as_ref());
        problem.rule == RuleId::DependencyFailing
            && problem.is_caused_by(&Subject::Service(backend.clone()))
            && proxies.any(|proxy| problem.subject.service() == Some(proxy))
    }

    /// Returns true if `problem` reports the measurement that this trace has found.
    fn is_repeated_by(&self, problem: &Problem) -> bool {
        match (problem.rule, &problem.subject, &self.verdict.cause) {
            (
                RuleId::CpuThrottled | RuleId::MemoryNearLimit | RuleId::ErrorsOnOneNode,
                Subject::Service(id),
                Some(_),
            ) => self.passes_through(id),
            (RuleId::CpuThrottled, Subject::Service(id), None) => self.has_lead(id),
            (
                RuleId::NodeDiskLow,
                Subject::Node(node),
                Some(Sign::Limit(ReachedLimit::Space { .. } | ReachedLimit::Inodes { .. })),
            ) => {
                self.case.store.tasks_on(node).any(|t| t.is_live() && t.service == self.cause().id)
            }
            _ => false,
        }
    }

    /// Returns the problem that states the cause. It keeps the symptom's rule if the symptom is
    /// about requests or the cause is in the same service. Otherwise, it is `dependency-failing`.
    fn cause_problem(&self, symptom: &Arc<Problem>) -> Problem {
        let case = &self.case;
        let cause = self.cause();
        let sign = self.verdict.cause.as_ref();
        let trace = self.trace(symptom);
        let mut finding = case.finding(&self.verdict);
        // A slowdown that came before an outage doesn't date it.
        let findings = symptom
            .own_findings()
            .filter(|own| own.rule != RuleId::SiteSlow || own.rule == symptom.rule);
        finding.since = match symptom.since {
            Onset::At(_) if symptom.is_about_requests() => symptom.since,
            _ => findings.fold(finding.since, |at, own| at.or_earlier(own.since)),
        };
        finding.logged_error = trace.hops.iter().rev().find_map(|hop| hop.logged_error.clone());
        match sign {
            Some(sign) => {
                let condition = finding.wording.statement.text();
                let effect = symptom.summary();

                // A short form may be cut, and a change alone doesn't say that anything is wrong.
                let is_own_change = matches!(sign, Sign::Changed(_))
                    && symptom.subject.service() == Some(&cause.id);
                let brief = match symptom.wording.statement.as_predicate() {
                    Some(fault) if is_own_change => format!(" {fault}; it {condition}"),
                    _ => format!(" {condition}; {effect}"),
                };
                finding.wording.brief = Some(brief);
                finding.wording.details = Some(effect);
            }
            None => finding.wording.statement = symptom.summary().into(),
        }
        let keeps_rule = symptom.is_about_requests() || self.verdict.end() == 0;
        let rule = if keeps_rule { symptom.rule } else { RuleId::DependencyFailing };
        let subject = Subject::Service(cause.id.clone());
        let mut root = problem(case.store, &subject, rule as usize, &finding);
        root.preceding_change =
            case.blamed_change(&self.verdict).map(|c| c.describe(cause, case.store));
        Problem {
            trace: Some(trace),
            leads: case.leads(&self.verdict),
            outside_cause: case.outside_cause(&self.verdict),
            ..root
        }
    }

    /// Adds the verdict to a `symptom` that stays the problem.
    fn annotate(&self, symptom: &mut Problem) {
        let case = &self.case;
        let verdict = &self.verdict;
        symptom.leads = case.leads(verdict);
        symptom.outside_cause = case.outside_cause(verdict);
        if symptom.family() == Family::Log && verdict.end() == 0 {
            let finding = case.finding(verdict);
            symptom.preceding_change =
                case.blamed_change(verdict).map(|c| c.describe(self.cause(), case.store));
            symptom.remedies.splice(
                ..0,
                finding.remedies.into_iter().filter(|(remedy, _)| *remedy != Remedy::Logs),
            );
            symptom.fixes.extend(finding.fixes);
        }
    }
}

/// Replaces the symptoms among the grouped `problems` with one problem for each of their causes.
pub(crate) fn trace_symptoms(
    store: &Store,
    now: Timestamp,
    mut problems: Vec<Arc<Problem>>,
    known_causes: &mut KnownCauses,
) -> Vec<Arc<Problem>> {
    if !store.has_searched_logs() {
        known_causes.0.clear();
        return problems;
    }
    problems.shared_sort_by(compare_by_impact);
    let traces = follow_symptoms(store, now, &problems, known_causes);
    let parents = find_parents(&traces, &problems);

    let mut effects: BTreeMap<usize, Vec<Arc<Problem>>> = BTreeMap::new();
    let trace_of = |group| traces.iter().find(|traced| traced.group == group);
    for group in (0..problems.len()).filter(|group| parents[*group].is_some()) {
        let trace = trace_of(group).map(|traced| traced.trace(&problems[group]));
        effects
            .entry(root_of(group, &parents))
            .or_default()
            .extend(flatten(&problems[group], trace));
    }
    let roots = problems.iter().enumerate().filter(|(group, _)| parents[*group].is_none());
    let roots = roots.map(|(group, symptom)| {
        let mut root = Arc::clone(symptom);
        let mut effects = effects.remove(&group).unwrap_or_default();
        match trace_of(group)
            .filter(|traced| !matches!(traced.verdict.cause, Some(Sign::Broken(_))))
        {
            Some(traced) if !traced.keeps_symptom(symptom) => {
                root = Arc::new(traced.cause_problem(symptom));
                effects.extend(flatten(symptom, None));
            }
            Some(traced) if symptom.caused_by.is_none() => {
                traced.annotate(Arc::make_mut(&mut root))
            }
            _ => {}
        }
        if !effects.is_empty() {
            add_effects(Arc::make_mut(&mut root), effects);
        }
        root
    });
    roots.collect()
}

/// Traces each symptom. The result that best represents an incident comes first.
fn follow_symptoms<'a>(
    store: &'a Store,
    now: Timestamp,
    problems: &'a [Arc<Problem>],
    known_causes: &mut KnownCauses,
) -> Vec<Traced<'a>> {
    let mut earlier = std::mem::take(&mut known_causes.0);
    let symptoms = problems.iter().enumerate();
    let symptoms =
        symptoms.filter_map(|(group, problem)| Some((group, Symptom::of(store, problem)?)));
    let mut traces = Vec::from_iter(symptoms.take(MAX_TRACES).filter_map(|(group, symptom)| {
        let case = Case::open(store, symptom, problems, now)?;
        let mut verdict = judge(&case.facts);
        if problems[group].is_about_requests() {
            let key = problems[group].incident_key();
            let mut known = earlier.remove(&key);
            match known.as_ref().and_then(|known| known.overrule(&verdict, &case)) {
                Some(kept) => verdict = kept,
                None => known = KnownCause::of(&verdict, &case),
            }
            known_causes.0.extend(known.map(|known| (key, known)));
        }
        Some(Traced { group, verdict, case })
    }));
    traces.shared_sort_by_key(|traced| {
        let is_about_requests =
            problems[traced.group].with_related().any(Problem::is_about_requests);
        Reverse((
            is_about_requests,
            problems[traced.group].rule != RuleId::SiteSlow,
            traced.verdict.cause.as_ref().map(Sign::is_independent_of_client),
            problems[traced.group].traffic,
            traced.verdict.path.len(),
        ))
    });
    traces
}

/// Returns the index of the problem that each of `problems` is grouped under.
fn find_parents(traces: &[Traced<'_>], problems: &[Arc<Problem>]) -> Vec<Option<usize>> {
    let mut parents = vec![None; problems.len()];
    let mut attach = |group: usize, parent: usize| {
        if parents[group].is_none() && root_of(parent, &parents) != group {
            parents[group] = Some(parent);
        }
    };
    for (position, traced) in traces.iter().enumerate() {
        // A crash that nothing else explains keeps its own evidence and steps.
        let is_own_crash = traced.verdict.end() == 0 && problems[traced.group].cause.is_some();
        if let Some(Sign::Broken(parent)) = traced.verdict.cause {
            attach(traced.group, parent);
        } else if let Some(main) = traces[..position].iter().find(|main| main.explains(traced)) {
            if is_own_crash && main.cause().id == traced.cause().id {
                attach(main.group, traced.group)
            } else {
                attach(traced.group, main.group)
            }
        }
        if let Some(proxy) = problems.iter().position(|problem| traced.is_seen_by_proxy(problem)) {
            match traced.verdict.cause {
                Some(_) => attach(proxy, traced.group),
                None => attach(traced.group, proxy),
            }
        }
        let repetitions = (0..problems.len()).filter(|at| traced.is_repeated_by(&problems[*at]));
        repetitions.for_each(|group| attach(group, traced.group));
    }
    parents
}

/// Returns `group` with its `trace`, followed by the grouped problems whose key differs
/// from its own.
fn flatten(group: &Problem, trace: Option<Arc<Trace>>) -> Vec<Arc<Problem>> {
    let mut head = Problem { trace, ..group.clone() };
    let key = group.key();
    let others = Vec::from_iter(head.related.extract_if(.., |related| related.key() != key));
    [vec![Arc::new(head)], others].concat()
}
