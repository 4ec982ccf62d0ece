//! The confirmation that a plan requires, and the proof that the user has given it.

use std::sync::Arc;

use skep_cluster::grant::{ClusterNo, Grant};

/// The kind of confirmation that a plan requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfirmMode {
    /// The user must press `y`.
    Yes,
    /// The user must type this text, because the plan is dangerous.
    Type(String),
}

impl ConfirmMode {
    /// Interprets a line that the user entered at a command-line prompt.
    pub fn parse_answer(&self, line: &str) -> Confirmation {
        let line = line.trim();
        let is_yes = ["y", "yes"].iter().any(|yes| line.eq_ignore_ascii_case(yes));
        match self {
            Self::Yes if is_yes => Confirmation::Yes,
            _ => Confirmation::Typed(line.to_owned()),
        }
    }

    /// Returns the confirmation that `grant` requires. On a production cluster, the user must type
    /// `name` for every plan.
    pub(in crate::plan) fn for_grant<K>(&self, grant: &Grant<K>, name: &str) -> Self {
        match self {
            Self::Yes if grant.requires_typed_confirmation() => Self::Type(name.to_owned()),
            mode => mode.clone(),
        }
    }

    /// Checks that the grant belongs to `cluster` and that the user gave the required confirmation.
    pub(in crate::plan) fn check<K>(
        &self,
        cluster: ClusterNo,
        grant: &Grant<K>,
        confirmation: &Confirmation,
    ) -> Result<(), ApprovalError> {
        if grant.cluster() != cluster {
            return Err(ApprovalError::WrongCluster);
        }
        let is_confirmed = match (self, confirmation) {
            (Self::Yes, Confirmation::Yes) => !grant.requires_typed_confirmation(),
            (Self::Type(expected), Confirmation::Typed(typed)) => expected == typed.trim(),
            (Self::Yes, Confirmation::Typed(_)) | (Self::Type(_), Confirmation::Yes) => false,
        };
        if is_confirmed { Ok(()) } else { Err(ApprovalError::NotConfirmed) }
    }
}

/// The confirmation that the user gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The user pressed `y`.
    Yes,
    /// The user typed this text.
    Typed(String),
}

/// The reason that a plan was not approved.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ApprovalError {
    #[error("the confirmation does not match")]
    NotConfirmed,
    /// The plan is empty or blocked.
    #[error("the plan can't be applied")]
    NotApplicable,
    /// The grant belongs to a different cluster.
    #[error("the plan is for a different cluster")]
    WrongCluster,
    #[error("the cluster is read-only")]
    ReadOnly,
}

/// A plan that the user has confirmed. Executors accept only this type, which a plan's `approve`
/// method returns in exchange for a grant and a confirmation. `G` is the permission that the
/// executor takes from the approval, if it has none of its own.
#[derive(Clone, Debug)]
pub struct Approved<P, G = ()> {
    plan: Arc<P>,
    grant: G,
}

impl<P> Approved<P> {
    pub(in crate::plan) fn new(plan: P) -> Self {
        Self::with_grant(plan, ())
    }
}

impl<P, G> Approved<P, G> {
    pub(in crate::plan) fn with_grant(plan: P, grant: G) -> Self {
        Self { plan: Arc::new(plan), grant }
    }

    pub fn plan(&self) -> &P {
        &self.plan
    }

    pub fn grant(&self) -> &G {
        &self.grant
    }
}
