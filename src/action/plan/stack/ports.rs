//! Orders the writes of a deploy by published port and detects port conflicts.
//!
//! The engine rejects a port that another service publishes, so the service that releases a port
//! must be written before the service that takes it over.

use serde_json::Value;
use skep_cluster::Store;

use super::{Blocker, StackChange};
use crate::{
    plan::{
        object::ports::{PublishedPort, added_ports, conflicts, held, published_ports},
        review::StackAction,
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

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
                let text =
                    format!("Port {} is down until {} takes it over.", port.number, change.name);
                let warning = Warning::danger(WarningId::RemovedForPort, text);
                other.warnings.push(warning.about(&change.name).lasting());
            }
            push_in_order(holder_index, remaining, ordered);
        }
    }
    ordered.push(change);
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
