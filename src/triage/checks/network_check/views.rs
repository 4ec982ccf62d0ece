//! Compares a node's view of a network with the manager's tasks.

use std::collections::{BTreeSet, HashSet};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Network, NetworkId, Node, NodeId, Store, TaskId,
    overlay::{NetworkView, ServiceEntry},
};

use super::{diagnosis::Diagnosis, issue::IssueKind, paths::PathState};

/// One difference between a node's view and the manager's state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Discrepancy {
    pub(super) network: NetworkId,
    /// The node whose view differs.
    pub(super) observer: NodeId,
    difference: Difference,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    MissingPeer(NodeId),
    /// A task that has no entry, and the node that it runs on.
    MissingEntry(TaskId, NodeId),
    StaleEntry(ServiceEntry),
}

impl Discrepancy {
    /// Returns the node that the observer knows too little about.
    pub(super) fn lost_node(&self) -> Option<&NodeId> {
        match &self.difference {
            Difference::MissingPeer(node) | Difference::MissingEntry(_, node) => Some(node),
            Difference::StaleEntry(_) => None,
        }
    }
}

pub(super) fn compare(
    store: &Store,
    network: &Network,
    members: &[&Node],
    observer: &NodeId,
    view: &NetworkView,
) -> Vec<Discrepancy> {
    let mut differences = Vec::new();
    if store.knows_all_peers(&view.peers) {
        let missing = members.iter().filter(|n| n.id != *observer && !n.is_among(&view.peers));
        differences.extend(missing.map(|node| Difference::MissingPeer(node.id.clone())));
    }
    let listed: HashSet<TaskId> = view.entries.iter().map(ServiceEntry::task_id).collect();
    for task in store.serving_tasks(&network.id).filter(|task| !listed.contains(&task.id)) {
        let missing = |node| Difference::MissingEntry(task.id.clone(), node);
        differences.extend(task.node.clone().map(missing));
    }
    let is_stale = |entry: &&ServiceEntry| {
        store.task(&entry.task_id()).is_none_or(|task| task.state.is_terminal())
    };
    differences.extend(view.entries.iter().filter(is_stale).cloned().map(Difference::StaleEntry));
    let locate = |difference| Discrepancy {
        network: network.id.clone(),
        observer: observer.clone(),
        difference,
    };
    differences.into_iter().map(locate).collect()
}

impl<'s> Diagnosis<'s> {
    /// Records the peers and stale entries of `observer`, whose confirmed
    /// discrepancies are `found`.
    pub(super) fn add_view<'d>(
        &mut self,
        observer: &'s NodeId,
        view: &NetworkView,
        found: impl Iterator<Item = &'d Discrepancy>,
    ) {
        let mut missing = Vec::new();
        let mut stale = Vec::new();
        for discrepancy in found {
            match &discrepancy.difference {
                Difference::MissingPeer(node) => missing.push(node),
                Difference::StaleEntry(entry) => {
                    stale.push(format!("{} ({})", entry.name, entry.address));
                }
                Difference::MissingEntry(..) => {}
            }
        }
        for peer in self.paths.nodes.clone().into_iter().filter(|peer| *peer != observer) {
            if missing.contains(&peer) {
                self.paths.set(observer, peer, PathState::NoGossip);
            } else if self.store.node(peer).is_some_and(|node| node.is_among(&view.peers)) {
                self.paths.set(observer, peer, PathState::Peer);
            }
        }
        if !self.store.knows_all_peers(&view.peers) {
            let subject = format!("the peers of {}", self.store.node_label(observer));
            self.not_tested(subject, "some advertise an address that the manager doesn't know");
        }
        self.add_issue(IssueKind::StaleEntry, observer, "still lists stopped tasks:", &stale);
    }

    /// Reports the missing entries that a missing peer does not explain.
    /// All views must have been added.
    pub(super) fn add_missing_entries(&mut self, found: &BTreeSet<Discrepancy>) {
        let store = self.store;
        for observer in self.paths.nodes.clone() {
            let mut names = Vec::new();
            for item in
                found.iter().filter(|d| d.network == self.network.id && d.observer == *observer)
            {
                if let Difference::MissingEntry(task, _) = &item.difference
                    && let Some(task) = store.task(task)
                    && let Some(node) = &task.node
                    && self.paths.nodes.contains(&node)
                    && !self.paths.has(observer, node, PathState::NoGossip)
                {
                    names.push(store.task_name(task));
                }
            }
            names.shared_sort();
            self.add_issue(IssueKind::MissingEntry, observer, "has no entry for", &names);
        }
    }
}
