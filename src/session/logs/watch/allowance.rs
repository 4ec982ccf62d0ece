//! Shares the cost of following logs between the services.
//!
//! One unit is about 20 µs of the manager's CPU time. The costs were measured on Engine 28.5.

use std::time::Duration;

/// The units that all services together get in each second, which are 1.3% of a core.
const UNITS_PER_SECOND: f64 = 650.0;
/// The most that a service can save for a burst, and the most that it can owe.
const MAX_BALANCE: f64 = 4_000.0;
const OPENING_COST: f64 = 200.0;
const LINE_COST: f64 = 1.0;
/// This rate protects the network. It limits all logs together to 65 KB a second.
const BYTES_PER_UNIT: f64 = 100.0;
/// Waking up for a line costs an engine far more than the line itself. A busy log is therefore
/// cheaper to read in a few large pieces than to follow.
const RELAYED_DELIVERY_COST: f64 = 35.0;
const DIRECT_DELIVERY_COST: f64 = 10.0;
/// The number of lines that is worth opening a stream, and the most that a stream starts with.
const MIN_TAIL: f64 = 20.0;
const MAX_TAIL: f64 = 1_000.0;

/// The way by which a log reaches skep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Node,
    Manager,
}

/// What one service may still spend.
#[derive(Debug)]
pub(super) struct Share {
    balance: f64,
    /// The mean cost of the latest lines.
    line_cost: f64,
}

impl Default for Share {
    fn default() -> Self {
        Self { balance: MAX_BALANCE, line_cost: 2.0 * LINE_COST }
    }
}

impl Share {
    pub fn charge_lines(&mut self, lines: usize, bytes: usize) {
        let cost = lines as f64 * LINE_COST + bytes as f64 / BYTES_PER_UNIT;
        if lines > 0 {
            self.line_cost = self.line_cost.midpoint(cost / lines as f64);
        }
        self.balance = (self.balance - cost).max(-MAX_BALANCE);
    }

    /// Charges for waking the engine, once for all lines that arrive together.
    pub fn charge_delivery(&mut self, route: Route) {
        self.balance -= match route {
            Route::Node => DIRECT_DELIVERY_COST,
            Route::Manager => RELAYED_DELIVERY_COST,
        };
    }

    pub fn charge_opening(&mut self) {
        self.balance -= OPENING_COST;
    }

    pub fn is_used_up(&self) -> bool {
        self.balance <= 0.0
    }

    /// Returns how many of `waiting` streams can be opened, and with how many past lines each.
    pub fn affordable_streams(&self, waiting: usize) -> (usize, usize) {
        // A full balance must pay for a stream, however long its lines are.
        let min_cost = (OPENING_COST + MIN_TAIL * self.line_cost).min(MAX_BALANCE);
        let streams = waiting.min((self.balance / min_cost) as usize);
        // The rest of the balance pays for the deliveries.
        let for_lines = 0.8 * (self.balance / streams.max(1) as f64 - OPENING_COST);
        (streams, (for_lines / self.line_cost).clamp(1.0, MAX_TAIL) as usize)
    }
}

/// Divides the allowance for `elapsed` equally. What one service doesn't need goes to the others.
pub(super) fn refill<'s>(shares: impl Iterator<Item = &'s mut Share>, elapsed: Duration) {
    let mut shares = Vec::from_iter(shares.filter(|share| share.balance < MAX_BALANCE));
    shares.sort_unstable_by(|a, b| b.balance.total_cmp(&a.balance));
    let mut remaining = UNITS_PER_SECOND * elapsed.as_secs_f64();
    let count = shares.len();
    for (index, share) in shares.into_iter().enumerate() {
        let equal_part = remaining / (count - index) as f64;
        let balance = (share.balance + equal_part).min(MAX_BALANCE);
        remaining -= balance - share.balance;
        share.balance = balance;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the number of seconds of an hour in which each service was read. Each offers the
    /// given number of bytes in a second.
    fn seconds_read(offers: &[usize]) -> Vec<usize> {
        let mut shares = Vec::from_iter(offers.iter().map(|_| Share::default()));
        let mut seconds = vec![0; offers.len()];
        for _ in 0..3_600 {
            for (index, share) in shares.iter_mut().enumerate() {
                if !share.is_used_up() {
                    share.charge_delivery(Route::Manager);
                    share.charge_lines(1, offers[index]);
                    seconds[index] += 1;
                }
            }
            refill(shares.iter_mut(), SECOND);
        }
        seconds
    }

    #[test]
    fn flood_takes_nothing_from_a_quiet_service() {
        let seconds = seconds_read(&[100, 200_000, 200_000]);
        assert_eq!(seconds[0], 3_600);
        assert_eq!(seconds[1], seconds[2]);
        let bytes_per_second = (seconds[1] + seconds[2]) * 200_000 / 3_600;
        assert!((55_000..=65_000).contains(&bytes_per_second), "{bytes_per_second}");
    }

    #[test]
    fn service_with_huge_lines_is_read_again_after_a_pause() {
        let mut share = Share::default();
        share.charge_lines(1, 1 << 20);
        assert_eq!(share.affordable_streams(1).0, 0);
        refill([&mut share].into_iter(), 15 * SECOND);
        assert_eq!(share.affordable_streams(1), (1, 1));
    }
}
