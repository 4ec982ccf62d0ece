//! A deploy under way: its writes one after the other, then its services until they converge. Pure.

use std::time::Duration;

use serde_json::Value;

use super::{Follow, Learned, Phase, doubt::DOUBT, is_intact};
use crate::{
    action::plan::{Change, Document, StackObject, Step, Target, WrittenObjects},
    cluster::{AuditResult, Service, Store, Timestamp},
};

/// A service that was written is listed long before.
const LISTED: Duration = Duration::from_secs(60);

/// The engine's words for a secret or a config that would get another content.
const OTHER_CONTENT: &str = "only updates to Labels are allowed";

/// Whether this refusal of a write says that the file of a secret has another content than the secret: nobody
/// can read that before.
pub fn is_changed_secret(step: &Step, refusal: &str) -> bool {
    let is_secret = matches!(&step.target, Target::Object(StackObject::Secret, _));
    is_secret && !step.after["Data"].is_null() && refusal.contains(OTHER_CONTENT)
}

/// The write at which a deploy stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackStop {
    /// `create service shop_web`.
    pub title: String,
    /// The reason.
    pub why: String,
    /// Whether it was written; none while that is not known.
    pub is_written: Option<bool>,
    /// Since when its service has been seen as it was before.
    unchanged: Option<Timestamp>,
    /// Its place among the steps.
    at: usize,
}

/// A deploy, a removal or the way back of one stack, followed.
#[derive(Clone, Debug)]
pub struct StackFollow {
    /// Name of the stack.
    pub stack: String,
    /// `deploy shop`.
    pub title: String,
    /// When it began, by the manager's clock.
    pub begun: Timestamp,
    /// The write that failed; none is sent after it.
    pub stopped: Option<StackStop>,
    /// Why writes of it are not in the audit file.
    pub unrecorded: Option<String>,
    /// Its services, once they are listed as they were written.
    pub services: Vec<Follow>,
    steps: Vec<Step>,
    /// Number of steps that ended.
    ended: usize,
    /// Objects that were written, or may have been.
    objects: WrittenObjects,
    /// Services that were written and are not listed yet as they are now.
    awaited: Vec<Step>,
    /// Time since which none of them was listed.
    awaited_since: Option<Timestamp>,
    /// It is, or was, a careful rollout: it can be undone without a failure.
    is_careful: bool,
}

impl StackFollow {
    /// Begins to follow these steps, which are being sent.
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

    /// Takes over an earlier one, which this one goes on with: its services are followed on, and what it has
    /// written is undone with the rest.
    pub fn succeed(&mut self, earlier: &Self) {
        self.objects = earlier.objects.clone();
        let services = earlier.services.iter().filter(|one| !self.writes_to(&one.target)).cloned();
        let services = services.collect();
        let awaited = earlier.awaited.iter().filter(|one| !self.writes_to(&one.target)).cloned();
        (self.awaited, self.services) = (awaited.collect(), services);
        self.is_careful |= earlier.is_careful;
    }

    /// Whether the next step to end is the one for this object. They end in their order.
    pub fn expects(&self, target: &Target) -> bool {
        self.steps.get(self.ended).is_some_and(|step| step.target == *target)
    }

    /// The next step to end.
    pub fn next_step(&self) -> Option<&Step> {
        self.steps.get(self.ended)
    }

    /// Whether it stopped at the write to this object.
    pub fn stopped_at(&self, target: &Target) -> bool {
        let stop = self.stopped.as_ref().and_then(|stop| self.steps.get(stop.at));
        stop.is_some_and(|step| step.target == *target)
    }

    /// Whether it writes to this object, or has.
    pub fn writes_to(&self, target: &Target) -> bool {
        self.steps.iter().any(|step| step.target == *target)
    }

    /// Whether a write to this object is on its way or to come.
    pub fn will_write(&self, target: &Target) -> bool {
        self.steps[self.ended..].iter().any(|step| step.target == *target)
    }

    /// The next step was carried out.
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

    /// Finds out from the services what became of a write whose answer was lost. One that arrived is followed.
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
            (AuditResult::Applied, "read back: the service is as planned")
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

    /// The next step failed, or was not sent since one before it did.
    pub fn failed(&mut self, why: String) {
        self.stop(why, false);
    }

    /// It is not known whether the next step was carried out.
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

    /// Number of writes that ended, and of all.
    pub fn written(&self) -> (usize, usize) {
        let ended = self
            .stopped
            .as_ref()
            .map_or(self.ended, |stop| stop.at + usize::from(stop.is_written == Some(true)));
        (ended, self.steps.len())
    }

    /// Whether no write is on its way or to come.
    pub fn is_sent(&self) -> bool {
        self.ended == self.steps.len()
    }

    /// Titles of the steps that were carried out before it stopped.
    pub fn titles_written(&self) -> Vec<String> {
        self.steps[..self.written().0].iter().map(step_title).collect()
    }

    /// Titles of the steps that were never sent.
    pub fn titles_left(&self) -> Vec<String> {
        let from = self.stopped.as_ref().map_or(self.steps.len(), |stop| stop.at + 1);
        self.steps.get(from..).unwrap_or_default().iter().map(step_title).collect()
    }

    /// Number of services that converged, and of all that were written.
    pub fn converged(&self) -> (usize, usize) {
        let done = self.services.iter().filter(|one| one.phase == Phase::Done).count();
        (done, self.services.len() + self.awaited.len())
    }

    /// Whether nothing more will happen.
    pub fn is_over(&self) -> bool {
        self.is_sent() && self.awaited.is_empty() && self.services.iter().all(Follow::is_over)
    }

    /// Whether a write or a service failed.
    pub fn has_failed(&self) -> bool {
        self.stopped.is_some()
            || self.services.iter().any(|one| matches!(one.phase, Phase::Failed(_)))
    }

    /// Whether a write or a service failed, or a task of one that is not there yet.
    pub fn has_trouble(&self) -> bool {
        let is_failing = |one: &Follow| one.failing.is_some() && one.phase != Phase::Done;
        self.has_failed() || self.services.iter().any(is_failing)
    }

    /// The objects to undo, if something went wrong or it is rolled out carefully, and nothing is on its way
    /// any more.
    pub fn to_undo(&self) -> Option<&WrittenObjects> {
        let is_undoable = self.is_sent() && (self.is_careful || self.has_trouble());
        (is_undoable && !self.objects.is_empty()).then_some(&self.objects)
    }

    /// Whether it is, or was, a careful rollout.
    pub fn is_careful(&self) -> bool {
        self.is_careful
    }

    /// Nothing can be seen while the link is lost.
    pub fn lose_sight(&mut self) {
        self.stopped.iter_mut().for_each(|stop| stop.unchanged = None);
        self.awaited_since = None;
        self.services.iter_mut().for_each(Follow::lose_sight);
    }

    /// Looks at the store again.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        let (begun, services) = (self.begun, &mut self.services);
        let before = self.awaited.len();
        self.awaited.retain_mut(|step| {
            let listed = listed(step, store);
            let Some(service) = listed.filter(|service| service.version >= step.version) else {
                return true;
            };
            step.target = Target::Service(service.id.clone());
            // The plan does not know the ids of what was made for it: the engine's own word does.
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
                follow.phase = Phase::Failed("the service is gone again".into());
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

/// The service that a step writes to; a new one is known by its name.
fn listed<'s>(step: &Step, store: &'s Store) -> Option<&'s Service> {
    match &step.target {
        Target::Service(id) => store.service(id),
        _ => store.service_named(&step.name),
    }
}

fn is_service(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.word()
}

/// Its title. Of a secret that exists only the content is compared.
fn step_title(step: &Step) -> String {
    match (&step.target, &step.change) {
        (Target::Object(StackObject::Secret, _), Change::Deploy(_)) => {
            format!("check secret {}", step.name)
        }
        _ => step.title(),
    }
}
