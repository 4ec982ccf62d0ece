//! What the review of an operation adds for a job: the nodes that can't be reached.

use std::collections::BTreeSet;

use skep_action::plan::{
    PlanOutline, Severity,
    task::{TaskOperation, TaskPlan, TaskRequest},
};
use skep_cluster::{Store, Subject};
use skep_session::lifecycle::{Attendance, JobRequest, Operation, Request, State};

use super::OperationReview;
use crate::state::cluster::Cluster;

impl OperationReview {
    /// Starts the operation of a job.
    ///
    /// # Errors
    /// Returns a message for the user if `task` can't be planned.
    pub fn of_job(cluster: &Cluster, task: TaskRequest) -> Result<Self, String> {
        cluster.settings.grant.as_ref().ok_or("Read-only: changes are disabled.")?;
        let request =
            Request::Job(JobRequest { task, requested_at: cluster.now(), checks_access: true });
        let mut operation =
            Operation::new(cluster.no, request, Attendance::Attended, cluster.situation());
        operation.set_pre_pull(cluster.settings.pre_pull);
        match operation.state() {
            State::Failed(error) => Err(error.to_string()),
            _ => Ok(operation.into()),
        }
    }

    /// Returns the service to force-update, if its task can't be restarted. The managers can do
    /// that alone.
    pub(super) fn restart_fallback(&self, store: &Store) -> Option<Subject> {
        let plan = self.operation.job_plan()?;
        let TaskOperation::Restart(restart) = &plan.operation else { return None };
        let service = Subject::Service(restart.container.service.clone());
        (!describe_unreachable(plan, store).is_empty()).then_some(service)
    }
}

/// Adds a warning for each node of `plan` that can't be reached, or blocks it if none can be.
pub(super) fn with_access(mut outline: PlanOutline, plan: &TaskPlan, store: &Store) -> PlanOutline {
    let unreachable = describe_unreachable(plan, store);
    let nodes = BTreeSet::from_iter(plan.operation.container_nodes());
    if !nodes.is_empty() && unreachable.len() == nodes.len() {
        let blocked = PlanOutline::new(&plan.title, "");
        return PlanOutline { blockers: unreachable, confirm: None, ..blocked };
    }
    outline.warnings.extend(unreachable.into_iter().map(|reason| (Severity::Caution, reason)));
    outline
}

fn describe_unreachable(plan: &TaskPlan, store: &Store) -> Vec<String> {
    let nodes = plan.operation.container_nodes();
    let unreachable =
        store.node_facts().unreachable.iter().filter(|(node, _)| nodes.contains(node));
    let describe = |(node, reason)| format!("Can't reach {}: {reason}", store.hostname(node));
    unreachable.map(describe).collect()
}
