//! Plans for freeing disk space on nodes: pruning images and the build cache, and
//! removing volumes and stopped containers.
//!
//! Cleanup has its own plan and grant, because these objects belong to the engine of one node, have
//! no spec or version, and need no time to converge.

mod data;
mod disk_notes;
mod keep;
mod outline;
mod progress;
mod removals;

pub use self::data::{Candidate, RemovalRefusal};
pub use self::disk_notes::DiskNotes;
pub use self::keep::{
    KeepReason, KeepRules, MissingSpecs, NeededImages, PruneOptions, RetainedImages, SwarmImage,
};
pub use self::progress::{CleanupProgress, RemovalOutcome, RemovalReport};
pub use self::removals::{
    ApprovedCleanup, CleanupPlan, KeptImage, Removal, SkippedNode, StoredObject,
};
