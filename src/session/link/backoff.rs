//! Exponential backoff for retries.

use std::time::Duration;

/// A retry delay that doubles from 250 ms to 10 s. Jitter keeps multiple skep instances from
/// reconnecting at the same time.
#[derive(Debug)]
pub(in crate::session) struct Backoff {
    next: Duration,
}

const FIRST: Duration = Duration::from_millis(250);
const LONGEST: Duration = Duration::from_secs(10);

impl Default for Backoff {
    fn default() -> Self {
        Self { next: FIRST }
    }
}

impl Backoff {
    /// Returns true if there has been no retry since the backoff was created or reset.
    pub fn is_fresh(&self) -> bool {
        self.next == FIRST
    }

    /// Returns the delay before the next attempt and doubles the following one.
    pub fn wait(&mut self) -> Duration {
        let wait = self.next;
        self.next = (wait * 2).min(LONGEST);
        wait.mul_f64(0.75 + 0.5 * fastrand::f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_limit_with_jitter() {
        let mut backoff = Backoff::default();
        assert!(backoff.is_fresh());
        let mut wanted = FIRST;
        let mut waits = Vec::new();
        for _ in 0..40 {
            let wait = backoff.wait();
            assert!(wait >= wanted.mul_f64(0.75) && wait <= wanted.mul_f64(1.25), "{wait:?}");
            waits.push(wait);
            wanted = (wanted * 2).min(LONGEST);
        }
        assert!(!backoff.is_fresh());
        waits.drain(..10);
        waits.sort();
        waits.dedup();
        assert!(waits.len() > 10, "jitter must vary the delays");
    }
}
