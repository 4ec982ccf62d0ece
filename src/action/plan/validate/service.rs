//! The engine's rules for a service spec.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{ApiVersion, Rejection, network_targets, select, strings, template};
use crate::{
    action::plan::{document::image_of, image},
    cluster::{Constraint, Store},
};

/// The size limit of a Raft proposal, which holds a service's new and previous specs.
const PROPOSAL_LIMIT: usize = 1536 * 1024;

const MILLISECOND: f64 = 1e6;
const MIN_NANO_CPUS: f64 = 1e6;
const MIN_MEMORY: f64 = 4.0 * 1024.0 * 1024.0;

/// Numeric fields: the path, the name in messages, the smallest value other than 0, and the
/// requirement in messages.
#[rustfmt::skip]
const MINIMUMS: [(&str, &str, f64, &str); 11] = [
    ("TaskTemplate.Resources.*.NanoCPUs", "a CPU limit or reservation", MIN_NANO_CPUS, "at least 0.001"),
    ("TaskTemplate.Resources.*.MemoryBytes", "a memory limit or reservation", MIN_MEMORY, "at least 4 MiB"),
    ("TaskTemplate.RestartPolicy.Delay", "the restart delay", 0.0, "0 or more"),
    ("TaskTemplate.RestartPolicy.Window", "the restart window", 0.0, "0 or more"),
    ("UpdateConfig.Delay", "the update delay", 0.0, "0 or more"),
    ("UpdateConfig.Monitor", "the update monitor period", 0.0, "0 or more"),
    ("TaskTemplate.ContainerSpec.Healthcheck.Interval", "the health check interval", MILLISECOND, "at least 1ms"),
    ("TaskTemplate.ContainerSpec.Healthcheck.Timeout", "the health check timeout", MILLISECOND, "at least 1ms"),
    ("TaskTemplate.ContainerSpec.Healthcheck.StartPeriod", "the health check start period", MILLISECOND, "at least 1ms"),
    ("TaskTemplate.ContainerSpec.Healthcheck.StartInterval", "the health check start interval", MILLISECOND, "at least 1ms"),
    ("TaskTemplate.ContainerSpec.Healthcheck.Retries", "the number of health check retries", 0.0, "0 or more"),
];

const FAILURE_ACTIONS: &[&str] = &["pause", "continue", "rollback"];
const ORDERS: &[&str] = &["stop-first", "start-first"];
const PROPAGATIONS: &[&str] = &["rprivate", "private", "rshared", "shared", "rslave", "slave"];

/// Enumerated fields: the path, the name in messages, and the values.
#[rustfmt::skip]
const ENUMS: [(&str, &str, &[&str]); 7] = [
    ("TaskTemplate.RestartPolicy.Condition", "the restart condition", &["none", "on-failure", "any"]),
    ("UpdateConfig.FailureAction", "the update failure action", FAILURE_ACTIONS),
    ("UpdateConfig.Order", "the update order", ORDERS),
    ("RollbackConfig.FailureAction", "the rollback failure action", FAILURE_ACTIONS),
    ("RollbackConfig.Order", "the rollback order", ORDERS),
    ("EndpointSpec.Mode", "the endpoint mode", &["vip", "dnsrr"]),
    ("TaskTemplate.ContainerSpec.Mounts.*.BindOptions.Propagation", "the bind propagation", PROPAGATIONS),
];

/// Checks a spec that has been through [`super::adjust`]. `current` is null for a new service.
pub fn check_service(spec: &Value, current: &Value, store: &Store) -> Vec<Rejection> {
    // The engine accepted the current spec, so it does not enforce a rule that this spec breaks.
    let accepted = violations(current, store);
    let mut rejections = Vec::new();
    for rejection in violations(spec, store) {
        if !accepted.contains(&rejection) && !rejections.contains(&rejection) {
            rejections.push(rejection);
        }
    }
    let bytes = text_bytes(spec) + text_bytes(current);
    if bytes >= PROPOSAL_LIMIT {
        rejections.push(Rejection::TooLarge { bytes, limit: PROPOSAL_LIMIT });
    }
    rejections
}

fn violations(spec: &Value, store: &Store) -> Vec<Rejection> {
    let mut found = Vec::new();
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    if container.is_object() {
        let checked = image::validate(image_of(spec).unwrap_or_default());
        found.extend(checked.err().map(Rejection::InvalidImage));
    }
    let constraints = select(spec, "TaskTemplate.Placement.Constraints.*").into_iter();
    let invalid = constraints.filter_map(Value::as_str).filter(|c| Constraint::parse(c).is_none());
    found.extend(invalid.map(|constraint| Rejection::InvalidConstraint(constraint.to_owned())));
    check_templates(container, &mut found);
    check_targets(container, &mut found);
    check_numbers(spec, &mut found);
    check_enums(spec, ApiVersion::parse(&store.info().api), &mut found);
    check_ports(&spec["EndpointSpec"], &mut found);
    let is_job = ["ReplicatedJob", "GlobalJob"].iter().any(|job| !spec["Mode"][job].is_null());
    if is_job && !spec["UpdateConfig"].is_null() {
        found.push(Rejection::JobWithUpdateConfig);
    }
    for network in store.networks().filter(|network| network.ingress) {
        if network_targets(spec).any(|t| t == network.id.as_str() || t == &*network.name) {
            found.push(Rejection::IngressNetwork(network.name.to_string()));
        }
    }
    found
}

fn check_templates(container: &Value, found: &mut Vec<Rejection>) {
    let mut check = |text: &str, location: &dyn Fn() -> String| {
        if let Err(error) = template::check(text) {
            found.push(Rejection::InvalidTemplate { location: location(), error });
        }
    };
    for (name, value) in strings(container, "Env.*").filter_map(|entry| entry.split_once('=')) {
        check(value, &|| format!("env {name}"));
    }
    for (path, location) in [
        ("Hostname", "the hostname"),
        ("Mounts.*.Source", "a mount source"),
        ("Mounts.*.Target", "a mount target"),
        ("Mounts.*.VolumeOptions.Labels.*", "a volume label"),
        ("Mounts.*.VolumeOptions.DriverConfig.Options.*", "a volume driver option"),
    ] {
        strings(container, path).for_each(|text| check(text, &|| location.to_owned()));
    }
}

fn check_targets(container: &Value, found: &mut Vec<Rejection>) {
    for (kind, path) in [
        ("mount", "Mounts.*.Target"),
        ("secret", "Secrets.*.File.Name"),
        ("config", "Configs.*.File.Name"),
    ] {
        let mut seen = BTreeSet::new();
        let repeated = strings(container, path).filter(|target| !seen.insert(*target));
        found.extend(repeated.map(|t| Rejection::DuplicateTarget { kind, target: t.to_owned() }));
    }
}

fn check_numbers(spec: &Value, found: &mut Vec<Rejection>) {
    for (path, field, min, requirement) in MINIMUMS {
        let mut numbers = select(spec, path).into_iter().filter_map(Value::as_f64);
        if numbers.any(|number| number != 0.0 && number < min) {
            found.push(Rejection::OutOfRange { field, requirement });
        }
    }
    // The engine does not check the ratio of the rollback policy.
    let ratio = spec["UpdateConfig"]["MaxFailureRatio"].as_f64();
    if ratio.is_some_and(|ratio| !(0.0..=1.0).contains(&ratio)) {
        let (field, requirement) = ("the update failure ratio", "between 0 and 1");
        found.push(Rejection::OutOfRange { field, requirement });
    }
}

fn check_enums(spec: &Value, api: Option<ApiVersion>, found: &mut Vec<Rejection>) {
    let mount_types: &[&str] = match api {
        Some(api) if api < ApiVersion(1, 42) => &["bind", "volume", "tmpfs", "npipe"],
        Some(api) if api < ApiVersion(1, 48) => &["bind", "volume", "tmpfs", "npipe", "cluster"],
        _ => &["bind", "volume", "tmpfs", "npipe", "cluster", "image"],
    };
    let mount_type = ("TaskTemplate.ContainerSpec.Mounts.*.Type", "the mount type", mount_types);
    for (path, field, allowed) in ENUMS.into_iter().chain([mount_type]) {
        for value in strings(spec, path).filter(|value| !allowed.contains(value)) {
            found.push(Rejection::UnknownValue { field, value: value.to_owned(), allowed });
        }
    }
}

fn check_ports(endpoint: &Value, found: &mut Vec<Rejection>) {
    let mut seen = BTreeSet::new();
    for port in select(endpoint, "Ports.*") {
        let protocol = strings(port, "Protocol").next().unwrap_or("tcp");
        let number = port["PublishedPort"].as_u64().unwrap_or_default();
        if number > 0 && !seen.insert((number, protocol)) {
            found.push(Rejection::DuplicatePort(number));
        }
        if endpoint["Mode"] == "dnsrr" && port["PublishMode"] != "host" {
            found.push(Rejection::IngressPortWithDnsrr);
        }
    }
}

/// Returns the total length of the strings in a spec, which approximates its encoded size from below.
fn text_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(text_bytes).sum(),
        Value::Object(map) => map.values().map(text_bytes).sum(),
        _ => 0,
    }
}
