//! Estimates how fast a disk is filling.

use std::{collections::VecDeque, time::Duration};

use crate::{Timestamp, hosts::Disk};

/// How far back the readings go.
const WINDOW: Duration = Duration::from_secs(30 * 60);
/// The time that the readings must span before they show a trend.
const MIN_SPAN: Duration = Duration::from_secs(15 * 60);
/// The minimum time between two stored readings.
const MIN_STEP: Duration = Duration::from_secs(25);
/// The number of periods that must all show growth. An image pull or a backup affects only some.
const PERIODS: usize = 5;

/// The recent readings of a disk's free space, oldest first.
#[derive(Clone, Debug, Default)]
pub struct DiskTrend(VecDeque<(Timestamp, u64)>);

impl DiskTrend {
    pub(super) fn record(&mut self, disk: Disk, now: Timestamp) {
        self.0.retain(|(at, _)| *at <= now && at.age(now) <= WINDOW);
        if self.0.back().is_none_or(|(at, _)| at.age(now) >= MIN_STEP) {
            self.0.push_back((now, disk.free));
        }
    }

    /// Returns the sustained growth in bytes per second, or `None` if there are too few readings.
    /// This is the growth of the slowest period, and 0 if any period had none.
    pub fn growth(&self) -> Option<f64> {
        let steps = self.0.len().checked_sub(1).filter(|steps| *steps >= PERIODS)?;
        let boundary = |period: usize| self.0[period * steps / PERIODS];
        let rate = |period: usize| {
            let (start, before) = boundary(period);
            let (end, after) = boundary(period + 1);
            before.saturating_sub(after) as f64 / start.age(end).as_secs_f64()
        };
        let span = boundary(0).0.age(boundary(PERIODS).0);
        (0..PERIODS).map(rate).reduce(f64::min).filter(|_| span >= MIN_SPAN)
    }
}
