//! Volumes, derived from service mounts. Volumes are per node, so managers can't list them.

use std::sync::Arc;

use crate::ServiceId;

/// A named volume that at least one service mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The volume name. Anonymous volumes are not tracked, because they are removed with the task.
    pub name: Arc<str>,
    /// The volume driver, which is `local` unless a mount specifies another.
    pub driver: Arc<str>,
    /// The file system type that the local driver mounts, or empty for a plain directory.
    pub filesystem: Arc<str>,
    /// True for a CSI cluster volume, which the Swarm itself manages.
    pub is_cluster: bool,
    /// True for a volume with `o: bind`, whose path the nodes may share.
    pub is_host_path: bool,
    /// The services that mount the volume, sorted by name.
    pub services: Vec<ServiceId>,
}

impl Volume {
    /// Returns true if each node has a separate copy of the volume with its own data.
    pub fn is_local(&self) -> bool {
        &*self.driver == "local"
            && !self.is_cluster
            && !self.is_host_path
            && is_node_local_filesystem(&self.filesystem)
    }
}

/// Returns true if this file system type stores data on the node's own disk. Network file systems
/// are shared by all nodes, and `tmpfs` loses its data when the last container exits.
pub(crate) fn is_node_local_filesystem(filesystem: &str) -> bool {
    const NON_LOCAL_TYPES: [&str; 9] =
        ["nfs", "cifs", "smb", "ceph", "gluster", "lustre", "9p", "fuse", "tmpfs"];
    !NON_LOCAL_TYPES.iter().any(|prefix| filesystem.starts_with(prefix))
}
