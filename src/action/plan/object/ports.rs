//! The ports that specs publish, and the conflicts between them.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_cluster::{PublishMode, Service, Store};

use super::{Document, Refusal};

/// A port that a service publishes on the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::plan) struct PublishedPort {
    pub number: u64,
    protocol: String,
    is_host: bool,
}

impl PublishedPort {
    /// Returns true if two services can't publish both ports. Two host-mode ports don't conflict,
    /// because the scheduler places their tasks on different nodes.
    pub(in crate::plan) fn conflicts_with(&self, other: &Self) -> bool {
        self.number == other.number
            && self.protocol == other.protocol
            && !(self.is_host && other.is_host)
    }
}

pub(in crate::plan) fn published_ports(spec: &Value) -> Vec<PublishedPort> {
    let ports = spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
    let ports = ports.filter_map(|port| {
        let protocol = port["Protocol"].as_str().filter(|word| !word.is_empty()).unwrap_or("tcp");
        Some(PublishedPort {
            number: port["PublishedPort"].as_u64().filter(|number| *number > 0)?,
            protocol: protocol.to_owned(),
            is_host: port["PublishMode"] == "host",
        })
    });
    ports.collect()
}

/// Returns the ports that `after` publishes and `before` does not.
pub(in crate::plan) fn added_ports(before: &Value, after: &Value) -> Vec<PublishedPort> {
    let before = published_ports(before);
    published_ports(after).into_iter().filter(|port| !before.contains(port)).collect()
}

/// The published ports of each service, by service name.
pub(in crate::plan) type HeldPorts<'s> = BTreeMap<&'s str, Vec<PublishedPort>>;

pub(in crate::plan) fn held(store: &Store) -> HeldPorts<'_> {
    let ports = |service: &Service| {
        let ports =
            service.ports.iter().filter(|port| port.published > 0).map(|port| PublishedPort {
                number: port.published.into(),
                protocol: port.protocol.to_string(),
                is_host: port.mode == PublishMode::Host,
            });
        ports.collect()
    };
    store.services().map(|service| (&*service.name, ports(service))).collect()
}

/// Returns the requested ports that other services publish, each with the name of that service.
pub(in crate::plan) fn conflicts(
    name: &str,
    requested: &[PublishedPort],
    held: &HeldPorts<'_>,
) -> Vec<(u64, String)> {
    let conflict = |port: &PublishedPort| {
        let is_holder = |(other, ports): &(&&str, &Vec<PublishedPort>)| {
            **other != name && ports.iter().any(|existing| existing.conflicts_with(port))
        };
        let (holder, _) = held.iter().find(is_holder)?;
        Some((port.number, (*holder).to_owned()))
    };
    requested.iter().filter_map(conflict).collect()
}

/// Checks that the new ports of a service that is changed outside a deploy are available.
///
/// Ports of the services in `together` are ignored, because the same plan may release them. The
/// engine rejects an update to a port that is in use, but it accepts a rollback to one, after which
/// no task starts (measured on 26.1).
///
/// # Errors
/// Returns the ports that other services publish.
pub(in crate::plan) fn check_ports_available(
    document: &Document,
    together: &[Document],
    after: &Value,
    store: &Store,
) -> Result<(), Refusal> {
    let requested = added_ports(&document.spec, after);
    if requested.is_empty() {
        return Ok(());
    }
    let mut held = held(store);
    held.retain(|name, _| together.iter().all(|other| other.name != *name));
    let conflicts = conflicts(&document.name, &requested, &held).into_iter();
    let conflicts: Vec<_> =
        conflicts.map(|(port, holder)| (port.to_string(), holder.to_string())).collect();
    if conflicts.is_empty() { Ok(()) } else { Err(Refusal::PortsInUse(conflicts)) }
}
