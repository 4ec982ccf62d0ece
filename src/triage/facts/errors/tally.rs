//! Combines the errors of a service's tasks, and judges each of them.

use std::collections::{BTreeSet, HashMap};

use skep_base::sort::SharedSort;
use skep_cluster::{
    ServiceId, TaskId, Timestamp,
    logs::{ErrorGroup, Group, GroupKind, GroupTable, RequestLog, mask_credentials},
    sites::OwnRequest,
};

use super::{
    Baseline, ErrorQuery, LogScan, LoggedError, Novelty, ServiceErrors, TaskLog, Trigger,
    UnreadLog, line_changes::LogReach,
};
use crate::facts::sites::{Traffic, request_changes::Replica, traffic::OwnSeries};

/// An error is attributed to a node if the odds that it spared the others by chance are lower.
const MAX_COINCIDENCE: f64 = 0.05;

/// The results of a query's logs so far.
#[derive(Debug)]
pub struct ErrorTally<'q> {
    query: &'q ErrorQuery,
    errors: GroupTable<Tallied<'q>>,
    warnings: GroupTable<Tallied<'q>>,
    failed_requests: GroupTable<Tallied<'q>>,
    infos: GroupTable<Tallied<'q>>,
    reach: LogReach,
    replicas: Vec<Replica>,
    requests: u64,
    request_log: RequestLog,
    own_requests: HashMap<ServiceId, OwnSeries>,
    unread: Vec<UnreadLog>,
    oldest: Option<Timestamp>,
    has_rotated_log: bool,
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
    is_part_of_restart: bool,
}

impl Group for Tallied<'_> {
    fn occurrences(&self) -> &ErrorGroup {
        &self.group
    }

    fn merge(&mut self, other: Self) {
        if other.group.last >= self.group.last {
            self.example = other.example;
        }
        self.outlasts_startup |= other.outlasts_startup;
        self.is_part_of_restart &= other.is_part_of_restart;
        // Merged variants can come from the same log.
        for log in other.logs {
            if self.logs.iter().all(|known| known.task != log.task) {
                self.logs.push(log);
            }
        }
        self.group.merge(other.group);
    }
}

impl<'q> Tallied<'q> {
    fn new(mut group: ErrorGroup, log: &'q TaskLog) -> Self {
        let logged_at = Timestamp::from_nanos(group.last);
        // With a clock that is ahead, an error during the startup would seem to continue.
        group.first = group.first.saturating_sub(log.clock_lead);
        group.last = group.last.saturating_sub(log.clock_lead);
        group.recurrence.shift_back(log.clock_lead);
        let outlasts_startup = log.is_after_startup(logged_at);
        Self {
            is_part_of_restart: log.is_part_of_restart(&group),
            group,
            logs: vec![log],
            example: (&log.task, logged_at),
            outlasts_startup,
        }
    }
}

impl<'q> ErrorTally<'q> {
    pub fn new(query: &'q ErrorQuery) -> Self {
        let baseline = query.baseline.clone();
        Self {
            query,
            infos: GroupTable::default(),
            reach: LogReach { moment: query.moment, ..LogReach::default() },
            replicas: Vec::new(),
            own_requests: HashMap::new(),
            errors: Default::default(),
            warnings: Default::default(),
            failed_requests: Default::default(),
            requests: Default::default(),
            request_log: Default::default(),
            unread: Default::default(),
            oldest: Default::default(),
            has_rotated_log: false,
            baseline,
        }
    }

    /// Adds the result for one of [`ErrorQuery::logs`].
    pub fn add(&mut self, log: &'q TaskLog, scan: LogScan) {
        self.oldest = self.oldest.into_iter().chain(scan.oldest).min();
        self.has_rotated_log |= scan.is_rotated;
        self.requests += scan.groups.requests;
        self.reach.add(log, &scan);
        self.request_log.is_truncated |= scan.is_sample;
        self.request_log.merge(scan.groups.request_log, self.replicas.len() as u32, log.clock_lead);
        self.replicas.push(Replica {
            task: log.task.clone(),
            node: log.host.clone(),
            is_current: log.template == self.query.template,
        });
        self.unread.extend(scan.failure.map(|reason| UnreadLog {
            task: log.task.clone(),
            name: log.name.clone(),
            host: log.host.clone(),
            reason,
        }));
        for (total, table) in [
            (&mut self.errors, scan.groups.errors),
            (&mut self.warnings, scan.groups.warnings),
            (&mut self.infos, scan.groups.infos),
            (&mut self.failed_requests, scan.groups.failed_requests),
        ] {
            total.ungrouped += table.ungrouped;
            for (pattern, group) in table.by_pattern {
                total.add(pattern, Tallied::new(group, log));
            }
        }
    }

    /// Returns the baseline's logs that are worth reading, once the others have been added.
    pub fn baseline_logs(&self) -> &'q [TaskLog] {
        let query = self.query;
        let may_be_new = |(pattern, error): (&String, &Tallied<'_>)| {
            self.is_only_in_current_spec(error) && !self.baseline.contains(pattern)
        };
        if query.is_for_baseline || self.errors.by_pattern.iter().any(may_be_new) {
            return &query.baseline_logs;
        }
        // The startup of one old task shows which of the new tasks' first lines are routine.
        let needs_startup = query.released_at >= Some(*query.period.start())
            && !query.is_about_release()
            && !self.infos.by_pattern.is_empty();
        query.baseline_logs.get(..needs_startup.into()).unwrap_or_default()
    }

    /// Adds the result for one of [`ErrorQuery::baseline_logs`].
    pub fn add_to_baseline(&mut self, log: &TaskLog, scan: LogScan) {
        self.baseline.add(log, scan);
    }

    /// Adds the start and the end of a request that skep has sent to a site of `service`.
    pub fn add_own_request(&mut self, service: &ServiceId, times: [Timestamp; 2]) {
        if self.query.fronts.contains(service) {
            self.own_requests.entry(service.clone()).or_default().push(times.map(Timestamp::nanos));
        }
    }

    /// Keeps a request of skep from counting as traffic. Call this after adding the logs.
    pub fn remove_own_request(&mut self, own: &OwnRequest) {
        own.remove_from(&mut self.request_log, &self.query.service);
    }

    pub fn finish(mut self) -> ServiceErrors {
        self.errors.compact();
        self.warnings.compact();
        self.infos.compact();
        // Once rare lines have been dropped, the ones that remain can't be shown to be new.
        if self.infos.ungrouped > 0 {
            self.infos.by_pattern.retain(|_, info| info.group.count > 10);
        }
        let query = self.query;
        self.request_log.drop_health_checks(&query.health_paths);
        let mut traffic = Traffic::new(std::mem::take(&mut self.request_log));
        traffic.own_requests.extend(std::mem::take(&mut self.own_requests).into_values());
        traffic.replicas = std::mem::take(&mut self.replicas);
        // A release is judged by the paths that worked before it, if the old logs show any.
        if query.is_for_release && !self.baseline.usual_paths.is_empty() {
            traffic.usual_paths.clear();
        }
        traffic.usual_paths.extend(&self.baseline.usual_paths);
        if !query.is_about_release() {
            traffic.add_new_pages(&query.release_times);
        }
        let mut result = ServiceErrors {
            service: query.service.clone(),
            name: query.name.clone(),
            period: query.period.clone(),
            release: query.release.clone(),
            released_at: query.released_at,
            errors: self.judge(&self.errors, &traffic),
            warnings: self.judge(&self.warnings, &traffic),
            failed_requests: self.judge(&self.failed_requests, &traffic),
            infos: self.judge(&self.infos, &traffic),
            reach: self.reach,
            requests: self.requests,
            traffic,
            ungrouped: self.errors.ungrouped,
            logs: query.logs.len(),
            unread: self.unread,
            oldest: self.oldest,
            has_rotated_log: self.has_rotated_log,
            baseline: self.baseline,
        };
        // The group for a status counts as new if its most frequent path is new.
        for index in 0..result.failed_requests.len() {
            let paths = result.failed_paths(&result.failed_requests[index]);
            result.failed_requests[index].novelty =
                paths.first().map_or(Novelty::Unknown, |path| path.novelty);
        }
        result
    }

    /// Returns the groups of `table`, most important first.
    fn judge(&self, table: &GroupTable<Tallied<'q>>, traffic: &Traffic) -> Vec<LoggedError> {
        let now = *self.query.period.end();
        let errors = table.by_pattern.iter().map(|(pattern, error)| LoggedError {
            kind: error.group.kind,
            pattern: mask_credentials(pattern),
            example: error.group.example.clone(),
            message: error.group.message.clone(),
            outer_host: error.group.outer_host.clone(),
            example_task: error.example.0.clone(),
            example_at: error.example.1,
            count: error.group.count,
            first: Timestamp::from_nanos(error.group.first),
            last: Timestamp::from_nanos(error.group.last),
            recurrence: error.group.recurrence.clone(),
            trend: error.group.trend,
            hosts: error.logs.iter().map(|log| log.host.clone()).collect::<BTreeSet<_>>(),
            novelty: self.novelty(pattern, error),
            is_part_of_restart: error.is_part_of_restart,
            is_only_in_release: self.is_only_in_current_spec(error)
                && !self.baseline.has_line(pattern),
            trigger: Trigger::of(&error.group, traffic),
            only_on: self.only_on(error).map(str::to_owned),
        });
        let mut errors: Vec<LoggedError> = errors.collect();
        let quotes =
            errors.iter_mut().flat_map(|e| [&mut e.pattern, &mut e.example, &mut e.message]);
        self.query.secrets.hide_in(quotes);
        errors.shared_sort_by(|a, b| a.rank(now).cmp(&b.rank(now)));
        errors
    }

    fn novelty(&self, pattern: &str, error: &Tallied<'_>) -> Novelty {
        // After a rollback, the logs include earlier tasks of the current spec.
        let last = Timestamp::from_nanos(error.group.last);
        let has_ended_before = self.query.released_at.is_some_and(|at| last < at);
        match error.group.kind {
            _ if has_ended_before || !self.is_only_in_current_spec(error) => Novelty::Old,
            GroupKind::Error | GroupKind::FailedPath(_) => {
                self.baseline.novelty(pattern, error.outlasts_startup)
            }
            // The baseline is complete only for errors.
            GroupKind::Info | GroupKind::Warning | GroupKind::FailedRequests(_) => Novelty::Unknown,
        }
    }

    fn is_only_in_current_spec(&self, error: &Tallied<'_>) -> bool {
        error.logs.iter().all(|log| log.template == self.query.template)
    }

    /// Returns the node that logs `error`, if replicas of the same spec on other nodes don't.
    fn only_on(&self, error: &Tallied<'q>) -> Option<&'q str> {
        let first = *error.logs.first()?;
        // An error without a group could be this one, on another node.
        if self.errors.ungrouped > 0 || error.logs.iter().any(|log| log.host != first.host) {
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
