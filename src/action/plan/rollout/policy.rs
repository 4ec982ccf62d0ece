//! Update policies in specs, and the careful one.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    action::plan::Risk,
    cluster::{FailureAction, UpdateConfig},
};

/// The field of a spec that holds the policy of updates.
const POLICY: &str = "UpdateConfig";

/// The update policy in a spec; null if it has none.
pub fn update_policy(spec: &Value) -> &Value {
    &spec[POLICY]
}

/// Whether a policy replaces one task, watches it before the next, and goes back if it fails.
pub fn is_careful(policy: &UpdateConfig) -> bool {
    policy.parallelism == 1
        && !policy.delay.is_zero()
        && policy.delay == policy.monitor
        && policy.on_failure == FailureAction::Rollback
}

/// Whether a careful policy stands in place of a service's own, which may be a careful one as well.
pub fn replaces_own(now: &UpdateConfig, own: &Value) -> bool {
    is_careful(now) && own["Delay"].as_u64().map(Duration::from_nanos) != Some(now.delay)
}

/// [`is_careful`] of the policy in a spec.
pub fn has_careful_policy(spec: &Value) -> bool {
    let policy = update_policy(spec);
    let delay = policy["Delay"].as_u64().map(Duration::from_nanos).filter(|delay| !delay.is_zero());
    delay.is_some_and(|delay| careful(policy, delay) == *policy)
}

/// Puts an update policy into a spec, or takes it out of one that had none.
pub fn set_policy(spec: &mut Value, policy: &Value) {
    let Some(spec) = spec.as_object_mut() else { return };
    if policy.is_null() {
        spec.remove(POLICY);
    } else {
        spec.insert(POLICY.into(), policy.clone());
    }
}

/// The policy of a careful rollout. The order of the service's own policy stays.
pub fn careful(own: &Value, watch: Duration) -> Value {
    let mut policy = own.as_object().cloned().unwrap_or_default();
    let watch = u64::try_from(watch.as_nanos()).unwrap_or(u64::MAX);
    for (field, value) in [
        ("Parallelism", json!(1)),
        ("Delay", watch.into()),
        ("Monitor", watch.into()),
        ("FailureAction", "rollback".into()),
        // With a ratio the engine would let the first failures pass.
        ("MaxFailureRatio", json!(0)),
    ] {
        policy.insert(field.into(), value);
    }
    policy.into()
}

/// The time that a careful rollout of so many tasks takes. The last one is watched once more (measured).
pub fn lasts(tasks: u64, watch: Duration) -> Duration {
    watch.saturating_mul(u32::try_from(tasks.saturating_add(1)).unwrap_or(u32::MAX))
}

/// Returns the notes on a canary rollout of `tasks` tasks.
pub fn canary_risks(tasks: u64, watch: Duration) -> Vec<Risk> {
    let schedule = match tasks {
        0 => return Vec::new(),
        1 => Risk::CanaryHasOneTask { watch },
        tasks => Risk::CanarySchedule { tasks, watch, total: lasts(tasks, watch) },
    };
    vec![schedule, Risk::CanaryPolicyStays]
}
