//! Applies node lists to the store.

use super::{DataKind, Store, counts::NodeStatus};
use crate::{
    EntryCategory, EntryLevel, Node, NodeState, Role, Subject, Timestamp, journal::NewEntry,
};

impl Store {
    pub(super) fn replace_nodes(&mut self, nodes: Vec<Node>, at: Timestamp) {
        let was_known = !self.nodes.is_empty();
        let is_unchanged = nodes.len() == self.nodes.len()
            && nodes.iter().all(|n| self.nodes.get(&n.id) == Some(n));
        if is_unchanged {
            return;
        }
        self.bump_revision(DataKind::Nodes);
        let mut old = std::mem::take(&mut self.nodes);
        self.nodes.reserve(nodes.len());
        // Nodes whose change affects how their tasks are counted.
        let mut to_recount = Vec::new();
        let mut same_names = true;
        for node in nodes {
            match old.remove(&node.id) {
                Some(before) => {
                    same_names &= before.hostname == node.hostname;
                    let old_status = NodeStatus::from_node(Some(&before));
                    let new_status = NodeStatus::from_node(Some(&node));
                    if old_status != new_status {
                        to_recount.push((node.id.clone(), old_status, new_status));
                    }
                    self.node_changed(&before, &node, at);
                    self.journal_node(&before, &node, at);
                }
                None => {
                    same_names = false;
                    let new_status = NodeStatus::from_node(Some(&node));
                    to_recount.push((node.id.clone(), NodeStatus::from_node(None), new_status));
                    if was_known {
                        let text = format!("joined as {}", node.role);
                        self.record_node_entry(&node, text, at);
                    }
                }
            }
            self.nodes.insert(node.id.clone(), node);
        }
        for (id, removed) in old {
            self.record_node_entry(&removed, "left the Swarm".to_owned(), at);
            self.observations.forget(&Subject::Node(id.clone()));
            to_recount.push((
                id,
                NodeStatus::from_node(Some(&removed)),
                NodeStatus::from_node(None),
            ));
            same_names = false;
        }
        self.names_revision += u64::from(!same_names);
        self.dirty.all |= !to_recount.is_empty();
        for (id, old_status, new_status) in to_recount {
            self.recount_on(&id, old_status, new_status);
        }
        self.count_nodes();
    }

    /// Records when the node changed and marks the affected objects as dirty.
    fn node_changed(&mut self, before: &Node, after: &Node, at: Timestamp) {
        if before == after {
            return;
        }
        self.dirty.nodes.insert(after.id.clone());
        if before.state != after.state {
            self.observations.state_changed(&after.id, at);
        }
        if before.role != after.role && after.role == Role::Manager {
            self.observations.promoted(&after.id);
        }
        let reachability = |n: &Node| n.manager.as_ref().map(|m| m.reachability.clone());
        if reachability(before) != reachability(after) {
            self.observations.reachability_changed(&after.id, at);
        }
        let placement_inputs = |n: &Node| {
            let capacity = n.capacity();
            (
                n.availability.clone(),
                n.role.clone(),
                n.labels.clone(),
                n.engine_labels.clone(),
                capacity,
            )
        };
        // Ignore `unknown`, which every node reports for a few seconds after a leader change.
        let settled = after.state != NodeState::Unknown && before.state != NodeState::Unknown;
        if placement_inputs(before) != placement_inputs(after)
            || (settled && before.state != after.state)
        {
            self.dirty.all = true;
        }
    }

    fn record_node_entry(&mut self, node: &Node, text: String, at: Timestamp) {
        let entry = NewEntry {
            kind: "node",
            name: &node.hostname,
            text,
            subject: Subject::Node(node.id.clone()),
            level: EntryLevel::Note,
            category: EntryCategory::Other,
            user: None,
            state: None,
        };
        self.record_entry(at, entry);
    }
}
