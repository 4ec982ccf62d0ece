//! Plans for freeing disk space on nodes: pruning images and the build cache, and removing a volume.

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
