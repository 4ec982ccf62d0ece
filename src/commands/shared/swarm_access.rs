//! Lets a command reach the nodes through the Swarm, after `--via-swarm` or a prompt.

use skep_action::{audit::Audit, plan::SwarmAccessPlan};
use skep_base::text::name_list;
use skep_cluster::{
    NodeId,
    grant::{ClusterNo, ShellGrant},
};
use skep_engine::connect::ClusterTarget;
use skep_session::access::{AccessOffer, Consent, NodeEngines, SwarmAccess};
use skep_state::History;
use tokio::sync::mpsc;

use super::{
    apply::{PlanOutput, Reviewer},
    args::ConfirmArgs,
    grants::{shell_grant, write_grant},
    output::print_notices,
    user::whoami,
};

/// Returns the access to the Swarm `swarm` of `cluster`, or `None` if that is read-only.
pub fn swarm_access(
    cluster: &ClusterTarget,
    history: &History,
    swarm: &str,
) -> Option<SwarmAccess> {
    let write = write_grant(ClusterNo(0), cluster.read_only, cluster.production)?;
    let shell = shell_grant(ClusterNo(0), cluster.read_only, cluster.production)?;
    Some(SwarmAccess {
        consent: Consent::in_advance(cluster.nodes.config.is_via_swarm(), Some(&shell)),
        grants: (write, shell),
        audit: Audit::new(history.audit.clone(), whoami()),
        swarm: swarm.to_owned(),
        offers: None,
    })
}

/// Lets `access` prompt once for the user's consent.
pub fn with_prompt(mut access: SwarmAccess, cluster: &ClusterTarget) -> SwarmAccess {
    let (sender, mut offers) = mpsc::unbounded_channel();
    let cluster = cluster.clone();
    let grant = access.grants.1.clone();
    tokio::spawn(async move {
        if let Some(offer) = offers.recv().await {
            prompt(offer, &cluster, &grant).await;
        }
    });
    access.offers = Some(sender);
    access
}

async fn prompt(offer: AccessOffer, cluster: &ClusterTarget, grant: &ShellGrant) {
    let mut reviewer = Reviewer::new(cluster, ConfirmArgs::default());
    reviewer.output = PlanOutput::Stderr;

    let plan = SwarmAccessPlan::new(grant, cluster.name.as_deref(), offer.hosts.clone());
    let outline = plan.outline();
    let approve = |grant: &_, answer: &_| plan.approve(grant, answer);
    // Without the consent, the command reports the nodes that it can't reach.
    if let Ok(Some(approved)) = reviewer.review(&outline, Some(grant), approve).await {
        offer.accept(approved);
    }
}

/// Prints one line for the nodes that only `--via-swarm` could have reached, and returns them. A single
/// node is left to the caller, whose own line also has the reason.
pub async fn report_nodes_without_ssh(engines: &NodeEngines) -> Vec<NodeId> {
    let mut errors = engines.nodes_awaiting_user().await.unwrap_or_default();
    errors.retain(|_, error| error.offered_host.is_some());
    if errors.len() < 2 {
        return Vec::new();
    }

    let mut hosts = Vec::from_iter(errors.values().filter_map(|e| e.offered_host.as_deref()));
    hosts.sort_unstable();
    print_notices(&[format!(
        "SSH can't reach {}. Pass --via-swarm, or run 'skep nodes' for the reasons.",
        name_list(hosts)
    )]);
    errors.into_keys().collect()
}
