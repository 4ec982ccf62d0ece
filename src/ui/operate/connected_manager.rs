//! Handles demoting the manager that skep is connected to.

use skep_action::plan::{Plan, Risk};
use skep_cluster::NodeId;
use skep_session::{ManagerStatus, Reachability, observer::ConnectionState};

use crate::app::cluster::Cluster;

/// Returns true if skep can fail over to `manager`.
fn is_ready(manager: &&ManagerStatus) -> bool {
    matches!(manager.reachability, Reachability::Ready { .. } | Reachability::InUse { .. })
}

impl Cluster {
    /// Returns the node ID of the current or most recently used manager.
    fn connected_manager(&self) -> &str {
        &self.model.live().info().manager_id
    }

    /// Returns the configured managers other than `node`.
    fn managers_except(&self, node: &str) -> impl Iterator<Item = &ManagerStatus> {
        self.connection()
            .managers
            .iter()
            .filter(move |manager| manager.node.as_deref() != Some(node))
    }

    /// Adds a warning about the connection if `plan` demotes the manager that skep is connected to.
    pub(crate) fn warn_if_demoting_connected_manager(&self, plan: &mut Plan) {
        let connected = self.connected_manager();
        let is_connected = |id: Option<&NodeId>| id.is_some_and(|id| id.as_str() == connected);
        if !plan.steps.iter().any(|step| is_connected(step.target.node())) {
            return;
        }
        let ready: Vec<&ManagerStatus> = self.managers_except(connected).filter(is_ready).collect();
        let risk = match ready.as_slice() {
            [manager] => Risk::ConnectionMoves { to: Some(manager.endpoint.to_string()) },
            [_, ..] => Risk::ConnectionMoves { to: None },
            [] => {
                let store = self.model.live();
                let others = store.nodes().filter(|node| {
                    node.manager.is_some()
                        && !is_connected(Some(&node.id))
                        && store.quorum().has_active_vote(&node.id)
                });
                let mut other_managers: Vec<String> =
                    others.map(|node| node.hostname.to_string()).collect();
                other_managers.sort_unstable();
                Risk::ConnectionLost { other_managers }
            }
        };
        plan.warn(risk);
    }

    /// Returns the last used manager if it now reports being a worker and no other one is
    /// available.
    pub(crate) fn lost_to_demotion(&self) -> Option<NodeId> {
        let connected = self.connected_manager();
        let mut managers = self.connection().managers.iter();
        let is_worker = managers.any(|manager| {
            manager.node.as_deref() == Some(connected)
                && matches!(manager.reachability, Reachability::Worker { .. })
        });
        let is_lost = matches!(self.connection().state, ConnectionState::Lost { .. })
            && !self.connection().managers.iter().any(|manager| is_ready(&manager));
        (is_worker && is_lost).then(|| connected.into())
    }
}
