//! Finds the values that a deploy empties because their variables are not set.

use std::{collections::BTreeSet, fmt};

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::spec::{plain_text, select, variables};

use super::{Recording, StackAction, StackChange, StackWarning};

/// A part of a service that a Compose file sets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ComposeSetting {
    Variable(String),
    /// A variable that has no value in the file, and takes that of the environment.
    PassedVariable(String),
    ContainerLabel(String),
    ServiceLabel(String),
    /// A Compose key, and the path of its field in the spec.
    Field {
        key: &'static str,
        path: &'static str,
    },
}

/// A setting that refers to unset variables without a default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsetReference {
    /// The name of the service, with its stack's prefix.
    pub service: String,
    pub setting: ComposeSetting,
    pub variables: BTreeSet<String>,
}

/// The settings of one service that lose all or a part of their values. Holds names only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmptiedValue {
    pub settings: Vec<String>,
    pub variables: BTreeSet<String>,
}

impl ComposeSetting {
    /// Returns true if the value in the spec `after` lacks text that it has in `before`.
    fn is_emptied(&self, before: &Value, after: &Value) -> bool {
        let old_len = self.value_in(before).len();
        let new_len = self.value_in(after).len();
        if let Self::PassedVariable(_) = self {
            // An env file of the service may still provide a value.
            return new_len == 0 && old_len > 0;
        }
        new_len < old_len
    }

    fn value_in(&self, spec: &Value) -> String {
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        match self {
            Self::Variable(name) | Self::PassedVariable(name) => {
                let values = variables(spec).filter(|(other, _)| other == name);
                values.last().map(|(_, value)| value.to_owned()).unwrap_or_default()
            }
            Self::ContainerLabel(name) => all_text(&container["Labels"][name]),
            Self::ServiceLabel(name) => all_text(&spec["Labels"][name]),
            Self::Field { path, .. } => select(spec, path).into_iter().map(all_text).collect(),
        }
    }
}

/// Concatenates the strings and the nonzero numbers in `value`.
fn all_text(value: &Value) -> String {
    match value {
        Value::Array(items) => items.iter().map(all_text).collect(),
        Value::Object(fields) => fields.values().map(all_text).collect(),
        Value::String(text) => text.clone(),
        Value::Number(number) if number.as_u64() != Some(0) => plain_text(value),
        Value::Number(_) | Value::Bool(_) | Value::Null => String::new(),
    }
}

impl fmt::Display for ComposeSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(name) | Self::PassedVariable(name) => write!(f, "env {name}"),
            Self::ContainerLabel(name) | Self::ServiceLabel(name) => write!(f, "label {name}"),
            Self::Field { key, .. } => f.write_str(key),
        }
    }
}

impl fmt::Display for EmptiedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = name_list(self.settings.iter().map(String::as_str));
        let variables = name_list(self.variables.iter().map(String::as_str));
        let (verb, pronoun) =
            if self.variables.len() == 1 { ("is", "it") } else { ("are", "them") };
        write!(
            f,
            "A value is lost from {settings}, because {variables} {verb} not set. Export {pronoun}, \
             or pass --env-file."
        )
    }
}

/// Warns if `change` empties values because their variables are not set.
pub(super) fn emptied_values(change: &StackChange, recording: &Recording) -> Option<StackWarning> {
    let is_rewritten = matches!(change.action, StackAction::Update | StackAction::Replace);
    if !is_rewritten {
        return None;
    }

    let is_emptied = |reference: &&UnsetReference| {
        reference.service == change.name
            && reference.setting.is_emptied(&change.before, &change.after)
    };
    let emptied = Vec::from_iter(recording.unset_references.iter().filter(is_emptied));
    if emptied.is_empty() {
        return None;
    }

    Some(StackWarning::ValueEmptied(EmptiedValue {
        settings: emptied.iter().map(|reference| reference.setting.to_string()).collect(),
        variables: emptied.iter().flat_map(|reference| reference.variables.clone()).collect(),
    }))
}
