//! Keeps the status of a finished action accurate for as long as its card is shown.

use std::{sync::Arc, time::Duration};

use serde_json::Value;

use super::{ActionTracker, Phase, describe_difference, later_write_message};
use crate::cluster::{Service, Store, Task, Timestamp, UpdateState, exited_prematurely, same_spec};

/// Task failures within this time after convergence are attributed to the action.
const ATTRIBUTION_WINDOW: Duration = Duration::from_secs(15 * 60);

impl ActionTracker {
    /// Rechecks the service of a finished action. Tracking resumes if tasks have failed since, and
    /// the message of a failed update is kept current.
    pub(super) fn recheck_finished(
        &mut self,
        service: Option<&Service>,
        store: &Store,
        now: Timestamp,
    ) {
        if self.is_outdated {
            return;
        }
        let Some(service) = service else {
            // A removed service has no task counts to show.
            if self.target.service().is_some() {
                self.total = 0;
            }
            return;
        };
        // The effects of later writes are not attributed to this action.
        if self.compared_version < service.version {
            if let Some(other) = self.overwritten_by(service) {
                return self.set_outdated(&other);
            }
            self.is_closed |= self.take_spec_change(service).is_some() && self.phase == Phase::Done;
            self.compared_version = service.version;
        }
        match self.phase {
            Phase::Done if self.is_closed => {}
            Phase::Done => {
                let finished_at = *self.finished_at.get_or_insert(now);
                if finished_at.age(now) < ATTRIBUTION_WINDOW
                    && self.has_failed_since(finished_at, service, store)
                {
                    self.reopen(store);
                }
            }
            Phase::Failed(_) => {
                // The task's error may arrive one poll after the update was reported as failed.
                self.record_failures(service, store);
                self.refresh_failed_update(service, store);
                self.update_counts(service, store);
                // The cause of the crash loop may have been fixed.
                if self.is_crash_looping && self.crash_loop_message(service, store).is_none() {
                    (self.is_crash_looping, self.phase, self.converged) =
                        (false, Phase::Converging, None);
                }
            }
            _ => {}
        }
    }

    /// Describes how the spec has changed since the last call, if it has.
    pub(super) fn take_spec_change(&mut self, service: &Service) -> Option<String> {
        let last = self.last_spec.replace(Arc::clone(&service.spec))?;
        if last == service.spec {
            return None;
        }
        let parse = |spec: &str| serde_json::from_str::<Value>(spec).ok();
        let (last, current) = (parse(&last)?, parse(&service.spec)?);
        (!same_spec(&last, &current)).then(|| describe_difference(&last, &current))
    }

    /// Returns true if one of the action's tasks has failed since `finished_at`. Tasks that can't be
    /// scheduled or that stopped with their node don't count, because a drain can cause both.
    fn has_failed_since(
        &mut self,
        finished_at: Timestamp,
        service: &Service,
        store: &Store,
    ) -> bool {
        let has_failed = |t: &Task| {
            t.failed() && !t.was_orphaned_by_node_removal() || exited_prematurely(t, service)
        };
        let is_from_action = |t: &&Task| Some(t.spec.template) == self.template;
        let mut tasks = store.tasks_of(&service.id).filter(is_from_action);
        let any_failed = tasks.any(|t| t.since > Some(finished_at) && has_failed(t));
        if any_failed {
            self.record_failures(service, store);
        }
        any_failed
    }

    /// Marks the action as replaced by a later write. It can no longer be undone and its counts are
    /// meaningless, but an earlier failure is still reported.
    pub(super) fn set_outdated(&mut self, difference: &str) {
        self.is_outdated = true;
        let other = later_write_message(difference);
        let failure = match &self.phase {
            Phase::Done => return,
            Phase::Failed(failure) => {
                self.canary_undo = None;
                format!("{failure}; {other}")
            }
            _ if self.is_undone() => format!("the engine was rolling it back; {other}"),
            _ => {
                self.is_overwritten = true;
                other
            }
        };
        (self.phase, self.total) = (Phase::Failed(failure), 0);
    }

    /// Returns true if the action is still converging but is stuck or has a failing task.
    pub fn is_stalled(&self) -> bool {
        self.phase == Phase::Converging && (self.failing.is_some() || self.stuck.is_some())
    }

    /// Returns true if a rollback would undo the action, which is not the case once it has been
    /// rolled back or overwritten.
    pub fn can_be_undone(&self) -> bool {
        !self.is_outdated && !self.is_undone()
    }

    /// Updates the phase to reflect how the engine handled a failed update.
    fn refresh_failed_update(&mut self, service: &Service, store: &Store) {
        let Some(update) = &service.update else { return };
        self.rolling_back |= update.is_rollback();
        match update.state {
            UpdateState::Paused | UpdateState::RollbackPaused => {
                self.phase = self.paused_phase(service, update, store);
            }
            UpdateState::RollbackCompleted if self.is_undone() => {
                self.phase = Phase::Failed(self.rollback_message(service, update, store));
            }
            _ => {}
        }
    }

    /// Resumes tracking if a converged service is missing tasks again, and returns true if so.
    /// Stack deploys call this until all of their services have converged.
    pub fn reopen(&mut self, store: &Store) -> bool {
        let service = self.target.service().and_then(|id| store.service(id));
        // The effects of later writes are not attributed to this action.
        let is_same = |one: &&Service| one.version == self.compared_version && !self.is_closed;
        let service = service.filter(|one| is_same(one) && !one.mode.is_job());
        let Some(service) =
            service.filter(|_| self.phase == Phase::Done && !self.ran_to_completion)
        else {
            return false;
        };
        self.update_counts(service, store);
        let is_short = self.done < self.total;
        if is_short {
            (self.phase, self.converged, self.finished_at) = (Phase::Converging, None, None);
        }
        is_short
    }
}
