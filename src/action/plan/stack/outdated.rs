//! Decides whether a confirmation still covers a stack's plan that has been built again.

use std::collections::HashSet;

use skep_cluster::spec::{same_spec, without_scale};

use super::{StackChange, StackPlan};
use crate::{
    plan::{
        change::outdated::are_same_writes,
        review::{
            StackAction,
            churn::{Excused, has_more_than_doubled},
        },
        risk::WarningKey,
    },
    spec::StackObject,
};

impl StackPlan {
    /// Returns true if a confirmation of this plan does not cover `later`, a newer plan for the
    /// same request.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        let has_new_blocker = later.blockers.iter().any(|blocker| !self.blockers.contains(blocker));
        if has_new_blocker
            || !are_same_writes(&self.steps(), &later.steps())
            || self.has_other_unwritten_specs_than(later)
        {
            return true;
        }

        let excused = self.churn.excused(&later.churn);
        let seen = self.warning_keys();
        let is_new = |entry @ (object, key): &(String, WarningKey)| {
            !seen.contains(entry) && !excused.explains(key, Some(object))
        };
        has_more_than_doubled(self.stopped_tasks(&excused), later.stopped_tasks(&excused))
            || excused.finds_stricter_confirmation(&self.confirm, &later.confirm)
            || later.warning_keys().iter().any(is_new)
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn inherit_seen_warnings(&mut self, outdated: &Self) {
        self.seen_warnings.extend(outdated.warning_keys());
    }

    /// Returns true if a service that neither plan writes has another spec in `later`. Docker keeps
    /// an image that someone else has set, so such a change need not lead to a write.
    fn has_other_unwritten_specs_than(&self, later: &Self) -> bool {
        let is_kept =
            |change: &&StackChange| change.kind == StackObject::Service && !change.is_written();
        let differs = |shown: &StackChange| {
            let current =
                later.changes.iter().filter(is_kept).find(|change| change.name == shown.name);
            current.is_none_or(|current| {
                !same_spec(&without_scale(&shown.after), &without_scale(&current.after))
            })
        };
        self.changes.iter().filter(is_kept).any(differs)
    }

    /// Returns the number of running tasks of the services that are removed or replaced.
    fn stopped_tasks(&self, excused: &Excused<'_>) -> u64 {
        let stopping = self.changes.iter().filter(|change| {
            matches!(change.action, StackAction::Remove | StackAction::Replace)
                && !excused.contains(&change.name)
        });
        stopping.filter_map(|change| change.restarts).sum()
    }

    /// Returns the keys of the warnings in this plan and its predecessors, each with the name of
    /// its object. Unchanged objects are left out.
    fn warning_keys(&self) -> HashSet<(String, WarningKey)> {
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
