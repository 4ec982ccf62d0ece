//! The writes of an approved plan, and what must be observed before they count as done.

use skep_action::{
    follow::PlanTracker,
    plan::{Change, Document, Plan, StackGoal, StackPlan, Step},
};
use skep_cluster::{StackDeploy, Store, Timestamp};
use skep_state::{DeployedFiles, Record};

use super::{Approval, Proposal, draft::Draft};
use crate::{Command, StackRequest};

#[derive(Debug)]
pub struct Writes {
    /// The permission to send `steps`, or `None` if the plan has nothing to write.
    pub approval: Option<Approval>,
    pub steps: Vec<Step>,
    /// The services that already have their spec, but have not converged yet.
    pub awaited: Vec<Step>,
    /// The files of a deploy, which are offered for the next one.
    pub deployed_files: Option<DeployedFiles>,
    /// True if an earlier plan of the same operation has already sent writes.
    pub follows_earlier_plan: bool,
    /// The verb of a change, such as `scale`.
    pub(super) verb: &'static str,
    title: String,
    goal: Option<StackGoal>,
}

impl Writes {
    pub(super) fn new(
        draft: &Draft,
        proposal: &Proposal,
        approval: Option<Approval>,
        store: &Store,
    ) -> Self {
        let is_approved = approval.is_some();
        let mut writes = Self {
            approval,
            steps: if is_approved { proposal.steps() } else { Vec::new() },
            awaited: Vec::new(),
            deployed_files: None,
            follows_earlier_plan: false,
            verb: "",
            title: String::new(),
            goal: None,
        };

        match (draft, proposal) {
            (Draft::Change(draft), Proposal::Change(plan)) => {
                writes.verb = plan.verb();
                if draft.names_targets() {
                    writes.awaited = unconverged_targets(plan, draft.documents(), store);
                }
            }
            (Draft::Stack(draft), Proposal::Stack(plan)) => {
                let request = &draft.options.request;
                let is_canary = plan.monitor().is_some();
                writes.title = request.title(is_canary);
                writes.awaited = plan.unconverged();
                writes.deployed_files = request.deployed_files(is_canary).filter(|_| is_approved);
                writes.goal = goal_of(request, plan);
            }
            _ => {}
        }
        writes
    }

    /// Returns a tracker for a stack's writes, and the commands that start them. `earlier` has tracked an
    /// earlier plan of the same operation, whose services stay tracked.
    pub(super) fn track(
        self,
        earlier: Option<&PlanTracker>,
        now: Timestamp,
    ) -> (PlanTracker, Vec<Command>) {
        let mut tracker = PlanTracker::new(self.title, self.steps, now)
            .waiting_for(self.awaited)
            .with_goal(self.goal);
        if let Some(earlier) = earlier {
            tracker.continue_from(earlier);
        }

        if let Some(Approval::Stack(approved)) = &self.approval {
            tracker.remaining_difference = approved.plan().remaining_difference();
        }

        let first = match self.approval {
            Some(Approval::Stack(approved)) if approved.plan().is_sequential() => {
                tracker.send_in_turn(approved);
                tracker.take_due_step().map(|stage| Command::Deploy(Box::new(stage)))
            }
            Some(Approval::Stack(approved)) => Some(Command::Deploy(Box::new(approved))),
            Some(Approval::Change(_) | Approval::Maintenance(_) | Approval::Job(_)) | None => None,
        };
        let files = self.deployed_files.map(Record::DeployedFiles).map(Command::Store);
        (tracker, files.into_iter().chain(first).collect())
    }
}

fn goal_of(request: &StackRequest, plan: &StackPlan) -> Option<StackGoal> {
    match request {
        StackRequest::Deploy(..) | StackRequest::PastDeploy(_) => Some(plan.deploy_goal()),
        StackRequest::Removal(stack) => Some(StackGoal::Removed(stack.clone())),
        // These are about nothing but the objects that they write.
        StackRequest::Undo(..)
        | StackRequest::Content(_)
        | StackRequest::Silence(_)
        | StackRequest::RecreateService(_)
        | StackRequest::RestorePolicies { .. } => None,
    }
}

/// Returns a step for each service of `plan` that needs no write, but has not converged. The retry
/// of a failed operation must not succeed merely because its change is already in the spec.
fn unconverged_targets(plan: &Plan, documents: &[Document], store: &Store) -> Vec<Step> {
    let to_step = |document: &Document| {
        let skipped = plan.skipped.iter().find(|skipped| skipped.target == document.target)?;
        let service = store.service(document.target.service()?)?;
        if !skipped.reason.is_already_so() || store.is_converged(service) {
            return None;
        }

        // A rollback that is still running leads to the requested spec, and is no failure.
        let step = Step::unchanged(document);
        Some(if service.was_rolled_back() {
            Step { change: Change::Rollback, ..step }
        } else {
            step
        })
    };
    documents.iter().filter_map(to_step).collect()
}

impl Proposal {
    /// Returns the history records of a deploy without changes, which still counts as a deploy.
    /// `now` is the local time, like that of every other deploy in the history.
    pub fn unchanged_records(&self, user: &str, now: Timestamp) -> Vec<Record> {
        let Self::Stack(plan) = self else { return Vec::new() };
        if plan.has_changes() || !plan.blockers.is_empty() {
            return Vec::new();
        }

        let specs = plan.unchanged_services(&StackDeploy { at: now, who: Some(user.into()) });
        let specs = (!specs.is_empty()).then_some(Record::Specs(specs));
        plan.undone.clone().map(Record::Undone).into_iter().chain(specs).collect()
    }
}
