//! Rules for stale and separate copies of volumes, and for transfers that have left
//! a service stopped.

use std::time::Duration;

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Service, Store, Subject, Timestamp,
    volumes::{SplitVolume, split_volumes},
};

use crate::{
    facts::context::{Context, ServiceContext},
    problem::{Problem, Remedy, RuleId, wording::predicate},
    rules::finding::Finding,
};

/// How long a transfer may keep a service stopped before that is reported.
const MAX_DOWNTIME: Duration = Duration::from_secs(300);

/// Returns true if a transfer has stopped `service`, and [`unfinished`] doesn't report that yet.
pub fn is_planned_stop(service: &Service, now: Timestamp) -> bool {
    service.transfer().is_some() && service.updated.is_some_and(|at| at.age(now) < MAX_DOWNTIME)
}

/// Reports a task that runs on a superseded or incomplete copy of its volume.
pub fn stale_volume(s: &ServiceContext<'_>) -> Option<Finding> {
    let store = s.cx.store;
    // Most clusters have no stale copy, which spares a search of the configs for each task.
    if s.running.iter().all(|task| task.spec.mounts.is_empty())
        || store.stale_copies().next().is_none()
    {
        return None;
    }

    let (task, copy) = s.running.iter().find_map(|task| {
        let node = task.node.as_ref()?;
        let mut volumes = task.spec.mounts.iter().filter(|mount| mount.is_local_volume());
        Some((task, volumes.find_map(|mount| store.stale_copy(&mount.source, node))?))
    })?;
    let host = store.hostname(&copy.node);
    let state = copy.staleness.as_str();
    let message =
        predicate(format!("is running on stale data: volume {} on {host} is {state}", copy.volume));
    let explanation = format!(
        "New writes go to the wrong copy. 'skep volume ls' shows the others. If this copy is the \
         right one, remove the config {}.",
        copy.config
    );
    Some(
        Finding::critical(message, task.created)
            .explanation(explanation)
            .remedy(Remedy::Edit, "constrain the service to the node with its data"),
    )
}

/// Reports the local volumes that several services share without being tied to one node.
pub fn split_volume(cx: &Context<'_>) -> Vec<Finding> {
    let to_finding = |SplitVolume { name, services, nodes }: SplitVolume<'_>| {
        let names = name_list(services.iter().map(|service| &*service.name));
        let mut hosts: Vec<&str> = nodes.iter().map(|node| cx.store.hostname(node)).collect();
        hosts.sort_unstable();
        let message = match hosts.len() {
            0 | 1 => format!("{names} may get separate copies of the local volume {name}"),
            _ => format!(
                "{names} use separate copies of the local volume {name} on {}",
                name_list(hosts)
            ),
        };
        Finding::warning(message, services.iter().filter_map(|service| service.updated).max())
            .about(Subject::Volume(name.into()))
            .explanation(
                "Each node has its own copy of a local volume, so services on different \
                nodes don't see each other's files. 'skep volume ls' shows the copies.",
            )
            .remedy(Remedy::Manual, "constrain the services to the node with the data")
    };
    split_volumes(cx.store.services(), cx.store).into_iter().map(to_finding).collect()
}

/// Returns the services that a backup, a restore or a move keeps stopped, the earliest first.
pub fn held_services(store: &Store) -> Vec<&Service> {
    let mut held: Vec<&Service> = store.services().filter(|s| s.transfer().is_some()).collect();
    held.shared_sort_by_key(|service| (service.updated, &service.name));
    held
}

impl Problem {
    /// Returns the services that the problem reports as stopped, although its subject is the Swarm.
    pub fn stopped_services<'s>(&self, store: &'s Store) -> Vec<&'s Service> {
        if self.rule == RuleId::TransferUnfinished { held_services(store) } else { Vec::new() }
    }
}

/// Reports the services that transfers keep stopped, once one has been stopped for too long. Rules
/// for services don't run on stopped ones.
pub fn unfinished(cx: &Context<'_>) -> Option<Finding> {
    let held = held_services(cx.store);
    let (service, others) = held.split_first()?;
    if !cx.has_elapsed(service.updated, MAX_DOWNTIME) {
        return None;
    }
    let name = &service.name;
    let (purpose, advice) = match service.transfer_target() {
        Some(node) => {
            let host = cx.store.node_label(&node);
            let advice = format!("run 'skep service move {name}' with --to {host} or with --undo");
            (format!("a move to {host}"), advice)
        }
        None => ("a volume transfer".into(), "run the command again, or start the service".into()),
    };
    let mut message = format!("{name} is still stopped for {purpose}");
    if !others.is_empty() {
        let names = name_list(others.iter().map(|other| &*other.name));
        message += &format!(" (also stopped for a transfer: {names})");
    }
    Some(Finding::warning(message, service.updated).explanation(format!(
        "The skep that stopped it is still copying, or was interrupted. In that case, {advice}."
    )))
}
