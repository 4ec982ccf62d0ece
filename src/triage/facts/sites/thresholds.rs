//! The thresholds at which a site counts as failing, down or slow.

use std::time::Duration;

/// The number of failed requests from which an access log counts as failing.
pub(crate) const MIN_FAILURES: usize = 5;

/// The share of failed requests from which an access log counts as failing.
pub(crate) const MIN_FAILED_SHARE: f64 = 0.1;

/// A 4xx status is often the right response, so it only counts if nearly every request gets one.
pub(crate) const MIN_REJECTED_SHARE: f64 = 0.8;

/// The share of failed requests from which a site is down.
pub(crate) const DOWN_SHARE: f64 = 0.8;

/// The share of failed requests from which a site stays down. The gap to [`DOWN_SHARE`] keeps the
/// state from changing with every reading.
pub(crate) const STILL_DOWN_SHARE: f64 = 0.6;

/// A site that has served no request for this long before a reading has stopped serving.
pub(crate) const MAX_SERVING_PAUSE: Duration = Duration::from_secs(15);

/// A failure within this time after a recovery continues the same outage.
pub(crate) const RELAPSE_WINDOW: Duration = Duration::from_secs(30);

/// How long requests must be slow to count. New tasks are often slow for a moment.
pub(crate) const MIN_SLOW_TIME: Duration = Duration::from_secs(15);
