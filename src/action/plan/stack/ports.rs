//! Orders the writes of a deploy by published port and detects port conflicts.
//!
//! The engine rejects a port that another service publishes, so the service that releases a port
//! must be written before the service that takes it over.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_cluster::{PublishMode, Service, Store};

use super::{Blocker, StackAction, StackChange, StackWarning};
use crate::{
    plan::{Document, Refusal},
    spec::StackObject,
};

/// A port that a service publishes on the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PublishedPort {
    number: u64,
    protocol: String,
    is_host: bool,
}

impl PublishedPort {
    /// Returns true if two services can't publish both ports. Two host-mode ports don't conflict,
    /// because the scheduler places their tasks on different nodes.
    fn conflicts_with(&self, other: &Self) -> bool {
        self.number == other.number
            && self.protocol == other.protocol
            && !(self.is_host && other.is_host)
    }
}

fn published_ports(spec: &Value) -> Vec<PublishedPort> {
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
fn added_ports(before: &Value, after: &Value) -> Vec<PublishedPort> {
    let before = published_ports(before);
    published_ports(after).into_iter().filter(|port| !before.contains(port)).collect()
}

/// Returns true if `change` releases a port that conflicts with `port`.
fn releases_port(change: &StackChange, port: &PublishedPort) -> bool {
    let holds_port =
        |spec: &Value| published_ports(spec).iter().any(|existing| existing.conflicts_with(port));
    holds_port(&change.before) && !holds_port(&change.after)
}

/// Moves each service that releases a port ahead of the service that takes the port over, along
/// with its dependencies. All other changes keep their order.
pub(super) fn ordered(changes: Vec<StackChange>) -> Vec<StackChange> {
    let mut remaining: Vec<Option<StackChange>> = changes.into_iter().map(Some).collect();
    let mut ordered = Vec::with_capacity(remaining.len());
    for index in 0..remaining.len() {
        push_in_order(index, &mut remaining, &mut ordered);
    }
    ordered
}

fn push_in_order(
    index: usize,
    remaining: &mut [Option<StackChange>],
    ordered: &mut Vec<StackChange>,
) {
    let Some(change) = remaining[index].take() else { return };
    for dependency in &change.waits_for {
        let is_dependency = |other: &Option<StackChange>| {
            other.as_ref().is_some_and(|other| other.writes_service(&dependency.service))
        };
        if let Some(dependency_index) = remaining.iter().position(is_dependency) {
            push_in_order(dependency_index, remaining, ordered);
        }
    }
    let ports = if change.kind == StackObject::Service {
        added_ports(&change.before, &change.after)
    } else {
        Vec::new()
    };
    for port in ports {
        for holder_index in 0..remaining.len() {
            let Some(other) =
                remaining[holder_index].as_mut().filter(|other| releases_port(other, &port))
            else {
                continue;
            };
            if other.action == StackAction::Remove {
                let successor = change.name.clone();
                let port = port.number;
                other.warnings.push(StackWarning::RemovedForPort { successor, port });
            }
            push_in_order(holder_index, remaining, ordered);
        }
    }
    ordered.push(change);
}

/// The published ports of each service, by service name.
type HeldPorts<'s> = BTreeMap<&'s str, Vec<PublishedPort>>;

fn held(store: &Store) -> HeldPorts<'_> {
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
fn conflicts(name: &str, requested: &[PublishedPort], held: &HeldPorts<'_>) -> Vec<(u64, String)> {
    let conflict = |port: &PublishedPort| {
        let is_holder = |(other, ports): &(&&str, &Vec<PublishedPort>)| {
            **other != name && ports.iter().any(|existing| existing.conflicts_with(port))
        };
        let (holder, _) = held.iter().find(is_holder)?;
        Some((port.number, (*holder).to_owned()))
    };
    requested.iter().filter_map(conflict).collect()
}

/// Returns a blocker for each port that is still in use when the service that needs it is written.
pub(super) fn conflict_blockers(changes: &[StackChange], store: &Store) -> Vec<Blocker> {
    let mut held = held(store);
    let mut blockers = Vec::new();
    let written = changes.iter().filter(|change| {
        change.kind == StackObject::Service && change.action != StackAction::Unchanged
    });
    for change in written {
        let name = &change.name;
        let conflicts = conflicts(name, &added_ports(&change.before, &change.after), &held);
        blockers.extend(conflicts.into_iter().map(|(port, holder)| Blocker::PortTaken {
            service: name.clone(),
            port,
            holder,
        }));
        held.insert(name, published_ports(&change.after));
    }
    blockers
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
