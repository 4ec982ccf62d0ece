//! What each operation on tasks does, once its targets have been resolved.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;
use skep_cluster::{Mount, NodeId, ServiceId};

use crate::plan::job::{
    shell::{ShellPlan, TaskContainer},
    task::browse::VolumeRead,
    transfer::TransferPlan,
};

/// An operation whose targets have been resolved.
#[derive(Clone, Debug)]
pub enum TaskOperation {
    Restart(TaskRestart),
    Run(OneOff),
    ExecAll(Vec<ShellPlan>),
    Copy(FileCopy),
    Transfer(Box<TransferPlan>),
    Browse(VolumeRead),
}

impl TaskOperation {
    /// Returns the nodes of the containers that the operation works in.
    pub fn container_nodes(&self) -> Vec<NodeId> {
        match self {
            Self::Restart(TaskRestart { container, .. })
            | Self::Copy(FileCopy { container, .. }) => vec![container.node.clone()],
            Self::ExecAll(shells) => shells.iter().map(|shell| shell.node.clone()).collect(),
            Self::Browse(read) => vec![read.site.id.clone()],
            Self::Run(_) | Self::Transfer(_) => Vec::new(),
        }
    }
}

/// The restart of one task.
#[derive(Clone, Debug)]
pub struct TaskRestart {
    pub container: TaskContainer,
    /// The time that the new task must keep running.
    pub monitor: Duration,
    /// True if the service runs periodically, so that a new task may exit with code 0.
    pub may_complete: bool,
    /// The time that the container gets to stop before it is killed.
    pub stop_grace: Duration,
    /// The time that the restart policy waits before it starts the new task.
    pub delay: Duration,
}

/// A command that runs once in a temporary service.
#[derive(Clone, Debug)]
pub struct OneOff {
    /// The name of the temporary service.
    pub name: String,
    /// The spec of the temporary service.
    pub spec: Value,
    pub image: String,
    /// The command, if it goes to the image's entrypoint. Only a node knows that entrypoint.
    pub image_arguments: Option<Vec<String>>,
    /// The node that runs the command, unless the scheduler chooses it.
    pub node: Option<NodeId>,
    /// The service that was copied.
    pub source: ServiceId,
    /// The task template of `source` when the plan was built.
    pub source_template: Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyDirection {
    FromTask,
    ToTask,
}

/// A copy of a file or a directory.
#[derive(Clone, Debug)]
pub struct FileCopy {
    pub container: TaskContainer,
    pub direction: CopyDirection,
    pub remote: RemotePath,
    pub local: PathBuf,
    /// True if the source ends in `/.`, which selects a directory's contents.
    pub is_contents_only: bool,
    /// True if the destination ends in a slash, so that it can't name a file.
    pub needs_directory: bool,
    pub mounts: MountPoints,
    /// True if the spec has a volume, which may belong to a plugin even if it names no driver.
    pub has_volumes: bool,
    /// The paths of the task's secrets and configs.
    pub mounted_files: Vec<RemotePath>,
}

/// The mount points of a container, each with a flag that is true for a tmpfs. The engine copies
/// from and to the directory that a tmpfs hides, and reports success.
#[derive(Clone, Debug)]
pub struct MountPoints(pub Vec<(RemotePath, bool)>);

impl MountPoints {
    pub fn new(mounts: &[Mount]) -> Self {
        let mounts = mounts.iter().map(|m| (RemotePath::new(&m.target), &*m.kind == "tmpfs"));
        Self(std::iter::once((RemotePath::new("/dev"), true)).chain(mounts).collect())
    }

    /// Returns the mount point of the tmpfs that `path` is on, if any.
    pub fn tmpfs_of(&self, path: &RemotePath) -> Option<&RemotePath> {
        let above = self.0.iter().filter(|(mount, _)| Path::new(&path.0).starts_with(&mount.0));
        let (mount, is_tmpfs) = above.max_by_key(|(mount, _)| mount.0.len())?;
        is_tmpfs.then_some(mount)
    }

    /// Returns the mount points of each tmpfs in `directory`.
    pub fn tmpfs_below(&self, directory: &RemotePath) -> impl Iterator<Item = &RemotePath> {
        let tmpfs = self.0.iter().filter(|(_, is_tmpfs)| *is_tmpfs).map(|(mount, _)| mount);
        tmpfs.filter(|mount| Path::new(&mount.0).starts_with(&directory.0))
    }
}

/// An absolute path in a container or a volume, without `.` or `..`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemotePath(String);

impl RemotePath {
    /// Normalizes `path`. A relative path starts at the container's root, as in `docker cp`.
    pub fn new(path: &str) -> Self {
        let mut parts = Vec::new();
        for part in path.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                name => parts.push(name),
            }
        }
        Self(format!("/{}", parts.join("/")))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Appends a relative path.
    #[must_use]
    pub fn join(&self, relative: &Path) -> Self {
        Self::new(&format!("{}/{}", self.0, relative.display()))
    }

    /// Returns the parent directory and the last component, or `None` for the root.
    pub fn split(&self) -> Option<(Self, &str)> {
        let (parent, name) = self.0.rsplit_once('/')?;
        (!name.is_empty()).then(|| (Self::new(parent), name))
    }
}
