//! Converts specs to and from YAML for viewing and editing.

use serde_json::{Map, Number, Value};
use serde_norway::Value as Yaml;
use skep_cluster::{bounded_yaml, bounded_yaml::Size};

use super::{mask, schema, schema::PathSegment};

/// An error in an edited spec.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct EditError {
    /// The 1-based line number.
    pub line: usize,
    pub message: String,
}

/// YAML that has no JSON equivalent.
#[derive(Debug, thiserror::Error)]
enum NotJson {
    #[error("a number must be finite")]
    InfiniteNumber,
    #[error("a key must be a string, not {0:?}")]
    Key(Yaml),
    #[error("YAML tags are not supported: {0}")]
    Tag(serde_norway::value::Tag),
}

/// Formats a document as YAML, preserving the engine's key order.
pub fn to_yaml(value: &Value) -> String {
    serde_norway::to_string(&json_to_yaml(value))
        .unwrap_or_else(|e| format!("# can't be shown as YAML: {e}\n"))
}

/// Parses and validates an edited spec that uses the engine's numbers and IDs. Masked values and
/// the exact formatting of unchanged numbers are restored from `original`.
///
/// # Errors
/// Fails on invalid YAML, a schema violation or an unknown placeholder.
pub fn from_yaml(text: &str, original: &Value) -> Result<Value, EditError> {
    let mut spec = parse_yaml(text)?;
    unmask(text, &mut spec, original)?;
    check_schema(text, &mut spec, original)?;
    Ok(spec)
}

/// Parses text that must hold a map of fields.
pub fn parse_yaml(text: &str) -> Result<Value, EditError> {
    let mut documents = bounded_yaml::parse(text, &mut Size::default()).map_err(|e| EditError {
        line: e.line.clamp(1, text.lines().count().max(1)),
        message: e.reason.to_string(),
    })?;
    if documents.len() > 1 {
        return Err(EditError { line: 1, message: "the spec must be one YAML document".into() });
    }
    let parsed = documents.pop().unwrap_or_default();
    let spec = yaml_to_json(parsed).map_err(|e| EditError { line: 1, message: e.to_string() })?;
    if !spec.is_object() {
        return Err(EditError { line: 1, message: "the spec must be a map of fields".into() });
    }
    Ok(spec)
}

/// Restores the masked values in `spec`, which was parsed from `text`.
pub fn unmask(text: &str, spec: &mut Value, original: &Value) -> Result<(), EditError> {
    mask::unmask_edited(spec, original).map_err(|error| EditError {
        line: text.lines().position(|l| l.contains(&error.0)).map_or(1, |i| i + 1),
        message: error.to_string(),
    })
}

/// Checks the changed fields of `spec`, which was parsed from `text`, and restores the formatting
/// of its unchanged numbers.
pub fn check_schema(text: &str, spec: &mut Value, original: &Value) -> Result<(), EditError> {
    schema::check(spec, original)
        .map_err(|(path, e)| EditError { line: find_line(text, &path), message: e.to_string() })?;
    restore_number_formatting(spec, original);
    Ok(())
}

/// Returns the 1-based line number of `path` in block-style YAML. Falls back to the nearest parent
/// if the field is written in another style.
pub fn find_line(text: &str, path: &[PathSegment]) -> usize {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |l: &str| l.len() - l.trim_start().len();
    let mut from = 0;
    let mut found = 1;
    let mut parent_indent: isize = -1;
    for segment in path {
        let mut level = None;
        let mut count = 0;
        let mut hit = None;
        for (i, line) in lines.iter().enumerate().skip(from) {
            let trimmed = line.trim_start();
            if trimmed.is_empty() || trimmed.starts_with('#') {
                continue;
            }
            let is_item = trimmed.starts_with("- ") || trimmed == "-";
            let column = indent(line) as isize;
            match segment {
                PathSegment::Key(key) => {
                    // The keys of a map inside a list are indented past the dash.
                    let (column, body) = if is_item {
                        (column + 2, trimmed[1..].trim_start())
                    } else {
                        (column, trimmed)
                    };
                    if column <= parent_indent {
                        break;
                    }
                    if column != *level.get_or_insert(column) {
                        continue;
                    }
                    let name = body.split(':').next().unwrap_or(body).trim_matches(['"', '\'']);
                    if name == key {
                        hit = Some((i, column));
                        break;
                    }
                }
                PathSegment::Index(index) => {
                    if column < parent_indent {
                        break;
                    }
                    if is_item && column == *level.get_or_insert(column) {
                        if count == *index {
                            hit = Some((i, column));
                            break;
                        }
                        count += 1;
                    }
                }
            }
        }
        let Some((line, column)) = hit else { return found };
        found = line + 1;
        parent_indent = column;
        // The first key of a list element is on the same line as its dash.
        from = if matches!(segment, PathSegment::Index(_)) { line } else { line + 1 };
    }
    found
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

fn yaml_to_json(value: Yaml) -> Result<Value, NotJson> {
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
                Value::Number(float.ok_or(NotJson::InfiniteNumber)?)
            }
        }
        Yaml::String(s) => Value::String(s),
        Yaml::Sequence(items) => items.into_iter().map(yaml_to_json).collect::<Result<_, _>>()?,
        Yaml::Mapping(map) => {
            let mut out = Map::new();
            for (key, value) in map {
                let Yaml::String(key) = key else {
                    return Err(NotJson::Key(key));
                };
                out.insert(key, yaml_to_json(value)?);
            }
            Value::Object(out)
        }
        Yaml::Tagged(tagged) => return Err(NotJson::Tag(tagged.tag)),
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{from_yaml, to_yaml};

    fn spec() -> serde_json::Value {
        json!({
            "Name": "web", "Labels": {"a": "b"},
            "TaskTemplate": {"ContainerSpec": {"Image": "api:1", "Env": ["A=1", "DB_PASSWORD=x"]}, "ForceUpdate": 0, "FutureField": {"x": 1}},
            "Mode": {"Replicated": {"Replicas": 3}},
            "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80}, {"Protocol": "tcp", "TargetPort": 81}]},
        })
    }

    #[test]
    fn invalid_edit_is_reported_at_its_line() {
        let text = to_yaml(&spec());
        let check = |from: &str, to: &str, expected_line: &str, expected_message: &str| {
            let edited = text.replacen(from, to, 1);
            assert_ne!(edited, text, "{from}");
            let error = from_yaml(&edited, &spec()).expect_err(to);
            let line = edited.lines().nth(error.line - 1).unwrap_or("");
            assert!(line.contains(expected_line), "{error} points at {line:?}");
            assert!(error.message.contains(expected_message), "{error}");
        };
        check("Replicas: 3", "Replicas: three", "three", "whole number");
        check("Replicas: 3", "Replicas: -3", "-3", "below zero");
        check("Image: api:1", "Imagee: api:1", "Imagee", "unknown field");
        check("TargetPort: 81", "TargetPort: 99999", "99999", "65535");
        check("- A=1", "- A: 1", "A: 1", "a string");
        check("Name: web", "Name: shop", "Name", "renamed");
        check("Mode:", "Mode: [", "", "");
    }

    #[test]
    fn edit_beyond_the_limits_is_rejected() {
        let aliases = format!("a: &a [{}]\nb: [{}]", "1, ".repeat(1000), "*a, ".repeat(1000));
        for (text, message) in [("[".repeat(200_000), "levels deep"), (aliases, "aliases")] {
            let error = from_yaml(&text, &spec()).unwrap_err();
            assert!(error.message.contains(message), "{error}");
        }
    }

    #[test]
    fn unedited_spec_round_trips() {
        assert_eq!(from_yaml(&to_yaml(&spec()), &spec()), Ok(spec()));
    }
}
