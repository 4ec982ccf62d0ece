//! The state of the paths between the nodes of a network, and the node to blame for broken ones.

use std::collections::{BTreeMap, BTreeSet};

use skep_cluster::NodeId;

/// What is known about the path from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathState {
    NotTested,
    /// The source lists the target as a peer. No packets were sent.
    Peer,
    /// Small and large packets were answered.
    Ok,
    /// The source does not list the target as a peer.
    NoGossip,
    /// No task on the target answered.
    NoReply,
    /// Only small packets were answered.
    SmallOnly,
    /// Some tasks on the target answered, and others didn't.
    Partial,
}

impl PathState {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::NotTested => "not-tested",
            Self::Peer => "peer",
            Self::Ok => "ok",
            Self::NoGossip => "no-gossip",
            Self::NoReply => "no-reply",
            Self::SmallOnly => "small-only",
            Self::Partial => "partial",
        }
    }

    /// Returns the matrix cell and its explanation.
    pub(super) fn legend(self) -> (&'static str, &'static str) {
        match self {
            Self::NotTested => ("?", "not tested"),
            Self::Peer => ("peer", "known by gossip, not probed"),
            Self::Ok => ("ok", "all packets pass"),
            Self::NoGossip => ("7946", "missing peer"),
            Self::NoReply => ("4789", "no packets pass"),
            Self::SmallOnly => ("MTU", "large packets are lost"),
            Self::Partial => ("some", "some tasks don't reply"),
        }
    }
}

pub(super) struct Paths<'s> {
    pub nodes: Vec<&'s NodeId>,
    states: BTreeMap<(&'s NodeId, &'s NodeId), PathState>,
}

impl<'s> Paths<'s> {
    pub fn new(nodes: Vec<&'s NodeId>) -> Self {
        Self { nodes, states: BTreeMap::new() }
    }

    pub fn get(&self, from: &'s NodeId, to: &'s NodeId) -> PathState {
        self.states.get(&(from, to)).copied().unwrap_or(PathState::NotTested)
    }

    pub fn set(&mut self, from: &'s NodeId, to: &'s NodeId, state: PathState) {
        self.states.insert((from, to), state);
    }

    /// Returns true if the path between two nodes has `state` in either direction.
    pub fn has(&self, a: &'s NodeId, b: &'s NodeId, state: PathState) -> bool {
        self.get(a, b) == state || self.get(b, a) == state
    }

    /// Returns true if any path is known to lose all packets to at least one task.
    pub fn is_any_broken(&self) -> bool {
        let broken = [PathState::NoGossip, PathState::NoReply, PathState::Partial];
        self.states.values().any(|state| broken.contains(state))
    }

    /// Returns one row for each source node, with one cell for each target node.
    pub fn matrix(&self) -> Vec<Vec<PathState>> {
        let row = |from: &&'s NodeId| self.nodes.iter().map(|to| self.get(from, to)).collect();
        self.nodes.iter().map(row).collect()
    }

    /// Explains all paths that have `state` with as few nodes as possible. Returns each of these
    /// nodes with the nodes at the other ends.
    ///
    /// The first suspect is a node without any other kind of path, then the node with the most such
    /// paths, and then the node that most of them lead to.
    pub fn blame(&self, state: PathState) -> Vec<(&'s NodeId, Vec<&'s NodeId>)> {
        let mut partners: BTreeMap<&NodeId, BTreeSet<&NodeId>> = BTreeMap::new();
        let mut has_other_path: BTreeSet<&NodeId> = BTreeSet::new();
        let mut incoming: BTreeMap<&NodeId, usize> = BTreeMap::new();
        for (&(from, to), &found) in self.states.iter().filter(|((from, to), _)| from != to) {
            if found == state {
                partners.entry(from).or_default().insert(to);
                partners.entry(to).or_default().insert(from);
                *incoming.entry(to).or_default() += 1;
            } else if !self.has(from, to, state) {
                has_other_path.extend([from, to]);
            }
        }
        let mut blamed = Vec::new();
        loop {
            let suspect = partners.iter().max_by_key(|&(node, others)| {
                (!has_other_path.contains(node), others.len(), incoming.get(node).copied())
            });
            let Some((&node, _)) = suspect else { return blamed };
            let others = partners.remove(node).unwrap_or_default();
            partners.retain(|_, rest| {
                rest.remove(node);
                !rest.is_empty()
            });
            blamed
                .push((node, self.nodes.iter().copied().filter(|n| others.contains(n)).collect()));
        }
    }
}
