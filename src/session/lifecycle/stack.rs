//! Turns a request for a deploy, a removal, a rotation or a rollback of a stack into a plan.

use std::{collections::BTreeMap, sync::Arc};

use skep_action::{
    follow::PlanTracker,
    plan::{Fix, Recording, StackPlan},
};
use skep_cluster::{STACK_LABEL, Store, grant::ClusterNo};

use super::{Adjustment, OperationError, Read, SecretCheck, StackOptions};
use crate::StackRequest;

/// The objects that a plan depends on, by their IDs. Each has its name, and its spec if that matters.
type Members = BTreeMap<String, (Arc<str>, Option<Arc<str>>)>;

#[derive(Clone, Debug)]
pub(super) struct StackDraft {
    pub options: StackOptions,
    /// The fixes that the user has chosen. They also apply to a later recording.
    fixes: Vec<Fix>,
    recording: Option<Recording>,
    /// The stack as the store had it just before it was recorded. A store that lagged then only
    /// causes another recording.
    members: Members,
    pub notices: Vec<String>,
}

impl StackDraft {
    pub fn new(options: StackOptions) -> Self {
        Self {
            options,
            fixes: Vec::new(),
            recording: None,
            members: Members::new(),
            notices: Vec::new(),
        }
    }

    pub fn next_read(&mut self, store: &Store) -> Option<Read> {
        if self.recording.is_some() {
            return None;
        }
        self.members = self.members_in(store);
        Some(Read::Recording(self.options.request.clone()))
    }

    pub fn accept(&mut self, mut recording: Recording) {
        self.notices.append(&mut recording.history_errors);
        self.recording = Some(recording);
    }

    pub fn build(&self, cluster: ClusterNo, store: &Store) -> StackPlan {
        let mut recording = self.recording.clone().unwrap_or_default();
        recording.watch = self.options.canary;

        let mut plan = StackPlan::new(cluster, &recording, store);
        if let StackRequest::Deploy(deploy, _) = &self.options.request
            && !deploy.excluded.is_empty()
        {
            recording.exclude(&deploy.excluded, &plan);
            plan = StackPlan::new(cluster, &recording, store);
        }

        for fix in &self.fixes {
            recording.apply_fix(*fix, &plan);
            plan = StackPlan::new(cluster, &recording, store);
        }

        match self.options.secrets {
            SecretCheck::Write => plan.check_secrets(),
            SecretCheck::Hashes => {}
            SecretCheck::Skip => {
                recording.ignore_changed_secrets();
                let unchecked = StackPlan::new(cluster, &recording, store);
                if unchecked.steps().is_empty() {
                    return unchecked;
                }
            }
        }
        plan
    }

    pub fn adjust(
        &mut self,
        adjustment: Adjustment,
        shown: &StackPlan,
    ) -> Result<(), OperationError> {
        match (adjustment, &mut self.options.request, &mut self.recording) {
            (Adjustment::ToggleCanary(watch), StackRequest::Deploy(..), _)
                if shown.supports_canary() =>
            {
                self.options.canary = self.options.canary.is_none().then_some(watch);
            }
            (Adjustment::ToggleCanary(_), ..) => return Err(OperationError::NothingToRollOut),
            (Adjustment::Fix(fix), ..) if shown.fix_values(fix).next().is_some() => {
                self.fixes.push(fix);
            }
            (Adjustment::ToggleExclusion(index), StackRequest::Deploy(deploy, _), _) => {
                let services = shown.excludable_services();
                let service = *services.get(index).ok_or(OperationError::NotAdjustable)?;
                deploy.excluded.clone_from(&shown.excluded);
                if shown.excluded.iter().any(|name| name == service) {
                    deploy.excluded.retain(|name| name != service);
                } else {
                    deploy.excluded.push(service.to_owned());
                }
            }
            (Adjustment::RotateConfigs, StackRequest::Deploy(_, rotation), Some(recording))
                if !rotation.configs && shown.changes_config_content() =>
            {
                rotation.configs = true;
                recording.rotate_configs(true);
            }
            _ => return Err(OperationError::NotAdjustable),
        }
        Ok(())
    }

    /// Has a deploy create a new version of the secret `name`. Returns false for other requests.
    pub fn rotate_secret(&mut self, name: &str) -> bool {
        let StackRequest::Deploy(_, rotation) = &mut self.options.request else { return false };
        rotation.secrets.push(name.to_owned());
        true
    }

    /// Has a deploy create a new version of each secret whose file is known to have changed.
    pub fn rotate_changed_secrets(&mut self) {
        let changed = self.recording.as_mut().map(Recording::rotate_changed_secrets);
        for name in changed.into_iter().flatten() {
            self.rotate_secret(&name);
        }
    }

    /// Returns false for a request about one secret, config or silence.
    pub fn is_about_whole_stack(&self) -> bool {
        !matches!(self.options.request, StackRequest::Content(_) | StackRequest::Silence(_))
    }

    /// Returns true if another plan must follow one whose response was lost. A deploy needs that even
    /// after its last write, to be recorded as complete.
    pub fn continues_after_lost_response(&mut self, tracker: &PlanTracker) -> bool {
        let (applied, total) = tracker.write_progress();
        if applied < total {
            return true;
        }
        self.options.secrets = SecretCheck::Hashes;
        matches!(self.options.request, StackRequest::Deploy(..))
    }

    pub fn changed_inputs(&self, store: &Store) -> Vec<String> {
        let current = self.members_in(store);
        let differs = |id: &&String| self.members.get(*id) != current.get(*id);

        let all = self.members.iter().chain(&current);
        let changed = all.filter(|(id, _)| differs(id));
        let mut names: Vec<String> = changed.map(|(_, (name, _))| name.to_string()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    pub fn forget_inputs(&mut self) {
        self.recording = None;
    }

    /// Returns the objects that decide what the plan writes. The other requests write only objects
    /// that they name, and the engine rejects a write to one that has changed.
    fn members_in(&self, store: &Store) -> Members {
        match &self.options.request {
            StackRequest::Deploy(..) | StackRequest::Removal(_) | StackRequest::PastDeploy(_) => {
                members_of_stack(self.options.request.stack(), store)
            }
            StackRequest::Content(_) => users_of_content(store),
            _ => Members::new(),
        }
    }
}

/// Returns the objects that carry the label of `stack`, and the spec of each service.
fn members_of_stack(stack: &str, store: &Store) -> Members {
    let mut members = Members::new();
    for service in store.services_of(stack) {
        let state = (service.name.clone(), Some(service.spec.clone()));
        members.insert(service.id.to_string(), state);
    }

    let networks = store.networks().map(|n| (n.id.as_str(), &n.name, &n.labels));
    let secrets = store.secrets().map(|s| (s.id.as_str(), &s.name, &s.labels));
    let configs = store.configs().map(|c| (c.id.as_str(), &c.name, &c.labels));
    for (id, name, labels) in networks.chain(secrets).chain(configs) {
        if labels.iter().any(|(key, value)| **key == *STACK_LABEL && **value == *stack) {
            members.insert(id.to_owned(), (name.clone(), None));
        }
    }
    members
}

/// Returns one entry for each use of a secret or a config by a service. Only a new recording can
/// show whether a service uses a version of the rotated object.
fn users_of_content(store: &Store) -> Members {
    let mut members = Members::new();
    for service in store.services() {
        let secrets = service.secrets.iter().map(|secret| secret.id.as_str());
        let configs = service.configs.iter().map(|config| config.id.as_str());
        for object in secrets.chain(configs) {
            members.insert(format!("{}/{object}", service.id), (service.name.clone(), None));
        }
    }
    members
}
