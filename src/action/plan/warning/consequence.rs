//! Classifies risks by what users would notice, which decides a plan's verdict.

use super::{Impact, Risk, Severity};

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
    pub fn consequence(&self) -> Option<Consequence> {
        Some(match self {
            Self::AllReplicasStop
            | Self::DownUntilStarted
            | Self::ServiceRemoved
            | Self::Affects(_)
            | Self::Evicted { impact: Impact::Interruption | Impact::SomeReplicasMove, .. } => {
                Consequence::Downtime
            }

            Self::VolumeMayMove { .. }
            | Self::EarlierCopyUsed { .. }
            | Self::VolumeUnmounted { .. }
            | Self::VolumeExistsElsewhere { .. }
            | Self::PinRemoved { .. }
            | Self::SecondServer { .. }
            | Self::CopiesOverlap { mount: Some(_), .. }
            | Self::AnonymousVolumeLost { .. }
                if self.severity() == Severity::Danger =>
            {
                Consequence::DataLoss
            }

            Self::ImageUnavailable { .. }
            | Self::ImageForOtherPlatform { .. }
            | Self::ImageFailedBefore { .. }
            | Self::BindSourceMissing { .. }
            | Self::FaultInSpec { .. }
            | Self::MemoryLimitTooLow { .. }
            | Self::NewTasksFail { .. }
            | Self::RollbackKeepsFailingImage { .. }
            | Self::RollbackTargetNeverRan { .. }
            | Self::RollbackTargetWasFailing { .. } => Consequence::FailingTasks,

            Self::Miswired(new) if new.is_regression => Consequence::BrokenRoute,
            _ => return None,
        })
    }

    /// Returns true if the verdict stands in for this risk's warning.
    pub fn is_in_verdict(&self) -> bool {
        self.consequence() == Some(Consequence::Downtime)
    }
}
