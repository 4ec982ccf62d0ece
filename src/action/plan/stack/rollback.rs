//! Rolls back a deploy by restoring only the objects that it wrote.

use std::borrow::Cow;

use serde_json::{Value, json};
use skep_base::text::shell_quote;
use skep_cluster::{RestartCondition, ServiceId, Store, TaskState, spec::same_spec};

use super::{
    PastDeploy, Purpose, RecordedWrite, Recording, SkipReason, WriteTarget, matches_write,
    scheduled::with_scheduled_replicas_of, secret_hashes::without_hashes,
};
use crate::{
    plan::{
        change::{Change, Step, history::with_force_update_of},
        object::{
            Document, ReadBack, Target, name_of, policy::set_policy, references::relink_references,
        },
        risk::{Warning, WarningId},
    },
    spec::StackObject,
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
    last_write: Step,
    /// Whether the outcome of the most recent write is unknown.
    is_outcome_unknown: bool,
}

/// The objects that a deploy has written, and that a rollback must restore.
#[derive(Clone, Debug, Default)]
pub struct WrittenObjects(Vec<WrittenObject>);

/// The current state of an object, relative to the deploy that wrote it.
enum ObjectState<'r> {
    Original,
    AsWritten,
    ChangedByOthers,
    Unreadable(&'r str),
}

impl WrittenObjects {
    /// Records a write. `is_confirmed` is false if the write may or may not have been applied.
    pub fn record(&mut self, step: &Step, is_confirmed: bool) {
        let is_kind = |kind: &StackObject| kind.as_str() == step.target.kind();
        let Some(kind) = StackObject::CREATE_ORDER.into_iter().find(is_kind) else { return };
        let mut last_write = step.clone();
        if kind == StackObject::Secret
            && let Some(spec) = last_write.after.as_object_mut()
        {
            // The content of a secret can't be read back, so there is nothing to compare it with.
            spec.remove("Data");
        }
        let is_same_object =
            |entry: &&mut WrittenObject| entry.kind == kind && entry.name == step.name;
        match self.0.iter_mut().find(is_same_object) {
            Some(object) => {
                // If someone else changed the object between two plans, roll back to their spec.
                if !matches_step(&object.last_write, &step.before) {
                    object.before = step.before.clone();
                    object.version = step.version;
                }
                object.last_write = last_write;
                object.is_outcome_unknown = !is_confirmed;
            }
            None => self.0.push(WrittenObject {
                kind,
                name: step.name.clone(),
                before: step.before.clone(),
                version: step.version,
                last_write,
                is_outcome_unknown: !is_confirmed,
            }),
        }
    }

    /// Records that the write of `step`, whose outcome was unknown, is no longer on its way.
    pub fn settle(&mut self, step: &Step) {
        for object in &mut self.0 {
            if object.kind.as_str() == step.target.kind() && object.name == step.name {
                object.is_outcome_unknown = false;
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the writes created or rotated a secret or config outside a deploy.
    pub fn is_rotation(&self) -> bool {
        let mut changes = self.0.iter().map(|object| &object.last_write.change);
        changes.any(|change| matches!(change, Change::CreateContent | Change::Rotate))
    }

    /// Returns true if the deploy created this service, in which case a rollback removes it.
    pub fn created_service(&self, service: &str) -> bool {
        let is_match =
            |entry: &WrittenObject| entry.kind == StackObject::Service && entry.name == service;
        self.0.iter().any(|entry| is_match(entry) && entry.before.is_null())
    }

    /// Returns true if the deploy created every object, in which case a rollback removes them all.
    pub fn is_all_new(&self) -> bool {
        self.0.iter().all(|entry| entry.before.is_null())
    }

    /// Returns the objects to read before planning a rollback and after applying it.
    pub fn targets(&self) -> Vec<Target> {
        self.0.iter().map(|object| Target::New(object.kind, object.name.clone())).collect()
    }

    /// Clears the unknown outcome of each object that `later` wrote again. The earlier write can no
    /// longer take effect.
    pub fn clear_unknown_outcomes(&mut self, later: &Self) {
        for object in &mut self.0 {
            let is_same_object =
                |entry: &WrittenObject| entry.kind == object.kind && entry.name == object.name;
            object.is_outcome_unknown &= !later.0.iter().any(is_same_object);
        }
    }

    /// Returns the written services, each with its version before the deploy. Returns `None` if the
    /// rollback recreates a service.
    fn services(&self, current_objects: &[ReadBack]) -> Option<Vec<(ServiceId, u64)>> {
        let mut services = Vec::new();
        let is_service = |entry: &(&WrittenObject, _)| entry.0.kind == StackObject::Service;
        for (object, current) in self.0.iter().zip(current_objects).filter(is_service) {
            let was_created = matches!(object.last_write.target, Target::New(..));
            match current {
                // The rollback skips this service, which may belong to a later deploy.
                _ if matches!(object.state(current), ObjectState::ChangedByOthers) => {}
                ReadBack::Found(current) if object.before.is_null() || !was_created => {
                    services.push((current.target.id().into(), object.version));
                }
                ReadBack::Found(_) | ReadBack::NotFound if !object.before.is_null() => return None,
                _ => {}
            }
        }
        Some(services)
    }

    /// Describes each object that has not been restored to its state before the deploy.
    pub fn unrestored(&self, current_objects: &[ReadBack]) -> Vec<String> {
        let objects = self.0.iter().zip(current_objects).filter_map(|(object, current)| {
            let reason = match object.state(current) {
                ObjectState::Original if !object.is_outcome_unknown => return None,
                ObjectState::Original => {
                    "the write may still take effect; check again in a minute".to_owned()
                }
                ObjectState::AsWritten if object.is_updated_migration() => return None,
                ObjectState::AsWritten => "not rolled back".into(),
                ObjectState::ChangedByOthers => "changed by another update".into(),
                ObjectState::Unreadable(reason) => format!("unreadable: {reason}"),
            };
            Some(format!("{} ({reason})", object.title()))
        });
        objects.collect()
    }
}

impl WrittenObject {
    /// Returns the kind and name, such as `service shop_web`.
    fn title(&self) -> String {
        format!("{} {}", self.kind.as_str(), self.name)
    }

    /// An undo skips an updated migration. Restoring its spec would interrupt it or rerun
    /// the old version.
    fn is_updated_migration(&self) -> bool {
        self.last_write.is_migration && !self.before.is_null()
    }

    fn state<'r>(&self, current: &'r ReadBack) -> ObjectState<'r> {
        let spec = match current {
            ReadBack::Found(document) => &document.spec,
            ReadBack::NotFound => &Value::Null,
            ReadBack::Unreadable(reason) => return ObjectState::Unreadable(reason),
        };
        let is_original = match (&self.before, spec) {
            (Value::Null, current) => current.is_null(),
            (_, Value::Null) => false,
            (before, current) => {
                let current = with_scheduled_replicas_of(before, current);
                same_spec(&without_hashes(before), &without_hashes(&current))
            }
        };
        if is_original {
            ObjectState::Original
        } else if matches_step(&self.last_write, spec) {
            ObjectState::AsWritten
        } else {
            ObjectState::ChangedByOthers
        }
    }

    /// Returns the write that restores the object to its state before the deploy.
    fn undo_write(&self, current: &ReadBack) -> RecordedWrite {
        let before = self.before.clone();
        let (target, body) = match current {
            ReadBack::Found(current) if before.is_null() => {
                (WriteTarget::Removed(current.target.id().to_owned()), Value::Null)
            }
            ReadBack::Found(current) => {
                let id = current.target.id().to_owned();
                let version = current.version;
                (WriteTarget::Existing { id, version }, before)
            }
            _ => (WriteTarget::New(String::new()), before),
        };
        RecordedWrite { kind: self.kind, target, body, credentials: None }
    }
}

/// Returns true if an object is in the state that `step` left it in. `current` is null if the
/// object does not exist.
fn matches_step(step: &Step, current: &Value) -> bool {
    if step.after.is_null() || current.is_null() {
        return step.after.is_null() && current.is_null();
    }
    matches_write(step, current)
}

impl Recording {
    /// Builds the rollback of a deploy. `current_objects` holds the current state of
    /// each written object.
    pub fn rollback(stack: &str, written: &WrittenObjects, current_objects: &[ReadBack]) -> Self {
        let purpose = if written.is_rotation() {
            Purpose::UndoRotation
        } else {
            written.services(current_objects).map_or(Purpose::Rollback, Purpose::Undo)
        };
        let mut recording = Self {
            purpose,
            stack: stack.to_owned(),
            command: format!("# back to what stack {} was before", shell_quote(stack)),
            ..Self::default()
        };
        for (object, current) in written.0.iter().zip(current_objects) {
            let skipped = |reason: SkipReason| reason.warning(object.kind, &object.name);
            match object.state(current) {
                ObjectState::Original => recording.keep_unchanged(object.kind, current),
                ObjectState::AsWritten if object.is_updated_migration() => {
                    recording.warnings.push(skipped(SkipReason::Migration));
                }
                ObjectState::AsWritten => {
                    if let ReadBack::Found(current) = current {
                        let read = to_engine_json(object.kind, current);
                        recording.known_objects.insert(object.kind, read);
                    }
                    if object.last_write.is_migration {
                        recording.new_migrations.push(object.name.clone());
                    }
                    let needed_by = object.last_write.needed_by.clone();
                    if object.kind == StackObject::Service && !needed_by.is_empty() {
                        recording.needed_by.insert(object.name.clone(), needed_by);
                    }
                    recording.writes.push(object.undo_write(current));
                }
                ObjectState::ChangedByOthers => {
                    recording.warnings.push(skipped(SkipReason::Changed))
                }
                ObjectState::Unreadable(error) => {
                    recording.warnings.push(skipped(SkipReason::Unreadable(error.to_owned())))
                }
            }
        }
        recording
    }

    /// Builds the rollback to an earlier deploy. `current_objects` holds the current state
    /// of its services.
    pub fn past_deploy(past: &PastDeploy, current_objects: &[ReadBack]) -> Self {
        let mut recording = Self {
            stack: past.stack.clone(),
            command: format!("# back to an earlier deploy of stack {}", shell_quote(&past.stack)),
            warnings: past.skipped.clone(),
            purpose: Purpose::PastDeploy,
            ..Self::default()
        };
        for (service, current) in past.services.iter().zip(current_objects) {
            let name = &service.name;
            let skipped = |reason: SkipReason| reason.warning(StackObject::Service, name);
            match current {
                ReadBack::Found(_) if service.id.is_none() => {
                    recording.warnings.push(skipped(SkipReason::Recreated));
                }
                ReadBack::Found(current) => recording.push_service_update(
                    current,
                    with_force_update_of(&current.spec, &service.spec),
                ),
                ReadBack::NotFound if service.id.is_none() => {
                    recording.warnings.push(credentials_lost(name));
                    recording.writes.push(RecordedWrite {
                        kind: StackObject::Service,
                        target: WriteTarget::New(String::new()),
                        body: service.spec.clone(),
                        credentials: None,
                    });
                }
                ReadBack::NotFound => recording.warnings.push(skipped(SkipReason::Removed)),
                ReadBack::Unreadable(error) => {
                    recording.warnings.push(skipped(SkipReason::Unreadable(error.clone())))
                }
            }
        }
        recording
    }

    /// Includes a service that needs no rollback, so that the plan lists it as unchanged.
    fn keep_unchanged(&mut self, kind: StackObject, current: &ReadBack) {
        if let (StackObject::Service, ReadBack::Found(current)) = (kind, current) {
            self.push_service_update(current, current.spec.clone());
        }
    }

    fn push_service_update(&mut self, current: &Document, body: Value) {
        let kind = StackObject::Service;
        self.known_objects.insert(kind, to_engine_json(kind, current));
        let id = current.target.id().to_owned();
        let version = current.version;
        let target = WriteTarget::Existing { id, version };
        self.writes.push(RecordedWrite { kind, target, body, credentials: None });
    }

    /// Drops the writes to the services that a running migration depends on. Drops every removal
    /// while a new migration runs, because it may need any of the new objects. Drops the removal of
    /// any object that a service still uses, which the engine would reject.
    pub(super) fn without_blocked_writes(&self, store: &Store) -> Cow<'_, Self> {
        let running = |migrations: &[String]| {
            let migration = migrations.iter().find(|name| is_unfinished(name, store));
            migration.cloned().map(SkipReason::MigrationRunning)
        };
        let mut recording = Cow::Borrowed(self);
        if !self.needed_by.is_empty() {
            recording.to_mut().skip_writes(|_, write, name| {
                running(self.needed_by.get(name).filter(|_| write.kind == StackObject::Service)?)
            });
            if recording.writes.len() < self.writes.len()
                && matches!(self.purpose, Purpose::Undo(_))
            {
                recording.to_mut().purpose = Purpose::Rollback;
            }
        }
        if self.writes.iter().any(|write| matches!(write.target, WriteTarget::Removed(_))) {
            recording.to_mut().skip_writes(|recording, write, _| {
                let WriteTarget::Removed(id) = &write.target else { return None };
                running(&self.new_migrations).or_else(|| {
                    recording.remaining_user(write.kind, id, store).map(SkipReason::UsedBy)
                })
            });
        }
        recording
    }

    /// Replaces each write with a warning if `reason` returns one for it and its object's name.
    fn skip_writes(&mut self, reason: impl Fn(&Self, &RecordedWrite, &str) -> Option<SkipReason>) {
        let skipped = self.writes.iter().enumerate().filter_map(|(index, write)| {
            let name = match &write.target {
                WriteTarget::Removed(id) => {
                    self.known_objects.by_id(write.kind, id).map_or(id.as_str(), name_of)
                }
                _ => name_of(&write.body),
            };
            let reason = reason(self, write, name)?;
            Some((index, reason.warning(write.kind, name)))
        });
        for (index, warning) in skipped.collect::<Vec<_>>().into_iter().rev() {
            self.writes.remove(index);
            self.warnings.push(warning);
        }
    }

    /// Returns the name of a service that still uses the object `id` after these writes.
    fn remaining_user(&self, kind: StackObject, id: &str, store: &Store) -> Option<String> {
        let relations = store.relations();
        let users = match kind {
            StackObject::Network => relations.on_network(&id.into()),
            StackObject::Secret => relations.with_secret(&id.into()),
            StackObject::Config => relations.with_config(&id.into()),
            StackObject::Service => return None,
        };
        let user = users.iter().find(|user| !self.releases(user, id))?;
        Some(store.service(user).map_or(user.as_str(), |service| &service.name).to_owned())
    }

    /// Returns true if the service `user` no longer uses `object` after these writes.
    fn releases(&self, user: &ServiceId, object: &str) -> bool {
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

/// Returns true if a node is running the migration `name`, or is about to. A migration that always
/// restarts never finishes, so it doesn't count.
pub(super) fn is_unfinished(name: &str, store: &Store) -> bool {
    store.service_by_name(name).is_some_and(|service| {
        // A retry has the desired state `ready` until the restart delay has passed.
        let mut tasks = store.tasks_of(&service.id).filter(|task| task.desired != TaskState::Ready);
        service.restart.condition != RestartCondition::Any
            && tasks.any(|task| task.node.is_some() && !task.state.is_terminal())
    })
}

impl Recording {
    /// Builds the writes that restore the original update policies of services. The rest of a
    /// canary rollout then continues under those policies.
    pub fn restore_policies(stack: &str, services: Vec<(Document, Value)>) -> Self {
        let mut recording = Self {
            stack: stack.to_owned(),
            command: format!("# the update policies of stack {}", shell_quote(stack)),
            purpose: Purpose::RestorePolicies,
            ..Self::default()
        };
        for (current, policy) in services {
            let id = current.target.id().to_owned();
            let version = current.version;
            let mut body = current.spec.clone();
            set_policy(&mut body, &policy);
            recording
                .known_objects
                .insert(StackObject::Service, to_engine_json(StackObject::Service, &current));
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
pub(super) fn with_renewed_references<'r>(
    mut recording: Cow<'r, Recording>,
    store: &Store,
) -> Cow<'r, Recording> {
    for index in 0..recording.writes.len() {
        let write = &recording.writes[index];
        if !recording.purpose.is_rollback() || !matches!(write.target, WriteTarget::New(_)) {
            continue;
        }
        let mut body = write.body.clone();
        let renewed = relink_references(&mut body, store);
        if renewed.is_empty() {
            continue;
        }
        let recording = recording.to_mut();
        let service = name_of(&body);
        let objects = renewed.join(" and ");
        let text =
            format!("{service} uses the current {objects}, because the original was removed.");
        recording
            .warnings
            .push(Warning::caution(WarningId::ReferencesRenewed, text).about(service));
        recording.writes[index].body = body;
    }
    recording
}

/// Returns the warning for a `service` that is recreated from its last spec.
pub fn credentials_lost(service: &str) -> Warning {
    let text = format!(
        "{service} is recreated without registry credentials, because skep never stores them."
    );
    Warning::caution(WarningId::CredentialsLost, text).about(service)
}

/// Converts a document to the format of an engine response.
fn to_engine_json(kind: StackObject, current: &Document) -> Value {
    match kind {
        StackObject::Network => current.spec.clone(),
        // Restoring the previous spec does not replace the tasks that still run it.
        _ => json!({
            "ID": current.target.id(), "Version": { "Index": current.version }, "Spec": current.spec,
            "PreviousSpec": current.previous,
        }),
    }
}
