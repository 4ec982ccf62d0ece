//! Reads a few of the newest lines of one task, which is cheap enough to repeat for every service.

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Since, Store, Timestamp,
    evidence::{LogSample, SampledError},
    logs::{GroupKind, StatedError},
};

use super::{ErrorQuery, LogScan, TaskLog};
use crate::facts::periods::RECENT_PERIOD;

/// The size that a sample aims for. A log with longer lines gets fewer of them.
const SAMPLE_BYTES: usize = 3_400;
const MIN_LINES: usize = 8;
const MAX_LINES: usize = 30;
/// The number of lines that are read if a sample lies within a single stack trace.
const TRACE_LINES: usize = 200;

/// The next sample of a service's log.
#[derive(Clone, Debug)]
pub struct SampleQuery {
    /// A query with exactly one log.
    pub query: ErrorQuery,
    /// The maximum number of lines.
    pub limit: usize,
}

impl SampleQuery {
    /// Returns the query, or `None` if no task is serving. The tasks take turns, because a fault
    /// may affect only one node.
    pub fn next(service: &Service, store: &Store, now: Timestamp) -> Option<Self> {
        let last = store.log_sample(&service.id);
        let last_task = last.and_then(|sample| sample.task.as_ref());
        let tasks = store.tasks_of(&service.id).filter(|task| store.is_serving(task));
        let task = tasks.min_by_key(|task| (Some(&task.id) <= last_task, &task.id))?;

        let oldest = Since::Ago(RECENT_PERIOD).resolve(now);
        let since = last.map_or(oldest, |sample| sample.read_at.clamp(oldest, now));
        let mut query = ErrorQuery::new(service, store, since..=now);
        query.logs.push(TaskLog { since: Some(since), ..TaskLog::new(task, store) });

        let fitting = last.and_then(|last| (SAMPLE_BYTES * last.lines).checked_div(last.bytes));
        let limit = fitting.map_or(MAX_LINES, |lines| lines.clamp(MIN_LINES, MAX_LINES));
        Some(Self { query, limit })
    }

    /// Returns the limit for a second reading, if `scan` has only the frames of a stack trace. The
    /// line that states the error is further back.
    pub fn longer_limit(&self, scan: &LogScan, lines: usize) -> Option<usize> {
        let groups = &scan.groups;
        let tables = [&groups.errors, &groups.warnings, &groups.infos];
        let has_only_frames =
            groups.requests == 0 && tables.iter().all(|table| table.by_pattern.is_empty());
        (lines >= self.limit && has_only_frames).then_some(TRACE_LINES)
    }
}

impl ErrorQuery {
    /// Summarizes the scan of each log, which comes with its number of lines.
    pub fn sample_of(&self, scans: &[(LogScan, usize)]) -> LogSample {
        let read_at = *self.period.end();
        let groups = scans.iter().flat_map(|(scan, _)| scan.groups.errors.by_pattern.values());
        let mut groups = Vec::from_iter(groups.filter(|group| group.kind == GroupKind::Error));
        groups.shared_sort_by_key(|group| group.last);
        let errors = groups
            .into_iter()
            .map(|group| StatedError::with_message(&group.example, &group.message))
            .filter(|error| error.kind.is_some())
            .map(|error| SampledError { error, first_seen: read_at, last_seen: read_at });

        let is_from_user = |(scan, _): &(LogScan, usize)| {
            let mut requests = scan.groups.request_log.clone();
            requests.drop_health_checks(&self.health_paths);
            !requests.requests.is_empty()
        };
        let bytes = scans.iter().map(|(scan, _)| scan.bytes).sum();
        LogSample {
            service: self.service.clone(),
            read_at,
            task: self.logs.last().map(|log| log.task.clone()),
            is_readable: scans.iter().any(|(scan, _)| scan.failure.is_none()),
            lines: scans.iter().map(|(_, lines)| lines).sum(),
            bytes,
            usual_bytes: bytes,
            has_requests: scans.iter().any(is_from_user),
            errors: errors.collect(),
        }
    }
}
