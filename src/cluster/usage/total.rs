//! The summed usage of a group of tasks, and how complete the sum is.

use super::sample::Metric;

/// The value of a metric for a group of tasks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Measurement {
    /// No task is running.
    NotRunning,
    /// No task has been sampled.
    Unknown,
    /// The last known value. No task has a current sample.
    Stale(f64),
    /// The sum over the tasks with a current sample. Other running tasks have none.
    Partial(f64),
    Complete(f64),
}

impl Measurement {
    /// Returns the value unless it is stale or unknown.
    pub fn current(self) -> Option<f64> {
        match self {
            Self::Partial(value) | Self::Complete(value) => Some(value),
            Self::NotRunning | Self::Unknown | Self::Stale(_) => None,
        }
    }

    /// Formats the value compactly: `12%` if it is complete, `≥12%` if it is partial, `(12%)` if it
    /// is stale, `?` if it is unknown, and an empty string if nothing is running.
    pub fn format(self, metric: Metric) -> String {
        match self {
            Self::NotRunning => String::new(),
            Self::Unknown => "?".into(),
            Self::Stale(value) => format!("({})", metric.format(value)),
            Self::Partial(value) => format!("≥{}", metric.format(value)),
            Self::Complete(value) => metric.format(value),
        }
    }

    /// Returns a key that sorts the largest value first, then stale values, then unknown ones.
    pub fn sort_key(self) -> i64 {
        match self {
            Self::Partial(value) | Self::Complete(value) => -((value * 100.0) as i64),
            Self::Stale(_) => 1,
            Self::Unknown => 2,
            Self::NotRunning => 3,
        }
    }
}

/// One metric, summed over a group of tasks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct UsageTotal {
    pub measurement: Measurement,
    /// The number of running tasks.
    pub running: u64,
    /// The number of running tasks that have a current sample.
    pub sampled: u64,
    /// The sum of the running tasks' limits, or `None` if any of them has no limit.
    pub limit: Option<f64>,
    /// The sum of the running tasks' reservations, or `None` if none of them has one.
    pub reserved: Option<f64>,
    /// The largest share of its own limit that a task uses, where 1 is the whole limit. Limits
    /// apply to each task, so a low total can hide a task that is about to be killed.
    pub max_limit_ratio: Option<f64>,
}
