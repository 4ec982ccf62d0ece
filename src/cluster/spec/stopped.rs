//! How a spec records that its service is stopped, and what it needs to start again.
//!
//! A stopped service has the label [`STOPPED_LABEL`]. A replicated service is scaled to 0, and the
//! label holds its replica count. A global service gets [`STOPPED_CONSTRAINT`] instead.
//!
//! Swarm deletes the tasks of a stopped service, and with them the only record of where its local
//! volume is. The stop therefore stores that node in [`STOPPED_NODE_LABEL`]. The start pins the
//! service there, and stores the new constraint in [`PIN_LABEL`].

use serde_json::Value;

use super::items;

/// The service label that marks a stopped service.
pub const STOPPED_LABEL: &str = "skep.stopped";
/// The constraint that stops a global service. No node has this ID.
pub const STOPPED_CONSTRAINT: &str = "node.id==skep.stopped";
/// The service label that holds the ID of the node with a stopped service's local data.
pub const STOPPED_NODE_LABEL: &str = "skep.stopped.node";
/// The service label that marks a stop which precedes an update. Any later update ends that stop.
pub const STOPPED_FOR_UPDATE_LABEL: &str = "skep.stopped.for-update";
/// The value of [`STOPPED_NODE_LABEL`] if the stop could not tell which node has the data.
pub const UNKNOWN_NODE: &str = "unknown";
/// The service label that holds the constraint that a start added.
pub const PIN_LABEL: &str = "skep.start.constraint";
/// The service label that holds the ID of the backup, restore or move that stopped the service.
pub const TRANSFER_LABEL: &str = "skep.transfer";
/// The service label that identifies the process that runs the transfer.
pub const TRANSFER_OWNER_LABEL: &str = "skep.transfer.process";
/// The service label that holds the ID of the node that the service is being moved to.
pub const TRANSFER_TARGET_LABEL: &str = "skep.transfer.target";
/// The service label that is present if the service was already stopped before the transfer.
pub const TRANSFER_STAYS_STOPPED_LABEL: &str = "skep.transfer.stays-stopped";

const REPLICAS: &str = "/Mode/Replicated/Replicas";

/// Returns true if `spec` belongs to a stopped service. A service that was scaled up by other
/// means is not stopped, although it still has the label.
pub fn is_stopped_spec(spec: &Value) -> bool {
    let constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]);
    replicas_before_stop(spec).is_some()
        || constraints.iter().any(|constraint| constraint == STOPPED_CONSTRAINT)
}

/// Returns true if an update has stopped the service, and has not finished.
pub fn is_stopped_for_update(spec: &Value) -> bool {
    is_stopped_spec(spec) && !spec["Labels"][STOPPED_FOR_UPDATE_LABEL].is_null()
}

/// Stops a service with one replica, so that both `skep service start` and the next update start it.
pub fn stop_for_update(spec: &mut Value) {
    if let Some(replicas) = spec.pointer_mut(REPLICAS) {
        *replicas = 0.into();
    }
    if let Value::Object(fields) = spec {
        let mut labels =
            fields.get("Labels").and_then(Value::as_object).cloned().unwrap_or_default();
        labels.insert(STOPPED_LABEL.into(), "1".into());
        labels.insert(STOPPED_FOR_UPDATE_LABEL.into(), "true".into());
        fields.insert("Labels".into(), labels.into());
    }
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
    remove_labels(spec, &[STOPPED_LABEL, STOPPED_NODE_LABEL, STOPPED_FOR_UPDATE_LABEL]);
    remove_transfer_labels(spec);
    remove_constraint(spec, STOPPED_CONSTRAINT);
}

/// Removes the labels with which a transfer marks a service that it has stopped.
pub fn remove_transfer_labels(spec: &mut Value) {
    remove_labels(
        spec,
        &[
            TRANSFER_LABEL,
            TRANSFER_OWNER_LABEL,
            TRANSFER_TARGET_LABEL,
            TRANSFER_STAYS_STOPPED_LABEL,
        ],
    );
}

fn remove_labels(spec: &mut Value, keys: &[&str]) {
    if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
        labels.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

/// Returns the constraint that a start added to `spec`, if the spec still has it.
pub fn start_pin(spec: &Value) -> Option<&str> {
    let constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]);
    spec["Labels"][PIN_LABEL].as_str().filter(|pin| constraints.iter().any(|entry| entry == pin))
}

/// The label that marks the start's constraint as one that a transfer removes once the task runs.
pub const TEMPORARY_PIN_LABEL: &str = "skep.start.temporary";

/// Removes the constraint that a start added, if it is marked as temporary.
pub fn remove_temporary_pin(spec: &mut Value) {
    if let Some(Value::Object(labels)) = spec.get_mut("Labels")
        && labels.shift_remove(TEMPORARY_PIN_LABEL).is_some()
    {
        remove_start_pin(spec);
    }
}

/// Removes the constraint that a start added, and its label.
pub fn remove_start_pin(spec: &mut Value) {
    if let Some(Value::Object(labels)) = spec.get_mut("Labels")
        && let Some(Value::String(pin)) = labels.shift_remove(PIN_LABEL)
    {
        remove_constraint(spec, &pin);
    }
}

fn remove_constraint(spec: &mut Value, unwanted: &str) {
    if let Some(Value::Object(placement)) = spec.pointer_mut("/TaskTemplate/Placement")
        && let Some(Value::Array(constraints)) = placement.get_mut("Constraints")
        && constraints.iter().any(|constraint| constraint == unwanted)
    {
        constraints.retain(|constraint| constraint != unwanted);
        if constraints.is_empty() {
            placement.shift_remove("Constraints");
        }
    }
}
