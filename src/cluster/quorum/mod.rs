//! Determines which managers count toward the Raft quorum. All manager counts come from here.
//!
//! The quorum of N voters is N/2+1. `ManagerStatus` alone does not show which voters are lost. A
//! manager that was forced to leave and then rejoined at its old address remains a voter. It is
//! listed as `Down … Reachable` because the new node responds at that address (measured on
//! 20.10 to 28.5).

mod leaderless;

pub use leaderless::{
    Leaderless, MAX_ELECTION_TIME, MAX_LEADER_FAILOVER_TIME, ManagerReport, needed,
};

use std::sync::Arc;

use skep_base::sort::SharedSort;

use super::{Node, NodeId, NodeState, Reachability, Store};

/// The reason why a manager's vote does not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoteLoss {
    /// The leader can't reach the manager.
    Unreachable,
    /// The manager has stopped sending heartbeats.
    Down,
    /// The manager's host rejoined the Swarm under this new node ID.
    Replaced(NodeId),
}

/// A manager that is a member of the Raft cluster.
#[derive(Clone, Debug)]
pub struct Voter<'s> {
    pub node: &'s Node,
    /// The reason why the vote does not count, or `None` if it does.
    pub lost: Option<VoteLoss>,
}

/// The voting managers of a Swarm.
#[derive(Clone, Debug, Default)]
pub struct Quorum<'s> {
    voters: Vec<Voter<'s>>,
}

impl<'s> Quorum<'s> {
    /// Returns the number of managers, including lost ones.
    pub fn total(&self) -> usize {
        self.voters.len()
    }

    /// Returns the number of reachable managers.
    pub fn reachable(&self) -> usize {
        self.voters.iter().filter(|v| v.lost.is_none()).count()
    }

    /// Returns the number of votes needed for quorum.
    pub fn needed(&self) -> usize {
        needed(self.total())
    }

    /// Returns how many more managers the Swarm can lose, or `None` if quorum is already lost.
    pub fn fault_tolerance(&self) -> Option<usize> {
        self.reachable().checked_sub(self.needed())
    }

    /// Returns the lost managers, sorted by hostname.
    pub fn lost(&self) -> Vec<&Voter<'s>> {
        let mut lost: Vec<_> = self.voters.iter().filter(|v| v.lost.is_some()).collect();
        lost.shared_sort_by(|a, b| {
            (&a.node.hostname, &a.node.id).cmp(&(&b.node.hostname, &b.node.id))
        });
        lost
    }

    /// Returns the voter with this node ID, or `None` if the node is not a manager.
    pub fn voter(&self, id: &NodeId) -> Option<&Voter<'s>> {
        self.voters.iter().find(|v| v.node.id == *id)
    }

    /// Returns true if the node is a manager whose vote counts.
    pub fn has_active_vote(&self, id: &NodeId) -> bool {
        self.voter(id).is_some_and(|v| v.lost.is_none())
    }

    /// Returns the quorum as it would be after demoting or removing the node.
    pub fn without(mut self, id: &NodeId) -> Self {
        self.voters.retain(|v| v.node.id != *id);
        self
    }

    /// Returns the quorum as it would be if the node went down.
    pub fn with_node_down(mut self, id: &NodeId) -> Self {
        for voter in self.voters.iter_mut().filter(|v| v.node.id == *id) {
            voter.lost.get_or_insert(VoteLoss::Down);
        }
        self
    }

    /// Treats lost voters that match `predicate` as reachable. For example, a manager that is being
    /// demoted should not count as lost.
    pub fn treat_as_reachable(mut self, predicate: impl Fn(&Voter<'s>) -> bool) -> Self {
        for voter in self.voters.iter_mut().filter(|v| v.lost.is_some()) {
            if predicate(voter) {
                voter.lost = None;
            }
        }
        self
    }
}

impl Store {
    /// Returns the current quorum. A reachability of `unknown` does not count as lost, because
    /// every manager reports it for a few seconds during a leader election.
    pub fn quorum(&self) -> Quorum<'_> {
        let voters = self.nodes().filter(|n| n.manager.is_some());
        Quorum { voters: voters.map(|node| Voter { node, lost: self.vote_loss(node) }).collect() }
    }

    fn vote_loss(&self, node: &Node) -> Option<VoteLoss> {
        let manager = node.manager.as_ref()?;
        if let Some(successor) = self.successor(node) {
            return Some(VoteLoss::Replaced(successor.id.clone()));
        }
        if manager.reachability == Reachability::Unreachable {
            return Some(VoteLoss::Unreachable);
        }
        (node.state == NodeState::Down).then_some(VoteLoss::Down)
    }

    /// Returns the newest node that has replaced `node` because the same host rejoined the Swarm.
    ///
    /// The hostname and the address must both match, because either can be reassigned to another
    /// machine. Two managers with the same Raft address are always the same host.
    pub fn successor(&self, node: &Node) -> Option<&Node> {
        let raft_addr = node.manager.as_ref().map(|m| &*m.addr);
        let may_be_stale = node.state != NodeState::Ready && !node.addr.is_empty();
        // Most nodes return here, which avoids a quadratic scan in a Swarm with thousands of nodes.
        if raft_addr.is_none() && !may_be_stale {
            return None;
        }
        let is_successor = |other: &&Node| {
            let same_raft =
                raft_addr.is_some() && raft_addr == other.manager.as_ref().map(|m| &*m.addr);
            let same_host =
                may_be_stale && other.addr == node.addr && other.hostname == node.hostname;
            (same_raft || same_host) && other.created > node.created
        };
        self.nodes().filter(is_successor).max_by_key(|n| (n.created, n.id.clone()))
    }
}

impl Leaderless {
    /// Returns the managers that did not respond or have no known endpoint. Each is identified by
    /// its hostname if it is in `store`, and by its address otherwise.
    pub fn missing_managers(&self, store: &Store) -> Vec<String> {
        let has_responded = |id: &str| self.responding.iter().any(|a| &*a.id == id);
        let responding_addrs: Vec<&str> = self
            .known_managers()
            .iter()
            .filter(|(id, _)| has_responded(id))
            .map(|(_, addr)| &**addr)
            .collect();
        let name = |(id, addr): &(Arc<str>, Arc<str>)| {
            let node: Option<&Node> = store.node(&NodeId::from(&**id));
            let host = addr.rsplit_once(':').map_or(&**addr, |(host, _)| host);
            node.map_or(host, |n| &n.hostname).to_owned()
        };
        let others =
            self.known_managers().iter().filter(|(_, addr)| !responding_addrs.contains(&&**addr));
        let mut names: Vec<String> = others.map(name).collect();
        names.shared_sort();
        names.dedup();
        names
    }
}
