//! Decides whether a release is to blame for failing requests or new errors.

use std::time::Duration;

use skep_cluster::{
    Service,
    logs::{ErrorKind, StatedError},
    looks_secret,
};

use super::case::{Case, OnsetError};
use crate::facts::{
    onset_window::{ChangeKind, OnsetWindow, SpecChange, only_added_variables},
    preceding_change::last_change_kept_tasks,
};

/// How long the new tasks must have served the failing requests to prove their release harmless.
const MIN_SERVING_TIME: Duration = Duration::from_secs(5);
/// How long a release stays responsible for a pool or a limit that its tasks use up.
const MAX_LEAK_TIME: Duration = Duration::from_secs(3_600);
/// A shorter word of a variable appears in errors by chance.
const MIN_WORD_LEN: usize = 3;

impl Case<'_> {
    /// Returns the release with which the failures began, unless its tasks had already served the
    /// failing requests. It is the cause if a link leads to its service.
    pub fn release_at_onset(&self, index: usize, errors: &[OnsetError]) -> Option<SpecChange> {
        let service = self.suspects[index].service;
        let last = || SpecChange::of(service, self.store, self.now);
        if index == 0 && self.symptom.crash_reason.is_some() {
            return last()
                .filter(|change| self.symptom.follows_release || self.has_never_worked(change));
        }
        // An access log dates the onset more exactly than an error, which may follow a timeout.
        let is_dated = self.symptom.onset.is_some()
            && self.store.failing_requests(&self.symptom.service.id).is_some();
        let by_error =
            || last().filter(|_| !is_dated && errors.iter().any(|error| error.began_with_release));
        let change = self.change_at_onset(service).or_else(by_error)?;
        let is_to_blame = match change.kind {
            ChangeKind::Undone => true,
            // A route affects only incoming requests, and a proxy takes a while to notice it.
            ChangeKind::Released
                if change.earlier_image.is_none() && last_change_kept_tasks(service) =>
            {
                index == 0 && !errors.iter().any(OnsetError::involves_server)
            }
            ChangeKind::Released => {
                !self.has_served_since(service, &change)
                    && !self.adds_only_unmentioned_variables(service, &change)
            }
            ChangeKind::Created | ChangeKind::Scaled { .. } | ChangeKind::Restarted => false,
        };
        is_to_blame.then_some(change)
    }

    /// Returns the change to `service` that coincides with the onset, even if it
    /// was overwritten since.
    pub fn change_at_onset(&self, service: &Service) -> Option<SpecChange> {
        let store = self.store;
        let onset = self.symptom.onset?;
        let changes = [
            SpecChange::undone_release(service, store, self.now),
            SpecChange::hidden_release(service, store),
            SpecChange::of(service, store, self.now),
        ];
        changes.into_iter().flatten().find(|change| change.coincides_with(onset))
    }

    /// Returns a release from before the onset whose tasks may have used up a pool or
    /// a limit since.
    pub fn recent_release(&self, service: &Service) -> Option<SpecChange> {
        let onset = self.symptom.onset.map_or(self.now, |onset| onset.latest);
        let current = SpecChange::of(service, self.store, self.now).filter(|change| {
            change.kind == ChangeKind::Released
                && !service.was_rolled_back()
                && !last_change_kept_tasks(service)
        });
        let mut releases =
            current.into_iter().chain(SpecChange::undone_release(service, self.store, self.now));
        releases.find(|release| release.at <= onset && release.at.age(onset) <= MAX_LEAK_TIME)
    }

    /// Returns true if only its timing links `release` to the failures.
    fn adds_only_unmentioned_variables(&self, service: &Service, release: &SpecChange) -> bool {
        if release.earlier_image.is_some() {
            return false;
        }
        let Some(variables) = only_added_variables(service) else { return false };
        let mut errors = (0..self.suspects.len()).flat_map(|index| self.onset_errors(index));
        !errors.any(|error| variables.iter().any(|added| mentions(&error.stated, added)))
    }

    fn has_served_since(&self, service: &Service, release: &SpecChange) -> bool {
        let Some(failures) = self.store.failing_requests(&self.symptom.service.id) else {
            return false;
        };
        let old_tasks =
            self.store.tasks_of(&service.id).filter(|task| task.spec.template != service.template);
        let ends = old_tasks
            .filter_map(|task| if task.state.is_terminal() { task.since } else { Some(self.now) });
        let alone_since = ends.fold(release.rolled_out_at, Ord::max);
        // If only some requests fail, a few successes prove nothing.
        let usual_gap = failures.first.age(self.now).div_f64(failures.failed.max(1) as f64);
        failures
            .last_success
            .is_some_and(|at| alone_since.age(at) > MIN_SERVING_TIME.max(3 * usual_gap))
    }

    /// Returns true if the trouble began when the crashing service was created. Its servers then
    /// only report that their new client is misconfigured.
    fn has_never_worked(&self, change: &SpecChange) -> bool {
        let errors = (1..self.suspects.len()).flat_map(|index| self.onset_errors(index));
        let mut onsets = errors
            .filter_map(|error| error.began_at)
            .map(OnsetWindow::at)
            .chain(self.symptom.onset);
        change.kind == ChangeKind::Created
            && onsets.any(|onset| onset.coincides_with(change.at, change.at))
    }
}

/// Returns true if `error` has the name or the value of `variable`, which has the form `NAME=VALUE`.
/// Of a value such as a URL, one part is enough.
fn mentions(error: &StatedError, variable: &str) -> bool {
    // A rejected login is about a credential, although it never quotes one.
    let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
    if error.kind == Some(ErrorKind::LoginRejected) && looks_secret(name, value) {
        return true;
    }

    let words = |text: &str| -> Vec<String> {
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.filter(|word| word.len() >= MIN_WORD_LEN).map(str::to_lowercase).collect()
    };
    let logged = words(&error.line);
    words(variable).iter().any(|word| logged.contains(word))
}
