//! Starts the writes of an approved operation, and their trackers.

use std::time::Duration;

use skep_action::{
    follow::{ActionTracker, MaintenanceTracker, Phase},
    plan::{
        Approved, Plan, Step, Target, WarningId,
        maintenance::{ApprovedMaintenance, Failure},
    },
};
use skep_cluster::Timestamp;

use super::{Output, Runner, StackOperation, UnwrittenTarget};
use crate::{
    Command, StackRequest,
    lifecycle::{Approval, Operation, Writes},
};

/// The reason why an operation can't start now.
#[derive(Debug, thiserror::Error)]
pub enum Busy {
    /// Holds the title of the other operation.
    #[error("Nothing was sent: {0} is still in progress.")]
    InProgress(String),
    /// Holds the name of the object.
    #[error("Nothing was sent: {0} is already being updated.")]
    BeingUpdated(String),
    #[error("Nothing was sent: the operation can't be undone anymore.")]
    TooLateToUndo,
}

impl Runner {
    /// Checks that no other operation is still writing to the objects of `writes`.
    ///
    /// # Errors
    /// Returns the operation that is in the way.
    pub fn check_not_busy(&self, writes: &Writes, operation: &Operation) -> Result<(), Busy> {
        if matches!(writes.approval, Some(Approval::Maintenance(_))) {
            let is_too_late = self.running_maintenance().is_some_and(|m| !m.can_be_canceled());
            return if is_too_late { Err(Busy::TooLateToUndo) } else { Ok(()) };
        }

        let stack_name = operation.stack_request().map(StackRequest::stack);
        for StackOperation { follow, request, .. } in &self.stacks {
            let is_same_stack = stack_name == Some(request.stack());
            if writes.steps.iter().any(|step| follow.will_write(&step.target))
                || is_same_stack && !follow.all_steps_finished()
            {
                return Err(Busy::InProgress(follow.title.clone()));
            }
        }

        let is_written = |target: &Target| writes.steps.iter().any(|step| step.target == *target);
        let mut sending = self.follows.iter().filter(|follow| follow.phase == Phase::Sending);
        match sending.find(|follow| is_written(&follow.target)) {
            Some(follow) if stack_name.is_some() => Err(Busy::BeingUpdated(follow.name.clone())),
            _ => Ok(()),
        }
    }

    /// Starts the `writes` of `operation`. A drain or a rebalance is undone if one of its steps takes
    /// longer than `step_timeout`.
    pub fn start(
        &mut self,
        writes: Writes,
        operation: Operation,
        step_timeout: Duration,
        now: Timestamp,
    ) -> Output {
        let commands = match (operation.stack_request().cloned(), writes) {
            (Some(request), writes) => self.start_stack(request, writes, operation, now),
            (None, Writes { approval: Some(Approval::Maintenance(approved)), .. }) => {
                self.start_maintenance(approved, step_timeout, now);
                Vec::new()
            }
            (None, Writes { approval, awaited, verb, .. }) => {
                let approved = approval.and_then(Approval::into_change);
                approved.iter().for_each(|approved| self.follow_plan(approved, now));
                self.add_unwritten_targets(&operation, now);
                awaited.iter().for_each(|step| self.follow_unwritten(step, verb, now));

                self.writing.extend(approved.is_some().then_some(operation));
                Vec::from_iter(approved.map(Command::Apply))
            }
        };
        Output { commands, reports: Vec::new() }
    }

    fn follow_plan(&mut self, approved: &Approved<Plan>, now: Timestamp) {
        let plan = approved.plan();
        for step in &plan.steps {
            let mut follow = ActionTracker::new(step, now);
            follow.expects_shortage = plan.warnings.iter().any(|warning| {
                warning.id == WarningId::Unschedulable
                    && warning.object.as_ref().is_none_or(|name| *name == step.name)
            });
            self.follow(follow);
        }
    }

    /// Starts tracking an action, replacing any earlier action on the same object.
    pub fn follow(&mut self, mut follow: ActionTracker) {
        self.unwritten.retain(|unwritten| unwritten.outcome.target != follow.target);
        if let Some(index) = self.follows.iter().position(|f| f.target == follow.target) {
            follow.continue_from(&self.follows.remove(index));
        }
        self.follows.push(follow);
    }

    /// Lists each target that `operation` has not written, in place of any earlier entry.
    pub fn add_unwritten_targets(&mut self, operation: &Operation, at: Timestamp) {
        for outcome in operation.outcomes().iter().filter(|outcome| !outcome.is_attempted) {
            // This outcome settles a conflict of an earlier plan.
            self.follows.retain(|follow| {
                follow.target != outcome.target || !matches!(follow.phase, Phase::Conflicting(_))
            });
            self.unwritten.retain(|earlier| earlier.outcome.target != outcome.target);
            self.unwritten.push(UnwrittenTarget { outcome: outcome.clone(), at });
        }
    }

    /// Follows an object that needs no write, but has yet to converge.
    pub fn follow_unwritten(&mut self, step: &Step, verb: &str, now: Timestamp) {
        self.unwritten.retain(|unwritten| unwritten.outcome.target != step.target);

        // The action that has written the spec shows the same progress, and can undo it.
        let is_followed =
            |follow: &ActionTracker| follow.target == step.target && !follow.is_finished();
        if !self.follows.iter().any(is_followed) {
            let mut follow = ActionTracker::new(step, now);
            follow.title = format!("{verb} {}", step.name);
            follow.mark_applied(step.version);
            self.follow(follow);
        }
    }

    fn start_stack(
        &mut self,
        request: StackRequest,
        writes: Writes,
        operation: Operation,
        now: Timestamp,
    ) -> Vec<Command> {
        // Only the most recent action on each object is tracked.
        let is_written = |target: &Target| writes.steps.iter().any(|step| step.target == *target);
        self.follows.retain(|follow| !is_written(&follow.target));

        // A plan that continues the one before it takes over its services, so that an undo covers both.
        let restores_policies = matches!(request, StackRequest::RestorePolicies { .. });
        let index = self.stacks.iter().position(|other| other.request.stack() == request.stack());
        let mut earlier = index.map(|index| self.stacks.remove(index));
        earlier.take_if(|_| !restores_policies && !writes.follows_earlier_plan);

        let policies = match &earlier {
            Some(earlier) if restores_policies => earlier.policies.clone(),
            _ => operation.original_policies().to_vec(),
        };
        let (follow, commands) = writes.track(earlier.as_ref().map(|e| &e.follow), now);
        self.stacks.push(StackOperation { follow, request, policies, operation });
        commands
    }

    /// Starts an approved operation, or cancels the one in progress, which the plan then undoes.
    fn start_maintenance(
        &mut self,
        approved: ApprovedMaintenance,
        timeout: Duration,
        now: Timestamp,
    ) {
        match &mut self.maintenance {
            Some(running) if running.can_be_canceled() => running.fail(Failure::Canceled, now),
            slot => *slot = Some(MaintenanceTracker::new(approved, timeout, now)),
        }
    }
}
