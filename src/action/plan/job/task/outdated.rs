//! Decides whether a confirmation still covers the plan of a job.

use serde_json::Value;
use skep_cluster::{NodeId, ServiceId, Store};

use super::{TaskOperation, TaskPlan};
use crate::plan::{
    job::transfer::{Hold, Transfer},
    review::churn::is_restarting,
    risk::{Severity, Warning},
};

impl TaskPlan {
    /// Returns true if a confirmation of this plan does not cover `later`, because that stops other
    /// or changed services, works on other nodes or in another container, or has a new risk.
    pub fn is_outdated_by(&self, later: &Self, store: &Store) -> bool {
        let is_churning = self.restarts_unstable_service(store);
        let is_new = |warning: &Warning| {
            let is_same_kind =
                |shown: &Warning| shown.id == warning.id && shown.severity == warning.severity;
            let is_excused = is_churning && !warning.is_lasting;
            warning.severity > Severity::Note
                && !is_excused
                && !self.warnings.iter().any(is_same_kind)
        };
        !later.is_applicable()
            || self.footprint() != later.footprint()
            || self.container_of_copy() != later.container_of_copy()
            || later.warnings.iter().any(is_new)
    }

    /// Returns the container of a file copy, which would also succeed after its task has stopped.
    fn container_of_copy(&self) -> Option<&str> {
        let TaskOperation::Copy(copy) = &self.operation else { return None };
        Some(&copy.container.id)
    }

    /// Returns true if the job works in the tasks of a service that keeps restarting.
    fn restarts_unstable_service(&self, store: &Store) -> bool {
        let service = self.service().and_then(|id| store.service(id));
        service.is_some_and(|service| is_restarting(service, store))
    }

    /// Returns the service whose tasks the job restarts, enters or imitates.
    pub(super) fn service(&self) -> Option<&ServiceId> {
        match &self.operation {
            TaskOperation::Restart(restart) => Some(&restart.container.service),
            TaskOperation::ExecAll(shells) => shells.first().map(|shell| &shell.service),
            TaskOperation::Run(one_off) => Some(&one_off.source),
            TaskOperation::Copy(copy) => Some(&copy.container.service),
            TaskOperation::Transfer(_) | TaskOperation::Browse(_) => None,
        }
    }

    /// Returns the nodes whose data a transfer reads or replaces, and the services that it stops,
    /// each with its spec.
    pub(super) fn footprint(&self) -> (Vec<&NodeId>, Vec<(&ServiceId, &Value)>) {
        let TaskOperation::Transfer(plan) = &self.operation else { return Default::default() };
        let (nodes, holds): (_, &[Hold]) = match &plan.transfer {
            Ok(Transfer::Backup(backup)) => (vec![&backup.site.id], &backup.holds),
            Ok(Transfer::Restore(restore)) => (vec![&restore.destination.site.id], &restore.holds),
            Ok(Transfer::Move(moved) | Transfer::UndoMove(moved)) => {
                (vec![&moved.source.id, &moved.target.id], std::slice::from_ref(&moved.hold))
            }
            Ok(Transfer::CopyImage(_)) | Err(_) => return Default::default(),
        };
        (nodes, holds.iter().map(|hold| (&hold.id, &hold.spec)).collect())
    }
}
