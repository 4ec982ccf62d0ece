//! Finds the failed action or canary rollout that a key in the Actions panel applies to.

use skep_action::plan::Change;
use skep_cluster::{ServiceId, TaskId};

use crate::state::cluster::Cluster;

impl Cluster {
    /// Returns the task whose log best explains the most recent action, with its service.
    pub(crate) fn most_relevant_task(&self) -> Option<(ServiceId, TaskId)> {
        let candidates = self.operations.runner.trackers().filter_map(|f| {
            Some((f.started_at, (f.target.service()?.clone(), f.task_for_logs()?.clone())))
        });
        candidates.max_by_key(|(started_at, _)| *started_at).map(|(_, task)| task)
    }

    /// Returns true if there is a failed action or a removal to undo.
    pub(crate) fn can_roll_back_action(&self) -> bool {
        self.operations.stack_to_roll_back().is_some()
            || self.rollback_change().is_some()
            || self.operations.last_removed_service(self.model.live()).is_some()
    }

    /// Returns the change that rolls back the most recent failed action or canary rollout.
    pub(crate) fn rollback_change(&self) -> Option<(ServiceId, Change)> {
        self.operations.runner.follows.iter().rev().filter(|f| f.can_be_undone()).find_map(|f| {
            let service = self.model.live().service(f.target.service()?)?;
            let has_failed = f.failing().is_some() || self.operations.has_new_errors(f);
            let failed = has_failed.then(|| f.step().reverting_change_in(self.model.live()));
            let change = f.undo_change().or(failed).filter(|_| !service.was_auto_rolled_back())?;
            Some((service.id.clone(), change))
        })
    }

    /// Returns the change that restores an update policy that a canary rollout replaced.
    pub(crate) fn policy_to_restore(&self) -> Option<(ServiceId, Change)> {
        self.operations.runner.follows.iter().rev().find_map(|f| {
            let policy = f.restore_policy_change(self.model.live())?;
            Some((f.target.service()?.clone(), policy))
        })
    }

    /// Returns the label for the key that restores update policies, if a canary
    /// rollout replaced any.
    pub(crate) fn restore_policy_label(&self) -> Option<&'static str> {
        if let Some((operation, _)) = self.operations.canary_stack(self.model.live()) {
            let is_finished = operation.follow.is_finished();
            return Some(if is_finished { "restore policies" } else { "promote canary" });
        }
        self.policy_to_restore().map(|(_, change)| {
            if change.is_promotion() { "promote canary" } else { "restore policy" }
        })
    }
}
