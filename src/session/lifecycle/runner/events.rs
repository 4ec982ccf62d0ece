//! Passes the responses of a session to the trackers, and reads back the writes that got none.

use std::time::Duration;

use skep_action::{
    follow::{ActionTracker, Phase, PlanStatus, ResolvedOutcome},
    plan::{Outcome, Step, Target},
};
use skep_cluster::{Store, Timestamp};

use super::{Output, Report, Runner, StackOperation};
use crate::{Command, Event, lifecycle::State};

/// The minimum interval between attempts to read back an object.
const READ_BACK_INTERVAL: Duration = Duration::from_secs(1);

impl Runner {
    /// Returns true if `event` is a response to one of a runner's commands.
    pub fn handles(event: &Event) -> bool {
        matches!(
            event,
            Event::Outcome(..)
                | Event::AuditFailed(..)
                | Event::ReadBack(..)
                | Event::StackRemains(..)
                | Event::MaintenanceDocument(_)
        )
    }

    /// Handles an event that [`Self::handles`] accepts.
    pub fn handle_event(&mut self, event: Event, store: &Store, now: Timestamp) -> Output {
        let mut output = Output::default();
        match event {
            Event::Outcome(target, outcome) => {
                self.record_outcome(&target, *outcome, now, &mut output);
            }
            Event::AuditFailed(target, reason) => {
                let message = format!("not recorded in the audit log: {reason}");
                self.record_audit_failure(&target, &message);
                output.reports.push(Report::AuditFailed(message));
            }
            Event::ReadBack(objects) => {
                self.is_reading_back = false;
                for (target, found) in &objects {
                    let trackers = self.follows.iter_mut().chain(&mut self.lost_writes);
                    trackers.filter(|t| t.target == *target).for_each(|t| t.read_back(found, now));
                }
                self.report_resolved_outcomes(&mut output);
            }
            Event::StackRemains(stack, remains) => {
                let mut trackers = self.stacks.iter_mut().map(|stack| &mut stack.follow);
                if let Some(tracker) = trackers.find(|t| t.removed_stack() == Some(&stack)) {
                    tracker.record_remains(remains);
                }
            }
            Event::MaintenanceDocument(document) => {
                let document = document.map(|document| *document);
                let tracker = self.maintenance.as_mut();
                let plan = tracker.and_then(|t| t.handle_document(document, store, now));
                output.commands.extend(plan.map(Command::Apply));
            }
            _ => {}
        }
        output
    }

    fn record_outcome(
        &mut self,
        target: &Target,
        outcome: Outcome,
        now: Timestamp,
        output: &mut Output,
    ) {
        let written = |started_at, step: &Step, failure: Option<&str>| Report::Written {
            started_at,
            step: Box::new(step.clone()),
            outcome: outcome.clone(),
            failure: failure.map(str::to_owned),
        };

        if let Some(tracker) = &mut self.maintenance
            && let Some(step) = tracker.pending_write(target).cloned()
        {
            output.reports.push(written(now, &step, None));
            if matches!(outcome, Outcome::Unknown(_)) {
                self.lost_writes.push(lost_write(&step, &outcome, now));
            } else {
                tracker.handle_outcome(&outcome, now);
            }
            return;
        }

        let is_sending = |f: &&mut ActionTracker| f.target == *target && f.phase == Phase::Sending;
        if let Some(follow) = self.follows.iter_mut().rfind(is_sending) {
            follow.record_outcome(&outcome);
            output.reports.push(written(follow.started_at, follow.step(), follow.phase.failure()));
        } else if let Some(stack) = self.stacks.iter_mut().find(|s| s.follow.expects(target)) {
            let follow = &mut stack.follow;
            let was_stopped = matches!(follow.status(), PlanStatus::Stopped(_));
            let step = follow.next_step().cloned();
            let failure = follow.record_outcome(target, outcome.clone()).map(|stop| stop.reason);
            output.reports.extend(step.map(|s| written(follow.started_at, &s, failure.as_deref())));
            if !was_stopped {
                self.lost_writes
                    .extend(follow.unknown_step().map(|s| lost_write(s, &outcome, now)));
                stack.plan_again_after_stop(output);
            }
        }
        self.advance_writing_operation(target, &outcome, output);
    }

    /// Passes the outcome to the change that has sent the write, which may then have another plan.
    fn advance_writing_operation(
        &mut self,
        target: &Target,
        outcome: &Outcome,
        output: &mut Output,
    ) {
        let Some(index) = self.writing.iter().position(|operation| operation.expects(target))
        else {
            return;
        };

        self.writing[index].record_outcome(target, outcome);
        match self.writing[index].state() {
            State::Writing => {}
            State::Finished => drop(self.writing.remove(index)),
            _ => output.reports.push(Report::Returned(self.writing.remove(index).into())),
        }
    }

    fn record_audit_failure(&mut self, target: &Target, message: &str) {
        if let Some(stack) = self.stacks.iter_mut().find(|stack| stack.follow.expects(target)) {
            stack.follow.audit_error = Some(message.to_owned());
        } else if let Some(follow) = self.follows.iter_mut().rfind(|f| f.target == *target) {
            follow.audit_error = Some(message.to_owned());
        }
    }

    /// Forgets the read-back that was pending on an earlier connection.
    pub fn on_connect(&mut self) {
        self.is_reading_back = false;
        self.read_back_at = None;
    }

    /// Returns the request for the objects whose writes have an unknown outcome, if one is due.
    pub(super) fn take_due_read_back(&mut self, store: &Store, now: Timestamp) -> Option<Command> {
        let is_too_soon = self.read_back_at.is_some_and(|at| at.age(now) < READ_BACK_INTERVAL);
        if self.is_reading_back || is_too_soon {
            return None;
        }

        let trackers = self.follows.iter().chain(&self.lost_writes);
        let due = trackers.filter(|tracker| tracker.needs_read_back(store, now));
        let targets = Vec::from_iter(due.map(|tracker| tracker.target.clone()));
        if targets.is_empty() {
            return None;
        }
        self.is_reading_back = true;
        self.read_back_at = Some(now);
        Some(Command::ReadBack(targets))
    }

    /// Reports the writes whose unknown outcome has become known, and has them audited.
    pub(super) fn report_resolved_outcomes(&mut self, output: &mut Output) {
        let report = |resolved: ResolvedOutcome, output: &mut Output| {
            output.commands.push(Command::RecordOutcome(Box::new(resolved.clone())));
            output.reports.push(Report::Resolved(Box::new(resolved)));
        };
        for resolved in self.follows.iter_mut().filter_map(ActionTracker::take_resolved_outcome) {
            report(resolved, output);
        }

        for mut tracker in std::mem::take(&mut self.lost_writes) {
            let Some(resolved) = tracker.take_resolved_outcome() else {
                self.lost_writes.push(tracker);
                continue;
            };
            report(resolved.clone(), output);
            self.resume_after(&resolved, tracker.started_at, output);
        }
    }

    /// Continues the stack's plan or the drain whose write was lost at `lost_at`.
    fn resume_after(
        &mut self,
        resolved: &ResolvedOutcome,
        lost_at: Timestamp,
        output: &mut Output,
    ) {
        let target = &resolved.step.target;
        if let Some(tracker) = &mut self.maintenance
            && tracker.pending_write(target).is_some()
        {
            tracker.handle_outcome(&resolved.outcome(), lost_at);
            return;
        }

        let has_lost_it = |stack: &&mut StackOperation| {
            stack.follow.unknown_step().is_some_and(|step| step.target == *target)
        };
        if let Some(stack) = self.stacks.iter_mut().find(has_lost_it) {
            stack.follow.resolve_unknown_step(resolved);
            stack.plan_again_after_stop(output);
            stack.follow.resume_after_last_write();
        }
    }
}

impl StackOperation {
    /// Returns the operation to its front end if its plan has stopped, and a new one can go on.
    fn plan_again_after_stop(&mut self, output: &mut Output) {
        if let PlanStatus::Stopped(stop) = self.follow.status()
            && self.operation.record_stop(stop, &self.follow)
        {
            output.reports.push(Report::Returned(Box::new(self.operation.clone())));
        }
    }
}

/// Returns the tracker that reads back `step`, whose `outcome` is unknown.
fn lost_write(step: &Step, outcome: &Outcome, now: Timestamp) -> ActionTracker {
    let mut tracker = ActionTracker::new(step, now);
    tracker.record_outcome(outcome);
    tracker
}
