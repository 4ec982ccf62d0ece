//! Plans that change the Swarm itself: rotating a join token, and unlocking a manager.

use std::sync::Arc;

use skep_cluster::{
    JoinRole, UnlockKey,
    grant::{ClusterNo, WriteGrant},
};

use crate::plan::{
    object::Outcome,
    review::{ApprovalError, Approved, ConfirmMode, Confirmation, PlanOutline},
    risk::Severity,
};

/// A change to the Swarm itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwarmChange {
    /// Replaces a join token of the Swarm with the ID `swarm`.
    RotateToken { swarm: Arc<str>, role: JoinRole },
    /// Unlocks the manager at a configured endpoint.
    Unlock { endpoint: String, key: UnlockKey },
}

impl SwarmChange {
    /// The command that is equivalent to [`Self::Unlock`].
    pub const UNLOCK_COMMAND: &'static str = "docker swarm unlock";

    /// Returns a short description, such as `rotate the worker join token`.
    pub fn title(&self) -> String {
        match self {
            Self::RotateToken { role, .. } => format!("rotate the {} join token", role.as_str()),
            Self::Unlock { endpoint, .. } => format!("unlock {endpoint}"),
        }
    }

    /// Returns the equivalent `docker` command.
    pub fn command(&self) -> String {
        match self {
            Self::RotateToken { role, .. } => {
                format!("docker swarm join-token --rotate {}", role.as_str())
            }
            Self::Unlock { .. } => Self::UNLOCK_COMMAND.to_owned(),
        }
    }
}

/// A token rotation that awaits confirmation.
#[derive(Clone, Debug)]
pub struct TokenRotation {
    cluster: ClusterNo,
    change: SwarmChange,
    pub confirm: ConfirmMode,
}

impl TokenRotation {
    /// Plans a rotation in the grant's cluster, whose Swarm has the ID `swarm`.
    pub fn new(grant: &WriteGrant, swarm: Arc<str>, role: JoinRole) -> Self {
        let confirm = if grant.requires_typed_confirmation() {
            ConfirmMode::Type(role.as_str().to_owned())
        } else {
            ConfirmMode::Yes
        };
        Self { cluster: grant.cluster(), change: SwarmChange::RotateToken { swarm, role }, confirm }
    }

    pub fn change(&self) -> &SwarmChange {
        &self.change
    }

    pub fn outline(&self) -> PlanOutline {
        let warning = "The old token stops working at once, and can't be restored. Update any \
                       script that uses it.";
        PlanOutline {
            warnings: vec![(Severity::Caution, warning.into())],
            commands: vec![self.change.command()],
            confirm: Some(self.confirm.clone()),
            verb: "rotate",
            ..PlanOutline::new(
                &self.change.title(),
                "Nodes that have already joined are not affected.",
            )
        }
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        &self,
        grant: &WriteGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedSwarmChange, ApprovalError> {
        self.confirm.check(self.cluster, grant, confirmation)?;
        Ok(Approved::with_grant(self.change.clone(), grant.clone()))
    }
}

pub type ApprovedSwarmChange = Approved<SwarmChange, WriteGrant>;

impl ApprovedSwarmChange {
    /// Approves an unlock. Entering the key is the confirmation.
    pub fn unlock(grant: &WriteGrant, endpoint: String, key: UnlockKey) -> Self {
        Self::with_grant(SwarmChange::Unlock { endpoint, key }, grant.clone())
    }
}

/// The result of a [`SwarmChange`].
#[derive(Clone, Debug)]
pub struct SwarmReport {
    pub change: SwarmChange,
    pub outcome: Outcome,
    /// The reason why the change is missing from the audit file.
    pub audit_error: Option<String>,
}
