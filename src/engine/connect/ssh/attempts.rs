//! Decides when skep may try a host again without being asked.

use std::time::{Duration, Instant};

use skep_base::backoff::Backoff;

use crate::connect::{SshError, SshErrorKind};

/// By default, fail2ban bans an address after five rejections in ten minutes. OpenSSH 9.8 adds a
/// penalty of 5 seconds for each, and refuses connections once more than 15 have accumulated.
const MAX_REJECTIONS: usize = 3;
const REJECTION_WINDOW: Duration = Duration::from_secs(600);
/// The pause after a single rejection, which a host that is still booting may cause.
const FIRST_REJECTION_DELAY: Duration = Duration::from_secs(15);
/// The pause after a login that may have sent a request for approval to the user's phone.
const APPROVAL_DELAY: Duration = Duration::from_secs(60);
/// The pauses after other failures stay below those of a session, so they don't delay a failover.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(125), Duration::from_secs(5));

/// The recent failures of one host.
#[derive(Debug, Default)]
pub(in crate::connect) struct Attempts {
    /// When sshd rejected a connection. A successful login doesn't clear these.
    rejections: Vec<Instant>,
    /// The error of the last attempt, unless that attempt succeeded.
    pub failure: Option<SshError>,
    /// The number of failures in a row, which decides the pause after one that is no rejection.
    pub failures: u32,
}

impl Attempts {
    /// Records a rejected connection. An attempt with fallbacks can have several.
    pub fn record_rejection(&mut self, now: Instant) {
        self.rejections.retain(|at| now - *at < REJECTION_WINDOW);
        self.rejections.push(now);
    }

    /// Returns true if another rejected connection would stay within the limit.
    pub fn may_connect(&self, now: Instant) -> bool {
        self.rejections.iter().filter(|at| now - **at < REJECTION_WINDOW).count() < MAX_REJECTIONS
    }

    /// Records the end of an attempt.
    pub fn finish(&mut self, failure: Option<&SshError>) {
        self.failures = if failure.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.failure = failure.cloned();
    }

    /// Returns the last failure until the next attempt is due.
    pub fn check(&self, now: Instant) -> Result<(), SshError> {
        let Some(failure) = &self.failure else { return Ok(()) };
        if now - failure.at < self.pause_after(failure, now) {
            Err(failure.clone())
        } else {
            Ok(())
        }
    }

    fn pause_after(&self, failure: &SshError, now: Instant) -> Duration {
        if !failure.needs_prompt() {
            let retries = self.failures.checked_sub(1);
            retries.map_or(Duration::ZERO, |retries| BACKOFF.delay_after(retries))
        } else if failure.kind == SshErrorKind::Waiting {
            APPROVAL_DELAY
        } else if !self.may_connect(now) {
            Duration::MAX
        } else if self.rejections.len() <= 1 {
            FIRST_REJECTION_DELAY
        } else {
            // Spreading the attempts lets an unattended skep recover sooner than a burst would.
            REJECTION_WINDOW / 2
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds within an hour at which a caller that never gives up may connect.
    fn connections(kind: SshErrorKind, logins_per_attempt: usize) -> Vec<u64> {
        let mut attempts = Attempts::default();
        let mut seconds = Vec::new();
        let mut error = SshError::new(kind, "");
        for second in 0..3_600 {
            error.at += Duration::from_secs(1);
            if attempts.check(error.at).is_ok() {
                for _ in 0..logins_per_attempt {
                    if attempts.may_connect(error.at) {
                        seconds.push(second);
                        error.needs_prompt().then(|| attempts.record_rejection(error.at));
                    }
                }
                attempts.finish(Some(&error));
            }
        }
        seconds
    }

    #[test]
    fn rejected_host_is_retried_forever_but_only_three_times_in_ten_minutes() {
        for logins in 1..=3 {
            let seconds = connections(SshErrorKind::Denied, logins);
            assert!(seconds.windows(4).all(|four| four[3] - four[0] >= 600), "{seconds:?}");
            assert!(seconds.last() >= Some(&3_000), "{seconds:?}");
        }
    }

    #[test]
    fn unreachable_host_is_retried_at_growing_intervals() {
        assert_eq!(connections(SshErrorKind::Other, 1)[3..9], [3, 4, 6, 10, 15, 20]);
    }
}
