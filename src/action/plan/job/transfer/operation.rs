//! The types that describe a transfer, both as requested and with its targets resolved.

use std::{collections::BTreeMap, path::PathBuf};

use skep_cluster::{
    NodeId, Timestamp,
    volumes::{ImageBuild, Lineage},
};

use super::{ArchiveInfo, Hold, output::RESTORED_FILE_LABEL};

/// A transfer as the user requested it. A path of `None` stands for a standard stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferRequest {
    Backup { copy: CopyChoice, mode: BackupMode, output: Option<PathBuf> },
    Restore { copy: CopyChoice, replace: bool, strip: Option<usize>, input: Option<PathBuf> },
    Move { service: String, from: Option<String>, to: String },
    UndoMove { service: String },
    CopyImage { image: String, from: Option<String>, to: Vec<String> },
}

/// Selects one copy of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyChoice {
    pub volume: String,
    /// The node that has the copy, or `None` to select the current copy.
    pub node: Option<String>,
    pub allows_stale: bool,
}

impl TransferRequest {
    /// Returns the subcommand that makes this request.
    pub fn command_name(&self) -> &'static str {
        match self {
            Self::Backup { .. } => "volume backup",
            Self::Restore { .. } => "volume restore",
            Self::Move { .. } | Self::UndoMove { .. } => "service move",
            Self::CopyImage { .. } => "image copy",
        }
    }
}

/// How a backup treats a volume that is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupMode {
    /// The backup is rejected if the volume is in use.
    Unused,
    /// The volume's services are stopped during the backup, and started again afterward.
    Stop,
    /// The files are read while they may change.
    Live,
}

/// A transfer whose targets have been resolved.
#[derive(Clone, Debug)]
pub enum Transfer {
    Backup(Backup),
    Restore(Restore),
    Move(Move),
    /// Returns the service of an unfinished move to the move's source.
    UndoMove(Move),
    CopyImage(ImageCopy),
}

/// A node that takes part in a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    pub id: NodeId,
    pub name: String,
}

#[derive(Clone, Debug)]
pub struct Backup {
    pub volume: String,
    pub site: Site,
    pub size: Option<u64>,
    pub is_live: bool,
    /// True for a plugin's volume, which must not be mounted while a task uses it.
    pub is_from_plugin: bool,
    /// The names of the nodes on which the service has, or may have, left its data.
    pub left_behind_on: Option<String>,
    /// True if the engine may silently omit unreadable directories from the archive.
    pub may_omit_directories: bool,
    /// The identity of the copy, which the archive records.
    pub lineage: Box<Lineage>,
    /// Identifies the archive that the copy was restored from, if that archive records no source.
    pub restored_file: Option<String>,
    /// True if the service has or may have left another copy behind, so that an archive without a
    /// source may have data that this copy lacks.
    pub may_lack_data: bool,
    /// The copies on other nodes that nothing uses, if a service may have lost track of them.
    pub idle_copies: Vec<Lineage>,
    /// The copies on other nodes that are not marked as stale, whether in use or not.
    pub other_copies: Vec<Lineage>,
    /// The nodes whose volumes are unknown.
    pub unread: Vec<Site>,
    /// A service whose only task keeps its data in the volume.
    pub service: Option<String>,
    pub holds: Vec<Hold>,
    pub output: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct Restore {
    pub destination: Destination,
    /// The free space on the node in bytes.
    pub free: Option<u64>,
    pub holds: Vec<Hold>,
    pub input: Option<PathBuf>,
    /// The number of leading directories to remove from each name, if the user has chosen one.
    pub strip: Option<usize>,
    /// True if the service has moved away, so that deploys must still avoid this copy.
    pub stays_superseded: bool,
    /// The services that mount the volume and that Swarm no longer restarts.
    pub given_up: Vec<String>,
    /// The time at which the volume takes the place of the archive's source. `None` if the services
    /// keep using another copy.
    pub takes_over_at: Option<Timestamp>,
}

impl Restore {
    /// Returns the destination, labeled with the origin of the archive's data.
    pub fn destination_for(&self, archive: ArchiveInfo) -> Destination {
        let mut destination = self.destination.clone();
        destination.labels.remove(RESTORED_FILE_LABEL);
        if let Some(mut lineage) = archive.lineage {
            // Only a return to its own past lets the volume stand for the copy that it replaces.
            lineage.remove_unrelated_origins(&mut destination.labels);
            lineage.source.at =
                lineage.source.at.max(self.takes_over_at.unwrap_or(lineage.source.at));
            destination.labels = lineage.pass_on(destination.labels);
        } else if let Some(stamp) = archive.stamp() {
            destination.labels.insert(RESTORED_FILE_LABEL.to_owned(), stamp);
        }
        destination
    }
}

#[derive(Clone, Debug)]
pub struct Move {
    pub hold: Hold,
    pub source: Site,
    pub target: Site,
    pub volumes: Vec<MovedVolume>,
    /// The constraint that keeps the service on the target.
    pub pin: String,
    /// True if a Compose file describes the service.
    pub is_in_stack: bool,
}

#[derive(Clone, Debug)]
pub struct MovedVolume {
    pub destination: Destination,
    pub size: Option<u64>,
}

/// A volume that a transfer creates and fills.
#[derive(Clone, Debug)]
pub struct Destination {
    pub volume: String,
    pub site: Site,
    pub labels: BTreeMap<String, String>,
    pub existing: Existing,
}

/// The state of the volume, if any, that already has the name of a [`Destination`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Existing {
    Nothing,
    /// An incomplete copy from an earlier attempt at this transfer. No task has used it.
    Leftover,
    /// Data that is copied to the volume `safety` before it is removed.
    Data {
        safety: String,
        /// The labels of the `safety` volume. They give it the identity of the replaced copy, in
        /// case its data is restored later.
        safety_labels: BTreeMap<String, String>,
        size: Option<u64>,
        /// The IDs of the task containers that are removed with the volume.
        containers: Vec<String>,
    },
}

#[derive(Clone, Debug)]
pub struct ImageCopy {
    pub image: String,
    pub build: ImageBuild,
    pub source: Site,
    pub targets: Vec<Site>,
    /// The nodes that may need the image, but can't be reached or have no room for it.
    pub missed: Vec<Site>,
}
