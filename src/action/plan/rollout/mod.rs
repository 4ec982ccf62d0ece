//! Canary rollouts, which use the engine's update policy to replace and monitor one task at a time.

pub(super) mod policy;
mod stack;

use std::time::Duration;

use serde_json::Value;

use self::policy::{careful, set_policy, update_policy};
pub use self::stack::OwnPolicy;
use super::{Change, Document, Plan, effects::replaces};
use crate::cluster::Store;

impl Change {
    /// Returns the underlying change and, for a canary rollout, how long each task is monitored.
    pub(super) fn parts(&self) -> (&Self, Option<Duration>) {
        match self {
            Self::Careful(change, watch) => (change, Some(*watch)),
            change => (change, None),
        }
    }

    /// Returns the reason why the change can't be a canary rollout for this service, if any.
    fn only_by_policy(
        &self,
        document: &Document,
        after: &Value,
        watch: Duration,
    ) -> Option<String> {
        let name = &document.name;
        let own = update_policy(after);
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
                } else if !replaces(document, after) {
                    format!("no task of {name} is replaced, so there is nothing to roll out")
                } else if *own == careful(own, watch) {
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
pub(super) fn deployed_carefully(
    document: &Document,
    after: &Value,
    watch: Duration,
) -> Result<Value, String> {
    if let Some(why) = Change::Deploy(None).only_by_policy(document, after, watch) {
        return Err(why);
    }
    let mut spec = after.clone();
    set_policy(&mut spec, &careful(update_policy(after), watch));
    Ok(spec)
}

impl Plan {
    /// Returns how long each task is monitored, if the plan is a canary rollout.
    pub fn watch(&self) -> Option<Duration> {
        self.steps.first().and_then(|step| step.change.parts().1)
    }

    /// Returns true if the plan can switch between a normal and a canary rollout.
    pub fn has_ways(&self, watch: Duration) -> bool {
        self.watch().is_some() || self.only_by_policy(watch).is_none()
    }

    fn only_by_policy(&self, watch: Duration) -> Option<String> {
        self.steps
            .iter()
            .zip(&self.documents)
            .find_map(|(step, document)| step.change.only_by_policy(document, &step.after, watch))
    }

    /// Returns the plan switched between a normal and a canary rollout. A canary rollout monitors
    /// each task for `watch`, while a normal rollout follows the update policy of each service.
    ///
    /// # Errors
    /// Returns the reason why the plan can't be a canary rollout.
    pub fn turned(&self, watch: Duration, store: &Store) -> Result<Self, String> {
        let Some(step) = self.steps.first() else { return Err("there is nothing to do".into()) };
        let change = match step.change.parts() {
            (own, Some(_)) => own.clone(),
            (own, None) => match self.only_by_policy(watch) {
                Some(why) => return Err(why),
                None => Change::Careful(Box::new(own.clone()), watch),
            },
        };
        Ok(Self::new(self.cluster, &self.documents, &change, store))
    }
}
