//! Handles demoting the manager that skep is connected to.

use crate::{
    action::plan::{Plan, Risk},
    cluster::NodeId,
    session::{ManagerLine, Reach},
    ui::app::{cluster::Cluster, link::LinkState},
};

/// Returns true if skep can fail over to `manager`.
fn is_ready(manager: &&ManagerLine) -> bool {
    matches!(manager.reach, Reach::Ready { .. } | Reach::InUse { .. })
}

impl Cluster {
    /// Returns the node ID of the current or most recently used manager.
    fn own_manager(&self) -> &str {
        &self.model.live().info().manager_id
    }

    /// Returns the configured managers other than `node`.
    fn managers_but(&self, node: &str) -> impl Iterator<Item = &ManagerLine> {
        self.link.managers.iter().filter(move |one| one.node.as_deref() != Some(node))
    }

    /// Adds a warning about the connection if `plan` demotes the manager that skep is connected to.
    pub(in crate::ui) fn warn_of_own_manager(&self, plan: &mut Plan) {
        let own = self.own_manager();
        let is_own = |id: Option<&NodeId>| id.is_some_and(|id| id.as_str() == own);
        if !plan.steps.iter().any(|step| is_own(step.target.node())) {
            return;
        }
        let ready: Vec<&ManagerLine> = self.managers_but(own).filter(is_ready).collect();
        let risk = match ready.as_slice() {
            [manager] => Risk::ConnectionMoves { to: Some(manager.endpoint.to_string()) },
            [_, ..] => Risk::ConnectionMoves { to: None },
            [] => {
                let store = self.model.live();
                let others = store.nodes().filter(|one| {
                    one.manager.is_some() && !is_own(Some(&one.id)) && store.quorum().keeps(&one.id)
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
    pub(in crate::ui) fn lost_to_demotion(&self) -> Option<NodeId> {
        let own = self.own_manager();
        let mut managers = self.link.managers.iter();
        let is_worker = managers.any(|one| {
            one.node.as_deref() == Some(own) && matches!(one.reach, Reach::Worker { .. })
        });
        let is_lost = matches!(self.link.state, LinkState::Lost { .. })
            && !self.link.managers.iter().any(|one| is_ready(&one));
        (is_worker && is_lost).then(|| own.into())
    }
}
