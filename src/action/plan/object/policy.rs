//! Reads and writes the update policy of a spec, and builds the canary policy.

use std::time::Duration;

use serde_json::{Value, json};
use skep_cluster::{
    Service,
    spec::{OWN_POLICY_LABEL, remove_own_policy},
};

use super::document::set_field;
use skep_cluster::UpdateConfig;

/// The spec field that holds the update policy.
const UPDATE_CONFIG: &str = "UpdateConfig";

/// Returns the update policy of a spec, or null if it has none.
pub fn update_policy(spec: &Value) -> &Value {
    &spec[UPDATE_CONFIG]
}

/// Returns true if a canary policy has replaced the original policy `original`, which may itself be
/// a canary policy with a different delay.
pub fn overrides_original(current: &UpdateConfig, original: &Value) -> bool {
    current.is_canary()
        && original["Delay"].as_u64().map(Duration::from_nanos) != Some(current.delay)
}

/// Returns true if the update policy of a spec is a canary policy. See [`UpdateConfig::is_canary`].
pub fn has_canary_policy(spec: &Value) -> bool {
    let policy = update_policy(spec);
    let delay = policy["Delay"].as_u64().map(Duration::from_nanos).filter(|delay| !delay.is_zero());
    delay.is_some_and(|delay| canary_policy(policy, delay) == *policy)
}

/// Sets the update policy of a spec, or removes it if `policy` is null.
pub fn set_policy(spec: &mut Value, policy: &Value) {
    remove_own_policy(spec);
    let Some(spec) = spec.as_object_mut() else { return };
    if policy.is_null() {
        spec.remove(UPDATE_CONFIG);
    } else {
        spec.insert(UPDATE_CONFIG.into(), policy.clone());
    }
}

/// Builds the canary policy, keeping the update order of the original policy.
pub fn canary_policy(original: &Value, monitor: Duration) -> Value {
    let mut policy = original.as_object().cloned().unwrap_or_default();
    let monitor = u64::try_from(monitor.as_nanos()).unwrap_or(u64::MAX);
    for (field, value) in [
        ("Parallelism", json!(1)),
        ("Delay", monitor.into()),
        ("Monitor", monitor.into()),
        ("FailureAction", "rollback".into()),
        // A nonzero ratio would make the engine tolerate the first failures.
        ("MaxFailureRatio", json!(0)),
    ] {
        policy.insert(field.into(), value);
    }
    policy.into()
}

/// Returns the duration of a canary rollout.
/// The engine monitors the last task for one extra period (measured).
pub fn canary_duration(tasks: u64, monitor: Duration) -> Duration {
    monitor.saturating_mul(u32::try_from(tasks.saturating_add(1)).unwrap_or(u32::MAX))
}

/// Makes sure that the write of `after` doesn't lose the policy that an unfinished canary rollout
/// of `service` has replaced.
pub fn keep_own_policy(service: &Service, after: &mut Value) {
    if !has_canary_policy(after) {
        remove_own_policy(after);
    } else if let Some(policy) = service.policy_before_canary() {
        // A spec that has an update policy is an object, so the label can be set.
        let _ = set_field(after, &["Labels", OWN_POLICY_LABEL], policy.to_string());
    }
}
