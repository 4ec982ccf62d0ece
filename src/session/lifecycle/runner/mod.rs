//! Sends the writes of approved operations, reads lost ones back, and follows them to their results.
//!
//! The runner is pure, and the UI and the commands use the same one. Each feeds it with its
//! session's events and its store, sends the commands that result, and shows its trackers.

mod events;
mod polling;
mod progress;
mod start;

use std::sync::Arc;

use skep_action::{
    follow::{ActionTracker, Downtime, MaintenanceTracker, Phase, PlanTracker, ResolvedOutcome},
    plan::{OriginalPolicy, Outcome, Step, overrides_original},
};
use skep_cluster::{Store, Timestamp};

pub use self::{progress::Progress, start::Busy};
use super::{Operation, TargetOutcome};
use crate::{Command, StackRequest};

/// The operations that have been applied.
#[derive(Clone, Debug, Default)]
pub struct Runner {
    /// The latest action on each individual object.
    pub follows: Vec<ActionTracker>,
    /// The targets of changes that were not written.
    pub unwritten: Vec<UnwrittenTarget>,
    /// The latest action on each stack.
    pub stacks: Vec<StackOperation>,
    /// The latest graceful drain or rebalance. Only one runs at a time.
    pub maintenance: Option<MaintenanceTracker>,
    /// The changes to individual objects that have writes without an outcome.
    writing: Vec<Operation>,
    /// The writes of `stacks` and `maintenance` whose outcome is unknown. Each tracker only reads its
    /// object back.
    lost_writes: Vec<ActionTracker>,
    is_reading_back: bool,
    read_back_at: Option<Timestamp>,
}

/// A deploy, removal or rollback of a stack, with the request that it was planned from.
#[derive(Clone, Debug)]
pub struct StackOperation {
    pub follow: PlanTracker,
    pub request: StackRequest,
    /// The original update policies of the services in a canary rollout.
    pub policies: Vec<OriginalPolicy>,
    /// Plans again if the tracked plan stops at a conflict.
    operation: Operation,
}

impl StackOperation {
    /// Returns true if the whole deploy can be rolled back, which requires a failure or
    /// a canary rollout.
    pub fn can_roll_back(&self) -> bool {
        use StackRequest::{RecreateService, Removal, Silence, Undo};
        !matches!(self.request, Undo(..) | Removal(_) | RecreateService(_) | Silence(_))
            && self.follow.undoable_objects().is_some()
    }

    /// Returns true if this creates or rotates a secret or config.
    pub fn is_rotation(&self) -> bool {
        matches!(self.request, StackRequest::Content(_))
    }

    /// Returns the original policies of the services that still have the canary policy.
    pub fn policies_to_restore(&self, store: &Store) -> Vec<OriginalPolicy> {
        let is_overridden = |original: &&OriginalPolicy| {
            let service = store.service(&original.service);
            service
                .is_some_and(|service| overrides_original(&service.update_config, &original.policy))
        };
        self.policies.iter().filter(is_overridden).cloned().collect()
    }
}

/// A target that needed no write, or that the plan has refused.
#[derive(Clone, Debug)]
pub struct UnwrittenTarget {
    pub outcome: TargetOutcome,
    /// When its operation was applied, by the manager's clock.
    pub at: Timestamp,
}

/// Something that has happened, for the front end to show.
#[derive(Debug)]
pub enum Report {
    /// A write of the action that started at `started_at` has ended with `outcome`.
    Written {
        started_at: Timestamp,
        step: Box<Step>,
        outcome: Outcome,
        /// Why the action fails at this write. A write that was skipped after another has none.
        failure: Option<String>,
    },
    /// The outcome of a write was unknown, and has been determined.
    Resolved(Box<ResolvedOutcome>),
    /// A write is missing from the audit log. The text is the whole message.
    AuditFailed(String),
    /// The operation needs its front end again, for another plan or to report why it has none.
    Returned(Box<Operation>),
}

/// What the front end must send and show after a call.
#[derive(Debug, Default)]
#[must_use]
pub struct Output {
    pub commands: Vec<Command>,
    pub reports: Vec<Report>,
}

impl Runner {
    /// Updates all trackers. `store` is `None` while disconnected, and `is_current` is false if it
    /// may lag behind the cluster.
    pub fn advance(&mut self, store: Option<&Store>, is_current: bool, now: Timestamp) -> Output {
        let mut output = Output::default();
        let Some(store) = store else {
            self.on_disconnect(now);
            self.report_resolved_outcomes(&mut output);
            return output;
        };

        for tracker in self.follows.iter_mut().chain(&mut self.lost_writes) {
            tracker.update(store, now);
        }
        self.report_resolved_outcomes(&mut output);

        for StackOperation { follow, .. } in &mut self.stacks {
            follow.update(store, now);
            if let Some(stage) = follow.take_due_step() {
                output.commands.push(Command::Deploy(Box::new(stage)));
            } else if let Some(stack) = follow.take_due_read(now) {
                output.commands.push(Command::StackRemains(stack));
            }
        }

        // A drain derives its writes from the store, so stale data must not reach it.
        match &mut self.maintenance {
            Some(tracker) if is_current => {
                output.commands.extend(tracker.update(store, now).map(Command::ReadForMaintenance));
            }
            Some(tracker) => tracker.on_disconnect(now),
            None => {}
        }

        if is_current {
            output.commands.extend(self.take_due_read_back(store, now));
        }
        output
    }

    fn on_disconnect(&mut self, now: Timestamp) {
        self.follows.iter_mut().chain(&mut self.lost_writes).for_each(ActionTracker::on_disconnect);
        self.stacks.iter_mut().for_each(|stack| stack.follow.on_disconnect());
        self.maintenance.iter_mut().for_each(|tracker| tracker.on_disconnect(now));
    }

    /// Returns all tracked services and nodes, including the services of stacks.
    pub fn trackers(&self) -> impl Iterator<Item = &ActionTracker> {
        self.follows.iter().chain(self.stacks.iter().flat_map(|stack| &stack.follow.services))
    }

    /// Returns the downtime of each service whose tasks have been replaced.
    pub fn downtimes(&self) -> Vec<(Arc<str>, Downtime)> {
        let moved = self.maintenance.iter().flat_map(MaintenanceTracker::downtimes);
        self.trackers().flat_map(ActionTracker::downtimes).chain(moved).collect()
    }

    /// Returns the graceful drain or rebalance that is in progress.
    pub fn running_maintenance(&self) -> Option<&MaintenanceTracker> {
        self.maintenance.as_ref().filter(|tracker| !tracker.is_finished())
    }

    /// Returns the lost writes that a read-back has not found, and that may still arrive.
    pub fn late_writes(&self) -> impl Iterator<Item = &Step> {
        let trackers = self.follows.iter().chain(&self.lost_writes);
        let is_late = |tracker: &&ActionTracker| matches!(&tracker.phase, Phase::Unknown { readings, .. } if readings.unchanged_since.is_some());
        trackers.filter(is_late).map(ActionTracker::step)
    }

    /// Forgets the actions that have ended.
    pub fn dismiss_finished(&mut self) {
        self.follows.retain(|follow| !follow.is_finished());
        self.unwritten.clear();
        self.stacks.retain(|stack| !stack.follow.is_finished());
        self.maintenance.take_if(|tracker| tracker.is_finished());
    }
}
