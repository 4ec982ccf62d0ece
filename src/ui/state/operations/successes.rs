//! Decides when a successful action leaves the Actions panel. The Actions page still lists it.

use std::{collections::BTreeMap, time::Duration};

use skep_action::follow::{ActionTracker, MaintenanceStatus, Phase, PlanStatus, PlanTracker};
use skep_cluster::Timestamp;

use crate::state::cluster::Cluster;

/// How long the panel shows a success.
const DISPLAY_TIME: Duration = Duration::from_secs(15);

/// When each action that needs no more attention was first seen as such, by start time and title.
#[derive(Default)]
pub(crate) struct Successes(BTreeMap<(Timestamp, String), Timestamp>);

impl Cluster {
    /// Records the actions that have succeeded, and forgets those that no longer count.
    pub(crate) fn record_successes(&mut self) {
        let operations = &self.operations;
        let follows =
            operations.runner.follows.iter().filter(|follow| self.is_plain_success(follow));
        let stacks = operations.runner.stacks.iter().map(|operation| &operation.follow);
        let unwritten =
            operations.runner.unwritten.iter().filter(|target| !target.outcome.is_failure());
        let jobs = operations.jobs.iter().filter(|job| job.is_plain_success());
        let maintenance = operations.runner.maintenance.iter();
        let maintenance = maintenance.filter(|tracker| {
            matches!(tracker.status, MaintenanceStatus::Done) && tracker.failure.is_none()
        });
        let actions = (follows.map(|follow| (follow.started_at, follow.title.clone())))
            .chain(
                stacks.filter(|plan| is_plain_plan(plan)).map(|p| (p.started_at, p.title.clone())),
            )
            .chain(unwritten.map(|target| (target.at, target.outcome.title.clone())))
            .chain(jobs.map(|job| (job.started_at, job.title.clone())))
            .chain(maintenance.map(|tracker| (tracker.started_at, tracker.title().to_owned())));
        let with_time = |action| {
            let since = operations.successes.0.get(&action).copied();
            (action, since.unwrap_or(self.now()))
        };
        self.operations.successes = Successes(actions.map(with_time).collect());
    }

    /// Returns true if the action has succeeded and needs no more attention.
    pub(crate) fn is_success(&self, started_at: Timestamp, title: &str) -> bool {
        self.operations.successes.0.contains_key(&(started_at, title.to_owned()))
    }

    /// Returns true if the action succeeded so long ago that the panel no longer shows it.
    pub(crate) fn has_left_panel(&self, started_at: Timestamp, title: &str) -> bool {
        let since = self.operations.successes.0.get(&(started_at, title.to_owned()));
        since.is_some_and(|since| since.age(self.now()) >= DISPLAY_TIME)
    }

    /// Returns true if the action succeeded, has no warning, and offers no key to undo it.
    fn is_plain_success(&self, follow: &ActionTracker) -> bool {
        let demoted = || self.lost_to_demotion();
        follow.phase == Phase::Done
            && follow.note().is_none()
            && !self.operations.has_new_errors(follow)
            && follow.audit_error.is_none()
            && follow.undo_change().is_none()
            && !follow.has_removed_service()
            && follow.target.node().is_none_or(|node| demoted().as_ref() != Some(node))
    }
}

/// Like [`Cluster::is_plain_success`], for a plan with several steps.
fn is_plain_plan(plan: &PlanTracker) -> bool {
    matches!(plan.status(), PlanStatus::Converged)
        && plan.audit_error.is_none()
        && plan.removal.note.is_none()
        && plan.remaining_difference.is_none()
        && !plan.has_new_errors
        && !plan.is_canary()
}
