//! The network check: diagnoses overlay networks from the views of their nodes and from probes.

mod diagnosis;
mod issue;
mod paths;
mod ports;
mod probes;
mod report;
mod views;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Network, NetworkId, NodeId, Store,
    overlay::{NetworkView, PortRun, ProbeRun},
};

use self::{diagnosis::Diagnosis, paths::Paths};
pub use self::{
    issue::{IssueKind, NetworkIssue, describe_wrong_address},
    paths::PathState,
    ports::{PortResult, PortState},
    report::{LineStyle, NetworkReport, NetworkResult, NetworkStatus},
    views::Discrepancy,
};

/// A node's views of its networks, or the reason that they can't be read.
pub type NodeViews = Result<Vec<(NetworkId, NetworkView)>, String>;

/// The manager's state and the nodes' views at one point in time.
pub struct Survey<'s> {
    store: &'s Store,
    networks: Vec<&'s Network>,
    views: BTreeMap<NodeId, NodeViews>,
    /// The nodes that are still listed as ready but have stopped responding.
    pub unresponsive: BTreeSet<NodeId>,
    /// The nodes whose addresses in the Swarm don't lead to their hosts directly.
    pub wrong_addresses: BTreeMap<NodeId, IpAddr>,
    /// The test of the published ports, which is reported under the ingress network.
    pub ports: Option<&'s PortRun>,
}

impl<'s> Survey<'s> {
    pub fn new(store: &'s Store, networks: &[NetworkId], views: Vec<(NodeId, NodeViews)>) -> Self {
        let networks = networks.iter().filter_map(|id| store.network(id.as_str())).collect();
        Self {
            store,
            networks,
            views: views.into_iter().collect(),
            unresponsive: BTreeSet::new(),
            ports: None,
            wrong_addresses: BTreeMap::new(),
        }
    }

    /// Returns the view of a node that has joined `network`.
    fn view(&self, node: &NodeId, network: &NetworkId) -> Option<&NetworkView> {
        let views = self.views.get(node)?.as_ref().ok()?;
        let (_, view) = views.iter().find(|(id, _)| id == network)?;
        (!view.peers.is_empty()).then_some(view)
    }

    /// Returns the differences between each node's views and the manager's state.
    pub fn discrepancies(&self) -> BTreeSet<Discrepancy> {
        let mut found = BTreeSet::new();
        for network in &self.networks {
            let members = self.store.network_members(network);
            for node in &members {
                if let Some(view) = self.view(&node.id, &network.id) {
                    found.extend(views::compare(self.store, network, &members, &node.id, view));
                }
            }
        }
        found
    }

    /// Returns the unreadable nodes that others have lost, which may be because they
    /// are going down.
    pub fn suspects(&self, found: &BTreeSet<Discrepancy>) -> Vec<NodeId> {
        let lost: BTreeSet<&NodeId> = found.iter().filter_map(Discrepancy::lost_node).collect();
        let is_unreadable = |node: &&NodeId| self.views.get(*node).is_none_or(Result::is_err);
        lost.into_iter().filter(is_unreadable).cloned().collect()
    }

    /// Explains the discrepancies in `found`, and the results of the probes if any were requested.
    pub fn report(
        &self,
        found: &BTreeSet<Discrepancy>,
        runs: Option<&[ProbeRun]>,
    ) -> NetworkReport {
        let networks = self.networks.iter().map(|network| self.diagnose(network, found, runs));
        let unreadable = self.views.iter().filter_map(|(node, views)| {
            Some((self.store.node_label(node), views.as_ref().err()?.clone()))
        });
        let mut unreadable: Vec<(String, String)> = unreadable.collect();
        unreadable.shared_sort();
        NetworkReport { networks: networks.collect(), unreadable, is_probed: runs.is_some() }
    }

    fn diagnose(
        &self,
        network: &'s Network,
        found: &BTreeSet<Discrepancy>,
        runs: Option<&[ProbeRun]>,
    ) -> NetworkResult {
        let store = self.store;
        let (silent, members): (Vec<&NodeId>, Vec<&NodeId>) = (store.network_members(network))
            .into_iter()
            .map(|node| &node.id)
            .partition(|node| self.unresponsive.contains(*node));
        let mut diagnosis = Diagnosis {
            store,
            network,
            paths: Paths::new(members.clone()),
            issues: Vec::new(),
            untested: BTreeMap::new(),
        };
        for node in &silent {
            diagnosis.not_tested(store.node_label(node), "no response, so it may be going down");
        }
        let mut nodes_read = 0;
        for &node in &members {
            if let Some(view) = self.view(node, &network.id) {
                nodes_read += 1;
                let is_own = |d: &&Discrepancy| d.network == network.id && d.observer == *node;
                diagnosis.add_view(node, view, found.iter().filter(is_own));
            } else if self.views.get(node).is_some_and(Result::is_ok) {
                let subject = format!("the view of {}", store.node_label(node));
                diagnosis.not_tested(subject, "the node reports no peers");
            }
        }
        diagnosis.add_missing_entries(found);
        let is_probe_complete = runs.is_none_or(|runs| diagnosis.add_probes(runs));
        let ports = self.ports.filter(|_| network.ingress);
        let ports = ports.map(|run| diagnosis.add_ports(run)).unwrap_or_default();
        diagnosis.add_path_issues(&self.wrong_addresses);

        let Diagnosis { paths, mut issues, untested, .. } = diagnosis;
        // The probe in a task and the probe on its host both detect missing IPVS.
        issues.shared_sort_by(|a, b| (a.kind, &a.node).cmp(&(b.kind, &b.node)));
        issues.dedup();
        let is_unread = nodes_read == 0 && !members.is_empty();
        let status = if !issues.is_empty() {
            NetworkStatus::Unhealthy
        } else if is_unread || !silent.is_empty() || !is_probe_complete {
            NetworkStatus::Unknown
        } else {
            NetworkStatus::Healthy
        };
        let has_unprobed_path = |from: &&'s NodeId| {
            let mut others = members.iter().filter(|to| *to != from);
            others.any(|to| !paths.has(from, to, PathState::Ok))
        };
        let is_partly_tested = !untested.is_empty()
            || nodes_read < members.len()
            || members.iter().any(has_unprobed_path)
            || (runs.is_none() && store.serving_tasks(&network.id).next().is_some());
        let describe = |(reason, subjects): (String, BTreeSet<String>)| {
            format!("{}: {reason}", name_list(subjects.iter().map(String::as_str)))
        };
        NetworkResult {
            id: network.id.clone(),
            name: network.name.to_string(),
            status,
            is_partly_tested,
            tasks: store.serving_tasks(&network.id).count(),
            nodes: members.iter().map(|node| store.node_label(node)).collect(),
            nodes_read,
            paths: paths.matrix(),
            ports,
            issues,
            untested: untested.into_iter().map(describe).collect(),
        }
    }
}
