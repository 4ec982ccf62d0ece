//! Tracks a stack operation: first its writes, then its services until they converge. Does no I/O.

use std::time::Duration;

use serde_json::Value;

use super::{Follow, Learned, Phase, doubt::DOUBT, is_intact};
use crate::{
    action::plan::{Change, Document, StackObject, Step, Target, WrittenObjects},
    cluster::{AuditResult, Service, Store, Timestamp},
};

/// How long to wait for a written service to appear in the store. It normally appears much sooner.
const LISTED: Duration = Duration::from_secs(60);

/// Part of the engine's error message for an attempt to change the data of a secret or config.
const OTHER_CONTENT: &str = "only updates to Labels are allowed";

/// Returns true if `refusal` means that a secret's file differs from the existing secret. Secrets
/// can't be read, so this can't be detected in advance.
pub fn is_changed_secret(step: &Step, refusal: &str) -> bool {
    let is_secret = matches!(&step.target, Target::Object(StackObject::Secret, _));
    is_secret && !step.after["Data"].is_null() && refusal.contains(OTHER_CONTENT)
}

/// The write at which a deploy stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackStop {
    /// The step's title, such as `create service shop_web`.
    pub title: String,
    /// The reason why the write failed.
    pub why: String,
    /// Whether the write was applied, or `None` while that is unknown.
    pub is_written: Option<bool>,
    /// When the service was first seen to be unchanged by the write.
    unchanged: Option<Timestamp>,
    /// The index of the step.
    at: usize,
}

/// Tracks the deploy, removal or rollback of a stack.
#[derive(Clone, Debug)]
pub struct StackFollow {
    pub stack: String,
    /// A summary of the operation, such as `deploy shop`.
    pub title: String,
    /// When the operation started, by the manager's clock.
    pub begun: Timestamp,
    /// The write that failed. No later write is sent.
    pub stopped: Option<StackStop>,
    /// The error that prevented recording the writes in the audit log.
    pub unrecorded: Option<String>,
    /// A tracker for each written service whose new version has reached the store.
    pub services: Vec<Follow>,
    steps: Vec<Step>,
    /// Number of finished steps.
    ended: usize,
    /// Objects that were written, or may have been.
    objects: WrittenObjects,
    /// Written services whose new version has not reached the store yet.
    awaited: Vec<Step>,
    /// When the wait for the next service in `awaited` started.
    awaited_since: Option<Timestamp>,
    /// True if this is or was a canary rollout, which can be undone even if nothing failed.
    is_careful: bool,
}

impl StackFollow {
    /// Starts tracking `steps`, which are being sent.
    pub fn new(stack: &str, title: String, steps: Vec<Step>, now: Timestamp) -> Self {
        let is_careful = steps.iter().any(|step| step.change.is_careful());
        Self {
            stack: stack.to_owned(),
            title,
            begun: now,
            stopped: None,
            unrecorded: None,
            services: Vec::new(),
            steps,
            ended: 0,
            objects: WrittenObjects::default(),
            awaited: Vec::new(),
            awaited_since: None,
            is_careful,
        }
    }

    /// Continues from an earlier operation on the stack. Its services stay tracked, and an undo
    /// also reverts its writes.
    pub fn succeed(&mut self, earlier: &Self) {
        self.objects = earlier.objects.clone();
        let services = earlier.services.iter().filter(|one| !self.writes_to(&one.target)).cloned();
        let services = services.collect();
        let awaited = earlier.awaited.iter().filter(|one| !self.writes_to(&one.target)).cloned();
        (self.awaited, self.services) = (awaited.collect(), services);
        self.is_careful |= earlier.is_careful;
    }

    /// Returns true if the next step to finish writes to `target`. Steps finish in order.
    pub fn expects(&self, target: &Target) -> bool {
        self.steps.get(self.ended).is_some_and(|step| step.target == *target)
    }

    /// Returns the next step to finish.
    pub fn next_step(&self) -> Option<&Step> {
        self.steps.get(self.ended)
    }

    /// Returns true if the operation stopped at the write to `target`.
    pub fn stopped_at(&self, target: &Target) -> bool {
        let stop = self.stopped.as_ref().and_then(|stop| self.steps.get(stop.at));
        stop.is_some_and(|step| step.target == *target)
    }

    /// Returns true if any step, finished or not, writes to `target`.
    pub fn writes_to(&self, target: &Target) -> bool {
        self.steps.iter().any(|step| step.target == *target)
    }

    /// Returns true if a write to `target` is in flight or pending.
    pub fn will_write(&self, target: &Target) -> bool {
        self.steps[self.ended..].iter().any(|step| step.target == *target)
    }

    /// Marks the next step as applied.
    pub fn taken(&mut self, version: u64) {
        let Some(step) = self.end_step() else { return };
        self.await_service(&step, version);
        self.objects.note(&step, true);
    }

    fn await_service(&mut self, step: &Step, version: u64) {
        if is_service(step) && step.change.is_deploy() {
            self.awaited.push(Step { version, ..step.clone() });
        }
    }

    /// Uses the store to resolve a service write whose response was lost. If the write was applied,
    /// starts tracking the service.
    pub fn settle(&mut self, store: &Store, now: Timestamp) -> Option<Learned> {
        let stop = self.stopped.as_mut().filter(|stop| stop.is_written.is_none())?;
        let step =
            self.steps.get(stop.at).filter(|step| is_service(step) && store.services_known())?;
        let service = listed(step, store);
        let version = service.map_or(0, |service| service.version);
        let spec = || serde_json::from_str(&service?.spec).ok();
        let is_written = match step.after.is_null() {
            true => service.is_none(),
            false => version > step.version && spec().is_some_and(|spec| is_intact(step, &spec)),
        };
        let (result, detail) = if is_written {
            (AuditResult::Applied, "read back: the service matches the plan")
        } else if version == step.version && stop.unchanged.get_or_insert(now).age(now) >= DOUBT {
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
        Some(Learned { step, result, detail: detail.into(), written })
    }

    /// Marks the next step as failed, or as skipped because an earlier step failed.
    pub fn failed(&mut self, why: String) {
        self.stop(why, false);
    }

    /// Marks the outcome of the next step as unknown.
    pub fn unknown(&mut self, why: String) {
        self.stop(why, true);
    }

    fn stop(&mut self, why: String, is_unknown: bool) {
        let at = self.ended;
        let Some(step) = self.end_step() else { return };
        if self.stopped.is_some() {
            return;
        }
        let (title, is_written) = (step_title(&step), (!is_unknown).then_some(false));
        self.stopped = Some(StackStop { title, why, is_written, unchanged: None, at });
        if is_unknown {
            self.objects.note(&step, false);
        }
    }

    fn end_step(&mut self) -> Option<Step> {
        let step = self.steps.get(self.ended)?.clone();
        self.ended += 1;
        Some(step)
    }

    /// Returns the number of applied writes and the total number of writes.
    pub fn written(&self) -> (usize, usize) {
        let ended = self
            .stopped
            .as_ref()
            .map_or(self.ended, |stop| stop.at + usize::from(stop.is_written == Some(true)));
        (ended, self.steps.len())
    }

    /// Returns true if no write is in flight or pending.
    pub fn is_sent(&self) -> bool {
        self.ended == self.steps.len()
    }

    /// Returns the titles of the steps that were applied.
    pub fn titles_written(&self) -> Vec<String> {
        self.steps[..self.written().0].iter().map(step_title).collect()
    }

    /// Returns the titles of the steps that were never sent.
    pub fn titles_left(&self) -> Vec<String> {
        let from = self.stopped.as_ref().map_or(self.steps.len(), |stop| stop.at + 1);
        self.steps.get(from..).unwrap_or_default().iter().map(step_title).collect()
    }

    /// Returns the number of converged services and the number of written services.
    pub fn converged(&self) -> (usize, usize) {
        let done = self.services.iter().filter(|one| one.phase == Phase::Done).count();
        (done, self.services.len() + self.awaited.len())
    }

    /// Returns true if all writes have finished and every service has converged or failed.
    pub fn is_over(&self) -> bool {
        self.is_sent() && self.awaited.is_empty() && self.services.iter().all(Follow::is_over)
    }

    /// Returns true if a write or a service failed.
    pub fn has_failed(&self) -> bool {
        self.stopped.is_some()
            || self.services.iter().any(|one| matches!(one.phase, Phase::Failed(_)))
    }

    /// Returns true if a write or a service failed, or if an unconverged service has a failing task.
    pub fn has_trouble(&self) -> bool {
        let is_failing = |one: &Follow| one.failing.is_some() && one.phase != Phase::Done;
        self.has_failed() || self.services.iter().any(is_failing)
    }

    /// Returns the objects to revert if undo is available. It is available for failing operations
    /// and canary rollouts, once no more writes are pending.
    pub fn to_undo(&self) -> Option<&WrittenObjects> {
        let is_undoable = self.is_sent() && (self.is_careful || self.has_trouble());
        (is_undoable && !self.objects.is_empty()).then_some(&self.objects)
    }

    /// Returns true if this is or was a canary rollout.
    pub fn is_careful(&self) -> bool {
        self.is_careful
    }

    /// Resets all timers, because the cluster can't be observed while disconnected.
    pub fn lose_sight(&mut self) {
        self.stopped.iter_mut().for_each(|stop| stop.unchanged = None);
        self.awaited_since = None;
        self.services.iter_mut().for_each(Follow::lose_sight);
    }

    /// Updates the progress from the store.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        let (begun, services) = (self.begun, &mut self.services);
        let before = self.awaited.len();
        self.awaited.retain_mut(|step| {
            let listed = listed(step, store);
            let Some(service) = listed.filter(|service| service.version >= step.version) else {
                return true;
            };
            step.target = Target::Service(service.id.clone());
            // Use the engine's spec, because the plan lacks the IDs of newly created objects.
            step.before = Value::Null;
            step.after = serde_json::from_str(&service.spec).unwrap_or_default();
            let mut follow = Follow::new(step, begun);
            follow.sent(step.version);
            services.push(follow);
            false
        });
        if self.awaited.is_empty() || self.awaited.len() < before {
            self.awaited_since = None;
        } else if self.awaited_since.get_or_insert(now).age(now) >= LISTED {
            services.extend(self.awaited.drain(..).map(|step| {
                let mut follow = Follow::new(&step, begun);
                follow.phase =
                    Phase::Failed("the service was removed after it was deployed".into());
                follow
            }));
        }
        let is_well = |one: &Follow| !one.is_over() && one.failing.is_none();
        if !self.is_sent() || !self.awaited.is_empty() || self.services.iter().any(is_well) {
            self.services.iter_mut().for_each(|one| one.excuse_failures(now));
        }
        let is_open = self.services.iter().any(|one| !one.is_over());
        for one in &mut self.services {
            if is_open {
                one.reopen(store);
            }
            one.update(store, now);
        }
    }
}

/// Returns the service that `step` writes to. A new service is looked up by name.
fn listed<'s>(step: &Step, store: &'s Store) -> Option<&'s Service> {
    match &step.target {
        Target::Service(id) => store.service(id),
        _ => store.service_named(&step.name),
    }
}

fn is_service(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.word()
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
