//! Canary rollouts of stacks. All updated services roll out in parallel, each starting
//! with one task.

use std::time::Duration;

use serde_json::Value;
use skep_base::text::format_duration_exact;
use skep_cluster::ServiceId;

use super::{StackChange, StackPlan, WriteTarget};
use crate::{
    plan::{
        object::policy::canary_duration,
        review::StackAction,
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// The update policy to restore on a service after a canary rollout.
#[derive(Clone, Debug, PartialEq)]
pub struct OriginalPolicy {
    pub service: ServiceId,
    /// The policy, or null for the engine's default.
    pub policy: Value,
}

impl StackPlan {
    /// Returns true if any service in the plan can have a canary rollout.
    pub fn supports_canary(&self) -> bool {
        self.changes.iter().any(|change| change.original_policy.is_some())
    }

    /// Returns the update policies from the Compose files, if a canary rollout overrides them.
    pub fn original_policies(&self) -> Vec<OriginalPolicy> {
        let canaries = self.changes.iter().filter(|_| self.monitor().is_some());
        let policies = canaries.filter_map(|change| {
            let WriteTarget::Existing { id, .. } = &change.write.target else { return None };
            Some(OriginalPolicy {
                service: id.as_str().into(),
                policy: change.original_policy.clone()?,
            })
        });
        policies.collect()
    }

    /// Returns the notes that explain how the canary rollout of the stack behaves.
    pub(in crate::plan) fn canary_notes(&self, watch: Duration) -> Vec<Warning> {
        if !self.supports_canary() {
            let text = "No service in this deploy can have a canary.";
            return vec![Warning::caution(WarningId::NoCanary, text)];
        }
        let tasks =
            self.changes.iter().filter(|c| c.original_policy.is_some()).map(|c| c.desired_tasks);
        let total = canary_duration(tasks.max().unwrap_or_default(), watch);
        let schedule = format!(
            "Swarm updates one task every {0}, and watches the last for an extra {0} ({1} in \
             total). A leader change or another update skips the wait.",
            format_duration_exact(watch),
            format_duration_exact(total)
        );
        let rollback = "A failing service rolls back while the others continue. You can undo the whole deploy.";
        let policy = "Services keep the canary policy until you restore their own.";
        let mut warnings = vec![
            Warning::note(WarningId::CanaryContinues, schedule),
            Warning::note(WarningId::CanaryRollsBackAlone, rollback),
            Warning::note(WarningId::CanaryPolicyRemains, policy),
        ];
        let is_new =
            |c: &&StackChange| c.kind == StackObject::Service && c.action == StackAction::Create;
        let new: Vec<String> = self.changes.iter().filter(is_new).map(|c| c.name.clone()).collect();
        if !new.is_empty() {
            let text = format!("New services start all tasks at once: {}", new.join(", "));
            warnings.push(Warning::caution(WarningId::CanaryExcludesNew, text));
        }
        warnings
    }
}
