//! Tracks the nodes that are missing from the manager's peer lists.

use std::{net::IpAddr, time::Duration};

use hashbrown::HashMap;

use super::Store;
use crate::{NetworkId, Node, NodeId, NodeState, Timestamp};

/// How long a node must stay both ready and missing. A node that loses power leaves the peer list
/// after about 5 seconds, but the manager takes up to 20 seconds to mark it as down.
const CONFIRMATION_TIME: Duration = Duration::from_secs(30);

/// The manager's latest peer list of one network.
#[derive(Clone, Debug)]
pub struct PeerList {
    pub read_at: Timestamp,
    /// True if the manager is its own only peer.
    pub is_alone: bool,
    /// The ready nodes that belong in the list but are not in it.
    pub absent: HashMap<NodeId, Absence>,
}

#[derive(Clone, Copy, Debug)]
pub struct Absence {
    /// When the node was first found missing.
    pub since: Timestamp,
    /// True once it is certain that the node is not simply going down.
    pub is_confirmed: bool,
}

impl Store {
    /// Returns the peer lists that the connected manager has reported, in arbitrary order.
    pub fn peer_lists(&self) -> impl Iterator<Item = (&NetworkId, &PeerList)> {
        self.peer_lists.iter()
    }

    pub(super) fn record_peers(&mut self, id: NetworkId, peers: &[IpAddr], at: Timestamp) {
        let previous = self.peer_lists.remove(&id).map(|list| list.absent).unwrap_or_default();
        self.dirty.swarm |= !previous.is_empty();
        let Some(network) = self.networks.get(&id) else { return };
        // A manager has no peers on a network on which it runs no task.
        if peers.is_empty() || !self.knows_all_peers(peers) {
            return;
        }
        let absence = |node: &Node| {
            let since = previous.get(&node.id).map_or(at, |absence| absence.since);
            (node.id.clone(), Absence { since, is_confirmed: since.age(at) >= CONFIRMATION_TIME })
        };
        let listed: hashbrown::HashSet<&IpAddr> = peers.iter().collect();
        let is_missing = |node: &&Node| {
            node.state == NodeState::Ready && !node.ip_addresses().any(|ip| listed.contains(&ip))
        };
        // Finding the members scans the network's tasks, which is rarely necessary.
        let members = if self.nodes().any(|node| is_missing(&node)) {
            self.network_members(network)
        } else {
            Vec::new()
        };
        let absent: HashMap<NodeId, Absence> =
            members.into_iter().filter(is_missing).map(absence).collect();
        self.dirty.swarm |= !absent.is_empty();
        self.peer_lists.insert(id, PeerList { read_at: at, is_alone: peers.len() == 1, absent });
    }

    /// Confirms the absences of a node that has responded to the manager since it
    /// was found missing.
    pub(super) fn confirm_absences(&mut self, node: &NodeId) {
        for absence in self.peer_lists.values_mut().filter_map(|list| list.absent.get_mut(node)) {
            absence.is_confirmed = true;
            self.dirty.swarm = true;
        }
    }

    /// Discards the peer lists, which describe only the manager that reported them.
    pub(super) fn forget_peers(&mut self) {
        self.dirty.swarm |= !self.peer_lists.is_empty();
        self.peer_lists.clear();
    }
}
