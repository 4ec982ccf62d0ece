//! Rules for graceful drains and rebalances that have left temporary changes behind.

use std::time::Duration;

use skep_cluster::Node;

use crate::{
    facts::context::{Context, ServiceContext},
    problem::{Remedy, wording::predicate},
    rules::finding::Finding,
};

/// How long an operation may go without a write before it is reported. A replacement can take
/// minutes to become healthy.
const MAX_IDLE_TIME: Duration = Duration::from_secs(300);
const EXPLANATION: &str = "The skep that started it was interrupted, or is still waiting for a \
    replacement.";

/// Reports a node that a graceful drain has paused and not yet drained.
pub fn drain_unfinished(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    if !node.has_drain_label() {
        return None;
    }
    let moving = cx.store.services().filter(|service| {
        service
            .handover_marker()
            .is_some_and(|marker| marker.settings.drain.as_ref() == Some(&node.id))
    });
    let last_write = moving.map(|service| service.updated).fold(node.updated, Option::max);
    cx.has_elapsed(last_write, MAX_IDLE_TIME).then(|| {
        Finding::warning(
            format!("the graceful drain of {} is unfinished", node.hostname),
            last_write,
        )
        .explanation(EXPLANATION)
        .remedy(Remedy::Drain, "finish the drain")
        .remedy(Remedy::Activate, "undo the drain")
    })
}

/// Reports a service with a temporary spec, unless [`drain_unfinished`] covers it.
pub fn move_unfinished(s: &ServiceContext<'_>) -> Option<Finding> {
    let drained = s.service.handover_marker()?.settings.drain;
    let is_covered = drained.and_then(|id| s.cx.store.node(&id)).is_some_and(Node::has_drain_label);
    (!is_covered && s.cx.has_elapsed(s.service.updated, MAX_IDLE_TIME)).then(|| {
        let message = predicate("has a temporary spec from a rebalance or drain");
        Finding::warning(message, s.service.updated).explanation(format!(
            "{EXPLANATION} See 'skep help maintenance' for how to finish or undo it."
        ))
    })
}
