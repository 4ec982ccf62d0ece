//! Creates grants. No other module may do so.

use skep_cluster::grant::{CleanupGrant, ClusterNo, Grant, ShellGrant, WriteGrant};

/// Returns the write grant for a cluster, or `None` if it is read-only. A grant for a production
/// cluster requires typed confirmation for every plan.
pub fn write_grant(cluster: ClusterNo, read_only: bool, production: bool) -> Option<WriteGrant> {
    mint_grant(cluster, read_only, production)
}

/// Like [`write_grant`], but returns the grant for opening shells in the cluster's containers.
pub fn shell_grant(cluster: ClusterNo, read_only: bool, production: bool) -> Option<ShellGrant> {
    mint_grant(cluster, read_only, production)
}

/// Like [`write_grant`], but returns the grant for removing images and volumes from the nodes.
pub fn cleanup_grant(
    cluster: ClusterNo,
    read_only: bool,
    production: bool,
) -> Option<CleanupGrant> {
    mint_grant(cluster, read_only, production)
}

fn mint_grant<K>(cluster: ClusterNo, read_only: bool, production: bool) -> Option<Grant<K>> {
    let grant = (!read_only).then(|| skep_grant::mint(cluster));
    if production { grant.map(Grant::typed_confirmation) } else { grant }
}
