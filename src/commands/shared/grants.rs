//! Creates grants. No other module may do so.

use skep_cluster::grant::{CleanupGrant, ClusterNo, Grant, ShellGrant, WriteGrant};
use skep_engine::connect::ClusterTarget;

use super::{output::print_notices, target::protection_notice};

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

/// Returns a command's grant for `cluster`, or `None` if that is read-only.
pub(crate) fn command_grant<K>(cluster: &ClusterTarget) -> Option<Grant<K>> {
    print_notices(protection_notice(cluster).as_slice());
    mint_grant(ClusterNo(0), cluster.read_only, cluster.production)
}

/// Like [`command_grant`], for a job, which both writes and runs commands.
pub(crate) fn command_grants(cluster: &ClusterTarget) -> Option<(WriteGrant, ShellGrant)> {
    command_grant(cluster).zip(shell_grant(ClusterNo(0), cluster.read_only, cluster.production))
}

fn mint_grant<K>(cluster: ClusterNo, read_only: bool, production: bool) -> Option<Grant<K>> {
    let grant = (!read_only).then(|| skep_grant::mint(cluster));
    if production { grant.map(Grant::typed_confirmation) } else { grant }
}
