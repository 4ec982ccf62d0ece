//! Classifies risks by what users would notice, which decides a plan's verdict.

use super::{Impact, OwnLogin, Risk, Severity};

/// The kind of harm that a risk stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// Tasks stop. The verdict and the table replace the warning.
    Downtime,
    DataLoss,
    FailingTasks,
    BrokenRoute,
}

impl Risk {
    /// Returns the harm that the verdict reports for this risk, or `None` if the risk only has its
    /// own warning.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn consequence(&self) -> Option<Consequence> {
        Some(match self {
            Self::AllReplicasStop
            | Self::DownUntilStarted
            | Self::ServiceRemoved
            | Self::Affects(_)
            | Self::Evicted { impact: Impact::Interruption | Impact::SomeReplicasMove, .. } => {
                Consequence::Downtime
            }

            Self::DataLeft(_)
            | Self::SecondServer { .. }
            | Self::CopiesOverlap { mount: Some(_), .. } => {
                return (self.severity() == Severity::Danger).then_some(Consequence::DataLoss);
            }

            Self::ImageUnavailable { .. }
            | Self::ImageForOtherPlatform { .. }
            | Self::ImageFailedBefore { .. }
            | Self::LoginNotStored { own_login: OwnLogin::Missing, .. }
            | Self::BindSourceMissing { .. }
            | Self::ValueRejected { .. }
            | Self::FaultInSpec { .. }
            | Self::MemoryLimitTooLow { .. }
            | Self::NewTasksFail { .. }
            | Self::RollbackKeepsFailingImage { .. }
            | Self::RollbackTargetNeverRan { .. }
            | Self::RollbackUndoesRollback { error: Some(_) }
            | Self::RollbackTargetWasFailing { .. } => Consequence::FailingTasks,

            Self::Miswired(new) if new.is_regression => Consequence::BrokenRoute,

            // Tasks stop here too, but the warning must stay, because it gives the cause or the
            // extent. The verdict takes the downtime from the service's `Uptime`.
            Self::UpdateCausesOutage
            | Self::NotRestarted { .. }
            | Self::ConstraintsViolated { .. }
            | Self::NoOtherNode
            | Self::Evicted {
                impact:
                    Impact::Outage
                    | Impact::ReplicasUnplaced
                    | Impact::CannotStart
                    | Impact::LastGlobalTask
                    | Impact::MostReplicasMove,
                ..
            } => return None,

            Self::Miswired(_)
            | Self::CopiesOverlap { mount: None, .. }
            | Self::RollbackUndoesRollback { error: None }
            | Self::IncompleteData { .. }
            | Self::FieldAdjusted(_)
            | Self::RemovalMatchesNothing { .. }
            | Self::VolumeOptionsIgnored(_)
            | Self::SubnetOverlaps { .. }
            | Self::SubnetHidesNode { .. }
            | Self::SubnetTooSmall { .. }
            | Self::VolumeShared { .. }
            | Self::NextRunCanceled
            | Self::JobScaledToZero
            | Self::MovableWithData { .. }
            | Self::VolumeSplit { .. }
            | Self::VolumeGone { .. }
            | Self::StopsFirst { .. }
            | Self::LabelOnContainers { .. }
            | Self::UnknownLabelValue { .. }
            | Self::DataNodeRecorded { .. }
            | Self::StartPins { .. }
            | Self::MajorVersionChanges { .. }
            | Self::PausedNodesKeepOldSpec { .. }
            | Self::ActivationReplacesTasks { .. }
            | Self::TagMoved { .. }
            | Self::PortsNotApplied { .. }
            | Self::Unschedulable(_)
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
            | Self::RollbackKeepsFailingTasks { .. }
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
            | Self::RollbackChangesScale { .. }
            | Self::DeployRecreatesService { .. }
            | Self::UndoEndsWithSession
            | Self::VolumesRemain { .. }
            | Self::ContentLost { .. }
            | Self::RollbackNeedsObject { .. }
            | Self::UpdateInterrupted { .. }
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
            | Self::ConnectionLost { .. } => return None,
        })
    }

    /// Returns true if the verdict stands in for this risk's warning.
    pub fn is_in_verdict(&self) -> bool {
        self.consequence() == Some(Consequence::Downtime)
    }
}
