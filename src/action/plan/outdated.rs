//! Detects when a plan on screen has become outdated and understates the impact of its change.

use std::collections::HashSet;

use super::{
    Change, Confirm, Document, Plan, Severity, StackAction, StackPlan, Warning, WarningKey,
    stack::StackWarningKey,
};
use crate::cluster::Leaving;

/// Returns true if any count has more than doubled. Smaller differences are ignored because
/// failing tasks come and go.
fn grew<const N: usize>(shown: [u64; N], now: [u64; N]) -> bool {
    shown.into_iter().zip(now).any(|(shown, now)| now > 2 * shown)
}

impl Plan {
    /// Returns the documents and the change needed to rebuild this plan.
    pub fn parts(&self) -> Option<(&[Document], &Change)> {
        Some((&self.documents, &self.steps.first()?.change))
    }

    /// Returns true if `later`, a newer plan for the same change, has a larger impact or new risks.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        later.steps.len() < self.steps.len()
            || grew(self.harm(), later.harm())
            // Pending tasks may have started in the meantime, and would now be stopped.
            || self.restarting == 0 && later.restarting > 0
            || later.managers < self.managers
            || self.confirm == Confirm::Yes && later.confirm != Confirm::Yes
            || !later.warning_keys().is_subset(&self.warning_keys())
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn succeed(&mut self, outdated: &Self) {
        self.seen.extend(outdated.warning_keys());
    }

    /// Returns the keys of the warnings in this plan and its predecessors. Notes are left out,
    /// because a new note is no reason to ask for another confirmation.
    fn warning_keys(&self) -> HashSet<WarningKey> {
        let warnings = self.warnings.iter().filter(|warning| warning.severity() > Severity::Note);
        warnings.flat_map(Warning::keys).chain(self.seen.iter().cloned()).collect()
    }

    /// Returns three counts: running tasks that stop, evicted tasks that no other node can run, and
    /// services that are down until they are rescheduled.
    fn harm(&self) -> [u64; 3] {
        let leaving = self.steps.iter().flat_map(|step| &step.leaving).filter(|one| !one.global);
        let ends = |one: &&Leaving| one.running > 0 && one.elsewhere == 0;
        [
            self.ending,
            leaving.clone().map(|one| one.tasks.saturating_sub(one.moves())).sum(),
            leaving.filter(ends).count() as u64,
        ]
    }
}

impl StackPlan {
    /// Returns true if `later`, a newer plan for the same stack, has a larger impact or new risks.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        let ending = |plan: &Self| {
            let ends = [StackAction::Remove, StackAction::Replace];
            let changes = plan.changes.iter().filter(|change| ends.contains(&change.action));
            changes.filter_map(|change| change.restarts).sum::<u64>()
        };
        later.impossible.iter().any(|blocker| !self.impossible.contains(blocker))
            || grew([ending(self)], [ending(later)])
            || self.confirm == Confirm::Yes && later.confirm != Confirm::Yes
            || !later.warning_keys().is_subset(&self.warning_keys())
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn succeed(&mut self, outdated: &Self) {
        self.seen.extend(outdated.warning_keys());
    }

    /// Returns the keys of the warnings in this plan and its predecessors, each with the name of
    /// its object. Unchanged objects are left out.
    fn warning_keys(&self) -> HashSet<(String, StackWarningKey)> {
        let written = self.changes.iter().filter(|change| change.action != StackAction::Unchanged);
        let objects = written.map(|change| (change.name.as_str(), &change.warnings));
        let keys = objects.chain([("", &self.warnings)]).flat_map(|(name, warnings)| {
            warnings
                .iter()
                .flat_map(|warning| warning.keys())
                .map(move |key| (name.to_owned(), key))
        });
        keys.chain(self.seen.iter().cloned()).collect()
    }
}
