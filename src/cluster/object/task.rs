//! Swarm tasks and their states.

use std::{net::IpAddr, sync::Arc, time::Duration};

use super::{
    HealthCheck, Mount, Platform, Resources, RestartCondition, RestartPolicy, open_enum::open_enum,
};
use crate::{NetworkId, NodeId, ServiceId, TaskId, Timestamp, task_reason};

open_enum! {
    /// The states of a task in lifecycle order (swarmkit `api/types.proto`). Every state after
    /// `running` is terminal.
    TaskState {
        New = "new", Allocated = "allocated", Pending = "pending", Assigned = "assigned",
        Accepted = "accepted", Preparing = "preparing", Ready = "ready", Starting = "starting",
        Running = "running", Complete = "complete", Shutdown = "shutdown", Failed = "failed",
        Rejected = "rejected", Remove = "remove", Orphaned = "orphaned",
    }
}

impl TaskState {
    /// Returns true if a task in this state will never run again.
    pub fn is_terminal(&self) -> bool {
        matches!(
            self,
            Self::Complete
                | Self::Shutdown
                | Self::Failed
                | Self::Rejected
                | Self::Remove
                | Self::Orphaned
        )
    }

    /// Returns true if the task is failed, rejected or orphaned.
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Failed | Self::Rejected | Self::Orphaned)
    }

    /// Returns the position in the lifecycle, starting at 1 for `new`, or 0 for an unknown state.
    /// The numbering matches `service/progress` in docker/cli.
    pub fn ordinal(&self) -> u8 {
        match self {
            Self::New => 1,
            Self::Allocated => 2,
            Self::Pending => 3,
            Self::Assigned => 4,
            Self::Accepted => 5,
            Self::Preparing => 6,
            Self::Ready => 7,
            Self::Starting => 8,
            Self::Running => 9,
            Self::Complete => 10,
            Self::Shutdown => 11,
            Self::Failed => 12,
            Self::Rejected => 13,
            Self::Remove => 14,
            Self::Orphaned => 15,
            Self::Other(_) => 0,
        }
    }
}

/// One attempt to run one replica of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    pub id: TaskId,
    /// The Raft index of the task's last change.
    pub version: u64,
    /// The task's service, or an empty ID for a network attachment task.
    pub service: ServiceId,
    /// The replica number. This is 0 for global services, where the node identifies the slot.
    pub slot: u64,
    /// The assigned node, or `None` if the task has not been scheduled yet.
    pub node: Option<NodeId>,
    pub state: TaskState,
    pub desired: TaskState,
    /// The time when the task entered its state, if the engine reports it. From `accepted` onward,
    /// this comes from the node's clock instead of the leader's.
    pub since: Option<Timestamp>,
    /// The creation time, by the leader's clock.
    pub created: Option<Timestamp>,
    /// The time of the last update, by the leader's clock.
    pub updated: Option<Timestamp>,
    /// The engine's status message, such as `started` or `preparing`.
    pub message: Arc<str>,
    /// The engine's full error message, which may contain arbitrary characters.
    pub err: Arc<str>,
    /// The container ID, once a container has been created.
    pub container: Option<Arc<str>>,
    /// The exit code, once the container has exited.
    pub exit_code: Option<i64>,
    /// The job iteration that the task belongs to. Used only for jobs.
    pub job_iteration: u64,
    /// The task's network addresses. A task that has ended still lists those that it had.
    pub attachments: Box<[Attachment]>,
    /// The task's spec, shared by all tasks that were created from the same template.
    pub spec: Arc<TaskSpec>,
}

/// Exit details of a task's container, from its node's engine. The text is untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerExit {
    /// The path and the owner's UID of each mount. Empty unless the container has a configured user
    /// and its host was readable.
    pub mount_owners: Vec<(Arc<str>, u32)>,
    /// True if the kernel's OOM killer stopped the container.
    pub out_of_memory: bool,
    /// The engine's error message, or empty if there was none.
    pub error: Arc<str>,
    /// The output of the last failed health check, or empty if none failed.
    pub health_output: crate::logs::Quote,
    /// The number of consecutive health checks that failed last.
    pub failed_checks: u32,
    /// The user that the container ran as, from the spec or the image. Empty means root.
    pub user: Arc<str>,
    /// The image's platform, if the container's last output is `exec format error`.
    pub unexecutable_platform: Option<super::Platform>,
}

/// A task's address on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    pub network: NetworkId,
    pub address: IpAddr,
}

/// The fields of a task's spec that skep uses. Failures are diagnosed from this copy because the
/// service's spec may have changed since the task was created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskSpec {
    pub image: Arc<str>,
    pub reserved: Resources,
    pub limits: Resources,
    /// Placement constraints, unparsed.
    pub constraints: Vec<Arc<str>>,
    /// The value of `--replicas-max-per-node`, or 0 for no limit.
    pub max_per_node: u64,
    /// The platforms that the image supports. Empty means any platform.
    pub platforms: Vec<Platform>,
    pub mounts: Vec<Mount>,
    pub networks: Vec<NetworkId>,
    /// The log driver, or `None` to use the node's default.
    pub log_driver: Option<Arc<str>>,
    /// A fingerprint of the task template, for comparison with the service's current template.
    pub template: u64,
    pub restart: RestartPolicy,
    pub health: TaskHealthCheck,
    /// The time that the container is given to stop before it is killed.
    pub stop_grace: Duration,
    /// The whole spec. The task's log can repeat values that its service no longer has.
    pub json: Arc<str>,
}

/// The health check that a task must pass before it counts as running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TaskHealthCheck {
    /// The spec defines no health check. The image may still have one.
    #[default]
    Inherited,
    /// The spec defines a health check.
    Defined(HealthCheck),
    /// The spec disables health checks, including the image's.
    Disabled,
}

/// Identifies a slot by its number, or by its node for a global service.
pub type SlotKey<'t> = (u64, Option<&'t NodeId>);

impl Task {
    /// Returns the addresses that the task holds. It releases them when it ends.
    pub fn held_addresses(&self) -> &[Attachment] {
        if self.state.is_terminal() { &[] } else { &self.attachments }
    }

    /// Returns true if the orchestrator wants the task to be alive. A job's task has the desired
    /// state `complete` from the start (measured on 20.10), so it counts until it finishes.
    pub fn is_wanted(&self) -> bool {
        let is_unfinished_job = self.desired == TaskState::Complete && !self.state.is_terminal();
        !self.desired.is_terminal() || is_unfinished_job
    }

    /// Returns true if the task's node has been told to stop it and has not done so yet. This
    /// excludes tasks that were canceled before assignment, which stay `pending` forever.
    pub fn is_stopping(&self) -> bool {
        let was_assigned = self.state.ordinal() > TaskState::Pending.ordinal();
        !self.is_wanted() && !self.state.is_terminal() && was_assigned
    }

    /// Returns true if the task should be running and is still starting, with no error reported.
    pub fn is_starting(&self) -> bool {
        let is_due = self.is_wanted() && !self.is_in_restart_delay();
        is_due && self.state.ordinal() < TaskState::Running.ordinal() && self.err.is_empty()
    }

    /// Returns true if the task is held in the desired state `ready` until its restart delay ends.
    pub fn is_in_restart_delay(&self) -> bool {
        self.desired == TaskState::Ready && !self.state.is_terminal()
    }

    /// Returns true if the task terminated during its restart delay. The engine does not replace it
    /// until the delay ends (measured on 29.7).
    pub fn ended_in_restart_delay(&self) -> bool {
        self.desired == TaskState::Ready && self.state.is_terminal()
    }

    /// Returns true if the task is alive or should be, as opposed to being task history.
    pub fn is_live(&self) -> bool {
        self.is_wanted() || !self.state.is_terminal()
    }

    /// Returns true if the task exited with code 0 although its restart policy implies a
    /// long-running process. That is, the condition is `any` and the delay is too short to suggest
    /// periodic work.
    pub fn completed_unexpectedly(&self) -> bool {
        self.state == TaskState::Complete
            && self.spec.restart.condition == RestartCondition::Any
            && !self.spec.restart.is_periodic()
    }

    /// Returns true if the task's exit details are worth a login to its node. That is the case for
    /// the output of a health check, and for the exit codes of an image for another architecture,
    /// unless the scheduler has checked the platform.
    pub fn needs_exit_details(&self) -> bool {
        let has_check = matches!(self.spec.health, TaskHealthCheck::Defined(_));
        self.err.contains("unhealthy container")
            || has_check && matches!(self.state, TaskState::Complete | TaskState::Starting)
            || matches!(self.exit_code, Some(1 | 255)) && self.spec.platforms.is_empty()
    }

    /// Returns the task's error with its innermost reason first.
    pub fn reason(&self) -> String {
        task_reason(&self.err)
    }

    /// Returns the key of the slot that the task occupies.
    pub fn slot_key(&self) -> SlotKey<'_> {
        (self.slot, if self.slot == 0 { self.node.as_ref() } else { None })
    }

    /// Returns true if the container was created but failed to start, so it has no logs. Such a
    /// task has a container ID and exit code 127 or 128 (measured).
    pub fn never_started(&self) -> bool {
        self.err.starts_with("starting container failed")
    }

    /// Returns true if the task was orphaned because its node was removed with `docker node rm`.
    pub fn was_orphaned_by_node_removal(&self) -> bool {
        const NODE_DELETED: &str = "Task belonged to a node that has been deleted";
        self.state == TaskState::Orphaned
            && (&*self.message == NODE_DELETED || &*self.err == NODE_DELETED)
    }

    /// Returns true if the task is marked failed or rejected through no fault of its own.
    ///
    /// This happens when a drain or an update interrupts its start, when its engine is stopping or
    /// has just started, and when it is evicted after a node change (all measured).
    pub fn was_canceled(&self) -> bool {
        let patterns = [
            "context canceled",
            "cannot create a swarm scoped network when swarm is not active",
            "error while removing network: unknown network",
        ];
        self.was_evicted()
            || self.err.ends_with(patterns[0])
            || patterns[1..].iter().any(|patterns| self.err.contains(patterns))
    }

    /// Returns true if the task was stopped because its node no longer meets its constraints. The
    /// task is marked rejected even if it had been running for a long time (measured).
    pub fn was_evicted(&self) -> bool {
        self.err.contains("assigned node no longer meets constraints")
    }

    /// Returns true if the task failed for a reason other than being canceled.
    pub fn failed(&self) -> bool {
        self.state.is_failure() && !self.was_canceled()
    }

    /// Returns true if the task failed in a way that is typical of an engine restart, with exit
    /// code 255 or a missing container.
    pub fn looks_like_engine_restart(&self) -> bool {
        let is_lost = self.exit_code == Some(255) || self.err.starts_with("No such container: ");
        self.state == TaskState::Failed && is_lost
    }

    /// Returns the image reference without its digest.
    pub fn image_tag(&self) -> &str {
        self.spec.image.split_once('@').map_or(&self.spec.image, |(tag, _)| tag)
    }
}
