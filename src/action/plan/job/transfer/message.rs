//! The warnings of a transfer, and the reasons why one can't be planned.

use skep_base::text::format_bytes;
use skep_cluster::volumes::{Copies, Staleness};

use super::SecondFile;
use crate::plan::risk::{Risk, Severity, message::unpin_advice};

/// The reason why a transfer can't be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferRefusal {
    #[error("the configs can't be read, so stale copies of volumes can't be recognized")]
    RecordsUnreadable,
    #[error("no such {kind}: {name}")]
    NoSuchObject { kind: &'static str, name: String },
    #[error(transparent)]
    Lookup(#[from] skep_cluster::LookupError),
    #[error("invalid volume name '{0}'. Use 2 to 200 letters, digits, '_', '.' and '-'")]
    InvalidVolumeName(String),
    #[error("{node} can't be read: {reason}")]
    Unreadable { node: String, reason: String },
    #[error("{node} can't be read and may have a copy of {volume}. Choose a node with --node")]
    MayExistElsewhere { volume: String, node: String },
    #[error("several copies of {volume} may be current: {copies}. Choose one with --node")]
    SeveralCopies { volume: String, copies: Copies },
    #[error(
        "any of these may have the current data of {service}: {copies}. Choose one with --from"
    )]
    AmbiguousSource { service: String, copies: Copies },
    #[error(
        "{volume} on {node} is {}. Use --stale to select it, or see 'skep volume ls' for all \
         copies",
        .staleness.describe()
    )]
    Stale { volume: String, node: String, staleness: Staleness },
    #[error("{0} uses userns-remap, so a copy would give the files other owners")]
    RemapsUsers(String),
    #[error("no node has the volume {0}. Choose a node for it with --node")]
    NeedsNode(String),
    #[error("{node} has no volume {volume}")]
    NotOnNode { volume: String, node: String },
    #[error("{0} runs Windows, whose volumes skep can't copy")]
    Windows(String),
    #[error(
        "{volume} on {node} has a driver or driver options, so it may be a share or a host path"
    )]
    NotPlain { volume: String, node: String },
    #[error("{volume} on {node} is {}. To use another copy, first constrain the service to the \
        node that has it", .staleness.as_str())]
    StaleSource { volume: String, node: String, staleness: Staleness },
    #[error("{volume} is in use by {users}. Use --stop for a consistent backup, or --live")]
    InUse { volume: String, users: String },
    #[error(
        "{0} is a cluster volume, which only a task can mount. Read it with 'skep exec TASK -- tar'"
    )]
    ClusterVolume(String),
    #[error(
        "{user} uses {volume}, and its plugin may detach the disk if skep mounts it too. Stop \
         {user} first, or read the files with 'skep exec {user} -- tar'"
    )]
    PluginVolumeInUse { volume: String, user: String },
    #[error("the container {container} on {node} uses {volume}. Stop and remove it first")]
    ForeignContainer { volume: String, node: String, container: String },
    #[error("{volume} already exists on {node}. Use --replace, or restore under another name")]
    Exists { volume: String, node: String },
    #[error("{service} can't be stopped and started again, because {reason}")]
    CannotHold { service: String, reason: &'static str },
    #[error("{service} can't be moved, because {reason}")]
    CannotMove { service: String, reason: &'static str },
    #[error("{service} writes to {mount}, which can't be moved. Use a named volume")]
    UnmovableMount { service: String, mount: String },
    #[error("{volume} is also used by {service}, which would be left with a stale copy")]
    SharedVolume { volume: String, service: String },
    #[error("{service} is already on {node}")]
    AlreadyThere { service: String, node: String },
    #[error(
        "the move of {service} to {node} is unfinished. Finish it, or use 'skep service move \
         {service} --undo'"
    )]
    MoveUnfinished { service: String, node: String },
    #[error("{0} has no unfinished move")]
    NothingToUndo(String),
    #[error("{node} can't run {service}: {reason}")]
    Unsuitable { service: String, node: String, reason: String },
    #[error("{node} lacks {image} and can't pull it. Run 'skep image copy {image} --to \
        {node}'{}", unpin_advice(.service, .image, *.has_digest))]
    ImageMissing { service: String, image: String, node: String, has_digest: bool },
    #[error("{node} needs {} of free space and has {}", format_bytes(*.needed), format_bytes(*.free))]
    NoSpace { node: String, needed: u64, free: u64 },
    #[error("a copy keeps only an image's tag, so name the image as NAME:TAG")]
    NeedsTag,
    #[error("{image} names different builds on {nodes}. Choose one with --from")]
    SeveralBuilds { image: String, nodes: String },
    #[error("{0} has another build with this tag. Name the node with --to to replace it")]
    OtherBuild(String),
}

/// A risk of a transfer.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum TransferWarning {
    /// A general risk of replacing a task, which other plans report too.
    #[error("{0}")]
    Replacement(Risk),
    #[error("{0} is down until the transfer has finished.")]
    Downtime(String),
    #[error("{service} is pinned to this copy with {pin}. Add that to its Compose file.")]
    Pinned { service: String, pin: String },
    #[error(
        "{0} stays down, because Swarm has given up on it. To start it, run 'skep service update \
         {0} --force'."
    )]
    StaysDown(String),
    #[error("The backup may be inconsistent, because {0} can write during the copy.")]
    Inconsistent(String),
    #[error("This copy is stale. The service has moved to another node with its data.")]
    Superseded,
    #[error("The service uses the copy on another node, which may have other data.")]
    Unused,
    #[error(
        "This copy {} the data on {nodes}, which the service left behind. Keep your earlier \
         backups, and back that copy up too (--node, --stale).",
        if *.is_certain { "lacks" } else { "may lack" }
    )]
    DataLeftBehind { nodes: String, is_certain: bool },
    #[error("This copy may lack the data on {0}, where the service ran before.")]
    MayLackData(String),
    #[error("An idle copy on {0} may have data that this copy lacks.")]
    OlderCopy(String),
    #[error("This copy is only days old. A node that is down may have an older one: {0}.")]
    CopyOnLostNode(String),
    #[error("{0}.")]
    SecondFile(SecondFile),
    #[error("The data of {volume} on {nodes} is not moved. To move that copy instead, use --from.")]
    CopyNotMoved { volume: String, nodes: String },
    #[error("{service} won't see the restored data, because it doesn't use the copy on {node}.")]
    RestoredElsewhere { service: String, node: String },
    #[error("{0} uses this path on another node. If the nodes don't share it, this copy is stale.")]
    UsedElsewhere(String),
    #[error("If the nodes share this path, {0} can write during the copy from another node.")]
    MayBeShared(String),
    #[error(
        "Not checked: whether {0} can read every directory. Before Docker 24, an unreadable \
         directory is left out without a trace."
    )]
    OmissionsUndetectable(String),
    #[error(
        "No service may use this copy, because the data has moved to another node. To allow that, \
         remove the config {0}."
    )]
    StaysSuperseded(String),
    #[error("{volume} on {node} is replaced. Its files are copied to the new volume {safety}.")]
    Replaced { volume: String, node: String, safety: String },
    #[error(
        "Another skep has left {0} unfinished, or is still working on it. This one takes over."
    )]
    TakesOver(String),
    #[error("The bind mount {0} is not copied. It must exist on the new node.")]
    BindMountStays(String),
    #[error("The downtime includes pulling {0}.")]
    ImagePulled(String),
    #[error("Not checked: whether {0} has enough free space.")]
    SpaceUnknown(String),
    #[error(
        "The Compose file needs the constraint {0}. A deploy that allows the old node is blocked."
    )]
    UpdateComposeFile(String),
    #[error("New tasks on {0} get another build, because the tag already exists there.")]
    TagReplaced(String),
    #[error("Skipped: {0}.")]
    NodeSkipped(TransferRefusal),
}

impl TransferWarning {
    /// Returns true for a warning that a backup may read the wrong copy. Such a warning must not
    /// prevent the backup.
    pub fn is_doubt_about_copy(&self) -> bool {
        matches!(self, Self::DataLeftBehind { .. } | Self::MayLackData(_) | Self::Superseded)
    }

    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn severity(&self) -> Severity {
        match self {
            Self::Replacement(risk) => risk.severity(),
            Self::DataLeftBehind { .. }
            | Self::CopyNotMoved { .. }
            | Self::Downtime(_)
            | Self::Replaced { .. }
            | Self::TagReplaced(_) => Severity::Danger,
            Self::Inconsistent(_)
            | Self::MayLackData(_)
            | Self::RestoredElsewhere { .. }
            | Self::Superseded
            | Self::Unused
            | Self::UsedElsewhere(_)
            | Self::MayBeShared(_)
            | Self::OmissionsUndetectable(_)
            | Self::StaysDown(_)
            | Self::StaysSuperseded(_)
            | Self::TakesOver(_)
            | Self::BindMountStays(_)
            | Self::UpdateComposeFile(_)
            | Self::NodeSkipped(_) => Severity::Caution,
            Self::Pinned { .. }
            | Self::OlderCopy(_)
            | Self::CopyOnLostNode(_)
            | Self::SecondFile(_)
            | Self::ImagePulled(_)
            | Self::SpaceUnknown(_) => Severity::Note,
        }
    }
}
