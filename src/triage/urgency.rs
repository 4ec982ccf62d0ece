//! Sorts problems by urgency.

use std::{cmp::Reverse, sync::Arc};

use super::{Problem, Severity, changed_before::needs_others};

/// A sort key that puts the most urgent problem first. It does not depend on observed history, so
/// a new session sorts problems the same way as a long-running one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Urgency {
    severity: Reverse<Severity>,
    harm: Reverse<u8>,
    consequences: Reverse<usize>,
    /// True if another service may be the real cause. A process can exit because a dependency is
    /// down, whereas a missing image or node is a root cause.
    may_be_victim: bool,
}

impl Urgency {
    /// Sorts before every problem.
    pub const MOST: Self = Self {
        severity: Reverse(Severity::Critical),
        harm: Reverse(u8::MAX),
        consequences: Reverse(usize::MAX),
        may_be_victim: false,
    };
}

impl Problem {
    /// Returns the problem's sort key. The object name and rule ID break ties.
    pub fn urgency(&self) -> (Urgency, &str, &'static str) {
        let urgency = Urgency {
            severity: Reverse(self.severity),
            harm: Reverse(self.harm),
            consequences: Reverse(self.others()),
            may_be_victim: needs_others(self),
        };
        (urgency, &self.object, self.rule)
    }

    /// Returns the number of grouped problems that affect other objects.
    pub fn others(&self) -> usize {
        self.folded.iter().filter(|folded| folded.subject != self.subject).count()
    }
}

/// Sorts problems by urgency within these groups: active, acknowledged or muted, advice, resolved.
pub(crate) fn rank(problems: &mut [Arc<Problem>]) {
    problems.sort_by(|a, b| {
        let over = |p: &Problem| p.resolved.is_some();
        let known = |p: &Problem| p.quiet.is_some();
        let advice = |p: &Problem| p.severity == Severity::Advice;
        (over(a), advice(a), known(a))
            .cmp(&(over(b), advice(b), known(b)))
            .then(b.resolved.cmp(&a.resolved))
            .then_with(|| a.urgency().cmp(&b.urgency()))
    });
}
