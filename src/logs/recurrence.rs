//! Decides whether a recurring event has stopped, based on its usual interval.

const SECOND: i64 = 1_000_000_000;
/// Only this many recent occurrences define the usual interval, so that earlier episodes don't count.
const MAX_OCCURRENCES: usize = 10;
/// An event has ceased once it is this many intervals overdue, but not before [`MIN_ABSENCE`].
const MISSED_OCCURRENCES: i64 = 8;
const MIN_ABSENCE: i64 = 15 * SECOND;

/// The times of the latest occurrences, oldest first, in nanoseconds. A burst within one second
/// counts once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recurrence(Vec<i64>);

impl Recurrence {
    pub fn times(&self) -> &[i64] {
        &self.0
    }

    pub fn add(&mut self, at: i64) {
        let index = self.0.partition_point(|known| known / SECOND < at / SECOND);
        match self.0.get_mut(index).filter(|known| **known / SECOND == at / SECOND) {
            Some(known) => *known = at.max(*known),
            None => self.0.insert(index, at),
        }
        self.0.drain(..self.0.len().saturating_sub(MAX_OCCURRENCES));
    }

    /// Returns true if the last occurrence is much longer ago than the usual interval.
    pub fn has_ceased(&self, now: i64) -> bool {
        let mut intervals = Vec::from_iter(self.0.windows(2).map(|pair| pair[1] - pair[0]));
        intervals.sort_unstable();
        // The upper quartile ignores one pause between two episodes, but not a regular one.
        let usual = intervals.get(intervals.len().saturating_sub(1) * 3 / 4).copied().unwrap_or(0);
        let max_absence = usual.saturating_mul(MISSED_OCCURRENCES).max(MIN_ABSENCE);
        self.0.last().is_none_or(|last| now.saturating_sub(*last) > max_absence)
    }
}

impl FromIterator<i64> for Recurrence {
    fn from_iter<I: IntoIterator<Item = i64>>(times: I) -> Self {
        let mut recurrence = Self::default();
        times.into_iter().for_each(|at| recurrence.add(at));
        recurrence
    }
}
