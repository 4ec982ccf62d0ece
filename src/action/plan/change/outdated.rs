//! Decides whether a confirmation still covers a plan that has been built again.
//!
//! A plan is outdated if the new one writes something else, or is riskier. The tasks of a service
//! in a crash loop come and go, and that alone outdates no plan.

use std::collections::HashSet;

use skep_cluster::{Store, spec::same_spec};

use super::{Plan, Step};
use crate::{
    plan::{
        effects::Prediction,
        review::churn::{Excused, has_more_than_doubled},
        risk::{Warning, WarningKey},
    },
    spec::StackObject,
};

/// The effect of a plan on the tasks of one service, or of all of them.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::plan) struct TaskImpact {
    /// Running tasks that stop without a replacement on the same node or in the same slot.
    pub stopped: u64,
    /// Running tasks that are replaced or stopped.
    restarted: u64,
    /// Evicted tasks that no other node can run.
    stranded: u64,
    /// Services that are down until they are rescheduled.
    interrupted: u64,
}

impl TaskImpact {
    pub fn stops_tasks(&self) -> bool {
        self.stopped + self.restarted > 0
    }

    fn plus(self, other: Self) -> Self {
        Self {
            stopped: self.stopped + other.stopped,
            restarted: self.restarted + other.restarted,
            stranded: self.stranded + other.stranded,
            interrupted: self.interrupted + other.interrupted,
        }
    }

    fn is_exceeded_by(self, later: Self) -> bool {
        has_more_than_doubled(self.stopped, later.stopped)
            || has_more_than_doubled(self.stranded, later.stranded)
            || has_more_than_doubled(self.interrupted, later.interrupted)
            // Pending tasks may have started in the meantime, and would now be stopped.
            || self.restarted == 0 && later.restarted > 0
    }
}

/// Returns true if both lists make the same writes to the same objects.
pub(in crate::plan) fn are_same_writes(shown: &[Step], later: &[Step]) -> bool {
    let is_same = |(shown, later): (&Step, &Step)| {
        let has_same_specs = if shown.target.kind() == StackObject::Service.as_str() {
            same_spec(&shown.before, &later.before) && same_spec(&shown.after, &later.after)
        } else {
            // The engine adds its own state to what it reports about a network.
            shown.after == later.after
        };
        shown.target == later.target && has_same_specs
    };
    shown.len() == later.len() && shown.iter().zip(later).all(is_same)
}

impl Plan {
    /// Adds the effect that `prediction` has on the object called `name`, or on the services that
    /// leave it.
    pub(in crate::plan) fn record_task_impact(
        &mut self,
        name: &str,
        prediction: &Prediction,
        store: &Store,
    ) {
        let mut add = |name: &str, impact: TaskImpact| {
            let total = self.task_impacts.entry(name.to_owned()).or_default();
            *total = total.plus(impact);
        };

        let mut evicted = 0;
        for eviction in &prediction.leaving {
            let Some(service) = store.service(&eviction.service) else { continue };
            let mut impact = TaskImpact { stopped: eviction.tasks, ..TaskImpact::default() };
            if !eviction.global {
                impact.stranded = eviction.tasks.saturating_sub(eviction.successful_moves());
                impact.interrupted =
                    u64::from(eviction.running > 0 && eviction.running_elsewhere == 0);
            }
            evicted += eviction.tasks;
            add(&service.name, impact);
        }

        let stopped = prediction.stops.saturating_sub(evicted);
        add(name, TaskImpact { stopped, restarted: prediction.restarts, ..TaskImpact::default() });
    }

    /// Returns true if a confirmation of this plan does not cover `later`, a newer plan for the
    /// same request.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        if !later.can_be_applied() || !are_same_writes(&self.steps, &later.steps) {
            return true;
        }

        let excused = self.churn.excused(&later.churn);
        let subject = match self.steps.as_slice() {
            [step] => Some(step.name.as_str()),
            _ => None,
        };
        self.total_impact(&excused).is_exceeded_by(later.total_impact(&excused))
            || later.remaining_managers < self.remaining_managers
            || excused.finds_stricter_confirmation(&self.confirm, &later.confirm)
            || excused.finds_new_warning(&self.warning_keys(), &later.warnings, subject)
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn inherit_seen_warnings(&mut self, outdated: &Self) {
        self.seen_warnings.extend(outdated.warning_keys());
    }

    /// Returns the keys of the warnings in this plan and its predecessors.
    fn warning_keys(&self) -> HashSet<WarningKey> {
        let keys = self.warnings.iter().flat_map(Warning::keys);
        keys.chain(self.seen_warnings.iter().cloned()).collect()
    }

    fn total_impact(&self, excused: &Excused<'_>) -> TaskImpact {
        let counted = self.task_impacts.iter().filter(|(name, _)| !excused.contains(name));
        counted.map(|(_, impact)| *impact).fold(TaskImpact::default(), TaskImpact::plus)
    }
}
