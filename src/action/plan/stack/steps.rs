//! Turns a stack plan into writes in a safe order. Networks, secrets and configs come before the
//! services that use them, and removals come last.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{StackAction, StackChange, StackObject, StackPlan, WriteTarget};
use crate::{
    action::plan::{Change, Confirm, Confirmation, NotApproved, Step, Target},
    cluster::{SpecInForce, StackDeploy, same_spec},
    grant::WriteGrant,
};

/// A stack plan that the user has confirmed. Only [`StackPlan::approve`] creates this type.
#[derive(Clone, Debug)]
pub struct ApprovedStack {
    plan: StackPlan,
}

impl StackPlan {
    /// Requires the user to confirm by typing the stack name, as dangerous plans always do.
    pub fn ask_typing(&mut self) {
        self.confirm = Confirm::Type(self.stack.clone());
    }

    /// Approves the plan so that an executor can apply it.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or `answer` is not the required confirmation.
    pub fn approve(
        self,
        grant: &WriteGrant,
        answer: &Confirmation,
    ) -> Result<ApprovedStack, NotApproved> {
        self.confirm.check(self.cluster, grant, answer)?;
        Ok(ApprovedStack { plan: self })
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
        let mut steps: Vec<Step> = self.changes.iter().filter_map(|c| self.check(c)).collect();
        for change in self.changes.iter().filter(|change| change.is_written()) {
            if !is_checked(change) {
                steps.extend(self.writes(change));
            }
        }
        steps
    }

    /// Returns true if the plan deploys its services, rather than only restoring their policies.
    pub(in crate::action) fn is_deploy(&self) -> bool {
        self.is_deploy
    }

    /// Returns true if the plan counts as a new deploy. Undoing a deploy does not, because it
    /// reinstates the previous deploy.
    pub(in crate::action) fn leaves_deployed(&self) -> bool {
        self.is_deploy && self.undone.is_none()
    }

    /// Returns the specs of the services that the deploy leaves unchanged, marked as part of
    /// `deploy`.
    pub fn unchanged_services(&self, deploy: &StackDeploy) -> Vec<SpecInForce> {
        let unchanged = self.changes.iter().filter(|change| {
            self.leaves_deployed()
                && change.kind == StackObject::Service
                && change.action == StackAction::Unchanged
        });
        unchanged
            .filter_map(|change| {
                let WriteTarget::Existing { id, version } = &change.write.target else {
                    return None;
                };
                let seen = SpecInForce::new(id.as_str().into(), *version, &change.before);
                Some(SpecInForce { deployed: Some(deploy.clone()), ..seen })
            })
            .collect()
    }

    /// Returns a step for each unchanged service that has not converged. These steps are never
    /// written, but the deploy waits for their services too.
    pub fn unconverged(&self) -> Vec<Step> {
        let waits =
            self.changes.iter().filter(|change| change.is_unconverged && !change.is_written());
        waits
            .filter_map(|change| {
                let WriteTarget::Existing { id, version } = &change.write.target else {
                    return None;
                };
                let specs = (change.before.clone(), change.after.clone());
                let target = existing(change.kind, id);
                Some(self.step(change, target, *version, Change::Deploy(None), specs))
            })
            .collect()
    }

    /// Returns the write that checks whether a secret matches its file. The engine accepts
    /// identical content without affecting any task, and rejects different content.
    fn check(&self, change: &StackChange) -> Option<Step> {
        let WriteTarget::Existing { id, version } = &change.write.target else { return None };
        is_checked(change).then(|| {
            let target = Target::Object(change.kind, id.clone());
            let body = change.write.body.clone();
            self.step(change, target, *version, Change::Deploy(None), (change.before.clone(), body))
        })
    }

    fn writes(&self, change: &StackChange) -> Vec<Step> {
        let new = Target::New(change.kind, change.name.clone());
        let deploy = Change::Deploy(change.write.credentials.clone());
        let deploy = match self.watch.filter(|_| change.own_policy.is_some()) {
            Some(watch) => Change::Careful(Box::new(deploy), watch),
            None => deploy,
        };
        let (before, after) = (change.before.clone(), change.after.clone());
        match (&change.write.target, change.action) {
            (WriteTarget::New(_), _) => {
                vec![self.step(change, new, 0, deploy, (Value::Null, after))]
            }
            (WriteTarget::Removed(id), _) => {
                let target = existing(change.kind, id);
                vec![self.step(change, target, 0, Change::Remove, (before, Value::Null))]
            }
            (WriteTarget::Existing { id, .. }, StackAction::Replace) => {
                let target = existing(change.kind, id);
                vec![
                    self.step(change, target, 0, Change::Remove, (before, Value::Null)),
                    self.step(change, new, 0, deploy, (Value::Null, after)),
                ]
            }
            (WriteTarget::Existing { id, version }, _) => {
                let target = existing(change.kind, id);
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
        Step {
            target,
            name: change.name.clone(),
            typed: change.name.clone(),
            version,
            change: write,
            before,
            after,
            diff: change.lines.clone(),
            touches: change.touches.clone(),
            command: self.command.clone(),
            leaving: Vec::new(),
        }
    }
}

/// Returns true if `change` is an existing secret whose content only the engine can compare.
fn is_checked(change: &StackChange) -> bool {
    change.kind == StackObject::Secret
        && matches!(change.write.target, WriteTarget::Existing { .. })
        && !change.write.body["Data"].is_null()
}

fn existing(kind: StackObject, id: &str) -> Target {
    match kind {
        StackObject::Service => Target::Service(id.into()),
        kind => Target::Object(kind, id.to_owned()),
    }
}

impl ApprovedStack {
    pub fn plan(&self) -> &StackPlan {
        &self.plan
    }

    /// Returns the placeholder ID that the CLI was given for an object that the plan creates.
    pub fn recorded_id(&self, kind: StackObject, name: &str) -> Option<&str> {
        let mut changes = self.plan.changes.iter();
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
pub struct MadeIds(BTreeMap<String, String>);

impl MadeIds {
    /// Maps the placeholder `recorded` to the real `id`.
    pub fn note(&mut self, recorded: &str, id: &str) {
        self.0.insert(recorded.to_owned(), id.to_owned());
    }

    /// Replaces the placeholders in a service spec with real IDs.
    pub fn put_into(&self, spec: &mut Value) {
        for (list, key) in REFERENCES {
            let list = spec.pointer_mut(list).and_then(Value::as_array_mut);
            let ids = list.into_iter().flatten().filter_map(|one| one.get_mut(key));
            ids.for_each(|id| self.put(id));
        }
        if let Some(config) = spec.pointer_mut(CREDENTIAL_CONFIG) {
            self.put(config);
        }
    }

    /// Replaces the placeholders in `spec` with the IDs from the current spec of the service.
    /// References are matched by position, because the engine preserves the order of each list.
    fn take_from(now: &Value, spec: &mut Value) {
        for (list, key) in REFERENCES {
            let there = now.pointer(list).and_then(Value::as_array);
            let asked = spec.pointer_mut(list).and_then(Value::as_array_mut);
            for (one, there) in asked.into_iter().flatten().zip(there.into_iter().flatten()) {
                if let Some(id) = one.get_mut(key).filter(|id| !is_id(id)) {
                    *id = there[key].clone();
                }
            }
        }
        if let (Some(config), Some(there)) =
            (spec.pointer_mut(CREDENTIAL_CONFIG), now.pointer(CREDENTIAL_CONFIG))
            && !is_id(config)
        {
            *config = there.clone();
        }
    }

    fn put(&self, id: &mut Value) {
        if let Some(made) = id.as_str().and_then(|id| self.0.get(id)) {
            *id = made.as_str().into();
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
pub fn is_as_written(step: &Step, now: &Value) -> bool {
    match &step.target {
        // Compare the labels, because someone else may have created a network with this name. The
        // driver and subnets are listed only after the network has been allocated.
        Target::New(StackObject::Network, name) => {
            let mut labels = step.after["Labels"].as_object().into_iter().flatten();
            now["Name"] == name.as_str() && labels.all(|(key, value)| now["Labels"][key] == *value)
        }
        Target::New(StackObject::Secret, _) | Target::Object(StackObject::Secret, _) => {
            let mut asked = step.after.clone();
            if let Some(spec) = asked.as_object_mut() {
                spec.remove("Data");
            }
            same_spec(&asked, now)
        }
        _ => same_spec(&written_as(step, now), now),
    }
}

/// Returns the spec that `step` wrote, with the real IDs of the objects that were created for it.
pub(in crate::action) fn written_as(step: &Step, now: &Value) -> Value {
    // Predefined networks such as `host` are sent by name, and their IDs differ in each Swarm.
    let mut asked = step.after.clone();
    MadeIds::take_from(now, &mut asked);
    asked
}
