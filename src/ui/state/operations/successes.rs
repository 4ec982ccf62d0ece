//! Decides when a successful action leaves the Actions panel. The Actions page still lists it.

use std::{collections::BTreeMap, time::Duration};

use skep_action::follow::{ActionTracker, MaintenanceStatus, Phase, PlanStatus};
use skep_cluster::Timestamp;
use skep_session::lifecycle::StackOperation;

use crate::state::cluster::Cluster;

/// How long the panel shows a success.
const DISPLAY_TIME: Duration = Duration::from_secs(15);
/// How long the panel shows a rollout, which includes the first comparison of its access logs.
const ROLLOUT_DISPLAY_TIME: Duration = Duration::from_secs(30);
/// How long the panel shows the removal of a service, with the key that recreates it.
const REMOVAL_DISPLAY_TIME: Duration = Duration::from_secs(120);

/// When each action that needs no more attention leaves the panel, by start time and title.
#[derive(Default)]
pub(crate) struct Successes(BTreeMap<(Timestamp, String), Timestamp>);

impl Cluster {
    /// Records the actions that have succeeded, and forgets those that no longer count.
    pub(crate) fn record_successes(&mut self) {
        let runner = &self.operations.runner;
        let mut successes = BTreeMap::new();
        let mut add = |started_at, title: &str, display_time| {
            let action = (started_at, title.to_owned());
            let known = self.operations.successes.0.get(&action).copied();
            successes.insert(action, known.unwrap_or(self.now().saturating_add(display_time)));
        };

        for follow in runner.follows.iter().filter(|follow| self.is_plain_success(follow)) {
            let time = if follow.has_removed_service() {
                REMOVAL_DISPLAY_TIME
            } else if self.operations.requests_of(follow).is_some() {
                ROLLOUT_DISPLAY_TIME
            } else {
                DISPLAY_TIME
            };
            add(follow.started_at, &follow.title, time);
        }
        for stack in runner.stacks.iter().filter(|stack| self.is_plain_plan(stack)) {
            add(stack.follow.started_at, &stack.follow.title, DISPLAY_TIME);
        }
        for target in runner.unwritten.iter().filter(|target| !target.outcome.is_failure()) {
            add(target.at, &target.outcome.title, DISPLAY_TIME);
        }
        for job in self.operations.jobs.iter().filter(|job| job.is_plain_success()) {
            add(job.started_at, &job.title, DISPLAY_TIME);
        }
        if let Some(tracker) = &runner.maintenance
            && matches!(tracker.status, MaintenanceStatus::Done)
            && tracker.failure.is_none()
        {
            add(tracker.started_at, tracker.title(), DISPLAY_TIME);
        }
        self.operations.successes = Successes(successes);
    }

    /// Returns true if the action has succeeded and needs no more attention.
    pub(crate) fn is_success(&self, started_at: Timestamp, title: &str) -> bool {
        self.operations.successes.0.contains_key(&(started_at, title.to_owned()))
    }

    /// Returns true if the action succeeded so long ago that the panel no longer shows it.
    pub(crate) fn has_left_panel(&self, started_at: Timestamp, title: &str) -> bool {
        let leaves_at = self.operations.successes.0.get(&(started_at, title.to_owned()));
        leaves_at.is_some_and(|leaves_at| *leaves_at <= self.now())
    }

    /// Returns true if the action succeeded, has no warning, and has left no canary policy behind.
    fn is_plain_success(&self, follow: &ActionTracker) -> bool {
        let demoted = || self.lost_to_demotion();
        follow.phase == Phase::Done
            && follow.note().is_none()
            && !self.operations.has_new_errors(follow)
            && follow.audit_error.is_none()
            && !self.leaves_failing_requests(follow)
            && follow.restore_policy_change(self.model.live()).is_none()
            && follow.target.node().is_none_or(|node| demoted().as_ref() != Some(node))
    }

    /// Like [`Self::is_plain_success`], for a plan with several steps.
    fn is_plain_plan(&self, operation: &StackOperation) -> bool {
        let plan = &operation.follow;
        matches!(plan.status(), PlanStatus::Converged)
            && plan.audit_error.is_none()
            && plan.removal.note.is_none()
            && plan.remaining_difference.is_none()
            && !plan.has_new_errors
            && !plan.services.iter().any(|service| self.leaves_failing_requests(service))
            && operation.policies_to_restore(self.model.live()).is_empty()
    }
}
