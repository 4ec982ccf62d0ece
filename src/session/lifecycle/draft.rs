//! A request together with what has been read for it, from which its plan is built.

use skep_action::plan::{
    Document,
    maintenance::MaintenanceRequest,
    task::{TaskPlan, TaskRequest},
    transfer::TransferRequest,
};
use skep_cluster::{Store, grant::ClusterNo, hosts::NodeQuery};

use super::{
    Adjustment, Attendance, JobRequest, OperationError, Proposal, Read, Reading, Request,
    Situation, change::ChangeDraft, stack::StackDraft,
};
use crate::StackRequest;

#[derive(Clone, Debug)]
pub(super) enum Draft {
    Change(Box<ChangeDraft>),
    Stack(Box<StackDraft>),
    /// A drain or a rebalance is planned from the store alone.
    Maintenance(MaintenanceRequest),
    Job(Box<JobRequest>),
}

impl Draft {
    pub fn new(request: Request) -> Self {
        match request {
            Request::Change(request) => Self::Change(ChangeDraft::new(request).into()),
            Request::Stack(options) => Self::Stack(StackDraft::new(options).into()),
            Request::Maintenance(request) => Self::Maintenance(request),
            Request::Job(request) => Self::Job(request.into()),
        }
    }

    pub fn change(&self) -> Option<&ChangeDraft> {
        let Self::Change(draft) = self else { return None };
        Some(draft)
    }

    pub fn stack(&self) -> Option<&StackDraft> {
        let Self::Stack(draft) = self else { return None };
        Some(draft)
    }

    /// Returns true if the user has named each target of a change.
    pub fn names_targets(&self) -> bool {
        self.change().is_some_and(ChangeDraft::names_targets)
    }

    /// Returns true for the requests that may download images ahead. A rollback or a rotation can be
    /// urgent, and the other jobs start their tasks where they ran.
    pub fn may_download(&self) -> bool {
        match self {
            Self::Change(_) | Self::Maintenance(_) => true,
            Self::Stack(draft) => matches!(draft.options.request, StackRequest::Deploy(..)),
            Self::Job(job) => {
                matches!(job.task, TaskRequest::Transfer(TransferRequest::Move { .. }))
            }
        }
    }

    /// Returns the read that is still missing for a plan, if any.
    pub fn next_read(&mut self, store: &Store) -> Result<Option<Read>, OperationError> {
        match self {
            Self::Change(draft) => draft.next_read(store),
            Self::Stack(draft) => Ok(draft.next_read(store)),
            Self::Maintenance(_) | Self::Job(_) => Ok(None),
        }
    }

    pub fn accept(&mut self, reading: Reading) -> Result<(), OperationError> {
        match (self, reading) {
            (Self::Change(draft), Reading::Documents(documents)) => {
                draft.accept_documents(documents);
            }
            (Self::Change(draft), Reading::History(history)) => draft.accept_history(*history),
            (Self::Change(draft), Reading::Image(image)) => draft.accept_image(*image)?,
            (Self::Stack(draft), Reading::Recording(recording)) => draft.accept(*recording),
            // The operation repeats the read that this does not answer.
            _ => {}
        }
        Ok(())
    }

    pub fn build(
        &mut self,
        cluster: ClusterNo,
        situation: Situation<'_>,
    ) -> Result<Proposal, OperationError> {
        let store = situation.store;
        Ok(match self {
            Self::Change(draft) => Proposal::Change(draft.build(cluster, situation)?.into()),
            Self::Stack(draft) => Proposal::Stack(draft.build(cluster, store).into()),
            Self::Maintenance(request) => {
                Proposal::Maintenance(request.plan(cluster, store)?.into())
            }
            Self::Job(job) => {
                Proposal::Job(TaskPlan::new(cluster, &job.task, store, job.requested_at)?.into())
            }
        })
    }

    /// Returns the lookups on the nodes that the warnings of `proposal` depend on.
    pub fn query(&self, proposal: &Proposal, store: &Store) -> NodeQuery {
        match proposal {
            Proposal::Change(plan) => plan.query.clone(),
            Proposal::Stack(plan) => plan.query.clone(),
            Proposal::Maintenance(plan) => plan.query.clone(),
            Proposal::Job(plan) => {
                let mut query = plan.query(store);
                if matches!(self, Self::Job(job) if job.checks_access) {
                    query.required = plan.operation.container_nodes();
                }
                query
            }
        }
    }

    /// Returns the read for the image that `proposal` sets, unless that is already resolved.
    pub fn image_to_resolve(&self, proposal: &Proposal) -> Option<Read> {
        let Proposal::Change(plan) = proposal else { return None };
        self.change()?.image_to_resolve(plan)
    }

    pub fn adjust(
        &mut self,
        adjustment: Adjustment,
        shown: &Proposal,
    ) -> Result<(), OperationError> {
        match (self, shown) {
            (Self::Change(draft), Proposal::Change(plan)) => draft.adjust(adjustment, plan),
            (Self::Stack(draft), Proposal::Stack(plan)) => draft.adjust(adjustment, plan),
            _ => Err(OperationError::NotAdjustable),
        }
    }

    /// Returns the names of the objects that `store` has in another state than they were read in.
    pub fn changed_inputs(&self, attendance: Attendance, store: &Store) -> Vec<String> {
        match self {
            Self::Change(draft) => draft.changed_inputs(attendance, store),
            Self::Stack(draft) => draft.changed_inputs(store),
            Self::Maintenance(_) | Self::Job(_) => Vec::new(),
        }
    }

    /// Has the objects read again for the next plan.
    pub fn forget_inputs(&mut self) {
        match self {
            Self::Change(draft) => draft.forget_inputs(),
            Self::Stack(draft) => draft.forget_inputs(),
            Self::Maintenance(_) | Self::Job(_) => {}
        }
    }

    /// Limits a change to the objects of `documents`, whose writes have met a conflict.
    pub fn retry_with(&mut self, documents: Vec<Document>) {
        if let Self::Change(draft) = self {
            draft.retry_with(documents);
        }
    }

    pub fn take_notices(&mut self) -> Vec<String> {
        match self {
            Self::Change(draft) => std::mem::take(&mut draft.notices),
            Self::Stack(draft) => std::mem::take(&mut draft.notices),
            Self::Maintenance(_) | Self::Job(_) => Vec::new(),
        }
    }
}
