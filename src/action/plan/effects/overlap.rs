//! Detects updates that run two copies of a service whose data allows only one.

use std::time::Duration;

use skep_cluster::{
    Mount, Service, Store,
    scheduling::{Overlap, may_run},
};

use super::{SpecUpdate, running_tasks, volumes::stays_mounted};
use crate::plan::risk::{OverlapCause, Risk};

/// How long Swarm waits for a task to stop before it starts the replacement
/// anyway (swarmkit `orchestrator/restart`).
const MAX_WAIT_FOR_STOP: Duration = Duration::from_secs(60);

/// Returns a warning if `update` runs a second copy next to the only one. `updated` is `service`
/// with the new placement and labels.
pub(super) fn overlap_risk(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<Risk> {
    let running = running_tasks(service, store);
    if updated.overlap() == Overlap::Allow || service.mode.is_job() {
        return None;
    }
    let is_replaced = update.outdated_tasks(service, store) > 0;
    let cause = match update.replicas() {
        (Some(1), Some(2..)) => OverlapCause::ScaleUp,
        _ if !is_replaced => return None,
        _ if update.policy()["Order"] == "start-first" => OverlapCause::StartFirst,
        _ if running.iter().any(|task| task.spec.stop_grace > MAX_WAIT_FOR_STOP) => {
            OverlapCause::SlowStop
        }
        _ => return None,
    };
    // Tasks on different nodes can't share a local volume.
    let mut homes = running.iter().filter_map(|task| store.node(task.node.as_ref()?));
    let may_share_node = updated.max_per_node != 1 && homes.any(|node| may_run(updated, node));
    let is_shared = |mount: &&Mount| {
        stays_mounted(mount, update)
            && (may_share_node || !mount.is_local_volume())
            && !(cause == OverlapCause::ScaleUp && mount.is_per_slot())
    };
    let mount = service.exclusive_mounts().find(is_shared).filter(|_| !updated.is_disposable());
    let must_run_alone = updated.overlap() == Overlap::Never && update.replicas().0 == Some(1);
    (mount.is_some() || must_run_alone).then(|| Risk::CopiesOverlap {
        service: service.name.to_string(),
        mount: mount.map(|mount| mount.source.to_string()),
        cause,
    })
}
