//! Waits for a condition.

use std::time::{Duration, Instant};

/// The timeout of [`wait_for`], which is long enough for the slowest machine.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(180);
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Polls until `condition` returns true. Panics after `timeout`.
#[track_caller]
pub fn wait(timeout: Duration, description: &str, mut condition: impl FnMut() -> bool) {
    poll(timeout, || condition().then_some(()).ok_or_else(|| format!("until {description}")));
}

/// Polls until `check` returns a value.
#[track_caller]
pub fn wait_for<T>(description: &str, mut check: impl FnMut() -> Option<T>) -> T {
    poll(DEFAULT_TIMEOUT, || check().ok_or_else(|| format!("for {description}")))
}

/// Polls until `check` succeeds. After `timeout`, panics with its last error, which continues the
/// phrase "timed out waiting".
#[track_caller]
pub fn poll<T>(timeout: Duration, mut check: impl FnMut() -> Result<T, String>) -> T {
    let started_at = Instant::now();
    loop {
        let checked_at = Instant::now();
        let error = match check() {
            Ok(value) => return value,
            Err(error) => error,
        };
        let seconds = timeout.as_secs();
        assert!(started_at.elapsed() < timeout, "timed out after {seconds} s waiting {error}");
        // Many checks start a process. A pause in proportion to their cost leaves most of the CPU
        // to the Swarm that they are waiting for.
        std::thread::sleep((checked_at.elapsed() * 3).clamp(MIN_PAUSE, MAX_PAUSE));
    }
}
