//! Queries for a stack's objects, including those that remain after the stack is removed.

use serde_json::Value;
use skep_cluster::{RemainingTask, STACK_LABEL, StackRemains, spec::items};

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

    /// Lists the stack's services, and its tasks that have not stopped yet.
    ///
    /// # Errors
    /// Returns an error if the services, tasks or nodes cannot be listed.
    pub async fn stack_remains(&self, stack: &str) -> Result<StackRemains> {
        let services = self.list_by_label("services", &format!("{STACK_LABEL}={stack}")).await?;
        let describe = |service: &Value| {
            (text(&service["ID"]).into(), text(&service["Spec"]["Name"]).to_owned())
        };
        let services = services.iter().map(describe).collect();
        Ok(StackRemains { services, tasks: self.remaining_tasks(stack).await? })
    }

    /// Lists the stack's tasks that have not stopped yet.
    ///
    /// # Errors
    /// Returns an error if the tasks or nodes cannot be listed.
    pub async fn remaining_tasks(&self, stack: &str) -> Result<Vec<RemainingTask>> {
        let mut tasks = self.list_by_label("tasks", &format!("{STACK_LABEL}={stack}")).await?;
        tasks.retain(|task| !TERMINAL_STATES.contains(&text(&task["Status"]["State"])));
        if tasks.is_empty() {
            return Ok(Vec::new());
        }

        let (nodes, _) = self.nodes().await?;
        let down_node = |id: &str| match nodes.items.iter().find(|node| node.id.as_str() == id) {
            Some(node) => (!node.is_up()).then(|| node.hostname.to_string()),
            // A task has no node until it is scheduled.
            None => (!id.is_empty()).then(|| id.to_owned()),
        };
        let describe = |task: &Value| RemainingTask {
            service: text(&task["ServiceID"]).into(),
            down_node: down_node(text(&task["NodeID"])),
        };
        Ok(tasks.iter().map(describe).collect())
    }

    /// Returns true if the spec of any service joins the network with this ID.
    ///
    /// # Errors
    /// Returns an error if the services cannot be listed.
    pub async fn is_network_used_by_service(&self, id: &str) -> Result<bool> {
        let joins = |service: &Value| {
            let spec = &service["Spec"];
            let lists = [&spec["TaskTemplate"]["Networks"], &spec["Networks"]];
            lists.into_iter().flat_map(items).any(|network| network["Target"] == id)
        };
        Ok(self.list_json("services").await?.iter().any(joins))
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
