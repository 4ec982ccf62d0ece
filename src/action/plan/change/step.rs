//! The planned write to one object.

use serde_json::Value;
use skep_cluster::spec::HiddenValues;
use skep_cluster::{Store, scheduling::EvictionImpact, spec::same_spec};

use super::Change;
use crate::{
    plan::object::{Document, Target},
    spec::{DiffLine, PrivateValues, StackObject, diff},
};

/// The planned change to a single object.
#[derive(Clone, Debug)]
pub struct Step {
    pub target: Target,
    /// The object's display name.
    pub name: String,
    /// The name that the user must type to confirm.
    pub confirm_name: String,
    /// The object's version when the plan was built.
    pub version: u64,
    pub change: Change,
    /// The spec before the change.
    pub before: Value,
    /// The spec after the change.
    pub after: Value,
    /// The spec diff, with secrets masked.
    pub diff: Vec<DiffLine>,
    /// A summary of the effect on the object's tasks.
    pub task_summary: String,
    /// The equivalent `docker` command.
    pub command: String,
    /// For a node change, what happens to the tasks that are evicted from the node.
    pub evictions: Vec<EvictionImpact>,
    /// True for a service that must run to completion before its dependents are written.
    pub is_migration: bool,
    /// True if the service is stopped, and its task awaited, before the write.
    pub stops_first: bool,
    /// The names of the migrations that depend on this service.
    pub needed_by: Vec<String>,
    /// The values that a deploy has substituted into `after`.
    pub private_values: PrivateValues,
}

impl Step {
    /// Returns true if the step only compares an existing secret with its file.
    pub(crate) fn is_secret_check(&self) -> bool {
        matches!(self.target, Target::Object(StackObject::Secret, _))
            && !self.after["Data"].is_null()
    }

    /// Returns the diff for the audit file. A deploy records none for the objects that it creates
    /// or removes.
    pub(crate) fn audit_diff(&self) -> Vec<String> {
        if self.diff.is_empty() {
            return Vec::new();
        }
        let (before, after) = self.private_values.hide_in_specs(&self.before, &self.after);
        diff::audit_lines(&before, &after)
    }

    /// Returns the `docker` command with only the values that are known to be harmless.
    pub fn stored_command(&self) -> String {
        self.private_values.hide_in_command(&self.command, &self.before, &self.after)
    }

    /// Returns the values that stored text about this step must not repeat.
    pub fn hidden_values(&self) -> HiddenValues {
        self.private_values.with_specs(&self.before, &self.after)
    }

    /// Removes the values that are not known to be harmless. The step can then only be shown.
    pub(super) fn hide_private_values(&mut self) {
        self.command = self.stored_command();
        (self.before, self.after) = self.private_values.hide_in_specs(&self.before, &self.after);
        self.diff = diff::specs(&self.before, &self.after);
    }

    /// Returns a step that is never sent. It lets a plan wait for a service that needs no write.
    pub fn unchanged(document: &Document) -> Self {
        Self {
            target: document.target.clone(),
            name: document.name.clone(),
            confirm_name: document.name.clone(),
            version: document.version,
            change: Change::Deploy(None),
            before: document.spec.clone(),
            after: document.spec.clone(),
            diff: Vec::new(),
            task_summary: String::new(),
            command: String::new(),
            evictions: Vec::new(),
            is_migration: false,
            stops_first: false,
            needed_by: Vec::new(),
            private_values: PrivateValues::default(),
        }
    }

    /// Returns true if the object still has the spec that this step was planned from.
    ///
    /// Specs are compared semantically because managers may run different engine versions. For
    /// example, 29 writes `NoNewPrivileges: false` where 20.10 omits the field.
    pub fn is_unchanged_in(&self, current: &Document) -> bool {
        let is_same_version = !matches!(self.target, Target::New(..) | Target::Object(..))
            && current.version == self.version;
        is_same_version || same_spec(&current.spec, &self.before)
    }

    /// Returns true if the step may change the ports that a service opens or is expected to open.
    pub fn may_change_ports(&self) -> bool {
        let parts = ["TaskTemplate", "EndpointSpec", "Labels"];
        !self.after.is_null() && parts.iter().any(|part| self.before[part] != self.after[part])
    }

    /// Returns true if the step updates the template of a service's tasks.
    pub fn changes_task_template(&self) -> bool {
        !self.after.is_null() && self.before["TaskTemplate"] != self.after["TaskTemplate"]
    }

    /// Returns the change that reverts this step, for a service whose previous spec is `previous`.
    /// That is the engine's rollback, unless it would revert a later update instead.
    pub fn reverting_change(&self, previous: Option<&Value>) -> Change {
        let is_last_update =
            previous.is_some_and(|spec| skep_cluster::spec::same_spec(spec, &self.before));
        let can_roll_back =
            is_last_update && !super::history::restores_temporary_change(&self.before, &self.after);
        if can_roll_back || self.after.is_null() || self.before.is_null() {
            Change::Rollback
        } else {
            Change::Undo(Box::new(self.after.clone()), Box::new(self.before.clone()))
        }
    }

    /// Like [`Self::reverting_change`], with the previous spec that `store` has for the service.
    pub fn reverting_change_in(&self, store: &Store) -> Change {
        let service = self.target.service().and_then(|id| store.service(id));
        let previous = service.and_then(|service| service.previous.as_deref());
        self.reverting_change(previous.and_then(|spec| serde_json::from_str(spec).ok()).as_ref())
    }

    /// Returns a short description of the step, such as `scale web 3 → 5`.
    pub fn title(&self) -> String {
        self.change.title(self)
    }
}
