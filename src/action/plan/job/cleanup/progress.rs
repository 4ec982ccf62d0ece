//! The outcomes of a cleanup's removals.

use skep_base::text::format_bytes;

use super::removals::{CleanupPlan, Removal, count_objects};

/// The result of one removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemovalOutcome {
    /// The object no longer exists.
    Removed,
    /// The object is in use or has changed since the plan, so it was kept.
    Conflict(String),
    /// The request was rejected or not sent. Nothing was changed.
    Rejected(String),
    /// The response was lost, and the object may still exist.
    Unknown(String),
}

impl RemovalOutcome {
    /// Returns the value for JSON output. These values must never change.
    pub fn id(&self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::Conflict(_) => "conflict",
            Self::Rejected(_) => "rejected",
            Self::Unknown(_) => "unknown",
        }
    }

    /// Returns the reason why the object may still exist.
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Removed => None,
            Self::Conflict(reason) | Self::Rejected(reason) | Self::Unknown(reason) => Some(reason),
        }
    }
}

/// Reports that one removal of a plan has finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalReport {
    /// The index in [`CleanupPlan::removals`].
    pub index: usize,
    pub outcome: RemovalOutcome,
    /// The reason why the removal is missing from the audit file.
    pub audit_error: Option<String>,
}

/// The progress of an approved cleanup.
#[derive(Clone, Debug)]
pub struct CleanupProgress {
    removals: Vec<Removal>,
    /// The outcome of each removal that has finished.
    outcomes: Vec<Option<RemovalOutcome>>,
    /// The first error from writing the audit file.
    pub audit_error: Option<String>,
}

impl CleanupProgress {
    pub fn new(plan: &CleanupPlan) -> Self {
        let outcomes = vec![None; plan.removals.len()];
        Self { removals: plan.removals.clone(), outcomes, audit_error: None }
    }

    pub fn record(&mut self, report: RemovalReport) {
        if let Some(outcome) = self.outcomes.get_mut(report.index) {
            *outcome = Some(report.outcome);
        }
        self.audit_error = self.audit_error.take().or(report.audit_error);
    }

    /// Returns the outcome of the removal at `index`, once it has finished.
    pub fn outcome(&self, index: usize) -> Option<&RemovalOutcome> {
        self.outcomes.get(index)?.as_ref()
    }

    /// Returns the number of finished removals and the total.
    pub fn counts(&self) -> (usize, usize) {
        (self.outcomes.iter().flatten().count(), self.outcomes.len())
    }

    pub fn is_finished(&self) -> bool {
        self.outcomes.iter().all(Option::is_some)
    }

    /// Returns true if every object has been removed.
    pub fn is_success(&self) -> bool {
        self.outcomes.iter().all(|outcome| *outcome == Some(RemovalOutcome::Removed))
    }

    fn finished(&self) -> impl Iterator<Item = (&Removal, &RemovalOutcome)> {
        let pairs = self.removals.iter().zip(&self.outcomes);
        pairs.filter_map(|(removal, outcome)| Some((removal, outcome.as_ref()?)))
    }

    fn removed(&self) -> impl Iterator<Item = &Removal> {
        let removed = self.finished().filter(|(_, outcome)| **outcome == RemovalOutcome::Removed);
        removed.map(|(removal, _)| removal)
    }

    /// Estimates the number of bytes freed so far.
    pub fn freed(&self) -> u64 {
        self.removed().filter_map(Removal::size).fold(0, u64::saturating_add)
    }

    /// Describes each removal that failed. The text is not sanitized.
    pub fn failures(&self) -> Vec<String> {
        let failures = self.finished().filter_map(|(removal, outcome)| {
            Some(format!("{} on {}: {}", removal.name(), removal.host, outcome.error()?))
        });
        failures.collect()
    }

    /// Describes the result so far in one sentence.
    pub fn summary(&self) -> String {
        let freed = match self.freed() {
            0 => String::new(),
            bytes => format!(" and freed about {}", format_bytes(bytes)),
        };
        format!("Removed {} of {}{freed}.", self.removed().count(), count_objects(&self.removals))
    }
}
