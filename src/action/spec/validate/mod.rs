//! Checks specs as the engine does, so that a plan fails before its first write.
//!
//! The rules come from swarmkit's `manager/controlapi` and moby's `daemon/cluster/convert`. A check
//! reports only certain rejections, because a false one would block a valid deploy.

mod container;
mod log_options;
mod rejection;
mod service;
mod stored;
mod template;

use std::net::IpAddr;

use serde_json::Value;
use skep_cluster::{StatePart, Store, spec::select};

pub use self::{
    container::{RejectedValue, rejected_values},
    rejection::{ApiVersion, Rejection},
    stored::{Adjustment, DroppedField},
    template::TemplateError,
};
pub use self::{service::check_service, stored::adjust};
use super::StackObject;

pub const SECRET_LIMIT: usize = 500 * 1024;
pub const CONFIG_LIMIT: usize = 1000 * 1024;

/// Networks that services can join although the Swarm does not list them.
pub const PREDEFINED_NETWORKS: [&str; 3] = ["host", "bridge", "nat"];

/// Checks the spec of a new object, or of an update from `current`, which is null otherwise.
pub fn check_object(
    kind: StackObject,
    spec: &Value,
    current: &Value,
    store: &Store,
) -> Vec<Rejection> {
    let mut rejections =
        Vec::from_iter(check_name(kind, spec["Name"].as_str().unwrap_or_default()));
    match kind {
        StackObject::Service => rejections.extend(check_service(spec, current, store)),
        StackObject::Secret => rejections.extend(check_content(spec, current, SECRET_LIMIT)),
        StackObject::Config => rejections.extend(check_content(spec, current, CONFIG_LIMIT)),
        StackObject::Network => {
            let invalid = strings(spec, "IPAM.Config.*.Subnet").filter(|subnet| !is_cidr(subnet));
            rejections.extend(invalid.map(|subnet| Rejection::InvalidSubnet(subnet.to_owned())));
        }
    }
    rejections
}

/// Checks an edited service spec, and changes it to the form that the engine will store.
///
/// # Errors
/// Returns the first reason for which the engine would reject the spec.
pub fn check_edit(
    spec: &mut Value,
    current: &Value,
    store: &Store,
) -> Result<Vec<Adjustment>, Rejection> {
    let adjustments = adjust(spec, current, ApiVersion::parse(&store.info().api));
    let rejection = (check_service(spec, current, store).into_iter())
        .chain(adjustments.iter().filter_map(Adjustment::rejection))
        .chain(unknown_network(spec, current, store))
        .next();
    rejection.map_or(Ok(adjustments), Err)
}

/// Finds a network that an edit adds and that the Swarm does not have.
fn unknown_network(spec: &Value, current: &Value, store: &Store) -> Option<Rejection> {
    let is_known = |target: &str| {
        // Predefined networks have IDs too, and those are not listed.
        let is_id = target.len() == 25 && target.bytes().all(|b| b.is_ascii_alphanumeric());
        is_id
            || PREDEFINED_NETWORKS.contains(&target)
            || network_targets(current).any(|joined| joined == target)
            || store.networks().any(|n| *n.name == *target || n.id.as_str().starts_with(target))
    };
    let unknown = network_targets(spec).find(|target| !is_known(target))?;
    store.has_list(StatePart::Networks).then(|| Rejection::UnknownNetwork(unknown.to_owned()))
}

/// Returns the names or IDs of the networks that a service joins.
pub fn network_targets(spec: &Value) -> impl Iterator<Item = &str> {
    strings(spec, "TaskTemplate.Networks.*.Target")
}

/// Returns true if a network, as it is listed or as it will be created, exists on one node only.
pub fn is_local_network(network: &Value) -> bool {
    match network["Scope"].as_str().filter(|scope| !scope.is_empty()) {
        Some(scope) => scope == "local",
        None => matches!(
            network["Driver"].as_str(),
            Some("bridge" | "macvlan" | "ipvlan" | "host" | "null")
        ),
    }
}

pub fn check_name(kind: StackObject, name: &str) -> Option<Rejection> {
    let (max, punctuation) = match kind {
        StackObject::Service | StackObject::Network => (63, "-_"),
        StackObject::Secret | StackObject::Config => (64, "-_."),
    };
    let length = name.chars().count();
    if length > max {
        return Some(Rejection::NameTooLong { length, max });
    }
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    let is_valid = name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && name.chars().all(|c| is_alphanumeric(c) || punctuation.contains(c));
    (!is_valid).then_some(Rejection::InvalidName { punctuation })
}

/// Checks the size of a secret's or config's Base64 content.
fn check_content(spec: &Value, current: &Value, limit: usize) -> Option<Rejection> {
    // The CLI omits empty content. Only an update, or a secret with a driver, can do without it.
    let is_required = current.is_null() && spec["Driver"]["Name"].is_null();
    match spec["Data"].as_str().or(is_required.then_some(""))?.trim_end_matches('=').len() * 3 / 4 {
        0 => Some(Rejection::EmptyContent),
        bytes => (bytes >= limit).then_some(Rejection::TooLarge { bytes, limit }),
    }
}

fn is_cidr(text: &str) -> bool {
    let Some((address, prefix)) = text.split_once('/') else { return false };
    match (address.parse::<IpAddr>(), prefix.parse::<u8>()) {
        (Ok(address), Ok(prefix)) => ipnet::IpNet::new(address, prefix).is_ok(),
        _ => false,
    }
}

/// Returns the non-empty strings at a path; see [`select`].
fn strings<'v>(root: &'v Value, path: &str) -> impl Iterator<Item = &'v str> + use<'v> {
    select(root, path).into_iter().filter_map(Value::as_str).filter(|text| !text.is_empty())
}
