//! The start time of a problem, which may be exact, an upper bound, or unknown.

use crate::{
    cluster::{Beginning, Timestamp},
    text,
};

/// When a problem started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Began {
    /// Exactly at this time.
    At(Timestamp),
    /// At this time or earlier. The manager has pruned the older history.
    By(Timestamp),
    #[default]
    Unknown,
}

impl From<Timestamp> for Began {
    fn from(at: Timestamp) -> Self {
        Self::At(at)
    }
}

impl From<Option<Timestamp>> for Began {
    fn from(at: Option<Timestamp>) -> Self {
        at.map_or(Self::Unknown, Self::At)
    }
}

/// Converts a start time that an earlier skep session persisted.
impl From<&Beginning> for Began {
    fn from(one: &Beginning) -> Self {
        if one.exactly { Self::At(one.since) } else { Self::By(one.since) }
    }
}

impl Began {
    /// Creates an upper bound from `at`, or returns `Unknown` if `at` is `None`.
    pub fn by(at: Option<Timestamp>) -> Self {
        at.map_or(Self::Unknown, Self::By)
    }

    /// Returns the start time if it is known exactly.
    pub fn exactly(self) -> Option<Timestamp> {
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
    pub fn short(self, now: Timestamp) -> String {
        let age = |at: Timestamp| text::age(at.age(now));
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
        let (Some(at), Some(known)) = (self.at_latest(), other.at_latest()) else {
            return if self == Self::Unknown { other } else { self };
        };
        match (self, other) {
            (Self::By(_), Self::At(_)) if known <= at => other,
            (Self::At(_), Self::By(_)) if at <= known => self,
            _ if known < at => other,
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_start_time_wins_and_exact_time_breaks_ties() {
        let (early, late) = (Timestamp::from_secs(10), Timestamp::from_secs(20));
        let (at, by) = (Began::At, Began::By);
        for (one, other, right) in [
            (Began::Unknown, by(late), by(late)),
            (by(late), by(early), by(early)),
            (by(late), at(early), at(early)),
            (by(early), at(early), at(early)),
            (at(late), by(early), by(early)),
            (at(late), at(early), at(early)),
        ] {
            assert_eq!(one.or_earlier(other), right, "{one:?} {other:?}");
            assert_eq!(other.or_earlier(one), right, "{other:?} {one:?}");
        }
    }
}
