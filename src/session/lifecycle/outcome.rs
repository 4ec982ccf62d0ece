//! The outcome of each target of a change, and the reasons why an operation can fail.

use std::fmt;

use skep_action::plan::{
    CanaryError, Document, FlagError, Outcome, Plan, Skipped, Target,
    maintenance::MaintenanceError, task::TaskRefusal,
};
use skep_cluster::RegistryError;

use super::MAX_PLANS;
use crate::DownloadError;

/// The reason why an operation writes nothing, or nothing more.
#[derive(Clone, Debug, thiserror::Error)]
pub enum OperationError {
    /// A read has failed with this message.
    #[error("{0}")]
    Unreadable(String),
    #[error("no such stack: {0}")]
    NoSuchStack(String),
    /// The plan refuses these objects, and therefore writes none.
    #[error("{}", join_reasons(.0, usize::MAX))]
    Refused(Vec<Skipped>),
    #[error(transparent)]
    Flags(#[from] FlagError),
    #[error(transparent)]
    Canary(#[from] CanaryError),
    #[error("A canary rollout requires a service update that replaces tasks.")]
    NothingToRollOut,
    #[error("the plan can't be changed in that way")]
    NotAdjustable,
    #[error(transparent)]
    Maintenance(#[from] MaintenanceError),
    #[error(transparent)]
    Job(#[from] TaskRefusal),
    #[error(transparent)]
    Download(#[from] DownloadError),
    #[error("can't resolve {0}: {1}")]
    Unresolved(String, RegistryError),
    #[error(
        "can't resolve {0}: {1}. To run whichever build each node has, pass --no-resolve-image."
    )]
    DigestWouldBeLost(String, RegistryError),
    #[error("can't read your login for {registry}: {reason}")]
    LoginUnreadable { registry: String, reason: String },
    /// Holds the start of the other Swarm's ID.
    #[error("the manager now belongs to a different Swarm ({0})")]
    OtherSwarm(String),
    #[error("giving up after {MAX_PLANS} plans, each of which conflicted with another update")]
    TooManyPlans,
}

/// Joins the reasons why objects are not written into one line. Those beyond `max` are counted.
pub fn join_reasons(reasons: &[Skipped], max: usize) -> String {
    let mut parts: Vec<String> = reasons.iter().take(max).map(Skipped::to_string).collect();
    if reasons.len() > max {
        parts.push(format!("and {} more", reasons.len() - max));
    }
    parts.join("; ")
}

/// What has become of one target. Each but the first holds its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TargetResult {
    /// The write was applied. Its tracker reports whether the cluster then converges.
    Applied,
    AlreadySo(String),
    /// The plan or the engine has refused the write.
    Refused(String),
    /// Someone else has changed or removed the target, so it was not written.
    Conflicting(String),
    /// The write may or may not have been applied.
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetOutcome {
    pub target: Target,
    pub name: String,
    /// The action, such as `scale web`.
    pub title: String,
    pub result: TargetResult,
    /// True if a write was attempted, which has a tracker of its own.
    pub is_attempted: bool,
    /// True if the plan has skipped a target that the user has not asked for by name, or one that
    /// the operation never applies to.
    is_optional: bool,
}

impl TargetOutcome {
    /// Returns true if this outcome keeps the operation from being a success.
    pub fn is_failure(&self) -> bool {
        let is_success = matches!(self.result, TargetResult::Applied | TargetResult::AlreadySo(_));
        !is_success && !self.is_optional
    }
}

impl fmt::Display for TargetOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match &self.result {
            TargetResult::Applied => "applied",
            TargetResult::AlreadySo(reason)
            | TargetResult::Refused(reason)
            | TargetResult::Conflicting(reason)
            | TargetResult::Unknown(reason) => reason,
        };
        write!(f, "{}: {reason}", self.name)
    }
}

/// The latest outcome of each target, across all plans of an operation.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes {
    known: Vec<TargetOutcome>,
    /// The writes that have no outcome yet, each with its outcome if none ever arrives.
    pending: Vec<TargetOutcome>,
    /// The current state of the targets whose writes have met a conflict.
    conflicts: Vec<Document>,
}

impl Outcomes {
    pub fn as_slice(&self) -> &[TargetOutcome] {
        &self.known
    }

    fn set(&mut self, outcome: TargetOutcome) {
        self.known.retain(|earlier| earlier.target != outcome.target);
        self.known.push(outcome);
    }

    fn record_skipped(&mut self, plan: &Plan, are_named: bool) {
        for Skipped { target, name, reason } in &plan.skipped {
            let result = if reason.is_already_so() {
                TargetResult::AlreadySo(reason.to_string())
            } else {
                TargetResult::Refused(reason.to_string())
            };
            self.set(TargetOutcome {
                target: target.clone(),
                name: name.clone(),
                title: format!("{} {name}", plan.verb()),
                result,
                is_attempted: false,
                is_optional: !are_named || reason.is_exemption(),
            });
        }
    }

    /// Records the targets that `plan` skips, and waits for the outcomes of its writes.
    pub fn start(&mut self, plan: &Plan, are_named: bool) {
        self.record_skipped(plan, are_named);
        for step in &plan.steps {
            self.pending.push(TargetOutcome {
                target: step.target.clone(),
                name: step.name.clone(),
                title: step.title(),
                result: TargetResult::Unknown("no response".into()),
                is_attempted: true,
                is_optional: false,
            });
        }
    }

    /// Records the outcomes of a plan that can't be applied.
    ///
    /// # Errors
    /// Fails if the plan is blocked, or if none of its targets is already in the requested state.
    pub fn settle_without_writes(
        &mut self,
        plan: &Plan,
        are_named: bool,
    ) -> Result<(), OperationError> {
        let blockers: Vec<Skipped> = plan.blockers().cloned().collect();
        if !blockers.is_empty() {
            return Err(OperationError::Refused(blockers));
        }
        if !plan.skipped.iter().any(|skipped| skipped.reason.is_already_so()) {
            return Err(OperationError::Refused(plan.skipped.clone()));
        }

        self.record_skipped(plan, are_named);
        Ok(())
    }

    pub fn is_pending(&self, target: &Target) -> bool {
        self.pending.iter().any(|write| write.target == *target)
    }

    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Records the outcome of the write to `target`. Returns false if no such write is pending.
    pub fn record(&mut self, target: &Target, outcome: &Outcome) -> bool {
        let Some(index) = self.pending.iter().position(|write| write.target == *target) else {
            return false;
        };
        let result = match outcome {
            Outcome::Applied { .. } => TargetResult::Applied,
            Outcome::Rejected(reason) => TargetResult::Refused(reason.clone()),
            Outcome::Outdated(reason) => TargetResult::Conflicting(reason.clone()),
            Outcome::Unknown(reason) => TargetResult::Unknown(reason.clone()),
            Outcome::Conflict(current) => {
                self.conflicts.push((**current).clone());
                TargetResult::Conflicting("changed since it was read".into())
            }
        };
        let write = self.pending.remove(index);
        self.set(TargetOutcome { result, ..write });
        true
    }

    pub fn take_conflicts(&mut self) -> Vec<Document> {
        std::mem::take(&mut self.conflicts)
    }
}
