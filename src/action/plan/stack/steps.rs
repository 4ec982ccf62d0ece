//! Turns a stack plan into writes in a safe order. Networks, secrets and configs come before the
//! services that use them, and removals come last.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    ops::Range,
    sync::{Arc, OnceLock},
};

use serde_json::Value;
use skep_cluster::{
    StackDeploy,
    grant::WriteGrant,
    spec::{CurrentSpec, same_spec},
};

use super::{Purpose, StackChange, StackPlan, WriteTarget, secret_hashes::without_hashes};
use crate::{
    plan::{
        change::{Change, Step},
        object::{
            Document, Target,
            command::{quote_arg, update_command},
        },
        review::{ApprovalError, Approved, Confirmation, StackAction},
        risk::WarningId,
    },
    spec::{StackObject, mask_text},
};

/// The steps of a confirmed stack plan that are applied together.
#[derive(Clone, Debug)]
pub struct ApprovedStack {
    approved: Approved<StackPlan>,
    /// The indexes of the steps to apply, if the plan is applied in stages.
    only_steps: Option<Range<usize>>,
    /// See [`Self::hold`].
    held: Arc<OnceLock<Box<dyn Debug + Send + Sync>>>,
}

impl StackPlan {
    /// Approves the plan so that an executor can apply it.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster, the confirmation is wrong, or the plan is empty
    /// or blocked.
    pub fn approve(
        self,
        grant: &WriteGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedStack, ApprovalError> {
        self.confirm.for_grant(grant, &self.stack).check(self.cluster, grant, confirmation)?;
        if !self.can_be_applied() {
            return Err(ApprovalError::NotApplicable);
        }
        Ok(ApprovedStack { approved: Approved::new(self), only_steps: None, held: Arc::default() })
    }

    /// Makes the plan compare existing secrets with their files even if it writes nothing else.
    pub fn check_secrets(&mut self) {
        self.checks_secrets = true;
    }

    /// Returns the writes of the plan. They include a check of each existing secret if the plan
    /// writes anything, or if [`Self::check_secrets`] was called.
    pub fn steps(&self) -> Vec<Step> {
        if !self.changes.iter().any(StackChange::is_written) && !self.checks_secrets {
            return Vec::new();
        }
        // Check secrets first, so that nothing is written if the engine rejects a changed secret.
        let mut steps: Vec<Step> =
            self.changes.iter().filter_map(|c| self.secret_check(c)).collect();
        for change in self.changes.iter().filter(|change| change.is_written()) {
            if !needs_secret_check(change) {
                steps.extend(self.writes(change));
            }
        }
        steps
    }

    /// Returns the `docker` command of each write that changes something. All writes of a deploy
    /// share one command.
    pub fn commands(&self) -> Vec<String> {
        let written = self.changes.iter().filter(|change| change.is_written());
        let steps = written.flat_map(|change| self.writes(change));
        let mut commands: Vec<String> = steps.map(|step| step.command).collect();
        commands.dedup();
        commands
    }

    /// Returns true if the plan deploys its services, rather than only restoring their policies.
    pub(crate) fn is_deploy(&self) -> bool {
        matches!(
            self.purpose,
            Purpose::Deploy | Purpose::Undo(_) | Purpose::Rollback | Purpose::PastDeploy
        )
    }

    /// Returns true if the plan counts as a new deploy. Undoing a deploy does not, because it
    /// reinstates the previous deploy.
    pub(crate) fn is_new_deploy(&self) -> bool {
        self.is_deploy() && self.undone.is_none()
    }

    /// Returns the specs of the services that the deploy leaves unchanged, marked as
    /// part of `deploy`.
    pub fn unchanged_services(&self, deploy: &StackDeploy) -> Vec<CurrentSpec> {
        let unchanged = self.changes.iter().filter(|change| {
            self.is_new_deploy()
                && change.kind == StackObject::Service
                && change.action == StackAction::Unchanged
        });
        unchanged
            .filter_map(|change| {
                let WriteTarget::Existing { id, version } = &change.write.target else {
                    return None;
                };
                let spec = CurrentSpec::new(id.as_str().into(), *version, &change.before);
                Some(CurrentSpec { deployed: Some(deploy.clone()), ..spec })
            })
            .collect()
    }

    /// Returns a step for each unchanged service that has not converged. These steps are never
    /// written, but the deploy waits for their services too.
    pub fn unconverged(&self) -> Vec<Step> {
        let pending =
            self.changes.iter().filter(|change| change.is_unconverged && !change.is_written());
        pending.filter_map(|change| self.unwritten_step(change)).collect()
    }

    /// Returns the step that stands for an existing object that needs no write.
    pub(super) fn unwritten_step(&self, change: &StackChange) -> Option<Step> {
        let WriteTarget::Existing { id, version } = &change.write.target else { return None };
        let specs = (change.before.clone(), change.after.clone());
        let target = existing_target(change.kind, id);
        Some(self.step(change, target, *version, Change::Deploy(None), specs))
    }

    /// Returns the write that checks whether a secret matches its file. The engine accepts
    /// identical content without affecting any task, and rejects different content.
    fn secret_check(&self, change: &StackChange) -> Option<Step> {
        let WriteTarget::Existing { id, version } = &change.write.target else { return None };
        needs_secret_check(change).then(|| {
            let target = Target::Object(change.kind, id.clone());
            let body = change.write.body.clone();
            self.step(change, target, *version, Change::Deploy(None), (change.before.clone(), body))
        })
    }

    fn writes(&self, change: &StackChange) -> Vec<Step> {
        let new = Target::New(change.kind, change.name.clone());
        let deploy = Change::Deploy(change.write.credentials.clone());
        let deploy = match self.monitor.filter(|_| change.original_policy.is_some()) {
            Some(monitor) => Change::Canary(Box::new(deploy), monitor),
            None => deploy,
        };
        let before = change.before.clone();
        let after = change.after.clone();
        match (&change.write.target, change.action) {
            (WriteTarget::New(_), _) => {
                vec![self.step(change, new, 0, deploy, (Value::Null, after))]
            }
            (WriteTarget::Removed(id), _) => {
                let target = existing_target(change.kind, id);
                vec![self.step(change, target, 0, Change::Remove, (before, Value::Null))]
            }
            (WriteTarget::Existing { id, .. }, StackAction::Replace) => {
                let target = existing_target(change.kind, id);
                vec![
                    self.step(change, target, 0, Change::Remove, (before, Value::Null)),
                    self.step(change, new, 0, deploy, (Value::Null, after)),
                ]
            }
            (WriteTarget::Existing { id, version }, _) => {
                let target = existing_target(change.kind, id);
                vec![self.step(change, target, *version, deploy, (before, after))]
            }
        }
    }

    fn step(
        &self,
        change: &StackChange,
        target: Target,
        version: u64,
        write: Change,
        (before, after): (Value, Value),
    ) -> Step {
        let (write, command) = if self.is_standalone() {
            standalone_write(change, &target, version)
        } else {
            (write, self.command.clone())
        };
        Step {
            target,
            name: change.name.clone(),
            confirm_name: change.name.clone(),
            version,
            change: write,
            before,
            after,
            diff: change.diff_lines.clone(),
            task_summary: change.task_summary.clone(),
            command,
            evictions: Vec::new(),
            is_migration: change.is_migration,
            stops_first: change.warnings.iter().any(|w| w.id == WarningId::StopsFirst),
            needed_by: change.needed_by.clone(),
            private_values: self.private_values.clone(),
        }
    }
}

/// Returns the kind of a write that is not part of a deploy, and its `docker` command.
fn standalone_write(change: &StackChange, target: &Target, version: u64) -> (Change, String) {
    let kind = change.kind.as_str();
    let name = quote_arg(&change.name);
    match (change.action, change.kind) {
        (StackAction::Create, _) => {
            let spec = without_hashes(&change.after);
            let labels = spec["Labels"].as_object().into_iter().flatten();
            let flag = |(key, value): (&String, &Value)| {
                let label = format!("{key}={}", value.as_str().unwrap_or_default());
                format!("--label {} ", quote_arg(&mask_text(&label)))
            };
            let mut flags: String = labels.map(flag).collect();
            // A new version inherits the template driver. Secrets with a driver are not rotated.
            if let Some(driver) = change.after["Templating"]["Name"].as_str() {
                flags += &format!("--template-driver {} ", quote_arg(driver));
            }
            (Change::CreateContent, format!("docker {kind} create {flags}{name} FILE"))
        }
        (StackAction::Remove, _) => (Change::Remove, format!("docker {kind} rm {name}")),
        (_, StackObject::Service) => {
            let target = target.clone();
            let spec = change.before.clone();
            let service =
                Document { target, name: change.name.clone(), version, spec, previous: None };
            (Change::Rotate, update_command(&service, &change.name, &change.after))
        }
        _ => (Change::Rotate, format!("# check the content of {kind} {name}")),
    }
}

/// Returns true if `change` is an existing secret whose content only the engine can compare.
fn needs_secret_check(change: &StackChange) -> bool {
    change.kind == StackObject::Secret
        && matches!(change.write.target, WriteTarget::Existing { .. })
        && !change.write.body["Data"].is_null()
}

fn existing_target(kind: StackObject, id: &str) -> Target {
    match kind {
        StackObject::Service => Target::Service(id.into()),
        kind => Target::Object(kind, id.to_owned()),
    }
}

impl ApprovedStack {
    /// Returns the approval of the whole plan.
    pub fn approval(&self) -> &Approved<StackPlan> {
        &self.approved
    }

    pub fn plan(&self) -> &StackPlan {
        self.approved.plan()
    }

    /// Returns the steps to apply.
    pub fn steps(&self) -> Vec<Step> {
        self.split_steps().1
    }

    /// Returns the steps that were applied earlier, and the steps to apply.
    pub(crate) fn split_steps(&self) -> (Vec<Step>, Vec<Step>) {
        let mut earlier = self.plan().steps();
        let range = self.only_steps.clone().unwrap_or(0..earlier.len());
        earlier.truncate(range.end);
        let steps = earlier.split_off(range.start.min(earlier.len()));
        (earlier, steps)
    }

    /// Returns the part of the approval that applies only the steps in `range`.
    pub(crate) fn only_steps(&self, range: Range<usize>) -> Self {
        Self { approved: self.approved.clone(), only_steps: Some(range), held: Arc::default() }
    }

    /// Keeps `guard` alive until every clone of this stage is dropped. The tracker keeps one clone
    /// while it waits to send the next stage.
    pub(crate) fn hold(&self, guard: impl Debug + Send + Sync + 'static) {
        let _ = self.held.set(Box::new(guard));
    }

    /// Returns the placeholder ID that the CLI was given for an object that the plan creates.
    pub fn placeholder_id(&self, kind: StackObject, name: &str) -> Option<&str> {
        let mut changes = self.plan().changes.iter();
        let change = changes.find(|change| change.kind == kind && change.name == name)?;
        match &change.write.target {
            WriteTarget::New(id) => Some(id),
            _ => None,
        }
    }
}

/// The real IDs of the objects that a deploy has created. The key is the placeholder ID that the
/// CLI was given, or the name in the case of a network.
#[derive(Debug, Default)]
pub struct CreatedIds(BTreeMap<String, String>);

impl CreatedIds {
    /// Maps the placeholder `placeholder` to the real `id`.
    pub fn insert(&mut self, placeholder: &str, id: &str) {
        self.0.insert(placeholder.to_owned(), id.to_owned());
    }

    /// Replaces the placeholders in a service spec with real IDs.
    pub fn resolve_in(&self, spec: &mut Value) {
        for (list, key) in REFERENCES {
            let list = spec.pointer_mut(list).and_then(Value::as_array_mut);
            let ids = list.into_iter().flatten().filter_map(|reference| reference.get_mut(key));
            ids.for_each(|id| self.resolve(id));
        }
        if let Some(config) = spec.pointer_mut(CREDENTIAL_CONFIG) {
            self.resolve(config);
        }
    }

    /// Replaces the placeholders in `spec` with the IDs from the current spec of the service.
    /// References are matched by position, because the engine preserves the order of each list.
    fn copy_ids_from(current: &Value, spec: &mut Value) {
        for (list, key) in REFERENCES {
            let actual = current.pointer(list).and_then(Value::as_array);
            let requested = spec.pointer_mut(list).and_then(Value::as_array_mut);
            for (reference, actual) in
                requested.into_iter().flatten().zip(actual.into_iter().flatten())
            {
                if let Some(id) = reference.get_mut(key).filter(|id| !is_id(id)) {
                    *id = actual[key].clone();
                }
            }
        }
        if let (Some(config), Some(actual)) =
            (spec.pointer_mut(CREDENTIAL_CONFIG), current.pointer(CREDENTIAL_CONFIG))
            && !is_id(config)
        {
            *config = actual.clone();
        }
    }

    fn resolve(&self, id: &mut Value) {
        if let Some(real_id) = id.as_str().and_then(|id| self.0.get(id)) {
            *id = real_id.as_str().into();
        }
    }
}

/// The lists in a service spec that refer to other objects, each with the field that holds the ID.
const REFERENCES: [(&str, &str); 3] = [
    ("/TaskTemplate/ContainerSpec/Secrets", "SecretID"),
    ("/TaskTemplate/ContainerSpec/Configs", "ConfigID"),
    ("/TaskTemplate/Networks", "Target"),
];
const CREDENTIAL_CONFIG: &str = "/TaskTemplate/ContainerSpec/Privileges/CredentialSpec/Config";

/// Returns true if `reference` has the format of an ID that the engine assigns.
fn is_id(reference: &Value) -> bool {
    let is_digit = |b: u8| b.is_ascii_digit() || b.is_ascii_lowercase();
    reference.as_str().is_some_and(|id| id.len() == 25 && id.bytes().all(is_digit))
}

/// Returns true if an object that was read back matches what `step` wrote.
pub fn matches_write(step: &Step, current: &Value) -> bool {
    match &step.target {
        // Compare the labels, because someone else may have created a network with this name. The
        // driver and subnets are listed only after the network has been allocated.
        Target::New(StackObject::Network, name) => {
            let mut labels = step.after["Labels"].as_object().into_iter().flatten();
            current["Name"] == name.as_str()
                && labels.all(|(key, value)| current["Labels"][key] == *value)
        }
        Target::New(StackObject::Secret, _) | Target::Object(StackObject::Secret, _) => {
            let mut requested = step.after.clone();
            if let Some(spec) = requested.as_object_mut() {
                spec.remove("Data");
            }
            same_spec(&requested, current)
        }
        _ => same_spec(&written_spec(step, current), current),
    }
}

/// Returns the spec that `step` wrote, with the real IDs of the objects that were created for it.
pub(crate) fn written_spec(step: &Step, current: &Value) -> Value {
    // Predefined networks such as `host` are sent by name, and their IDs differ in each Swarm.
    let mut requested = step.after.clone();
    CreatedIds::copy_ids_from(current, &mut requested);
    requested
}
