//! Decides how long a command waits for evidence.

use std::time::Duration;

use tokio::time::Instant;

use crate::text::parse_duration;

const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Returns the time at which a command stops reading logs and nodes. `SKEP_EVIDENCE_TIMEOUT`
/// replaces the command's `default`, for example on a slow connection or a busy machine.
pub fn evidence_deadline(default: Duration) -> Instant {
    let custom = std::env::var("SKEP_EVIDENCE_TIMEOUT").ok().and_then(|text| parse_duration(&text));
    Instant::now() + custom.unwrap_or(default).min(MAX_TIMEOUT)
}
