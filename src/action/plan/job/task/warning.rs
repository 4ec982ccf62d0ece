//! The warnings of a task plan, and the reasons why an operation on tasks can't be planned.

use std::fmt;

use skep_cluster::{LookupError, scheduling::NoRestart};

use crate::plan::{
    job::{
        ShellRefusal,
        transfer::{TransferRefusal, TransferWarning},
    },
    risk::{Loss, Notation, Risk, Severity},
};

/// The reason why an operation on tasks can't be planned.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskRefusal {
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error(transparent)]
    Unavailable(#[from] ShellRefusal),
    #[error(transparent)]
    Transfer(#[from] TransferRefusal),
    #[error("{service} has no running task that can run a command")]
    NoRunningTasks { service: String },
    #[error("{service} does not run a container, or its spec can't be read")]
    UnusableSpec { service: String },
    #[error("the local volume {volume} is on {node}, which accepts no new task of the service")]
    VolumeNodeUnavailable { node: String, volume: String },
    #[error("no command was given")]
    NoCommand,
    #[error(
        "{task} would not come back, because {reason}. To replace all of the service's tasks, use \
         a restart of the service: skep service update --force {service}"
    )]
    NoReplacement { task: String, service: String, reason: NoRestart },
    #[error("{task} runs to completion, so stopping it would abort or repeat its work")]
    RunsToCompletion { task: String },
    #[error("{task} is already stopping")]
    AlreadyStopping { task: String },
    #[error("exactly one of the two paths must be in a task, as in web.1:/etc/hosts")]
    NeedsOneRemotePath,
    #[error("{mount} is a tmpfs, which Docker can't copy from or to. Use 'skep exec TASK -- tar'")]
    Tmpfs { mount: String },
    #[error(
        "a plugin provides the volume {volume}, and a copy could detach it from the task. Use 'skep \
         exec TASK -- tar'"
    )]
    PluginVolume { volume: String },
    #[error("invalid path '{path}': {reason}")]
    InvalidPath { path: String, reason: &'static str },
}

impl TaskRefusal {
    /// Returns true if the request is malformed, whatever the state of the cluster.
    pub fn is_usage_error(&self) -> bool {
        matches!(
            self,
            Self::NoCommand
                | Self::NeedsOneRemotePath
                | Self::InvalidPath { .. }
                | Self::Transfer(TransferRefusal::InvalidVolumeName(_) | TransferRefusal::NeedsTag)
        )
    }
}

/// A risk of an operation on tasks.
#[derive(Clone, Debug, PartialEq)]
pub enum TaskWarning {
    /// A risk that every plan reports if it replaces a task.
    Replacement(Risk),
    /// The restart condition is `on-failure`.
    CleanExitIsFinal,
    /// No other task of the service is running.
    OnlyTask,
    /// The restart counts against this `max_attempts`.
    UsesAttempt(u64),
    /// The task is older than the service's spec.
    SpecDiffers,
    /// The one-off task has this local volume, and may start on a node that the service didn't use.
    MayLeaveVolume(String),
    /// The one-off task has this bind mount, and may start on a node that the service didn't use.
    MayLeaveBindMount(String),
    /// Input is waiting on skep's standard input, which the command can't read.
    InputIgnored,
    /// The one-off task mounts this volume while a running task uses it.
    SharesVolume(String),
    /// The temporary service of an earlier run still exists.
    EarlierRun {
        name: String,
        is_running: bool,
    },
    /// The command does not run in one of the service's tasks.
    Skipped(ShellRefusal),
    /// Files outside of volumes are lost when the task is replaced.
    CopyIsTemporary,
    Transfer(TransferWarning),
}

impl TaskWarning {
    /// Returns true if the plan's verdict stands in for this warning.
    pub(super) fn is_in_verdict(&self) -> bool {
        matches!(self, Self::OnlyTask | Self::Transfer(TransferWarning::Downtime(_)))
    }

    /// Returns the loss that the warning stands for, if any.
    pub(super) fn loss(&self) -> Option<Loss> {
        match self {
            Self::Replacement(risk) | Self::Transfer(TransferWarning::Replacement(risk)) => {
                risk.loss(Notation::Other)
            }
            Self::MayLeaveVolume(_) => Some(Loss::new(self.to_string())),
            _ => None,
        }
    }

    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn severity(&self) -> Severity {
        match self {
            Self::Replacement(risk) => risk.severity(),
            Self::Transfer(warning) => warning.severity(),
            Self::CleanExitIsFinal
            | Self::MayLeaveVolume(_)
            | Self::EarlierRun { is_running: true, .. } => Severity::Danger,
            Self::OnlyTask
            | Self::SpecDiffers
            | Self::MayLeaveBindMount(_)
            | Self::InputIgnored
            | Self::SharesVolume(_)
            | Self::EarlierRun { is_running: false, .. }
            | Self::Skipped(_) => Severity::Caution,
            Self::UsesAttempt(_) | Self::CopyIsTemporary => Severity::Note,
        }
    }
}

impl fmt::Display for TaskWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replacement(risk) => risk.fmt(f),
            Self::Transfer(warning) => warning.fmt(f),
            Self::CleanExitIsFinal => f.write_str(
                "The task won't come back if it exits with code 0, because the restart condition \
                 is on-failure. A restart of the service always replaces it.",
            ),
            Self::OnlyTask => f.write_str("The service is down until the new task is running."),
            Self::UsesAttempt(max) => {
                write!(f, "The restart counts toward max_attempts ({max}).")
            }
            Self::SpecDiffers => {
                f.write_str("This task has an older spec. The new task uses the current one.")
            }
            Self::MayLeaveVolume(volume) => write!(
                f,
                "The command may start on another node, where the local volume {volume} is empty. \
                 Pin the service to the node with its data first."
            ),
            Self::MayLeaveBindMount(path) => {
                write!(f, "The command may start on another node, where {path} has other files.")
            }
            Self::InputIgnored => f.write_str(
                "The piped input does not reach the command. Use 'skep exec TASK' to pass input.",
            ),
            Self::SharesVolume(volume) => {
                write!(f, "The command shares the volume {volume} with a running task.")
            }
            Self::EarlierRun { name, is_running: true } => {
                write!(f, "An earlier command is still running as {name}.")
            }
            Self::EarlierRun { name, is_running: false } => write!(
                f,
                "An earlier command left the service {name} behind. Check its log, then remove it."
            ),
            Self::Skipped(reason) => write!(f, "Skipped: {reason}"),
            Self::CopyIsTemporary => {
                f.write_str("Files outside of volumes are lost when the task is replaced.")
            }
        }
    }
}
