//! The kinds of plans that an operation can propose, and their approvals.

use skep_action::plan::{
    ApprovalError, Approved, ApprovedStack, Confirmation, DownloadPlan, Plan, StackPlan, Step,
    maintenance::{ApprovedMaintenance, Maintenance, MaintenancePlan},
    task::{ApprovedTaskPlan, TaskPlan},
};
use skep_cluster::{Store, TaskScope, grant::WriteGrant};

#[derive(Clone, Debug)]
pub enum Proposal {
    Change(Box<Plan>),
    Stack(Box<StackPlan>),
    Maintenance(Box<MaintenancePlan>),
    Job(Box<TaskPlan>),
}

#[derive(Clone, Debug)]
pub enum Approval {
    Change(Approved<Plan>),
    Stack(ApprovedStack),
    Maintenance(ApprovedMaintenance),
    Job(ApprovedTaskPlan),
}

impl Approval {
    pub(super) fn into_change(self) -> Option<Approved<Plan>> {
        let Self::Change(approved) = self else { return None };
        Some(approved)
    }

    pub(super) fn with_downloads(&self, plan: DownloadPlan) -> Approved<DownloadPlan> {
        match self {
            Self::Change(approved) => approved.with_downloads(plan),
            Self::Stack(approved) => approved.approval().with_downloads(plan),
            Self::Maintenance(approved) => approved.with_downloads(plan),
            Self::Job(approved) => approved.with_downloads(plan),
        }
    }
}

impl Proposal {
    /// Returns the tasks of the services and the nodes that the plan writes to.
    pub(super) fn subjects(&self, store: &Store) -> TaskScope {
        if let Self::Job(plan) = self {
            return plan.subjects(store);
        }

        let mut scope = TaskScope::default();
        for step in self.steps() {
            scope.services.extend(step.target.service().cloned());
            scope.nodes.extend(step.target.node().cloned());
        }
        if let Self::Maintenance(plan) = self {
            scope
                .services
                .extend(plan.goal.handovers.iter().map(|planned| planned.service.clone()));
            if let Maintenance::Drain(node) = &plan.goal.operation {
                scope.nodes.insert(node.clone());
            }
        }

        let on_nodes = scope.nodes.iter().flat_map(|node| store.tasks_on(node));
        let guests = on_nodes.filter(|task| task.is_wanted()).map(|task| task.service.clone());
        scope.services.extend(Vec::from_iter(guests));
        scope.services.retain(|id| store.service(id).is_some());
        scope.nodes.retain(|id| store.node(id).is_some());
        scope
    }

    /// Returns true if the plan has something to write, and nothing blocks that.
    pub fn can_be_applied(&self) -> bool {
        match self {
            Self::Change(plan) => plan.can_be_applied(),
            Self::Stack(plan) => plan.can_be_applied(),
            Self::Maintenance(plan) => !plan.is_empty(),
            Self::Job(plan) => plan.is_applicable(),
        }
    }

    /// Returns the writes in order. A drain, a rebalance and a job derive theirs as they go.
    pub fn steps(&self) -> Vec<Step> {
        match self {
            Self::Change(plan) => plan.steps.clone(),
            Self::Stack(plan) => plan.steps(),
            Self::Maintenance(_) | Self::Job(_) => Vec::new(),
        }
    }

    /// Returns true for a change that applies to none of its targets.
    pub fn is_empty_change(&self) -> bool {
        matches!(self, Self::Change(plan) if plan.is_empty())
    }

    /// Returns true if a confirmation of this plan does not cover `later`.
    pub(super) fn is_outdated_by(&self, later: &Self, store: &Store) -> bool {
        match (self, later) {
            (Self::Change(shown), Self::Change(later)) => shown.is_outdated_by(later),
            (Self::Stack(shown), Self::Stack(later)) => shown.is_outdated_by(later),
            (Self::Maintenance(shown), Self::Maintenance(later)) => shown.is_outdated_by(later),
            (Self::Job(shown), Self::Job(later)) => shown.is_outdated_by(later, store),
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
            Self::Job(plan) => plan.approve(grant, confirmation).map(Approval::Job),
        }
    }
}
