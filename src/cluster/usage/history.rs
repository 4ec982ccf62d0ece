//! The last 15 minutes of one task's samples, in about a kilobyte.

use std::time::Duration;

use super::sample::{Metric, Sample};
use crate::Timestamp;

/// The time that one step of the history covers. It spans two sampling intervals, so that a late
/// sample leaves no gap.
pub const USAGE_HISTORY_STEP: Duration = Duration::from_secs(10);
/// The number of steps in the history.
pub const USAGE_HISTORY_LEN: usize = 90;

/// The upper 16 bits of a non-negative `f32`. This is accurate to 1%, which is enough for a chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Compact(u16);

impl Compact {
    const UNKNOWN: Self = Self(u16::MAX);

    fn new(value: f64) -> Self {
        Self(((value as f32).to_bits() >> 16) as u16)
    }

    fn get(self) -> Option<f64> {
        (self != Self::UNKNOWN).then(|| f64::from(f32::from_bits(u32::from(self.0) << 16)))
    }
}

type Step = [Compact; Metric::ALL.len()];
const EMPTY_STEP: Step = [Compact::UNKNOWN; Metric::ALL.len()];

/// A ring buffer with the peak of each metric in each step.
#[derive(Clone, Debug)]
pub(super) struct History {
    steps: [Step; USAGE_HISTORY_LEN],
    /// The number of the newest step, counted from the Unix epoch.
    newest: i64,
}

fn step_number(at: Timestamp) -> i64 {
    at.nanos().div_euclid(USAGE_HISTORY_STEP.as_nanos() as i64)
}

fn index(step_number: i64) -> usize {
    step_number.rem_euclid(USAGE_HISTORY_LEN as i64) as usize
}

impl History {
    pub fn new(at: Timestamp) -> Self {
        Self { steps: [EMPTY_STEP; USAGE_HISTORY_LEN], newest: step_number(at) }
    }

    pub fn record(&mut self, sample: &Sample, at: Timestamp) {
        let number = step_number(at);
        // The clock can go back when skep fails over to another manager.
        if number < self.newest - 1 {
            *self = Self::new(at);
        }
        for skipped in (self.newest + 1..=number).take(USAGE_HISTORY_LEN) {
            self.steps[index(skipped)] = EMPTY_STEP;
        }
        self.newest = self.newest.max(number);
        for (peak, metric) in self.steps[index(number)].iter_mut().zip(Metric::ALL) {
            if let Some(value) = sample.get(metric) {
                *peak = Compact::new(peak.get().map_or(value, |peak| peak.max(value)));
            }
        }
    }

    /// Returns the peak of `metric` in the step that is `steps_ago` steps before `now`.
    pub fn get(&self, metric: Metric, now: Timestamp, steps_ago: usize) -> Option<f64> {
        let number = step_number(now) - steps_ago as i64;
        let is_stored = (0..USAGE_HISTORY_LEN as i64).contains(&(self.newest - number));
        self.steps[index(number)][metric as usize].get().filter(|_| is_stored)
    }
}
