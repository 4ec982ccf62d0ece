//! Reads values from a JSON spec.
//!
//! A path is a list of field names separated by dots, in which `*` stands for every element of a
//! list or map. An example is `TaskTemplate.ContainerSpec.Mounts.*.Target`.

use serde_json::{Map, Value};

/// Returns the path of the field `name` in `parent`. The path of the spec itself is empty.
pub fn child_path(parent: &str, name: &str) -> String {
    if parent.is_empty() { name.to_owned() } else { format!("{parent}.{name}") }
}

/// Returns the values at `path`.
pub fn select<'v>(root: &'v Value, path: &str) -> Vec<&'v Value> {
    path.split('.').fold(vec![root], |values, key| {
        let children = values.into_iter().flat_map(|value| match (key, value) {
            ("*", Value::Array(items)) => items.iter().collect(),
            ("*", Value::Object(map)) => map.values().collect(),
            _ => Vec::from_iter(value.get(key)),
        });
        children.collect()
    })
}

/// Like [`select`], but returns mutable references.
pub fn select_mut<'v>(root: &'v mut Value, path: &str) -> Vec<&'v mut Value> {
    path.split('.').fold(vec![root], |values, key| {
        let children = values.into_iter().flat_map(|value| match (key, value) {
            ("*", Value::Array(items)) => items.iter_mut().collect(),
            ("*", Value::Object(map)) => map.values_mut().collect(),
            (_, value) => Vec::from_iter(value.get_mut(key)),
        });
        children.collect()
    })
}

/// Returns the names of the fields in `before`, followed by those that only `after` has.
pub fn field_names<'v>(before: &'v Value, after: &'v Value) -> Vec<&'v str> {
    let names = |value: &'v Value| value.as_object().into_iter().flat_map(Map::keys);
    let added = names(after).filter(|name| before.get(name).is_none());
    names(before).chain(added).map(String::as_str).collect()
}

/// Returns the elements of a list. Any other value has none.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Resolves repeated slashes, `.` and `..` in an absolute Unix path, as the engine does. Any other
/// path is returned as it is.
pub fn clean_path(path: &str) -> String {
    if !path.starts_with('/') {
        return path.to_owned();
    }

    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Returns a string without quotes, an empty string for null, and JSON for any other value.
pub fn plain_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
