//! Careful rollouts of stacks: of each service that a deploy updates one task first, all of them at once.

use std::time::Duration;

use serde_json::Value;

use super::policy::lasts;
use crate::{
    action::plan::{StackAction, StackChange, StackObject, StackPlan, StackWarning, WriteTarget},
    cluster::ServiceId,
};

/// A service in a careful rollout, and the update policy that it is to have afterwards.
#[derive(Clone, Debug, PartialEq)]
pub struct OwnPolicy {
    /// The service.
    pub service: ServiceId,
    /// The policy; null for the engine's own.
    pub policy: Value,
}

impl StackPlan {
    /// Whether any of its services can be rolled out carefully.
    pub fn has_ways(&self) -> bool {
        self.changes.iter().any(|change| change.own_policy.is_some())
    }

    /// The update policies that the files give its services, if it is rolled out by another.
    pub fn own_policies(&self) -> Vec<OwnPolicy> {
        let careful = self.changes.iter().filter(|_| self.watch().is_some());
        let own = careful.filter_map(|change| {
            let WriteTarget::Existing { id, .. } = &change.write.target else { return None };
            Some(OwnPolicy { service: id.as_str().into(), policy: change.own_policy.clone()? })
        });
        own.collect()
    }

    /// Remarks on its careful rollout that nobody should have to find out.
    pub(in crate::action::plan) fn rollout_remarks(&self, watch: Duration) -> Vec<StackWarning> {
        if !self.has_ways() {
            return vec![StackWarning::NoCanary];
        }
        let tasks = self.changes.iter().filter(|c| c.own_policy.is_some()).map(|c| c.tasks);
        let total = lasts(tasks.max().unwrap_or_default(), watch);
        let mut warnings = vec![
            StackWarning::CanaryContinues { watch, total },
            StackWarning::CanaryRollsBackAlone,
            StackWarning::CanaryPolicyRemains,
        ];
        let is_new =
            |c: &&StackChange| c.kind == StackObject::Service && c.action == StackAction::Create;
        let new: Vec<String> = self.changes.iter().filter(is_new).map(|c| c.name.clone()).collect();
        if !new.is_empty() {
            warnings.push(StackWarning::CanaryExcludesNew(new));
        }
        warnings
    }
}
