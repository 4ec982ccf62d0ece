//! Canary rollouts, which use the engine's update policy to replace and monitor one task at a time.

use std::time::Duration;

use serde_json::Value;

use super::{Change, Plan};
use crate::plan::{
    effects::replaces_tasks,
    object::{
        Document, RolloutRole,
        policy::{canary_policy, set_policy, update_policy},
    },
};

/// The reason why a change can't be a canary rollout.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CanaryError {
    #[error("a rollback follows the service's rollback policy")]
    EngineRollback,
    #[error("a canary rollout requires an update that replaces tasks")]
    NotARollout,
    #[error("{0} is a job, so it has no update policy and reruns in full")]
    Job(String),
    #[error("{0} runs to completion, so it has no canary")]
    MustComplete(String),
    #[error("no task of {0} is replaced, so there is nothing to roll out")]
    NoTaskReplaced(String),
    #[error("{0} already has a canary update policy")]
    AlreadyCanary(String),
}

/// Checks that `change`, which results in the spec `after`, can be a canary rollout.
fn check_canary(
    change: &Change,
    document: &Document,
    after: &Value,
    monitor: Duration,
) -> Result<(), CanaryError> {
    match change.profile().rollout {
        RolloutRole::NewSpec | RolloutRole::EarlierSpec => {}
        RolloutRole::None | RolloutRole::PolicyOnly => return Err(CanaryError::NotARollout),
    }
    let name = document.name.clone();
    let policy = update_policy(after);
    if change.is_engine_rollback() {
        Err(CanaryError::EngineRollback)
    } else if ["ReplicatedJob", "GlobalJob"].iter().any(|mode| !after["Mode"][mode].is_null()) {
        Err(CanaryError::Job(name))
    } else if !replaces_tasks(document, after) {
        Err(CanaryError::NoTaskReplaced(name))
    } else if *policy == canary_policy(policy, monitor) {
        Err(CanaryError::AlreadyCanary(name))
    } else {
        Ok(())
    }
}

/// Returns the spec that a deploy gives a service, with the canary update policy.
///
/// # Errors
/// Returns the reason why the service can't have a canary rollout.
pub(in crate::plan) fn with_canary_policy(
    document: &Document,
    after: &Value,
    watch: Duration,
) -> Result<Value, CanaryError> {
    check_canary(&Change::Deploy(None), document, after, watch)?;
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
        self.watch().is_some() || self.check_canary(watch).is_ok()
    }

    /// Checks that the plan, which follows each service's own update policy, can be a canary rollout
    /// that monitors each task for `watch`.
    ///
    /// # Errors
    /// Returns the reason why it can't.
    pub fn check_canary(&self, watch: Duration) -> Result<(), CanaryError> {
        let mut steps = self.steps.iter().zip(&self.documents);
        steps.try_for_each(|(step, document)| {
            check_canary(&step.change, document, &step.after, watch)
        })
    }
}
