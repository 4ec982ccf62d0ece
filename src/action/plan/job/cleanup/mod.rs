//! Plans for freeing disk space on nodes: pruning images and the build cache, and
//! removing a volume.
//!
//! Cleanup has its own plan and grant, because these objects belong to the engine of one node, have
//! no spec or version, and need no time to converge.

mod disk_notes;
mod keep;
mod progress;
mod removals;

pub use self::disk_notes::DiskNotes;
pub use self::keep::{
    KeepReason, KeepRules, MissingSpecs, NeededImages, PruneOptions, RetainedImages, SwarmImage,
};
pub use self::progress::{CleanupProgress, RemovalOutcome, RemovalReport};
pub use self::removals::{
    ApprovedCleanup, CleanupPlan, CleanupWarning, KeptImage, Removal, SkippedNode, StoredObject,
    VolumeInUse,
};
