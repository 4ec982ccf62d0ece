//! The periods in which some skep process was watching the Swarm. At any other time, the absence of
//! journal entries means nothing.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_base::{sort::SharedSort, text::format_duration};

use super::{Entry, EntryCategory, EntryLevel, Journal, Subject};
use crate::{Store, Timestamp};

/// A shorter interruption is not a gap. This exceeds the interval at which periods are stored, so a
/// process that is still running leaves no gap.
const MIN_GAP: Duration = Duration::from_secs(45);
/// The maximum number of periods. The oldest are dropped, and then count as unobserved.
const MAX_PERIODS: usize = 2_000;
const GAP_KIND: &str = "skep";
const GAP_NAME: &str = "history";

/// A span of time on the manager's clock. The field names are part of the on-disk format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Period {
    pub from: Timestamp,
    pub to: Timestamp,
}

impl Period {
    pub fn duration(self) -> Duration {
        self.from.age(self.to)
    }

    pub fn contains(self, at: Timestamp) -> bool {
        (self.from..=self.to).contains(&at)
    }

    /// Sorts `periods`, and joins those that have no gap between them.
    pub fn merge(mut periods: Vec<Self>) -> Vec<Self> {
        periods.retain(|period| period.from <= period.to);
        periods.shared_sort();
        periods.dedup_by(|later, earlier| {
            let is_adjacent = earlier.to.age(later.from) < MIN_GAP;
            if is_adjacent {
                earlier.to = earlier.to.max(later.to);
            }
            is_adjacent
        });
        periods.drain(..periods.len().saturating_sub(MAX_PERIODS));
        periods
    }
}

/// Returns the entry that marks the end of a gap. It is derived from the periods and never stored.
fn gap_entry(gap: Period) -> Entry {
    let duration = format_duration(gap.duration());
    let from = gap.from.format_date_time();
    Entry {
        seq: 0,
        kept: true,
        at: gap.to,
        kind: GAP_KIND.into(),
        name: GAP_NAME.into(),
        text: format!("not watching for {duration}, since {from}").into(),
        subject: Subject::Other,
        gravity: EntryLevel::Note,
        meaning: EntryCategory::Other,
        who: None,
        state: None,
    }
}

impl Entry {
    /// Returns true if the entry marks the end of a period in which skep was not watching.
    pub fn is_gap(&self) -> bool {
        self.subject == Subject::Other && *self.kind == *GAP_KIND && *self.name == *GAP_NAME
    }
}

impl Store {
    /// Returns one entry that stands for the gaps from `first` to `last`, in the place of `last`.
    pub fn join_gaps(&self, first: &Entry, last: &Entry) -> Entry {
        let pairs = self.coverage().unwrap_or_default().windows(2);
        let all = pairs.map(|pair| Period { from: pair[0].to, to: pair[1].from });
        let gaps = Vec::from_iter(all.filter(|gap| gap.to >= first.at && gap.from < last.at));
        let [oldest, _, ..] = gaps[..] else { return last.clone() };
        let text = format!(
            "not watching for {} in {} periods, since {}",
            format_duration(gaps.iter().map(|gap| gap.duration()).sum()),
            gaps.len(),
            oldest.from.format_date_time()
        );
        Entry { text: text.into(), ..last.clone() }
    }

    /// Adds periods in which skep was watching, and marks the gaps between them in the journal.
    pub fn add_coverage(&mut self, periods: &[Period]) {
        let known = self.observations.coverage.take().unwrap_or_default();
        let merged = Period::merge([known.as_slice(), periods].concat());
        if merged.len() != known.len() {
            let gaps = merged.windows(2).map(|pair| Period { from: pair[0].to, to: pair[1].from });
            self.merge_entries(gaps.map(gap_entry).collect());
        }
        self.observations.coverage = Some(merged);
    }

    /// Returns the periods in which skep was watching, or `None` until they have been loaded.
    pub fn coverage(&self) -> Option<&[Period]> {
        self.observations.coverage.as_deref()
    }

    /// Returns the parts of `period` that skep has no complete record of, oldest first. That
    /// includes the time before the oldest entry of a full journal.
    pub fn unobserved(&self, period: Period) -> Vec<Period> {
        let Some(coverage) = self.coverage() else { return Vec::new() };
        let mut entries = self.journal().iter();
        let is_full = entries.len() >= Journal::MAX_ENTRIES;
        let oldest = entries.next().filter(|_| is_full).map(|entry| entry.at);
        let mut gaps = Vec::new();
        let mut from = period.from;
        for covered in coverage.iter().filter(|covered| Some(covered.to) >= oldest) {
            let start = oldest.map_or(covered.from, |oldest| oldest.max(covered.from));
            gaps.push(Period { from, to: start.min(period.to) });
            from = from.max(covered.to);
        }
        if coverage.last().is_none_or(|last| last.to.age(period.to) >= MIN_GAP) {
            gaps.push(Period { from, to: period.to });
        }
        gaps.retain(|gap| gap.from < gap.to);
        gaps
    }
}
