//! Watches the tasks of a rollout for errors that the old tasks did not log.

use std::{collections::HashSet, time::Duration};

use skep_cluster::{Service, ServiceId, Since, Store, Task, TaskId, Timestamp};

use crate::facts::errors::{
    Baseline, ErrorQuery, ServiceErrors, TaskLog,
    query::{LAST_HOUR, has_log, previous_tasks},
};

/// The shortest pause between two reads.
const MIN_PAUSE: Duration = Duration::from_secs(4);
/// A pause lasts this many times as long as the last read, so that large logs are read less often.
const PAUSE_FACTOR: u32 = 4;

/// The errors of one service's rollout.
///
/// Each read covers the whole logs of the new tasks, up to an hour. No line is therefore counted
/// twice or lost between two reads.
#[derive(Clone, Debug)]
pub struct ReleaseWatch {
    pub service: ServiceId,
    started_at: Timestamp,
    /// The tasks that existed before the rollout.
    old_tasks: HashSet<TaskId>,
    /// The template of the new tasks, once one has been seen.
    template: Option<u64>,
    baseline: Option<Baseline>,
    report: Option<ServiceErrors>,
    /// When the pending query was issued.
    queried_at: Option<Timestamp>,
    next_read_at: Timestamp,
}

impl ReleaseWatch {
    /// Starts watching a service that is about to be written. Returns the query for the baseline,
    /// which Swarm may delete along with the old tasks.
    pub fn before_write(service: &Service, store: &Store, now: Timestamp) -> (Self, ErrorQuery) {
        let tasks = || store.tasks_of(&service.id);
        // After a paused update, tasks of an earlier spec are running too.
        let is_replaced = |task: &&Task| task.spec.template == service.template || task.is_live();
        let mut query = ErrorQuery::new(service, store, now..=now);
        query.is_for_baseline = true;
        query.compare_with(tasks().filter(is_replaced).collect(), service, store);
        let watch = Self::new(service, tasks().map(|task| task.id.clone()).collect(), now);
        (Self { queried_at: Some(now), ..watch }, query)
    }

    /// Starts watching a rollout that has already been written.
    pub fn after_write(service: &Service, store: &Store, now: Timestamp) -> Self {
        let started_at = store.spec_changed_at(service).unwrap_or(now).min(now);
        let is_old = |task: &&Task| {
            task.spec.template != service.template
                || !task.is_live() && task.created < Some(started_at)
        };
        let old_tasks = store.tasks_of(&service.id).filter(is_old).map(|task| task.id.clone());
        Self::new(service, old_tasks.collect(), started_at)
    }

    fn new(service: &Service, old_tasks: HashSet<TaskId>, started_at: Timestamp) -> Self {
        Self {
            service: service.id.clone(),
            started_at,
            old_tasks,
            template: None,
            baseline: None,
            report: None,
            queried_at: None,
            next_read_at: started_at,
        }
    }

    /// Returns the tasks that the rollout has created.
    pub fn new_tasks<'s>(&self, service: &Service, store: &'s Store) -> Vec<&'s Task> {
        let tasks = store.tasks_of(&self.service).filter(|task| !self.old_tasks.contains(&task.id));
        tasks.filter(|task| task.spec.template == service.template).collect()
    }

    /// Returns true if the service has been removed, or its new tasks are being replaced in turn.
    pub fn is_superseded(&self, store: &Store) -> bool {
        let is_replaced = |service: &Service| self.template.is_some_and(|t| t != service.template);
        store.service(&self.service).is_none_or(is_replaced)
    }

    pub(crate) fn has_old_tasks(&self) -> bool {
        !self.old_tasks.is_empty()
    }

    pub fn is_reading(&self) -> bool {
        self.queried_at.is_some()
    }

    /// Brings the next read forward to `at`, if it would be later.
    pub fn read_by(&mut self, at: Timestamp) {
        self.next_read_at = self.next_read_at.min(at);
    }

    /// Returns the query that is due, if any. Pass its result to [`Self::record`].
    pub fn next_query(&mut self, store: &Store, now: Timestamp) -> Option<ErrorQuery> {
        if self.is_reading() || now < self.next_read_at || self.is_superseded(store) {
            return None;
        }
        let service = store.service(&self.service)?;
        // Without `since`, a node whose clock is behind loses no lines.
        let since = Some(Since::Ago(LAST_HOUR).resolve(now)).filter(|at| *at > self.started_at);
        let log = |task, since| TaskLog { since, ..TaskLog::new(task, store) };
        let new_tasks = self.new_tasks(service, store).into_iter().filter(|task| has_log(task));
        let logs: Vec<TaskLog> = new_tasks.map(|task| log(task, since)).collect();
        if logs.is_empty() {
            return None;
        }
        let start = since.unwrap_or(self.started_at);
        let mut query = ErrorQuery {
            logs,
            is_for_release: true,
            ..ErrorQuery::new(service, store, start..=now)
        };
        match &self.baseline {
            // An outage of a dependency also affects the old tasks, for as long as they run.
            Some(baseline) => {
                let ran_since = |task: &&Task| store.is_running(task) || task.since >= Some(start);
                let old_tasks = self.old_tasks.iter().filter_map(|id| store.task(id));
                let old_tasks = old_tasks.filter(|task| has_log(task)).filter(ran_since);
                query.baseline_logs = old_tasks.map(|task| log(task, Some(start))).collect();
                query.baseline = baseline.clone();
            }
            None => {
                query.compare_with(previous_tasks(service, store), service, store);
                query.is_for_baseline = true;
            }
        }
        self.template = Some(service.template);
        self.queried_at = Some(now);
        Some(query)
    }

    /// Stores the result of the pending query.
    pub fn record(&mut self, result: ServiceErrors, now: Timestamp) {
        let Some(queried_at) = self.queried_at.take() else { return };
        self.baseline = Some(result.baseline.clone());
        // The query for the baseline has no logs of new tasks.
        if result.logs > 0 {
            let pause = queried_at.age(now).saturating_mul(PAUSE_FACTOR).max(MIN_PAUSE);
            self.report = Some(result);
            self.next_read_at = now.saturating_add(pause);
        }
    }

    /// Returns the errors of the new tasks, as of the last read.
    pub fn report(&self) -> Option<&ServiceErrors> {
        self.report.as_ref()
    }
}
