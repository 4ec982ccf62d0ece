//! How a spec records that its service is stopped, and what it needs to start again.
//!
//! A stopped service has the label [`STOPPED_LABEL`]. A replicated service is scaled to 0, and the
//! label holds its replica count. A global service gets [`STOPPED_CONSTRAINT`] instead.

use serde_json::Value;

use super::items;

/// The service label that marks a stopped service.
pub const STOPPED_LABEL: &str = "skep.stopped";
/// The constraint that stops a global service. No node has this ID.
pub const STOPPED_CONSTRAINT: &str = "node.id==skep.stopped";

const REPLICAS: &str = "/Mode/Replicated/Replicas";

/// Returns true if `spec` belongs to a stopped service. A service that was scaled up by other
/// means is not stopped, although it still has the label.
pub fn is_stopped_spec(spec: &Value) -> bool {
    let constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]);
    replicas_before_stop(spec).is_some()
        || constraints.iter().any(|constraint| constraint == STOPPED_CONSTRAINT)
}

/// Returns the replica count that a stopped replicated service starts with.
fn replicas_before_stop(spec: &Value) -> Option<u64> {
    let count = spec["Labels"][STOPPED_LABEL].as_str()?.parse().ok()?;
    (spec.pointer(REPLICAS)?.as_u64()? == 0).then_some(count)
}

/// Removes every trace of a stop from `spec`, which then runs the service's tasks again.
pub fn undo_stop(spec: &mut Value) {
    if let (Some(count), Some(replicas)) = (replicas_before_stop(spec), spec.pointer_mut(REPLICAS))
    {
        *replicas = count.into();
    }
    if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
        labels.shift_remove(STOPPED_LABEL);
    }
    if let Some(Value::Object(placement)) = spec.pointer_mut("/TaskTemplate/Placement")
        && let Some(Value::Array(constraints)) = placement.get_mut("Constraints")
        && constraints.iter().any(|constraint| constraint == STOPPED_CONSTRAINT)
    {
        constraints.retain(|constraint| constraint != STOPPED_CONSTRAINT);
        if constraints.is_empty() {
            placement.shift_remove("Constraints");
        }
    }
}
