//! The reasons why a transfer can't be planned.

use skep_base::text::format_bytes;
use skep_cluster::volumes::{Copies, Staleness};

use crate::plan::risk::unpin_advice;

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
