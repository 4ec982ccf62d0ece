//! The facts behind the few warnings that a plan merges, rewrites or turns into a refusal.

use super::DataLoss;
use crate::spec::StackObject;

/// The facts that code reads from a warning. A warning that is only shown has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Details {
    DataLoss(DataLoss),
    MissingImage(MissingImage),
    /// The ID of the wiring fault that a change introduces.
    Fault(&'static str),
    /// The name of a local volume that several nodes get separate copies of.
    SplitVolume(String),
    /// A port that the Compose file binds to one address, as `IP:PUBLISHED:TARGET/tcp`.
    Port(String),
    /// The changes since the last deploy. `by` has the last one's author.
    RevertedDrift {
        changes: Vec<String>,
        by: Option<String>,
    },
    /// The version of a secret or config that a service uses, and the one that it returns to.
    UndoneRotation {
        kind: StackObject,
        current: String,
        earlier: String,
    },
    /// The volume whose data a transfer replaces.
    ReplacedVolume {
        volume: String,
        node: String,
    },
    /// The nodes with the data that a backup lacks, or may lack.
    OtherCopies {
        nodes: String,
        is_certain: bool,
    },
}

/// An image that some of the nodes that may get a new task lack, and can't pull.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingImage {
    pub image: String,
    pub nodes: Vec<String>,
    pub reason: String,
    pub starts: Starts,
    /// True if the spec names a digest, which a copied image does not have.
    pub has_digest: bool,
}

/// The purpose of the tasks that a change starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Starts {
    /// They take the place of running tasks.
    Replacements,
    /// They add to the running tasks, if there are any.
    Additions,
    /// They are the service's only tasks, and no node can run them.
    Nowhere,
    /// The service is stopped now, and needs new tasks when it is started again.
    Later,
}
