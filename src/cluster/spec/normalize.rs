//! Normalizes service specs so that equivalent specs compare as equal.
//!
//! The engine fills in defaults, omits empty values and reorders some lists. The `notation.json`
//! fixture records this behavior for each field on engines 20.10 to 28.5.
//!
//! Recursive functions in this module must not pass one of their parameters in the position of
//! another. LLVM 21 and 22 miscompile such calls by reusing the argument of the outermost call.

use serde_json::{Map, Value};
use skep_base::sort::SharedSort;

use super::{
    element::Element,
    field::{Field, Implied, Kind},
};

/// Returns true if `value` is null, false, zero or empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
    }
}

/// Returns a copy of a section with the values that the engine infers for omitted fields.
pub(super) fn with_implied_fields(section: &Field, map: &Map<String, Value>) -> Map<String, Value> {
    let mut map = map.clone();
    for field in section.children {
        let value = match field.implied {
            Some(Implied::Number(number)) => number.into(),
            Some(Implied::SameAs(name)) => map.get(name).cloned().unwrap_or_default(),
            None => continue,
        };
        map.entry(field.name).or_insert(value);
    }
    map
}

/// Returns the normalized value of a field, or null if the value is equivalent to omitting the
/// field. Two values are equivalent if their normalized forms are equal.
fn normalize_field(field: &Field, value: &Value) -> Value {
    let value = normalize_value(field, value);
    let is_redundant =
        (is_empty(&value) && !field.is_zero_significant) || value == field.default_value();
    if is_redundant { Value::Null } else { value }
}

/// Recursively removes default values and sorts the lists whose order is irrelevant.
fn normalize_value(field: &Field, value: &Value) -> Value {
    match value {
        Value::Object(map) if field.kind != Kind::Map => {
            let fields = with_implied_fields(field, map).into_iter().filter_map(|(name, value)| {
                let value = normalize_field(field.child(&name), &value);
                (!value.is_null()).then_some((name, value))
            });
            Value::Object(fields.collect())
        }
        Value::Array(items) => {
            let mut items: Vec<&Value> = items.iter().collect();
            items.shared_sort_by_cached_key(|item| sort_key(field, item));
            let normalized = items.into_iter().map(|item| match item {
                Value::Object(_) => normalize_value(field.item(), item),
                _ => item.clone(),
            });
            normalized.collect()
        }
        // The engine stores ratios as 32-bit floats.
        Value::Number(number) if number.is_f64() => {
            number.as_f64().map_or(Value::Null, |number| Value::from(number as f32))
        }
        other => other.clone(),
    }
}

/// Returns the sort key of a list item, or `None` if the order of the list is significant.
fn sort_key(list: &Field, item: &Value) -> Option<String> {
    let Kind::List(element) = list.kind else { return None };
    element.sort_key(item)
}

/// Normalizes a spec. The spec history hashes the result, so this keeps the spelling of list
/// entries. Compare specs with [`same_spec`].
pub fn normalize_spec(spec: &Value) -> Value {
    normalize_value(Field::root(), spec)
}

/// Returns true if two specs are equivalent.
pub fn same_spec(left: &Value, right: &Value) -> bool {
    same_field(Field::root(), left, right)
}

/// Returns true if two values of a field are equivalent.
pub fn same_field(field: &Field, left: &Value, right: &Value) -> bool {
    left == right || meaning(field, left) == meaning(field, right)
}

/// Returns the normalized value of a field, with each list in its canonical form.
fn meaning(field: &Field, value: &Value) -> Value {
    let mut value = normalize_field(field, value);
    canonicalize_lists(field, &mut value);
    value
}

fn canonicalize_lists(field: &Field, value: &mut Value) {
    match (value, field.kind) {
        (Value::Array(items), Kind::List(element)) => *items = element.meaning(items),
        (Value::Object(map), kind) if kind != Kind::Map => {
            for (name, child) in map {
                canonicalize_lists(field.child(name), child);
            }
        }
        _ => {}
    }
}

/// Returns true if two elements of `list` are the same entry with the same settings.
pub fn same_element(list: &Field, left: &Value, right: &Value) -> bool {
    let alone = |item: &Value| Value::Array(vec![item.clone()]);
    let is_same_entry = match list.kind {
        Kind::List(element) => element.identity(left) == element.identity(right),
        _ => true,
    };
    is_same_entry && same_field(list, &alone(left), &alone(right))
}

/// Rewrites `desired` to use the same notation as `current` wherever the two are equivalent, so
/// that only real differences remain.
pub fn align_notation(desired: &Value, current: &Value) -> Value {
    match (desired, current) {
        (Value::Object(desired), Value::Object(current)) => {
            align_object(Field::root(), desired, current)
        }
        _ => desired.clone(),
    }
}

fn align_object(
    section: &Field,
    desired: &Map<String, Value>,
    current: &Map<String, Value>,
) -> Value {
    let desired = with_implied_fields(section, desired);
    let added = desired.keys().filter(|name| !current.contains_key(*name));
    let mut aligned = Map::new();
    for name in current.keys().chain(added) {
        let field = section.child(name);
        let value = desired.get(name).unwrap_or(&Value::Null);
        let old = current.get(name);
        let value = match (value, old.unwrap_or(&Value::Null)) {
            (value, old) if same_field(field, value, old) => old.clone(),
            (Value::Object(value), Value::Object(old)) => align_object(field, value, old),
            (Value::Array(value), Value::Array(old)) => align_list(field, value, old),
            (value, _) if is_empty(value) && normalize_field(field, value).is_null() => Value::Null,
            (value, _) => value.clone(),
        };
        if !value.is_null() || old.is_some_and(Value::is_null) {
            aligned.insert(name.clone(), value);
        }
    }
    Value::Object(aligned)
}

/// Like [`align_notation`], for the elements of a list.
pub(super) fn align_list(list: &Field, desired: &[Value], current: &[Value]) -> Value {
    let element = match list.kind {
        Kind::List(element) => element,
        _ => Element::Plain,
    };
    if !element.is_unordered() {
        let is_paired = desired.len() == current.len();
        let paired = if is_paired { current } else { &[] };
        let items = desired.iter().enumerate();
        return items.map(|(index, item)| align_item(list, item, paired.get(index))).collect();
    }

    // Each current element is the counterpart of at most one desired element.
    let mut unpaired = Vec::from_iter(current.iter().map(|old| Some(element.identity(old))));
    let mut aligned = Vec::new();
    for item in desired {
        let identity = Some(element.identity(item));
        let index = unpaired.iter().position(|other| *other == identity);
        if let Some(index) = index {
            unpaired[index] = None;
        }
        aligned.push((index, align_item(list, item, index.map(|index| &current[index]))));
    }

    let is_permuted = desired.len() == current.len() && unpaired.iter().all(Option::is_none);
    if is_permuted {
        aligned.sort_unstable_by_key(|(index, _)| *index);
    }
    aligned.into_iter().map(|(_, item)| item).collect()
}

/// Rewrites an element of `list` in the notation of `old`, which is its current version.
fn align_item(list: &Field, item: &Value, old: Option<&Value>) -> Value {
    let Some(old) = old else { return item.clone() };
    if same_element(list, item, old) {
        return old.clone();
    }
    let (Value::Object(fields), Value::Object(old_fields)) = (item, old) else {
        return item.clone();
    };

    let mut aligned = align_object(list.item(), fields, old_fields);
    if let Kind::List(element) = list.kind
        && let Some(pointer) = element.name_pointer()
        && let Some((name, old_name)) = aligned.pointer_mut(pointer).zip(old.pointer(pointer))
    {
        name.clone_from(old_name);
    }
    aligned
}
