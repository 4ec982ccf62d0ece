//! The temporary changes of a handover, in which a graceful drain or a rebalance starts a service's
//! replacement tasks before the old ones stop.
//!
//! The label [`HANDOVER_LABEL`] is written with the changes. It holds everything that is needed
//! to undo them, so any skep process can restore the spec.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Field, same_field};
use crate::{Node, NodeId, Service};

/// The service label that marks a temporary spec.
pub const HANDOVER_LABEL: &str = "skep.move";
/// The node label that marks a graceful drain. Its value is the node's earlier availability.
pub const DRAIN_LABEL: &str = "skep.drain";

/// A longer label was not written by skep, and is not parsed.
const MAX_LABEL_LEN: usize = 64 << 10;

const REPLICAS: &str = "/Mode/Replicated/Replicas";

/// How a temporary spec differs from the service's own spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandoverSettings {
    /// The node that is being drained, or `None` for a rebalance.
    pub drain: Option<NodeId>,
    pub extra_replicas: u64,
    /// Set if a start-first update moves the service's only task, which scaling can't do.
    pub forced_update: Option<ForcedUpdate>,
    /// The nodes that an undo excludes with a constraint. Their tasks are replaced start-first.
    pub excluded: Vec<NodeId>,
    /// True if new tasks stay pending. The spec then names a platform that no node has, which does
    /// not affect existing tasks (swarmkit `orchestrator/task.go`).
    pub blocks_new_tasks: bool,
    /// True if the extra replicas remain although skep has tried to withdraw them.
    pub is_stuck: bool,
}

/// The state of the update that moves a service with one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForcedUpdate {
    Started,
    /// `ForceUpdate` has its earlier value again.
    Reverted,
}

impl HandoverSettings {
    /// Returns true if the handover is being undone.
    pub fn is_canceled(&self) -> bool {
        let moves_tasks =
            self.extra_replicas > 0 || self.forced_update == Some(ForcedUpdate::Started);
        self.blocks_new_tasks || !moves_tasks
    }

    fn replaces_policy(&self) -> bool {
        !self.excluded.is_empty() || self.forced_update.is_some()
    }
}

/// The content of [`HANDOVER_LABEL`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandoverMarker {
    pub settings: HandoverSettings,
    /// The service's own replica count.
    pub replicas: u64,
    /// The service's own update policy, or null if it has none or it was not replaced.
    policy: Value,
    /// The service's own platforms, or null if it has none or they were not replaced.
    platforms: Value,
    /// The value that a started update has given to `ForceUpdate`.
    force_update: u64,
    /// True if the service's own spec has no `Placement`.
    adds_placement: bool,
    /// True if the service's own spec has no list of constraints, not even an empty one.
    adds_constraints: bool,
}

impl HandoverMarker {
    /// Parses the label's value. A malformed value describes no changes.
    pub fn parse(label: &str) -> Self {
        let label = Some(label).filter(|label| label.len() <= MAX_LABEL_LEN);
        label.and_then(|label| serde_json::from_str(label).ok()).unwrap_or_default()
    }

    /// Returns the replica count of the temporary spec.
    pub fn temporary_replicas(&self) -> u64 {
        self.replicas.saturating_add(self.settings.extra_replicas)
    }
}

/// Returns the policy that starts all replacements at once and keeps the old tasks if one fails.
fn start_first_policy() -> Value {
    json!({
        "Parallelism": 0,
        "FailureAction": "pause",
        "Monitor": 5_000_000_000_u64,
        "MaxFailureRatio": 0,
        "Order": "start-first",
    })
}

fn no_platform() -> Value {
    json!([{ "Architecture": HANDOVER_LABEL, "OS": HANDOVER_LABEL }])
}

fn exclusion(node: &NodeId) -> Value {
    format!("node.id!={node}").into()
}

/// Returns the object `name` in `parent`, which is created if it is missing.
fn section<'v>(parent: &'v mut Value, name: &str) -> Option<&'v mut Map<String, Value>> {
    let child = parent.as_object_mut()?.entry(name).or_insert(Value::Null);
    if child.is_null() {
        *child = Map::new().into();
    }
    child.as_object_mut()
}

/// Sets a field, or removes it if `value` is null.
fn restore_field(object: &mut Map<String, Value>, name: &str, value: Value) {
    if value.is_null() {
        object.shift_remove(name);
    } else {
        object.insert(name.to_owned(), value);
    }
}

/// Returns `spec` with `settings` in place of any earlier ones, or `None` if it is malformed.
pub fn with_handover(spec: &Value, settings: &HandoverSettings) -> Option<Value> {
    let earlier =
        HandoverMarker::parse(spec["Labels"][HANDOVER_LABEL].as_str().unwrap_or_default());
    let mut spec = spec.clone();
    undo_handover(&mut spec);
    let replicas = spec.pointer(REPLICAS)?.as_u64()?;
    let mut marker =
        HandoverMarker { settings: settings.clone(), replicas, ..HandoverMarker::default() };
    *spec.pointer_mut(REPLICAS)? = marker.temporary_replicas().into();
    if settings.replaces_policy() {
        let policy = spec.as_object_mut()?.insert("UpdateConfig".into(), start_first_policy());
        marker.policy = policy.unwrap_or_default();
    }
    if let Some(update) = settings.forced_update {
        let current = spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
        marker.force_update = match update {
            ForcedUpdate::Started => current.wrapping_add(1),
            ForcedUpdate::Reverted if current == earlier.force_update => current.wrapping_sub(1),
            // Someone else has forced an update since.
            ForcedUpdate::Reverted => current,
        };
        section(&mut spec, "TaskTemplate")?
            .insert("ForceUpdate".into(), marker.force_update.into());
    }
    if !settings.excluded.is_empty() {
        marker.adds_placement = spec["TaskTemplate"]["Placement"].is_null();
        let placement = section(spec.get_mut("TaskTemplate")?, "Placement")?;
        let own = placement.get("Constraints").and_then(Value::as_array);
        marker.adds_constraints = own.is_none();
        let mut constraints = own.cloned().unwrap_or_default();
        constraints.extend(settings.excluded.iter().map(exclusion));
        placement.insert("Constraints".into(), constraints.into());
        if settings.blocks_new_tasks {
            marker.platforms =
                placement.insert("Platforms".into(), no_platform()).unwrap_or_default();
        }
    }
    let label = serde_json::to_string(&marker).ok()?;
    section(&mut spec, "Labels")?.insert(HANDOVER_LABEL.into(), label.into());
    Some(spec)
}

/// Removes the temporary changes from `spec`. A field that someone has changed since is preserved.
/// So is `ForceUpdate`, because the moved task has the new value.
pub fn undo_handover(spec: &mut Value) {
    let labels = spec.get_mut("Labels").and_then(Value::as_object_mut);
    let Some(label) = labels.and_then(|labels| labels.shift_remove(HANDOVER_LABEL)) else { return };
    let marker = HandoverMarker::parse(label.as_str().unwrap_or_default());
    if let Some(replicas) = spec.pointer_mut(REPLICAS)
        && replicas.as_u64() == Some(marker.temporary_replicas())
    {
        *replicas = marker.replicas.into();
    }
    if marker.settings.replaces_policy()
        && same_field(Field::at("UpdateConfig"), &spec["UpdateConfig"], &start_first_policy())
        && let Some(fields) = spec.as_object_mut()
    {
        restore_field(fields, "UpdateConfig", marker.policy);
    }
    if marker.settings.excluded.is_empty() {
        return;
    }
    let Some(Value::Object(template)) = spec.get_mut("TaskTemplate") else { return };
    let Some(Value::Object(placement)) = template.get_mut("Placement") else { return };
    if let Some(Value::Array(constraints)) = placement.get_mut("Constraints") {
        for added in marker.settings.excluded.iter().map(exclusion) {
            if let Some(index) = constraints.iter().rposition(|constraint| *constraint == added) {
                constraints.remove(index);
            }
        }
        if marker.adds_constraints && constraints.is_empty() {
            placement.shift_remove("Constraints");
        }
    }
    if placement.get("Platforms") == Some(&no_platform()) {
        restore_field(placement, "Platforms", marker.platforms);
    }
    if marker.adds_placement && placement.is_empty() {
        template.shift_remove("Placement");
    }
}

impl Service {
    /// Returns the marker of a graceful drain or a rebalance that is moving the service's tasks.
    pub fn handover_marker(&self) -> Option<HandoverMarker> {
        let (_, label) = self.labels.iter().find(|(key, _)| &**key == HANDOVER_LABEL)?;
        Some(HandoverMarker::parse(label))
    }
}

impl Node {
    /// Returns true if a graceful drain has paused the node and has not finished.
    pub fn has_drain_label(&self) -> bool {
        self.labels.iter().any(|(key, _)| &**key == DRAIN_LABEL)
    }
}
