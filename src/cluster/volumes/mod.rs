//! Where the data of local volumes is, and which of its copies are current.

mod data_location;
mod files;
mod lineage;
mod location;
mod rejoin;
pub(super) mod stays;
mod stray;
mod transfer;

pub use data_location::{
    Copies, CopyState, CopySummary, DataLocation, SplitVolume, VolumeUse, last_task_node,
    locate_data, split_volumes, started_tasks,
};
pub use files::{
    DirectoryListing, FileKind, FileStart, ListingLimit, MAX_LISTED_ARCHIVE_BYTES,
    MAX_LISTED_FILES, MAX_PREVIEW_BYTES, VolumeContent, VolumeFile,
};
pub use lineage::{Lineage, Source};
pub use location::{Contents, Location, Storage};
pub use stays::{STRAY_WARNING_PERIOD, Stay};
pub use stray::{Repin, Stray, idle_copies, listed_lineage, older_idle_copy};
pub use transfer::{
    EngineSetup, ImageBuild, NodeSurvey, Provider, StaleCopy, Staleness, SurveyQuery, VolumeCopy,
    VolumeUser,
};
