//! Computes the field-by-field difference between two specs.

use serde_json::{Map, Value};

use crate::{
    action::plan::diff::masked,
    cluster::{FieldDiff, same_field},
};

/// Returns every field that differs, with secrets masked. Lists are compared as a whole.
pub(in crate::action::plan) fn fields(before: &Value, after: &Value) -> Vec<FieldDiff> {
    let (before, after) = masked(before, after);
    let mut diffs = Vec::new();
    match (&before, &after) {
        (Value::Object(before), Value::Object(after)) => walk("", "", before, after, &mut diffs),
        _ if before == after => {}
        _ => diffs.push(FieldDiff { path: String::new(), before, after }),
    }
    diffs
}

fn walk(
    path: &str,
    parent: &str,
    before: &Map<String, Value>,
    after: &Map<String, Value>,
    diffs: &mut Vec<FieldDiff>,
) {
    let mut names: Vec<&String> =
        before.keys().chain(after.keys().filter(|name| !before.contains_key(*name))).collect();
    names.sort();
    for name in names {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let value_in = |map: &Map<String, Value>| map.get(name).cloned().unwrap_or_default();
        let (before, after) = (value_in(before), value_in(after));
        if same_field(parent, name, &before, &after) {
            continue;
        }
        let fields = |value: &Value| match value {
            Value::Object(map) => Some(map.clone()),
            Value::Null => Some(Map::new()),
            _ => None,
        };
        match (fields(&before), fields(&after)) {
            (Some(b), Some(a)) if !b.is_empty() || !a.is_empty() => {
                walk(&path, name, &b, &a, diffs);
            }
            _ => diffs.push(FieldDiff { path, before, after }),
        }
    }
}
