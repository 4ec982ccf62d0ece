//! Determines how a container relates to the Swarm.

use super::Store;
use crate::cluster::{Container, Membership, NodeId, Task};

impl Store {
    /// Returns how a container on `node` relates to the Swarm. Anyone can set container labels, so
    /// the task must also refer back to the container.
    pub fn membership(&self, container: &Container, node: &NodeId) -> Membership {
        let Some(id) = &container.task else { return Membership::Standalone };
        let owns_container = |task: &Task| {
            task.node.as_ref() == Some(node)
                && task
                    .container
                    .as_deref()
                    .is_none_or(|container_id| container_id == container.id.as_str())
        };
        match self.task(id) {
            Some(task) if owns_container(task) => Membership::Task(id.clone()),
            Some(_) => Membership::Standalone,
            None if !self.is_loaded() || self.tasks_unavailable() => Membership::Unknown,
            None if container.node.as_ref() == Some(node) => Membership::Unlisted,
            None => Membership::OtherSwarm,
        }
    }
}
