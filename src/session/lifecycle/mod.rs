//! The life cycle of a change or a job, for the UI and the commands alike.
//!
//! ```text
//! request -> read -> plan -> confirm -> check again -> write -> follow -> outcome
//!              ^        ^                    |           |
//!              |        +---- riskier -------+           |
//!              +------ changed by someone else ----------+
//! ```
//!
//! If nodes lack the plan's images, they download them after the check, which is then repeated.
//!
//! [`Operation`] is a pure state machine that leads to an approved plan. A front end shows its
//! [`State`], has its session perform the reads, and passes on the user's answers. The [`Runner`]
//! then writes and follows the plan, or a job performs it. A front end decides nothing about
//! whether a write is safe.

mod change;
mod downloads;
mod draft;
mod outcome;
mod proposal;
mod reads;
mod request;
mod revision;
mod runner;
mod stack;
mod writes;

use skep_action::{
    follow::{PlanTracker, Stop, StopCause},
    plan::{
        ApprovalError, Change, Confirmation, Document, OriginalPolicy, Outcome, PlanOutline,
        StackChange, Target,
        task::{ApprovedTaskPlan, TaskPlan},
    },
    spec::{Mark, StackObject, hide_file_values},
};
use skep_cluster::{
    Store, TaskScope,
    grant::{ClusterNo, WriteGrant},
    spec::HiddenValues,
};

pub use self::{
    change::PolicyRestore,
    outcome::{OperationError, TargetOutcome, TargetResult, join_reasons},
    proposal::{Approval, Proposal},
    reads::{Read, Reading, Situation},
    request::{
        Adjustment, Attendance, ChangeRequest, Intent, JobRequest, RegistryOptions, RegistryUse,
        Request, Scope, SecretCheck, StackOptions,
    },
    revision::Revision,
    runner::{Busy, Output, Progress, Report, Runner, StackOperation, UnwrittenTarget},
    writes::Writes,
};
use self::{downloads::PrePull, draft::Draft, outcome::Outcomes};
use crate::StackRequest;

/// The maximum number of plans for an unattended operation.
const MAX_PLANS: usize = 4;

/// What an operation is waiting for, or how it has ended.
#[derive(Clone, Debug)]
pub enum State {
    /// The front end performs this read, and passes the result to [`Operation::provide`].
    Reading(Read),
    /// The front end shows [`Operation::outline`], and passes the user's answer to
    /// [`Operation::confirm`]. The plan may be blocked, or have nothing to write.
    Reviewing,
    /// The confirmed plan still holds. The front end passes [`Operation::take_writes`] to its
    /// [`Runner`], or starts [`Operation::approved_job`].
    Approved,
    /// The runner is sending the writes.
    Writing,
    /// Nothing is left to write. [`Operation::outcomes`] has the outcome of each target.
    Finished,
    /// Nothing more is written, for this reason.
    Failed(OperationError),
}

/// One operation, from its request to the outcome of each target.
#[derive(Clone, Debug)]
pub struct Operation {
    cluster: ClusterNo,
    attendance: Attendance,
    draft: Draft,
    state: State,
    /// The plan that was shown last.
    proposal: Option<Proposal>,
    /// The approval of that plan, from its confirmation until its writes are taken.
    approval: Option<Approval>,
    /// The ID of the Swarm that the plan was shown for.
    swarm: String,
    revision: Option<Revision>,
    /// Whether the lookups on the nodes have run for the plan that is being built.
    has_node_facts: bool,
    /// The number of plans that have been shown.
    plans: usize,
    outcomes: Outcomes,
    /// The update policies that the canary rollout of a stack has replaced, in all of its plans.
    original_policies: Vec<OriginalPolicy>,
    has_written: bool,
    pre_pull: PrePull,
}

impl Operation {
    pub fn new(
        cluster: ClusterNo,
        request: Request,
        attendance: Attendance,
        situation: Situation<'_>,
    ) -> Self {
        let mut operation = Self {
            cluster,
            attendance,
            draft: Draft::new(request),
            state: State::Reviewing,
            proposal: None,
            approval: None,
            swarm: String::new(),
            revision: None,
            has_node_facts: false,
            plans: 0,
            outcomes: Outcomes::default(),
            original_policies: Vec::new(),
            has_written: false,
            pre_pull: PrePull::Off,
        };
        operation.advance(situation);
        operation
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the plan that was shown last, or the one that has turned out not to apply.
    pub fn proposal(&self) -> Option<&Proposal> {
        self.proposal.as_ref()
    }

    /// Returns the reason why the current plan has replaced an earlier one.
    pub fn revision(&self) -> Option<&Revision> {
        self.revision.as_ref()
    }

    /// Returns the outline of the current plan. `rotate_hint` explains how to create a new version
    /// of a changed config.
    pub fn outline(&self, store: &Store, rotate_hint: &str) -> Option<PlanOutline> {
        Some(match self.proposal.as_ref()? {
            Proposal::Change(plan) => plan.outline(store),
            Proposal::Stack(plan) => self.stack_request()?.outline(plan, rotate_hint),
            Proposal::Maintenance(plan) => plan.outline(store),
            Proposal::Job(plan) => plan.outline(store),
        })
    }

    /// Like [`Self::outline`], for text that is stored or passed on. It shows the value of a variable
    /// only if that is known to be harmless.
    pub fn outline_for_storage(&self, store: &Store, rotate_hint: &str) -> Option<PlanOutline> {
        Some(match self.proposal.as_ref()? {
            Proposal::Change(plan) => plan.outline_for_storage(store),
            Proposal::Stack(plan) => {
                let mut plan = plan.for_storage();
                plan.changes.iter_mut().for_each(hide_config_values);
                self.stack_request()?.outline(&plan, rotate_hint)
            }
            Proposal::Maintenance(plan) => plan.outline(store),
            Proposal::Job(plan) => plan.outline(store),
        })
    }

    /// Returns the hidden values of the specs that the current plan replaces and writes.
    pub fn hidden_values(&self) -> HiddenValues {
        let steps = Vec::from_iter(self.proposal.iter().flat_map(Proposal::steps));
        HiddenValues::of_specs(steps.iter().flat_map(|step| [&step.before, &step.after]))
    }

    /// Returns the request if the operation concerns a whole stack, a secret or a config.
    pub fn stack_request(&self) -> Option<&StackRequest> {
        self.draft.stack().map(|draft| &draft.options.request)
    }

    /// Returns the current plan if the operation is a job.
    pub fn job_plan(&self) -> Option<&TaskPlan> {
        let Proposal::Job(plan) = self.proposal.as_ref()? else { return None };
        Some(plan)
    }

    /// Returns the requested change, and the objects as they were read for it.
    pub fn requested_change(&self) -> Option<(&Change, &[Document])> {
        self.draft.change()?.requested_change()
    }

    /// Returns the outcome of each target of a change, as far as it is known. The tracker of a
    /// stack's plan has those of its objects.
    pub fn outcomes(&self) -> &[TargetOutcome] {
        self.outcomes.as_slice()
    }

    /// Returns true from the confirmation of a plan until it has been checked again and sent.
    pub fn is_confirmed(&self) -> bool {
        self.approval.is_some()
    }

    /// Returns true once writes have been taken, for this plan or an earlier one.
    pub fn has_written(&self) -> bool {
        self.has_written
    }

    /// Returns the update policies that the canary rollout of a stack has replaced.
    pub fn original_policies(&self) -> &[OriginalPolicy] {
        &self.original_policies
    }

    /// Returns the write that gives a service its own update policy back after a canary rollout.
    pub fn policy_restore(&self) -> Option<&PolicyRestore> {
        self.draft.change()?.policy_restore.as_ref()
    }

    /// Returns the tasks that the check after the confirmation must read again: those of the plan's
    /// targets.
    pub fn subjects(&self, store: &Store) -> TaskScope {
        self.proposal.as_ref().map(|proposal| proposal.subjects(store)).unwrap_or_default()
    }

    /// Takes the remarks about the request that belong to no plan.
    pub fn take_notices(&mut self) -> Vec<String> {
        self.draft.take_notices()
    }

    /// Continues with the result of the read that [`State::Reading`] has asked for.
    pub fn provide(&mut self, reading: Reading, situation: Situation<'_>) {
        if !matches!(self.state, State::Reading(_)) {
            return;
        }

        let accepted = match reading {
            Reading::Cluster => self.check_inputs(situation.store),
            Reading::NodeFacts => {
                self.has_node_facts = true;
                Ok(())
            }
            Reading::Downloads(Err(error)) => Err(error.into()),
            // A download can take minutes, so the plan is checked once more.
            Reading::Downloads(Ok(())) => {
                self.pre_pull = PrePull::Done;
                self.state = State::Reading(Read::Cluster);
                return;
            }
            Reading::Failed(reason) => Err(OperationError::Unreadable(reason)),
            reading => self.draft.accept(reading),
        };
        // A script must not get a new version of a secret without asking for it.
        if let (Draft::Stack(draft), Attendance::Attended) = (&mut self.draft, self.attendance) {
            draft.rotate_changed_secrets();
        }
        match accepted {
            Ok(()) => self.advance(situation),
            Err(error) => self.state = State::Failed(error),
        }
    }

    /// Changes the request while its plan is shown. The new plan needs a confirmation of its own.
    ///
    /// # Errors
    /// Fails, and keeps the plan, if the adjustment does not apply to it.
    pub fn adjust(
        &mut self,
        adjustment: Adjustment,
        situation: Situation<'_>,
    ) -> Result<(), OperationError> {
        let shown = self.proposal.as_ref().filter(|_| matches!(self.state, State::Reviewing));
        let mut draft = self.draft.clone();
        draft.adjust(adjustment, shown.ok_or(OperationError::NotAdjustable)?)?;

        self.proposal = Some(draft.build(self.cluster, situation)?);
        self.draft = draft;
        Ok(())
    }

    /// Replaces the plan that is shown if it no longer holds, and returns true in that case. This
    /// reads nothing, so only [`Self::confirm`] notices that someone has changed a target.
    pub fn refresh(&mut self, situation: Situation<'_>) -> bool {
        let shown = self.proposal.as_ref().filter(|_| matches!(self.state, State::Reviewing));
        let Some(shown) = shown.filter(|shown| shown.can_be_applied()) else { return false };
        let Ok(mut current) = self.draft.build(self.cluster, situation) else { return false };
        if !shown.is_outdated_by(&current, situation.store) {
            return false;
        }

        current.inherit_seen_warnings(shown);
        self.proposal = Some(current);
        self.revision = Some(Revision::Outdated);
        true
    }

    /// Accepts the user's answer to the plan that is shown. The operation then asks for the current
    /// state of the cluster, to check the plan again.
    ///
    /// # Errors
    /// Fails if the answer or the grant does not match the plan, or if the plan can't be applied.
    pub fn confirm(
        &mut self,
        grant: &WriteGrant,
        confirmation: &Confirmation,
    ) -> Result<(), ApprovalError> {
        let shown = self.proposal.as_ref().filter(|_| matches!(self.state, State::Reviewing));
        let shown = shown.ok_or(ApprovalError::NotApplicable)?;

        self.start_check(shown.approve(grant, confirmation)?);
        Ok(())
    }

    /// Like [`Self::confirm`], for a copy of [`Self::job_plan`] to which a command has added the
    /// facts about its local files. The check leaves those out, because no cluster has changed them.
    pub fn confirm_job(&mut self, approved: ApprovedTaskPlan) {
        self.start_check(Approval::Job(approved));
    }

    fn start_check(&mut self, approval: Approval) {
        self.set_pre_pull(self.is_pre_pull_on());
        self.approval = Some(approval);
        self.revision = None;
        self.state = State::Reading(Read::Cluster);
    }

    /// Returns the approved plan if the operation is a job that may start now.
    pub fn approved_job(&self) -> Option<ApprovedTaskPlan> {
        let Some(Approval::Job(approved)) = &self.approval else { return None };
        matches!(self.state, State::Approved).then(|| approved.clone())
    }

    /// Takes the writes of the approved plan. For a plan that has nothing to write, the result
    /// only has the services to wait for.
    pub fn take_writes(&mut self, store: &Store) -> Option<Writes> {
        let proposal = self.proposal.as_ref()?;
        let approval = self.approval.take_if(|_| matches!(self.state, State::Approved));
        let mut writes = Writes::new(&self.draft, proposal, approval, store);
        writes.follows_earlier_plan = self.has_written;

        if matches!(self.state, State::Approved) {
            self.state = State::Writing;
        }
        if writes.approval.is_some() {
            self.has_written = true;
            if let Proposal::Change(plan) = proposal {
                self.outcomes.start(plan, self.draft.names_targets());
            }
        }
        // A plan without writes can still wait for a canary rollout that has started earlier.
        if let Proposal::Stack(plan) = proposal {
            let mut policies = plan.original_policies();
            policies.retain(|policy| !self.original_policies.contains(policy));
            self.original_policies.extend(policies);
        }
        Some(writes)
    }

    /// Returns true if a write of this change to `target` has no outcome yet.
    pub fn expects(&self, target: &Target) -> bool {
        self.outcomes.is_pending(target)
    }

    /// Records the outcome of one write of a change. After the last one, a user who attends gets a
    /// new plan for all targets that someone else has changed.
    pub fn record_outcome(&mut self, target: &Target, outcome: &Outcome) {
        if !self.outcomes.record(target, outcome) || self.outcomes.has_pending() {
            return;
        }

        let changed = self.outcomes.take_conflicts();
        if changed.is_empty() || self.attendance == Attendance::Unattended {
            self.state = State::Finished;
            return;
        }

        let names = changed.iter().map(|document| document.name.clone()).collect();
        self.revision = Some(Revision::Conflicted(names));
        self.draft.retry_with(changed);
        self.plan_again();
    }

    /// Handles the `stop` of a stack's plan, which `tracker` follows. Returns true if a new plan
    /// can get past it, in which case the operation starts on that plan.
    pub fn record_stop(&mut self, stop: &Stop, tracker: &PlanTracker) -> bool {
        let Draft::Stack(draft) = &mut self.draft else { return false };
        let is_attended = self.attendance == Attendance::Attended;
        let reason = match &stop.cause {
            StopCause::Outdated if is_attended || draft.is_about_whole_stack() => {
                stop.reason.clone()
            }
            StopCause::ResponseLost if draft.continues_after_lost_response(tracker) => {
                "The write was applied, but its response was lost".to_owned()
            }
            // A script must not get a new version of a secret without asking for it.
            StopCause::ChangedSecret(name) if is_attended && draft.rotate_secret(name) => {
                format!("The file for secret {name} has changed, so a new version is needed")
            }
            _ => return false,
        };

        let (applied, total) = tracker.write_progress();
        self.revision = Some(Revision::Stopped { reason, applied, total });
        self.draft.forget_inputs();
        self.plan_again();
        true
    }

    /// Starts on another plan after some writes have been sent.
    fn plan_again(&mut self) {
        self.has_node_facts = false;
        self.state = match self.check_plan_limit() {
            Ok(()) => State::Reading(Read::Cluster),
            Err(error) => State::Failed(error),
        };
    }

    fn check_plan_limit(&self) -> Result<(), OperationError> {
        let is_exhausted = self.attendance == Attendance::Unattended && self.plans >= MAX_PLANS;
        if is_exhausted { Err(OperationError::TooManyPlans) } else { Ok(()) }
    }

    /// Has the inputs of a confirmed plan read again if someone else has changed them.
    fn check_inputs(&mut self, store: &Store) -> Result<(), OperationError> {
        if self.approval.is_none() {
            return Ok(());
        }
        let swarm = &*store.info().id;
        if !self.swarm.is_empty() && !swarm.is_empty() && self.swarm != swarm {
            return Err(OperationError::OtherSwarm(swarm.chars().take(12).collect()));
        }

        let changed = self.draft.changed_inputs(self.attendance, store);
        if !changed.is_empty() {
            self.revision = Some(Revision::Changed(changed));
            self.draft.forget_inputs();
        }
        Ok(())
    }

    fn advance(&mut self, situation: Situation<'_>) {
        self.state = self.next_state(situation).unwrap_or_else(State::Failed);
    }

    /// Builds the plan as far as the reads so far allow.
    fn next_state(&mut self, situation: Situation<'_>) -> Result<State, OperationError> {
        let store = situation.store;
        if let Some(read) = self.draft.next_read(store)? {
            return Ok(State::Reading(read));
        }

        let mut current = self.draft.build(self.cluster, situation)?;
        if let Some(read) = self.draft.image_to_resolve(&current) {
            return Ok(State::Reading(read));
        }
        // Without the tasks, a plan would predict that nothing is affected.
        if !store.is_loaded() && !current.is_empty_change() {
            return Ok(State::Reading(Read::Cluster));
        }

        let query = self.draft.query(&current, store);
        if let Some(shown) = self.proposal.as_ref().filter(|_| self.approval.is_some()) {
            if !shown.is_outdated_by(&current, store) {
                self.revision = None;
                return Ok(self.due_downloads(store).map_or(State::Approved, State::Reading));
            }
            // The facts decide which copy of a volume a job works on, so they must be current.
            if matches!(shown, Proposal::Job(_)) || self.draft.query(shown, store) != query {
                self.has_node_facts = false;
            }
            self.revision.get_or_insert(Revision::Outdated);
            self.approval = None;
            self.check_plan_limit()?;
        }
        if !self.has_node_facts && !query.is_empty() {
            return Ok(State::Reading(Read::NodeFacts(query.into())));
        }

        if let Some(shown) = &self.proposal {
            current.inherit_seen_warnings(shown);
        }
        self.plans += 1;
        self.swarm = store.info().id.to_string();
        match self.proposal.insert(current) {
            Proposal::Change(plan) if !plan.can_be_applied() => {
                self.outcomes.settle_without_writes(plan, self.draft.names_targets())?;
                Ok(State::Finished)
            }
            // The earlier plans have written everything, so their services only have to converge.
            Proposal::Stack(plan)
                if self.has_written
                    && !plan.has_changes()
                    && plan.blockers.is_empty()
                    && !plan.can_be_applied() =>
            {
                Ok(State::Approved)
            }
            _ => Ok(State::Reviewing),
        }
    }
}

/// Applies the rule for variables to the diff of a config's content.
fn hide_config_values(change: &mut StackChange) {
    if change.kind != StackObject::Config {
        return;
    }
    for line in change.diff_lines.iter_mut().filter(|line| line.mark != Mark::Gap) {
        line.text = hide_file_values(&line.text);
    }
}
