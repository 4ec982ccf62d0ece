//! A service's spec as the YAML text that the user edits: with Docker's units, object names in
//! place of IDs, and placeholders in place of secrets.

mod locate;
pub(in crate::plan) mod names;
mod units;

use serde_json::Value;
use skep_cluster::Store;

pub use self::locate::locate_refusal;
use crate::spec::{
    mask::mask_for_editing,
    schema::PathSegment,
    yaml::{EditError, check_schema, find_line, parse_yaml, to_yaml, unmask},
};

/// Formats a spec for editing.
pub fn to_editable(spec: &Value, store: &Store) -> String {
    let mut spec = spec.clone();
    mask_for_editing(&mut spec);
    names::replace_ids(&mut spec, store);
    units::add_units(&mut spec);
    to_yaml(&spec)
}

/// Converts edited text back to a spec. `original` is the spec that the text was created from.
///
/// # Errors
/// Fails on invalid YAML, an invalid value, an unknown placeholder or a missing object.
pub fn from_editable(text: &str, original: &Value, store: &Store) -> Result<Value, EditError> {
    let error_at =
        |path: &[PathSegment], message| EditError { line: find_line(text, path), message };
    let mut spec = parse_yaml(text)?;
    unmask(text, &mut spec, original)?;
    units::parse_units(&mut spec, original).map_err(|(path, e)| error_at(&path, e.to_string()))?;
    names::restore_ids(&mut spec, original, store)
        .map_err(|(path, e)| error_at(&path, e.to_string()))?;
    check_schema(text, &mut spec, original)?;
    Ok(spec)
}
