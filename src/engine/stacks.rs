//! Queries for a stack's objects, including those that remain after the stack is removed.

use serde_json::Value;
use skep_cluster::STACK_LABEL;

use super::{client::Engine, error::Result};

/// The task states in which a task is no longer running.
const TERMINAL_STATES: [&str; 6] =
    ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];

/// A network that was looked up by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedNetwork {
    pub id: String,
    /// The stack that owns the network, if any.
    pub stack: Option<String>,
    /// Whether the network is Swarm-scoped rather than local to the manager.
    pub is_swarm_scoped: bool,
}

impl Engine {
    /// Returns the network with this name, whether it is Swarm-scoped or local to the manager.
    pub async fn find_network(&self, name: &str) -> Option<NamedNetwork> {
        let network: Value =
            serde_json::from_slice(&self.inspect_raw("networks", name).await.ok()?).ok()?;
        // The engine also matches ID prefixes, so check the name.
        let id = network["Id"].as_str().filter(|_| network["Name"] == name)?;
        Some(NamedNetwork {
            id: id.to_owned(),
            stack: network["Labels"][STACK_LABEL].as_str().map(str::to_owned),
            is_swarm_scoped: network["Scope"] == "swarm",
        })
    }

    /// Returns true if the stack has no services, for example because it was removed.
    ///
    /// # Errors
    /// Returns an error if the services cannot be listed.
    pub async fn is_stack_empty(&self, stack: &str) -> Result<bool> {
        let services = self.list_by_label("services", &format!("{STACK_LABEL}={stack}")).await?;
        Ok(services.is_empty())
    }

    /// Counts the stack's tasks that have not stopped yet. Returns the number that can still report
    /// their state, and the number on nodes that are down.
    ///
    /// # Errors
    /// Returns an error if the tasks or nodes cannot be listed.
    pub async fn count_remaining_tasks(&self, stack: &str) -> Result<(usize, usize)> {
        let tasks = self.list_by_label("tasks", &format!("{STACK_LABEL}={stack}")).await?;
        let is_terminal = |task: &&Value| {
            let state = task["Status"]["State"].as_str().unwrap_or_default();
            TERMINAL_STATES.contains(&state)
        };
        let mut remaining: Vec<&Value> = tasks.iter().filter(|task| !is_terminal(task)).collect();
        let total = remaining.len();
        if total > 0 {
            let (nodes, _) = self.nodes().await?;
            let is_up =
                |id: &str| nodes.items.iter().any(|node| node.id.as_str() == id && node.is_up());
            remaining
                .retain(|task| task["NodeID"].as_str().is_none_or(|id| id.is_empty() || is_up(id)));
        }
        Ok((remaining.len(), total - remaining.len()))
    }
}
