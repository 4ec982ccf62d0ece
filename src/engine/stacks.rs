//! Queries for a stack's objects, including those that remain after the stack is removed.

use serde_json::Value;

use super::{client::Engine, error::Result};
use crate::cluster::STACK_LABEL;

/// The task states in which a task is no longer running.
const ENDED: [&str; 6] = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];

/// A network that was looked up by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedNetwork {
    pub id: String,
    /// The stack that owns the network, if any.
    pub stack: Option<String>,
    /// Whether the network is Swarm-scoped rather than local to the manager.
    pub is_of_swarm: bool,
}

impl Engine {
    /// Returns the network with this name, whether it is Swarm-scoped or local to the manager.
    pub async fn network_named(&self, name: &str) -> Option<NamedNetwork> {
        let found: Value =
            serde_json::from_slice(&self.document("networks", name).await.ok()?).ok()?;
        // The engine also matches ID prefixes, so check the name.
        let id = found["Id"].as_str().filter(|_| found["Name"] == name)?;
        Some(NamedNetwork {
            id: id.to_owned(),
            stack: found["Labels"][STACK_LABEL].as_str().map(str::to_owned),
            is_of_swarm: found["Scope"] == "swarm",
        })
    }

    /// Returns true if the stack has no services, for example because it was removed.
    ///
    /// # Errors
    /// Returns an error if the services cannot be listed.
    pub async fn is_without_services(&self, stack: &str) -> Result<bool> {
        let services = self.labelled("services", &format!("{STACK_LABEL}={stack}")).await?;
        Ok(services.is_empty())
    }

    /// Counts the stack's tasks that have not stopped yet. Returns the number that can still report
    /// their state, and the number on nodes that are down.
    ///
    /// # Errors
    /// Returns an error if the tasks or nodes cannot be listed.
    pub async fn tasks_that_end(&self, stack: &str) -> Result<(usize, usize)> {
        let tasks = self.labelled("tasks", &format!("{STACK_LABEL}={stack}")).await?;
        let has_ended = |task: &&Value| {
            let state = task["Status"]["State"].as_str().unwrap_or_default();
            ENDED.contains(&state)
        };
        let mut left: Vec<&Value> = tasks.iter().filter(|task| !has_ended(task)).collect();
        let all = left.len();
        if all > 0 {
            let (nodes, _) = self.nodes().await?;
            let is_up =
                |id: &str| nodes.items.iter().any(|node| node.id.as_str() == id && node.is_up());
            left.retain(|task| task["NodeID"].as_str().is_none_or(|id| id.is_empty() || is_up(id)));
        }
        Ok((left.len(), all - left.len()))
    }
}
