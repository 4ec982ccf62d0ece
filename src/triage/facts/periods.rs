//! The periods that several stages of a diagnosis must agree on.

use std::time::Duration;

/// The period in which errors are searched by default.
pub const RECENT_PERIOD: Duration = Duration::from_secs(15 * 60);

/// How long a fix may take to show in the logs and the responses.
pub const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// How much log without an error must precede its first occurrence for that to count as the onset.
pub(crate) const QUIET_PERIOD: Duration = Duration::from_secs(3 * 60);

/// How long after a deploy its errors count as new.
pub(crate) const NEW_ERROR_PERIOD: Duration = Duration::from_secs(24 * 3_600);
