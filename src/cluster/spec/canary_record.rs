//! The record of a service's own update policy during a canary rollout.
//!
//! A canary's write leaves that policy in the engine's previous spec. The next write replaces the
//! previous spec, so skep first copies the policy into a label.

use serde_json::Value;

/// The label that holds the service's own `UpdateConfig` as JSON.
pub const OWN_POLICY_LABEL: &str = "skep.canary.policy";

/// Removes the record from `spec`.
pub fn remove_own_policy(spec: &mut Value) {
    if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
        labels.shift_remove(OWN_POLICY_LABEL);
    }
}
