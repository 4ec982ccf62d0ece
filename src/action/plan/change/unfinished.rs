//! Finds the graceful drains and rebalances whose labels are in the cluster.

use std::collections::BTreeSet;

use skep_base::{sort::SharedSort, text::shell_quote};
use skep_cluster::{NodeId, Service, Store, spec::HandoverMarker};

/// Identifies an operation by the labels that it leaves in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Maintenance {
    Drain(NodeId),
    Rebalance,
}

impl Maintenance {
    pub(in crate::plan) fn of(marker: &HandoverMarker) -> Self {
        marker.settings.drain.clone().map_or(Self::Rebalance, Self::Drain)
    }

    /// Returns the operations that were interrupted or are still in progress.
    pub fn unfinished(store: &Store) -> Vec<Self> {
        let nodes = store.nodes().filter(|node| node.has_drain_label());
        let mut found: BTreeSet<Self> = nodes.map(|node| Self::Drain(node.id.clone())).collect();
        found.extend(store.services().filter_map(|s| Some(Self::of(&s.handover_marker()?))));
        found.into_iter().collect()
    }

    /// Returns the services that have a temporary spec from this operation, sorted by name.
    pub fn marked_services<'s>(&self, store: &'s Store) -> Vec<(&'s Service, HandoverMarker)> {
        let marked =
            store.services().filter_map(|service| Some((service, service.handover_marker()?)));
        let mut marked: Vec<_> = marked.filter(|(_, marker)| Self::of(marker) == *self).collect();
        marked.shared_sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        marked
    }

    pub fn title(&self, store: &Store) -> String {
        match self {
            Self::Drain(node) => format!("drain {} gracefully", store.node_label(node)),
            Self::Rebalance => "rebalance".to_owned(),
        }
    }

    /// Names the commands that finish and undo the operation.
    pub fn recovery_hint(&self, store: &Store) -> String {
        let (finish, undo) = match self {
            Self::Drain(id) => {
                let node = store.node(id).filter(|node| !store.has_duplicate_hostname(node));
                let name = shell_quote(node.map_or(id.as_str(), |node| &*node.hostname));
                (format!("node drain --graceful {name}"), format!("node activate {name}"))
            }
            Self::Rebalance => ("rebalance".to_owned(), "rebalance --undo".to_owned()),
        };
        format!("Run 'skep {finish}' to finish it, or 'skep {undo}' to undo it.")
    }
}
