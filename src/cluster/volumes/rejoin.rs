//! Recognizes a host that has joined the Swarm again. It has a new ID, and its old volumes.

use super::{listed_lineage, stray::listed_copy};
use crate::{Node, NodeId, Service, Store, scheduling::meets_constraints};

impl Store {
    /// Returns the ID that the host which ran `service` as the node `id` has now.
    pub fn current_id_of_host(&self, id: &NodeId, service: &Service) -> NodeId {
        let successor = match self.node(id) {
            Some(node) => self.successor(node),
            None => self.successor_of_removed(id, service),
        };
        let kept_volumes = successor.filter(|node| !self.has_new_volumes(node, service));
        kept_volumes.map_or(id, |node| &node.id).clone()
    }

    /// Swarm forgets the name of a removed node. Its host is recognized by a hostname that its tasks
    /// were constrained to, or by a volume that is older than the host's membership.
    fn successor_of_removed(&self, id: &NodeId, service: &Service) -> Option<&Node> {
        let tasks = self.tasks_of(&service.id).filter(|task| task.node.as_ref() == Some(id));
        let last = tasks.max_by_key(|task| task.created);
        let mut pins = last.map(|task| task.spec.constraints.clone()).unwrap_or_default();
        pins.retain(|constraint| constraint.contains("node.hostname") && constraint.contains("=="));

        let has_joined_since = |node: &&Node| node.created > last.and_then(|task| task.created);
        let is_same_host = |node: &&Node| {
            !pins.is_empty() && meets_constraints(&pins, node) || self.has_old_volume(node, service)
        };
        self.nodes().filter(has_joined_since).filter(is_same_host).max_by_key(|node| node.created)
    }

    /// Returns true if `node` had a volume of `service` before it joined.
    fn has_old_volume(&self, node: &Node, service: &Service) -> bool {
        let copies = service.mounts.iter().filter_map(|m| listed_copy(&m.source, &node.id, self));
        copies.filter_map(|copy| copy.created).any(|created| Some(created) < node.created)
    }

    /// Returns true if a volume of `service` was created after `node` joined, as on a reinstalled
    /// host.
    fn has_new_volumes(&self, node: &Node, service: &Service) -> bool {
        let copies =
            service.mounts.iter().filter_map(|m| listed_lineage(&m.source, &node.id, self));
        // An engine reports whole seconds.
        let joined = node.created.map(|at| at.secs_and_nanos().0);
        copies
            .filter_map(|copy| copy.source.created)
            .any(|at| Some(at.secs_and_nanos().0) >= joined)
    }
}
