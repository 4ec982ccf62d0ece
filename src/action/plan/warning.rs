//! The warnings of service and node plans.
//!
//! A warning is a typed value. Safety checks use its [`Severity`] and its [`WarningKey`], so the
//! text in the `Display` implementations can change freely.

use std::{
    fmt,
    mem::{Discriminant, discriminant},
    time::Duration,
};

use super::{
    Adjustment, NewFault, OverlapCause, Shortage, Starts, VolumeChange, command::quote_arg,
};
use crate::{
    cluster::{
        Affected, NoRestart, NodeState, RegistryError, StartFirstConflict, UpdateState,
        spec::SpecFault,
    },
    text::{format_duration_exact, name_list, pluralize},
};

/// The length of `sha256:` plus the 12 digits that Docker shows of a digest.
pub(super) const SHORT_DIGEST_LEN: usize = 19;

/// How much attention a warning needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Useful to know, but not harmful.
    Note,
    /// The change may not do what the operator expects.
    Caution,
    /// The change may cause an outage or lose data. The operator must type a name to confirm it.
    Danger,
}

/// A risk, and the object that it applies to.
#[derive(Clone, Debug, PartialEq)]
pub struct Warning {
    /// The object's name. Only set in a plan that changes several objects.
    pub object: Option<String>,
    pub risk: Risk,
}

/// Identifies a warning across two versions of a plan. It ignores counts and error texts, which
/// change constantly in a busy Swarm.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WarningKey {
    object: Option<String>,
    kind: Discriminant<Risk>,
    severity: u8,
    /// The affected service, if the risk names one.
    service: Option<String>,
}

/// What happens to a service whose tasks are evicted from a node, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// All running tasks stop, and no other node can run them.
    Outage,
    /// Some running tasks stop, and no other node can run them.
    ReplicasUnplaced,
    /// The tasks are not running yet, and no other node can run them.
    CannotStart,
    /// All running tasks stop until their replacements start.
    Interruption,
    /// A global service loses its only task.
    LastGlobalTask,
    /// Fewer than half of the replicas keep running during the move.
    MostReplicasMove,
    /// Some replicas move while the others keep running.
    SomeReplicasMove,
}

/// What the engine does when a task fails during an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    Pause,
    RollBack,
}

/// A consequence of a change that the operator should know before applying it.
#[derive(Clone, Debug, PartialEq)]
pub enum Risk {
    /// The named lists can't be read, so the prediction is incomplete.
    IncompleteData {
        lists: String,
    },

    /// The engine stores a field differently from how it is sent.
    FieldAdjusted(Adjustment),
    /// New driver options do not apply to a volume that already exists.
    VolumeOptionsIgnored(VolumeChange),
    /// The subnet of a new network overlaps one of `network`.
    SubnetOverlaps {
        subnet: ipnet::IpNet,
        network: String,
    },
    /// The subnet of a new network contains the address of `node`.
    SubnetHidesNode {
        subnet: ipnet::IpNet,
        node: String,
    },
    /// A network has fewer addresses than its tasks, virtual IPs and nodes need.
    SubnetTooSmall {
        network: String,
        needed: u64,
        capacity: u64,
    },
    /// The change introduces a fault that keeps the service's tasks from working.
    FaultInSpec {
        service: String,
        fault: SpecFault,
    },
    /// The source of a bind mount does not exist on `nodes`, which may get a task.
    BindSourceMissing {
        service: String,
        path: String,
        nodes: Vec<String>,
    },
    /// The copy of the image on `nodes` was built for an architecture that they don't have.
    ImageForOtherPlatform {
        service: String,
        image: String,
        architecture: String,
        nodes: Vec<String>,
    },
    /// A new service can write to a volume that `service` mounts.
    VolumeShared {
        volume: String,
        service: String,
    },

    /// The change breaks a route or a dependency.
    Miswired(Box<NewFault>),
    /// These sites and clients depend on the services that go down.
    Affects(Affected),

    AllReplicasStop,
    DownUntilStarted,
    NextRunCanceled,
    JobScaledToZero,
    /// An evicted service is pinned to the node with its local volume.
    MovableWithData {
        service: String,
    },
    /// A replacement task may start on a node that does not have the volume's data.
    VolumeMayMove {
        service: String,
        volume: String,
        /// The constraint that would keep the service with its data, if there is one.
        pin: Option<String>,
        /// The other nodes on which earlier tasks used the volume.
        other_copies: Vec<String>,
    },
    /// A service no longer has the volume with its data at `path`.
    VolumeUnmounted {
        service: String,
        volume: String,
        path: String,
    },
    /// A service gets a volume that exists only on `nodes`, and may start on another node.
    VolumeExistsElsewhere {
        service: String,
        volume: String,
        nodes: Vec<String>,
        pin: Option<String>,
    },
    /// A service starts the same program as `other`, on storage that `other` had to itself.
    SecondServer {
        service: String,
        other: String,
        mount: String,
    },
    /// The label `skep.overlap` has a value that skep ignores.
    UnknownLabelValue {
        service: String,
        value: String,
    },
    /// The change removes the constraint that a start added.
    PinRemoved {
        service: String,
        volume: String,
        pin: String,
    },
    /// A stop records the node that has the service's local volume.
    DataNodeRecorded {
        service: String,
        volume: String,
        node: String,
    },
    /// A start pins the service to the node that the stop recorded.
    StartPins {
        service: String,
        pin: String,
    },
    /// Two copies of a service run at the same time, although only one may.
    CopiesOverlap {
        service: String,
        /// The volume or host path that both write to, or `None` if only a label forbids it.
        mount: Option<String>,
        cause: OverlapCause,
    },
    /// Stopped tasks take the data in their anonymous volumes with them.
    AnonymousVolumeLost {
        service: String,
        paths: Vec<String>,
        /// True if the service has no other replica that could hold the data.
        is_only_copy: bool,
    },
    /// Nodes that may get a new task lack its image and can't pull it.
    ImageUnavailable {
        service: String,
        image: String,
        nodes: Vec<String>,
        reason: String,
        starts: Starts,
        /// The constraint for the only node that has the image, if there is exactly one.
        pin: Option<String>,
    },
    /// A rollback returns to a tag that names, or may name, a newer build by now.
    TagMoved {
        service: String,
        image: String,
        /// The ID of the image that the earlier tasks ran, if a node still has it.
        earlier_build: Option<String>,
    },
    /// Tasks may restart on another node, which has their bind-mounted files only if the path
    /// is on shared storage.
    BindMountsStay {
        services: Vec<String>,
    },
    /// Running tasks keep their old ports. The orchestrator does not replace a task that differs
    /// from the spec only in its placement, even if the ports changed too.
    PortsNotApplied {
        tasks: u64,
    },
    /// Some tasks will find no node.
    Unschedulable(Shortage),
    /// The update stops every running task, and no replacement can be placed.
    UpdateCausesOutage,
    /// A start-first update can't place new tasks while the old ones run.
    NoCapacityForStartFirst(Shortage),
    StartFirstBlocked {
        reason: StartFirstConflict,
        stop_first_works: bool,
    },
    /// The engine waits forever for tasks that don't fit on any node.
    UpdateCannotFinish {
        is_rollback: bool,
        is_certain: bool,
        capacity: u64,
        desired: u64,
        can_scale: bool,
    },
    /// New tasks have the same spec as tasks that are failing.
    NewTasksFail {
        service: String,
        error: String,
        is_certain: bool,
    },

    UpdatePaused {
        state: UpdateState,
        message: String,
    },
    UpdateInProgress(UpdateState),
    ResumesPausedUpdate {
        tasks: u64,
    },
    CanaryAdvances,
    CanarySchedule {
        tasks: u64,
        monitor: Duration,
        total: Duration,
    },
    CanaryHasOneTask {
        monitor: Duration,
    },
    CanaryPolicyStays,
    RollbackTargetReplaced,

    JobRerun {
        completed: u64,
    },
    OneShotRerun {
        tasks: u64,
    },
    ScheduledRunStartsEarly {
        tasks: u64,
    },
    /// The engine counts a clean exit during the monitor period as a failed update.
    EarlyExitFailsUpdate {
        monitor: Duration,
        on_failure: OnFailure,
    },

    OldDigestDropped {
        digest: String,
    },
    ImageNotPinned {
        image: String,
    },
    /// The registry did not return the image's manifest.
    ImageUnresolved {
        registry: String,
        error: RegistryError,
        /// True if the user supplied a digest.
        is_pinned: bool,
    },
    LoginUnreadable {
        registry: String,
        reason: String,
    },
    /// The user's registry credentials are sent with the write.
    LoginStored {
        registry: String,
    },
    ImageNotRunning {
        image: String,
    },
    ImageFailedBefore {
        image: String,
        error: String,
    },

    RollbackKeepsFailingImage {
        image: String,
        error: String,
    },
    RollbackTargetNeverRan {
        running: String,
        target: String,
    },
    RollbackUndoesRollback {
        error: Option<String>,
    },
    RollbackTargetWasFailing {
        error: String,
    },
    RollbackChangesScale {
        from: u64,
        to: u64,
    },

    ServiceRemoved,
    DeployRecreatesService {
        stack: String,
    },
    UndoEndsWithSession,
    VolumesRemain {
        volumes: Vec<String>,
    },
    ContentLost {
        kind: &'static str,
    },
    RollbackNeedsObject {
        kind: &'static str,
    },

    Evicted {
        impact: Impact,
        services: Vec<String>,
    },
    /// The restart policy prevents a replacement for an evicted task.
    NotRestarted {
        service: String,
        reason: NoRestart,
    },
    ConstraintsViolated {
        services: Vec<String>,
    },
    /// Stopping a task counts as a failure of the update that created it.
    UpdateInterrupted {
        service: String,
        is_rollback: bool,
        on_failure: OnFailure,
        is_certain: bool,
    },
    NoOtherNode,
    ManagerNeededForQuorum {
        node: String,
        remaining: usize,
        total: usize,
        needed: usize,
    },
    UnreachableManager(NodeState),
    EvenManagerCount(usize),
    NoFaultTolerance {
        remaining: usize,
        total: usize,
    },
    LeaderElection,
    NodeMayBeRunning(NodeState),
    /// skep is connected to the manager that is demoted, and will use another one.
    ConnectionMoves {
        to: Option<String>,
    },
    /// skep is connected to the manager that is demoted, and can't use any of the others.
    ConnectionLost {
        other_managers: Vec<String>,
    },
}

impl From<Risk> for Warning {
    fn from(risk: Risk) -> Self {
        Self { object: None, risk }
    }
}

impl Warning {
    pub fn severity(&self) -> Severity {
        self.risk.severity()
    }

    /// Returns one key for each service that the warning names, or a single key if it names none.
    pub fn keys(&self) -> Vec<WarningKey> {
        let key = |service: Option<&String>| WarningKey {
            object: self.object.clone(),
            kind: discriminant(&self.risk),
            severity: self.severity() as u8,
            service: service.cloned(),
        };
        match &self.risk {
            Risk::Evicted { services, .. }
            | Risk::ConstraintsViolated { services }
            | Risk::BindMountsStay { services } => {
                services.iter().map(|service| key(Some(service))).collect()
            }
            Risk::Miswired(new) => vec![key(Some(&new.fault.service_name.to_string()))],
            risk => vec![key(risk.service())],
        }
    }
}

impl Risk {
    /// Returns the service that the message names, if it names exactly one.
    pub fn service(&self) -> Option<&String> {
        match self {
            Self::VolumeMayMove { service, .. }
            | Self::MovableWithData { service }
            | Self::FaultInSpec { service, .. }
            | Self::BindSourceMissing { service, .. }
            | Self::ImageForOtherPlatform { service, .. }
            | Self::PinRemoved { service, .. }
            | Self::UnknownLabelValue { service, .. }
            | Self::VolumeUnmounted { service, .. }
            | Self::VolumeExistsElsewhere { service, .. }
            | Self::SecondServer { service, .. }
            | Self::DataNodeRecorded { service, .. }
            | Self::StartPins { service, .. }
            | Self::CopiesOverlap { service, .. }
            | Self::AnonymousVolumeLost { service, .. }
            | Self::ImageUnavailable { service, .. }
            | Self::TagMoved { service, .. }
            | Self::NewTasksFail { service, .. }
            | Self::NotRestarted { service, .. }
            | Self::UpdateInterrupted { service, .. } => Some(service),
            _ => None,
        }
    }

    pub fn severity(&self) -> Severity {
        match self {
            Self::CopiesOverlap { cause: OverlapCause::SlowStop, .. }
            | Self::ImageUnavailable { starts: Starts::Additions, .. }
            | Self::TagMoved { earlier_build: None, .. }
            | Self::UnknownLabelValue { .. }
            | Self::AnonymousVolumeLost { is_only_copy: false, .. } => Severity::Caution,

            Self::AllReplicasStop
            | Self::CopiesOverlap { .. }
            | Self::ImageUnavailable { .. }
            | Self::TagMoved { .. }
            | Self::PinRemoved { .. }
            | Self::AnonymousVolumeLost { .. }
            | Self::VolumeUnmounted { .. }
            | Self::VolumeExistsElsewhere { .. }
            | Self::SecondServer { .. }
            | Self::DownUntilStarted
            | Self::VolumeMayMove { .. }
            | Self::UpdateCausesOutage
            | Self::ResumesPausedUpdate { .. }
            | Self::ImageFailedBefore { .. }
            | Self::RollbackKeepsFailingImage { .. }
            | Self::RollbackTargetNeverRan { .. }
            | Self::ServiceRemoved
            | Self::ContentLost { .. }
            | Self::NotRestarted { .. }
            | Self::ConstraintsViolated { .. }
            | Self::NoOtherNode
            | Self::UnreachableManager(_)
            | Self::NoFaultTolerance { .. }
            | Self::ConnectionLost { .. } => Severity::Danger,

            Self::IncompleteData { .. }
            | Self::VolumeOptionsIgnored(_)
            | Self::VolumeShared { .. }
            | Self::SubnetOverlaps { .. }
            | Self::SubnetHidesNode { .. }
            | Self::SubnetTooSmall { .. }
            | Self::FaultInSpec { .. }
            | Self::BindSourceMissing { .. }
            | Self::ImageForOtherPlatform { .. }
            | Self::BindMountsStay { .. }
            | Self::PortsNotApplied { .. }
            | Self::NextRunCanceled
            | Self::JobScaledToZero
            | Self::Unschedulable(_)
            | Self::NoCapacityForStartFirst(_)
            | Self::StartFirstBlocked { .. }
            | Self::UpdateCannotFinish { .. }
            | Self::NewTasksFail { .. }
            | Self::UpdateInProgress(_)
            | Self::CanaryAdvances
            | Self::JobRerun { .. }
            | Self::OneShotRerun { .. }
            | Self::ScheduledRunStartsEarly { .. }
            | Self::EarlyExitFailsUpdate { .. }
            | Self::ImageUnresolved { .. }
            | Self::LoginUnreadable { .. }
            | Self::ImageNotRunning { .. }
            | Self::RollbackUndoesRollback { .. }
            | Self::RollbackTargetWasFailing { .. }
            | Self::RollbackChangesScale { .. }
            | Self::RollbackNeedsObject { .. }
            | Self::UpdateInterrupted { .. }
            | Self::ManagerNeededForQuorum { .. }
            | Self::EvenManagerCount(_)
            | Self::LeaderElection
            | Self::NodeMayBeRunning(_) => Severity::Caution,

            Self::DataNodeRecorded { .. }
            | Self::StartPins { .. }
            | Self::CanarySchedule { .. }
            | Self::CanaryHasOneTask { .. }
            | Self::CanaryPolicyStays
            | Self::UpdatePaused { .. }
            | Self::FieldAdjusted(_)
            | Self::RollbackTargetReplaced
            | Self::OldDigestDropped { .. }
            | Self::ImageNotPinned { .. }
            | Self::LoginStored { .. }
            | Self::DeployRecreatesService { .. }
            | Self::UndoEndsWithSession
            | Self::MovableWithData { .. }
            | Self::VolumesRemain { .. }
            | Self::ConnectionMoves { .. } => Severity::Note,

            Self::Miswired(new) if new.is_regression => Severity::Danger,
            Self::Miswired(_) | Self::Affects(_) => Severity::Caution,

            Self::Evicted { impact, .. } => match impact {
                Impact::Outage
                | Impact::ReplicasUnplaced
                | Impact::CannotStart
                | Impact::Interruption => Severity::Danger,
                Impact::LastGlobalTask | Impact::MostReplicasMove => Severity::Caution,
                Impact::SomeReplicasMove => Severity::Note,
            },
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(object) = self.object.as_ref().filter(|name| self.risk.service() != Some(name))
        {
            write!(f, "{object}: ")?;
        }
        self.risk.fmt(f)
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message())
    }
}

impl Risk {
    fn message(&self) -> String {
        let list = |names: &[String]| name_list(names.iter().map(String::as_str));
        match self {
            Self::IncompleteData { lists } => {
                format!("This plan may be incomplete because skep can't read all {lists}.")
            }
            Self::FieldAdjusted(adjustment) => adjustment.to_string(),
            Self::VolumeOptionsIgnored(change) => change.to_string(),
            Self::SubnetOverlaps { subnet, network } => {
                format!(
                    "No task can start on this network, because {subnet} overlaps a subnet of {network}."
                )
            }
            Self::SubnetHidesNode { subnet, node } => {
                format!("Tasks on this network can't reach {node} or other hosts in {subnet}.")
            }
            Self::SubnetTooSmall { network, needed, capacity } => format!(
                "Some tasks can't start, because network {network} has {capacity} addresses and \
                 needs at least {needed}. Use a larger subnet."
            ),
            Self::FaultInSpec { service, fault } => {
                format!("{service} may fail: {fault}. To fix it, {}.", fault.fix())
            }
            Self::BindSourceMissing { service, path, nodes } => format!(
                "{service} can't start on {}, where {path} does not exist. Swarm doesn't create \
                 bind sources.",
                list(nodes)
            ),
            Self::ImageForOtherPlatform { service, image, architecture, nodes } => format!(
                "{service} can't run on {} without emulation, because {image} is built for \
                 {architecture}.",
                list(nodes)
            ),
            Self::VolumeShared { volume, service } => {
                format!(
                    "This service can change the data of {service}. Both mount the volume {volume}."
                )
            }
            Self::MovableWithData { service } => {
                format!(
                    "To run {service} on another node with its data, use 'skep service move' first."
                )
            }
            Self::Miswired(new) => new.message(),
            Self::Affects(affected) => format!("The downtime affects {affected}."),
            Self::AllReplicasStop => "The service goes down because all replicas stop.".into(),
            Self::DownUntilStarted => "A stopped service is down until you start it.".into(),
            Self::NextRunCanceled => "The next scheduled run will not start.".into(),
            Self::JobScaledToZero => "The job will not run any tasks.".into(),
            Self::VolumeMayMove { service, volume, pin, other_copies } => {
                let hint = match pin {
                    Some(pin) => format!(" Pin it with {pin}."),
                    None if other_copies.is_empty() => {
                        " To take the data along, use 'skep service move'.".to_owned()
                    }
                    None => {
                        format!(" Its data may be on {}, where it ran before.", list(other_copies))
                    }
                };
                format!(
                    "{service} uses the local volume {volume} and starts empty if it moves.{hint}"
                )
            }
            Self::VolumeUnmounted { service, volume, path } => format!(
                "{service} no longer finds its data in {path}. The data stays in the volume {volume}."
            ),
            Self::VolumeExistsElsewhere { service, volume, nodes, pin } => format!(
                "{service} may start empty, because the local volume {volume} exists only on {}.{}",
                list(nodes),
                pin.as_ref().map(|pin| format!(" Pin it with {pin}.")).unwrap_or_default()
            ),
            Self::SecondServer { service, other, mount } => format!(
                "{service} and {other} may write to {mount} at once and corrupt it. Stop {other} first."
            ),
            Self::UnknownLabelValue { service, value } => format!(
                "The label skep.overlap={value} of {service} is ignored. Use never or allow."
            ),
            Self::PinRemoved { service, volume, pin } => format!(
                "{service} loses its pin to the local volume {volume}, and starts empty if it moves. \
                 Keep the constraint {pin}."
            ),
            Self::DataNodeRecorded { service, volume, node } => {
                format!("The volume {volume} is on {node}. A start pins {service} to that node.")
            }
            Self::StartPins { service, pin } => {
                format!("{service} is pinned to the node with its local volume ({pin}).")
            }
            Self::CopiesOverlap { service, mount, cause } => {
                let consequence = match mount {
                    Some(path) if path.starts_with('/') => {
                        format!("write to {path} at once and corrupt it")
                    }
                    Some(volume) => format!("write to the volume {volume} at once and corrupt it"),
                    None => "run at once, despite skep.overlap=never".to_owned(),
                };
                let advice = match cause {
                    OverlapCause::StartFirst => "Change the order from start-first to stop-first.",
                    OverlapCause::SlowStop => "Swarm waits only 60s for the old task to stop.",
                    OverlapCause::ScaleUp => "If that is safe, add the label skep.overlap=allow.",
                };
                format!("Two copies of {service} may {consequence}. {advice}")
            }
            Self::AnonymousVolumeLost { service, paths, .. } => format!(
                "{service} loses its data in {}. An anonymous volume does not outlast its task. Use \
                 a named volume.",
                list(paths)
            ),
            Self::ImageUnavailable { service, image, nodes, reason, starts, .. } => {
                let nodes = list(nodes);
                let consequence = match starts {
                    Starts::Later => format!("{service} can't be started again"),
                    _ => format!("New tasks of {service} fail on {nodes}"),
                };
                format!(
                    "{consequence}. The image {image} is missing and can't be pulled: {reason}. Use 'skep image copy'."
                )
            }
            Self::TagMoved { service, image, earlier_build: Some(id) } => format!(
                "{service} does not get its earlier build back, because {image} now names a newer \
                 one. The earlier build is {}.",
                id.get(..SHORT_DIGEST_LEN).unwrap_or(id)
            ),
            Self::TagMoved { service, image, earlier_build: None } => format!(
                "This only restarts {service}. If {image} was rebuilt, it still runs the new build."
            ),
            Self::BindMountsStay { services } => format!(
                "Tasks of {} may move without their bind-mounted files, unless those are on shared storage.",
                list(services)
            ),
            Self::PortsNotApplied { tasks } => format!(
                "{} the old ports. Docker skips port changes after a placement change. Force an update to apply them.",
                pluralize(*tasks, "running task keeps", "running tasks keep"),
            ),
            Self::Unschedulable(shortage) => format!("{}: {shortage}.", shortage.consequence()),
            Self::UpdateCausesOutage => {
                "The service goes down because its tasks stop and no replacement can start.".into()
            }
            Self::NoCapacityForStartFirst(shortage) => {
                format!("With start-first, no new task fits next to the old ones: {shortage}.")
            }
            Self::StartFirstBlocked { reason, stop_first_works } => format!(
                "The start-first update will hang: {}.{}",
                reason.explain(),
                if *stop_first_works { " Use stop-first." } else { "" }
            ),
            Self::UpdateCannotFinish { is_rollback, is_certain, capacity, desired, can_scale } => {
                format!(
                    "The {} {} finish because only {capacity} of {desired} tasks fit. {} capacity first.",
                    if *is_rollback { "rollback" } else { "update" },
                    if *is_certain { "can't" } else { "may not" },
                    if *can_scale { format!("Scale to {capacity} or add") } else { "Add".into() },
                )
            }
            Self::NewTasksFail { service, error, is_certain: true } => {
                format!("New tasks of {service} will fail like the last one did: {error}")
            }
            Self::NewTasksFail { service, error, is_certain: false } => {
                format!("New tasks of {service} will probably fail like a recent one: {error}")
            }
            Self::UpdatePaused { state, message } => {
                let action = if *state == UpdateState::Paused { "update" } else { "rollback" };
                match message.split_once("due to failure or early termination of task ") {
                    Some((_, task)) => {
                        // A task that the manager has pruned has only an ID, which has no slot.
                        let task = if task.contains('.') { task } else { "a task" };
                        format!("The last {action} paused because {task} failed or stopped early.")
                    }
                    None => format!("The last {action} is paused: {message}"),
                }
            }
            Self::UpdateInProgress(state) => format!(
                "This change supersedes the {} that is in progress.",
                if *state == UpdateState::Updating { "update" } else { "rollback" }
            ),
            Self::ResumesPausedUpdate { tasks } => format!(
                "This resumes the paused update and replaces {} on the old spec.",
                pluralize(*tasks, "task that is still", "tasks that are still")
            ),
            Self::CanaryAdvances => {
                "A canary rollout is in progress. This change replaces its next task immediately."
                    .into()
            }
            Self::CanarySchedule { tasks, monitor, total } => format!(
                "Swarm updates {tasks} tasks, one every {0}, and watches the last for an extra {0} \
                 ({1} in total). A leader change or another update skips the wait.",
                format_duration_exact(*monitor),
                format_duration_exact(*total)
            ),
            Self::CanaryHasOneTask { monitor } => format!(
                "The canary is the only task. Swarm rolls back if it fails within {}.",
                format_duration_exact(*monitor)
            ),
            Self::CanaryPolicyStays => {
                "The canary update policy stays in place afterward. skep offers to restore the \
                 original."
                    .into()
            }
            Self::RollbackTargetReplaced => {
                "After this, `docker service rollback` restores only the update policy.".into()
            }
            Self::JobRerun { completed } => format!(
                "Any change reruns the whole job, including {}.",
                pluralize(*completed, "completed task", "completed tasks")
            ),
            Self::OneShotRerun { tasks } => format!(
                "{} again.",
                pluralize(*tasks, "task that has finished runs", "tasks that have finished run")
            ),
            Self::ScheduledRunStartsEarly { tasks } => format!(
                "{} now instead of waiting for the next scheduled run.",
                pluralize(*tasks, "task starts", "tasks start")
            ),
            Self::EarlyExitFailsUpdate { monitor, on_failure } => format!(
                "If a task exits within {}, even with code 0, Swarm {}.",
                format_duration_exact(*monitor),
                match on_failure {
                    OnFailure::RollBack => "rolls back and runs it again with the old spec",
                    OnFailure::Pause => "pauses the update and the other tasks may not run",
                }
            ),
            Self::OldDigestDropped { digest } => {
                format!("The digest {digest}… is removed because it would keep the old image.")
            }
            Self::ImageNotPinned { image } => {
                format!("{image} has no digest, so nodes may run different images.")
            }
            Self::ImageUnresolved { registry, error, is_pinned } => {
                let consequence = if *is_pinned { "unverified" } else { "unpinned" };
                let hint = match error {
                    RegistryError::LoginRequired | RegistryError::LoginRejected => {
                        format!(" Run `docker login {}`.", quote_arg(registry))
                    }
                    _ => String::new(),
                };
                format!("The image from {registry} stays {consequence}: {error}.{hint}")
            }
            Self::LoginUnreadable { registry, reason } => {
                format!("Your login for {registry} is not sent: {reason}")
            }
            Self::LoginStored { registry } => {
                format!("The service stores your login for {registry}, so that nodes can pull.")
            }
            Self::ImageNotRunning { image } => {
                format!("No task runs {image}. New tasks fail if nodes can't pull it.")
            }
            Self::ImageFailedBefore { image, error } => {
                format!("The last task that used {image} failed: {error}")
            }
            Self::RollbackKeepsFailingImage { image, error } => {
                format!("The rollback keeps the image {image}, whose last task failed: {error}")
            }
            Self::RollbackTargetNeverRan { running, target } => format!(
                "The previous spec ({target}) may fail too. Its rollout never finished, and tasks \
                 still run an older spec ({running})."
            ),
            Self::RollbackUndoesRollback { error: None } => {
                "This returns to the spec that was rolled back.".into()
            }
            Self::RollbackUndoesRollback { error: Some(error) } => {
                format!("This returns to the spec that was rolled back. Its tasks failed: {error}")
            }
            Self::RollbackTargetWasFailing { error } => {
                format!("The previous spec was failing when it was replaced: {error}")
            }
            Self::RollbackChangesScale { from, to } => {
                format!("The rollback changes the replica count from {from} to {to}.")
            }
            Self::ServiceRemoved => "The service goes down.".into(),
            Self::DeployRecreatesService { stack } => {
                format!("The next deploy of stack {stack} recreates this service.")
            }
            Self::UndoEndsWithSession => {
                "Only the UI can undo this, and only until you quit it.".into()
            }
            Self::VolumesRemain { volumes } => {
                format!("Volumes stay on their nodes: {}.", list(volumes))
            }
            Self::ContentLost { kind } => format!("The {kind}'s content can't be recovered."),
            Self::RollbackNeedsObject { kind } => {
                format!(
                    "A service can no longer roll back, because its previous spec uses this {kind}."
                )
            }
            Self::Evicted { impact, services } => impact.message(&list(services), services.len()),
            Self::NotRestarted { service, reason } => {
                format!("{service} gets no replacement task because {reason}.")
            }
            Self::ConstraintsViolated { services } => format!(
                "Tasks of {} stop because the node no longer meets their constraints.",
                list(services)
            ),
            Self::UpdateInterrupted { service, is_rollback, on_failure, is_certain } => format!(
                "This {} the {} of {service} that is in progress.",
                match (on_failure, is_certain) {
                    (OnFailure::RollBack, true) => "rolls back",
                    (OnFailure::RollBack, false) => "may roll back",
                    (OnFailure::Pause, true) => "pauses",
                    (OnFailure::Pause, false) => "may pause",
                },
                if *is_rollback { "rollback" } else { "update" }
            ),
            Self::NoOtherNode => {
                "All tasks on this node stay down because no other node is ready and active.".into()
            }
            Self::ManagerNeededForQuorum { node, total: 1, .. } => {
                format!("{node} is the only manager. Don't shut it down after the drain.")
            }
            Self::ManagerNeededForQuorum { node, remaining, total, needed } => format!(
                "Don't shut {node} down after the drain. That leaves {remaining} of {total} \
                 managers, and quorum needs {needed}."
            ),
            Self::UnreachableManager(state) => {
                format!("The node is {state}. An unreachable manager weakens the quorum.")
            }
            Self::EvenManagerCount(total) => format!(
                "{total} managers are no more fault tolerant than {}. Use an odd number.",
                total - 1
            ),
            Self::NoFaultTolerance { remaining, total } => format!(
                "One more manager failure would lose quorum ({remaining} of {total} managers reachable)."
            ),
            Self::LeaderElection => {
                "This node is the leader. The Swarm accepts no changes until it elects a new one."
                    .into()
            }
            Self::NodeMayBeRunning(state) => format!(
                "The node is {state}. If it is still running, its tasks will be duplicated. Wait \
                 until it is down."
            ),
            Self::ConnectionMoves { to } => format!(
                "skep is connected to this manager and will switch to {}.",
                to.as_deref().unwrap_or("another one")
            ),
            Self::ConnectionLost { other_managers } => format!(
                "skep will lose its only connection to this Swarm. First connect to another \
                 manager with -H: {}.",
                other_managers.join(", ")
            ),
        }
    }
}

impl Impact {
    /// Describes the impact on the `number` services listed in `names`.
    fn message(self, names: &str, number: usize) -> String {
        let verb = |singular, plural| if number == 1 { singular } else { plural };
        let pronoun = verb("it", "them");
        match self {
            Self::Outage => {
                format!(
                    "{names} {} down because no other node can run {pronoun}.",
                    verb("goes", "go")
                )
            }
            Self::ReplicasUnplaced => {
                format!("{names} {} replicas that fit on no other node.", verb("loses", "lose"))
            }
            Self::CannotStart => {
                format!("{names} can't start because no other node can run {pronoun}.")
            }
            Self::Interruption => {
                format!("{names} {} down until rescheduled.", verb("is", "are"))
            }
            Self::LastGlobalTask => format!("{names} {} on no other node.", verb("runs", "run")),
            Self::MostReplicasMove => {
                format!("{names} {} below half capacity until rescheduled.", verb("drops", "drop"))
            }
            Self::SomeReplicasMove => format!(
                "{names} {} up with fewer replicas until rescheduled.",
                verb("stays", "stay")
            ),
        }
    }
}
