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
    if updated.overlap() == Overlap::Allow || service.mode.is_job() {
        return None;
    }

    let cause = overlap_cause(update, service, store)?;
    let mount = shared_mount(update, service, updated, cause, store);

    let (replicas_before, _) = update.replicas();
    let must_run_alone = updated.overlap() == Overlap::Never && replicas_before == Some(1);
    if mount.is_none() && !must_run_alone {
        return None;
    }

    Some(Risk::CopiesOverlap {
        service: service.name.to_string(),
        mount: mount.map(|mount| mount.source.to_string()),
        cause,
    })
}

/// Returns the reason why `update` starts a new task while an old task is still running.
fn overlap_cause(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Option<OverlapCause> {
    if matches!(update.replicas(), (Some(1), Some(2..))) {
        return Some(OverlapCause::ScaleUp);
    }
    if update.outdated_tasks(service, store) == 0 {
        return None;
    }

    if update.policy()["Order"] == "start-first" {
        Some(OverlapCause::StartFirst)
    } else if may_stop_slowly(service, store) {
        Some(OverlapCause::SlowStop)
    } else {
        None
    }
}

/// Returns true if a running task may take longer to stop than Swarm waits.
fn may_stop_slowly(service: &Service, store: &Store) -> bool {
    running_tasks(service, store).iter().any(|task| task.spec.stop_grace > MAX_WAIT_FOR_STOP)
}

/// Returns a mount that the old task has to itself, and that the new task would also write to.
fn shared_mount<'s>(
    update: SpecUpdate<'_>,
    service: &'s Service,
    updated: &Service,
    cause: OverlapCause,
    store: &Store,
) -> Option<&'s Mount> {
    if updated.is_disposable() {
        return None;
    }

    let may_share_node = may_share_node(service, updated, store);
    service.exclusive_mounts().find(|mount| {
        // Tasks on different nodes can't share a local volume.
        let is_separate_by_node = mount.is_local_volume() && !may_share_node;
        // An added replica has a new slot, whereas a replacement inherits the old one.
        let is_separate_by_slot = mount.is_per_slot() && cause == OverlapCause::ScaleUp;
        stays_mounted(mount, update) && !is_separate_by_node && !is_separate_by_slot
    })
}

/// Returns true if a task of `updated` may start on a node that runs a task of `service`.
fn may_share_node(service: &Service, updated: &Service, store: &Store) -> bool {
    if updated.max_per_node == 1 {
        return false;
    }

    running_tasks(service, store)
        .iter()
        .filter_map(|task| store.node(task.node.as_ref()?))
        .any(|node| may_run(updated, node))
}
