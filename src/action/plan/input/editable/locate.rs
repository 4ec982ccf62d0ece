//! Finds the line that makes an edited spec unacceptable.
//!
//! Validation looks at the spec as a whole and reports no location. The responsible edit is
//! therefore found by undoing one edit at a time until the refusal goes away.

use serde_json::Value;
use skep_cluster::{
    Store,
    spec::{field_names, items},
};

use crate::{
    plan::{
        change::{Change, planner::checked_spec},
        object::{Document, Refusal},
    },
    spec::{
        schema::PathSegment,
        yaml::{EditError, find_line},
    },
};

/// The maximum number of edits to try in one section or list. Each attempt validates a whole spec.
const MAX_ATTEMPTS: usize = 100;

/// Returns the reason why the service can't be given `spec`, if any, with the responsible line of
/// `text`, from which the spec was parsed.
pub fn locate_refusal(
    text: &str,
    spec: &Value,
    document: &Document,
    store: &Store,
) -> Option<EditError> {
    let refusal_of = |spec: Value| -> Option<Refusal> {
        checked_spec(&Change::Spec(Box::new(spec)), document, &[], store).err()
    };
    let refusal = refusal_of(spec.clone())?;
    let mut path = Vec::new();
    let mut edited = spec;
    let mut original = &document.spec;
    while let Some(segment) = edits(edited, original).into_iter().take(MAX_ATTEMPTS).find(|edit| {
        let mut trial = spec.clone();
        undo(&mut trial, &path, edit, original);
        refusal_of(trial).as_ref() != Some(&refusal)
    }) {
        path.push(segment.clone());
        let PathSegment::Key(key) = segment else { break };
        edited = &edited[&key];
        original = &original[&key];
    }
    Some(EditError { line: find_line(text, &path), message: refusal.to_string() })
}

/// Returns the fields that differ, or the list elements that are new.
fn edits(edited: &Value, original: &Value) -> Vec<PathSegment> {
    let keys = field_names(original, edited).into_iter().filter(|key| edited[key] != original[key]);
    let new = items(edited).iter().enumerate().filter(|(_, item)| !items(original).contains(item));
    let keys = keys.map(|key| PathSegment::Key(key.to_owned()));
    keys.chain(new.map(|(index, _)| PathSegment::Index(index))).collect()
}

/// Undoes `edit` in the section or list at `path`, whose earlier value is `original`.
fn undo(spec: &mut Value, path: &[PathSegment], edit: &PathSegment, original: &Value) {
    let parent = path.iter().try_fold(spec, |value, segment| match segment {
        PathSegment::Key(key) => value.get_mut(key),
        PathSegment::Index(index) => value.get_mut(index),
    });
    match (parent, edit) {
        (Some(Value::Object(map)), PathSegment::Key(key)) => {
            map.insert(key.clone(), original[key].clone());
        }
        (Some(Value::Array(items)), PathSegment::Index(index)) => {
            items.remove(*index);
        }
        _ => {}
    }
}
