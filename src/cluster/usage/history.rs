//! The recent samples of one task, in about a kilobyte for each resolution.

use std::time::Duration;

use super::sample::{Metric, Sample};
use crate::Timestamp;

/// The time that one step of the history covers. It spans two sampling intervals, so that a late
/// sample leaves no gap.
pub const USAGE_HISTORY_STEP: Duration = Duration::from_secs(10);
/// The number of steps in the history.
pub const USAGE_HISTORY_LEN: usize = 90;
/// The time that the history covers if its source knows the past.
pub const LONG_HISTORY: Duration = Duration::from_secs(3_600);
/// The resolution of the long history.
pub const LONG_HISTORY_STEP: Duration = Duration::from_secs(60);
/// An hour touches one step more than it is long.
const LONG_HISTORY_LEN: usize = (LONG_HISTORY.as_secs() / LONG_HISTORY_STEP.as_secs()) as usize + 1;

pub(super) type History = Ring<USAGE_HISTORY_LEN, { USAGE_HISTORY_STEP.as_secs() }>;
pub(super) type LongHistory = Ring<LONG_HISTORY_LEN, { LONG_HISTORY_STEP.as_secs() }>;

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

/// A ring buffer with the peak of each metric in each of `LEN` steps.
#[derive(Clone, Debug)]
pub(super) struct Ring<const LEN: usize, const STEP_SECS: u64> {
    steps: [Step; LEN],
    /// The number of the newest step, counted from the Unix epoch.
    newest: i64,
}

impl<const LEN: usize, const STEP_SECS: u64> Ring<LEN, STEP_SECS> {
    pub fn new(at: Timestamp) -> Self {
        Self { steps: [EMPTY_STEP; LEN], newest: Self::step_number(at) }
    }

    fn step_number(at: Timestamp) -> i64 {
        at.nanos().div_euclid(Duration::from_secs(STEP_SECS).as_nanos() as i64)
    }

    fn index(step_number: i64) -> usize {
        step_number.rem_euclid(LEN as i64) as usize
    }

    pub fn record(&mut self, sample: &Sample, at: Timestamp) {
        let number = Self::step_number(at);
        // The clock can go back when skep fails over to another manager.
        if number < self.newest - 1 {
            *self = Self::new(at);
        }
        for skipped in (self.newest + 1..=number).take(LEN) {
            self.steps[Self::index(skipped)] = EMPTY_STEP;
        }
        self.newest = self.newest.max(number);
        for (peak, metric) in self.steps[Self::index(number)].iter_mut().zip(Metric::ALL) {
            if let Some(value) = sample.get(metric) {
                *peak = Compact::new(peak.get().map_or(value, |peak| peak.max(value)));
            }
        }
    }

    /// Returns the peak of `metric` in the step that contains `at`.
    pub fn get(&self, metric: Metric, at: Timestamp) -> Option<f64> {
        let number = Self::step_number(at);
        let is_stored = (0..LEN as i64).contains(&(self.newest - number));
        self.steps[Self::index(number)][metric as usize].get().filter(|_| is_stored)
    }
}
