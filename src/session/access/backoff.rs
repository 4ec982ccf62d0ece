//! Exponential backoff for retries.

use std::time::Duration;

/// A retry delay that doubles from 250 ms to 10 s. Jitter keeps multiple skep instances from
/// reconnecting at the same time.
#[derive(Debug)]
pub struct Backoff {
    next: Duration,
}

const INITIAL_DELAY: Duration = Duration::from_millis(250);
const MAX_DELAY: Duration = Duration::from_secs(10);

impl Default for Backoff {
    fn default() -> Self {
        Self { next: INITIAL_DELAY }
    }
}

impl Backoff {
    /// Returns true if there has been no retry since the backoff was created or reset.
    pub fn is_fresh(&self) -> bool {
        self.next == INITIAL_DELAY
    }

    /// Returns the delay before the next attempt and doubles the following one.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = (delay * 2).min(MAX_DELAY);
        delay.mul_f64(0.75 + 0.5 * fastrand::f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_limit_with_jitter() {
        let mut backoff = Backoff::default();
        assert!(backoff.is_fresh());
        let mut expected = INITIAL_DELAY;
        let mut delays = Vec::new();
        for _ in 0..40 {
            let delay = backoff.next_delay();
            assert!(
                delay >= expected.mul_f64(0.75) && delay <= expected.mul_f64(1.25),
                "{delay:?}"
            );
            delays.push(delay);
            expected = (expected * 2).min(MAX_DELAY);
        }
        assert!(!backoff.is_fresh());
        delays.drain(..10);
        delays.sort();
        delays.dedup();
        assert!(delays.len() > 10, "jitter must vary the delays");
    }
}
