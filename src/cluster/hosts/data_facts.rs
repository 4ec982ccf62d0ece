//! What a plan asks the nodes about the data of tasks, and what they report.

use std::{collections::BTreeSet, sync::Arc};

use crate::{NodeId, spec::clean_path};

/// The locations on one node whose contents a plan needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataLookups {
    pub paths: BTreeSet<Arc<str>>,
    /// The names of volumes, each with an absolute path in the volume.
    pub volumes: BTreeSet<(Arc<str>, Arc<str>)>,
    /// True if a loss depends on the results, so that a slow node is worth a longer wait.
    pub is_decisive: bool,
}

/// What a host has at one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathFacts {
    pub kind: PathKind,
    /// The checksum of a small file's content, or of the names in a directory.
    pub checksum: Option<Arc<str>>,
    /// The path without symbolic links.
    pub real_path: Option<Arc<str>>,
    /// True if the path is on a network or cluster file system.
    pub is_shared: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    Missing,
    /// A socket, a pipe or a device, or a directory that has only sockets, pipes and directories.
    Empty,
    /// A directory with files.
    Directory,
    File,
}

impl PathFacts {
    pub const fn of_kind(kind: PathKind) -> Self {
        Self { kind, checksum: None, real_path: None, is_shared: false }
    }

    /// Returns true if both are files with the same content, or directories with the same names.
    pub(crate) fn has_same_files(&self, other: &Self) -> bool {
        self.kind == other.kind && self.checksum.is_some() && self.checksum == other.checksum
    }

    /// Returns true if two paths on one host lead to the same place, or to copies of one file.
    pub(crate) fn is_same_path_or_file(&self, other: &Self) -> bool {
        let is_same_path = self.real_path.is_some() && self.real_path == other.real_path;
        is_same_path || self.kind == PathKind::File && self.has_same_files(other)
    }
}

/// A task that stops, and takes its anonymous volumes with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoppingTask {
    pub node: NodeId,
    pub image: Arc<str>,
    /// The paths at which the spec has an anonymous volume.
    pub anonymous_paths: Vec<String>,
    /// The paths that have another mount, or whose data can be lost.
    pub covered_paths: Vec<String>,
}

impl StoppingTask {
    /// Returns the paths of the anonymous volumes, given the `VOLUME`s of the image.
    pub fn anonymous_volumes(&self, image_volumes: &[Arc<str>]) -> BTreeSet<String> {
        let in_image = image_volumes.iter().map(|path| clean_path(path));
        let all = in_image.chain(self.anonymous_paths.iter().cloned());
        all.filter(|path| !self.covered_paths.contains(path)).collect()
    }
}

/// A writable volume of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountedVolume {
    /// The path in the container.
    pub path: Arc<str>,
    pub name: Arc<str>,
    /// True if the volume is known to have no files.
    pub is_empty: bool,
}
