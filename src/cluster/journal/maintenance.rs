//! Recognizes the writes of a graceful drain or a rebalance. They appear in the journal, but never
//! as the change that preceded a failure.

use serde_json::Value;

use crate::{
    Availability, Node, Service,
    spec::{DRAIN_LABEL, HANDOVER_LABEL, differences, undo_handover},
};

/// Returns true if two service specs differ only by the temporary changes of a handover.
pub(super) fn is_move(before: &str, after: &str) -> bool {
    let lasting = |spec: &str| {
        let mut spec: Value = serde_json::from_str(spec).ok()?;
        let is_temporary = spec["Labels"].get(HANDOVER_LABEL).is_some();
        undo_handover(&mut spec);
        spec.get_mut("TaskTemplate")?.as_object_mut()?.shift_remove("ForceUpdate");
        Some((spec, is_temporary))
    };
    (before.contains(HANDOVER_LABEL) || after.contains(HANDOVER_LABEL))
        && lasting(before).zip(lasting(after)).is_some_and(|(before, after)| {
            (before.1 || after.1) && differences(&before.0, &after.0).is_empty()
        })
}

/// Returns true if a graceful drain has paused the node, which stops no task.
pub(super) fn is_paused_for_drain(node: &Node) -> bool {
    node.availability == Availability::Pause && node.has_drain_label()
}

/// Returns true if two nodes have the same labels, apart from the marker of a graceful drain.
pub(super) fn has_same_own_labels(before: &Node, after: &Node) -> bool {
    let [before, after] =
        [before, after].map(|node| node.labels.iter().filter(|(key, _)| &**key != DRAIN_LABEL));
    before.eq(after)
}

impl Service {
    /// Returns true if the last write only made or undid the temporary changes of a handover.
    pub fn last_write_was_move(&self) -> bool {
        self.previous.as_ref().is_some_and(|previous| is_move(previous, &self.spec))
    }
}
