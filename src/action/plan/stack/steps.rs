//! The writes of an approved deploy, in the order in which they are safe: what services refer to comes
//! before them, and nothing is removed before all else is done.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{StackAction, StackChange, StackObject, StackPlan, WriteTarget};
use crate::{
    action::plan::{Change, Confirm, Confirmation, NotApproved, Step, Target},
    cluster::{SpecInForce, StackDeploy, same_spec},
    grant::WriteGrant,
};

/// The plan of a deploy that the user confirmed. Only [`StackPlan::approve`] makes one.
#[derive(Clone, Debug)]
pub struct ApprovedStack {
    plan: StackPlan,
}

impl StackPlan {
    /// Asks for the name of the stack as a confirmation, as dangerous plans do by themselves.
    pub fn ask_typing(&mut self) {
        self.confirm = Confirm::Type(self.stack.clone());
    }

    /// Turns the plan into what an executor takes, if the grant is its cluster's and the answer the one it
    /// asks for.
    ///
    /// # Errors
    /// The reason for which it is not approved.
    pub fn approve(
        self,
        grant: &WriteGrant,
        answer: &Confirmation,
    ) -> Result<ApprovedStack, NotApproved> {
        self.confirm.check(self.cluster, grant, answer)?;
        Ok(ApprovedStack { plan: self })
    }

    /// Has secrets that exist compared with their files even if nothing else is written.
    pub fn check_secrets(&mut self) {
        self.checks_secrets = true;
    }

    /// Its writes. Secrets that exist are checked if anything is written, or if that was asked for.
    pub fn steps(&self) -> Vec<Step> {
        if !self.changes.iter().any(StackChange::is_written) && !self.checks_secrets {
            return Vec::new();
        }
        // First, so that nothing is written if another content makes the engine refuse it.
        let mut steps: Vec<Step> = self.changes.iter().filter_map(|c| self.check(c)).collect();
        for change in self.changes.iter().filter(|change| change.is_written()) {
            if !is_checked(change) {
                steps.extend(self.writes(change));
            }
        }
        steps
    }

    /// Whether its services are as deployed afterwards.
    pub(in crate::action) fn is_deploy(&self) -> bool {
        self.is_deploy
    }

    /// Whether its services are as a deploy of its own has them: the way back from one brings the deploy before back.
    pub(in crate::action) fn leaves_deployed(&self) -> bool {
        self.is_deploy && self.undone.is_none()
    }

    /// Services that a deploy leaves as they are: from then on they are as it has them.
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

    /// Unchanged services that have not converged, as if they had been written: a deploy waits for them too.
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

    /// The write that finds out whether a secret has the content of its file: the engine takes it, without
    /// an effect on any task, and refuses another content.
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

/// Whether it has a content to compare with one that nobody can read.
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
    /// The approved plan.
    pub fn plan(&self) -> &StackPlan {
        &self.plan
    }

    /// The id that the CLI was given for an object that is now to be made.
    pub fn recorded_id(&self, kind: StackObject, name: &str) -> Option<&str> {
        let mut changes = self.plan.changes.iter();
        let change = changes.find(|change| change.kind == kind && change.name == name)?;
        match &change.write.target {
            WriteTarget::New(id) => Some(id),
            _ => None,
        }
    }
}

/// Ids of objects that a deploy has made, by the ids that the CLI was given for them, and of its networks
/// by name.
#[derive(Debug, Default)]
pub struct MadeIds(BTreeMap<String, String>);

impl MadeIds {
    /// Notes one.
    pub fn note(&mut self, recorded: &str, id: &str) {
        self.0.insert(recorded.to_owned(), id.to_owned());
    }

    /// Puts them into the spec of a service.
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

    /// Puts the ids of a service as it is now in place of those that the CLI was given: the same lists have the
    /// same order.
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

/// Lists of a service's spec that refer to other objects, each with the field that does.
const REFERENCES: [(&str, &str); 3] = [
    ("/TaskTemplate/ContainerSpec/Secrets", "SecretID"),
    ("/TaskTemplate/ContainerSpec/Configs", "ConfigID"),
    ("/TaskTemplate/Networks", "Target"),
];
const CREDENTIAL_CONFIG: &str = "/TaskTemplate/ContainerSpec/Privileges/CredentialSpec/Config";

/// Whether a reference is an id of the engine's.
fn is_id(reference: &Value) -> bool {
    let is_digit = |b: u8| b.is_ascii_digit() || b.is_ascii_lowercase();
    reference.as_str().is_some_and(|id| id.len() == 25 && id.bytes().all(is_digit))
}

/// Whether an object, as it was read back, is as a deploy wrote it.
pub fn is_as_written(step: &Step, now: &Value) -> bool {
    match &step.target {
        // Somebody else may have made one of that name. Its driver and subnets are listed only once it is allocated.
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

/// The spec that a deploy wrote, with the ids that the engine gave to what was made for it.
pub(in crate::action) fn written_as(step: &Step, now: &Value) -> Value {
    // A network that every node has by itself was named, and has an id of each Swarm's own.
    let mut asked = step.after.clone();
    MadeIds::take_from(now, &mut asked);
    asked
}
