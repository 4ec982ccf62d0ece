//! Finds the settings of services that refer to unset variables.

use std::collections::{BTreeMap, BTreeSet};

use serde_norway::Value;

use super::variables::References;
use crate::plan::{ComposeSetting, UnsetReference};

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

/// The variables without a default that each setting of each service refers to.
type Required = BTreeMap<(String, ComposeSetting), BTreeSet<String>>;

/// Returns the settings in the Compose `files` whose variables are unset. A setting in a later file
/// replaces the one in an earlier file.
pub(super) fn find(
    stack: &str,
    files: &[String],
    is_unset: impl Fn(&ComposeSetting, &str) -> bool,
) -> Vec<UnsetReference> {
    let mut required = Required::new();
    for text in files {
        // Docker reports syntax errors itself.
        let Ok(mut file) = serde_norway::from_str::<Value>(text) else { continue };
        let _ = file.apply_merge();
        for (name, service) in file["services"].as_mapping().into_iter().flatten() {
            let Some(name) = name.as_str() else { continue };
            let settings = settings_of(service, &file["volumes"]).into_iter();
            let service = format!("{stack}_{name}");
            required.extend(settings.map(|(setting, names)| ((service.clone(), setting), names)));
        }
    }

    let mut references = Vec::new();
    for ((service, setting), mut variables) in required {
        variables.retain(|name| is_unset(&setting, name));
        if !variables.is_empty() {
            references.push(UnsetReference { service, setting, variables });
        }
    }
    references
}

/// Returns the settings of `service`, each with the variables that it requires.
fn settings_of(service: &Value, volumes: &Value) -> Vec<(ComposeSetting, BTreeSet<String>)> {
    let mut settings = Vec::new();
    for (name, value) in assignments(&service["environment"]) {
        settings.push((ComposeSetting::Variable(name.clone()), References::required_in(&value)));
        let passed = if value.is_null() { BTreeSet::from([name.clone()]) } else { BTreeSet::new() };
        settings.push((ComposeSetting::PassedVariable(name), passed));
    }
    for (name, value) in assignments(&service["labels"]) {
        settings.push((ComposeSetting::ContainerLabel(name), References::required_in(&value)));
    }
    for (name, value) in assignments(&service["deploy"]["labels"]) {
        settings.push((ComposeSetting::ServiceLabel(name), References::required_in(&value)));
    }

    for (key, path) in FIELDS {
        if let Some(value) = service.get(key) {
            settings.push((ComposeSetting::Field { key, path }, References::required_in(value)));
        }
    }
    if !volumes.is_null() {
        settings.push((VOLUME_OPTIONS, References::required_in(volumes)));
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
