//! Finds the values that a deploy empties or resets, and the passwords that it leaves empty, because
//! their variables are not set.

use std::{collections::BTreeSet, fmt};

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{
    Drift, is_harmless_variable, looks_secret,
    spec::{items, plain_text, select, variables},
};

use super::{Recording, StackAction, StackChange};
use crate::{
    plan::risk::{Advice, Severity, Warning, WarningId},
    spec::{StackObject, mask_text},
};

/// The Compose keys, other than variables and labels, whose text may hold a password.
const FREE_TEXT_KEYS: [&str; 5] =
    ["command", "entrypoint", "healthcheck", "logging", "driver_opts"];

const ALLOW_EMPTY_VALUE: &str = "If the value should be empty, write ${VAR:-} in the file.";
const ALLOW_DEFAULT: &str = "If the default is intended, set the variable to it.";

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
    /// Like `Field`, for a number that the spec may store in another unit.
    Number {
        key: &'static str,
        path: &'static str,
    },
    Image,
}

/// A setting that refers to unset variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsetReference {
    /// The name of the service, with its stack's prefix.
    pub service: String,
    pub setting: ComposeSetting,
    /// The variables without a default.
    pub variables: BTreeSet<String>,
    /// Those of `variables` that stand for a password.
    pub passwords: BTreeSet<String>,
    pub fallbacks: Vec<Fallback>,
}

/// A default that takes the place of an unset variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fallback {
    pub variable: String,
    pub default: String,
    /// The literal characters before and after the reference in the Compose file.
    pub neighbors: [Option<char>; 2],
}

impl Fallback {
    /// Returns true if the default, rather than another edit, changes `setting` between two specs.
    fn changes(&self, setting: &ComposeSetting, before: &Value, after: &Value) -> bool {
        let old = setting.texts_in(before);
        let new = setting.texts_in(after);
        if let ComposeSetting::Number { .. } = setting {
            return !old.is_empty() && old != new;
        }
        if self.default.is_empty() {
            return setting.is_emptied(before, after);
        }

        let removed = Vec::from_iter(old.iter().filter(|text| !new.contains(text)));
        let mut added = new.iter().filter(|text| !old.contains(text));
        // Docker makes a relative path absolute, and splits a command into words.
        let words = self.default.trim_start_matches(['.', '~']).split_whitespace();
        let has_default = added.any(|text| words.clone().any(|word| text.contains(word)));
        has_default && !removed.is_empty() && !removed.iter().any(|text| self.is_in(text))
    }

    /// Returns true if `text` has the default between the same characters as the file has.
    fn is_in(&self, text: &str) -> bool {
        text.match_indices(&self.default).any(|(start, default)| {
            let previous = text[..start].chars().next_back();
            let next = text[start + default.len()..].chars().next();
            let mut sides = [previous, next].into_iter().zip(self.neighbors);
            sides.all(|(found, expected)| found.is_none() || found == expected)
        })
    }
}

impl ComposeSetting {
    /// Returns true if the value in the spec `after` lacks text that it has in `before`.
    fn is_emptied(&self, before: &Value, after: &Value) -> bool {
        let old_len = self.texts_in(before).concat().len();
        let new_len = self.texts_in(after).concat().len();
        if let Self::PassedVariable(_) = self {
            // An env file of the service may still provide a value.
            return new_len == 0 && old_len > 0;
        }
        new_len < old_len
    }

    /// Returns true if skep would hide the value in `spec` that `fallback` replaces.
    fn is_hidden_in(&self, spec: &Value, fallback: &Fallback) -> bool {
        let values = self.texts_in(spec);
        let name = match self {
            Self::Variable(name)
            | Self::PassedVariable(name)
            | Self::ContainerLabel(name)
            | Self::ServiceLabel(name) => name,
            Self::Field { key, .. } if FREE_TEXT_KEYS.contains(key) => *key,
            Self::Field { .. } | Self::Number { .. } | Self::Image => return false,
        };
        // `${NAME:-}` is the way to allow an empty value, so it needs a sign of a password.
        if fallback.default.is_empty() {
            let is_secret =
                |value: &String| looks_secret(name, value) || mask_text(value) != *value;
            return looks_secret(&fallback.variable, "x") || values.iter().any(is_secret);
        }
        if let Self::Variable(_) | Self::PassedVariable(_) = self {
            return values.iter().any(|value| !is_harmless_variable(name, value));
        }
        // Only the default shows what kind of value the variable has within a longer text.
        !is_harmless_variable(&fallback.variable, &fallback.default)
    }

    /// Returns true if a write from the spec `before` to `after` sets this setting.
    fn is_written(&self, before: &Value, after: &Value) -> bool {
        let new = self.texts_in(after);
        if let Self::PassedVariable(name) = self {
            let lists_name = |spec: &Value| {
                items(&spec["TaskTemplate"]["ContainerSpec"]["Env"]).iter().any(|line| line == name)
            };
            return new.is_empty() && lists_name(after) && !lists_name(before);
        }
        !new.is_empty() && new != self.texts_in(before)
    }

    fn texts_in(&self, spec: &Value) -> Vec<String> {
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        match self {
            Self::Variable(name) | Self::PassedVariable(name) => {
                let values = variables(spec).filter(|(other, _)| other == name);
                Vec::from_iter(values.last().map(|(_, value)| value.to_owned()))
            }
            Self::ContainerLabel(name) => all_text(&container["Labels"][name]),
            Self::ServiceLabel(name) => all_text(&spec["Labels"][name]),
            Self::Field { path, .. } | Self::Number { path, .. } => {
                select(spec, path).into_iter().flat_map(all_text).collect()
            }
            Self::Image => {
                let name = container["Image"].as_str().and_then(|image| image.split('@').next());
                Vec::from_iter(name.map(str::to_owned))
            }
        }
    }
}

/// Returns the strings and the nonzero numbers in `value`.
fn all_text(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.iter().flat_map(all_text).collect(),
        Value::Object(fields) => fields.values().flat_map(all_text).collect(),
        Value::String(text) => vec![text.clone()],
        Value::Number(number) if number.as_u64() != Some(0) => vec![plain_text(value)],
        Value::Number(_) | Value::Bool(_) | Value::Null => Vec::new(),
    }
}

impl fmt::Display for ComposeSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(name) | Self::PassedVariable(name) => write!(f, "env {name}"),
            Self::ContainerLabel(name) | Self::ServiceLabel(name) => write!(f, "label {name}"),
            Self::Field { key, .. } | Self::Number { key, .. } => f.write_str(key),
            Self::Image => f.write_str("image"),
        }
    }
}

/// The settings of one service that unset variables change. Holds names only.
#[derive(Default)]
struct AffectedSettings {
    settings: Vec<String>,
    variables: BTreeSet<String>,
}

impl AffectedSettings {
    fn add<'v>(&mut self, setting: &ComposeSetting, variables: impl Iterator<Item = &'v String>) {
        self.settings.push(setting.to_string());
        self.variables.extend(variables.cloned());
    }

    /// Returns a warning that starts with `effect`, or `None` if no setting is affected.
    fn warning(&self, severity: Severity, id: WarningId, effect: &str) -> Option<Warning> {
        if self.settings.is_empty() {
            return None;
        }
        let (verb, pronoun) =
            if self.variables.len() == 1 { ("is", "it") } else { ("are", "them") };
        let text = format!(
            "{effect} {}, because {} {verb} not set. Export {pronoun}, or pass --env-file.",
            name_list(&self.settings),
            name_list(&self.variables)
        );
        Some(Warning::new(severity, id, text).about(&self.settings.join(",")).lasting())
    }
}

/// Warns if `change` empties values, or resets them to defaults, because variables are not set.
pub(super) fn emptied_values(change: &StackChange, recording: &Recording) -> Vec<Warning> {
    let is_written = !matches!(change.action, StackAction::Unchanged | StackAction::Remove);
    if change.kind != StackObject::Service || !is_written {
        return Vec::new();
    }

    let references = recording.unset_references.iter();
    let references = Vec::from_iter(references.filter(|other| other.service == change.name));
    let defaulted = find_defaulted(change, &references, recording.drift.as_ref());
    find_emptied(change, &references).into_iter().chain(defaulted).collect()
}

fn find_emptied(change: &StackChange, references: &[&UnsetReference]) -> Option<Warning> {
    let mut affected = AffectedSettings::default();
    let mut effect = "A password is empty in";
    for UnsetReference { setting, variables, passwords, .. } in references {
        if !variables.is_empty() && setting.is_emptied(&change.before, &change.after) {
            affected.add(setting, variables.iter());
            effect = "A value is lost from";
        } else if !passwords.is_empty() && setting.is_written(&change.before, &change.after) {
            affected.add(setting, passwords.iter());
        }
    }
    let warning = affected.warning(Severity::Danger, WarningId::ValueEmptied, effect)?;
    Some(
        Warning { advice: vec![Advice::Manual(ALLOW_EMPTY_VALUE.into())], ..warning }
            .counting_as_loss(),
    )
}

fn find_defaulted(
    change: &StackChange,
    references: &[&UnsetReference],
    drift: Option<&Drift>,
) -> Option<Warning> {
    let drifted = drift.and_then(|drift| drift.services.iter().find(|s| *s.name == change.name));
    let deployed = drifted.map(|service| &service.specs[0]);
    let mut affected = AffectedSettings::default();
    let mut replaces_secret = false;
    for UnsetReference { setting, fallbacks, .. } in references {
        // If the last deploy had the default too, the running value is a manual change.
        let is_manual = deployed
            .is_some_and(|deployed| setting.texts_in(deployed) == setting.texts_in(&change.after));
        let is_cause =
            |fallback: &&Fallback| fallback.changes(setting, &change.before, &change.after);
        let causes = Vec::from_iter(fallbacks.iter().filter(is_cause));
        if !is_manual && !causes.is_empty() {
            replaces_secret |=
                causes.iter().any(|cause| setting.is_hidden_in(&change.before, cause));
            affected.add(setting, causes.iter().map(|cause| &cause.variable));
        }
    }

    let effect = "A default replaces the running value of";
    let warning = affected.warning(Severity::Caution, WarningId::ValueDefaulted, effect)?;
    if !replaces_secret {
        return Some(warning);
    }
    Some(
        Warning { advice: vec![Advice::Manual(ALLOW_DEFAULT.into())], ..warning }
            .counting_as_loss(),
    )
}
