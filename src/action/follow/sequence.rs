//! Decides when the next stage of a sequential plan may be sent.

use skep_cluster::Store;

use super::ActionTracker;
use crate::plan::{ApprovedStack, Dependency, Gate, Readiness, Stage, Step};

/// A plan whose stages are sent one at a time.
#[derive(Clone, Debug)]
pub(super) struct Sequence {
    approved: ApprovedStack,
    /// The stages that have not been handed out yet, last first. Dependencies are removed from the
    /// gate of the next stage as they become ready.
    remaining: Vec<Stage>,
    /// The number of steps that have been handed out for sending.
    pub sent: usize,
}

/// The services of a plan, as its tracker sees them.
pub(super) struct Services<'t> {
    pub tracked: &'t [ActionTracker],
    /// The services whose new version has not reached the store yet.
    pub awaited: &'t [Step],
    /// True if none of the unfinished services is expected to converge.
    pub is_hopeless: bool,
}

impl Services<'_> {
    /// Returns true if the service has not converged, and waiting will not help.
    pub fn has_failed(&self, service: &ActionTracker) -> bool {
        service.phase.failure().is_some()
            || !service.is_finished() && (self.is_hopeless || service.stuck().is_some())
    }

    /// Returns whether `dependency` is ready, or the reason why it never will be.
    fn is_ready(&self, dependency: &Dependency, store: &Store) -> Result<bool, String> {
        let name = &dependency.service;
        if self.awaited.iter().any(|step| step.name == *name) || !store.services_known() {
            return Ok(false);
        }
        let service = store.service_by_name(name).ok_or("it was removed")?;
        let tracker = self.tracked.iter().find(|tracker| tracker.name == *name);
        // After a rollback, the tasks match the service's spec but not that of the deploy.
        if tracker.is_some_and(ActionTracker::is_undone) {
            return Err("its update was rolled back".into());
        }
        match dependency.readiness(service, store) {
            Readiness::Failed(reason) => Err(reason.to_string()),
            _ if tracker.is_some_and(|tracker| self.has_failed(tracker)) => {
                Err("it did not converge".into())
            }
            readiness => Ok(readiness == Readiness::Ready),
        }
    }
}

impl Sequence {
    pub fn new(approved: ApprovedStack) -> Self {
        let remaining = approved.plan().stages().into_iter().rev().collect();
        Self { approved, remaining, sent: 0 }
    }

    /// Returns what the next stage waits for.
    pub fn gate(&self) -> Option<&Gate> {
        self.remaining.last().map(|stage| &stage.gate)
    }

    /// Moves to the next stage, and returns its plan.
    pub fn advance(&mut self) -> Option<ApprovedStack> {
        let stage = self.remaining.pop()?;
        self.sent = stage.steps.end;
        self.approved = self.approved.only_steps(stage.steps);
        Some(self.approved.clone())
    }

    /// Gives up on the remaining stages, so that the deploy no longer counts as running.
    pub fn abandon(&mut self) {
        self.remaining.clear();
        self.approved = self.approved.only_steps(0..0);
    }

    /// Stops waiting for the dependencies that are ready, and for optional ones that have failed.
    ///
    /// # Errors
    /// Returns a required dependency that has failed, with the reason.
    pub fn check_dependencies(
        &mut self,
        services: &Services<'_>,
        store: &Store,
    ) -> Result<(), (Dependency, String)> {
        let Some(Stage { gate: Gate::Dependencies(pending), .. }) = self.remaining.last_mut()
        else {
            return Ok(());
        };
        let mut result = Ok(());
        pending.retain(|dependency| match services.is_ready(dependency, store) {
            Ok(is_ready) => !is_ready,
            Err(reason) => {
                if dependency.is_required {
                    result = Err((dependency.clone(), reason));
                }
                dependency.is_required
            }
        });
        result
    }
}
