//! Rolls back a deploy by restoring only the objects that it wrote.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::{
    RecordedWrite, Recording, SkipReason, StackObject, StackWarning, WriteTarget, is_as_written,
    name_of,
};
use crate::{
    action::plan::{
        Document, PastDeploy, ReadObject, Step, Target, past::with_force_of, references::renew,
        rollout::policy::set_policy,
    },
    cluster::{ServiceId, Store, same_spec},
    text::quote,
};

/// An object that a deploy has written.
#[derive(Clone, Debug)]
struct WrittenObject {
    kind: StackObject,
    name: String,
    /// The spec before the deploy, or null if the object did not exist.
    before: Value,
    /// The version before the deploy.
    version: u64,
    /// The most recent write to the object.
    last: Step,
    /// Whether the outcome of the most recent write is unknown.
    is_doubtful: bool,
}

/// The objects that a deploy has written, and that a rollback must restore.
#[derive(Clone, Debug, Default)]
pub struct WrittenObjects(Vec<WrittenObject>);

/// The current state of an object, relative to the deploy that wrote it.
enum StateNow<'r> {
    AsBefore,
    AsWritten,
    ChangedByOthers,
    Unread(&'r str),
}

impl WrittenObjects {
    /// Records a write. `is_known` is false if the write may or may not have been applied.
    pub fn note(&mut self, step: &Step, is_known: bool) {
        let is_kind = |kind: &StackObject| kind.word() == step.target.kind();
        let Some(kind) = StackObject::ALL.into_iter().find(is_kind) else { return };
        let mut last = step.clone();
        if kind == StackObject::Secret
            && let Some(spec) = last.after.as_object_mut()
        {
            // The content of a secret can't be read back, so there is nothing to compare it with.
            spec.remove("Data");
        }
        let same = |one: &&mut WrittenObject| one.kind == kind && one.name == step.name;
        match self.0.iter_mut().find(same) {
            Some(object) => {
                // If someone else changed the object between two plans, roll back to their spec.
                if !is_left(&object.last, &step.before) {
                    (object.before, object.version) = (step.before.clone(), step.version);
                }
                (object.last, object.is_doubtful) = (last, !is_known);
            }
            None => self.0.push(WrittenObject {
                kind,
                name: step.name.clone(),
                before: step.before.clone(),
                version: step.version,
                last,
                is_doubtful: !is_known,
            }),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the deploy created this service, in which case a rollback removes it.
    pub fn has_made(&self, service: &str) -> bool {
        let is_it = |one: &WrittenObject| one.kind == StackObject::Service && one.name == service;
        self.0.iter().any(|one| is_it(one) && one.before.is_null())
    }

    /// Returns true if the deploy created every object, in which case a rollback removes them all.
    pub fn is_all_new(&self) -> bool {
        self.0.iter().all(|one| one.before.is_null())
    }

    /// Returns the objects to read before planning a rollback and after applying it.
    pub fn targets(&self) -> Vec<Target> {
        self.0.iter().map(|object| Target::New(object.kind, object.name.clone())).collect()
    }

    /// Clears the unknown outcome of each object that `later` wrote again. The earlier write can no
    /// longer take effect.
    pub fn end_doubts(&mut self, later: &Self) {
        for object in &mut self.0 {
            let same = |one: &WrittenObject| one.kind == object.kind && one.name == object.name;
            object.is_doubtful &= !later.0.iter().any(same);
        }
    }

    /// Returns the written services, each with its version before the deploy. Returns `None` if the
    /// rollback recreates a service.
    fn services(&self, found: &[ReadObject]) -> Option<Vec<(ServiceId, u64)>> {
        let mut services = Vec::new();
        let is_service = |one: &(&WrittenObject, _)| one.0.kind == StackObject::Service;
        for (object, now) in self.0.iter().zip(found).filter(is_service) {
            let is_another = matches!(object.last.target, Target::New(..));
            match now {
                // The rollback skips this service, which may belong to a later deploy.
                _ if matches!(object.found(now), StateNow::ChangedByOthers) => {}
                ReadObject::There(now) if object.before.is_null() || !is_another => {
                    services.push((now.target.id().into(), object.version));
                }
                ReadObject::There(_) | ReadObject::Gone if !object.before.is_null() => return None,
                _ => {}
            }
        }
        Some(services)
    }

    /// Describes each object that has not been restored to its state before the deploy.
    pub fn not_as_before(&self, found: &[ReadObject]) -> Vec<String> {
        let objects = self.0.iter().zip(found).filter_map(|(object, now)| {
            let why = match object.found(now) {
                StateNow::AsBefore if !object.is_doubtful => return None,
                StateNow::AsBefore => {
                    "the write may still take effect; check again in a minute".to_owned()
                }
                StateNow::AsWritten => "not rolled back".into(),
                StateNow::ChangedByOthers => "changed by another update".into(),
                StateNow::Unread(why) => format!("unreadable: {why}"),
            };
            Some(format!("{} ({why})", object.title()))
        });
        objects.collect()
    }
}

impl WrittenObject {
    /// Returns the kind and name, such as `service shop_web`.
    fn title(&self) -> String {
        format!("{} {}", self.kind.word(), self.name)
    }

    fn found<'r>(&self, now: &'r ReadObject) -> StateNow<'r> {
        let spec = match now {
            ReadObject::There(document) => &document.spec,
            ReadObject::Gone => &Value::Null,
            ReadObject::Unreadable(why) => return StateNow::Unread(why),
        };
        let is_before = match (&self.before, spec) {
            (Value::Null, now) => now.is_null(),
            (_, Value::Null) => false,
            (before, now) => same_spec(before, now),
        };
        if is_before {
            StateNow::AsBefore
        } else if is_left(&self.last, spec) {
            StateNow::AsWritten
        } else {
            StateNow::ChangedByOthers
        }
    }

    /// Returns the write that restores the object to its state before the deploy.
    fn undone(&self, now: &ReadObject) -> RecordedWrite {
        let before = self.before.clone();
        let (target, body) = match now {
            ReadObject::There(now) if before.is_null() => {
                (WriteTarget::Removed(now.target.id().to_owned()), Value::Null)
            }
            ReadObject::There(now) => {
                let (id, version) = (now.target.id().to_owned(), now.version);
                (WriteTarget::Existing { id, version }, before)
            }
            _ => (WriteTarget::New(String::new()), before),
        };
        RecordedWrite { kind: self.kind, target, body, credentials: None }
    }
}

/// Returns true if an object is in the state that `step` left it in. `now` is null if the object
/// does not exist.
fn is_left(step: &Step, now: &Value) -> bool {
    if step.after.is_null() || now.is_null() {
        return step.after.is_null() && now.is_null();
    }
    is_as_written(step, now)
}

impl Recording {
    /// Builds the rollback of a deploy. `found` holds the current state of each written object.
    pub fn way_back(stack: &str, written: &WrittenObjects, found: &[ReadObject]) -> Self {
        let mut back = Self {
            stack: stack.to_owned(),
            command: format!("# back to what stack {} was before", quote(stack)),
            is_way_back: true,
            undone: written.services(found),
            ..Self::default()
        };
        for (object, now) in written.0.iter().zip(found) {
            let skipped = |reason| StackWarning::Skipped {
                kind: object.kind,
                name: object.name.clone(),
                reason,
            };
            match object.found(now) {
                StateNow::AsBefore => back.leave(object.kind, now),
                StateNow::AsWritten => {
                    if let ReadObject::There(now) = now {
                        let read = read_as(object.kind, now);
                        back.read.note(object.kind, read);
                    }
                    back.writes.push(object.undone(now));
                }
                StateNow::ChangedByOthers => back.warnings.push(skipped(SkipReason::Changed)),
                StateNow::Unread(error) => {
                    back.warnings.push(skipped(SkipReason::Unreadable(error.to_owned())))
                }
            }
        }
        back
    }

    /// Builds the rollback to an earlier deploy. `found` holds the current state of its services.
    pub fn past_deploy(past: &PastDeploy, found: &[ReadObject]) -> Self {
        let mut back = Self {
            stack: past.stack.clone(),
            command: format!("# back to an earlier deploy of stack {}", quote(&past.stack)),
            warnings: past.stay.clone(),
            is_way_back: true,
            ..Self::default()
        };
        for (service, now) in past.services.iter().zip(found) {
            let name = &service.name;
            let skipped = |reason| StackWarning::Skipped {
                kind: StackObject::Service,
                name: name.clone(),
                reason,
            };
            match now {
                ReadObject::There(_) if service.id.is_none() => {
                    back.warnings.push(skipped(SkipReason::Recreated));
                }
                ReadObject::There(now) => back.write(now, with_force_of(&now.spec, &service.spec)),
                ReadObject::Gone if service.id.is_none() => {
                    back.warnings.push(StackWarning::CredentialsLost { service: name.clone() });
                    back.writes.push(RecordedWrite {
                        kind: StackObject::Service,
                        target: WriteTarget::New(String::new()),
                        body: service.spec.clone(),
                        credentials: None,
                    });
                }
                ReadObject::Gone => back.warnings.push(skipped(SkipReason::Removed)),
                ReadObject::Unreadable(error) => {
                    back.warnings.push(skipped(SkipReason::Unreadable(error.clone())))
                }
            }
        }
        back
    }

    /// Includes a service that needs no rollback, so that the plan lists it as unchanged.
    fn leave(&mut self, kind: StackObject, now: &ReadObject) {
        if let (StackObject::Service, ReadObject::There(now)) = (kind, now) {
            self.write(now, now.spec.clone());
        }
    }

    fn write(&mut self, now: &Document, body: Value) {
        let kind = StackObject::Service;
        self.read.note(kind, read_as(kind, now));
        let (id, version) = (now.target.id().to_owned(), now.version);
        let target = WriteTarget::Existing { id, version };
        self.writes.push(RecordedWrite { kind, target, body, credentials: None });
    }

    /// Drops the removal of any object that a service still uses, which the engine would reject.
    pub(super) fn without_used(&self, store: &Store) -> Cow<'_, Self> {
        if !self.writes.iter().any(|write| matches!(write.target, WriteTarget::Removed(_))) {
            return Cow::Borrowed(self);
        }
        let relations = store.relations();
        let mut stay = Vec::new();
        for (at, write) in self.writes.iter().enumerate() {
            let WriteTarget::Removed(id) = &write.target else { continue };
            let users = match write.kind {
                StackObject::Network => relations.on_network(&id.as_str().into()),
                StackObject::Secret => relations.with_secret(&id.as_str().into()),
                StackObject::Config => relations.with_config(&id.as_str().into()),
                StackObject::Service => continue,
            };
            if let Some(user) = users.iter().find(|user| !self.frees(user, id)) {
                let name = self.read.by_id(write.kind, id).map_or(id.as_str(), name_of);
                let user = store.service(user).map_or(user.as_str(), |service| &service.name);
                let reason = SkipReason::UsedBy(user.to_owned());
                stay.push((
                    at,
                    StackWarning::Skipped { kind: write.kind, name: name.into(), reason },
                ));
            }
        }
        let mut back = self.clone();
        for (at, why) in stay.into_iter().rev() {
            back.writes.remove(at);
            back.warnings.push(why);
        }
        Cow::Owned(back)
    }

    /// Returns true if the service `user` no longer uses `object` after these writes.
    fn frees(&self, user: &ServiceId, object: &str) -> bool {
        self.writes.iter().filter(|write| write.kind == StackObject::Service).any(|write| {
            match &write.target {
                WriteTarget::Removed(id) => id == user.as_str(),
                WriteTarget::Existing { id, .. } => {
                    id == user.as_str() && !write.body.to_string().contains(object)
                }
                WriteTarget::New(_) => false,
            }
        })
    }
}

impl Recording {
    /// Builds the writes that restore the original update policies of services. The rest of a
    /// canary rollout then continues under those policies.
    pub fn own_policies(stack: &str, found: Vec<(Document, Value)>) -> Self {
        let mut recording = Self {
            stack: stack.to_owned(),
            command: format!("# the update policies of stack {}", quote(stack)),
            is_way_back: true,
            restores_policies: true,
            ..Self::default()
        };
        for (now, policy) in found {
            let (id, version) = (now.target.id().to_owned(), now.version);
            let mut body = now.spec.clone();
            set_policy(&mut body, &policy);
            recording.read.note(StackObject::Service, read_as(StackObject::Service, &now));
            recording.writes.push(RecordedWrite {
                kind: StackObject::Service,
                target: WriteTarget::Existing { id, version },
                body,
                credentials: None,
            });
        }
        recording
    }
}

/// Points the services that a rollback recreates at the secrets and configs that currently have the
/// names in their specs.
pub(super) fn with_renewed<'r>(mut back: Cow<'r, Recording>, store: &Store) -> Cow<'r, Recording> {
    for at in 0..back.writes.len() {
        let write = &back.writes[at];
        if !back.is_way_back || !matches!(write.target, WriteTarget::New(_)) {
            continue;
        }
        let mut body = write.body.clone();
        let renewed = renew(&mut body, store);
        if renewed.is_empty() {
            continue;
        }
        let back = back.to_mut();
        let service = name_of(&body).to_owned();
        back.warnings.push(StackWarning::ReferencesRenewed { service, objects: renewed });
        back.writes[at].body = body;
    }
    back
}

/// Converts a document to the format of an engine response.
fn read_as(kind: StackObject, now: &Document) -> Value {
    match kind {
        StackObject::Network => now.spec.clone(),
        // Restoring the previous spec does not replace the tasks that still run it.
        _ => json!({
            "ID": now.target.id(), "Version": { "Index": now.version }, "Spec": now.spec,
            "PreviousSpec": now.previous,
        }),
    }
}
