//! Decides how much attention each risk needs.

use super::{Impact, LossCause, OwnLogin, Risk, Severity, Starts};

impl Risk {
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn severity(&self) -> Severity {
        match self {
            Self::DataLeft(loss) => match loss.cause {
                LossCause::ScaledDown | LossCause::NotPinnedYet => Severity::Caution,
                LossCause::Anonymous
                | LossCause::Unmounted
                | LossCause::MayMove
                | LossCause::Moves => Severity::Danger,
            },

            Self::ImageUnavailable { starts: Starts::Additions, .. }
            | Self::TagMoved { earlier_build: None, .. }
            | Self::UnknownLabelValue { .. }
            | Self::LabelOnContainers { .. }
            | Self::VolumeGone { .. } => Severity::Caution,

            Self::AllReplicasStop
            | Self::CopiesOverlap { .. }
            | Self::ImageUnavailable { .. }
            | Self::TagMoved { .. }
            | Self::SecondServer { .. }
            | Self::DownUntilStarted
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
            | Self::VolumeSplit { .. }
            | Self::SubnetOverlaps { .. }
            | Self::SubnetHidesNode { .. }
            | Self::SubnetTooSmall { .. }
            | Self::FaultInSpec { .. }
            | Self::BindSourceMissing { .. }
            | Self::ValueRejected { .. }
            | Self::ImageForOtherPlatform { .. }
            | Self::MemoryLimitTooLow { .. }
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
            | Self::LastEligibleNode { .. }
            | Self::DataStaysOnNode { .. }
            | Self::NodeLabelsDeleted { .. }
            | Self::NodeMayBeRunning(_) => Severity::Caution,

            Self::DataNodeRecorded { .. }
            | Self::StartPins { .. }
            | Self::StopsFirst { .. }
            | Self::MajorVersionChanges { .. }
            | Self::PausedNodesKeepOldSpec { .. }
            | Self::ActivationReplacesTasks { .. }
            | Self::CanarySchedule { .. }
            | Self::CanaryHasOneTask { .. }
            | Self::CanaryPolicyStays
            | Self::UpdatePaused { .. }
            | Self::FieldAdjusted(_)
            | Self::RemovalMatchesNothing { .. }
            | Self::RollbackTargetReplaced
            | Self::RollbackKeepsFailingTasks { .. }
            | Self::OldDigestDropped { .. }
            | Self::ForceKeepsBuild
            | Self::ImageNotPinned { .. }
            | Self::LoginStored { .. }
            | Self::DeployRecreatesService { .. }
            | Self::UndoEndsWithSession
            | Self::MovableWithData { .. }
            | Self::VolumesRemain { .. }
            | Self::ConnectionMoves { .. } => Severity::Note,

            Self::LoginNotStored { own_login, .. } => match own_login {
                OwnLogin::Missing => Severity::Danger,
                OwnLogin::Possible => Severity::Caution,
                OwnLogin::Likely => Severity::Note,
            },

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
