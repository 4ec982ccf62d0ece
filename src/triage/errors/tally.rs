//! Combines the errors of a service's tasks, and judges each of them.

use std::collections::{BTreeSet, HashMap};

use super::{
    Baseline, ErrorQuery, LogScan, LoggedError, Novelty, ServiceErrors, TaskLog, UnreadLog,
};
use crate::{
    cluster::{TaskId, Timestamp},
    logs::{ErrorGroup, MAX_GROUPS, mask_credentials},
    order::Order,
};

/// An error is attributed to a node if the odds that it spared the others by chance are lower.
const MAX_COINCIDENCE: f64 = 0.05;

/// The results of a query's logs so far.
#[derive(Debug)]
pub struct ErrorTally<'q> {
    query: &'q ErrorQuery,
    errors: HashMap<String, Tallied<'q>>,
    ungrouped: u64,
    unread: Vec<UnreadLog>,
    oldest: Option<Timestamp>,
    baseline: Baseline,
}

/// One error in all logs.
#[derive(Debug)]
struct Tallied<'q> {
    /// The occurrences, by the leader's clock.
    group: ErrorGroup,
    logs: Vec<&'q TaskLog>,
    /// The task that logged the example, and the time by its node's clock.
    example: (&'q TaskId, Timestamp),
    outlasts_startup: bool,
}

impl<'q> ErrorTally<'q> {
    pub fn new(query: &'q ErrorQuery) -> Self {
        let (errors, baseline) = (HashMap::new(), query.baseline.clone());
        Self { query, errors, ungrouped: 0, unread: Vec::new(), oldest: None, baseline }
    }

    /// Adds the result for one of [`ErrorQuery::logs`].
    pub fn add(&mut self, log: &'q TaskLog, scan: LogScan) {
        self.oldest = self.oldest.into_iter().chain(scan.oldest).min();
        self.ungrouped += scan.groups.ungrouped;
        self.unread.extend(scan.failure.map(|reason| UnreadLog {
            task: log.task.clone(),
            name: log.name.clone(),
            host: log.host.clone(),
            reason,
        }));
        for (pattern, mut group) in scan.groups.by_pattern {
            if self.errors.len() >= MAX_GROUPS && !self.errors.contains_key(&pattern) {
                self.ungrouped += group.count;
                continue;
            }
            let example = (&log.task, Timestamp::from_nanos(group.last));
            let error = self.errors.entry(pattern).or_insert_with(|| Tallied {
                group: ErrorGroup::default(),
                logs: Vec::new(),
                example,
                outlasts_startup: false,
            });
            // With a clock that is ahead, an error during the startup would seem to continue.
            group.first = group.first.saturating_sub(log.clock_lead);
            group.last = group.last.saturating_sub(log.clock_lead);
            if group.last >= error.group.last {
                error.example = example;
            }
            error.outlasts_startup |= log.is_after_startup(example.1);
            error.logs.push(log);
            error.group.merge(group);
        }
    }

    /// Returns true if the baseline's logs are worth reading, once the others have been added.
    pub fn needs_baseline(&self) -> bool {
        let may_be_new = |(pattern, error): (&String, &Tallied<'_>)| {
            self.is_only_in_current_spec(error) && !self.baseline.contains(pattern)
        };
        self.query.is_for_baseline || self.errors.iter().any(may_be_new)
    }

    /// Adds the result for one of [`ErrorQuery::baseline_logs`].
    pub fn add_to_baseline(&mut self, log: &TaskLog, scan: LogScan) {
        self.baseline.add(log, scan);
    }

    pub fn finish(self) -> ServiceErrors {
        let errors = self.errors.iter().map(|(pattern, error)| LoggedError {
            pattern: mask_credentials(pattern),
            example: error.group.example.clone(),
            example_task: error.example.0.clone(),
            example_at: error.example.1,
            count: error.group.count,
            first: Timestamp::from_nanos(error.group.first),
            last: Timestamp::from_nanos(error.group.last),
            trend: error.group.trend,
            hosts: error.logs.iter().map(|log| log.host.clone()).collect::<BTreeSet<_>>(),
            novelty: match self.is_only_in_current_spec(error) {
                true => self.baseline.novelty(pattern, error.outlasts_startup),
                false => Novelty::Old,
            },
            only_on: self.only_on(error).map(str::to_owned),
        });
        let mut errors: Vec<LoggedError> = errors.collect();
        let query = self.query;
        query.secrets.hide_in(errors.iter_mut().flat_map(|e| [&mut e.pattern, &mut e.example]));
        errors.order_by(|a, b| a.rank().cmp(&b.rank()));
        ServiceErrors {
            service: query.service.clone(),
            name: query.name.clone(),
            period: query.period.clone(),
            release: query.release.clone(),
            released_at: query.released_at,
            errors,
            ungrouped: self.ungrouped,
            logs: query.logs.len(),
            unread: self.unread,
            oldest: self.oldest,
            baseline: self.baseline,
        }
    }

    fn is_only_in_current_spec(&self, error: &Tallied<'_>) -> bool {
        error.logs.iter().all(|log| log.template == self.query.template)
    }

    /// Returns the node that logs `error`, if replicas of the same spec on other nodes don't.
    fn only_on(&self, error: &Tallied<'q>) -> Option<&'q str> {
        let first = *error.logs.first()?;
        // An error without a group could be this one, on another node.
        if self.ungrouped > 0 || error.logs.iter().any(|log| log.host != first.host) {
            return None;
        }
        let has_same_spec = |log: &&TaskLog| error.logs.iter().any(|l| l.template == log.template);
        let others =
            || self.query.logs.iter().filter(has_same_spec).filter(|l| l.host != first.host);
        if others().any(|log| self.unread.iter().any(|unread| unread.task == log.task)) {
            return None;
        }
        // A replica that started later had no opportunity to log the error.
        let last = Timestamp::from_nanos(error.group.last);
        let spared = others().filter(|log| log.is_running && log.started_at < last).count();
        let share = error.logs.len() as f64 / (error.logs.len() + spared) as f64;
        (share.powf(error.group.count as f64) < MAX_COINCIDENCE).then_some(&first.host)
    }
}
