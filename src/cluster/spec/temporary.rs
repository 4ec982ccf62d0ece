//! Removes the changes that skep makes to a spec only for a while. Such a change is neither a
//! version in the history nor drift.

use std::sync::Arc;

use serde_json::Value;

use super::{CurrentSpec, handover::undo_handover, same_spec, stopped::undo_stop};

/// Returns the spec that a service has once skep's temporary changes are undone.
pub fn without_temporary_changes(spec: &Value) -> Value {
    let mut spec = spec.clone();
    undo_handover(&mut spec);
    undo_stop(&mut spec);
    super::remove_temporary_pin(&mut spec);
    spec
}

impl CurrentSpec {
    /// Returns the record to store in the history. If the last write only made or undid a
    /// temporary change, its time and author are dropped, because the spec is older than that.
    #[must_use]
    pub fn without_temporary_changes(&self) -> Self {
        let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
        let Some(spec) = parse(&self.spec) else { return self.clone() };
        let previous = self.previous.as_deref().and_then(parse);
        let lasting = without_temporary_changes(&spec);
        let lasting_previous = previous.as_ref().map(without_temporary_changes);
        if lasting == spec && lasting_previous == previous {
            return self.clone();
        }
        let text = |spec: &Value| Arc::<str>::from(spec.to_string());
        let record = Self { spec: text(&lasting), ..self.clone() };
        match lasting_previous {
            Some(previous) if same_spec(&previous, &lasting) => {
                Self { since: None, previous: None, applied_by: None, is_rollback: false, ..record }
            }
            previous => Self { previous: previous.as_ref().map(text), ..record },
        }
    }
}
