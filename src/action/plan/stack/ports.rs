//! Orders the writes of a deploy by published port and detects port conflicts.
//!
//! The engine rejects a port that another service publishes, so the service that releases a port
//! must be written before the service that takes it over.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Blocker, StackAction, StackChange, StackObject, StackWarning};
use crate::{
    action::plan::Document,
    cluster::{PublishMode, Service, Store},
};

/// A port that a service publishes on the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Published {
    number: u64,
    protocol: String,
    is_host: bool,
}

impl Published {
    /// Returns true if two services can't publish both ports. Two host-mode ports don't conflict,
    /// because the scheduler places their tasks on different nodes.
    fn excludes(&self, other: &Self) -> bool {
        self.number == other.number
            && self.protocol == other.protocol
            && !(self.is_host && other.is_host)
    }
}

fn published(spec: &Value) -> Vec<Published> {
    let ports = spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
    let ports = ports.filter_map(|port| {
        let protocol = port["Protocol"].as_str().filter(|word| !word.is_empty()).unwrap_or("tcp");
        Some(Published {
            number: port["PublishedPort"].as_u64().filter(|number| *number > 0)?,
            protocol: protocol.to_owned(),
            is_host: port["PublishMode"] == "host",
        })
    });
    ports.collect()
}

/// Returns the ports that `after` publishes and `before` does not.
fn wanted(before: &Value, after: &Value) -> Vec<Published> {
    let before = published(before);
    published(after).into_iter().filter(|port| !before.contains(port)).collect()
}

/// Returns true if `change` releases a port that conflicts with `port`.
fn frees(change: &StackChange, port: &Published) -> bool {
    let has = |spec: &Value| published(spec).iter().any(|one| one.excludes(port));
    has(&change.before) && !has(&change.after)
}

/// Moves each service that releases a port ahead of the service that takes the port over. All other
/// changes keep their order.
pub(super) fn ordered(changes: Vec<StackChange>) -> Vec<StackChange> {
    let mut left: Vec<Option<StackChange>> = changes.into_iter().map(Some).collect();
    let mut ordered = Vec::with_capacity(left.len());
    for at in 0..left.len() {
        place(at, &mut left, &mut ordered);
    }
    ordered
}

fn place(at: usize, left: &mut [Option<StackChange>], ordered: &mut Vec<StackChange>) {
    let Some(change) = left[at].take() else { return };
    let ports = if change.kind == StackObject::Service {
        wanted(&change.before, &change.after)
    } else {
        Vec::new()
    };
    for port in ports {
        for giver in 0..left.len() {
            let Some(other) = left[giver].as_mut().filter(|other| frees(other, &port)) else {
                continue;
            };
            if other.action == StackAction::Remove {
                let (successor, port) = (change.name.clone(), port.number);
                other.warnings.push(StackWarning::RemovedForPort { successor, port });
            }
            place(giver, left, ordered);
        }
    }
    ordered.push(change);
}

/// The published ports of each service, by service name.
type HeldPorts<'s> = BTreeMap<&'s str, Vec<Published>>;

fn held(store: &Store) -> HeldPorts<'_> {
    let ports = |service: &Service| {
        let ports = service.ports.iter().filter(|port| port.published > 0).map(|port| Published {
            number: port.published.into(),
            protocol: port.protocol.to_string(),
            is_host: port.mode == PublishMode::Host,
        });
        ports.collect()
    };
    store.services().map(|service| (&*service.name, ports(service))).collect()
}

/// Returns the requested ports that other services publish, each with the name of that service.
fn conflicts(name: &str, wanted: &[Published], held: &HeldPorts<'_>) -> Vec<(u64, String)> {
    let conflict = |port: &Published| {
        let is_holder = |(other, ports): &(&&str, &Vec<Published>)| {
            **other != name && ports.iter().any(|one| one.excludes(port))
        };
        let (holder, _) = held.iter().find(is_holder)?;
        Some((port.number, (*holder).to_owned()))
    };
    wanted.iter().filter_map(conflict).collect()
}

/// Returns a blocker for each port that is still in use when the service that needs it is written.
pub(super) fn taken(changes: &[StackChange], store: &Store) -> Vec<Blocker> {
    let mut held = held(store);
    let mut blockers = Vec::new();
    let written = changes.iter().filter(|change| {
        change.kind == StackObject::Service && change.action != StackAction::Unchanged
    });
    for change in written {
        let name = &change.name;
        let conflicts = conflicts(name, &wanted(&change.before, &change.after), &held);
        blockers.extend(conflicts.into_iter().map(|(port, holder)| Blocker::PortTaken {
            service: name.clone(),
            port,
            holder,
        }));
        held.insert(name, published(&change.after));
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
/// Returns a message that lists the ports that other services publish.
pub(in crate::action::plan) fn ports_are_free(
    document: &Document,
    together: &[Document],
    after: &Value,
    store: &Store,
) -> Result<(), String> {
    let wanted = wanted(&document.spec, after);
    if wanted.is_empty() {
        return Ok(());
    }
    let mut held = held(store);
    held.retain(|name, _| together.iter().all(|other| other.name != *name));
    let conflicts = conflicts(&document.name, &wanted, &held).into_iter();
    let conflicts: Vec<String> = conflicts
        .map(|(port, holder)| format!("port {port} is already published by {holder}"))
        .collect();
    if conflicts.is_empty() { Ok(()) } else { Err(conflicts.join(", ")) }
}
