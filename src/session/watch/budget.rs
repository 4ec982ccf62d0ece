//! Rate limiting for polling requests.
//!
//! Each kind of request runs at its desired interval, unless that would exceed its share of the
//! manager's time or of the bandwidth.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use crate::{connect::Endpoint, engine::Price};

/// Limits on the load that skep causes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Budget {
    /// The fraction of the manager's time that all requests together may use.
    pub share: f64,
    /// The maximum average response traffic, in bytes per second.
    pub rate: f64,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(Self::SHARE, false)
    }
}

impl Budget {
    /// Creates a budget from the user's settings.
    pub fn new(share: f64, low_bandwidth: bool) -> Self {
        Self { share, rate: if low_bandwidth { Self::LOW_RATE } else { Self::RATE } }
    }

    /// Adjusts the budget for `endpoint`. A Unix socket has no bandwidth limit, except in
    /// low-bandwidth mode.
    pub(in crate::session) fn over(self, endpoint: &Endpoint) -> Self {
        let spare = self.rate < Self::RATE || !matches!(endpoint, Endpoint::Unix(_));
        Self { rate: if spare { self.rate } else { f64::INFINITY }, ..self }
    }

    /// The default fraction of the manager's time.
    pub const SHARE: f64 = 0.05;
    /// The default bandwidth limit for network connections, in bytes per second.
    pub const RATE: f64 = 128.0 * 1024.0;
    /// The bandwidth limit with `--low-bandwidth`, in bytes per second.
    pub const LOW_RATE: f64 = 6.0 * 1024.0;
}

/// The polling intervals and budget weight of one kind of request.
#[derive(Clone, Copy, Debug)]
pub(in crate::session) struct Rhythm {
    /// The interval while the cluster is active.
    pub busy: Duration,
    /// The interval while the cluster is idle.
    pub calm: Duration,
    /// The longest delay that the budget can impose. skep must keep polling a manager that has
    /// become slow during an outage.
    pub longest: Duration,
    /// The relative share that this kind gets when the budget can't cover all requests.
    pub weight: f64,
}

/// Schedules one kind of request within its share of the budget.
///
/// Each response advances [`Pace::paid`] by the time that the budget needs to cover its cost, and
/// regular polling waits until then. An expedited request may borrow one request ahead. A change is
/// therefore fetched immediately, and the next regular poll is delayed to compensate.
#[derive(Debug)]
pub(in crate::session) struct Pace {
    rhythm: Rhythm,
    /// The desired interval at the current level of activity.
    request: Duration,
    /// The bandwidth limit in bytes per second.
    rate: f64,
    /// The minimum number of bytes that a response is charged for.
    least: u64,
    share: f64,
    /// The costs of the most recent requests.
    prices: VecDeque<Price>,
    due: Instant,
    /// The time at which the budget will have covered all requests so far.
    paid: Instant,
    sent: Option<Instant>,
    last_sent: Instant,
    /// Whether a change occurred while a request was in flight, so that its response may be stale.
    again: bool,
}

/// How long a cluster must go without changes to count as idle.
pub(in crate::session) const CALM: Duration = Duration::from_secs(20);

/// The number of recent costs to store. The lowest time is used, because time spent waiting for a
/// busy manager is not load caused by skep.
const REMEMBERED: usize = 5;
/// The minimum interval between requests triggered by opening a view. It prevents a held key from
/// sending a request for every row.
const BETWEEN_VIEWS: Duration = Duration::from_millis(150);

impl Pace {
    /// Creates a pacer whose first request is due immediately.
    pub fn new(rhythm: Rhythm, budget: Budget, now: Instant) -> Self {
        Self {
            rhythm,
            request: rhythm.busy,
            rate: budget.rate * rhythm.weight,
            least: 0,
            share: budget.share * rhythm.weight,
            prices: VecDeque::with_capacity(REMEMBERED),
            due: now,
            paid: now,
            sent: None,
            last_sent: now,
            again: false,
        }
    }

    /// Returns true if a request should be sent now.
    pub fn is_due(&self, now: Instant) -> bool {
        self.sent.is_none() && now >= self.due
    }

    /// Returns true if a request is due within half of `other`'s interval.
    pub fn is_due_with(&self, other: &Self, now: Instant) -> bool {
        self.is_due(now + other.request / 2)
    }

    /// Returns when the next request is due, or `None` while one is in flight.
    pub fn due(&self) -> Option<Instant> {
        self.sent.is_none().then_some(self.due)
    }

    /// Returns true if a request is in flight.
    pub fn is_running(&self) -> bool {
        self.sent.is_some()
    }

    /// Returns when the request in flight was sent.
    pub fn sent_at(&self) -> Option<Instant> {
        self.sent
    }

    /// Records that a request was sent.
    pub fn sent(&mut self, now: Instant) {
        self.sent = Some(now);
        self.last_sent = now;
    }

    /// Records a response and schedules the next request.
    pub fn done(&mut self, price: Price, now: Instant) {
        self.sent = None;
        // A skipped request is free and does not predict the cost of the next one.
        if !price.time.is_zero() {
            if self.prices.len() == REMEMBERED {
                self.prices.pop_front();
            }
            self.prices.push_back(price);
            self.paid = (self.paid.max(now) + self.worth()).min(now + self.rhythm.longest);
        }
        self.due = (now + self.request).max(self.paid);
        if std::mem::take(&mut self.again) {
            self.hurry(now);
        }
    }

    /// Skips a request that is unnecessary or already covered by another request.
    pub fn skip(&mut self, now: Instant) {
        self.done(Price::default(), now);
    }

    /// Defers the next request until the given time.
    pub fn put_off(&mut self, until: Instant) {
        self.due = until;
    }

    /// Makes a request due immediately after a change, unless a recent request has already borrowed
    /// from the budget.
    pub fn hurry(&mut self, now: Instant) {
        if self.sent.is_some() {
            self.again = true;
            return;
        }
        let ahead = self.paid.checked_sub(self.worth()).unwrap_or(now);
        self.due = self.due.min(ahead.max(now));
    }

    /// Schedules a prompt retry after a failure.
    pub fn retry(&mut self, now: Instant) {
        self.due = self.due.min(now + self.rhythm.busy);
    }

    /// Makes a request due regardless of the budget, because the user opened a view that needs it.
    pub fn open(&mut self, now: Instant) {
        if self.sent.is_some() {
            self.again = true;
            self.paid = now;
            return;
        }
        let spacing = BETWEEN_VIEWS.max(self.price().time * 4);
        self.due = self.due.min((self.last_sent + spacing).max(now));
    }

    /// Scales the interval from the active rate to the idle rate as `quiet` approaches [`CALM`].
    pub fn rest(&mut self, quiet: Duration, now: Instant) {
        let part = (quiet.as_secs_f64() / CALM.as_secs_f64()).min(1.0);
        let slower = self.rhythm.calm.as_secs_f64() / self.rhythm.busy.as_secs_f64();
        let request = self.rhythm.busy.mul_f64(slower.powf(part));
        if request < self.request {
            self.due = self.due.min((self.last_sent + request).max(self.paid).max(now));
        }
        self.request = request;
    }

    /// Sets the minimum number of bytes that a response is charged for.
    pub fn count_at_least(&mut self, bytes: u64) {
        self.least = bytes;
    }

    /// Returns the budget needed to poll at the desired interval.
    fn need(&self) -> Budget {
        let (price, every) = (self.price(), self.request.as_secs_f64());
        Budget { share: price.time.as_secs_f64() / every, rate: price.bytes as f64 / every }
    }

    /// Assigns a new budget. If `anew` is set, the last request is charged again under the new
    /// budget and the next one is rescheduled.
    fn allot(&mut self, budget: Budget, anew: Option<Instant>) {
        (self.share, self.rate) = (budget.share, budget.rate);
        if let Some(now) = anew.filter(|_| self.sent.is_none() && !self.prices.is_empty()) {
            self.paid = self.last_sent + self.worth();
            self.due = (self.last_sent + self.request).max(self.paid).max(now);
        }
    }

    /// Returns the effective polling interval, including any delay imposed by the budget.
    pub fn interval(&self) -> Duration {
        self.request.max(self.worth())
    }

    fn price(&self) -> Price {
        let least = |part: fn(&Price) -> Duration| self.prices.iter().map(part).min();
        let time = least(|p| p.time).unwrap_or_default();
        let bytes = self.prices.back().map_or(0, |p| p.bytes.max(self.least));
        Price { time, bytes, ..Price::default() }
    }

    /// Returns the time that the budget needs to cover one request.
    fn worth(&self) -> Duration {
        let price = self.price();
        let time = price.time.as_secs_f64() / self.share.max(1e-6);
        let link = price.bytes as f64 / self.rate.max(1.0);
        Duration::from_secs_f64(time.max(link).min(86_400.0)).min(self.rhythm.longest)
    }
}

/// Distributes `budget` among `paces`. Pass the current time as `anew` if the budget has changed.
pub(in crate::session) fn share_out(
    budget: Budget,
    paces: &mut [&mut Pace],
    anew: Option<Instant>,
) {
    let of = |part: fn(Budget) -> f64| {
        let needs: Vec<_> = paces.iter().map(|p| (part(p.need()), p.rhythm.weight)).collect();
        fair(part(budget), &needs)
    };
    let (shares, rates) = (of(|budget| budget.share), of(|budget| budget.rate));
    for ((pace, share), rate) in paces.iter_mut().zip(shares).zip(rates) {
        pace.allot(Budget { share, rate }, anew);
    }
}

/// Divides `all` among `(demand, weight)` pairs using weighted max-min fairness.
///
/// Whatever an entry does not need is shared among the others. The entry still keeps its own
/// allocation as headroom for urgent requests.
fn fair(all: f64, needs: &[(f64, f64)]) -> Vec<f64> {
    let mut left = all;
    let mut open: Vec<usize> = (0..needs.len()).collect();
    let mut fair = vec![0.0; needs.len()];
    loop {
        let weights: f64 = open.iter().map(|i| needs[*i].1).sum();
        for i in &open {
            fair[*i] = left * needs[*i].1 / weights.max(1e-9);
        }
        let (content, greedy): (Vec<usize>, Vec<usize>) =
            open.iter().partition(|i| needs[**i].0 <= fair[**i]);
        if content.is_empty() || greedy.is_empty() {
            return fair;
        }
        left -= content.iter().map(|i| needs[*i].0).sum::<f64>();
        open = greedy;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Budget = Budget { share: 0.05, rate: f64::INFINITY };
    const RHYTHM: Rhythm = Rhythm {
        busy: Duration::from_secs(1),
        calm: Duration::from_secs(5),
        longest: Duration::from_secs(3_600),
        weight: 0.5,
    };

    fn price(ms: u64) -> Price {
        Price { time: Duration::from_millis(ms), bytes: 1_000, ..Price::default() }
    }

    fn after(pace: &Pace, now: Instant) -> Duration {
        pace.due().expect("no request is in flight").duration_since(now)
    }

    #[test]
    fn expensive_request_is_throttled_and_expediting_borrows_from_budget() {
        let now = Instant::now();
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        pace.sent(now);
        assert!(!pace.is_due(now));
        pace.done(price(1), now);
        assert_eq!(after(&pace, now), Duration::from_secs(1));
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        pace.sent(now);
        pace.done(price(1_000), now);
        assert_eq!(after(&pace, now), Duration::from_secs(40), "1 s of work at 2.5%");
        pace.hurry(now);
        assert_eq!(pace.due(), Some(now), "a change is fetched immediately, regardless of cost");
        pace.sent(now);
        pace.done(price(1_000), now);
        assert_eq!(after(&pace, now), Duration::from_secs(80), "the next poll repays the debt");
        pace.hurry(now);
        assert_eq!(
            after(&pace, now),
            Duration::from_secs(40),
            "expediting again must not exceed the budget"
        );
    }

    #[test]
    fn slow_outlier_is_ignored_and_interval_is_capped() {
        let now = Instant::now();
        let rhythm = Rhythm { longest: Duration::from_secs(10), ..RHYTHM };
        let mut pace = Pace::new(rhythm, BUDGET, now);
        for ms in [1, 1, 5_000] {
            pace.sent(now);
            pace.done(price(ms), now);
        }
        assert_eq!(after(&pace, now), Duration::from_secs(1));
        for _ in 0..10 {
            pace.sent(now);
            pace.done(price(9_000), now);
        }
        assert_eq!(after(&pace, now), Duration::from_secs(10));
        assert_eq!(pace.interval(), Duration::from_secs(10));
    }

    #[test]
    fn change_during_request_triggers_another_request() {
        let now = Instant::now();
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        pace.sent(now);
        pace.hurry(now);
        pace.done(price(2), now);
        assert_eq!(pace.due(), Some(now));
    }

    #[test]
    fn opening_a_view_bypasses_budget_but_is_throttled() {
        let now = Instant::now();
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        for _ in 0..5 {
            pace.sent(now);
            pace.done(price(20), now);
        }
        pace.open(now);
        assert_eq!(after(&pace, now), BETWEEN_VIEWS);
        assert!(pace.is_due(now + BETWEEN_VIEWS));
    }

    #[test]
    fn polling_slows_when_idle_and_speeds_up_on_activity() {
        let now = Instant::now();
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        let mut asked = 0;
        let mut at = now;
        while at < now + CALM {
            pace.rest(at - now, at);
            pace.sent(at);
            pace.done(price(1), at);
            at = pace.due().unwrap();
            asked += 1;
        }
        assert!((9..=11).contains(&asked), "expected about 10 requests, got {asked}");
        pace.rest(CALM * 10, at);
        pace.sent(at);
        pace.done(price(1), at);
        assert_eq!(after(&pace, at), Duration::from_secs(5));
        let later = at + Duration::from_secs(3);
        pace.rest(Duration::ZERO, later);
        assert!(pace.is_due(later));
    }

    #[test]
    fn bandwidth_limit_delays_next_request() {
        let now = Instant::now();
        let budget = Budget { share: 1.0, rate: 100.0 };
        let mut pace = Pace::new(RHYTHM, budget, now);
        pace.sent(now);
        pace.done(price(1), now);
        assert_eq!(after(&pace, now), Duration::from_secs(20), "1,000 bytes at 50 bytes/s");
    }

    #[test]
    fn unused_budget_is_redistributed() {
        let now = Instant::now();
        let paid = |ms| {
            let mut pace = Pace::new(RHYTHM, BUDGET, now);
            pace.sent(now);
            pace.done(price(ms), now);
            pace
        };
        let (mut cheap, mut dear) = (paid(2), paid(500));
        share_out(BUDGET, &mut [&mut cheap, &mut dear], None);
        assert!((dear.share - 0.048).abs() < 1e-9, "{}", dear.share);
        assert_eq!(cheap.interval(), Duration::from_secs(1));
        let (mut a, mut b) = (paid(500), paid(500));
        share_out(BUDGET, &mut [&mut a, &mut b], None);
        assert!((a.share - 0.025).abs() < 1e-9 && (b.share - 0.025).abs() < 1e-9);
    }

    #[test]
    fn bandwidth_is_shared_fairly_and_small_responses_are_rounded_up() {
        let now = Instant::now();
        let paid = |bytes| {
            let mut pace = Pace::new(RHYTHM, BUDGET, now);
            pace.sent(now);
            pace.done(Price { bytes, ..price(1) }, now);
            pace
        };
        let (mut small, mut large) = (paid(100), paid(50_000));
        let budget = Budget { rate: 1_100.0, ..BUDGET };
        share_out(budget, &mut [&mut small, &mut large], None);
        assert_eq!((small.interval(), large.interval()).1, Duration::from_secs(50));
        assert_eq!(small.interval(), Duration::from_secs(1));
        small.count_at_least(1_000);
        share_out(budget, &mut [&mut small, &mut large], Some(now));
        assert!(small.interval() > Duration::from_millis(1_800), "{:?}", small.interval());

        small.count_at_least(0);

        // When the budget changes, the last request is charged again under the new budget.
        assert!(after(&large, now) > Duration::from_secs(50));
        share_out(BUDGET, &mut [&mut small, &mut large], Some(now));
        assert_eq!(after(&large, now), Duration::from_secs(1));
    }

    #[test]
    fn unix_socket_is_rate_limited_only_in_low_bandwidth_mode() {
        let (socket, tcp) = (Endpoint::Unix("/s".into()), "tcp://10.0.0.1:2375");
        let tcp = Endpoint::parse(tcp, None).expect("an endpoint");
        let rate = |budget: Budget, endpoint| budget.over(endpoint).rate;
        assert!(rate(Budget::default(), &socket).is_infinite());
        assert!((rate(Budget::default(), &tcp) - Budget::RATE).abs() < 1e-9);
        assert!((rate(Budget::new(0.05, true), &socket) - Budget::LOW_RATE).abs() < 1e-9);
    }

    #[test]
    fn view_opened_during_request_is_fetched_right_after_it() {
        let now = Instant::now();
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        for _ in 0..2 {
            pace.sent(now);
            pace.open(now);
            pace.done(price(1_000), now);
            assert_eq!(pace.due(), Some(now), "earlier costs must not delay the request");
        }
    }

    #[test]
    fn failed_request_is_retried_soon_and_deferred_request_waits() {
        let now = Instant::now();
        let mut pace = Pace::new(RHYTHM, BUDGET, now);
        pace.sent(now);
        pace.done(price(1_000), now);
        pace.retry(now);
        assert_eq!(after(&pace, now), RHYTHM.busy);
        pace.put_off(now + Duration::from_secs(60));
        assert_eq!(after(&pace, now), Duration::from_secs(60));
    }
}
