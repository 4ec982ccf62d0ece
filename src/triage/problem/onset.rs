//! The start time of a problem, which may be exact, an upper bound, or unknown.

use std::time::Duration;

use skep_base::text::{self, format_age};
use skep_cluster::{ProblemOnset, Store, Subject, Timestamp};

use super::Problem;

/// When a problem started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Onset {
    /// Exactly at this time.
    At(Timestamp),
    /// At this time or earlier. The manager has pruned the older history.
    By(Timestamp),
    #[default]
    Unknown,
}

impl From<Timestamp> for Onset {
    fn from(at: Timestamp) -> Self {
        Self::At(at)
    }
}

impl From<Option<Timestamp>> for Onset {
    fn from(at: Option<Timestamp>) -> Self {
        at.map_or(Self::Unknown, Self::At)
    }
}

/// Converts a start time that an earlier skep session persisted.
impl From<&ProblemOnset> for Onset {
    fn from(stored: &ProblemOnset) -> Self {
        if stored.exactly { Self::At(stored.since) } else { Self::By(stored.since) }
    }
}

impl Onset {
    /// Creates an upper bound from `at`, or returns `Unknown` if `at` is `None`.
    pub fn by(at: Option<Timestamp>) -> Self {
        at.map_or(Self::Unknown, Self::By)
    }

    /// Returns the start time if it is known exactly.
    pub fn exact(self) -> Option<Timestamp> {
        match self {
            Self::At(at) => Some(at),
            Self::By(_) | Self::Unknown => None,
        }
    }

    /// Returns the latest time at which the problem can have started.
    pub fn at_latest(self) -> Option<Timestamp> {
        match self {
            Self::At(at) | Self::By(at) => Some(at),
            Self::Unknown => None,
        }
    }

    /// Formats the age as `3m`, or as `>3m` if the problem may be older. Returns an empty string if
    /// the start time is unknown.
    pub fn format_age(self, now: Timestamp) -> String {
        let age = |at: Timestamp| text::format_age(at.age(now));
        match self {
            Self::At(at) => age(at),
            Self::By(at) => format!(">{}", age(at)),
            Self::Unknown => String::new(),
        }
    }

    /// Returns the earlier of two estimates of the same start time, preferring an exact one in a
    /// tie. This keeps an ongoing problem from looking newer when the manager prunes old tasks.
    #[must_use]
    pub fn or_earlier(self, other: Self) -> Self {
        let (Some(at), Some(other_at)) = (self.at_latest(), other.at_latest()) else {
            return if self == Self::Unknown { other } else { self };
        };
        match (self, other) {
            (Self::By(_), Self::At(_)) if other_at <= at => other,
            (Self::At(_), Self::By(_)) if at <= other_at => self,
            _ if other_at < at => other,
            _ => self,
        }
    }
}

/// When a start time is inexact, the creation time is shown for services younger than this.
const NEW_SERVICE_AGE: Duration = Duration::from_secs(24 * 3_600);

/// Describes a start time that is not known exactly.
pub fn describe_inexact_onset(store: &Store, problem: &Problem, now: Timestamp) -> String {
    let Some(at) = problem.since.at_latest() else {
        let needs_tasks = store.tasks_unavailable() && !matches!(problem.subject, Subject::Node(_));
        return if needs_tasks { "unknown (tasks are unavailable)" } else { "unknown" }.to_owned();
    };
    let created = match &problem.subject {
        Subject::Service(id) | Subject::Task(_, id) => store.service(id).and_then(|s| s.created),
        _ => None,
    };
    let text = format!("{}, {} ago, or earlier", at.format_moment(now), format_age(at.age(now)));
    match created.filter(|at| at.age(now) < NEW_SERVICE_AGE) {
        Some(at) => format!("{text}; the service was created at {}", at.format_moment(now)),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_start_time_wins_and_exact_time_breaks_ties() {
        let early = Timestamp::from_secs(10);
        let late = Timestamp::from_secs(20);
        let at = Onset::At;
        let by = Onset::By;
        for (first, other, expected) in [
            (Onset::Unknown, by(late), by(late)),
            (by(late), by(early), by(early)),
            (by(late), at(early), at(early)),
            (by(early), at(early), at(early)),
            (at(late), by(early), by(early)),
            (at(late), at(early), at(early)),
        ] {
            assert_eq!(first.or_earlier(other), expected, "{first:?} {other:?}");
            assert_eq!(other.or_earlier(first), expected, "{other:?} {first:?}");
        }
    }
}
