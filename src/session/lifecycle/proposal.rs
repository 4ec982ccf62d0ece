//! The three kinds of plans that an operation can propose, and their approvals.

use skep_action::plan::{
    ApprovalError, Approved, ApprovedStack, Confirmation, Plan, StackPlan, Step,
    maintenance::{ApprovedMaintenance, MaintenancePlan},
};
use skep_cluster::{grant::WriteGrant, hosts::NodeQuery};

#[derive(Clone, Debug)]
pub enum Proposal {
    Change(Box<Plan>),
    Stack(Box<StackPlan>),
    Maintenance(Box<MaintenancePlan>),
}

#[derive(Clone, Debug)]
pub enum Approval {
    Change(Approved<Plan>),
    Stack(ApprovedStack),
    Maintenance(ApprovedMaintenance),
}

impl Proposal {
    /// Returns true if the plan has something to write, and nothing blocks that.
    pub fn can_be_applied(&self) -> bool {
        match self {
            Self::Change(plan) => plan.can_be_applied(),
            Self::Stack(plan) => plan.can_be_applied(),
            Self::Maintenance(plan) => !plan.is_empty(),
        }
    }

    /// Returns the writes in order. A drain or a rebalance derives its writes as it goes.
    pub fn steps(&self) -> Vec<Step> {
        match self {
            Self::Change(plan) => plan.steps.clone(),
            Self::Stack(plan) => plan.steps(),
            Self::Maintenance(_) => Vec::new(),
        }
    }

    /// Returns true for a change that applies to none of its targets.
    pub fn is_empty_change(&self) -> bool {
        matches!(self, Self::Change(plan) if plan.is_empty())
    }

    /// Returns the lookups on the nodes that the warnings depend on.
    pub(super) fn query(&self) -> &NodeQuery {
        match self {
            Self::Change(plan) => &plan.query,
            Self::Stack(plan) => &plan.query,
            Self::Maintenance(plan) => &plan.query,
        }
    }

    /// Returns true if a confirmation of this plan does not cover `later`.
    pub(super) fn is_outdated_by(&self, later: &Self) -> bool {
        match (self, later) {
            (Self::Change(shown), Self::Change(later)) => shown.is_outdated_by(later),
            (Self::Stack(shown), Self::Stack(later)) => shown.is_outdated_by(later),
            (Self::Maintenance(shown), Self::Maintenance(later)) => shown.is_outdated_by(later),
            _ => true,
        }
    }

    /// Carries over the warnings of `shown`, so that a risk that comes and goes is asked about once.
    pub(super) fn inherit_seen_warnings(&mut self, shown: &Self) {
        match (self, shown) {
            (Self::Change(plan), Self::Change(shown)) => plan.inherit_seen_warnings(shown),
            (Self::Stack(plan), Self::Stack(shown)) => plan.inherit_seen_warnings(shown),
            _ => {}
        }
    }

    pub(super) fn approve(
        &self,
        grant: &WriteGrant,
        confirmation: &Confirmation,
    ) -> Result<Approval, ApprovalError> {
        match self.clone() {
            Self::Change(plan) => plan.approve(grant, confirmation).map(Approval::Change),
            Self::Stack(plan) => plan.approve(grant, confirmation).map(Approval::Stack),
            Self::Maintenance(plan) => plan.approve(grant, confirmation).map(Approval::Maintenance),
        }
    }
}
