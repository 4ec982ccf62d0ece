//! Keeps the status of a finished action accurate for as long as its card is shown.

use std::{sync::Arc, time::Duration};

use serde_json::Value;

use super::{Follow, Phase, changed_by_another, difference};
use crate::cluster::{Service, Store, Task, Timestamp, UpdateState, ended_too_soon, same_spec};

/// Task failures within this time after convergence are attributed to the action.
const ITS_OWN: Duration = Duration::from_secs(15 * 60);

impl Follow {
    /// Rechecks the service of a finished action. Tracking resumes if tasks have failed since, and
    /// the message of a failed update is kept current.
    pub(super) fn look_back(&mut self, service: Option<&Service>, store: &Store, now: Timestamp) {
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
        if self.compared < service.version {
            if let Some(other) = self.other_spec(service) {
                return self.set_outdated(&other);
            }
            self.is_closed |= self.written_since(service).is_some() && self.phase == Phase::Done;
            self.compared = service.version;
        }
        match self.phase {
            Phase::Done if self.is_closed => {}
            Phase::Done => {
                let ended = *self.ended.get_or_insert(now);
                if ended.age(now) < ITS_OWN && self.fails_since(ended, service, store) {
                    self.reopen(store);
                }
            }
            Phase::Failed(_) => {
                // The task's error may arrive one poll after the update was reported as failed.
                self.note_failures(service, store);
                self.tell_failed_update(service, store);
                self.count(service, store);
                // The cause of the crash loop may have been fixed.
                if self.is_looping && self.keeps_crashing(service, store).is_none() {
                    (self.is_looping, self.phase, self.converged) =
                        (false, Phase::Converging, None);
                }
            }
            _ => {}
        }
    }

    /// Describes how the spec has changed since the last call, if it has.
    pub(super) fn written_since(&mut self, service: &Service) -> Option<String> {
        let last = self.last_spec.replace(Arc::clone(&service.spec))?;
        if last == service.spec {
            return None;
        }
        let read = |spec: &str| serde_json::from_str::<Value>(spec).ok();
        let (last, now) = (read(&last)?, read(&service.spec)?);
        (!same_spec(&last, &now)).then(|| difference(&last, &now))
    }

    /// Returns true if one of the action's tasks has failed since `ended`. Tasks that can't be
    /// scheduled or that stopped with their node don't count, because a drain can cause both.
    fn fails_since(&mut self, ended: Timestamp, service: &Service, store: &Store) -> bool {
        let has_failed =
            |t: &Task| t.failed() && !t.went_with_its_node() || ended_too_soon(t, service);
        let is_its_own = |t: &&Task| Some(t.spec.template) == self.template;
        let mut tasks = store.tasks_of(&service.id).filter(is_its_own);
        let fails = tasks.any(|t| t.since > Some(ended) && has_failed(t));
        if fails {
            self.note_failures(service, store);
        }
        fails
    }

    /// Marks the action as replaced by a later write. It can no longer be undone and its counts are
    /// meaningless, but an earlier failure is still reported.
    pub(super) fn set_outdated(&mut self, difference: &str) {
        self.is_outdated = true;
        let other = changed_by_another(difference);
        let failure = match &self.phase {
            Phase::Done => return,
            Phase::Failed(failure) => {
                self.way_out = None;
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
    pub fn only_fails(&self) -> bool {
        self.phase == Phase::Converging && (self.failing.is_some() || self.stuck.is_some())
    }

    /// Returns true if a rollback would undo the action, which is not the case once it has been
    /// rolled back or overwritten.
    pub fn can_be_undone(&self) -> bool {
        !self.is_outdated && !self.is_undone()
    }

    /// Updates the phase to reflect how the engine handled a failed update.
    fn tell_failed_update(&mut self, service: &Service, store: &Store) {
        let Some(update) = &service.update else { return };
        self.rolling_back |= update.is_rollback();
        match update.state {
            UpdateState::Paused | UpdateState::RollbackPaused => {
                self.phase = self.paused(service, update, store);
            }
            UpdateState::RollbackCompleted if self.is_undone() => {
                self.phase = Phase::Failed(self.rolled_back(service, update, store));
            }
            _ => {}
        }
    }

    /// Resumes tracking if a converged service is missing tasks again, and returns true if so.
    /// Stack deploys call this until all of their services have converged.
    pub fn reopen(&mut self, store: &Store) -> bool {
        let service = self.target.service().and_then(|id| store.service(id));
        // The effects of later writes are not attributed to this action.
        let is_same = |one: &&Service| one.version == self.compared && !self.is_closed;
        let service = service.filter(|one| is_same(one) && !one.mode.is_job());
        let Some(service) = service.filter(|_| self.phase == Phase::Done && !self.ran) else {
            return false;
        };
        self.count(service, store);
        let is_short = self.done < self.total;
        if is_short {
            (self.phase, self.converged, self.ended) = (Phase::Converging, None, None);
        }
        is_short
    }
}
