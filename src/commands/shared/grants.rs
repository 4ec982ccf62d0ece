//! Creates grants. No other module may do so.

use std::io::IsTerminal;

use skep_cluster::grant::{CleanupGrant, ClusterNo, Grant, ShellGrant, WriteGrant};
use skep_engine::connect::ClusterTarget;

use super::output::print_notices;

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

/// Returns a command's grant for `cluster`, or `None` if that is read-only. `yes` is `--yes`.
pub(crate) fn command_grant<K>(cluster: &ClusterTarget, yes: bool) -> Option<Grant<K>> {
    let cluster = protected_for_command(cluster, yes);
    mint_grant(ClusterNo(0), cluster.read_only, cluster.production)
}

/// Like [`command_grant`], for a job, which both writes and runs commands.
pub(crate) fn command_grants(
    cluster: &ClusterTarget,
    yes: bool,
) -> Option<(WriteGrant, ShellGrant)> {
    let ClusterTarget { read_only, production, .. } = protected_for_command(cluster, yes);
    write_grant(ClusterNo(0), read_only, production).zip(shell_grant(
        ClusterNo(0),
        read_only,
        production,
    ))
}

/// Applies the protection of the configured cluster that `cluster` shares an endpoint with. A
/// script may rely on `-H` to get past that protection, so it only gets a warning.
fn protected_for_command(cluster: &ClusterTarget, yes: bool) -> ClusterTarget {
    let mut cluster = cluster.clone();
    if std::io::stdin().is_terminal() && !yes {
        print_notices(cluster.adopt_protection().as_slice());
    } else if let Some(protection) = cluster.protection.as_ref().filter(|_| !cluster.read_only) {
        print_notices(&[format!("Warning: {protection}. This command bypasses that.")]);
    }
    cluster
}

fn mint_grant<K>(cluster: ClusterNo, read_only: bool, production: bool) -> Option<Grant<K>> {
    let grant = (!read_only).then(|| skep_grant::mint(cluster));
    if production { grant.map(Grant::typed_confirmation) } else { grant }
}
