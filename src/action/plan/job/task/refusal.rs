//! The reasons why an operation on tasks can't be planned.

use skep_cluster::{LookupError, scheduling::NoRestart};

use crate::plan::job::{ShellRefusal, transfer::TransferRefusal};

/// The reason why an operation on tasks can't be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
