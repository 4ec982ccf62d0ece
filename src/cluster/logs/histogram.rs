//! Counts lines over time in bounded memory.

use std::{collections::BTreeMap, ops::RangeInclusive};

/// The number of buckets above which neighboring buckets are merged.
const MAX_BUCKETS: usize = 4_096;

/// The number of lines in a time span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LineCount {
    pub lines: u64,
    /// How many of the lines are errors.
    pub errors: u64,
}

impl LineCount {
    fn add(&mut self, other: Self) {
        self.lines += other.lines;
        self.errors += other.errors;
    }
}

/// Line counts by time. The resolution decreases as lines are added.
#[derive(Debug, Default)]
pub struct Histogram {
    /// A bucket is `1 << shift` nanoseconds wide.
    shift: u32,
    buckets: BTreeMap<i64, LineCount>,
    total: u64,
}

impl Histogram {
    /// Counts a line. A line without a timestamp counts only toward the total.
    pub fn add(&mut self, at: i64, is_error: bool) {
        self.total += 1;
        if at == 0 {
            return;
        }
        let count = LineCount { lines: 1, errors: is_error.into() };
        self.buckets.entry(at >> self.shift).or_default().add(count);
        while self.buckets.len() > MAX_BUCKETS {
            self.shift += 1;
            for (bucket, count) in std::mem::take(&mut self.buckets) {
                self.buckets.entry(bucket >> 1).or_default().add(count);
            }
        }
    }

    /// Returns the number of lines that were added.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Divides `period` into `cells` equal spans. Lines outside it count toward the nearest span.
    pub fn resample(&self, period: &RangeInclusive<i64>, cells: usize) -> Vec<LineCount> {
        let mut counts = vec![LineCount::default(); cells];
        for (bucket, count) in &self.buckets {
            if let Some(cell) = counts.get_mut(Self::cell_of(bucket << self.shift, period, cells)) {
                cell.add(*count);
            }
        }
        counts
    }

    /// Returns the index of the span that contains `at`, as in [`Self::resample`].
    pub fn cell_of(at: i64, period: &RangeInclusive<i64>, cells: usize) -> usize {
        let offset = |at: i64| at.saturating_sub(*period.start()) as f64;
        let share = offset(at) / offset(*period.end()).max(1.0);
        ((share * cells as f64) as usize).min(cells.saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_survive_the_merging_of_buckets() {
        let mut histogram = Histogram::default();
        for at in 1..(1 << 16) {
            histogram.add(at, at >= 1 << 15);
        }
        assert!(histogram.buckets.len() <= MAX_BUCKETS);
        let halves =
            [(32_767, 0), (32_768, 32_768)].map(|(lines, errors)| LineCount { lines, errors });
        assert_eq!(histogram.resample(&(0..=1 << 16), 2), halves);
    }
}
