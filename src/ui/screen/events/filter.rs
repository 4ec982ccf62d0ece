//! Filters events by object, kind, severity, and time period.

use std::{sync::Arc, time::Duration};

use skep_base::text::format_age;
use skep_cluster::{Entry, EntryLevel, Subject, Timestamp};

/// The minimum severity of the events to show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MinSeverity {
    #[default]
    All,
    /// Changes to services, nodes, and other objects, excluding task state changes.
    Changes,
    /// Failures only.
    Failures,
}

/// The selectable time periods in seconds, shortest first. An index past the end means no limit.
pub(crate) const PERIODS: [u64; 4] = [600, 3_600, 6 * 3_600, 24 * 3_600];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventFilter {
    /// If set, only events about this object are shown. Also holds the object's name.
    pub object: Option<(Subject, Arc<str>)>,
    /// If set, only events of this kind are shown.
    pub kind: Option<Arc<str>>,
    pub min_severity: MinSeverity,
    /// An index into `PERIODS`.
    period: usize,
}

impl Default for EventFilter {
    fn default() -> Self {
        Self { object: None, kind: None, min_severity: MinSeverity::All, period: PERIODS.len() }
    }
}

impl EventFilter {
    /// Returns true if the filter hides nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the selected period, or `None` if there is no limit.
    pub fn period(&self) -> Option<Duration> {
        PERIODS.get(self.period).map(|secs| Duration::from_secs(*secs))
    }

    /// Formats the period for the pane title.
    pub fn period_label(&self) -> String {
        self.period().map_or("all time".to_owned(), |period| format!("last {}", format_age(period)))
    }

    /// Returns true if the entry passes the filter.
    pub fn passes(&self, entry: &Entry, now: Timestamp) -> bool {
        let is_about = |subject: &Subject| match (subject, &entry.subject) {
            (Subject::Service(id), Subject::Task(_, service)) => id == service,
            (a, b) => a == b,
        };
        let is_severe_enough = match self.min_severity {
            MinSeverity::All => true,
            MinSeverity::Changes => entry.is_change(),
            MinSeverity::Failures => entry.gravity == EntryLevel::Bad,
        };
        is_severe_enough
            && self.object.as_ref().is_none_or(|(subject, _)| is_about(subject))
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
    pub fn toggle_object(&mut self, object: Option<(Subject, Arc<str>)>) {
        self.object = object.filter(|_| self.object.is_none());
    }

    /// Restricts the filter to `kind`, or clears the restriction if one is already set.
    pub fn toggle_kind(&mut self, kind: Option<Arc<str>>) {
        self.kind = kind.filter(|_| self.kind.is_none());
    }

    /// Cycles through all events, changes only, and failures only.
    pub fn cycle_min_severity(&mut self) {
        self.min_severity = match self.min_severity {
            MinSeverity::All => MinSeverity::Changes,
            MinSeverity::Changes => MinSeverity::Failures,
            MinSeverity::Failures => MinSeverity::All,
        };
    }

    /// Selects the next longer or shorter period, without wrapping around.
    pub fn zoom(&mut self, longer: bool) {
        if self.can_zoom(longer) {
            self.period = if longer { self.period + 1 } else { self.period - 1 };
        }
    }

    /// Describes the active filters for the pane title.
    pub fn describe(&self) -> String {
        let mut labels = Vec::new();
        labels.extend(self.object.as_ref().map(|(_, name)| format!("only {name}")));
        labels.extend(self.kind.as_ref().map(|kind| format!("only kind {kind}")));
        match self.min_severity {
            MinSeverity::All => {}
            MinSeverity::Changes => labels.push("changes only".into()),
            MinSeverity::Failures => labels.push("failures only".into()),
        }
        if self.period().is_some() {
            labels.push(self.period_label());
        }
        labels.join(" · ")
    }
}
