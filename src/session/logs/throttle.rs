//! Limits the bandwidth of a log that the preview follows.
//!
//! Reading a busy log slowly would show ever older lines. The stream is closed for a while instead,
//! and then continues with the newest lines.

use std::time::{Duration, Instant};

const BYTES_PER_SECOND: f64 = 16.0 * 1024.0;
/// A stream may use this much of its future allowance, so that a tail or a stack trace stays whole.
const MAX_BURST: Duration = Duration::from_secs(12);
/// The shortest pause, which limits the rate of requests.
const MIN_PAUSE: Duration = Duration::from_secs(3);

/// A leaky bucket.
pub(super) struct Throttle {
    /// The time at which the allowance covers all bytes that have been received.
    drained_at: Instant,
}

impl Throttle {
    pub fn new(now: Instant) -> Self {
        Self { drained_at: now }
    }

    /// Counts received bytes. If they exceed the limit, returns how long the stream must pause.
    pub fn record(&mut self, bytes: usize, now: Instant) -> Option<Duration> {
        self.drained_at =
            self.drained_at.max(now) + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
        Some((self.drained_at - now).checked_sub(MAX_BURST)? + MIN_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes per second that pass in an hour, if 1 KiB is offered
    /// after each `interval`.
    fn throughput(interval: Duration) -> u64 {
        let start = Instant::now();
        let mut throttle = Throttle::new(start);
        let mut now = start;
        let mut bytes = 0;
        while now - start < Duration::from_secs(3_600) {
            now += throttle.record(1_024, now).unwrap_or(interval);
            bytes += 1_024;
        }
        bytes / 3_600
    }

    #[test]
    fn only_a_busy_log_is_limited() {
        assert_eq!(throughput(Duration::from_millis(100)), 10_240);
        assert_eq!(throughput(Duration::from_millis(1)) / 1_024, 16);
    }
}
