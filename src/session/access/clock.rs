//! The local wall clock.

use skep_cluster::Timestamp;

/// Returns the current local time. A manager's clock differs from it by the measured skew.
pub fn wall_clock() -> Timestamp {
    Timestamp::from(jiff::Timestamp::now())
}
