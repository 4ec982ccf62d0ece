//! Rules for stale copies of volumes, and for transfers that have left a service stopped.

use std::time::Duration;

use crate::triage::{Context, Remedy, ServiceContext, rule::Finding};

/// How long a transfer may keep a service stopped before that is reported.
const MAX_DOWNTIME: Duration = Duration::from_secs(300);

/// Reports a task that runs on a superseded or incomplete copy of its volume.
pub fn stale_volume(s: &ServiceContext<'_>) -> Option<Finding> {
    let store = s.cx.store;
    let (task, copy) = s.running.iter().find_map(|task| {
        let node = task.node.as_ref()?;
        let mut volumes = task.spec.mounts.iter().filter(|mount| mount.is_local_volume());
        Some((task, volumes.find_map(|mount| store.stale_copy(&mount.source, node))?))
    })?;
    let (host, state) = (store.hostname(&copy.node), copy.staleness.as_str());
    let message = format!(
        "{} is running on stale data: volume {} on {host} is {state}",
        s.service.name, copy.volume
    );
    let explanation = format!(
        "New writes go to the wrong copy. 'skep volume ls' shows the others. If this copy is the right one, remove the config {}.",
        copy.config
    );
    Some(
        Finding::critical(message, task.created)
            .explanation(explanation)
            .remedy(Remedy::Edit, "constrain the service to the node with its data"),
    )
}

/// Reports the service that a backup, a restore or a move has kept stopped for the longest time.
/// Rules for services don't run on stopped ones.
pub fn unfinished(cx: &Context<'_>) -> Option<Finding> {
    let held = cx.store.services().filter(|service| service.transfer().is_some());
    let service = held.min_by_key(|service| (service.updated, &service.name))?;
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
    let finding =
        Finding::warning(format!("{name} is still stopped for {purpose}"), service.updated);
    Some(finding.explanation(format!(
        "The skep that stopped it is still copying, or was interrupted. In that case, {advice}."
    )))
}
