//! Measures how long a change has left a service without a running task.
//!
//! The times are those at which the leader has recorded the states of the tasks, so they depend
//! neither on skep's polling nor on the clocks of the nodes.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    sync::Arc,
    time::Duration,
};

use skep_base::{sort::SharedSort, text::format_duration_exact};
use skep_cluster::{ServiceId, Store, Task, TaskId, TaskState, Timestamp};

/// How much earlier than its tracker a write may have taken effect.
const WRITE_LEAD_NANOS: i64 = 1_000_000_000;
/// The number of services that a summary names.
const MAX_NAMED: usize = 3;

/// The total time for which a service had no running task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Downtime {
    pub time: Duration,
    pub precision: Precision,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    Exact,
    /// A task has run for a time that was not observed.
    AtMost,
    /// The service is still down.
    AtLeast,
}

impl Downtime {
    pub fn is_none(self) -> bool {
        self.time.is_zero() && self.precision != Precision::AtLeast
    }

    /// Returns the worst downtime of `services`.
    pub fn longest(services: &[(Arc<str>, Self)]) -> Option<Self> {
        let all = services.iter().map(|(_, downtime)| *downtime);
        all.max_by_key(|downtime| (!downtime.is_none(), downtime.time))
    }

    /// Describes the downtimes of several services, the longest first.
    pub fn summarize(mut services: Vec<(Arc<str>, Self)>) -> Option<String> {
        if services.is_empty() {
            return None;
        }
        services.retain(|(_, downtime)| !downtime.is_none());
        if services.is_empty() {
            return Some("never down".to_owned());
        }

        services.shared_sort_by(|(_, a), (_, b)| b.time.cmp(&a.time));
        let named = services.iter().take(MAX_NAMED);
        let mut parts = Vec::from_iter(named.map(|(name, downtime)| format!("{name} {downtime}")));
        if services.len() > MAX_NAMED {
            parts.push(format!("and {} more", services.len() - MAX_NAMED));
        }
        Some(parts.join(", "))
    }
}

impl fmt::Display for Downtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_none() {
            return f.write_str("never down");
        }
        let bound = match self.precision {
            Precision::Exact => "",
            Precision::AtMost => "at most ",
            Precision::AtLeast if self.time < Duration::from_secs(1) => {
                return f.write_str("still down");
            }
            Precision::AtLeast => "at least ",
        };
        match self.time.as_secs() {
            0..120 => write!(f, "down for {bound}{:.1} s", self.time.as_secs_f64()),
            seconds => {
                write!(f, "down for {bound}{}", format_duration_exact(Duration::from_secs(seconds)))
            }
        }
    }
}

/// The time for which one task has run.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// `None` if the task was already running before the change.
    start: Option<Timestamp>,
    /// When the task has stopped, or else when it was last seen running.
    end: Timestamp,
    state: RunState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunState {
    Running,
    /// The task is still running, but its desired state is `shutdown` or `remove`.
    Stopping,
    Stopped,
    /// The task was removed, or its node was lost, before its stop was recorded.
    Lost,
}

impl Run {
    fn is_running(&self) -> bool {
        matches!(self.state, RunState::Running | RunState::Stopping)
    }
}

#[derive(Clone, Debug, Default)]
struct ServiceRuns {
    name: Arc<str>,
    runs: HashMap<TaskId, Run>,
    /// True if a task has started and stopped between two lists of the tasks.
    has_missed_a_run: bool,
    listed_at: Option<Timestamp>,
}

/// Records when the tasks of the services that a change affects have run.
#[derive(Clone, Debug)]
pub(super) struct DowntimeMeter {
    since: Timestamp,
    services: BTreeMap<ServiceId, ServiceRuns>,
}

impl DowntimeMeter {
    pub fn new(started_at: Timestamp) -> Self {
        Self { since: started_at.add_nanos(-WRITE_LEAD_NANOS), services: BTreeMap::new() }
    }

    pub fn observe(&mut self, id: &ServiceId, store: &Store) {
        let (Some(service), Some(listed_at)) = (store.service(id), store.tasks_listed_at(id))
        else {
            return;
        };
        if service.mode.is_job() || service.is_one_off() || service.is_stopped() {
            self.services.remove(id);
            return;
        }

        let record = self.services.entry(id.clone()).or_default();
        record.name = service.name.clone();
        record.listed_at = Some(listed_at);
        for run in record.runs.values_mut().filter(|run| run.is_running()) {
            run.state = RunState::Lost;
        }
        for task in store.tasks_of(id) {
            if store.is_running(task) {
                record.note_running(task, self.since, listed_at);
            } else if task.state.is_terminal() {
                record.note_stopped(task, self.since);
            }
        }
    }

    /// Returns the downtime of each service whose tasks were replaced.
    pub fn results(&self) -> Vec<(Arc<str>, Downtime)> {
        let services = self.services.values();
        services.filter_map(|runs| Some((runs.name.clone(), runs.downtime()?))).collect()
    }
}

impl ServiceRuns {
    fn note_running(&mut self, task: &Task, since: Timestamp, listed_at: Timestamp) {
        // The order to stop also updates a task that has been running for long.
        let is_new = task.created >= Some(since) || task.is_wanted() && task.updated >= Some(since);
        let start = if is_new { task.updated } else { None };
        let start = self.runs.get(&task.id).map_or(start, |run| run.start);
        let state = if task.is_wanted() { RunState::Running } else { RunState::Stopping };
        self.runs.insert(task.id.clone(), Run { start, end: listed_at, state });
    }

    fn note_stopped(&mut self, task: &Task, since: Timestamp) {
        let Some(end) = task.updated.filter(|updated| *updated >= since) else { return };
        let stopped = Run { start: None, end, state: RunState::Stopped };
        match self.runs.get_mut(&task.id) {
            Some(run) if run.state == RunState::Stopped || task.state == TaskState::Orphaned => {}
            Some(run) => *run = Run { start: run.start, ..stopped },
            None if task.container.is_none() => {}
            None if task.state == TaskState::Shutdown && task.created < Some(since) => {
                self.runs.insert(task.id.clone(), stopped);
            }
            None => self.has_missed_a_run = true,
        }
    }

    /// Returns `None` unless tasks that were running before the change have been replaced.
    fn downtime(&self) -> Option<Downtime> {
        let (old, mut new): (Vec<&Run>, Vec<&Run>) =
            self.runs.values().partition(|run| run.start.is_none());
        let is_up = self.runs.values().any(Run::is_running);
        if old.iter().all(|run| run.state == RunState::Running) || is_up && new.is_empty() {
            return None;
        }

        let mut time = Duration::ZERO;
        let mut is_exact = !self.has_missed_a_run;
        let mut last = old.into_iter().max_by_key(|run| (run.is_running(), run.end))?;
        new.shared_sort_by_key(|run| run.start);
        for run in new {
            if last.is_running() {
                break;
            }
            let gap = last.end.age(run.start?);
            time += gap;
            is_exact &= gap.is_zero() || last.state == RunState::Stopped;
            if run.is_running() || run.end > last.end {
                last = run;
            }
        }

        if is_up {
            let precision = if is_exact { Precision::Exact } else { Precision::AtMost };
            return Some(Downtime { time, precision });
        }
        // Only the present outage is certain if a run was missed.
        let earlier = if is_exact { time } else { Duration::ZERO };
        let present =
            if self.has_missed_a_run { Duration::ZERO } else { last.end.age(self.listed_at?) };
        Some(Downtime { time: earlier + present, precision: Precision::AtLeast })
    }
}
