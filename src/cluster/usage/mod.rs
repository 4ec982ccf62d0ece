//! The measured CPU, memory and I/O usage of tasks, and the free space on their hosts.

mod disk_trend;
mod history;
mod host;
mod sample;
mod total;

use std::{sync::Arc, time::Duration};

use hashbrown::{HashMap, HashSet};

use self::history::{History, LongHistory};
pub use self::{
    disk_trend::DiskTrend,
    history::{LONG_HISTORY, LONG_HISTORY_STEP, USAGE_HISTORY_LEN, USAGE_HISTORY_STEP},
    host::HostUsage,
    sample::{Metric, Sample},
    total::{Measurement, UsageTotal},
};
use super::{NodeId, Task, TaskId, Timestamp, hosts::Machine};

/// The age at which a sample no longer counts as current. Samples arrive about every 5 seconds,
/// or every 15 seconds at the slow pace.
pub const SAMPLE_STALE_AFTER: Duration = Duration::from_secs(20);
/// The maximum number of tasks that are sampled at the same time.
pub const MAX_SAMPLED_TASKS: usize = 5_000;
/// The maximum number of nodes that are sampled at the same time. Each needs an SSH process.
pub const MAX_SAMPLED_NODES: usize = 50;
/// The maximum number of tasks whose samples are stored, unless all of them are current.
const MAX_STORED_TASKS: usize = 6_000;
/// The percentage of throttled scheduler periods at which a task counts as throttled.
const THROTTLED_PERCENT: f64 = 50.0;

/// A running task to sample.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SampleTarget {
    /// The node whose engine reports the container's stats.
    pub node: NodeId,
    pub task: TaskId,
    pub container: Arc<str>,
    pub pace: SamplePace,
}

/// How often a task is sampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SamplePace {
    Normal,
    /// Just often enough that the task's usage stays current and its history has no gaps.
    Slow,
}

/// Where samples come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SampleSource {
    Node(NodeId),
    Prometheus,
}

/// The usage of a node that no task accounts for. The names are untrusted.
#[derive(Debug)]
pub struct OtherUsage {
    /// The name and the usage of each running container outside Swarm.
    pub containers: Vec<(Arc<str>, Sample)>,
    /// The busiest programs outside containers, each with its percentage of one core.
    pub processes: Vec<(String, u32)>,
}

/// The reason that a source provides no samples.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SampleError {
    /// A one-line description of the error. The text is untrusted.
    pub reason: String,
    /// A one-line suggestion for fixing the error.
    pub hint: String,
}

/// The result of one round of requests to a source.
#[derive(Clone, Debug, PartialEq)]
pub struct SampleBatch {
    pub source: SampleSource,
    pub samples: Result<Vec<(TaskId, Sample)>, SampleError>,
}

/// The samples that a source has stored of a task, oldest first, each with its age.
#[derive(Clone, Debug, PartialEq)]
pub struct PastSamples {
    pub task: TaskId,
    pub samples: Vec<(Duration, Sample)>,
}

/// The samples of one task.
#[derive(Clone, Debug)]
pub struct TaskUsage {
    pub latest: Sample,
    /// When `latest` was received.
    pub at: Timestamp,
    /// When the current run of heavily throttled samples started.
    pub throttled_since: Option<Timestamp>,
    history: History,
    /// The last hour, if the source knew it.
    long_history: Option<Box<LongHistory>>,
}

impl TaskUsage {
    /// Returns true unless the latest sample is stale.
    pub fn is_current(&self, now: Timestamp) -> bool {
        self.at.age(now) < SAMPLE_STALE_AFTER
    }

    /// Returns the peak of `metric` in the step that is `steps_ago` steps before `now`. The steps
    /// since a current sample have no value yet, so they repeat that sample.
    fn peak(&self, task: &Task, metric: Metric, now: Timestamp, steps_ago: usize) -> Option<f64> {
        self.history.get(metric, steps_before(now, steps_ago)).or_else(|| {
            let is_ongoing = !task.state.is_terminal() && self.is_current(now);
            let unsampled_steps = self.at.age(now).div_duration_f64(USAGE_HISTORY_STEP) as usize;
            self.latest.get(metric).filter(|_| is_ongoing && steps_ago <= unsampled_steps)
        })
    }
}

fn steps_before(now: Timestamp, steps: usize) -> Timestamp {
    now.add_nanos(-(USAGE_HISTORY_STEP.as_nanos() as i64) * steps as i64)
}

/// The samples that skep has taken so far.
#[derive(Clone, Debug, Default)]
pub struct UsageSamples {
    tasks: HashMap<TaskId, Box<TaskUsage>>,
    hosts: HashMap<NodeId, HostUsage>,
    /// The error, if any, of the last round of requests to each source.
    errors: HashMap<SampleSource, Option<SampleError>>,
    /// The nodes whose tasks have ever been sampled.
    sampled_nodes: HashSet<NodeId>,
}

impl UsageSamples {
    /// Returns true once any source has provided a sample.
    pub fn has_samples(&self) -> bool {
        !self.sampled_nodes.is_empty()
    }

    /// Returns true if a task on a node other than `node` has ever been sampled.
    pub fn has_samples_beyond(&self, node: &NodeId) -> bool {
        self.sampled_nodes.iter().any(|sampled| sampled != node)
    }

    /// Returns true if the host metrics of a node other than `node` have ever been read.
    pub fn has_hosts_beyond(&self, node: &NodeId) -> bool {
        self.hosts.keys().any(|host| host != node)
    }

    /// Returns true if a task on `node` has ever been sampled.
    pub fn has_sampled(&self, node: &NodeId) -> bool {
        self.sampled_nodes.contains(node)
    }

    pub fn task(&self, id: &TaskId) -> Option<&TaskUsage> {
        self.tasks.get(id).map(|usage| &**usage)
    }

    pub fn host(&self, id: &NodeId) -> Option<&HostUsage> {
        self.hosts.get(id)
    }

    /// Returns the reason that the last round of requests to `source` failed.
    pub fn error(&self, source: &SampleSource) -> Option<&SampleError> {
        self.errors.get(source)?.as_ref()
    }

    pub fn uses_prometheus(&self) -> bool {
        self.errors.contains_key(&SampleSource::Prometheus)
    }

    /// Returns the number of steps for which [`Self::history`] can have values.
    pub fn history_len(&self) -> usize {
        let long_len = (LONG_HISTORY.as_secs() / USAGE_HISTORY_STEP.as_secs()) as usize;
        if self.uses_prometheus() { long_len } else { USAGE_HISTORY_LEN }
    }

    /// Returns the sum of the tasks' histories, oldest first, as `len` steps that end at `now`. A
    /// step is `None` if none of the tasks was sampled during it.
    pub fn history<'t>(
        &self,
        tasks: impl IntoIterator<Item = &'t Task>,
        metric: Metric,
        len: usize,
        now: Timestamp,
    ) -> Vec<Option<f64>> {
        self.sum_by_step(tasks, metric, len, now, |_, value| value)
    }

    /// Like [`Self::history`], but sums the limits of the tasks that were sampled in each step. A
    /// step is also `None` if one of those tasks has no limit.
    pub fn limit_history<'t>(
        &self,
        tasks: impl IntoIterator<Item = &'t Task>,
        metric: Metric,
        len: usize,
        now: Timestamp,
    ) -> Vec<Option<f64>> {
        let limit = |task: &Task, _| metric.limit(task).unwrap_or(f64::INFINITY);
        let sums = self.sum_by_step(tasks, metric, len, now, limit);
        sums.into_iter().map(|sum| sum.filter(|sum| sum.is_finite())).collect()
    }

    fn sum_by_step<'t>(
        &self,
        tasks: impl IntoIterator<Item = &'t Task>,
        metric: Metric,
        len: usize,
        now: Timestamp,
        summand: impl Fn(&Task, f64) -> f64,
    ) -> Vec<Option<f64>> {
        let mut sampled: Vec<(&Task, &TaskUsage)> =
            tasks.into_iter().filter_map(|task| Some((task, self.task(&task.id)?))).collect();
        let slot = |task: &'t Task| {
            (&task.service, task.slot, task.node.as_ref().filter(|_| task.slot == 0))
        };
        sampled.sort_unstable_by_key(|(task, _)| slot(task));

        // If only some tasks knew their past, the sum would show a rise that never happened.
        let mut live = sampled.iter().filter(|(task, _)| !task.state.is_terminal());
        let is_past_known = live.all(|(_, usage)| usage.long_history.is_some());
        let peak = |task: &Task, usage: &TaskUsage, steps_ago| {
            let past = usage.long_history.as_ref().filter(|_| is_past_known);
            let past = || past?.get(metric, steps_before(now, steps_ago));
            usage.peak(task, metric, now, steps_ago).or_else(past)
        };

        let mut sums = vec![None; len];
        // A task and its replacement can share a step without overlapping, so each
        // slot counts once.
        for attempts in sampled.chunk_by(|a, b| slot(a.0) == slot(b.0)) {
            for (steps_ago, sum) in sums.iter_mut().rev().enumerate() {
                let values = attempts
                    .iter()
                    .filter_map(|(task, usage)| Some(summand(task, peak(task, usage, steps_ago)?)));
                if let Some(value) = values.reduce(f64::max) {
                    *sum.get_or_insert(0.0) += value;
                }
            }
        }
        sums
    }

    pub(super) fn record(&mut self, task: TaskId, sample: Sample, at: Timestamp) {
        let usage = self.tasks.entry(task).or_insert_with(|| {
            let history = History::new(at);
            Box::new(TaskUsage {
                latest: sample,
                at,
                throttled_since: None,
                history,
                long_history: None,
            })
        });
        let is_throttled = sample.throttled_percent.is_some_and(|p| p >= THROTTLED_PERCENT);
        let since = usage.throttled_since.filter(|_| usage.is_current(at)).unwrap_or(at);
        usage.throttled_since = is_throttled.then_some(since);
        // At the slow pace, a whole step can pass between two samples.
        if usage.is_current(at) && usage.at.age(at) > USAGE_HISTORY_STEP {
            usage.history.record(&usage.latest, usage.at.saturating_add(USAGE_HISTORY_STEP));
        }
        usage.latest = sample;
        usage.at = at;
        usage.history.record(&sample, at);
        usage.long_history.iter_mut().for_each(|history| history.record(&sample, at));
    }

    /// Replaces the long history of a task that has been sampled.
    pub(super) fn record_past(&mut self, past: PastSamples, now: Timestamp) {
        let Some(usage) = self.tasks.get_mut(&past.task) else { return };
        let time = |age: Duration| now.add_nanos(-(age.min(LONG_HISTORY).as_nanos() as i64));
        let mut history = LongHistory::new(time(LONG_HISTORY));
        for (age, sample) in past.samples {
            history.record(&sample, time(age));
        }
        usage.long_history = Some(Box::new(history));
    }

    pub(super) fn record_sampled_node(&mut self, node: NodeId) {
        self.sampled_nodes.insert(node);
    }

    pub(super) fn record_host(&mut self, node: NodeId, machine: Arc<Machine>, at: Timestamp) {
        let host = self.hosts.entry(node).or_insert_with(|| HostUsage::new(at));
        host.record(machine, at);
    }

    pub(super) fn set_error(&mut self, source: SampleSource, error: Option<SampleError>) {
        self.errors.insert(source, error);
    }

    /// Drops the samples that are older than the history. If too many tasks remain, drops all that
    /// are not current.
    pub(super) fn prune(&mut self, now: Timestamp) {
        let max_age = match self.tasks.len() {
            0..=MAX_STORED_TASKS => USAGE_HISTORY_STEP * self.history_len() as u32,
            _ => SAMPLE_STALE_AFTER,
        };
        self.tasks.retain(|_, usage| usage.at.age(now) < max_age);
    }
}
