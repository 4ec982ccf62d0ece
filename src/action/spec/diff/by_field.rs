//! Compares two specs field by field and lists the changed values under their paths.
//!
//! ```text
//! · TaskTemplate.ContainerSpec.Env
//! - LOG=info
//! + LOG=debug
//! · TaskTemplate.Resources.Limits
//! - MemoryBytes: 256 MiB
//! + MemoryBytes: 128 MiB
//! ```

use serde_json::{Map, Value, json};
use similar::DiffTag;
use skep_cluster::{
    PortRange,
    spec::{Field, Kind, Unit, child_path, field_names, items},
};

use super::{DiffLine, Mark, all_lines, edits};
use crate::spec::yaml::to_yaml;

/// Returns the diff of two specs whose secrets are already masked.
pub(super) fn diff(mut before: Value, mut after: Value) -> Vec<DiffLine> {
    add_units(Field::root(), &mut before);
    add_units(Field::root(), &mut after);
    fold_ports(&mut before);
    fold_ports(&mut after);

    let mut lines = Vec::new();
    diff_objects("", Field::root(), &before, &after, &mut lines);
    lines
}

/// Replaces the entries of each range of ports by one, which has the numbers as `8000-8059`.
fn fold_ports(spec: &mut Value) {
    let Some(Value::Array(entries)) = spec.pointer_mut("/EndpointSpec/Ports") else { return };
    let (ranges, singles) = PortRange::extract(&Vec::from_iter(entries.iter()));

    let to_entry = |range: &PortRange| {
        json!({
            "Protocol": &*range.protocol,
            "TargetPort": range.target.to_string(),
            "PublishedPort": range.published.to_string(),
            "PublishMode": range.mode.as_str(),
        })
    };
    let folded = singles.into_iter().cloned().chain(ranges.iter().map(to_entry)).collect();
    *entries = folded;
}

fn add_units(field: &Field, value: &mut Value) {
    match value {
        Value::Object(map) => map.iter_mut().for_each(|(name, v)| add_units(field.child(name), v)),
        Value::Array(items) => items.iter_mut().for_each(|item| add_units(field.item(), item)),
        _ => {
            if let Some(quantity) = field.quantity(value).filter(|q| q.unit != Unit::Count) {
                *value = quantity.to_string().into();
            }
        }
    }
}

/// Appends the object's own changed values, followed by a section for each nested object or list.
fn diff_objects(
    path: &str,
    section: &Field,
    before: &Value,
    after: &Value,
    lines: &mut Vec<DiffLine>,
) {
    let mut own = Vec::new();
    let mut nested = Vec::new();
    for name in field_names(before, after) {
        let old = &before[name];
        let new = &after[name];
        if old == new {
            continue;
        }
        let path = child_path(path, name);
        let field = section.child(name);
        match (old, new) {
            (Value::Object(_), Value::Object(_)) => {
                diff_objects(&path, field, old, new, &mut nested)
            }
            (Value::Object(fields), Value::Null) | (Value::Null, Value::Object(fields))
                if !fields.is_empty() =>
            {
                diff_objects(&path, field, old, new, &mut nested);
            }
            (Value::Array(_) | Value::Null, Value::Array(_) | Value::Null) => {
                push_section(&path, diff_lists(field, items(old), items(new)), &mut nested);
            }
            _ => own.extend(changed_lines(&field_yaml(name, old), &field_yaml(name, new))),
        }
    }
    push_section(path, own, lines);
    lines.append(&mut nested);
}

fn diff_lists(field: &Field, before: &[Value], after: &[Value]) -> Vec<DiffLine> {
    let yaml = [before, after].map(|items| Vec::from_iter(items.iter().map(item_yaml)));
    let [old, new] = yaml.each_ref().map(|items| Vec::from_iter(items.iter().map(String::as_str)));
    let has_objects = before.iter().chain(after).any(Value::is_object);
    let mut lines = Vec::new();
    for op in edits(&old, &new, None) {
        if op.tag() == DiffTag::Equal {
            continue;
        }
        // In a command line, a value belongs to the flag before it.
        let previous = op.old_range().start.checked_sub(1).and_then(|at| before.get(at)?.as_str());
        if let Some(flag) = previous.filter(|word| word.starts_with('-'))
            && field.kind == Kind::CommandLine
        {
            lines.push(DiffLine { mark: Mark::Same, text: flag.to_owned() });
        }
        let old = old[op.old_range()].concat();
        let new = new[op.new_range()].concat();
        // The unchanged fields of a mount or a port show which one has changed.
        lines.extend(if has_objects { all_lines(&old, &new) } else { changed_lines(&old, &new) });
    }
    lines
}

fn push_section(path: &str, mut section: Vec<DiffLine>, lines: &mut Vec<DiffLine>) {
    if !section.is_empty() && !path.is_empty() {
        lines.push(DiffLine { mark: Mark::Gap, text: path.to_owned() });
    }
    lines.append(&mut section);
}

fn changed_lines(old: &str, new: &str) -> Vec<DiffLine> {
    all_lines(old, new).into_iter().filter(|line| line.mark != Mark::Same).collect()
}

fn field_yaml(name: &str, value: &Value) -> String {
    if value.is_null() {
        return String::new();
    }
    to_yaml(&Map::from_iter([(name.to_owned(), value.clone())]).into())
}

/// Renders a list item. Only objects keep their dash, which shows where each one starts.
fn item_yaml(item: &Value) -> String {
    if item.is_object() { to_yaml(&Value::Array(vec![item.clone()])) } else { to_yaml(item) }
}
