//! Detects when a plan on screen has become outdated and understates the impact of its change.

use std::collections::HashSet;

use skep_cluster::scheduling::EvictionImpact;

use super::{
    Change, ConfirmMode, Document, Plan, Severity, Skipped, StackAction, StackPlan, Warning,
    WarningKey, stack::StackWarningKey,
};

/// Returns true if any count has more than doubled. Smaller differences are ignored because
/// failing tasks come and go.
fn any_more_than_doubled<const N: usize>(shown: [u64; N], current: [u64; N]) -> bool {
    shown.into_iter().zip(current).any(|(shown, current)| current > 2 * shown)
}

impl Plan {
    /// Returns the documents and the change needed to rebuild this plan.
    pub fn inputs(&self) -> Option<(&[Document], &Change)> {
        Some((&self.documents, &self.steps.first()?.change))
    }

    /// Returns true if `later`, a newer plan for the same change, has a larger impact or new risks.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        later.steps.len() < self.steps.len()
            || any_more_than_doubled(self.impact_counts(), later.impact_counts())
            // Pending tasks may have started in the meantime, and would now be stopped.
            || self.restarted_tasks == 0 && later.restarted_tasks > 0
            || later.remaining_managers < self.remaining_managers
            || self.confirm == ConfirmMode::Yes && later.confirm != ConfirmMode::Yes
            || !later.warning_keys().is_subset(&self.warning_keys())
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn inherit_seen_warnings(&mut self, outdated: &Self) {
        self.seen_warnings.extend(outdated.warning_keys());
    }

    /// Carries over the objects that the outdated plan skipped, which were not read again.
    pub fn inherit_skipped(&mut self, outdated: &Self) {
        let carry_over = |skipped: &Skipped| Skipped { is_carried_over: true, ..skipped.clone() };
        self.skipped.splice(0..0, outdated.skipped.iter().map(carry_over));
    }

    /// Returns the keys of the warnings in this plan and its predecessors. Notes are left out,
    /// because a new note is no reason to ask for another confirmation.
    fn warning_keys(&self) -> HashSet<WarningKey> {
        let warnings = self.warnings.iter().filter(|warning| warning.severity() > Severity::Note);
        warnings.flat_map(Warning::keys).chain(self.seen_warnings.iter().cloned()).collect()
    }

    /// Returns three counts: running tasks that stop, evicted tasks that no other node can run, and
    /// services that are down until they are rescheduled.
    fn impact_counts(&self) -> [u64; 3] {
        let evictions =
            self.steps.iter().flat_map(|step| &step.evictions).filter(|eviction| !eviction.global);
        let causes_downtime =
            |eviction: &&EvictionImpact| eviction.running > 0 && eviction.running_elsewhere == 0;
        [
            self.stopped_tasks,
            evictions
                .clone()
                .map(|eviction| eviction.tasks.saturating_sub(eviction.successful_moves()))
                .sum(),
            evictions.filter(causes_downtime).count() as u64,
        ]
    }
}

impl StackPlan {
    /// Returns true if `later`, a newer plan for the same stack, has a larger impact or new risks.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        let stopped_tasks = |plan: &Self| {
            let stopping_actions = [StackAction::Remove, StackAction::Replace];
            let changes =
                plan.changes.iter().filter(|change| stopping_actions.contains(&change.action));
            changes.filter_map(|change| change.restarts).sum::<u64>()
        };
        later.blockers.iter().any(|blocker| !self.blockers.contains(blocker))
            || any_more_than_doubled([stopped_tasks(self)], [stopped_tasks(later)])
            || self.confirm == ConfirmMode::Yes && later.confirm != ConfirmMode::Yes
            || !later.warning_keys().is_subset(&self.warning_keys())
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn inherit_seen_warnings(&mut self, outdated: &Self) {
        self.seen_warnings.extend(outdated.warning_keys());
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
        keys.chain(self.seen_warnings.iter().cloned()).collect()
    }
}
