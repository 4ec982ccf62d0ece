//! Converts specs to and from YAML for viewing and editing.

use serde_json::{Map, Number, Value};
use serde_norway::Value as Yaml;

use super::{mask, schema};

/// An error in an edited spec.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct EditError {
    /// The 1-based line number.
    pub line: usize,
    pub message: String,
}

/// Formats a document as YAML, preserving the engine's key order.
pub fn to_yaml(value: &Value) -> String {
    serde_norway::to_string(&json_to_yaml(value))
        .unwrap_or_else(|e| format!("# can't be shown as YAML: {e}\n"))
}

/// Parses and validates an edited spec. Masked values and the exact formatting of unchanged
/// numbers are restored from `original`.
///
/// # Errors
/// Fails on invalid YAML, a schema violation or an unknown placeholder.
pub fn from_yaml(text: &str, original: &Value) -> Result<Value, EditError> {
    let parsed: Yaml = serde_norway::from_str(text).map_err(|e| EditError {
        line: e.location().map_or(1, |location| line_at(text, location.index())),
        message: strip_position(&e.to_string()),
    })?;
    let mut spec = json(parsed).map_err(|message| EditError { line: 1, message })?;
    if !spec.is_object() {
        return Err(EditError { line: 1, message: "the spec must be a map of fields".into() });
    }
    schema::check(&spec, original)
        .map_err(|(path, message)| EditError { line: schema::find_line(text, &path), message })?;
    mask::unmask_edited(&mut spec, original).map_err(|placeholder| EditError {
        line: text.lines().position(|l| l.contains(&placeholder)).map_or(1, |i| i + 1),
        message: format!("unknown placeholder {placeholder}: enter the actual value"),
    })?;
    restore_number_formatting(&mut spec, original);
    Ok(spec)
}

/// Converts a byte offset to a line number as an editor counts lines. The parser's own line numbers
/// can differ because YAML recognizes line breaks other than `\n`.
fn line_at(text: &str, byte: usize) -> usize {
    text.bytes().take(byte).filter(|b| *b == b'\n').count() + 1
}

/// Strips the position from a serde error message, because the line is reported separately.
fn strip_position(message: &str) -> String {
    message.split(" at line ").next().unwrap_or(message).to_owned()
}

/// Converts JSON to YAML manually, because serde_json's `arbitrary_precision` feature serializes
/// numbers as maps.
fn json_to_yaml(value: &Value) -> Yaml {
    match value {
        Value::Null => Yaml::Null,
        Value::Bool(b) => Yaml::Bool(*b),
        Value::Number(n) => {
            if let Some(n) = n.as_u64() {
                Yaml::Number(n.into())
            } else if let Some(n) = n.as_i64() {
                Yaml::Number(n.into())
            } else {
                Yaml::Number(n.as_f64().unwrap_or(0.0).into())
            }
        }
        Value::String(s) => Yaml::String(s.clone()),
        Value::Array(items) => Yaml::Sequence(items.iter().map(json_to_yaml).collect()),
        Value::Object(map) => Yaml::Mapping(
            map.iter().map(|(k, v)| (Yaml::String(k.clone()), json_to_yaml(v))).collect(),
        ),
    }
}

fn json(value: Yaml) -> Result<Value, String> {
    Ok(match value {
        Yaml::Null => Value::Null,
        Yaml::Bool(b) => Value::Bool(b),
        Yaml::Number(n) => {
            if let Some(n) = n.as_u64() {
                Value::Number(n.into())
            } else if let Some(n) = n.as_i64() {
                Value::Number(n.into())
            } else {
                let float = n.as_f64().and_then(Number::from_f64);
                Value::Number(float.ok_or("a number must be finite")?)
            }
        }
        Yaml::String(s) => Value::String(s),
        Yaml::Sequence(items) => items.into_iter().map(json).collect::<Result<_, _>>()?,
        Yaml::Mapping(map) => {
            let mut out = Map::new();
            for (key, value) in map {
                let Yaml::String(key) = key else {
                    return Err(format!("a key must be a string, not {key:?}"));
                };
                out.insert(key, json(value)?);
            }
            Value::Object(out)
        }
        Yaml::Tagged(tagged) => return Err(format!("YAML tags are not supported: {}", tagged.tag)),
    })
}

/// Restores the exact formatting of unchanged numbers, such as 18446744073709551616 or 1.50, which
/// the round trip through YAML would lose.
fn restore_number_formatting(edited: &mut Value, original: &Value) {
    match (edited, original) {
        (Value::Object(map), Value::Object(before)) => {
            for (key, value) in map {
                if let Some(before) = before.get(key) {
                    restore_number_formatting(value, before);
                }
            }
        }
        (Value::Array(items), Value::Array(before)) => {
            for (value, before) in items.iter_mut().zip(before) {
                restore_number_formatting(value, before);
            }
        }
        (Value::Number(after), Value::Number(before)) if same_number(after, before) => {
            *after = before.clone();
        }
        _ => {}
    }
}

/// Compares 64-bit integers exactly, and all other numbers as floats.
fn same_number(after: &Number, before: &Number) -> bool {
    let is_integer = before.as_u64().is_some() || before.as_i64().is_some();
    after.as_f64() == before.as_f64() && (!is_integer || after.as_u64() == before.as_u64())
}
