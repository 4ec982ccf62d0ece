//! Persists the start times of problems for later sessions. The manager prunes old tasks, after
//! which a start time can no longer be derived from them.

use std::{sync::Arc, time::Duration};

use super::{Began, Problem, Severity};
use crate::{
    cluster::{Beginning, Store, Subject, Timestamp},
    text::age,
};

/// The minimum interval between writes while the start times are changing.
const CHANGED: Duration = Duration::from_secs(5);
/// How often unchanged start times are rewritten, so a later session knows they were still open.
const SAME: Duration = Duration::from_secs(60);
/// When a start time is inexact, the creation time is shown for services younger than this.
const YOUNG: Duration = Duration::from_secs(24 * 3_600);

/// Decides when start times need to be persisted.
#[derive(Debug, Default)]
pub(super) struct BeginningsKeeper {
    /// When the problems were last compared with the persisted state.
    compared: Option<Timestamp>,
    /// When the start times were last persisted.
    at: Option<Timestamp>,
    written: Vec<(String, Began)>,
}

impl BeginningsKeeper {
    /// Returns the start times of open problems if they are due to be persisted.
    pub fn take(&mut self, problems: &[Arc<Problem>], now: Timestamp) -> Option<Vec<Beginning>> {
        // This runs on every keypress and event, and a major outage can have a thousand problems.
        if self.compared.is_some_and(|at| at.age(now) < CHANGED) {
            return None;
        }
        self.compared = Some(now);
        let open = problems.iter().filter(|p| p.resolved.is_none() && p.since != Began::Unknown);
        let open = open.filter(|p| p.severity > Severity::Advice);
        let mut all: Vec<(String, Began)> = open.map(|p| (p.key(), p.since)).collect();
        all.sort_by(|a, b| a.0.cmp(&b.0));
        let is_due = self.at.is_none_or(|at| at.age(now) >= SAME) && !all.is_empty();
        if all == self.written && !is_due {
            return None;
        }
        (self.at, self.written) = (Some(now), all);
        let kept = |(key, began): &(String, Began)| {
            let since = began.at_latest()?;
            let exactly = began.exactly().is_some();
            Some(Beginning { key: key.clone(), since, exactly, seen: now })
        };
        Some(self.written.iter().filter_map(kept).collect())
    }
}

/// Returns the start time that an earlier session persisted for `problem`. Ignores times from
/// before an automatic rollback completed, because that incident is resolved.
pub(super) fn kept(store: &Store, problem: &Problem) -> Began {
    let kept = store.memory().beginning(&problem.key());
    let service = problem.subject.service().and_then(|id| store.service(id));
    let undone = service.filter(|s| s.was_undone() && problem.rule != "update-rolled-back");
    let undone = undone.and_then(|service| service.update.as_ref()?.completed);
    let kept = kept.filter(|kept| undone.is_none_or(|undone| kept.since > undone));
    kept.map_or(Began::Unknown, Began::from)
}

/// Describes a start time that is not known exactly.
pub fn unknown_beginning(store: &Store, problem: &Problem, now: Timestamp) -> String {
    let Some(at) = problem.since.at_latest() else {
        let of_tasks = store.tasks_refused() && !matches!(problem.subject, Subject::Node(_));
        return if of_tasks { "unknown (tasks are unavailable)" } else { "unknown" }.to_owned();
    };
    let created = match &problem.subject {
        Subject::Service(id) | Subject::Task(_, id) => store.service(id).and_then(|s| s.created),
        _ => None,
    };
    let said = format!("{}, {} ago, or earlier", at.clock(), age(at.age(now)));
    match created.filter(|at| at.age(now) < YOUNG) {
        Some(at) => format!("{said}; the service was created at {}", at.clock()),
        None => said,
    }
}
