//! The warnings of service and node plans.
//!
//! A warning is a typed value. Safety checks use its [`Severity`] and its [`WarningKey`], so the
//! text in the `Display` implementations can change freely.

mod advice;
mod causes;
mod consequence;
mod loss;
pub(super) mod message;
mod notices;
mod severity;
pub(super) mod shortage;

use std::{
    mem::{Discriminant, discriminant},
    time::Duration,
};

use skep_cluster::{
    NodeState, RegistryError, UpdateState,
    scheduling::{NoRestart, StartFirstConflict},
    spec::SpecFault,
    wiring::Affected,
};

pub(super) use self::notices::notices;
pub use self::{
    advice::{Addition, Advice, Notation},
    causes::{NewFault, OverlapCause, Starts},
    consequence::Consequence,
    loss::{DataLoss, Loss, LossCause},
    shortage::Shortage,
};
use crate::spec::{Adjustment, RejectedValue, VolumeChange};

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
    /// True if the harm outlasts the tasks that happen to be running.
    is_lasting: bool,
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

/// Whether a service has a login of its own for a new image. The engine never reveals that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnLogin {
    /// The service is new, or its current image is from another registry.
    Missing,
    /// The current image is from another repository of the same registry.
    Possible,
    /// The current image is from the same repository.
    Likely,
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
    /// A flag such as `--env-rm` removes nothing.
    RemovalMatchesNothing {
        flag: &'static str,
        value: String,
        /// The value that would remove what the user probably meant.
        suggestion: Option<String>,
    },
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
    /// The engines on `nodes`, which may get a task, can't start a container with `value`.
    ValueRejected {
        service: String,
        value: RejectedValue,
        nodes: Vec<String>,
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
    /// A running task uses more bytes of memory than the new limit allows.
    MemoryLimitTooLow {
        service: String,
        limit: u64,
        usage: u64,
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
    DataLeft(Box<DataLoss>),
    /// A stopped service starts on a node that doesn't have its local volume.
    VolumeGone {
        service: String,
        volume: String,
    },
    /// A service shares a local volume with `others`, and may run on a different node.
    VolumeSplit {
        service: String,
        volume: String,
        others: Vec<String>,
        /// The constraint that would keep the service with the others, if there is one.
        pin: Option<String>,
    },
    /// A service starts the same program as `other`, on storage that `other` had to itself.
    SecondServer {
        service: String,
        other: String,
        mount: String,
        advice: Vec<Advice>,
    },
    /// The label `skep.overlap` has a value that skep ignores.
    UnknownLabelValue {
        service: String,
        value: String,
    },
    /// One of skep's labels is set on the containers, where skep doesn't look for it.
    LabelOnContainers {
        service: String,
        label: &'static str,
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
        advice: Vec<Advice>,
    },
    /// skep stops a service and waits for its task before the update, because Swarm would not wait
    /// for the whole `grace` period.
    StopsFirst {
        service: String,
        grace: Duration,
    },
    /// Nodes that may get a new task lack its image and can't pull it.
    ImageUnavailable {
        service: String,
        image: String,
        nodes: Vec<String>,
        reason: String,
        starts: Starts,
        /// True if the spec names a digest, which a copied image does not have.
        has_digest: bool,
        /// The constraint for the only node that has the image, if there is exactly one.
        pin: Option<String>,
    },
    /// Another major version of the image gets the volume or the host path `data`.
    MajorVersionChanges {
        service: String,
        from: u64,
        to: u64,
        data: String,
    },
    /// A rollback returns to a tag that names, or may name, a newer build by now.
    TagMoved {
        service: String,
        image: String,
        /// The ID of the image that the earlier tasks ran, if a node still has it.
        earlier_build: Option<String>,
    },
    /// Running tasks keep their old ports. The orchestrator does not replace a task that differs
    /// from the spec only in its placement, even if the ports changed too.
    PortsNotApplied {
        tasks: u64,
    },
    /// An update of a global service skips the tasks on paused `nodes`.
    PausedNodesKeepOldSpec {
        service: String,
        nodes: Vec<String>,
    },
    /// Activating a node replaces the tasks of global `services` that updates have skipped.
    ActivationReplacesTasks {
        services: Vec<String>,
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
    /// A forced update starts the pinned build again, even if its tag has been pushed since.
    ForceKeepsBuild,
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
    /// The registry serves `image` only with a login, and the write stores none.
    LoginNotStored {
        image: String,
        own_login: OwnLogin,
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
    /// The previous spec has the same task template as the current one, whose tasks fail.
    RollbackKeepsFailingTasks {
        service: String,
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
    /// No other node meets the constraints of these services.
    LastEligibleNode {
        services: Vec<String>,
    },
    /// These local volumes and host paths stay on a node that is removed.
    DataStaysOnNode {
        places: Vec<String>,
    },
    /// The removal of a node deletes these labels, as `KEY=VALUE`.
    NodeLabelsDeleted {
        labels: Vec<String>,
    },
    /// skep is connected to the manager that is demoted, and will use another one.
    ConnectionMoves {
        to: Option<String>,
    },
    /// skep is connected to the manager that is demoted, and can't use any of the others.
    ConnectionLost {
        other_managers: Vec<String>,
    },
}

impl WarningKey {
    /// Returns the service whose running tasks may be the only reason for the warning. `subject` is
    /// the object of a warning that names none.
    pub(super) fn depends_on_tasks_of<'k>(&'k self, subject: Option<&'k str>) -> Option<&'k str> {
        if self.is_lasting {
            return None;
        }
        self.service.as_deref().or(self.object.as_deref()).or(subject)
    }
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
            is_lasting: matches!(
                self.risk.consequence(),
                Some(Consequence::DataLoss | Consequence::BrokenRoute)
            ),
        };
        match &self.risk {
            Risk::Evicted { services, .. }
            | Risk::ConstraintsViolated { services }
            | Risk::ActivationReplacesTasks { services } => {
                services.iter().map(|service| key(Some(service))).collect()
            }
            Risk::Miswired(new) => vec![key(Some(&new.fault.service_name.to_string()))],
            risk => vec![key(risk.service())],
        }
    }
}

impl Risk {
    /// Returns the service that the message names, if it names exactly one. A plan uses this to
    /// decide which service may lose data or fail.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn service(&self) -> Option<&String> {
        match self {
            Self::DataLeft(loss) => Some(&loss.service),
            Self::StopsFirst { service, .. }
            | Self::LabelOnContainers { service, .. }
            | Self::VolumeGone { service, .. }
            | Self::MovableWithData { service }
            | Self::FaultInSpec { service, .. }
            | Self::ValueRejected { service, .. }
            | Self::BindSourceMissing { service, .. }
            | Self::ImageForOtherPlatform { service, .. }
            | Self::MemoryLimitTooLow { service, .. }
            | Self::UnknownLabelValue { service, .. }
            | Self::VolumeSplit { service, .. }
            | Self::SecondServer { service, .. }
            | Self::DataNodeRecorded { service, .. }
            | Self::StartPins { service, .. }
            | Self::CopiesOverlap { service, .. }
            | Self::ImageUnavailable { service, .. }
            | Self::TagMoved { service, .. }
            | Self::MajorVersionChanges { service, .. }
            | Self::PausedNodesKeepOldSpec { service, .. }
            | Self::NewTasksFail { service, .. }
            | Self::NotRestarted { service, .. }
            | Self::UpdateInterrupted { service, .. } => Some(service),
            Self::IncompleteData { .. }
            | Self::FieldAdjusted(_)
            | Self::RemovalMatchesNothing { .. }
            | Self::VolumeOptionsIgnored(_)
            | Self::SubnetOverlaps { .. }
            | Self::SubnetHidesNode { .. }
            | Self::SubnetTooSmall { .. }
            | Self::VolumeShared { .. }
            | Self::Miswired(_)
            | Self::Affects(_)
            | Self::AllReplicasStop
            | Self::DownUntilStarted
            | Self::NextRunCanceled
            | Self::JobScaledToZero
            | Self::PortsNotApplied { .. }
            | Self::ActivationReplacesTasks { .. }
            | Self::Unschedulable(_)
            | Self::UpdateCausesOutage
            | Self::NoCapacityForStartFirst(_)
            | Self::StartFirstBlocked { .. }
            | Self::UpdateCannotFinish { .. }
            | Self::UpdatePaused { .. }
            | Self::UpdateInProgress(_)
            | Self::ResumesPausedUpdate { .. }
            | Self::CanaryAdvances
            | Self::CanarySchedule { .. }
            | Self::CanaryHasOneTask { .. }
            | Self::CanaryPolicyStays
            | Self::RollbackTargetReplaced
            | Self::JobRerun { .. }
            | Self::OneShotRerun { .. }
            | Self::ScheduledRunStartsEarly { .. }
            | Self::EarlyExitFailsUpdate { .. }
            | Self::OldDigestDropped { .. }
            | Self::ForceKeepsBuild
            | Self::ImageNotPinned { .. }
            | Self::ImageUnresolved { .. }
            | Self::LoginUnreadable { .. }
            | Self::LoginStored { .. }
            | Self::LoginNotStored { .. }
            | Self::ImageNotRunning { .. }
            | Self::ImageFailedBefore { .. }
            | Self::RollbackKeepsFailingImage { .. }
            | Self::RollbackTargetNeverRan { .. }
            | Self::RollbackUndoesRollback { .. }
            | Self::RollbackTargetWasFailing { .. }
            | Self::RollbackKeepsFailingTasks { .. }
            | Self::RollbackChangesScale { .. }
            | Self::ServiceRemoved
            | Self::DeployRecreatesService { .. }
            | Self::UndoEndsWithSession
            | Self::VolumesRemain { .. }
            | Self::ContentLost { .. }
            | Self::RollbackNeedsObject { .. }
            | Self::Evicted { .. }
            | Self::ConstraintsViolated { .. }
            | Self::NoOtherNode
            | Self::ManagerNeededForQuorum { .. }
            | Self::UnreachableManager(_)
            | Self::EvenManagerCount(_)
            | Self::NoFaultTolerance { .. }
            | Self::LeaderElection
            | Self::LastEligibleNode { .. }
            | Self::DataStaysOnNode { .. }
            | Self::NodeLabelsDeleted { .. }
            | Self::NodeMayBeRunning(_)
            | Self::ConnectionMoves { .. }
            | Self::ConnectionLost { .. } => None,
        }
    }
}
