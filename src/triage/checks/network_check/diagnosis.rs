//! Collects the findings about one network.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use skep_base::text::name_list;
use skep_cluster::{Network, NodeId, Store};

use super::{
    describe_wrong_address,
    issue::{IssueKind, NetworkIssue},
    paths::{PathState, Paths},
};

/// The diagnosis of one network while it is being built.
pub(super) struct Diagnosis<'s> {
    pub store: &'s Store,
    pub network: &'s Network,
    pub paths: Paths<'s>,
    pub issues: Vec<NetworkIssue>,
    /// The names of the nodes or services that were not tested, by reason.
    pub untested: BTreeMap<String, BTreeSet<String>>,
}

impl Diagnosis<'_> {
    pub fn not_tested(&mut self, subject: impl Into<String>, reason: impl Into<String>) {
        self.untested.entry(reason.into()).or_default().insert(subject.into());
    }

    /// Adds an issue whose message is the node's name, `predicate` and `items`, unless there
    /// are no items.
    pub fn add_issue(&mut self, kind: IssueKind, node: &NodeId, predicate: &str, items: &[String]) {
        if !items.is_empty() {
            let node = self.store.node_label(node);
            let items = name_list(items.iter().map(String::as_str));
            let message = format!("{node} {predicate} {items}.");
            self.issues.push(NetworkIssue { kind, node, message });
        }
    }

    pub fn add_path_issues(&mut self, wrong_addresses: &BTreeMap<NodeId, IpAddr>) {
        for (state, kind, predicate) in [
            (PathState::NoGossip, IssueKind::GossipBlocked, "is cut off from"),
            (PathState::NoReply, IssueKind::DataPathBlocked, "can't exchange packets with"),
            (PathState::SmallOnly, IssueKind::Mtu, "loses large packets to and from"),
        ] {
            for (node, others) in self.paths.blame(state) {
                // With only two nodes, the paths don't show which end is at fault.
                let ends =
                    [node].into_iter().chain(others.first().copied().filter(|_| others.len() == 1));
                let mut wrong = ends.filter_map(|end| wrong_addresses.get_key_value(end));
                let others: Vec<String> = others.iter().map(|n| self.store.node_label(n)).collect();
                let Some((end, address)) = wrong.next().filter(|_| kind != IssueKind::Mtu) else {
                    self.add_issue(kind, node, predicate, &others);
                    continue;
                };
                let symptom = self.store.node_label(node);
                let others = name_list(others.iter().map(String::as_str));
                let node = self.store.node_label(end);
                let message = format!(
                    "{symptom} {predicate} {others}: {}.",
                    describe_wrong_address(&node, *address)
                );
                self.issues.push(NetworkIssue { kind: IssueKind::WrongAddress, node, message });
            }
        }
    }
}
