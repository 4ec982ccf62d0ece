//! The state machine for a plan with several steps, such as a stack deploy.
//!
//! The steps are written in order, and the first failure stops the plan. The written services are
//! followed until they all converge or fail. The TUI and `skep stack deploy` both feed this machine
//! with outcomes and store updates, and differ only in how they show its events and its state.
//!
//! For a sequential plan, such as a rotation or a deploy with dependencies, the machine also
//! decides when each stage is sent.

use serde_json::Value;
use skep_cluster::{Service, StackRemains, Store, Timestamp};

use super::{
    ActionTracker, Phase, ResolvedOutcome, Stall,
    action::LISTING_TIMEOUT,
    goal::{Removal, RemovalState, deviation},
    is_intact,
    sequence::{Sequence, Services},
};
use crate::{
    plan::{ApprovedStack, Dependency, Gate, Outcome, StackGoal, Step, Target, WrittenObjects},
    spec::StackObject,
};

/// Part of the engine's error message for an attempt to change the data of a secret or config.
const IMMUTABLE_DATA_ERROR: &str = "only updates to Labels are allowed";

/// The overall state of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanStatus<'t> {
    /// Some steps have no outcome yet, and none has failed.
    Writing,
    /// A step failed, so the later steps are not sent.
    Stopped(&'t Stop),
    /// All steps were applied, and some services may still converge.
    Converging,
    /// All steps were applied and all services converged.
    Converged,
    /// All steps were applied, but some services did not converge and waiting will not help.
    Failed,
}

/// The step at which a plan stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The step's title, such as `create service shop_web`.
    pub title: String,
    /// The error message.
    pub reason: String,
    pub cause: StopCause,
    /// The index of the step. After [`StopCause::NotConverged`], that of the first unsent step.
    index: usize,
}

/// The kind of failure that stopped a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// The write was not applied.
    Rejected,
    /// A concurrent change invalidated the plan. A new plan may succeed.
    Outdated,
    /// The named secret differs from its file. Secrets can't be read, so no plan can predict this.
    ChangedSecret(String),
    /// The write may or may not have been applied.
    Unknown,
    /// The write was applied, but its response was lost.
    ResponseLost,
    /// A service that the next stage waits for has failed, or a removed stack has services again.
    NotConverged,
}

/// Tracks the steps of a plan and the services that they write.
#[derive(Clone, Debug)]
pub struct PlanTracker {
    /// A summary of the plan, such as `deploy shop`.
    pub title: String,
    /// When the first step was sent, by the manager's clock.
    pub started_at: Timestamp,
    /// The error that prevented recording the writes in the audit log.
    pub audit_error: Option<String>,
    /// Describes how the stack differs from its files even after the plan has succeeded.
    pub remaining_difference: Option<String>,
    /// True if a written service logs new errors, which is a reason to offer an undo.
    pub has_new_errors: bool,
    /// A tracker for each written service whose new version has reached the store.
    pub services: Vec<ActionTracker>,
    /// The progress of a stack's removal after its last write.
    pub removal: Removal,
    /// The state that has yet to be observed.
    goal: Option<StackGoal>,
    steps: Vec<Step>,
    /// Number of steps that have an outcome.
    finished_steps: usize,
    stop: Option<Stop>,
    sequence: Option<Sequence>,
    written: WrittenObjects,
    /// Written services whose new version has not reached the store yet.
    awaited: Vec<Step>,
    /// When the wait for the next service in `awaited` started.
    awaited_since: Option<Timestamp>,
    stall: Option<Stall>,
    /// True if this is or was a canary rollout, which can be undone even if nothing failed.
    is_canary: bool,
}

impl PlanTracker {
    /// Starts tracking `steps`, which are about to be sent.
    pub fn new(title: String, steps: Vec<Step>, now: Timestamp) -> Self {
        Self {
            title,
            started_at: now,
            audit_error: None,
            remaining_difference: None,
            has_new_errors: false,
            services: Vec::new(),
            removal: Removal::default(),
            goal: None,
            is_canary: steps.iter().any(|step| step.change.is_canary()),
            steps,
            finished_steps: 0,
            stop: None,
            sequence: None,
            written: WrittenObjects::default(),
            awaited: Vec::new(),
            awaited_since: None,
            stall: None,
        }
    }

    /// Also waits for the services of `steps`, which already have their spec and are not written.
    #[must_use]
    pub fn waiting_for(mut self, steps: Vec<Step>) -> Self {
        self.awaited.extend(steps);
        self
    }

    /// Reports success only once `goal` has been observed.
    #[must_use]
    pub fn with_goal(self, goal: Option<StackGoal>) -> Self {
        Self { goal, ..self }
    }

    /// Returns the goal if nothing else keeps the plan from being done.
    fn due_goal(&self) -> Option<&StackGoal> {
        let has_converged = self.stop.is_none()
            && self.all_steps_finished()
            && self.awaited.is_empty()
            && self.unconverged().next().is_none();
        self.goal.as_ref().filter(|_| has_converged)
    }

    /// Fails each service of a deploy that someone else has changed or removed in the meantime.
    fn check_deployed_specs(&mut self, store: &Store) {
        let is_due = matches!(self.due_goal(), Some(StackGoal::Deployed(_)));
        let goal = self.goal.take_if(|_| is_due && store.services_known());
        let Some(StackGoal::Deployed(steps)) = goal else { return };

        for step in steps {
            let Some(reason) = deviation(&step, find_service(&step, store)) else { continue };
            let mut tracker = ActionTracker::new(&step, self.started_at);
            tracker.phase = Phase::Superseded(reason);
            self.services.retain(|service| service.name != step.name);
            self.services.push(tracker);
        }
    }

    /// Returns the name of a removed stack if its remains must be read now. The caller passes the
    /// result to [`Self::record_remains`].
    pub fn take_due_read(&mut self, now: Timestamp) -> Option<String> {
        let stack = self.removed_stack()?.to_owned();
        self.removal.take_due_read(now).then_some(stack)
    }

    /// Returns the name of the stack whose removal has been written, and is not yet observed.
    pub fn removed_stack(&self) -> Option<&str> {
        let StackGoal::Removed(stack) = self.due_goal()? else { return None };
        Some(stack)
    }

    /// Records what remains of the removed stack.
    pub fn record_remains(&mut self, reading: Result<StackRemains, String>) {
        let Some(title) = self.removed_stack().map(|stack| format!("remove stack {stack}")) else {
            return;
        };
        match self.removal.record(reading, &self.steps) {
            RemovalState::InProgress => {}
            RemovalState::Done => self.goal = None,
            RemovalState::Failed(reason) => {
                let index = self.steps.len();
                self.stop = Some(Stop { title, reason, cause: StopCause::NotConverged, index });
            }
        }
    }

    /// Takes over a sequential plan. The caller sends whatever [`Self::take_due_step`] returns.
    pub fn send_in_turn(&mut self, approved: ApprovedStack) {
        self.sequence = Some(Sequence::new(approved));
    }

    /// Returns the next stage of a sequential plan, once the services that it waits for are ready.
    pub fn take_due_step(&mut self) -> Option<ApprovedStack> {
        let is_due = match self.gate()? {
            Gate::Convergence => self.awaited.is_empty() && self.unconverged().count() == 0,
            Gate::Dependencies(pending) => pending.is_empty(),
        };
        self.sequence.as_mut().filter(|_| is_due)?.advance()
    }

    /// Returns what a sequential plan is waiting for between two stages.
    fn gate(&self) -> Option<&Gate> {
        self.sequence.as_ref().filter(|_| self.is_between_steps())?.gate()
    }

    /// Returns the dependencies that hold back the next write.
    pub fn pending_dependencies(&self) -> &[Dependency] {
        match self.gate() {
            Some(Gate::Dependencies(pending)) => pending,
            _ => &[],
        }
    }

    /// Returns true if a sequential plan has steps left, and none is in flight.
    fn is_between_steps(&self) -> bool {
        let is_idle = |sequence: &Sequence| sequence.sent == self.finished_steps;
        self.sequence.as_ref().is_some_and(is_idle) && !self.all_steps_finished()
    }

    /// Returns true if a step has been sent and has no outcome yet.
    pub fn is_writing(&self) -> bool {
        !self.all_steps_finished() && !self.is_between_steps()
    }

    /// Returns the titles of the steps that a sequential plan has not sent.
    pub fn unsent_titles(&self) -> Vec<String> {
        let sent = self.sequence.as_ref().map_or(self.steps.len(), |sequence| sequence.sent);
        self.steps.iter().skip(sent).map(step_title).collect()
    }

    /// Checks the services that a sequential plan is waiting for, and stops it if one has failed.
    fn check_gate(&mut self, store: &Store) {
        let is_waiting = self.is_between_steps();
        let Some(sequence) = self.sequence.as_mut().filter(|_| is_waiting) else { return };
        let is_hopeless = self.stall.is_some_and(|stall| stall.is_hopeless);
        let services = Services { tracked: &self.services, awaited: &self.awaited, is_hopeless };
        let failure = if sequence.gate() == Some(&Gate::Convergence) {
            let failed = self.services.iter().find(|service| services.has_failed(service));
            failed.map(|service| (service.title.clone(), "the service did not converge".into()))
        } else {
            let failed = sequence.check_dependencies(&services, store).err();
            failed.map(|(dependency, reason)| (format!("wait for {}", dependency.service), reason))
        };
        let Some((title, reason)) = failure else { return };
        sequence.abandon();
        let index = std::mem::replace(&mut self.finished_steps, self.steps.len());
        self.stop = Some(Stop { title, reason, cause: StopCause::NotConverged, index });
    }

    /// Continues from an earlier plan of the same operation. Its services stay tracked, and an undo
    /// also reverts its writes.
    pub fn continue_from(&mut self, earlier: &Self) {
        let is_rewritten =
            |name: &str| self.steps.iter().any(|step| is_service(step) && step.name == name);
        let mut services = earlier.services.clone();
        let mut awaited = earlier.awaited.clone();
        services.retain(|service| !is_rewritten(&service.name));
        awaited.retain(|step| !is_rewritten(&step.name));
        self.awaited.retain(|step| {
            services.iter().all(|service| service.name != step.name)
                && awaited.iter().all(|other| other.name != step.name)
        });
        self.awaited.extend(awaited);
        self.services = services;
        self.written = earlier.written.clone();
        self.is_canary |= earlier.is_canary;
    }

    /// Records the outcome of the next step. Returns the stop if this outcome has caused one.
    pub fn record_outcome(&mut self, target: &Target, outcome: Outcome) -> Option<Stop> {
        let step = self.next_step().filter(|step| step.target == *target)?.clone();
        let index = self.finished_steps;
        self.finished_steps += 1;
        let (cause, reason) = match outcome {
            Outcome::Applied { version, .. } => {
                self.written.record(&step, true);
                self.await_service(&step, version);
                return None;
            }
            _ if self.stop.is_some() => return None,
            Outcome::Rejected(error)
                if step.is_secret_check() && error.contains(IMMUTABLE_DATA_ERROR) =>
            {
                let reason = format!(
                    "the file has changed, but secrets are immutable. Deploy with --rotate-secret \
                     {} to create a new version.",
                    step.name
                );
                (StopCause::ChangedSecret(step.name.clone()), reason)
            }
            Outcome::Rejected(reason) => (StopCause::Rejected, reason),
            Outcome::Outdated(reason) => (StopCause::Outdated, reason),
            Outcome::Conflict(_) => {
                (StopCause::Outdated, format!("{} has changed since it was read", step.name))
            }
            Outcome::Unknown(reason) => {
                self.written.record(&step, false);
                (StopCause::Unknown, reason)
            }
        };
        if let Some(sequence) = &mut self.sequence {
            // The later stages are never sent, and the rest of this one is rejected.
            sequence.abandon();
            self.finished_steps = self.steps.len();
        }
        let stop = self.stop.insert(Stop { title: step_title(&step), reason, cause, index });
        Some(stop.clone())
    }

    fn await_service(&mut self, step: &Step, version: u64) {
        if is_service(step) && !step.change.is_removal() {
            self.awaited.push(Step { version, ..step.clone() });
        }
    }

    /// Returns the step whose write has stopped the plan with an unknown outcome.
    pub fn unknown_step(&self) -> Option<&Step> {
        let stop = self.stop.as_ref().filter(|stop| stop.cause == StopCause::Unknown)?;
        self.steps.get(stop.index)
    }

    /// Records what reading back [`Self::unknown_step`] has shown.
    pub fn resolve_unknown_step(&mut self, resolved: &ResolvedOutcome) {
        let Some(stop) = self.stop.as_mut().filter(|stop| stop.cause == StopCause::Unknown) else {
            return;
        };
        self.written.settle(&resolved.step);
        match resolved.outcome() {
            Outcome::Applied { version, .. } => {
                stop.cause = StopCause::ResponseLost;
                self.await_service(&resolved.step, version);
            }
            Outcome::Outdated(reason) => {
                *stop = Stop { cause: StopCause::Outdated, reason, ..stop.clone() }
            }
            _ => {
                stop.cause = StopCause::Rejected;
                stop.reason = format!("not applied ({})", stop.reason);
            }
        }
    }

    /// Continues a plan whose only fault is the lost response to its last write.
    pub fn resume_after_last_write(&mut self) {
        let (applied, total) = self.write_progress();
        self.stop.take_if(|stop| stop.cause == StopCause::ResponseLost && applied == total);
    }

    /// Updates the services from the store. Call this only while connected.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        // Success is final. A later outage is a problem of its own, which an undo would not fix.
        if self.status() == PlanStatus::Converged {
            return;
        }
        self.track_listed_services(store, now);
        // While other services are still starting, a task may fail only because a
        // dependency isn't ready.
        let is_progressing = self.is_writing()
            || !self.awaited.is_empty()
            || self.unfinished().any(|service| service.failing().is_none());
        let any_unfinished = self.unfinished().next().is_some();
        for service in &mut self.services {
            if is_progressing {
                service.ignore_failures_so_far(now);
            }
            if any_unfinished {
                service.reopen(store);
            }
            service.update(store, now);
        }
        self.stall = if is_progressing {
            None
        } else {
            Stall::extend(self.stall, &self.services, store, now)
        };
        self.check_gate(store);
        self.check_deployed_specs(store);
    }

    /// Starts a tracker for each awaited service that the store lists in its written version.
    fn track_listed_services(&mut self, store: &Store, now: Timestamp) {
        let is_overdue = self.awaited_since.is_some_and(|since| since.age(now) >= LISTING_TIMEOUT);
        let tracked = self.services.len();
        for step in std::mem::take(&mut self.awaited) {
            match find_service(&step, store).filter(|service| service.version >= step.version) {
                Some(service) => self.services.push(track(step, service, self.started_at)),
                None if is_overdue => {
                    let reason = "the service was removed after it was deployed";
                    let mut tracker = ActionTracker::new(&step, self.started_at);
                    tracker.phase = Phase::Failed(reason.into());
                    self.services.push(tracker);
                }
                None => self.awaited.push(step),
            }
        }
        let is_waiting = !self.awaited.is_empty() && self.services.len() == tracked;
        self.awaited_since = is_waiting.then(|| self.awaited_since.unwrap_or(now));
    }

    /// Resets all timers, because the cluster can't be observed while disconnected.
    pub fn on_disconnect(&mut self) {
        self.awaited_since = None;
        self.stall = None;
        self.services.iter_mut().for_each(ActionTracker::on_disconnect);
    }

    pub fn status(&self) -> PlanStatus<'_> {
        match &self.stop {
            Some(stop) => PlanStatus::Stopped(stop),
            None if !self.all_steps_finished() => PlanStatus::Writing,
            None if !self.is_finished() => PlanStatus::Converging,
            None if self.unconverged().next().is_none() => PlanStatus::Converged,
            None => PlanStatus::Failed,
        }
    }

    /// Returns true if every step has an outcome and no service is worth waiting for.
    pub fn is_finished(&self) -> bool {
        self.all_steps_finished()
            && self.awaited.is_empty()
            && self.due_goal().is_none()
            && Stall::ends_wait(self.stall, &self.services)
    }

    /// Returns true if a write or a service failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed_service()
            || matches!(self.status(), PlanStatus::Stopped(_) | PlanStatus::Failed)
    }

    /// Returns true if a write or a service failed, or if an unconverged service has
    /// a failing task.
    pub fn has_failures_or_failing_tasks(&self) -> bool {
        self.has_failed() || self.unconverged().any(|service| service.failing().is_some())
    }

    fn has_failed_service(&self) -> bool {
        self.services.iter().any(|service| service.phase.failure().is_some())
    }

    fn unfinished(&self) -> impl Iterator<Item = &ActionTracker> {
        self.services.iter().filter(|service| !service.is_finished())
    }

    /// Returns the tracked services that have failed or are still converging.
    pub fn unconverged(&self) -> impl Iterator<Item = &ActionTracker> {
        self.services.iter().filter(|service| service.phase != Phase::Done)
    }

    /// Returns the names of the written services that the store does not list yet.
    pub fn awaited_names(&self) -> impl Iterator<Item = &str> {
        self.awaited.iter().map(|step| step.name.as_str())
    }

    /// Returns the number of converged services and the number of written services.
    pub fn converged(&self) -> (usize, usize) {
        let tracked = self.services.len();
        (tracked - self.unconverged().count(), tracked + self.awaited.len())
    }

    /// Returns the names of all services whose state decides the result.
    pub fn service_names(&self) -> impl Iterator<Item = &str> {
        let in_goal = match &self.goal {
            Some(StackGoal::Deployed(steps)) => steps.as_slice(),
            _ => &[],
        };
        let steps = self.steps.iter().chain(&self.awaited).chain(in_goal).filter(|s| is_service(s));
        let tracked = self.services.iter().map(|service| service.name.as_str());
        let awaited = self.pending_dependencies().iter().map(|needed| needed.service.as_str());
        steps.map(|step| step.name.as_str()).chain(tracked).chain(awaited)
    }

    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Returns the next step to finish. Steps finish in order.
    pub fn next_step(&self) -> Option<&Step> {
        self.steps.get(self.finished_steps)
    }

    /// Returns true if the next step to finish writes to `target`.
    pub fn expects(&self, target: &Target) -> bool {
        self.is_writing() && self.next_step().is_some_and(|step| step.target == *target)
    }

    /// Returns true if any step, finished or not, writes to `target`.
    pub fn writes_to(&self, target: &Target) -> bool {
        self.steps.iter().any(|step| step.target == *target)
    }

    /// Returns true if a write to `target` is in flight or pending.
    pub fn will_write(&self, target: &Target) -> bool {
        self.steps[self.finished_steps..].iter().any(|step| step.target == *target)
    }

    /// Returns true if no write is in flight or pending.
    pub fn all_steps_finished(&self) -> bool {
        self.next_step().is_none()
    }

    /// Returns the number of applied writes and the total number of writes.
    pub fn write_progress(&self) -> (usize, usize) {
        let applied = self.stop.as_ref().map_or(self.finished_steps, |stop| {
            stop.index + usize::from(stop.cause == StopCause::ResponseLost)
        });
        (applied, self.steps.len())
    }

    /// Returns the titles of the steps that were applied.
    pub fn applied_titles(&self) -> Vec<String> {
        self.steps[..self.write_progress().0].iter().map(step_title).collect()
    }

    /// Returns the titles of the steps after the one that stopped the plan. If the plan has not
    /// stopped, returns the titles of the steps that have no outcome yet.
    pub fn remaining_titles(&self) -> Vec<String> {
        let first = self.stop.as_ref().map_or(self.finished_steps, |stop| {
            stop.index + usize::from(stop.cause != StopCause::NotConverged)
        });
        self.steps[first..].iter().map(step_title).collect()
    }

    /// Returns the objects that were written, or may have been.
    pub fn written_objects(&self) -> &WrittenObjects {
        &self.written
    }

    /// Returns the objects to revert if undo is available. It is available for failing plans, new
    /// errors and canary rollouts, once no more writes are pending.
    pub fn undoable_objects(&self) -> Option<&WrittenObjects> {
        let is_undoable = self.all_steps_finished()
            && (self.is_canary || self.has_new_errors || self.has_failures_or_failing_tasks());
        (is_undoable && !self.written.is_empty()).then_some(&self.written)
    }

    /// Returns the names of the healthy services that the plan has created. An undo removes them.
    pub fn healthy_new_services(&self) -> Vec<&str> {
        let healthy = (self.services.iter())
            .filter(|service| matches!(service.phase, Phase::Done | Phase::Verifying(_)));
        let names = healthy.map(|service| service.name.as_str());
        names.filter(|name| self.written.created_service(name)).collect()
    }
}

/// Returns a tracker for `service`, which `step` wrote. It tracks from `started_at`, because tasks
/// may fail before the service is listed.
fn track(step: Step, service: &Service, started_at: Timestamp) -> ActionTracker {
    let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    // A new service is found by name, so it may be someone else's. In the version just written, any
    // difference from the plan was made by the engine.
    let is_replaced = matches!(step.target, Target::New(..))
        && service.version > step.version
        && !is_intact(&step, &spec);
    // Use the engine's spec, because the plan lacks the IDs of newly created objects.
    let target = Target::Service(service.id.clone());
    let step = Step { target, before: Value::Null, after: spec, ..step };
    let mut tracker = ActionTracker::new(&step, started_at);
    if is_replaced {
        let reason = "the service was changed or replaced by another update";
        tracker.phase = Phase::Superseded(reason.into());
    } else {
        tracker.mark_applied(step.version);
    }
    tracker
}

/// Returns the service that `step` writes to. A new service is looked up by name.
fn find_service<'s>(step: &Step, store: &'s Store) -> Option<&'s Service> {
    match &step.target {
        Target::Service(id) => store.service(id),
        _ => store.service_by_name(&step.name),
    }
}

fn is_service(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.as_str()
}

/// Returns the title under which a plan reports `step`.
pub fn step_title(step: &Step) -> String {
    if step.is_secret_check() { format!("check secret {}", step.name) } else { step.title() }
}
