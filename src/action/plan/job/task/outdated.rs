//! Decides whether a confirmation still covers the plan of a job.

use std::mem::discriminant;

use serde_json::Value;
use skep_cluster::{NodeId, ServiceId, Store, Timestamp};

use super::{TaskOperation, TaskPlan, TaskRefusal, TaskRequest, TaskWarning};
use crate::plan::{
    job::transfer::{Hold, Transfer, TransferWarning},
    review::churn::is_restarting,
    risk::{Consequence, Risk, Severity},
};

impl TaskPlan {
    /// Plans `request` again before its job starts. Returns the new plan if it stops other or
    /// changed services, works on other nodes or has a new risk, in which case it needs a
    /// confirmation of its own.
    ///
    /// # Errors
    /// Fails if the request can no longer be planned.
    pub fn check_again(
        &self,
        request: &TaskRequest,
        store: &Store,
        now: Timestamp,
    ) -> Result<Option<Self>, TaskRefusal> {
        let later = match Self::new(self.cluster, request, store, now) {
            Ok(later) => later,
            // A job that works in a container reports by itself that its task has stopped.
            Err(_) if !self.operation.container_nodes().is_empty() => return Ok(None),
            Err(refusal) => return Err(refusal),
        };

        let is_churning = self.restarts_unstable_service(store);
        let is_new = |warning: &TaskWarning| {
            let is_excused = is_churning && !warning.is_about_data();
            warning.severity() > Severity::Note
                && !is_excused
                && !self.warnings.iter().any(|shown| shown.is_same_kind_as(warning))
        };
        let is_outdated = !later.is_applicable()
            || self.footprint() != later.footprint()
            || later.warnings.iter().any(is_new);
        Ok(is_outdated.then_some(later))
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
            TaskOperation::Copy(_) | TaskOperation::Transfer(_) | TaskOperation::Browse(_) => None,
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

impl TaskWarning {
    fn replacement_risk(&self) -> Option<&Risk> {
        match self {
            Self::Replacement(risk) | Self::Transfer(TransferWarning::Replacement(risk)) => {
                Some(risk)
            }
            _ => None,
        }
    }

    fn is_about_data(&self) -> bool {
        matches!(self, Self::MayLeaveVolume(_) | Self::EarlierRun { .. })
            || self.replacement_risk().and_then(Risk::consequence) == Some(Consequence::DataLoss)
    }

    /// Compares two warnings without their wording and figures.
    fn is_same_kind_as(&self, other: &Self) -> bool {
        let kind = |warning: &Self| {
            let transfer = match warning {
                Self::Transfer(warning) => Some(discriminant(warning)),
                _ => None,
            };
            let risk = warning.replacement_risk().map(discriminant);
            (discriminant(warning), transfer, risk, warning.severity())
        };
        kind(self) == kind(other)
    }
}
