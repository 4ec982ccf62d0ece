//! Ports that services of a deploy publish: the engine refuses one that another service has, so a service that
//! gives one up is written before the one that takes it over.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Blocker, StackAction, StackChange, StackObject, StackWarning};
use crate::{
    action::plan::Document,
    cluster::{PublishMode, Service, Store},
};

/// A port on the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Published {
    number: u64,
    protocol: String,
    is_host: bool,
}

impl Published {
    /// Whether two services can't have both: only ports in host mode are left to the placement.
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

/// Ports that a service publishes and has not published before.
fn wanted(before: &Value, after: &Value) -> Vec<Published> {
    let before = published(before);
    published(after).into_iter().filter(|port| !before.contains(port)).collect()
}

/// Whether a service gives up what stands against a port.
fn frees(change: &StackChange, port: &Published) -> bool {
    let has = |spec: &Value| published(spec).iter().any(|one| one.excludes(port));
    has(&change.before) && !has(&change.after)
}

/// The changes in their order, but for services that give up a port: they come before the one that takes it.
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

/// Published ports by the names of their services.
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

/// Returns the wanted ports that other services publish, each with the name of that service.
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

/// Ports that another service still has when one is written.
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

/// Whether a service that is changed outside a deploy gets its ports. Those of services that are changed together with
/// it may be free by then. The engine refuses a port that is taken, but not a rollback to it: then no task starts any
/// more (measured on 26.1).
///
/// # Errors
/// The ports that others have.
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
