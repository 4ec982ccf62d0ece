//! The reasons why a service's tasks can't be moved start-first.

use std::sync::Arc;

use serde_json::Value;

use crate::cluster::{
    EvictionImpact, Mode, Node, PublishMode, Service, Store, Task, UpdateStatus,
    current_spec_failure, is_eligible, supports_platform,
};

/// The reason why a service is left out of a graceful drain or a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it is a global service")]
    Global,
    /// A write to a job or a one-off command runs it again.
    #[error("it is a job or a one-off command")]
    Job,
    #[error("its spec can't be read")]
    Unreadable,
    #[error("it uses the local volume {0}")]
    LocalVolume(Arc<str>),
    #[error("it can write to {0} on its node")]
    BindMount(Arc<str>),
    #[error("its spec depends on the slot number")]
    SlotTemplate,
    #[error("an update is unfinished")]
    Updating,
    #[error("some of its tasks are not running")]
    NotRunning,
    #[error("another drain or rebalance is moving it")]
    Moving,
    #[error("no other node is eligible")]
    Pinned,
    #[error("host port {0} is in use on the other nodes")]
    HostPort(u32),
    #[error("the other nodes have reached its limit of {0} per node")]
    MaxPerNode(u64),
    #[error("the other nodes have no spare capacity")]
    NoCapacity,
}

/// Returns true if a template in the container spec refers to the slot, which is also part of the
/// task's name.
fn has_slot_template(service: &Service) -> bool {
    if !service.spec.contains("{{") {
        return false;
    }
    let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    let container = spec["TaskTemplate"]["ContainerSpec"].to_string();
    container.contains(".Task.Slot") || container.contains(".Task.Name")
}

impl Obstacle {
    /// Returns the obstacle that applies wherever the service's tasks are.
    fn of_service(service: &Service) -> Option<Self> {
        if service.is_unreadable || matches!(service.mode, Mode::Other(_)) {
            Some(Self::Unreadable)
        } else if service.mode.is_job() || service.is_one_off() {
            Some(Self::Job)
        } else if service.mode.is_global() {
            Some(Self::Global)
        } else if let Some(volume) = service.local_volume() {
            Some(Self::LocalVolume(Arc::clone(&volume.source)))
        } else if has_slot_template(service) {
            Some(Self::SlotTemplate)
        } else if service.move_marker().is_some() {
            Some(Self::Moving)
        } else {
            let is_updating = service.update.as_ref().is_some_and(UpdateStatus::is_unfinished);
            is_updating.then_some(Self::Updating)
        }
    }

    /// Returns the reason why `service` can't be rebalanced.
    pub(super) fn to_rebalance(service: &Service, store: &Store) -> Option<Self> {
        let tasks = || store.tasks_of(&service.id).filter(|task| task.is_wanted());
        let is_complete = service.mode == Mode::Replicated(tasks().count() as u64)
            && tasks().all(|task| store.is_running(task));
        // A rebalance is optional, so it never risks separating a task from its data.
        let bind_mount = service.writable_bind_mount();
        Self::of_service(service)
            .or(bind_mount.map(|mount| Self::BindMount(Arc::clone(&mount.source))))
            .or((!is_complete).then_some(Self::NotRunning))
    }

    /// Returns the reason why the replacements in `impact` can't start before `node` is drained.
    pub(super) fn to_drain(
        service: &Service,
        impact: &EvictionImpact,
        node: &Node,
        store: &Store,
    ) -> Option<Self> {
        if let Some(obstacle) = Self::of_service(service) {
            return Some(obstacle);
        }
        let is_candidate = |other: &&Node| {
            other.id != node.id
                && is_eligible(service, other)
                && supports_platform(&service.platforms, other)
        };
        let candidates = || store.nodes().filter(is_candidate);
        if candidates().next().is_none() {
            return Some(Self::Pinned);
        }
        if !candidates().any(|other| service.reserved.fits_in(&store.free_on(other))) {
            return Some(Self::NoCapacity);
        }
        if impact.has_unschedulable {
            let mut ports = service.ports.iter().filter(|port| port.published > 0);
            return Some(match ports.find(|port| port.mode == PublishMode::Host) {
                Some(port) => Self::HostPort(port.published),
                None if service.max_per_node > 0 => Self::MaxPerNode(service.max_per_node),
                None => Self::NoCapacity,
            });
        }
        // The engine's update would also wait for a task that has no node.
        let is_unplaced = |task: &Task| task.is_wanted() && task.node.is_none();
        let is_unhealthy = impact.running == 0
            || current_spec_failure(service, store).is_some()
            || store.tasks_of(&service.id).any(is_unplaced);
        is_unhealthy.then_some(Self::NotRunning)
    }
}
