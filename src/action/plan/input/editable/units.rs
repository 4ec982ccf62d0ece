//! Converts the numbers in a spec to and from Docker's notation, such as `128M`, `0.5` and `30s`.

use serde_json::Value;
use skep_cluster::spec::{Field, Kind, ParseQuantityError, Quantity, Unit, plain_text};

use crate::spec::schema::PathSegment;

/// The smallest number that is read as nanoseconds or nano-CPUs. Whoever writes `Delay: 30` or
/// `NanoCPUs: 2` does not mean billionths.
const MIN_RAW_NANOS: u64 = 1_000_000;

/// A value that is not a quantity in its field's unit.
#[derive(Debug, thiserror::Error)]
#[error("{0}: {1}")]
pub(super) struct InvalidQuantity(&'static str, ParseQuantityError);

/// Rewrites every duration, size, CPU amount and file mode in Docker's notation.
pub(super) fn add_units(spec: &mut Value) {
    add_units_to(Field::root(), spec);
}

fn add_units_to(field: &Field, value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.iter_mut().for_each(|(name, v)| add_units_to(field.child(name), v))
        }
        Value::Array(items) => items.iter_mut().for_each(|item| add_units_to(field.item(), item)),
        _ => {
            if let Some(formatted) = field.quantity(value).and_then(with_unit) {
                *value = formatted;
            }
        }
    }
}

/// Returns `None` if the plain number is the best or the only exact notation.
fn with_unit(quantity: Quantity) -> Option<Value> {
    let text = quantity.input_notation();
    let is_exact = quantity.unit.parse(&text) == Ok(quantity);
    let value = match quantity.unit {
        Unit::FileMode => text.into(),
        // YAML would put a string that looks like a number in quotes.
        _ => text.parse().map_or_else(|_| text.as_str().into(), Value::Number),
    };
    is_exact.then_some(value)
}

/// Replaces every quantity with the engine's number. Returns the path of the first invalid one.
pub(super) fn parse_units(
    spec: &mut Value,
    original: &Value,
) -> Result<(), (Vec<PathSegment>, InvalidQuantity)> {
    let mut path = Vec::new();
    parse_field(Field::root(), spec, original, &mut path).map_err(|error| (path, error))
}

fn parse_field(
    field: &Field,
    value: &mut Value,
    original: &Value,
    path: &mut Vec<PathSegment>,
) -> Result<(), InvalidQuantity> {
    match (value, field.kind) {
        (Value::Object(map), _) => {
            for (name, inner) in map {
                path.push(PathSegment::Key(name.clone()));
                parse_field(field.child(name), inner, &original[name], path)?;
                path.pop();
            }
        }
        (Value::Array(items), _) => {
            for (index, item) in items.iter_mut().enumerate() {
                path.push(PathSegment::Index(index));
                parse_field(field.item(), item, &original[index], path)?;
                path.pop();
            }
        }
        (value, Kind::Integer(unit)) if *value != *original && needs_parsing(unit, value) => {
            // YAML may have reformatted a tiny CPU amount that the user did not touch.
            let shown = field.quantity(original).and_then(with_unit);
            if shown.is_some_and(|shown| shown.is_number() && shown.as_f64() == value.as_f64()) {
                *value = original.clone();
                return Ok(());
            }
            let parsed = unit.parse(&plain_text(value));
            *value = parsed.map_err(|error| InvalidQuantity(field.name, error))?.into();
        }
        _ => {}
    }
    Ok(())
}

/// Returns false for the engine's own numbers, and for values that the schema check reports.
fn needs_parsing(unit: Unit, value: &Value) -> bool {
    match (unit, value.as_u64()) {
        (Unit::Count, _) => false,
        (Unit::Nanoseconds | Unit::NanoCpus, Some(number)) => number < MIN_RAW_NANOS,
        (Unit::NanoCpus, None) => value.is_string() || value.is_f64(),
        _ => value.is_string(),
    }
}
