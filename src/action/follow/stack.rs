//! Tracks a stack operation: first its writes, then its services until they converge. Does no I/O.

use std::time::Duration;

use serde_json::Value;

use super::{ActionTracker, Phase, ResolvedOutcome, is_intact, unknown_outcome::LATE_WRITE_WINDOW};
use crate::{
    action::plan::{Change, Document, StackObject, Step, Target, WrittenObjects},
    cluster::{AuditResult, Service, Store, Timestamp},
};

/// How long to wait for a written service to appear in the store. It normally appears much sooner.
const LISTING_TIMEOUT: Duration = Duration::from_secs(60);

/// Part of the engine's error message for an attempt to change the data of a secret or config.
const IMMUTABLE_DATA_ERROR: &str = "only updates to Labels are allowed";

/// Returns true if `error` means that a secret's file differs from the existing secret. Secrets
/// can't be read, so this can't be detected in advance.
pub fn is_changed_secret(step: &Step, error: &str) -> bool {
    let is_secret = matches!(&step.target, Target::Object(StackObject::Secret, _));
    is_secret && !step.after["Data"].is_null() && error.contains(IMMUTABLE_DATA_ERROR)
}

/// The write at which a deploy stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedStep {
    /// The step's title, such as `create service shop_web`.
    pub title: String,
    /// The reason why the write failed.
    pub reason: String,
    /// Whether the write was applied, or `None` while that is unknown.
    pub is_written: Option<bool>,
    /// When the service was first seen to be unchanged by the write.
    unchanged_since: Option<Timestamp>,
    /// The index of the step.
    index: usize,
}

/// Tracks the deploy, removal or rollback of a stack.
#[derive(Clone, Debug)]
pub struct StackTracker {
    pub stack: String,
    /// A summary of the operation, such as `deploy shop`.
    pub title: String,
    /// When the operation started, by the manager's clock.
    pub started_at: Timestamp,
    /// The write that failed. No later write is sent.
    pub stopped: Option<FailedStep>,
    /// The error that prevented recording the writes in the audit log.
    pub audit_error: Option<String>,
    /// A tracker for each written service whose new version has reached the store.
    pub services: Vec<ActionTracker>,
    steps: Vec<Step>,
    /// Number of finished steps.
    finished_steps: usize,
    /// Objects that were written, or may have been.
    objects: WrittenObjects,
    /// Written services whose new version has not reached the store yet.
    awaited: Vec<Step>,
    /// When the wait for the next service in `awaited` started.
    awaited_since: Option<Timestamp>,
    /// True if this is or was a canary rollout, which can be undone even if nothing failed.
    is_canary: bool,
}

impl StackTracker {
    /// Starts tracking `steps`, which are being sent.
    pub fn new(stack: &str, title: String, steps: Vec<Step>, now: Timestamp) -> Self {
        let is_careful = steps.iter().any(|step| step.change.is_canary());
        Self {
            stack: stack.to_owned(),
            title,
            started_at: now,
            stopped: None,
            audit_error: None,
            services: Vec::new(),
            steps,
            finished_steps: 0,
            objects: WrittenObjects::default(),
            awaited: Vec::new(),
            awaited_since: None,
            is_canary: is_careful,
        }
    }

    /// Continues from an earlier operation on the stack. Its services stay tracked, and an undo
    /// also reverts its writes.
    pub fn continue_from(&mut self, earlier: &Self) {
        self.objects = earlier.objects.clone();
        let services =
            earlier.services.iter().filter(|service| !self.writes_to(&service.target)).cloned();
        let services = services.collect();
        let awaited =
            earlier.awaited.iter().filter(|service| !self.writes_to(&service.target)).cloned();
        (self.awaited, self.services) = (awaited.collect(), services);
        self.is_canary |= earlier.is_canary;
    }

    /// Returns true if the next step to finish writes to `target`. Steps finish in order.
    pub fn expects(&self, target: &Target) -> bool {
        self.steps.get(self.finished_steps).is_some_and(|step| step.target == *target)
    }

    /// Returns the next step to finish.
    pub fn next_step(&self) -> Option<&Step> {
        self.steps.get(self.finished_steps)
    }

    /// Returns true if the operation stopped at the write to `target`.
    pub fn stopped_at(&self, target: &Target) -> bool {
        let stop = self.stopped.as_ref().and_then(|stop| self.steps.get(stop.index));
        stop.is_some_and(|step| step.target == *target)
    }

    /// Returns true if any step, finished or not, writes to `target`.
    pub fn writes_to(&self, target: &Target) -> bool {
        self.steps.iter().any(|step| step.target == *target)
    }

    /// Returns true if a write to `target` is in flight or pending.
    pub fn will_write(&self, target: &Target) -> bool {
        self.steps[self.finished_steps..].iter().any(|step| step.target == *target)
    }

    /// Marks the next step as applied.
    pub fn mark_applied(&mut self, version: u64) {
        let Some(step) = self.finish_step() else { return };
        self.await_service(&step, version);
        self.objects.record(&step, true);
    }

    fn await_service(&mut self, step: &Step, version: u64) {
        if is_service(step) && step.change.is_deploy() {
            self.awaited.push(Step { version, ..step.clone() });
        }
    }

    /// Uses the store to resolve a service write whose response was lost. If the write was applied,
    /// starts tracking the service.
    pub fn resolve_unknown_outcome(
        &mut self,
        store: &Store,
        now: Timestamp,
    ) -> Option<ResolvedOutcome> {
        let stop = self.stopped.as_mut().filter(|stop| stop.is_written.is_none())?;
        let step =
            self.steps.get(stop.index).filter(|step| is_service(step) && store.services_known())?;
        let service = find_service(step, store);
        let version = service.map_or(0, |service| service.version);
        let spec = || serde_json::from_str(&service?.spec).ok();
        let is_written = match step.after.is_null() {
            true => service.is_none(),
            false => version > step.version && spec().is_some_and(|spec| is_intact(step, &spec)),
        };
        let (result, detail) = if is_written {
            (AuditResult::Applied, "read back: the service matches the plan")
        } else if version == step.version
            && stop.unchanged_since.get_or_insert(now).age(now) >= LATE_WRITE_WINDOW
        {
            (AuditResult::NotApplied, "read back: nothing has changed for a minute")
        } else {
            return None;
        };
        stop.is_written = Some(is_written);
        let step = step.clone();
        if is_written {
            self.await_service(&step, version);
        }
        let written = service.zip(spec()).filter(|_| is_written).map(|(service, spec)| {
            let (target, name) = (Target::Service(service.id.clone()), step.name.clone());
            Document { target, name, version, spec, previous: None }
        });
        Some(ResolvedOutcome { step, result, detail: detail.into(), written })
    }

    /// Marks the next step as failed, or as skipped because an earlier step failed.
    pub fn mark_failed(&mut self, reason: String) {
        self.stop(reason, false);
    }

    /// Marks the outcome of the next step as unknown.
    pub fn mark_unknown(&mut self, reason: String) {
        self.stop(reason, true);
    }

    fn stop(&mut self, reason: String, is_unknown: bool) {
        let index = self.finished_steps;
        let Some(step) = self.finish_step() else { return };
        if self.stopped.is_some() {
            return;
        }
        let (title, is_written) = (step_title(&step), (!is_unknown).then_some(false));
        self.stopped = Some(FailedStep { title, reason, is_written, unchanged_since: None, index });
        if is_unknown {
            self.objects.record(&step, false);
        }
    }

    fn finish_step(&mut self) -> Option<Step> {
        let step = self.steps.get(self.finished_steps)?.clone();
        self.finished_steps += 1;
        Some(step)
    }

    /// Returns the number of applied writes and the total number of writes.
    pub fn write_progress(&self) -> (usize, usize) {
        let applied = self.stopped.as_ref().map_or(self.finished_steps, |stop| {
            stop.index + usize::from(stop.is_written == Some(true))
        });
        (applied, self.steps.len())
    }

    /// Returns true if no write is in flight or pending.
    pub fn all_steps_finished(&self) -> bool {
        self.finished_steps == self.steps.len()
    }

    /// Returns the titles of the steps that were applied.
    pub fn applied_titles(&self) -> Vec<String> {
        self.steps[..self.write_progress().0].iter().map(step_title).collect()
    }

    /// Returns the titles of the steps that were never sent.
    pub fn skipped_titles(&self) -> Vec<String> {
        let first_skipped = self.stopped.as_ref().map_or(self.steps.len(), |stop| stop.index + 1);
        self.steps.get(first_skipped..).unwrap_or_default().iter().map(step_title).collect()
    }

    /// Returns the number of converged services and the number of written services.
    pub fn converged(&self) -> (usize, usize) {
        let done = self.services.iter().filter(|service| service.phase == Phase::Done).count();
        (done, self.services.len() + self.awaited.len())
    }

    /// Returns true if all writes have finished and every service has converged or failed.
    pub fn is_finished(&self) -> bool {
        self.all_steps_finished()
            && self.awaited.is_empty()
            && self.services.iter().all(ActionTracker::is_finished)
    }

    /// Returns true if a write or a service failed.
    pub fn has_failed(&self) -> bool {
        self.stopped.is_some()
            || self.services.iter().any(|service| matches!(service.phase, Phase::Failed(_)))
    }

    /// Returns true if a write or a service failed, or if an unconverged service has a failing task.
    pub fn has_failures_or_failing_tasks(&self) -> bool {
        let is_failing =
            |service: &ActionTracker| service.failing.is_some() && service.phase != Phase::Done;
        self.has_failed() || self.services.iter().any(is_failing)
    }

    /// Returns the objects to revert if undo is available. It is available for failing operations
    /// and canary rollouts, once no more writes are pending.
    pub fn undoable_objects(&self) -> Option<&WrittenObjects> {
        let is_undoable =
            self.all_steps_finished() && (self.is_canary || self.has_failures_or_failing_tasks());
        (is_undoable && !self.objects.is_empty()).then_some(&self.objects)
    }

    /// Returns true if this is or was a canary rollout.
    pub fn is_canary(&self) -> bool {
        self.is_canary
    }

    /// Resets all timers, because the cluster can't be observed while disconnected.
    pub fn on_disconnect(&mut self) {
        self.stopped.iter_mut().for_each(|stop| stop.unchanged_since = None);
        self.awaited_since = None;
        self.services.iter_mut().for_each(ActionTracker::on_disconnect);
    }

    /// Updates the progress from the store.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        let (started_at, services) = (self.started_at, &mut self.services);
        let before = self.awaited.len();
        self.awaited.retain_mut(|step| {
            let stored = find_service(step, store);
            let Some(service) = stored.filter(|service| service.version >= step.version) else {
                return true;
            };
            step.target = Target::Service(service.id.clone());
            // Use the engine's spec, because the plan lacks the IDs of newly created objects.
            step.before = Value::Null;
            step.after = serde_json::from_str(&service.spec).unwrap_or_default();
            let mut tracker = ActionTracker::new(step, started_at);
            tracker.mark_applied(step.version);
            services.push(tracker);
            false
        });
        if self.awaited.is_empty() || self.awaited.len() < before {
            self.awaited_since = None;
        } else if self.awaited_since.get_or_insert(now).age(now) >= LISTING_TIMEOUT {
            services.extend(self.awaited.drain(..).map(|step| {
                let mut tracker = ActionTracker::new(&step, started_at);
                tracker.phase =
                    Phase::Failed("the service was removed after it was deployed".into());
                tracker
            }));
        }
        let is_progressing =
            |service: &ActionTracker| !service.is_finished() && service.failing.is_none();
        if !self.all_steps_finished()
            || !self.awaited.is_empty()
            || self.services.iter().any(is_progressing)
        {
            self.services.iter_mut().for_each(|service| service.ignore_failures_so_far(now));
        }
        let any_unfinished = self.services.iter().any(|service| !service.is_finished());
        for service in &mut self.services {
            if any_unfinished {
                service.reopen(store);
            }
            service.update(store, now);
        }
    }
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

/// Returns the title of a step. Deploying an existing secret only checks its content.
fn step_title(step: &Step) -> String {
    match (&step.target, &step.change) {
        (Target::Object(StackObject::Secret, _), Change::Deploy(_)) => {
            format!("check secret {}", step.name)
        }
        _ => step.title(),
    }
}
