//! Persists the start times of problems for later sessions. The manager prunes old tasks, after
//! which a start time can no longer be derived from them.

use std::{sync::Arc, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{ProblemOnset, Store, Timestamp};

use crate::problem::{Onset, Problem, RuleId, Severity};

/// The minimum interval between writes while the start times are changing.
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// How often unchanged start times are rewritten, so a later session knows they were still open.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Decides when start times need to be persisted.
#[derive(Debug, Default)]
pub(crate) struct OnsetWriter {
    /// When the problems were last compared with the persisted state.
    compared_at: Option<Timestamp>,
    /// When the start times were last persisted.
    written_at: Option<Timestamp>,
    written: Vec<(String, Onset)>,
}

impl OnsetWriter {
    /// Returns the start times of open problems if they are due to be persisted.
    pub fn take(&mut self, problems: &[Arc<Problem>], now: Timestamp) -> Option<Vec<ProblemOnset>> {
        // This runs on every keypress and event, and a major outage can have a thousand problems.
        if self.compared_at.is_some_and(|at| at.age(now) < MIN_WRITE_INTERVAL) {
            return None;
        }
        self.compared_at = Some(now);
        let open = problems.iter().filter(|p| p.resolved_at.is_none() && p.since != Onset::Unknown);
        let open = open.filter(|p| p.severity > Severity::Advice);
        let mut all: Vec<(String, Onset)> = open.map(|p| (p.key(), p.since)).collect();
        all.shared_sort_by(|a, b| a.0.cmp(&b.0));
        let is_due =
            self.written_at.is_none_or(|at| at.age(now) >= REFRESH_INTERVAL) && !all.is_empty();
        if all == self.written && !is_due {
            return None;
        }
        self.written_at = Some(now);
        self.written = all;
        let to_record = |(key, onset): &(String, Onset)| {
            let since = onset.at_latest()?;
            let exactly = onset.exact().is_some();
            Some(ProblemOnset { key: key.clone(), since, exactly, seen: now })
        };
        Some(self.written.iter().filter_map(to_record).collect())
    }
}

/// Returns the start time that an earlier session persisted for `problem`. Ignores times from
/// before an automatic rollback completed, because that incident is resolved.
pub(crate) fn stored_onset(store: &Store, problem: &Problem) -> Onset {
    let stored = store.observations().onset(&problem.key());
    let service = problem.subject.service().and_then(|id| store.service(id));
    let rollback =
        service.filter(|s| s.was_auto_rolled_back() && problem.rule != RuleId::UpdateRolledBack);
    let rollback = rollback.and_then(|service| service.update.as_ref()?.completed);
    let stored = stored.filter(|stored| rollback.is_none_or(|rollback| stored.since > rollback));
    stored.map_or(Onset::Unknown, Onset::from)
}
