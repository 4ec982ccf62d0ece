//! The edges from a problem to its cause in another object, and the groups and chains
//! that they form.

use std::{collections::HashMap, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{Store, Subject};

use super::grouping::compare_by_impact;
use crate::{
    problem::{CauseEdge, Family, Problem, Remedy, RuleId, ServerFault},
    rules::stuck::waits_for_its_node,
};

impl CauseEdge {
    /// Returns true if the edge leads to `problem`, which is one of the problems of its object.
    fn leads_to(&self, problem: &Problem) -> bool {
        use RuleId as R;
        match self {
            Self::NodeFailure(_) | Self::OnlyNode(_) => {
                matches!(
                    problem.rule,
                    R::NodeDown | R::NodeDisconnected | R::DiskFull | R::NodeStalled
                )
            }
            Self::NoAddress(_) => false,
            // Between two crashes, the server is not reported as down.
            Self::Server(_, ServerFault::Down) if problem.rule == R::CrashLoop => true,
            Self::Server(..) | Self::Stop { .. } => problem.is_service_down(),
            Self::Proxy(_) => {
                problem.is_service_down()
                    || matches!(problem.rule, R::ProxyBroken | R::ContainerPaused)
            }
            Self::Backend(_) => {
                let is_broken = matches!(
                    problem.rule,
                    R::RouteBroken
                        | R::RouteDegraded
                        | R::ContainerPaused
                        | R::DependencyFailing
                        | R::NameAmbiguous
                );
                is_broken || problem.is_service_down() || problem.is_about_requests()
            }
            Self::Quorum => problem.family() == Family::Quorum,
        }
    }
}

impl Problem {
    /// Ranks the problems of one object that an edge leads to. Failing requests explain the least.
    fn rank_as_cause(&self) -> (bool, u8) {
        (!self.is_about_requests(), self.impact)
    }

    /// Returns the problems from the grouped problem `effect` to this one, along their edges.
    pub(crate) fn path_from<'p>(&'p self, effect: &'p Self) -> Vec<&'p Self> {
        let cause_of = |problem: &&'p Self| {
            let edge = problem.caused_by.as_ref()?;
            let candidates = self.with_related().filter(|other| other.subject == edge.subject());
            candidates
                .filter(|other| edge.leads_to(other))
                .max_by_key(|other| other.rank_as_cause())
        };
        let path = std::iter::successors(Some(effect), cause_of).take(self.related.len());
        path.take_while(|problem| problem.subject != self.subject).chain([self]).collect()
    }
}

/// Groups each problem under the root cause that its edges lead to.
pub(crate) fn group_by_cause(store: &Store, mut problems: Vec<Arc<Problem>>) -> Vec<Arc<Problem>> {
    let parents = follow_edges(store, &mut problems);
    let mut effects: HashMap<usize, Vec<Arc<Problem>>> = HashMap::new();
    for (index, problem) in problems.iter().enumerate().filter(|(at, _)| parents[*at].is_some()) {
        effects.entry(root_of(index, &parents)).or_default().push(Arc::clone(problem));
    }
    let roots = problems.into_iter().enumerate().filter(|(index, _)| parents[*index].is_none());
    let groups = roots.map(|(index, mut root)| {
        if let Some(effects) = effects.remove(&index) {
            add_effects(Arc::make_mut(&mut root), effects);
        }
        root
    });
    groups.collect()
}

/// Returns the index of each problem's direct cause, and records in the problem which
/// edge led there.
fn follow_edges(store: &Store, problems: &mut [Arc<Problem>]) -> Vec<Option<usize>> {
    let has_leader = problems.iter().all(|problem| problem.rule != RuleId::QuorumLost);
    let mut by_subject: HashMap<Subject, Vec<usize>> = HashMap::new();
    for (index, problem) in problems.iter().enumerate() {
        by_subject.entry(problem.subject.clone()).or_default().push(index);
    }
    let edges = problems.iter().map(|problem| edges_of(store, problem, has_leader)).enumerate();
    let mut edges = Vec::from_iter(edges.filter(|(_, edges)| !edges.is_empty()));
    // Services can wait for each other. The edge that would close such a cycle is dropped, and a
    // fixed order keeps the same service at the root.
    edges.shared_sort_by_key(|(index, _)| &problems[*index].object);
    let mut parents = vec![None; problems.len()];
    for (index, edges) in edges {
        let cause = edges.into_iter().find_map(|edge| {
            let candidates = by_subject.get(&edge.subject())?.iter().copied();
            // A slow site explains no failure.
            let causes = candidates.filter(|at| {
                edge.leads_to(&problems[*at]) && problems[*at].rule != RuleId::SiteSlow
            });
            let cause = causes.max_by_key(|at| problems[*at].rank_as_cause())?;
            (root_of(cause, &parents) != index).then_some((cause, edge))
        });
        if let Some((cause, edge)) = cause {
            parents[index] = Some(cause);
            if problems[index].caused_by.as_ref() != Some(&edge) {
                Arc::make_mut(&mut problems[index]).caused_by = Some(edge);
            }
        }
    }
    // A full network matters only to its services, so group it under the worst affected one.
    for (index, full) in problems.iter().enumerate().filter(|(_, p)| p.rule == RuleId::NetworkFull)
    {
        let lacking = (0..problems.len()).filter(|at| problems[*at].is_caused_by(&full.subject));
        parents[index] = lacking.min_by(|a, b| compare_by_impact(&problems[*a], &problems[*b]));
    }
    parents
}

/// Returns the edge that the rule has named, followed by those that the kind of problem implies.
fn edges_of(store: &Store, problem: &Problem, has_leader: bool) -> Vec<CauseEdge> {
    let implied = match (problem.rule, &problem.subject) {
        (RuleId::ManagerUnreachable, Subject::Node(id)) => {
            vec![CauseEdge::NodeFailure(id.clone()), CauseEdge::Quorum]
        }
        (RuleId::CertExpiry | RuleId::NodeFlapping, Subject::Node(id)) => {
            vec![CauseEdge::NodeFailure(id.clone())]
        }
        (_, Subject::Service(id)) if problem.is_about_requests() => {
            let routes = store.wiring().routes_to(id);
            let proxies = routes.filter_map(|route| route.router()?.proxy.as_ref());
            let proxies = proxies.cloned().map(CauseEdge::Proxy);
            [CauseEdge::Backend(id.clone())].into_iter().chain(proxies).collect()
        }
        (_, Subject::Service(id))
            if has_leader
                && problem.cause.is_some_and(|cause| cause.rule().family == Family::Waiting) =>
        {
            let waiting =
                store.tasks_of(id).filter(|task| task.is_wanted() && waits_for_its_node(task));
            waiting
                .filter_map(|task| task.node.clone())
                .take(1)
                .map(CauseEdge::NodeFailure)
                .collect()
        }
        // No task starts without a leader.
        _ if !has_leader && is_waiting_without_cause(problem) => vec![CauseEdge::Quorum],
        _ => Vec::new(),
    };
    problem.caused_by.iter().cloned().chain(implied).collect()
}

/// Returns true if a service is missing tasks or updating slowly, with no known cause other than
/// waiting tasks.
fn is_waiting_without_cause(problem: &Problem) -> bool {
    let shortage_rules =
        [RuleId::ServiceDown, RuleId::ServiceBelow, RuleId::GlobalMissing, RuleId::UpdateSlow];
    shortage_rules.contains(&problem.rule)
        && problem.cause.is_none_or(|cause| cause.rule().family == Family::Waiting)
}

pub(crate) fn root_of(index: usize, parents: &[Option<usize>]) -> usize {
    std::iter::successors(Some(index), |at| parents[*at]).last().unwrap_or(index)
}

pub(crate) fn add_effects(root: &mut Problem, mut effects: Vec<Arc<Problem>>) {
    effects.shared_sort_by(compare_by_impact);
    for effect in &effects {
        if let Some(remedy) = pinned_service_remedy(effect)
            && root.remedies.iter().all(|(known, _)| *known != remedy.0)
        {
            root.remedies.insert(0, remedy);
        }
        // The user has accepted the effects of a planned stop.
        if !matches!(effect.caused_by, Some(CauseEdge::Stop { is_planned: true, .. })) {
            root.severity = root.severity.max(effect.severity);
        }
        root.impact = root.impact.max(effect.impact);
        root.traffic = root.traffic.max(effect.traffic);
    }
    // The steps that restore quorum come before those for a single node.
    let quorum = effects.iter().filter(|effect| effect.family() == Family::Quorum);
    root.remedies.splice(0..0, quorum.flat_map(|effect| effect.remedies.iter().cloned()));
    root.related.append(&mut effects);
    root.related.shared_sort_by(compare_by_impact);
    root.render();
}

/// Returns the remedy for a service that can only run on the lost node.
fn pinned_service_remedy(problem: &Problem) -> Option<(Remedy, String)> {
    let mut candidates =
        problem.remedies.iter().filter(|_| problem.cause == Some(RuleId::NoNodeAvailable));
    let (_, description) = candidates.find(|(remedy, _)| *remedy == Remedy::Node)?;
    Some((Remedy::Node, format!("{description} ({} can't run anywhere else)", problem.object)))
}
