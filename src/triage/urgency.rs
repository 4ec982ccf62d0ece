//! The order of problems: the most urgent first.

use std::{cmp::Reverse, sync::Arc};

use super::{Problem, Severity, changed_before::needs_others};

/// Urgency of a problem, the most urgent first. It depends on nothing that only a longer watch knows: a skep that has
/// just started orders as one that watched all along.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Urgency {
    severity: Reverse<Severity>,
    harm: Reverse<u8>,
    consequences: Reverse<usize>,
    /// A program that ends may lack another service; a missing image or node is nobody else's fault.
    may_be_victim: bool,
}

impl Urgency {
    /// Before every problem.
    pub const MOST: Self = Self {
        severity: Reverse(Severity::Critical),
        harm: Reverse(u8::MAX),
        consequences: Reverse(usize::MAX),
        may_be_victim: false,
    };
}

impl Problem {
    /// Its urgency, then its object and rule, which order those that are equally urgent.
    pub fn urgency(&self) -> (Urgency, &str, &'static str) {
        let urgency = Urgency {
            severity: Reverse(self.severity),
            harm: Reverse(self.harm),
            consequences: Reverse(self.others()),
            may_be_victim: needs_others(self),
        };
        (urgency, &self.object, self.rule)
    }

    /// Number of other objects that it explains.
    pub fn others(&self) -> usize {
        self.folded.iter().filter(|folded| folded.subject != self.subject).count()
    }
}

/// The most urgent first; known ones below the loud, then advice, and what is over last.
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
