//! Tracks one write to one object.

use std::{sync::Arc, time::Duration};

use skep_cluster::{AuditResult, Service, ServiceId, Store, TaskId, Timestamp};

use super::{
    Phase, Readings, ResolvedOutcome, Rollout,
    canary::{CanaryUndo, step_of_running_canary},
    downtime::{Downtime, DowntimeMeter},
    node::{NodeProgress, Unready},
    unknown_outcome::{NOT_APPLIED_DETAIL, Resolution},
};
use crate::{
    plan::{Change, Document, NodeChange, Outcome, ReadBack, Step, Target, overrides_original},
    spec::StackObject,
};

/// How long to wait for a written service to appear in the store. It normally appears much sooner.
pub(super) const LISTING_TIMEOUT: Duration = Duration::from_secs(60);

/// Tracks the progress of one action on one object.
#[derive(Clone, Debug)]
pub struct ActionTracker {
    pub target: Target,
    /// The name of the target.
    pub name: String,
    /// A summary of the action, such as `scale web 3 → 5`.
    pub title: String,
    pub phase: Phase,
    /// When the action started, by the manager's clock.
    pub started_at: Timestamp,
    /// The error that prevented recording the write in the audit log.
    pub audit_error: Option<String>,
    /// True if the rollout was already in progress when this process discovered it.
    pub is_adopted: bool,
    /// True if the plan warned that some tasks would find no node.
    pub expects_shortage: bool,
    step: Box<Step>,
    /// The version that the write produced, once the write is known to be applied.
    written_version: Option<u64>,
    progress: Progress,
    meter: DowntimeMeter,
    /// The outcome of a write that was recorded as unknown, until the caller takes it.
    resolved_outcome: Option<ResolvedOutcome>,
}

/// The progress that the Swarm has made since the write.
#[derive(Clone, Debug)]
enum Progress {
    Service {
        rollout: Box<Rollout>,
        canary_undo: Option<CanaryUndo>,
    },
    Node(NodeProgress),
    /// The object is being removed, which has no intermediate states.
    /// A removal, or the creation of an object without tasks. Nothing has to converge.
    Immediate,
}

impl ActionTracker {
    /// Starts tracking `step`. Call [`Self::mark_applied`] once the write has been accepted.
    pub fn new(step: &Step, now: Timestamp) -> Self {
        let progress = match step.change.node() {
            _ if step.change.is_removal() => Progress::Immediate,
            _ if matches!(step.target, Target::New(StackObject::Network, _)) => Progress::Immediate,
            Some(change) => Progress::Node(NodeProgress::new(change, &step.evictions, now)),
            None => Progress::Service {
                rollout: Box::new(Rollout::new(step, now)),
                canary_undo: CanaryUndo::from_step(step),
            },
        };
        Self {
            target: step.target.clone(),
            name: step.name.clone(),
            title: step.title(),
            phase: Phase::Sending,
            started_at: now,
            audit_error: None,
            is_adopted: false,
            expects_shortage: false,
            step: Box::new(step.clone()),
            written_version: None,
            progress,
            meter: DowntimeMeter::new(now),
            resolved_outcome: None,
        }
    }

    /// Starts tracking the service's canary rollout, which this process did not start.
    pub fn adopt_canary(service: &Service) -> Option<Self> {
        let step = step_of_running_canary(service)?;
        let started_at = service.update.as_ref()?.started?;
        let mut tracker = Self { is_adopted: true, ..Self::new(&step, started_at) };
        tracker.mark_applied(service.version);
        Some(tracker)
    }

    /// Inherits the canary undo data of an earlier action on the same object.
    pub fn continue_from(&mut self, earlier: &Self) {
        if self.step.change.is_promotion() && earlier.step.change.is_canary() {
            self.title = format!("promote canary: {} {}", earlier.step.change.verb(), self.name);
        }
        if let Progress::Service { canary_undo, .. } = &mut self.progress
            && let Some(inherited) = earlier.canary_undo().and_then(|undo| undo.after(&self.step))
        {
            *canary_undo = Some(inherited);
        }
    }

    /// Records the outcome of the write.
    pub fn record_outcome(&mut self, outcome: &Outcome) {
        self.phase = match outcome {
            Outcome::Applied { version, .. } => return self.mark_applied(*version),
            Outcome::Rejected(reason) => Phase::Failed(reason.clone()),
            Outcome::Unknown(reason) => Phase::unknown(reason),
            Outcome::Outdated(reason) => Phase::Conflicting(reason.clone()),
            Outcome::Conflict(_) => Phase::Conflicting("changed since it was read".into()),
        };

        // A write that was not applied has started no canary to undo or to promote.
        if let (Phase::Conflicting(_), Progress::Service { canary_undo, .. }) =
            (&self.phase, &mut self.progress)
        {
            *canary_undo = None;
        }
    }

    /// Marks the write as accepted. The store is ignored until it has caught up to `version`.
    pub fn mark_applied(&mut self, version: u64) {
        self.written_version = Some(version);
        self.phase = Phase::Converging;
    }

    /// Updates the progress from the store. Call this only while connected, because a stale store
    /// may be missing changes.
    pub fn update(&mut self, store: &Store, now: Timestamp) {
        if let Phase::Unknown { reason, readings } = &self.phase
            && readings.rule_out_write(now)
        {
            self.phase = Phase::Failed(format!("not applied ({reason})"));
            self.resolve(AuditResult::NotApplied, NOT_APPLIED_DETAIL.into(), None);
        }
        if !self.is_finished() {
            for service in Vec::from_iter(self.services().cloned()) {
                self.meter.observe(&service, store);
            }
        }
        let Some(version) = self.written_version else { return };
        if !self.find_created_service(version, store, now) {
            return;
        }
        let service = self.target.service().and_then(|id| store.service(id));
        let node = self.target.node().and_then(|id| store.node(id));
        match &mut self.progress {
            Progress::Service { rollout, canary_undo } => {
                if service.is_some_and(|service| service.version < version) {
                    return;
                }
                rollout.update(&mut self.phase, &self.step, service, store, now);
                // A later write has dealt with the failure, so there is nothing left to restore.
                if matches!(self.phase, Phase::Failed(_)) && rollout.is_overwritten() {
                    *canary_undo = None;
                }
            }
            _ if self.phase.is_finished() => {}
            Progress::Node(_) if node.is_some_and(|node| node.version < version) => {}
            // A list that can't be read would look like a node that is gone, or that is empty.
            Progress::Node(progress)
                if !store.nodes_known() || progress.to_move > 0 && !store.tasks_known() => {}
            Progress::Node(progress) => self.phase = progress.update(node, store),
            // The executor has already confirmed that the engine no longer has the object.
            Progress::Immediate if service.is_none() && node.is_none() => self.phase = Phase::Done,
            Progress::Immediate => {}
        }
    }

    /// Retargets the creation of a service once the store lists the service, whose ID was not known
    /// in advance. Returns false while it is worth waiting for that.
    fn find_created_service(&mut self, version: u64, store: &Store, now: Timestamp) -> bool {
        let Target::New(StackObject::Service, name) = &self.target else { return true };
        match store.service_by_name(name).filter(|service| service.version >= version) {
            Some(service) => self.target = Target::Service(service.id.clone()),
            None => return self.started_at.age(now) >= LISTING_TIMEOUT,
        }
        true
    }

    /// Restarts the verification period, because tasks can't be observed while disconnected.
    pub fn on_disconnect(&mut self) {
        // A lost write can arrive unnoticed in the meantime.
        if let Phase::Unknown { readings, .. } = &mut self.phase {
            *readings = Readings::default();
        }
        if let Progress::Service { rollout, .. } = &mut self.progress {
            rollout.on_disconnect(&mut self.phase);
        }
    }

    /// Resumes tracking if a converged service is missing tasks again.
    pub fn reopen(&mut self, store: &Store) {
        if let Progress::Service { rollout, .. } = &mut self.progress
            && let Some(service) = self.target.service().and_then(|id| store.service(id))
        {
            rollout.reopen(&mut self.phase, service, store);
        }
    }

    /// Stops counting the task failures up to `now` toward a crash loop.
    pub fn ignore_failures_so_far(&mut self, now: Timestamp) {
        if let Progress::Service { rollout, .. } = &mut self.progress {
            rollout.ignore_failures_until = now;
        }
    }

    /// Returns true if the object should be read now to resolve an unknown outcome.
    pub fn needs_read_back(&self, store: &Store, now: Timestamp) -> bool {
        matches!(&self.phase, Phase::Unknown { readings, .. } if readings.is_due(&self.step, store, now))
    }

    /// Resolves an unknown outcome from the object as read after reconnecting. Tracking continues
    /// if the write was applied.
    pub fn read_back(&mut self, found: &ReadBack, now: Timestamp) {
        let Phase::Unknown { readings, .. } = &mut self.phase else { return };
        let kind = self.target.kind();
        match readings.record(&self.step, found, now) {
            None => {}
            Some(Resolution::Applied(document)) => {
                self.mark_applied(document.version);
                let detail = format!("read back: version {}", document.version);
                self.resolve(AuditResult::Applied, detail, Some(document.clone()));
            }
            Some(Resolution::Removed) if self.step.change.is_removal() => {
                self.phase = Phase::Done;
                let detail = format!("read back: the {kind} was removed");
                self.resolve(AuditResult::Applied, detail, None);
            }
            Some(Resolution::Removed) => {
                let detail = format!("read back: the {kind} has since been removed");
                self.phase = Phase::Failed(detail.clone());
                self.resolve(AuditResult::Conflict, detail, None);
            }
            Some(Resolution::ChangedByOthers(difference)) => {
                let detail =
                    format!("read back: another update has changed the {kind} ({difference})");
                self.phase = Phase::Failed(format!("{detail}; check it before you retry"));
                self.resolve(AuditResult::Conflict, detail, None);
            }
        }
    }

    /// Completes a demotion when the node itself reports that it is a worker and no manager is left
    /// to confirm it.
    pub fn confirm_demotion(&mut self) {
        if !self.step.change.node().is_some_and(NodeChange::demotes) {
            return;
        }
        match self.phase {
            Phase::Converging => {}
            Phase::Unknown { .. } => {
                self.resolve(
                    AuditResult::Applied,
                    "the node reports that it is a worker".into(),
                    None,
                );
            }
            _ => return,
        }
        self.phase = Phase::Done;
    }

    fn resolve(&mut self, result: AuditResult, detail: String, written: Option<Document>) {
        let step = (*self.step).clone();
        self.resolved_outcome = Some(ResolvedOutcome { step, result, detail, written });
    }

    /// Takes the newly resolved outcome, if any, so that the caller can add it to the audit log.
    pub fn take_resolved_outcome(&mut self) -> Option<ResolvedOutcome> {
        self.resolved_outcome.take()
    }

    /// Returns true if the write is known to be applied.
    pub fn was_applied(&self) -> bool {
        self.written_version.is_some() || self.phase == Phase::Done
    }

    /// Returns the write that is being tracked.
    pub fn step(&self) -> &Step {
        &self.step
    }

    /// Returns the details of the rollout, if the action updates a service.
    pub fn rollout(&self) -> Option<&Rollout> {
        match &self.progress {
            Progress::Service { rollout, .. } => Some(rollout),
            Progress::Node(_) | Progress::Immediate => None,
        }
    }

    /// Returns the number of tasks that are up to date, or that have moved off the node.
    pub fn done(&self) -> u64 {
        match &self.progress {
            Progress::Service { rollout, .. } => rollout.tasks.done,
            Progress::Node(node) => node.moved,
            Progress::Immediate => 0,
        }
    }

    /// Returns the number that [`Self::done`] has to reach, or 0 if there is nothing to count.
    pub fn total(&self) -> u64 {
        match &self.progress {
            Progress::Service { rollout, .. } => rollout.tasks.total,
            Progress::Node(node) => node.to_move,
            Progress::Immediate => 0,
        }
    }

    /// Returns the remark to show once the action is done.
    pub fn note(&self) -> Option<&str> {
        match &self.progress {
            Progress::Service { rollout, .. } => rollout.note.as_deref(),
            Progress::Node(node) => node.shortfall.as_deref().or(node.replacements.as_deref()),
            Progress::Immediate => None,
        }
    }

    /// Returns the downtime of each service whose tasks the action has replaced. A rollout that was
    /// started elsewhere has none, because its start was not observed.
    pub fn downtimes(&self) -> Vec<(Arc<str>, Downtime)> {
        if self.is_adopted || !self.was_applied() { Vec::new() } else { self.meter.results() }
    }

    /// Describes [`Self::downtimes`] once the action has ended.
    pub fn downtime_summary(&self) -> Option<String> {
        if !self.is_finished() {
            return None;
        }
        match self.target {
            Target::Node(_) => Downtime::summarize(self.downtimes()),
            _ => self.downtimes().first().map(|(_, downtime)| downtime.to_string()),
        }
    }

    /// Names the services that a change to a node has left with too few tasks. The change is then
    /// in effect, but is no success.
    pub fn shortfall(&self) -> Option<&str> {
        match &self.progress {
            Progress::Node(node) => node.shortfall.as_deref(),
            Progress::Service { .. } | Progress::Immediate => None,
        }
    }

    /// Returns the reason why an activated node accepts no tasks yet.
    pub fn unready(&self) -> Option<&Unready> {
        match &self.progress {
            Progress::Node(node) => node.unready.as_ref(),
            Progress::Service { .. } | Progress::Immediate => None,
        }
    }

    /// Returns the task that failed most recently since the action started, and its error.
    pub fn failing(&self) -> Option<&(TaskId, String)> {
        self.rollout()?.failing.as_ref()
    }

    /// Returns the reason why the action can't make progress without intervention.
    pub fn stuck(&self) -> Option<&str> {
        self.rollout()?.stuck.as_deref()
    }

    /// Returns true if tasks are waiting for a node, as the plan predicted.
    pub fn is_stuck_as_predicted(&self) -> bool {
        self.expects_shortage && self.stuck().is_some()
    }

    /// Returns the task with the most relevant logs: a failed task, or else the newest canary task.
    pub fn task_for_logs(&self) -> Option<&TaskId> {
        let newest_canary = || self.rollout()?.canary.as_ref()?.newest.as_ref();
        self.failing().map(|(task, _)| task).or_else(newest_canary)
    }

    /// Returns the services whose tasks determine the progress of this action.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        let evicted = self.step.evictions.iter().map(|eviction| &eviction.service);
        self.target.service().into_iter().chain(evicted)
    }

    /// Returns true if the action has ended, successfully or not.
    pub fn is_finished(&self) -> bool {
        self.phase.is_finished()
    }

    /// Returns true if the action is still converging but is stuck or has a failing task.
    pub fn is_stalled(&self) -> bool {
        self.phase == Phase::Converging && (self.failing().is_some() || self.stuck().is_some())
    }

    /// Returns true if the next few seconds are decisive, so tasks should be polled more often.
    pub fn needs_fast_polling(&self, now: Timestamp) -> bool {
        let canary = self.rollout().and_then(|rollout| rollout.canary.as_ref());
        matches!(self.phase, Phase::Verifying(_))
            || !self.is_finished() && canary.is_some_and(|canary| canary.is_due(now))
    }

    /// Returns true if the action has finished removing a service.
    pub fn has_removed_service(&self) -> bool {
        matches!(self.progress, Progress::Immediate)
            && self.phase == Phase::Done
            && self.target.service().is_some()
    }

    /// Returns true if this tracks a rollout started elsewhere, whose spec has since been replaced.
    pub fn is_obsolete(&self) -> bool {
        self.is_adopted && self.rollout().is_some_and(Rollout::is_overwritten)
    }

    /// Returns true if the Swarm is rolling this action back, or has done so. The counts then refer
    /// to the previous spec.
    pub fn is_undone(&self) -> bool {
        self.rollout().is_some_and(Rollout::is_undone)
    }

    /// Returns true if a rollback would undo the action, which is not the case once it has been
    /// rolled back or overwritten, or if it created the service.
    pub fn can_be_undone(&self) -> bool {
        !matches!(self.step.target, Target::New(..))
            && !self.is_undone()
            && !self.rollout().is_some_and(Rollout::is_overwritten)
    }

    /// Returns the change that undoes a canary rollout while preserving unrelated later changes.
    pub fn undo_change(&self) -> Option<Change> {
        self.canary_undo().map(CanaryUndo::change)
    }

    /// Returns the change that restores the service's original update policy, if the canary policy
    /// is still set. The rest of the rollout then uses the original policy.
    pub fn restore_policy_change(&self, store: &Store) -> Option<Change> {
        let original = &self.canary_undo()?.policy;
        let service = store.service(self.target.service()?)?;
        let change = if self.is_finished() { Change::Policy } else { Change::PromoteCanary };
        overrides_original(&service.update_config, original)
            .then(|| change(Box::new(original.clone())))
    }

    /// Records a task's failure, for tests that have no store.
    #[doc(hidden)]
    pub fn set_failing(&mut self, task: TaskId, error: String) {
        if let Progress::Service { rollout, .. } = &mut self.progress {
            rollout.failing = Some((task, error));
        }
    }

    fn canary_undo(&self) -> Option<&CanaryUndo> {
        match &self.progress {
            Progress::Service { canary_undo, .. } => canary_undo.as_ref(),
            Progress::Node(_) | Progress::Immediate => None,
        }
    }
}
