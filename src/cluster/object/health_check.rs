//! The timing of a container's health check (moby `daemon/health.go`).

use std::time::Duration;

/// The first engine that can check more often during the start period.
const FIRST_ENGINE_WITH_START_INTERVAL: u32 = 25;
/// The first engine that does so unless the check sets a start interval (measured on 26.1 and 28.5).
const FIRST_ENGINE_WITH_DEFAULT_START_INTERVAL: u32 = 27;
const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);

/// A container health check. A task stays `starting` until the check first passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The time between probes, and before the first probe.
    pub interval: Duration,
    /// The number of failed probes after which the container is unhealthy.
    pub retries: u32,
    /// The initial period during which failed probes do not count.
    pub start_period: Duration,
    /// The interval during the start period, or zero if the check sets none.
    pub start_interval: Duration,
}

impl HealthCheck {
    /// The engine's defaults.
    pub const DEFAULT: Self = Self {
        interval: Duration::from_secs(30),
        retries: 3,
        start_period: Duration::ZERO,
        start_interval: Duration::ZERO,
    };

    /// Returns the longest time until a new container is either healthy or stopped as unhealthy.
    pub fn max_startup_time(&self) -> Duration {
        self.start_period.saturating_add(self.interval.saturating_mul(self.retries))
    }

    /// Returns the time from a container's start to its first probe on an engine with this major
    /// version. An engine of unknown version counts as an old one.
    pub fn first_probe_delay(&self, engine: Option<u32>) -> Duration {
        self.interval_in_start_period(engine).unwrap_or(self.interval)
    }

    /// Returns the interval that replaces the usual one during the start period, if there is any.
    pub fn interval_in_start_period(&self, engine: Option<u32>) -> Option<Duration> {
        if self.start_period.is_zero() || engine < Some(FIRST_ENGINE_WITH_START_INTERVAL) {
            None
        } else if self.start_interval.is_zero() {
            (engine >= Some(FIRST_ENGINE_WITH_DEFAULT_START_INTERVAL))
                .then_some(DEFAULT_START_INTERVAL)
        } else {
            Some(self.start_interval)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected delays were measured on engines 20.10, 26.1 and 28.5.
    #[test]
    fn first_probe_depends_on_the_start_period_and_the_engine() {
        for (start_period, start_interval, expected) in [
            (0, 0, [50, 50, 50]),
            (0, 2, [50, 50, 50]),
            (2, 0, [50, 50, 5]),
            (120, 0, [50, 50, 5]),
            (120, 12, [50, 12, 12]),
        ] {
            let check = HealthCheck {
                interval: Duration::from_secs(50),
                start_period: Duration::from_secs(start_period),
                start_interval: Duration::from_secs(start_interval),
                ..HealthCheck::DEFAULT
            };
            let delays = [20, 26, 28].map(|engine| check.first_probe_delay(Some(engine)).as_secs());
            assert_eq!(delays, expected, "{check:?}");
        }
    }
}
