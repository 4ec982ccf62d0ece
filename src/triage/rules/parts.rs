//! Rules for missing task dependencies: mounts, secrets, configs, networks, addresses and ports.

use std::collections::BTreeSet;

use crate::{
    cluster::{Subject, Task, TaskState},
    text::count,
    triage::{
        Remedy, ServiceContext,
        error_class::{Thing, Why},
        rule::Found,
    },
};

/// Explains `invalid mount config for type "bind": bind source path does not exist: PATH`.
pub fn bind_missing(s: &ServiceContext<'_>) -> Option<Found> {
    let path = s.trouble.iter().find_map(|(_, why)| match why {
        Why::BindMissing(path) => Some(path.clone()),
        _ => None,
    })?;
    let tasks = s.because(|why| matches!(why, Why::BindMissing(_)));
    Some(
        Found::cause(format!("bind mount source {path} does not exist on {}", s.hosts(&tasks)))
            .why("The source path must exist on every node that can run the task. The engine does not create it.")
            .remedy(Remedy::Update, "use a volume, or constrain the service to nodes that have the path (Ctrl-e)")
            .remedy(Remedy::Describe, "or create the path on those nodes")
            .tasks(s.cx, tasks),
    )
}

fn thing(s: &ServiceContext<'_>, thing: Thing, word: &str) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::Missing(thing));
    let newest = tasks.first()?;
    Some(
        Found::cause(format!("{word} missing: {}", newest.err))
            .why(format!("The {word} was removed or was not delivered to the node."))
            .remedy(Remedy::Describe, "check the service's references")
            .remedy(Remedy::Update, "fix the reference (Ctrl-e)")
            .tasks(s.cx, tasks),
    )
}

/// Explains `secret … not found`.
pub fn secret_missing(s: &ServiceContext<'_>) -> Option<Found> {
    thing(s, Thing::Secret, "secret")
}

/// Explains `config … not found`.
pub fn config_missing(s: &ServiceContext<'_>) -> Option<Found> {
    thing(s, Thing::Config, "config")
}

/// Explains `network … not found`.
pub fn network_missing(s: &ServiceContext<'_>) -> Option<Found> {
    thing(s, Thing::Network, "network")
}

/// Explains a volume that is missing or cannot be mounted (`error while mounting volume …`).
pub fn volume_failed(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::Missing(Thing::Volume));
    let newest = tasks.first()?;
    let said = newest.err.trim_start_matches("starting container failed: ");
    Some(
        Found::cause(format!("volume mount failed on {}: {said}", s.hosts(&tasks)))
        .why("The volume is missing, its plugin is not responding, or its server or path rejected the mount.")
        .remedy(Remedy::Describe, "check the mounts and their drivers")
        .remedy(Remedy::Update, "fix the mount (Ctrl-e: Mounts)")
            .tasks(s.cx, tasks),
    )
}

/// Explains errors such as `failed to allocate gateway (10.255.0.1): Address already in use`. These
/// come from IPAM (libnetwork `ipamapi`) and refer to an address or subnet, not to a port.
pub fn address_conflict(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::AddressConflict);
    let newest = tasks.first()?;
    let said = newest.err.trim_start_matches("starting container failed: ");
    Some(
        Found::cause(format!("network setup failed on {}: {said}", s.hosts(&tasks)))
        .why("The engine has already assigned this address or subnet. Either two networks overlap, or the node still holds a removed network.")
        .remedy(Remedy::Describe, "check the networks, then run docker network ls on that node or restart its engine")
        .remedy(Remedy::Update, "or use another network (Ctrl-e: Networks)")
            .tasks(s.cx, tasks),
    )
}

/// Explains `ip addresses may be exhausted`, as well as tasks that stay `new` on a nearly full
/// network, for which the manager reports no error. In testing, a /29 provided 5 addresses, one of
/// which went to the service's VIP.
pub fn address_exhaustion(s: &ServiceContext<'_>) -> Option<Found> {
    let told = s.because(|why| *why == Why::NoAddress);
    let stuck: Vec<&Task> =
        s.waiting.iter().copied().filter(|t| t.state == TaskState::New).collect();
    let stuck_long = stuck.first().is_some_and(|t| s.cx.lasts(t.created, s.cx.thresholds.grace));
    if told.is_empty() && !stuck_long {
        return None;
    }
    let store = s.cx.store;
    // Assume that every node uses one address, because the API does not list those.
    let joins = told.iter().chain(&stuck).flat_map(|task| &task.spec.networks);
    let full = joins.collect::<BTreeSet<_>>().into_iter().find_map(|id| {
        let network = store.network(id.as_str())?;
        let addresses = network.addresses()?;
        let joined = store.services().filter(|other| other.networks.contains(id));
        let used: u64 = joined
            .map(|other| {
                let has = |t: &&Task| !t.state.is_terminal() && t.state != TaskState::New;
                1 + store.tasks_of(&other.id).filter(has).count() as u64
            })
            .sum();
        let nodes = store.nodes().len() as u64;
        (used + nodes >= addresses).then_some((network, addresses))
    });
    let blames = full.map(|(network, _)| Subject::Network(network.id.clone()));
    let (said, network) = match full {
        Some((network, n)) => {
            let subnets = network.subnet_words();
            (format!("network {} is out of addresses ({subnets} has {n})", network.name), true)
        }
        None => ("one of its networks is out of addresses".to_owned(), false),
    };
    if told.is_empty() && !network {
        return None;
    }
    let waits = if stuck.is_empty() {
        String::new()
    } else {
        format!(", {} waiting", count(stuck.len(), "task", "tasks"))
    };
    let mut found = Found::cause(format!("{said}{waits}"))
        .why("Every task, service VIP and node on the network uses one address. A subnet can't be resized.")
        .remedy(Remedy::Scale, "run fewer tasks on this network")
        .remedy(Remedy::Update, "or use a network with a larger subnet (Ctrl-e: Networks)")
        .tasks(s.cx, told.into_iter().chain(stuck));
    found.blames = blames;
    Some(found)
}

/// Explains `no space left on device`. Blames the node if all failures are on the same one.
pub fn disk_full(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::DiskFull);
    let node = tasks.first()?.node.clone();
    let same = tasks.iter().all(|task| task.node == node);
    let mut found = Found::cause(format!("no disk space left on {}", s.hosts(&tasks)))
        .why("A task needs disk space for its image, container files and volumes.")
        .remedy(
            Remedy::Node,
            "free up space on the node (docker system df, docker system prune), or drain it",
        )
        .tasks(s.cx, tasks);
    found.blames = node.filter(|_| same).map(Subject::Node);
    Some(found)
}

/// Explains `port is already allocated` and `address already in use`. The scheduler avoids port
/// conflicts between tasks, so something outside Swarm must be using the port.
pub fn port_taken(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::PortTaken);
    (!tasks.is_empty()).then(|| {
        Found::cause(format!("port already in use on {}", s.hosts(&tasks)))
            .why("A process or container outside the swarm is using the port on that node.")
            .remedy(Remedy::Describe, "check the published ports, then run ss -ltnp on the node")
            .tasks(s.cx, tasks)
    })
}
