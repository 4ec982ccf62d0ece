//! The reasons why a service's tasks can't be moved start-first.

use std::sync::Arc;

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{
    Mode, Node, PublishMode, Service, Store, Task, UpdateStatus,
    history::current_spec_failure,
    scheduling::{EvictionImpact, Hindrance, NoRestart, Overlap, is_eligible, supports_platform},
    uses_slot,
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
    /// Holds the path of the mount in the container.
    #[error("it would lose the anonymous volume at {0}")]
    AnonymousVolume(Arc<str>),
    /// Holds the path of the mount in the container.
    #[error("two copies would write to {0}. Set skep.overlap=allow if that is safe")]
    SecondWriter(Arc<str>),
    #[error("its image is missing on {} and can't be pulled", name_list(.0.iter().map(String::as_str)))]
    ImageMissing(Vec<String>),
    #[error("it has the label skep.overlap=never")]
    NeverOverlaps,
    #[error("its spec depends on the slot number")]
    SlotTemplate,
    #[error("its config {0} depends on the slot number")]
    SlotConfig(Arc<str>),
    #[error("its templated secret {0} may depend on the slot number")]
    TemplatedSecret(Arc<str>),
    #[error("{0}")]
    NoRestart(NoRestart),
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
    #[error("it is not allowed on the emptier nodes")]
    Constraints,
    #[error("Swarm ignores its spread preference when it scales down. A restart applies it")]
    Preference,
    #[error("its own tasks are even, so Swarm would remove the new task when it scales down")]
    EvenByItself,
}

fn has_slot_template(service: &Service) -> bool {
    if !service.spec.contains("{{") {
        return false;
    }
    let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    uses_slot(spec["TaskTemplate"]["ContainerSpec"].to_string().as_bytes())
}

impl Obstacle {
    /// Scaling gives the replacements other slot numbers.
    fn of_templates(service: &Service, store: &Store) -> Option<Self> {
        let mut configs = service.configs.iter().filter_map(|r| store.config(r.id.as_str()));
        let mut secrets = service.secrets.iter().filter_map(|r| store.secret(r.id.as_str()));
        let config = configs.find(|config| config.uses_slot).map(|config| Arc::clone(&config.name));
        let secret =
            secrets.find(|secret| secret.is_templated).map(|secret| Arc::clone(&secret.name));
        let own = has_slot_template(service).then_some(Self::SlotTemplate);
        own.or(config.map(Self::SlotConfig)).or(secret.map(Self::TemplatedSecret))
    }

    /// Returns the reason why a replacement must not run at the same time as the old task.
    fn of_overlap(service: &Service) -> Option<Self> {
        match service.overlap() {
            Overlap::Never => Some(Self::NeverOverlaps),
            Overlap::Allow => None,
            Overlap::Unspecified => {
                let mount = service.exclusive_mounts().next();
                mount.map(|mount| Self::SecondWriter(Arc::clone(&mount.target)))
            }
        }
    }

    /// Returns the limit that most likely keeps a task of `service` off an eligible node.
    fn of_full_nodes(service: &Service) -> Self {
        let mut ports = service.ports.iter().filter(|port| port.published > 0);
        match ports.find(|port| port.mode == PublishMode::Host) {
            Some(port) => Self::HostPort(port.published),
            None if service.max_per_node > 0 => Self::MaxPerNode(service.max_per_node),
            None => Self::NoCapacity,
        }
    }

    pub(super) fn of_hindrance(hindrance: Hindrance, service: &Service) -> Self {
        match hindrance {
            Hindrance::Preference => Self::Preference,
            Hindrance::ScaleDown => Self::EvenByItself,
            Hindrance::NoRoom => Self::of_full_nodes(service),
            Hindrance::Constraints => Self::Constraints,
        }
    }

    /// Returns the obstacle that applies wherever the service's tasks are.
    fn of_service(service: &Service, store: &Store) -> Option<Self> {
        if service.is_unreadable || matches!(service.mode, Mode::Other(_)) {
            Some(Self::Unreadable)
        } else if service.mode.is_job() || service.is_one_off() {
            Some(Self::Job)
        } else if service.mode.is_global() {
            Some(Self::Global)
        } else if let Some(volume) = service.local_volume() {
            Some(Self::LocalVolume(Arc::clone(&volume.source)))
        } else if let Some(obstacle) =
            Self::of_templates(service, store).or(Self::of_overlap(service))
        {
            Some(obstacle)
        } else if service.handover_marker().is_some() {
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
        let bind_mount = bind_mount.map(|mount| Self::BindMount(Arc::clone(&mount.source)));
        let obstacle = match Self::of_service(service, store) {
            second_writer @ Some(Self::SecondWriter(_)) => bind_mount.or(second_writer),
            other => other.or(bind_mount),
        };
        obstacle.or((!is_complete).then_some(Self::NotRunning))
    }

    /// Returns the reason why the replacements in `impact` can't start before `node` is drained.
    pub(super) fn to_drain(
        service: &Service,
        impact: &EvictionImpact,
        node: &Node,
        store: &Store,
    ) -> Option<Self> {
        if let Some(obstacle) =
            impact.no_restart.map(Self::NoRestart).or(Self::of_service(service, store))
        {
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
        if !candidates().any(|other| store.has_room_on(other, &service.reserved)) {
            return Some(Self::NoCapacity);
        }
        if impact.has_unschedulable {
            return Some(Self::of_full_nodes(service));
        }
        // The drain waits for all tasks, so each slot needs one that can start.
        let is_placed = |task: &&Task| task.is_wanted() && task.node.is_some();
        let placed = store.tasks_of(&service.id).filter(is_placed).count() as u64;
        let is_unhealthy = impact.running == 0
            || current_spec_failure(service, store).is_some()
            || service.mode != Mode::Replicated(placed);
        is_unhealthy.then_some(Self::NotRunning)
    }
}
