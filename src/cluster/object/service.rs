//! Swarm services, including their specs and update status.

use std::{sync::Arc, time::Duration};

use super::{
    PortRange, Resources, Task, open_enum::open_enum, stack::image_parts,
    volume::is_node_local_filesystem,
};
use crate::{
    ConfigId, NetworkId, NodeId, SecretId, ServiceId, Timestamp,
    spec::{STOPPED_CONSTRAINT, STOPPED_LABEL, STOPPED_NODE_LABEL, UNKNOWN_NODE, changes},
    wiring::ContainerWiring,
};

open_enum! {
    /// The state of a rolling update or rollback.
    UpdateState {
        Updating = "updating", Paused = "paused", Completed = "completed",
        RollbackStarted = "rollback_started", RollbackPaused = "rollback_paused",
        RollbackCompleted = "rollback_completed",
    }
}
open_enum! {
    /// The action that the engine takes when tasks fail during an update.
    FailureAction { Pause = "pause", Continue = "continue", Rollback = "rollback" }
}
open_enum! {
    /// The condition under which the engine restarts a task.
    RestartCondition { None = "none", OnFailure = "on-failure", Any = "any" }
}
open_enum! {
    /// Whether the service name resolves to a virtual IP or to the addresses of its tasks.
    EndpointMode { Vip = "vip", RoundRobin = "dnsrr" }
}
open_enum! {
    /// Whether a port is published through the routing mesh or directly on each task's node.
    PublishMode { Ingress = "ingress", Host = "host" }
}

/// The label of a temporary service that runs a one-off command. Its value is the name of the
/// service that was copied.
pub const ONE_OFF_LABEL: &str = "skep.run";

/// The scheduling mode of a service, including its task count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Runs a fixed number of replicas.
    Replicated(u64),
    /// Runs one task on every eligible node.
    Global,
    /// Runs until a given number of tasks have completed.
    ReplicatedJob {
        /// The maximum number of tasks that run at once.
        concurrent: u64,
        /// The number of tasks that must complete.
        total: u64,
    },
    /// Runs once on every eligible node.
    GlobalJob,
    /// A mode that this version of skep does not recognize.
    Other(Arc<str>),
}

impl Mode {
    /// Returns the name of the mode as the Docker CLI prints it.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Replicated(_) => "replicated",
            Self::Global => "global",
            Self::ReplicatedJob { .. } => "replicated job",
            Self::GlobalJob => "global job",
            Self::Other(name) => name,
        }
    }

    /// Returns true for modes that run to completion.
    pub fn is_job(&self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }

    /// Returns true for modes that run one task per node and have no slot numbers.
    pub fn is_global(&self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }

    /// Returns true if slot numbers start at 0. In other modes, slot 0 marks a global task.
    pub fn has_zero_based_slots(&self) -> bool {
        matches!(self, Self::ReplicatedJob { .. })
    }

    /// Returns true if `docker service scale` supports this mode.
    pub fn can_scale(&self) -> bool {
        matches!(self, Self::Replicated(_) | Self::ReplicatedJob { .. })
    }
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Port {
    /// One of `tcp`, `udp` or `sctp`.
    pub protocol: Arc<str>,
    /// The container port.
    pub target: u32,
    /// The port on the node, or 0 if the port is not published.
    pub published: u32,
    pub mode: PublishMode,
}

/// The status of the most recent update or rollback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateStatus {
    pub state: UpdateState,
    /// The engine's status message.
    pub message: Arc<str>,
    /// The start time, if the engine reports it.
    pub started: Option<Timestamp>,
    /// The completion time, once the update has finished.
    pub completed: Option<Timestamp>,
}

impl UpdateStatus {
    /// Returns true if the engine is still replacing tasks.
    pub fn is_running(&self) -> bool {
        matches!(self.state, UpdateState::Updating | UpdateState::RollbackStarted)
    }

    /// Returns true if the update is running or paused, so that old and new tasks may coexist.
    pub fn is_unfinished(&self) -> bool {
        let is_paused = matches!(self.state, UpdateState::Paused | UpdateState::RollbackPaused);
        self.is_running() || is_paused
    }

    /// Returns true for a rollback, whether it is running, paused or completed.
    pub fn is_rollback(&self) -> bool {
        matches!(
            self.state,
            UpdateState::RollbackStarted
                | UpdateState::RollbackPaused
                | UpdateState::RollbackCompleted
        )
    }
}

/// The settings for rolling updates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateConfig {
    /// The number of tasks to update at once, or 0 for all of them.
    pub parallelism: u64,
    /// The delay between batches.
    pub delay: Duration,
    /// How long each new task is monitored for failure.
    pub monitor: Duration,
    pub on_failure: FailureAction,
    /// Either `stop-first` or `start-first`.
    pub order: Arc<str>,
}

impl UpdateConfig {
    /// Returns true if the policy replaces one task at a time, monitors each, and rolls
    /// back on failure.
    pub fn is_canary(&self) -> bool {
        self.parallelism == 1
            && !self.delay.is_zero()
            && self.delay == self.monitor
            && self.on_failure == FailureAction::Rollback
    }
}

impl Default for UpdateConfig {
    /// Returns the engine's defaults (swarmkit `api/defaults/service.go`).
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            monitor: Duration::from_secs(5),
            on_failure: FailureAction::Pause,
            order: "stop-first".into(),
        }
    }
}

/// Controls when and how often a task is restarted after it exits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartPolicy {
    pub condition: RestartCondition,
    /// The delay before each restart.
    pub delay: Duration,
    /// The maximum number of restarts within `window`, or 0 for no limit.
    pub max_attempts: u64,
    /// The period over which restarts are counted. Zero means that they never expire.
    pub window: Duration,
}

impl Default for RestartPolicy {
    /// Returns the engine's defaults (swarmkit `api/defaults/service.go`).
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(5),
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

impl RestartPolicy {
    /// Returns true if a task that exits with code 0 is not restarted.
    pub fn stops_on_success(&self) -> bool {
        matches!(self.condition, RestartCondition::None | RestartCondition::OnFailure)
    }

    /// Returns true if the policy is used to run work periodically. This is assumed when tasks
    /// always restart and the delay is longer than the engine's default.
    pub fn is_periodic(&self) -> bool {
        self.condition == RestartCondition::Any && self.delay > Self::default().delay
    }
}

/// A mount in a task's container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// The mount type, such as `bind`, `volume` or `tmpfs`.
    pub kind: Arc<str>,
    /// The host path or volume name. Empty for an anonymous volume.
    pub source: Arc<str>,
    /// The path inside the container.
    pub target: Arc<str>,
    pub read_only: bool,
    /// The volume driver, which defaults to `local`.
    pub driver: Arc<str>,
    /// The file system type that the local driver mounts, such as `nfs`. Empty for a plain
    /// directory on the node.
    pub filesystem: Arc<str>,
    /// The device or the share that the driver mounts. See [`crate::volumes::Storage::device`].
    pub device: Arc<str>,
    /// The directory of the volume that is mounted. Empty for its root.
    pub subpath: Arc<str>,
    /// True if the engine creates the source of a bind mount where it is missing.
    pub creates_source: bool,
}

impl Mount {
    /// Returns true for a named volume, which several tasks can share.
    pub fn is_named_volume(&self) -> bool {
        matches!(&*self.kind, "volume" | "cluster") && !self.source.is_empty()
    }

    /// Returns true for a named volume that is stored on a single node. A task on any other node
    /// would get an empty volume.
    pub fn is_local_volume(&self) -> bool {
        &*self.kind == "volume"
            && !self.source.is_empty()
            && matches!(&*self.driver, "" | "local")
            && is_node_local_filesystem(&self.filesystem)
            && self.host_path().is_none()
    }
}

/// Formats the mount like `volume data → /var/lib/db`.
impl std::fmt::Display for Mount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let separator = if self.source.is_empty() { "" } else { " " };
        let read_only = if self.read_only { ", read-only" } else { "" };
        write!(f, "{}{separator}{} → {}{read_only}", self.kind, self.source, self.target)
    }
}

/// An operating system and architecture that an image supports. An empty field matches anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Platform {
    /// The operating system, such as `linux` or `windows`.
    pub os: Arc<str>,
    /// The architecture, such as `amd64` or `arm64`, as the engine or the image spells it.
    pub arch: Arc<str>,
}

/// The task counts that the engine reports in `GET /services?status=true`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineTaskCounts {
    pub running: u64,
    pub desired: u64,
    /// The number of completed tasks. Used only for jobs.
    pub completed: u64,
}

/// A service's reference to a secret or config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference<Id> {
    /// The ID, which the engine uses to resolve the reference.
    pub id: Id,
    /// The object's name at the time the spec was written.
    pub name: Arc<str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub id: ServiceId,
    /// The Raft index of the last change, which an update request must include.
    pub version: u64,
    pub name: Arc<str>,
    /// The stack name from the `com.docker.stack.namespace` label.
    pub stack: Option<Arc<str>>,
    /// Service labels, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    pub mode: Mode,
    /// The image reference from the spec, including any digest.
    pub image: Arc<str>,
    /// Published ports.
    pub ports: Vec<Port>,
    /// The status of the last update, or `None` if there has been none.
    pub update: Option<UpdateStatus>,
    pub update_config: UpdateConfig,
    /// Placement constraints, unparsed.
    pub constraints: Vec<Arc<str>>,
    /// The value of `--replicas-max-per-node`, or 0 for no limit.
    pub max_per_node: u64,
    /// The resources reserved for each task.
    pub reserved: Resources,
    /// The resource limits for each task.
    pub limits: Resources,
    /// The networks that the tasks are attached to.
    pub networks: Vec<NetworkId>,
    /// Additional DNS names for the service on each network.
    pub aliases: Vec<(NetworkId, Arc<str>)>,
    /// The host names and the proxy settings in the container spec.
    pub wiring: Arc<ContainerWiring>,
    pub endpoint_mode: EndpointMode,
    /// Virtual IPs in CIDR notation, such as `10.0.1.2/24`.
    pub vips: Vec<(NetworkId, Arc<str>)>,
    pub secrets: Vec<Reference<SecretId>>,
    pub configs: Vec<Reference<ConfigId>>,
    pub mounts: Vec<Mount>,
    /// True if the spec defines a health check. If false, the image may still have one.
    pub health_check: bool,
    pub restart: RestartPolicy,
    /// The image's platforms, as the CLI resolved them from the registry. Empty means any platform.
    pub platforms: Vec<Platform>,
    /// The IDs of the networks, secrets and configs in the previous spec, which a rollback needs.
    pub previous_references: Vec<Arc<str>>,
    /// The log driver, or `None` to use the node's default.
    pub log_driver: Option<Arc<str>>,
    /// The current spec, as raw JSON from the engine.
    pub spec: Arc<str>,
    /// The spec before the last update, which a rollback restores.
    pub previous: Option<Arc<str>>,
    /// A fingerprint of the task template in `previous`.
    pub previous_template: Option<u64>,
    /// A fingerprint of the task template. Each task records the fingerprint it was created from.
    pub template: u64,
    /// The current iteration of a job. Each forced update or template change starts a new one.
    pub job_iteration: u64,
    /// The task counts reported by the engine.
    pub counts: Option<EngineTaskCounts>,
    /// True if only the ID and name could be decoded. The other fields are placeholders and must
    /// not be used to assess the service.
    pub is_unreadable: bool,
    pub created: Option<Timestamp>,
    /// The time of the last write to the service object. See also [`Service::spec_changed_at`].
    pub updated: Option<Timestamp>,
}

impl Service {
    /// Returns true if the service has ports, a router or a health check, which implies that its
    /// process should never exit.
    pub fn is_server(&self) -> bool {
        !self.ports.is_empty() || self.health_check || self.has_router_labels()
    }

    /// Returns true if swarm-cronjob runs the service to completion. That tool can also restart a
    /// server on a schedule, which doesn't count.
    pub fn is_cron_job(&self) -> bool {
        self.label("swarm.cronjob.enable") == Some("true")
            && (self.restart.stops_on_success() || self.mode.is_job())
            && self.ports.is_empty()
    }

    /// Returns true if the service was stopped with skep and has not been started since.
    pub fn is_stopped(&self) -> bool {
        match self.mode {
            Mode::Replicated(0) => self.labels.iter().any(|(key, _)| &**key == STOPPED_LABEL),
            Mode::Global => self.constraints.iter().any(|entry| &**entry == STOPPED_CONSTRAINT),
            _ => false,
        }
    }

    /// Returns the node that has the local data of a stopped service, if the stop recorded it.
    pub fn stopped_on(&self) -> Option<NodeId> {
        let node = self.label(STOPPED_NODE_LABEL).filter(|node| *node != UNKNOWN_NODE);
        node.filter(|_| self.is_stopped()).map(NodeId::from)
    }

    /// Returns true for the temporary service of a one-off command.
    pub fn is_one_off(&self) -> bool {
        self.one_off_source().is_some()
    }

    /// Returns the name of the service that this one was copied from to run a one-off command.
    pub fn one_off_source(&self) -> Option<&str> {
        let (_, source) = self.labels.iter().find(|(key, _)| &**key == ONE_OFF_LABEL)?;
        (self.restart.condition == RestartCondition::None).then_some(&**source)
    }

    /// Returns the first writable volume that is stored on a single node.
    pub fn local_volume(&self) -> Option<&Mount> {
        self.mounts.iter().find(|mount| mount.is_local_volume() && !mount.read_only)
    }

    /// Returns the name of the service's writable local volume, if it has exactly one.
    pub fn only_named_volume(&self) -> Option<&Arc<str>> {
        let mut volumes = self.mounts.iter().filter(|m| m.is_local_volume() && !m.read_only);
        let first = volumes.next().filter(|_| volumes.next().is_none())?;
        Some(&first.source).filter(|name| !name.is_empty() && !name.contains("{{"))
    }

    /// Returns the first mount of a host path to which the tasks can write data.
    /// Sockets don't count.
    pub fn writable_bind_mount(&self) -> Option<&Mount> {
        self.mounts.iter().find(|mount| mount.host_path().is_some() && mount.holds_data())
    }

    /// Creates a placeholder for a listed service that could not be decoded.
    pub fn unreadable(id: ServiceId, name: Arc<str>, counts: Option<EngineTaskCounts>) -> Self {
        Self {
            id,
            version: 0,
            name,
            stack: None,
            labels: Vec::new(),
            mode: Mode::Other("unreadable".into()),
            image: "".into(),
            ports: Vec::new(),
            update: None,
            update_config: UpdateConfig::default(),
            constraints: Vec::new(),
            max_per_node: 0,
            reserved: Resources::default(),
            limits: Resources::default(),
            networks: Vec::new(),
            aliases: Vec::new(),
            wiring: Arc::default(),
            endpoint_mode: EndpointMode::Vip,
            vips: Vec::new(),
            secrets: Vec::new(),
            configs: Vec::new(),
            mounts: Vec::new(),
            health_check: false,
            restart: RestartPolicy::default(),
            platforms: Vec::new(),
            previous_references: Vec::new(),
            log_driver: None,
            spec: "".into(),
            previous: None,
            previous_template: None,
            template: 0,
            job_iteration: 0,
            counts,
            is_unreadable: true,
            created: None,
            updated: None,
        }
    }

    /// Returns the published ports, folded into ranges.
    pub fn published_ranges(&self) -> Vec<PortRange> {
        PortRange::fold(self.ports.iter().filter(|port| port.published > 0))
    }

    /// Returns the image without its digest, such as `api:1.8`, as the Docker CLI prints it.
    pub fn image_tag(&self) -> &str {
        self.image.split_once('@').map_or(&self.image, |(tag, _)| tag)
    }

    /// Returns the repository and version of the image.
    pub fn image_parts(&self) -> (&str, &str) {
        image_parts(&self.image)
    }

    /// Returns true if an update or rollback is currently replacing tasks.
    pub fn is_updating(&self) -> bool {
        self.update.as_ref().is_some_and(UpdateStatus::is_running)
    }

    /// Returns true unless `task` belongs to an earlier iteration of a job.
    pub fn is_current_iteration(&self, task: &Task) -> bool {
        !self.mode.is_job() || task.job_iteration == self.job_iteration
    }

    /// Returns true if a rollback would change anything. Running `docker stack deploy` with no
    /// changes makes the previous spec equal to the current one (measured).
    pub fn can_roll_back(&self) -> bool {
        !self.changes_since_previous().is_empty()
    }

    /// Returns true if the previous spec is the one that a manual rollback replaced.
    pub fn was_rolled_back(&self) -> bool {
        self.previous.is_some() && self.update.as_ref().is_some_and(UpdateStatus::is_rollback)
    }

    /// Returns true if the engine rolled back the last update automatically, or is doing so now.
    /// Unlike a manual rollback, an automatic one leaves no previous spec.
    pub fn was_auto_rolled_back(&self) -> bool {
        self.previous.is_none() && self.update.as_ref().is_some_and(UpdateStatus::is_rollback)
    }

    /// Returns the time of the last spec change, if the service object reveals it.
    ///
    /// `UpdatedAt` alone is unreliable, because it also advances as an update progresses and when
    /// quorum is restored (measured). Every spec change clears the status of the previous update.
    pub fn spec_changed_at(&self) -> Option<Timestamp> {
        match (&self.update, &self.previous) {
            (Some(update), _) if update.started.is_some() => update.started,
            (None, None) => self.created,
            (None, Some(previous)) if *previous == self.spec => None,
            _ => self.updated,
        }
    }

    /// Returns the update policy of the previous spec, if the last update has both replaced the
    /// tasks and set a canary policy, as a canary rollout does.
    /// Null stands for the engine's default.
    pub fn policy_before_canary(&self) -> Option<serde_json::Value> {
        if !self.update_config.is_canary() {
            return None;
        }
        let mut labels = self.labels.iter();
        if let Some((_, policy)) = labels.find(|(key, _)| **key == *crate::spec::OWN_POLICY_LABEL) {
            let policy = serde_json::from_str::<serde_json::Value>(policy).ok();
            return policy.filter(|policy| policy.is_object() || policy.is_null());
        }

        let has_replaced_tasks = self.previous_template.is_some_and(|old| old != self.template);
        if !has_replaced_tasks || self.was_rolled_back() {
            return None;
        }
        let previous: serde_json::Value = serde_json::from_str(self.previous.as_ref()?).ok()?;
        let policy = &previous["UpdateConfig"];
        let delay = Duration::from_nanos(policy["Delay"].as_u64().unwrap_or_default());
        // A service can have such a policy of its own.
        let is_unchanged =
            delay == self.update_config.delay && policy["FailureAction"] == "rollback";
        (!is_unchanged).then(|| policy.clone())
    }

    /// Returns the replica count in the previous spec, if there is one.
    pub fn previous_replicas(&self) -> Option<u64> {
        let previous: serde_json::Value = serde_json::from_str(self.previous.as_ref()?).ok()?;
        previous["Mode"]["Replicated"]["Replicas"].as_u64()
    }

    /// Returns the differences between the previous and current specs, for comparing or counting
    /// them. [`crate::Store::last_changes`] describes them for the user.
    pub fn changes_since_previous(&self) -> Vec<String> {
        self.previous.as_ref().map(|previous| changes(previous, &self.spec)).unwrap_or_default()
    }
}
