//! Decides how long a command waits for evidence.

use std::time::Duration;

use skep_base::text::parse_duration;
use tokio::time::Instant;

const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Returns the time at which a command stops reading logs and nodes. `SKEP_EVIDENCE_TIMEOUT`
/// replaces the command's `default`, for example on a slow connection or a busy machine.
pub fn evidence_deadline(default: Duration) -> Instant {
    Instant::now() + custom_timeout().unwrap_or(default)
}

/// Returns the time limit for one command on a node or for one read of a log.
/// `SKEP_EVIDENCE_TIMEOUT` can raise the `default`, but never lowers it.
pub fn read_timeout(default: Duration) -> Duration {
    default.max(custom_timeout().unwrap_or_default())
}

fn custom_timeout() -> Option<Duration> {
    Some(parse_duration(&std::env::var("SKEP_EVIDENCE_TIMEOUT").ok()?)?.min(MAX_TIMEOUT))
}
