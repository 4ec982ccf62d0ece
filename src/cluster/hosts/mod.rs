//! What only a node's own engine or host can report: its containers, images, disk and outages.

mod attachments;
mod data_facts;
mod disk_usage;
mod facts;
mod machine;
mod outage;
mod plan_facts;
mod storage;
mod versions;

pub use attachments::{AttachedContainer, NetworkInUse};
pub use data_facts::{DataLookups, MountedVolume, PathFacts, PathKind, StoppingTask};
pub use disk_usage::{
    CacheRecord, DiskScope, DiskUsage, LARGE_LOG_BYTES, LogOwner, LogUsage, NodeDiskUsage,
    ROTATION_FLAGS, sum_bytes,
};
pub use facts::{
    ContainerDetails, Host, HostContents, HostFacts, HostQuery, HostReading, Liveness, Login,
};
pub use machine::{CpuTime, Disk, Inodes, Machine, Pressures};
pub use outage::{Outage, OutageCause, OutageVerdict};
pub use plan_facts::{ImageNeed, NodeContents, NodeFacts, NodeQuery, Pull};
pub use storage::{
    ContainerManager, ImageInUse, NodeListings, StoredContainer, StoredImage, StoredVolume,
    is_image_id, reference_key,
};
pub use versions::{
    VERSION_HEADINGS, VersionCell, VersionRow, majority_versions, version_matrix, version_widths,
};
