//! Reads the rows of the form from a spec, and writes them back.

use serde_json::{Map, Value, json};
use skep_base::text::shell_quote;
use skep_cluster::spec::{
    Element, Field, Kind, ParseElementError, ParseQuantityError, items, plain_text,
    split_assignment,
};

use super::{
    inherit::inherit_options,
    layout::{FormRow, HEALTH_TEST, MODE, Setting},
};
use crate::{
    plan::object::{DocumentError, Refusal, document::set_field},
    spec::rebase::rebase_field,
};

/// The reason why the text of a row was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    #[error(transparent)]
    Syntax(#[from] ParseElementError),
    #[error("the {0} {1}")]
    Quantity(&'static str, ParseQuantityError),
    #[error("unknown placeholder {0}: enter the actual value")]
    Placeholder(String),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Malformed(#[from] DocumentError),
}

/// Returns the setting's value in `spec`, or null.
pub(super) fn value<'v>(spec: &'v Value, setting: &Setting) -> &'v Value {
    setting.path.split('.').fold(spec, |value, name| &value[name])
}

/// Returns the number of elements of a list or map.
pub(super) fn entry_count(spec: &Value, setting: &Setting) -> usize {
    let value = value(spec, setting);
    value.as_object().map_or(items(value).len(), Map::len)
}

fn map_entry(map: &Value, index: usize) -> Option<(&String, &Value)> {
    map.as_object()?.iter().nth(index)
}

pub(super) fn text(spec: &Value, row: FormRow) -> String {
    let value = value(spec, row.setting());
    let field = row.setting().field();
    match (row, field.kind) {
        (FormRow::New(_), _) => String::new(),
        (FormRow::Entry(_, index), Kind::List(element)) => element_text(element, &value[index]),
        (FormRow::Entry(_, index), _) => map_entry(value, index)
            .map_or_else(String::new, |(key, value)| format!("{key}={}", plain_text(value))),
        (FormRow::Value(setting), _) if setting.path == MODE => mode_text(value),
        (FormRow::Value(setting), _) if setting.path == HEALTH_TEST => health_test_text(value),
        (FormRow::Value(_), Kind::CommandLine) => command_line_text(value),
        (FormRow::Value(_), _) => {
            let value = if value.is_null() { &field.default_value() } else { value };
            field.quantity(value).map_or_else(|| plain_text(value), |q| q.input_notation())
        }
    }
}

fn command_line_text(words: &Value) -> String {
    Vec::from_iter(items(words).iter().map(|word| shell_quote(&plain_text(word)))).join(" ")
}

fn health_test_text(test: &Value) -> String {
    let short = match items(test) {
        [kind] if kind == "NONE" => Some("none".to_owned()),
        [kind, command] if kind == "CMD-SHELL" => Some(plain_text(command)),
        _ => None,
    };
    let is_equivalent = |short: &String| parse_health_test(short).is_ok_and(|new| new == *test);
    short.filter(is_equivalent).unwrap_or_else(|| command_line_text(test))
}

fn parse_health_test(text: &str) -> Result<Value, InputError> {
    Ok(match text.split_whitespace().collect::<Vec<_>>()[..] {
        [] => Value::Null,
        ["none" | "NONE"] => json!(["NONE"]),
        ["CMD" | "CMD-SHELL"] => return Err(ParseElementError::Expected("a command").into()),
        ["CMD" | "CMD-SHELL", ..] => parse_command_line(text)?,
        _ => json!(["CMD-SHELL", text]),
    })
}

fn parse_command_line(text: &str) -> Result<Value, InputError> {
    Ok(shlex::split(text).ok_or(ParseElementError::Expected("a closing quote"))?.into())
}

fn element_text(element: Element, item: &Value) -> String {
    // Every volume of a stack has a label, which would force the long syntax. An edit preserves it.
    let mut item = item.clone();
    if let Some(Value::Object(options)) = item.get_mut("VolumeOptions") {
        options.shift_remove("Labels");
    }
    element.short_notation(&item)
}

fn mode_text(mode: &Value) -> String {
    match mode.as_object().and_then(|modes| modes.keys().next()).map(String::as_str) {
        Some("Global") => "global".into(),
        Some("GlobalJob") => "global-job".into(),
        Some("ReplicatedJob") => "replicated-job".into(),
        _ => mode["Replicated"]["Replicas"].as_u64().unwrap_or(1).to_string(),
    }
}

/// Returns true if `initial` lacks the value that `row` has in `spec`.
pub(super) fn is_changed(spec: &Value, initial: &Value, row: FormRow) -> bool {
    let new = value(spec, row.setting());
    let old = value(initial, row.setting());
    match row {
        FormRow::New(_) => false,
        FormRow::Value(_) => text(spec, row) != text(initial, row),
        FormRow::Entry(_, index) => match map_entry(new, index) {
            Some((key, value)) => old[key] != *value,
            None => !items(old).contains(&new[index]),
        },
    }
}

/// Returns the index of the entry that `text` replaces.
pub(super) fn replaced_index(spec: &Value, setting: &Setting, text: &str) -> Option<usize> {
    let value = value(spec, setting);
    let Kind::List(element) = setting.field().kind else {
        let (key, _) = split_assignment(text).ok()?;
        return value.as_object()?.keys().position(|existing| existing == key);
    };
    let new = element.parse(text).ok()?;
    let index = element.position(items(value), &new);
    if index.is_some() || element != Element::Port {
        return index;
    }

    // Typing a port for a target that has only one port moves that port.
    let ports = items(value).iter().enumerate();
    let mut same = ports.filter(|(_, port)| element.key(port) == element.key(&new));
    same.next().filter(|_| same.next().is_none()).map(|(index, _)| index)
}

/// Splits `text` into the entries that it stands for. Only a port range has more than one.
pub(super) fn expand(setting: &Setting, text: &str) -> Result<Vec<String>, ParseElementError> {
    match setting.field().kind {
        Kind::List(element) => element.expand(text),
        _ => Ok(vec![text.to_owned()]),
    }
}

/// Sets `row` to the first entry in `text`, and adds any others.
pub(super) fn set(spec: &mut Value, mut row: FormRow, text: &str) -> Result<(), InputError> {
    for entry in expand(row.setting(), text)? {
        set_one(spec, row, &entry)?;
        row = FormRow::New(row.setting());
    }
    Ok(())
}

fn set_one(spec: &mut Value, row: FormRow, text: &str) -> Result<(), InputError> {
    let setting = row.setting();
    let index = match row {
        FormRow::Entry(_, index) => Some(index),
        FormRow::New(_) => replaced_index(spec, setting, text),
        FormRow::Value(_) => None,
    };
    let old = value(spec, setting);
    let new = match setting.field().kind {
        Kind::List(element) => edit_list(row, element, items(old), index, text)?,
        Kind::Map => edit_map(old, index, text)?,
        _ => parse_value(setting, text.trim())?,
    };
    // A policy without a parallelism replaces all tasks at once, unlike having no policy at all.
    if setting.path.starts_with("UpdateConfig.") && spec["UpdateConfig"].is_null() {
        let default = Field::at("UpdateConfig.Parallelism").default_value();
        set_field(spec, &["UpdateConfig", "Parallelism"], default)?;
    }
    Ok(set_field(spec, &Vec::from_iter(setting.path.split('.')), new)?)
}

/// Replaces or removes the element at `index`, or else appends one.
fn edit_list(
    row: FormRow,
    element: Element,
    old: &[Value],
    index: Option<usize>,
    text: &str,
) -> Result<Value, InputError> {
    let mut entries = old.to_vec();
    let parsed = (!text.trim().is_empty()).then(|| element.parse(text)).transpose()?;
    match (index.filter(|index| *index < old.len()), parsed) {
        (Some(index), Some(mut new)) => {
            let shown_text = element_text(element, &old[index]);
            let shown = element.parse(&shown_text).ok();
            // Deleting an option from an entry resets it. Text that replaces the entry keeps it.
            let is_long = |text: &str| text.contains('=');
            if let Some(shown) = &shown
                && (matches!(row, FormRow::New(_)) || is_long(&shown_text) && !is_long(text))
            {
                inherit_options(element, &mut new, text, shown)?;
            }
            // Apply only what changed in the text, because the text can't express every field.
            let list = row.setting().field();
            entries[index] = match shown.filter(|shown| shown["Type"] == new["Type"]) {
                Some(shown) => rebase_field(list.item(), &shown, &new, &old[index]),
                None => new,
            };
            // A later version of the entry would override the edit.
            if element.last_wins() {
                let edited = entries[index].clone();
                element.put(&mut entries, edited);
            }
        }
        (Some(index), None) => drop(entries.remove(index)),
        (None, new) => entries.extend(new),
    }
    Ok(entries.into())
}

/// Like [`edit_list`], for a map whose entries are written as `KEY=value`.
fn edit_map(old: &Value, index: Option<usize>, text: &str) -> Result<Value, InputError> {
    let mut map = old.as_object().cloned().unwrap_or_default();
    let new = (!text.trim().is_empty()).then(|| split_assignment(text)).transpose()?;
    if let Some((key, _)) = index.and_then(|index| map_entry(old, index))
        && new.is_none_or(|(new_key, _)| new_key != key)
    {
        map.shift_remove(key);
    }
    map.extend(new.map(|(key, value)| (key.to_owned(), Value::from(value))));
    Ok(map.into())
}

fn parse_value(setting: &Setting, text: &str) -> Result<Value, InputError> {
    let field = setting.field();
    let expected = |description| InputError::from(ParseElementError::Expected(description));
    Ok(match field.kind {
        _ if setting.path == MODE => match text.parse::<u32>() {
            Ok(replicas) => json!({ "Replicated": { "Replicas": replicas } }),
            Err(_) if text == "global" => json!({ "Global": {} }),
            Err(_) => return Err(expected("a number of replicas, or global")),
        },
        _ if setting.path == HEALTH_TEST => parse_health_test(text)?,
        Kind::Text => text.into(),
        _ if text.is_empty() => field.default_value(),
        Kind::Integer(unit) => {
            unit.parse(text).map_err(|error| InputError::Quantity(setting.label, error))?.into()
        }
        Kind::Ratio => {
            let ratio = text.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
            ratio.ok_or_else(|| expected("a number from 0 to 1"))?.into()
        }
        Kind::CommandLine => parse_command_line(text)?,
        Kind::Choice(choice) => {
            // Accept an unambiguous prefix. Validation reports anything else.
            let mut matches = choice.values.iter().filter(|value| value.starts_with(text));
            matches.next().filter(|_| matches.next().is_none()).map_or(text, |value| value).into()
        }
        _ => text.into(),
    })
}
