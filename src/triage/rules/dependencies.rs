//! Rules for missing task dependencies: mounts, secrets, configs, networks, addresses and ports.

use std::collections::BTreeSet;

use skep_base::text::pluralize;
use skep_cluster::{Network, NetworkId, Store, Task, TaskState};

use super::{
    containers::{describe_port_holder, taken_port},
    nodes::has_other_active_node,
};
use crate::{
    facts::{
        context::ServiceContext,
        error_class::{ErrorClass, ReferenceKind},
    },
    problem::{CauseEdge, Remedy},
    rules::finding::Finding,
};

/// Explains `invalid mount config for type "bind": bind source path does not exist: PATH`.
pub fn bind_missing(s: &ServiceContext<'_>) -> Option<Finding> {
    let path = s.task_errors.iter().find_map(|(_, class)| match class {
        ErrorClass::BindMissing(path) => Some(path.clone()),
        _ => None,
    })?;
    let tasks = s.tasks_with_error(|class| matches!(class, ErrorClass::BindMissing(_)));
    Some(
        Finding::cause(format!(
            "bind mount source {path} does not exist on {}",
            s.format_hostnames(&tasks)
        ))
        .explanation(
            "The source path must exist on every node that can run the task. The engine does \
                 not create it.",
        )
        .remedy(
            Remedy::Update,
            "use a volume, or constrain the service to nodes that have the path",
        )
        .remedy(Remedy::Manual, "create the path on those nodes, and copy any existing data to it")
        .tasks(s.cx, tasks),
    )
}

fn missing_reference(
    s: &ServiceContext<'_>,
    kind: ReferenceKind,
    kind_name: &str,
) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::Missing(kind));
    let newest = tasks.first()?;
    Some(
        Finding::cause(format!("{kind_name} missing: {}", newest.err))
            .explanation(format!("The {kind_name} was removed or was not delivered to the node."))
            .remedy(Remedy::Describe, "check the service's references")
            .remedy(Remedy::Update, "fix the reference")
            .tasks(s.cx, tasks),
    )
}

/// Explains `secret … not found`.
pub fn secret_missing(s: &ServiceContext<'_>) -> Option<Finding> {
    missing_reference(s, ReferenceKind::Secret, "secret")
}

/// Explains `config … not found`.
pub fn config_missing(s: &ServiceContext<'_>) -> Option<Finding> {
    missing_reference(s, ReferenceKind::Config, "config")
}

/// Explains `network … not found`.
pub fn network_missing(s: &ServiceContext<'_>) -> Option<Finding> {
    missing_reference(s, ReferenceKind::Network, "network")
}

/// Explains a volume that is missing or cannot be mounted (`error while mounting volume …`).
pub fn volume_failed(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::Missing(ReferenceKind::Volume));
    let newest = tasks.first()?;
    let detail = newest.reason();
    Some(
        Finding::cause(format!("volume mount failed on {}: {detail}", s.format_hostnames(&tasks)))
            .explanation(
                "The volume is missing, its plugin is not responding, or its server or path \
                 rejected the mount.",
            )
            .remedy(Remedy::Describe, "check the mounts and their drivers")
            .remedy(Remedy::Update, "fix the mount")
            .tasks(s.cx, tasks),
    )
}

/// Explains errors such as `failed to allocate gateway (10.255.0.1): Address already in use`. These
/// come from IPAM (libnetwork `ipamapi`) and refer to an address or subnet, not to a port.
pub fn address_conflict(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::AddressConflict);
    let newest = tasks.first()?;
    let detail = newest.reason();
    Some(
        Finding::cause(format!("network setup failed on {}: {detail}", s.format_hostnames(&tasks)))
            .explanation(
                "The engine has already assigned this address or subnet. Either two networks \
            overlap, or the node still holds a removed network.",
            )
            .remedy(
                Remedy::Manual,
                "check the networks, then run docker network ls on that node. \
            Restarting its engine may help, but stops its containers",
            )
            .remedy(Remedy::Update, "use another network")
            .tasks(s.cx, tasks),
    )
}

/// Explains `ip addresses may be exhausted`, as well as tasks that stay `new` on a nearly full
/// network, for which the manager reports no error. In testing, a /29 provided 5 addresses, one of
/// which went to the service's VIP.
///
/// A task may stay `new` for [`crate::Thresholds::grace`].
pub fn address_exhaustion(s: &ServiceContext<'_>) -> Option<Finding> {
    let reported = s.tasks_with_error(|class| *class == ErrorClass::NoAddress);
    let stuck: Vec<&Task> =
        s.waiting.iter().copied().filter(|t| t.state == TaskState::New).collect();
    let stuck_long =
        stuck.first().is_some_and(|t| s.cx.has_elapsed(t.created, s.cx.thresholds.grace));
    if reported.is_empty() && !stuck_long {
        return None;
    }

    let network_ids: BTreeSet<&NetworkId> =
        reported.iter().chain(&stuck).flat_map(|task| &task.spec.networks).collect();
    let full = network_ids.into_iter().find_map(|id| exhausted_network(s.cx.store, id));
    if reported.is_empty() && full.is_none() {
        return None;
    }

    let detail = match full {
        Some((network, n)) => {
            let subnets = network.format_subnets();
            format!("network {} is out of addresses ({subnets} has {n})", network.name)
        }
        None => "one of its networks is out of addresses".to_owned(),
    };
    let waiting_suffix = if stuck.is_empty() {
        String::new()
    } else {
        format!(", {} waiting", pluralize(stuck.len(), "task", "tasks"))
    };

    let mut finding = Finding::cause(format!("{detail}{waiting_suffix}"))
        .explanation(
            "Every task, service VIP and node on the network uses one address. A subnet can't be \
             resized.",
        )
        .remedy(Remedy::Scale, "run fewer tasks on this network")
        .remedy(Remedy::Update, "use a network with a larger subnet")
        .tasks(s.cx, reported.into_iter().chain(stuck));
    finding.caused_by = full.map(|(network, _)| CauseEdge::NoAddress(network.id.clone()));
    Some(finding)
}

/// Returns the network `id` and its number of addresses, if all of them appear to be in use.
fn exhausted_network<'s>(store: &'s Store, id: &NetworkId) -> Option<(&'s Network, u64)> {
    let network = store.network(id.as_str())?;
    let capacity = network.address_capacity()?;

    // Assume that every node uses one address, because the API does not list those.
    let mut used = store.nodes().len() as u64;
    for member in store.services().filter(|member| member.networks.contains(id)) {
        let tasks = store.tasks_of(&member.id);
        let with_address = tasks.filter(|t| !t.state.is_terminal() && t.state != TaskState::New);
        // The service's VIP uses one more.
        used += with_address.count() as u64 + 1;
    }
    (used >= capacity).then_some((network, capacity))
}

/// Explains `no space left on device`. Blames the node if all failures are on the same one.
pub fn disk_full(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::DiskFull);
    let node = tasks.first()?.node.clone();
    let is_single_node = tasks.iter().all(|task| task.node == node);

    let can_drain = node.as_ref().is_some_and(|node| has_other_active_node(s.cx.store, node));
    let drain = if can_drain { ", or drain it" } else { "" };
    let mut finding =
        Finding::cause(format!("no disk space left on {}", s.format_hostnames(&tasks)))
            .explanation("A task needs disk space for its image, container files and volumes.")
            .remedy(
                Remedy::Node,
                format!("free up space on the node (docker system df, skep prune){drain}"),
            )
            .tasks(s.cx, tasks);
    if is_single_node {
        finding.caused_by = node.map(CauseEdge::NodeFailure);
    }
    Some(finding)
}

/// Explains `port is already allocated` and `address already in use`. The scheduler avoids port
/// conflicts between tasks, so something outside Swarm must be using the port.
pub fn port_taken(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::PortInUse);
    let store = s.cx.store;
    let newest = *tasks.first()?;

    let port = taken_port(store, newest);
    let holder =
        port.and_then(|port| describe_port_holder(store, newest, port)).zip(newest.node.as_ref());
    let port = port.map_or("port".to_owned(), |port| format!("port {port}"));

    let finding = match holder {
        Some((holder, node)) => {
            Finding::cause(format!("{port} is in use by {holder} on {}", store.hostname(node)))
                .remedy(
                    Remedy::Update,
                    format!("publish another port, or stop {holder} if it is not needed"),
                )
        }
        None => Finding::cause(format!("{port} already in use on {}", s.format_hostnames(&tasks)))
            .remedy(Remedy::Manual, "check the published ports, then run ss -ltnp on the node"),
    };
    let explanation = "A process or container outside the Swarm is using the port on that node.";
    Some(finding.explanation(explanation).tasks(s.cx, tasks))
}
