//! Collects the evidence for a one-shot command, and shows its progress.

use std::sync::Arc;

use super::{output::show_progress, swarm_access::swarm_access};
use skep_cluster::{NodeId, Store};
use skep_engine::{
    Engine,
    connect::{ClusterTarget, evidence_deadline},
};
use skep_session::{Collector, LogAccess, OwnRequests, observer::Observer};
use skep_state::History;
use skep_triage::{Problem, SiteRequests, evidence::Depth, problems};

/// Returns the problems of the observer's store, with the evidence that the rules need at `depth`.
pub async fn investigate(
    observer: &mut Observer,
    manager: &Engine,
    (cluster, history): (&ClusterTarget, &History),
    own_requests: OwnRequests,
    mut depth: Depth,
) -> Vec<Arc<Problem>> {
    let at = observer.manager_now();
    let thresholds = observer.thresholds().clone();
    if let Depth::Full(scope) = &mut depth {
        scope.requests_sites = thresholds.site_requests != SiteRequests::Never;
    }
    let store = observer.store_mut();
    let mut manager = manager.clone();
    manager.restart_overall_timeout();
    let manager_node = NodeId::from(&*store.info().manager_id);
    let mut access = LogAccess::new(manager, manager_node, cluster.nodes.clone());
    // A quick check would end before a helper has started.
    if matches!(depth, Depth::Full(_)) {
        access.nodes.set_swarm_access(swarm_access(cluster, history, &store.info().id));
    }
    access.own_requests = own_requests;
    access.purpose = depth.purpose();
    let managers = store.nodes().filter(|node| node.manager.is_some());
    let managers = (&cluster.endpoints[..], managers.map(|node| node.id.clone()).collect());
    let collector = Collector::new(access, managers, evidence_deadline(depth.time_limit()));

    let shows_progress = matches!(depth, Depth::Full(_));
    let rewrite_line = |text: &str| {
        if shows_progress {
            show_progress(text);
        }
    };
    let rules = |store: &Store| problems(store, at, &thresholds);
    let show = |(done, all)| rewrite_line(&format!("Reading logs and nodes: {done} of {all}"));
    let found = collector.investigate((store, at), depth, rules, show).await;
    rewrite_line("");
    found
}
