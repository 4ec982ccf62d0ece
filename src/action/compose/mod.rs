//! Converts between Compose documents and what `docker stack deploy` reads and writes.
//!
//! Each field is removed from its input when it is mapped, and whatever remains is reported. An
//! unknown field is therefore never dropped silently. This module performs no I/O.

mod convert;
mod export;
mod newer_keys;
mod writer;

use serde_json::{Map, Value};

pub use self::{
    convert::{ATTACHMENT_DIR_VARIABLE, Attachment, Conversion, Unsupported},
    export::{ConfigFile, ConfigStyle, DriftOverride, Export, Omission, StackDiff, StackSource},
    newer_keys::compose_spec_keys,
};

/// The newest file format that every supported Docker CLI reads.
const FORMAT_VERSION: &str = "3.9";

/// Removes and returns the value at a dotted path, along with the parents that become empty.
/// Returns null if there is no such value.
fn take(root: &mut Value, path: &str) -> Value {
    let Value::Object(map) = root else { return Value::Null };
    let Some((name, rest)) = path.split_once('.') else {
        return map.shift_remove(path).unwrap_or_default();
    };
    let Some(child) = map.get_mut(name) else { return Value::Null };
    let value = take(child, rest);
    if child.as_object().is_some_and(Map::is_empty) {
        map.shift_remove(name);
    }
    value
}

fn take_text(root: &mut Value, path: &str) -> String {
    skep_cluster::spec::plain_text(&take(root, path))
}

fn take_list(root: &mut Value, path: &str) -> Vec<Value> {
    match take(root, path) {
        Value::Array(items) => items,
        _ => Vec::new(),
    }
}

fn take_map(root: &mut Value, path: &str) -> Map<String, Value> {
    match take(root, path) {
        Value::Object(map) => map,
        _ => Map::new(),
    }
}

/// Sets the value at a dotted path and creates its parents. Does nothing if `value` is null.
fn put(root: &mut Value, path: &str, value: impl Into<Value>) {
    let value = value.into();
    if value.is_null() {
        return;
    }
    let mut slot = root;
    for name in path.split('.') {
        if !slot.is_object() {
            *slot = Map::new().into();
        }
        let Value::Object(map) = slot else { return };
        slot = map.entry(name).or_insert(Value::Null);
    }
    *slot = value;
}

/// Like [`put`], but also skips an empty string, list or map.
fn put_nonempty(root: &mut Value, path: &str, value: impl Into<Value>) {
    let value = value.into();
    if !is_blank(&value) {
        put(root, path, value);
    }
}

fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Returns the dotted path of each leaf in `root`. A leaf is any value but a nonempty map.
fn leaf_paths(root: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    for (name, value) in root.as_object().into_iter().flatten() {
        match leaf_paths(value) {
            inner if inner.is_empty() => paths.push(name.clone()),
            inner => paths.extend(inner.iter().map(|path| format!("{name}.{path}"))),
        }
    }
    paths
}
