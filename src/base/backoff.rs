//! Exponential backoff for retries.

use std::time::Duration;

/// A delay that doubles with each retry, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    has_jitter: bool,
    retries: u32,
}

const INITIAL_DELAY: Duration = Duration::from_millis(250);
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The backoff for connections. Its jitter keeps several skep instances from reconnecting at the
/// same time.
impl Default for Backoff {
    fn default() -> Self {
        Self { has_jitter: true, ..Self::new(INITIAL_DELAY, MAX_DELAY) }
    }
}

impl Backoff {
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max, has_jitter: false, retries: 0 }
    }

    /// Returns true if there has been no retry since the backoff was created or reset.
    pub fn is_fresh(&self) -> bool {
        self.retries == 0
    }

    pub fn reset(&mut self) {
        self.retries = 0;
    }

    /// Returns the delay that follows `retries` earlier ones, for a caller that counts them itself.
    pub fn delay_after(&self, retries: u32) -> Duration {
        let delay = self.initial.saturating_mul(2_u32.saturating_pow(retries)).min(self.max);
        if self.has_jitter { delay.mul_f64(0.75 + 0.5 * fastrand::f64()) } else { delay }
    }

    /// Returns the delay before the next attempt and doubles the following one.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay_after(self.retries);
        self.retries = self.retries.saturating_add(1);
        delay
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
