//! The engine's rules for a service spec.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_cluster::{
    Store,
    scheduling::Constraint,
    spec::{Field, Kind, Quantity},
    wiring::{PROBE_LABEL, Probe},
};

use super::{ApiVersion, Rejection, network_targets, select, strings, template};
use crate::spec::image::{self, image_of};

/// The size limit of a Raft proposal, which holds a service's new and previous specs.
const PROPOSAL_LIMIT: usize = 1536 * 1024;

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
    check_values(spec, ApiVersion::parse(&store.info().api), &mut found);
    check_ports(&spec["EndpointSpec"], &mut found);
    let probe = spec["Labels"][PROBE_LABEL].as_str();
    let invalid = probe.filter(|value| Probe::parse(value) == Probe::Invalid);
    found.extend(invalid.map(|value| Rejection::InvalidProbe(value.to_owned())));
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

/// Checks numbers and choices against the field table.
fn check_values(spec: &Value, api: Option<ApiVersion>, found: &mut Vec<Rejection>) {
    for (path, field) in Field::all() {
        let label = field.label.unwrap_or(field.name);
        match (field.kind, field.engine_min) {
            (Kind::Integer(unit), Some(amount)) => {
                let mut numbers = select(spec, path).into_iter().filter_map(Value::as_f64);
                if numbers.any(|number| number != 0.0 && number < amount as f64) {
                    let min = Quantity { amount, unit };
                    found.push(Rejection::OutOfRange { field: label, min });
                }
            }
            (Kind::Choice(choice), _) => {
                let is_too_new = |minor: &&u32| api.is_some_and(|api| api < ApiVersion(1, **minor));
                let too_new = choice.added_in.iter().filter(is_too_new).count();
                let allowed = &choice.values[..choice.values.len() - too_new];
                for value in strings(spec, path).filter(|value| !allowed.contains(value)) {
                    let value = value.to_owned();
                    found.push(Rejection::UnknownValue { field: label, value, allowed });
                }
            }
            _ => {}
        }
    }
    // The engine does not check the ratio of the rollback policy.
    let ratio = spec["UpdateConfig"]["MaxFailureRatio"].as_f64();
    if ratio.is_some_and(|ratio| !(0.0..=1.0).contains(&ratio)) {
        found.push(Rejection::InvalidFailureRatio);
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

/// Returns the total length of the strings in a spec, which approximates its encoded
/// size from below.
fn text_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(text_bytes).sum(),
        Value::Object(map) => map.values().map(text_bytes).sum(),
        _ => 0,
    }
}
