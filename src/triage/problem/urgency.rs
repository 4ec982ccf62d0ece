//! Sorts problems by urgency.

use std::{cmp::Reverse, sync::Arc};

use skep_base::sort::SharedSort;

use crate::problem::{Problem, RuleId, Severity};

/// A sort key that puts the most urgent problem first. It does not depend on observed history, so
/// a new session sorts problems the same way as a long-running one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Urgency {
    severity: Reverse<Severity>,
    impact: Reverse<(u8, usize)>,
    consequences: Reverse<usize>,
    /// True if another service may be the real cause. A process can exit because a dependency is
    /// down, whereas a missing image or node is a root cause.
    may_be_secondary: bool,
}

impl Urgency {
    /// Sorts before every problem.
    pub const HIGHEST: Self = Self {
        severity: Reverse(Severity::Critical),
        impact: Reverse((u8::MAX, usize::MAX)),
        consequences: Reverse(usize::MAX),
        may_be_secondary: false,
    };
}

impl Problem {
    /// Returns the problem's sort key. The object name and rule ID break ties.
    pub fn urgency(&self) -> (Urgency, &str, &'static str) {
        let urgency = Urgency {
            severity: Reverse(self.severity),
            impact: Reverse(self.user_impact()),
            consequences: Reverse(self.affected_count()),
            may_be_secondary: may_be_caused_by_dependency(self),
        };
        (urgency, &self.object, self.rule.as_str())
    }

    /// Returns the impact and then the traffic. Failing sites have the same impact, whichever rule
    /// reports them, so that the busiest comes first.
    pub(crate) fn user_impact(&self) -> (u8, usize) {
        let of_site = if self.traffic > 0 { RuleId::SiteFailing.rule().impact } else { 0 };
        (self.impact.max(of_site), self.traffic)
    }

    /// Returns the number of grouped problems that affect other objects.
    pub fn affected_count(&self) -> usize {
        self.related.iter().filter(|related| related.subject != self.subject).count()
    }
}

/// Sorts problems by urgency within these groups: active, suppressed, advice, resolved.
pub fn rank(problems: &mut [Arc<Problem>]) {
    // Computing a key visits the grouped problems, so it is done only once for each problem.
    problems.shared_sort_by_cached_key(|p| {
        let group = (p.resolved_at.is_some(), p.severity == Severity::Advice, p.is_suppressed());
        let (urgency, object, rule) = p.urgency();
        (group, Reverse(p.resolved_at), urgency, object.to_owned(), rule)
    });
}

/// Causes that may originate in another service, because the process starts and then fails.
const DEPENDENCY_CAUSES: [RuleId; 4] =
    [RuleId::ExitCode, RuleId::ExitZero, RuleId::Unhealthy, RuleId::StuckStarting];

/// Returns true if the problem may be caused by another service.
pub(crate) fn may_be_caused_by_dependency(problem: &Problem) -> bool {
    let kind = problem.logged_error.as_ref().and_then(|error| error.kind);
    let is_local = kind.is_some_and(|kind| !kind.involves_server());
    problem.rule == RuleId::DependencyFailing
        || !is_local && problem.cause.is_some_and(|cause| DEPENDENCY_CAUSES.contains(&cause))
}
