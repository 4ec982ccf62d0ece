//! Finds the settings of services that refer to unset variables.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use serde_norway::Value;
use skep_cluster::looks_secret;

use super::{
    interpolation::{Token, tokens, unset_variables},
    variables::{References, strings},
};
use crate::{
    plan::{ComposeSetting, Fallback, UnsetReference},
    spec::mask_text,
};

/// The Compose keys that accept an empty value, each with the fields of the spec that it sets.
const FIELDS: [(&str, &str); 11] = [
    ("command", "TaskTemplate.ContainerSpec.Args"),
    ("entrypoint", "TaskTemplate.ContainerSpec.Command"),
    ("healthcheck", "TaskTemplate.ContainerSpec.Healthcheck.Test"),
    ("hostname", "TaskTemplate.ContainerSpec.Hostname"),
    ("user", "TaskTemplate.ContainerSpec.User"),
    ("working_dir", "TaskTemplate.ContainerSpec.Dir"),
    ("extra_hosts", "TaskTemplate.ContainerSpec.Hosts"),
    ("dns", "TaskTemplate.ContainerSpec.DNSConfig"),
    ("volumes", "TaskTemplate.ContainerSpec.Mounts.*.Source"),
    ("logging", "TaskTemplate.LogDriver"),
    ("ports", "EndpointSpec.Ports.*.PublishedPort"),
];
/// The options that a mount takes from the definition of its volume.
const VOLUME_OPTIONS: ComposeSetting = ComposeSetting::Field {
    key: "driver_opts",
    path: "TaskTemplate.ContainerSpec.Mounts.*.VolumeOptions.DriverConfig",
};

/// The Compose keys that hold a number, each with the field of the spec that it sets.
const NUMBERS: [(&str, &str); 11] = [
    ("deploy.replicas", "Mode.Replicated.Replicas"),
    ("deploy.resources.limits.cpus", "TaskTemplate.Resources.Limits.NanoCPUs"),
    ("deploy.resources.limits.memory", "TaskTemplate.Resources.Limits.MemoryBytes"),
    ("deploy.resources.limits.pids", "TaskTemplate.Resources.Limits.Pids"),
    ("deploy.resources.reservations.cpus", "TaskTemplate.Resources.Reservations.NanoCPUs"),
    ("deploy.resources.reservations.memory", "TaskTemplate.Resources.Reservations.MemoryBytes"),
    ("scale", "Mode.Replicated.Replicas"),
    ("cpus", "TaskTemplate.Resources.Limits.NanoCPUs"),
    ("mem_limit", "TaskTemplate.Resources.Limits.MemoryBytes"),
    ("pids_limit", "TaskTemplate.Resources.Limits.Pids"),
    ("mem_reservation", "TaskTemplate.Resources.Reservations.MemoryBytes"),
];

/// Returns the settings in the Compose `files` whose variables are unset. A setting in a later file
/// replaces the one in an earlier file.
///
/// `is_unset` decides for the variables without a default, and `falls_back` for the others.
pub(super) fn find(
    stack: &str,
    files: &[&Value],
    is_unset: impl Fn(&ComposeSetting, &str) -> bool,
    falls_back: impl Fn(&ComposeSetting, &str) -> bool,
) -> Vec<UnsetReference> {
    let mut references = BTreeMap::new();
    for file in files {
        for (name, service) in file["services"].as_mapping().into_iter().flatten() {
            let Some(name) = name.as_str() else { continue };
            for (setting, value) in settings_of(service, &file["volumes"]) {
                let mut variables = required_variables(&setting, &value);
                variables.retain(|name| is_unset(&setting, name));
                let fallbacks = fallbacks(&value, &|name| falls_back(&setting, name));
                let service = format!("{stack}_{name}");
                let key = (service.clone(), setting.clone());
                if variables.is_empty() && fallbacks.is_empty() {
                    references.remove(&key);
                } else {
                    let mut passwords = variables.clone();
                    passwords.retain(|variable| is_password(variable, &setting, &value));
                    let reference =
                        UnsetReference { service, setting, variables, passwords, fallbacks };
                    references.insert(key, reference);
                }
            }
        }
    }
    references.into_values().collect()
}

/// Returns the variables without which `setting` loses a part of its `value`.
fn required_variables(setting: &ComposeSetting, value: &Value) -> BTreeSet<String> {
    match setting {
        ComposeSetting::PassedVariable(name) if value.is_null() => BTreeSet::from([name.clone()]),
        // A shorter image name or number doesn't indicate a loss.
        ComposeSetting::Image | ComposeSetting::Number { .. } => BTreeSet::new(),
        _ => References::required_in(value),
    }
}

/// A value that looks like a secret only under the name of one.
const SAMPLE: &str = "sample7";
/// The last words of names that configure passwords or tokens, such as `PASSWORD_MIN_LENGTH`.
const PROPERTY_WORDS: [&str; 8] =
    ["ENABLED", "EXPIRY", "LENGTH", "LIFETIME", "POLICY", "ROUNDS", "TIMEOUT", "TTL"];

fn names_password(name: &str) -> bool {
    let last_word = name.rsplit(['_', '.', '-']).next().unwrap_or(name);
    let is_property = PROPERTY_WORDS.iter().any(|word| word.eq_ignore_ascii_case(last_word));
    !is_property && looks_secret(name, SAMPLE)
}

/// Returns true if `variable` stands for a password, by its name or by its position in `value`.
fn is_password(variable: &str, setting: &ComposeSetting, value: &Value) -> bool {
    if names_password(variable) {
        return true;
    }

    let text = strings(value).join(" ");
    let with_variable_as = |replacement: &str| {
        let expand = |token| match token {
            Token::Text(text) => text,
            Token::Variable { name, .. } if name == variable => replacement,
            Token::Variable { .. } => "",
        };
        String::from_iter(tokens(&text).into_iter().map(expand))
    };
    let filled = with_variable_as(SAMPLE);
    // A URL is secret as a whole, also if the variable is only its host.
    if filled.split(' ').any(|word| word.contains(SAMPLE) && word.contains("://")) {
        return filled.contains(&format!(":{SAMPLE}@"));
    }
    if let ComposeSetting::Variable(name)
    | ComposeSetting::ContainerLabel(name)
    | ComposeSetting::ServiceLabel(name) = setting
        && with_variable_as("").is_empty()
    {
        return names_password(name);
    }
    filled.contains(SAMPLE) && !mask_text(&filled).contains(SAMPLE)
}

/// Returns the defaults that take the place of unset variables in `value`.
fn fallbacks(value: &Value, is_unset: &dyn Fn(&str) -> bool) -> Vec<Fallback> {
    let mut fallbacks = Vec::new();
    for unset in strings(value).into_iter().flat_map(|text| unset_variables(text, is_unset)) {
        if let Some(default) = unset.default {
            fallbacks.push(Fallback { variable: unset.name, default, neighbors: unset.neighbors });
        }
    }
    fallbacks
}

/// Returns the settings of `service`, each with its value in the file.
fn settings_of<'v>(
    service: &'v Value,
    volumes: &'v Value,
) -> Vec<(ComposeSetting, Cow<'v, Value>)> {
    let mut settings = Vec::new();
    for (name, value) in assignments(&service["environment"]) {
        // Only a null value passes a variable through.
        let passed = if value.is_null() { Value::Null } else { Value::Bool(false) };
        settings.push((ComposeSetting::Variable(name.clone()), Cow::Owned(value)));
        settings.push((ComposeSetting::PassedVariable(name), Cow::Owned(passed)));
    }
    for (name, value) in assignments(&service["labels"]) {
        settings.push((ComposeSetting::ContainerLabel(name), Cow::Owned(value)));
    }
    for (name, value) in assignments(&service["deploy"]["labels"]) {
        settings.push((ComposeSetting::ServiceLabel(name), Cow::Owned(value)));
    }

    let fields = FIELDS.map(|(key, path)| (key, ComposeSetting::Field { key, path }));
    let numbers = NUMBERS.map(|(key, path)| (key, ComposeSetting::Number { key, path }));
    for (key, setting) in
        fields.into_iter().chain(numbers).chain([("image", ComposeSetting::Image)])
    {
        if let Some(value) = key.split('.').try_fold(service, |value, part| value.get(part)) {
            settings.push((setting, Cow::Borrowed(value)));
        }
    }
    if !volumes.is_null() {
        settings.push((VOLUME_OPTIONS, Cow::Borrowed(volumes)));
    }
    settings
}

/// Returns the names and values of a mapping, or of a list of `NAME=value`. A name without a value
/// has null.
fn assignments(section: &Value) -> Vec<(String, Value)> {
    let mut assignments = Vec::new();
    for (name, value) in section.as_mapping().into_iter().flatten() {
        assignments.extend(name.as_str().map(|name| (name.to_owned(), value.clone())));
    }
    for line in section.as_sequence().into_iter().flatten().filter_map(Value::as_str) {
        assignments.push(match line.split_once('=') {
            Some((name, value)) => (name.to_owned(), value.into()),
            None => (line.to_owned(), Value::Null),
        });
    }
    assignments
}
