//! Plans a shell on a node's host.

use skep_cluster::{
    Node, NodeId, Store,
    grant::{ClusterNo, ShellGrant},
};

use crate::plan::review::{ApprovalError, Approved, ConfirmMode, Confirmation, PlanOutline};

/// A login shell on a node, awaiting confirmation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostShellPlan {
    cluster: ClusterNo,
    pub node: NodeId,
    /// The node's name.
    pub host: String,
}

impl HostShellPlan {
    pub fn new(grant: &ShellGrant, node: &Node, store: &Store) -> Self {
        Self { cluster: grant.cluster(), node: node.id.clone(), host: store.node_label(&node.id) }
    }

    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    pub fn outline(&self) -> PlanOutline {
        let summary = "The shell runs on the host, as the SSH user. The session is audited.";
        PlanOutline {
            confirm: Some(ConfirmMode::Yes),
            confirm_name: Some(self.host.clone()),
            verb: "open",
            ..PlanOutline::new(&format!("shell on {}", self.host), summary)
        }
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        self,
        grant: &ShellGrant,
        confirmation: &Confirmation,
    ) -> Result<Approved<Self>, ApprovalError> {
        ConfirmMode::Yes.for_grant(grant, &self.host).check(self.cluster, grant, confirmation)?;
        Ok(Approved::new(self))
    }
}
