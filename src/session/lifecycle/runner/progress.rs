//! Sums up the trackers of a runner, for a command that has to end.

use skep_action::follow::{
    ActionTracker, MaintenanceStatus, Phase, PlanStatus, PlanTracker, Stall, StopCause,
};

use super::Runner;

/// How far all operations of a runner have come. An earlier variant takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// A write is in flight.
    Writing,
    /// A write may or may not have been applied.
    ReadingBack,
    /// The Swarm is still working toward the desired state.
    Converging,
    /// Someone else has changed an object, so it was not written.
    Outdated,
    /// A write was rejected, or waiting will not help.
    Failed,
    Converged,
}

impl Runner {
    /// Returns the progress, given the `stall` of [`Self::follows`].
    pub fn progress(&self, stall: Option<Stall>) -> Progress {
        let of_plans = self.stacks.iter().map(|stack| of_plan(&stack.follow));
        let of_maintenance = self.maintenance.iter().map(|tracker| match tracker.status {
            MaintenanceStatus::InProgress => Progress::Converging,
            MaintenanceStatus::Done => Progress::Converged,
            _ => Progress::Failed,
        });
        let is_wait_over = Stall::ends_wait(stall, &self.follows);
        let of_actions = self.follows.iter().map(|follow| of_action(follow, is_wait_over));
        let of_lost_writes = self.lost_writes.iter().map(|_| Progress::ReadingBack);

        let all = of_plans.chain(of_maintenance).chain(of_actions).chain(of_lost_writes);
        all.min().unwrap_or(Progress::Converged)
    }

    /// Returns true if a write has been rejected or has met a conflict.
    pub fn has_failed_write(&self) -> bool {
        let is_stopped = |plan: &PlanTracker| matches!(plan.status(), PlanStatus::Stopped(_));
        self.follows.iter().any(|follow| follow.phase.failure().is_some() && !follow.was_applied())
            || self.stacks.iter().any(|stack| is_stopped(&stack.follow))
    }
}

fn of_action(action: &ActionTracker, is_wait_over: bool) -> Progress {
    match action.phase {
        Phase::Sending => Progress::Writing,
        Phase::Unknown { .. } => Progress::ReadingBack,
        Phase::Converging | Phase::Verifying(_) if !is_wait_over => Progress::Converging,
        Phase::Conflicting(_) => Progress::Outdated,
        Phase::Done if action.shortfall().is_none() => Progress::Converged,
        _ => Progress::Failed,
    }
}

fn of_plan(plan: &PlanTracker) -> Progress {
    if plan.is_writing() {
        return Progress::Writing;
    }
    match plan.status() {
        PlanStatus::Writing | PlanStatus::Converging => Progress::Converging,
        PlanStatus::Converged => Progress::Converged,
        PlanStatus::Stopped(stop) if stop.cause == StopCause::Outdated => Progress::Outdated,
        PlanStatus::Stopped(_) | PlanStatus::Failed => Progress::Failed,
    }
}
