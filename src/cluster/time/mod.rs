//! Timestamps, normally taken from the manager's clock.

mod clock;
mod format;
mod input;

pub use clock::Clock;
pub use format::{Day, display_zone, use_system_zone, use_zone_on_this_thread};

use std::{fmt, num::NonZeroI64, time::Duration};

use skep_base::text::format_age;

/// A point in time, in nanoseconds since the Unix epoch.
///
/// Zero is reserved so that `Option<Timestamp>` takes no extra space. The epoch itself is stored as
/// one nanosecond later.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(from = "i64", into = "i64")]
pub struct Timestamp(NonZeroI64);

/// The smallest clock skew that is worth reporting, in nanoseconds.
const MIN_REPORTED_SKEW_NANOS: i64 = 5_000_000_000;

/// Describes the local clock relative to a manager's, such as `5y behind`, or returns `None` if the
/// difference is negligible. `skew` is the manager's time minus the local time, in nanoseconds.
pub fn describe_clock_skew(skew: i64) -> Option<String> {
    let direction = if skew > 0 { "behind" } else { "ahead" };
    let amount = format_age(Duration::from_nanos(skew.unsigned_abs()));
    (skew.abs() >= MIN_REPORTED_SKEW_NANOS).then(|| format!("{amount} {direction}"))
}

/// The start of a time range. A relative start is resolved later, because the manager's clock is
/// unknown until it has responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// An absolute time.
    At(Timestamp),
    /// A duration before the current time.
    Ago(Duration),
}

impl Since {
    /// Converts the start to an absolute time, given the current time.
    pub fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Self::At(at) => at,
            Self::Ago(age) => now.add_nanos(i64::try_from(age.as_nanos()).map_or(i64::MIN, |n| -n)),
        }
    }
}

impl Timestamp {
    /// Parses an RFC 3339 timestamp. Returns `None` for invalid text, the epoch and out-of-range
    /// times, which include Go's zero time, `0001-01-01T00:00:00Z`.
    pub fn parse(text: &str) -> Option<Self> {
        let nanos = text.parse::<jiff::Timestamp>().ok()?.as_nanosecond();
        i64::try_from(nanos).ok().filter(|nanos| *nanos != 0).map(Self::from_nanos)
    }

    /// Creates a timestamp from nanoseconds since the epoch. `i64::MIN` is rounded up by one so
    /// that every value can be negated.
    pub const fn from_nanos(nanos: i64) -> Self {
        match NonZeroI64::new(nanos) {
            Some(_) if nanos == i64::MIN => Self::from_nanos(-i64::MAX),
            Some(nanos) => Self(nanos),
            None => Self::from_nanos(1),
        }
    }

    /// Creates a timestamp from seconds since the epoch.
    pub fn from_secs(secs: i64) -> Self {
        Self::from_nanos(secs.saturating_mul(1_000_000_000))
    }

    /// Returns the nanoseconds since the epoch.
    pub fn nanos(self) -> i64 {
        self.0.get()
    }

    /// Splits the timestamp into seconds and nanoseconds, as the engine expects in URLs.
    pub fn secs_and_nanos(self) -> (i64, i64) {
        (self.nanos().div_euclid(1_000_000_000), self.nanos().rem_euclid(1_000_000_000))
    }

    /// Returns the nanoseconds from `self` to `other`, which are negative if `other` is earlier.
    /// The result can be negated without overflow.
    pub fn nanos_until(self, other: Self) -> i64 {
        other.nanos().saturating_sub(self.nanos()).max(-i64::MAX)
    }

    /// Returns the time elapsed at `now`, or zero if `self` is in the future.
    pub fn age(self, now: Self) -> Duration {
        Duration::from_nanos(u64::try_from(self.nanos_until(now)).unwrap_or(0))
    }

    /// Adds a signed number of nanoseconds, saturating on overflow.
    pub fn add_nanos(self, nanos: i64) -> Self {
        Self::from_nanos(self.nanos().saturating_add(nanos))
    }

    /// Adds a duration, saturating on overflow.
    pub fn saturating_add(self, duration: Duration) -> Self {
        self.add_nanos(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
    }

    pub(super) fn jiff(self) -> jiff::Timestamp {
        jiff::Timestamp::from_nanosecond(i128::from(self.nanos())).unwrap_or_default()
    }
}

impl From<i64> for Timestamp {
    fn from(nanos: i64) -> Self {
        Self::from_nanos(nanos)
    }
}

impl From<Timestamp> for i64 {
    fn from(at: Timestamp) -> Self {
        at.nanos()
    }
}

impl From<jiff::Timestamp> for Timestamp {
    fn from(at: jiff::Timestamp) -> Self {
        Self::from_nanos(i64::try_from(at.as_nanosecond()).unwrap_or(i64::MAX))
    }
}

/// Formats the timestamp as RFC 3339 in UTC.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.jiff())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_engine_timestamps() {
        assert_eq!(Timestamp::parse("0001-01-01T00:00:00Z"), None);
        assert_eq!(Timestamp::parse("1970-01-01T00:00:00Z"), None);
        assert_eq!(Timestamp::parse("nonsense"), None);
        let t = Timestamp::parse("2026-11-21T07:48:45.580120475Z").unwrap();
        assert_eq!(t.secs_and_nanos().1, 580_120_475);
        assert_eq!(t.format_utc(), "2026-11-21 07:48:45Z");
        assert_eq!(Timestamp::parse("2026-11-21T09:48:45.580120475+02:00"), Some(t));
    }

    #[test]
    fn optional_timestamp_takes_no_extra_space() {
        assert_eq!(size_of::<Option<Timestamp>>(), size_of::<i64>());
        assert!(None < Some(Timestamp::from_nanos(i64::MIN)), "None should sort first");
    }

    #[test]
    fn epoch_is_stored_as_one_nanosecond() {
        assert_eq!(Timestamp::from_secs(0).nanos(), 1);
        assert_eq!(Timestamp::from_secs(5).add_nanos(-5_000_000_000).nanos(), 1);
    }

    #[test]
    fn negating_extreme_values_does_not_overflow() {
        let first = Timestamp::from_nanos(i64::MIN);
        let last = Timestamp::from_nanos(i64::MAX);
        assert_eq!(last.nanos_until(first), -i64::MAX);
        assert_eq!(first.nanos(), -i64::MAX);
    }

    #[test]
    fn age_of_future_timestamp_is_zero() {
        let now = Timestamp::from_secs(100);
        assert_eq!(Timestamp::from_secs(130).age(now), Duration::ZERO);
        assert_eq!(Timestamp::from_secs(70).age(now), Duration::from_secs(30));
    }
}
