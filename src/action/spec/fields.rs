//! Computes the field-by-field difference between two specs.

use serde_json::Value;
use skep_cluster::spec::{Field, FieldDiff, child_path, field_names, same_field};

use crate::spec::diff::masked;

/// Returns every field that differs, with secrets masked. Lists are compared as a whole.
pub fn fields(before: &Value, after: &Value) -> Vec<FieldDiff> {
    let (before, after) = masked(before, after);
    let mut diffs = Vec::new();
    match (&before, &after) {
        (Value::Object(_), Value::Object(_)) => {
            walk("", Field::root(), &before, &after, &mut diffs)
        }
        _ if before == after => {}
        _ => diffs.push(FieldDiff { path: String::new(), before, after }),
    }
    diffs
}

fn walk(path: &str, section: &Field, before: &Value, after: &Value, diffs: &mut Vec<FieldDiff>) {
    let mut names = field_names(before, after);
    names.sort_unstable();
    for name in names {
        let field = section.child(name);
        let old = &before[name];
        let new = &after[name];
        if same_field(field, old, new) {
            continue;
        }
        let path = child_path(path, name);
        let is_section = [old, new].iter().all(|value| value.is_object() || value.is_null());
        if is_section && !field_names(old, new).is_empty() {
            walk(&path, field, old, new, diffs);
        } else {
            diffs.push(FieldDiff { path, before: old.clone(), after: new.clone() });
        }
    }
}
