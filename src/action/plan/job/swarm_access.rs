//! Plans the access to nodes through the Swarm, for those that SSH can't reach.

use skep_base::text::name_list;
use skep_cluster::grant::{ClusterNo, ShellGrant};

use crate::plan::{
    review::{ApprovalError, Approved, ConfirmMode, Confirmation, OutlineLine, PlanOutline},
    risk::Severity,
};

/// The permission to start a temporary helper on each node that this run needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwarmAccessPlan {
    cluster: ClusterNo,
    /// The name that confirms the plan on a production cluster.
    confirm_name: String,
    /// The names of the nodes that are needed now.
    hosts: Vec<String>,
}

impl SwarmAccessPlan {
    /// Creates the plan for `hosts`. A cluster without a name is confirmed by its first host.
    pub fn new(grant: &ShellGrant, cluster_name: Option<&str>, hosts: Vec<String>) -> Self {
        let confirm_name = cluster_name.or(hosts.first().map(String::as_str));
        let confirm_name = confirm_name.unwrap_or_default().to_owned();
        Self { cluster: grant.cluster(), confirm_name, hosts }
    }

    /// Returns the approval that `--via-swarm` and its setting give in advance.
    pub fn approved_in_advance(grant: &ShellGrant) -> Approved<Self> {
        Approved::new(Self::new(grant, None, Vec::new()))
    }

    pub fn outline(&self) -> PlanOutline {
        let hosts = name_list(self.hosts.iter().map(String::as_str));
        let summary = format!("SSH can't reach {hosts}, but the manager can.");
        let field = |label, text: &str| OutlineLine::Field(label, text.to_owned());
        PlanOutline {
            warnings: vec![(Severity::Caution, "skep gets root access to the node.".to_owned())],
            changes: vec![
                field("starts", "a temporary task with the host's sshd, on a private network"),
                field("accepts", "one connection, with a key that exists only in this run"),
                field("covers", "every node that this run needs and SSH can't reach"),
                field("ends", "with skep, which installs nothing"),
            ],
            confirm: Some(ConfirmMode::Yes),
            confirm_name: Some(self.confirm_name.clone()),
            verb: "connect",
            ..PlanOutline::new("connect through the Swarm", &summary)
        }
    }

    /// Approves the plan for the rest of the run.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        self,
        grant: &ShellGrant,
        confirmation: &Confirmation,
    ) -> Result<Approved<Self>, ApprovalError> {
        let mode = ConfirmMode::Yes.for_grant(grant, &self.confirm_name);
        mode.check(self.cluster, grant, confirmation)?;
        Ok(Approved::new(self))
    }
}
