//! Filters events by object, kind, severity, and time period.

use std::{sync::Arc, time::Duration};

use crate::{
    cluster::{Entry, Gravity, Subject, Timestamp},
    text::age,
};

/// The minimum severity of the events to show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Least {
    #[default]
    All,
    /// Changes to services, nodes, and other objects, excluding task state changes.
    Changes,
    /// Failures only.
    Bad,
}

/// The selectable time periods in seconds, shortest first. An index past the end means no limit.
const PERIODS: [u64; 4] = [600, 3_600, 6 * 3_600, 24 * 3_600];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventFilter {
    /// If set, only events about this object are shown. Also holds the object's name.
    pub object: Option<(Subject, Arc<str>)>,
    /// If set, only events of this kind are shown.
    pub kind: Option<Arc<str>>,
    pub least: Least,
    /// An index into `PERIODS`.
    period: usize,
}

impl Default for EventFilter {
    fn default() -> Self {
        Self { object: None, kind: None, least: Least::All, period: PERIODS.len() }
    }
}

impl EventFilter {
    /// Returns true if the filter hides nothing.
    pub fn is_open(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the selected period, or `None` if there is no limit.
    pub fn period(&self) -> Option<Duration> {
        PERIODS.get(self.period).map(|secs| Duration::from_secs(*secs))
    }

    /// Formats the period for the pane title.
    pub fn period_in_words(&self) -> String {
        self.period().map_or("any time".to_owned(), |period| format!("last {}", age(period)))
    }

    /// Returns true if the entry passes the filter.
    pub fn passes(&self, entry: &Entry, now: Timestamp) -> bool {
        let about = |subject: &Subject| match (subject, &entry.subject) {
            (Subject::Service(id), Subject::Task(_, of)) => id == of,
            (a, b) => a == b,
        };
        let bad_enough = match self.least {
            Least::All => true,
            Least::Changes => {
                entry.gravity != Gravity::Quiet && !matches!(entry.subject, Subject::Task(..))
            }
            Least::Bad => entry.gravity == Gravity::Bad,
        };
        bad_enough
            && self.object.as_ref().is_none_or(|(subject, _)| about(subject))
            && self.kind.as_ref().is_none_or(|kind| *kind == entry.kind)
            && self.is_in_period(entry, now)
    }

    /// Returns true if the entry falls within the selected period.
    pub fn is_in_period(&self, entry: &Entry, now: Timestamp) -> bool {
        self.period().is_none_or(|period| entry.at.age(now) <= period)
    }

    /// Returns true if a longer period is available, or a shorter one if `longer` is false.
    pub fn can_zoom(&self, longer: bool) -> bool {
        if longer { self.period < PERIODS.len() } else { self.period > 0 }
    }

    /// Restricts the filter to `object`, or clears the restriction if one is already set.
    pub fn turn_object(&mut self, object: Option<(Subject, Arc<str>)>) {
        self.object = object.filter(|_| self.object.is_none());
    }

    /// Restricts the filter to `kind`, or clears the restriction if one is already set.
    pub fn turn_kind(&mut self, kind: Option<Arc<str>>) {
        self.kind = kind.filter(|_| self.kind.is_none());
    }

    /// Cycles through all events, changes only, and failures only.
    pub fn turn_least(&mut self) {
        self.least = match self.least {
            Least::All => Least::Changes,
            Least::Changes => Least::Bad,
            Least::Bad => Least::All,
        };
    }

    /// Selects the next longer or shorter period, without wrapping around.
    pub fn zoom(&mut self, longer: bool) {
        if self.can_zoom(longer) {
            self.period = if longer { self.period + 1 } else { self.period - 1 };
        }
    }

    /// Describes the active filters for the pane title.
    pub fn words(&self) -> String {
        let mut words = Vec::new();
        words.extend(self.object.as_ref().map(|(_, name)| format!("only {name}")));
        words.extend(self.kind.as_ref().map(|kind| format!("only kind {kind}")));
        match self.least {
            Least::All => {}
            Least::Changes => words.push("only changes".into()),
            Least::Bad => words.push("only failures".into()),
        }
        if self.period().is_some() {
            words.push(self.period_in_words());
        }
        words.join(", ")
    }
}
