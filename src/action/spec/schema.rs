//! Checks an edited spec against the field table, in order to catch typos.
//!
//! The engine silently drops unknown fields, so a mistyped key would appear to succeed but have no
//! effect. A key is accepted if the table lists it or it was already in the spec, which allows for
//! fields from newer engines.

use serde_json::Value;
use skep_cluster::spec::{Field, Kind, items};

/// One step on the way to a value in a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathSegment {
    Key(String),
    Index(usize),
}

/// The reason why an edited spec is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error("a service can't be renamed")]
    Renamed,
    #[error("a service must have exactly one mode")]
    NotOneMode,
    #[error("the mode can't be changed without recreating the service")]
    ModeChanged,
    #[error("unknown field '{0}'")]
    UnknownField(String),
    #[error("{0}: {1}")]
    InvalidField(String, ValueError),
    #[error(transparent)]
    InvalidElement(ValueError),
}

/// The reason why a value does not fit its field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("must be {0}")]
    WrongType(&'static str),
    #[error("can't be below zero")]
    Negative,
    #[error("can't be below {0}")]
    TooSmall(i64),
    #[error("can't exceed {0}")]
    TooLarge(u64),
    #[error("must be between 0 and 1")]
    NotARatio,
    #[error("'{0}' is not one of {choices}", choices = .1.join(", "))]
    UnknownChoice(String, &'static [&'static str]),
}

/// Validates the fields that differ from `original`. The engine has already accepted the others.
/// Returns the location of the first invalid field and the reason.
pub fn check(spec: &Value, original: &Value) -> Result<(), (Vec<PathSegment>, SchemaError)> {
    let error_at = |key: &str, error| Err((vec![PathSegment::Key(key.into())], error));
    if spec["Name"] != original["Name"] {
        return error_at("Name", SchemaError::Renamed);
    }
    let mut path = Vec::new();
    check_children(Field::root(), spec, Some(original), &mut path).map_err(|e| (path, e))?;
    let [modes, old_modes] = [spec, original]
        .map(|spec| Vec::from_iter(spec["Mode"].as_object().into_iter().flat_map(|m| m.keys())));
    match modes.as_slice() {
        [mode] if old_modes.first() == Some(mode) => Ok(()),
        [_] => error_at("Mode", SchemaError::ModeChanged),
        _ => error_at("Mode", SchemaError::NotOneMode),
    }
}

/// Checks the contents of a section, list or map.
/// After an error, `path` leads to the invalid value.
fn check_children(
    field: &Field,
    value: &Value,
    original: Option<&Value>,
    path: &mut Vec<PathSegment>,
) -> Result<(), SchemaError> {
    match value {
        _ if matches!(field.kind, Kind::OpenSection | Kind::Unknown) => {}
        Value::Object(map) => {
            for (key, inner) in map {
                let before = original.and_then(|original| original.get(key));
                if before == Some(inner) {
                    continue;
                }
                path.push(PathSegment::Key(key.clone()));
                match field.listed_child(key).filter(|child| child.kind != Kind::Unknown) {
                    Some(child) => {
                        check_value(child, inner)
                            .map_err(|error| SchemaError::InvalidField(key.clone(), error))?;
                        check_children(child, inner, before, path)?;
                    }
                    None if before.is_some() => {}
                    None => return Err(SchemaError::UnknownField(key.clone())),
                }
                path.pop();
            }
        }
        Value::Array(elements) => {
            let old = original.map_or(&[][..], items);
            // Inserting or deleting an element shifts the others, so the index does not identify an
            // element. Each edited element is paired with the next old element that is missing.
            let mut replaced = old.iter().filter(|old| !elements.contains(old));
            for (index, inner) in elements.iter().enumerate().filter(|(_, e)| !old.contains(e)) {
                path.push(PathSegment::Index(index));
                check_value(field.item(), inner).map_err(SchemaError::InvalidElement)?;
                check_children(field.item(), inner, replaced.next(), path)?;
                path.pop();
            }
        }
        _ => {}
    }
    Ok(())
}

fn check_value(field: &Field, value: &Value) -> Result<(), ValueError> {
    let (has_expected_type, expected) = match field.kind {
        Kind::Text | Kind::Choice(_) => (value.is_string(), "a string (put it in quotes)"),
        Kind::Integer(_) => (value.is_i64() || value.is_u64(), "a whole number"),
        Kind::Ratio => (value.is_number(), "a number"),
        Kind::Bool => (value.is_boolean(), "true or false"),
        Kind::List(_) | Kind::CommandLine => (value.is_array(), "a list"),
        Kind::Map | Kind::Section | Kind::OpenSection => (value.is_object(), "a map of fields"),
        Kind::Unknown => return Ok(()),
    };
    let (min, max) = field.range;
    let text = value.as_str().unwrap_or_default();
    Err(match field.kind {
        _ if value.is_null() => return Ok(()),
        _ if !has_expected_type => ValueError::WrongType(expected),
        Kind::Integer(_) if value.as_i64().is_some_and(|n| n < min) => {
            if min == 0 {
                ValueError::Negative
            } else {
                ValueError::TooSmall(min)
            }
        }
        Kind::Integer(_) if value.as_u64().is_some_and(|n| n > max) => ValueError::TooLarge(max),
        Kind::Ratio if !value.as_f64().is_some_and(|ratio| (0.0..=1.0).contains(&ratio)) => {
            ValueError::NotARatio
        }
        Kind::Choice(choice) if !text.is_empty() && !choice.values.contains(&text) => {
            ValueError::UnknownChoice(text.to_owned(), choice.values)
        }
        _ => return Ok(()),
    })
}
