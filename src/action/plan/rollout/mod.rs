//! Canary rollouts, which use the engine's update policy to replace and monitor one task at a time.

pub(super) mod policy;
mod stack;

use std::time::Duration;

use serde_json::Value;

use self::policy::{canary_policy, set_policy, update_policy};
pub use self::stack::OriginalPolicy;
use super::{Change, Document, Plan, effects::replaces_tasks};
use crate::cluster::Store;

impl Change {
    /// Returns the underlying change and, for a canary rollout, how long each task is monitored.
    pub(super) fn split_canary(&self) -> (&Self, Option<Duration>) {
        match self {
            Self::Canary(change, watch) => (change, Some(*watch)),
            change => (change, None),
        }
    }

    /// Returns the reason why the change can't be a canary rollout for this service, if any.
    fn canary_blocker(
        &self,
        document: &Document,
        after: &Value,
        watch: Duration,
    ) -> Option<String> {
        let name = &document.name;
        let policy = update_policy(after);
        let is_job =
            ["ReplicatedJob", "GlobalJob"].iter().any(|mode| !after["Mode"][mode].is_null());
        Some(match self {
            Self::Rollback => "a rollback follows the service's rollback policy".into(),
            Self::Image(_)
            | Self::Force
            | Self::Spec(_)
            | Self::Restore(_)
            | Self::Undo(..)
            | Self::Deploy(_) => {
                if is_job {
                    format!("{name} is a job, so it has no update policy and reruns in full")
                } else if !replaces_tasks(document, after) {
                    format!("no task of {name} is replaced, so there is nothing to roll out")
                } else if *policy == canary_policy(policy, watch) {
                    format!("{name} already has a canary update policy")
                } else {
                    return None;
                }
            }
            _ => "a canary rollout requires an update that replaces tasks".into(),
        })
    }
}

/// Returns the spec that a deploy gives a service, with the canary update policy.
///
/// # Errors
/// Returns the reason why the service can't have a canary rollout.
pub(super) fn with_canary_policy(
    document: &Document,
    after: &Value,
    watch: Duration,
) -> Result<Value, String> {
    if let Some(reason) = Change::Deploy(None).canary_blocker(document, after, watch) {
        return Err(reason);
    }
    let mut spec = after.clone();
    set_policy(&mut spec, &canary_policy(update_policy(after), watch));
    Ok(spec)
}

impl Plan {
    /// Returns how long each task is monitored, if the plan is a canary rollout.
    pub fn watch(&self) -> Option<Duration> {
        self.steps.first().and_then(|step| step.change.split_canary().1)
    }

    /// Returns true if the plan can switch between a normal and a canary rollout.
    pub fn can_toggle_canary(&self, watch: Duration) -> bool {
        self.watch().is_some() || self.canary_blocker(watch).is_none()
    }

    fn canary_blocker(&self, watch: Duration) -> Option<String> {
        self.steps
            .iter()
            .zip(&self.documents)
            .find_map(|(step, document)| step.change.canary_blocker(document, &step.after, watch))
    }

    /// Returns the plan switched between a normal and a canary rollout. A canary rollout monitors
    /// each task for `watch`, while a normal rollout follows the update policy of each service.
    ///
    /// # Errors
    /// Returns the reason why the plan can't be a canary rollout.
    pub fn toggle_canary(&self, watch: Duration, store: &Store) -> Result<Self, String> {
        let Some(step) = self.steps.first() else { return Err("there is nothing to do".into()) };
        let change = match step.change.split_canary() {
            (inner, Some(_)) => inner.clone(),
            (inner, None) => match self.canary_blocker(watch) {
                Some(reason) => return Err(reason),
                None => Change::Canary(Box::new(inner.clone()), watch),
            },
        };
        Ok(Self::new(self.cluster, &self.documents, &change, store))
    }
}
