//! Rate limiting for polling requests.
//!
//! Each kind of request runs at its desired interval, unless that would exceed its share of the
//! manager's time or of the bandwidth.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use skep_engine::{ResponseCost, connect::Endpoint};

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
        Self::new(Self::DEFAULT_SHARE, false)
    }
}

impl Budget {
    /// Creates a budget from the user's settings.
    pub fn new(share: f64, low_bandwidth: bool) -> Self {
        Self {
            share,
            rate: if low_bandwidth { Self::LOW_BANDWIDTH_RATE } else { Self::DEFAULT_RATE },
        }
    }

    /// Adjusts the budget for `endpoint`. A Unix socket has no bandwidth limit, except in
    /// low-bandwidth mode.
    pub(crate) fn for_endpoint(self, endpoint: &Endpoint) -> Self {
        let is_limited = self.is_low_bandwidth() || !matches!(endpoint, Endpoint::Unix(_));
        Self { rate: if is_limited { self.rate } else { f64::INFINITY }, ..self }
    }

    pub(crate) fn is_low_bandwidth(self) -> bool {
        self.rate < Self::DEFAULT_RATE
    }

    /// Returns the period within which `work` takes no more than the budget's share of the time.
    pub(crate) fn time_to_cover(self, work: Duration) -> Duration {
        Duration::try_from_secs_f64(work.as_secs_f64() / self.share).unwrap_or(Duration::MAX)
    }

    /// The default fraction of the manager's time.
    pub const DEFAULT_SHARE: f64 = 0.05;
    /// The default bandwidth limit for network connections, in bytes per second.
    pub const DEFAULT_RATE: f64 = 128.0 * 1024.0;
    /// The bandwidth limit with `--low-bandwidth`, in bytes per second.
    pub const LOW_BANDWIDTH_RATE: f64 = 6.0 * 1024.0;
}

/// The polling intervals and budget weight of one kind of request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PollSchedule {
    /// The interval while the cluster is active.
    pub active: Duration,
    /// The interval while the cluster is idle.
    pub idle: Duration,
    /// The longest delay that the budget can impose. skep must keep polling a manager that has
    /// become slow during an outage.
    pub max_interval: Duration,
    /// The relative share that this kind gets when the budget can't cover all requests.
    pub weight: f64,
}

/// Schedules one kind of request within its share of the budget.
///
/// Each response advances [`Pacer::paid_until`] by the time that the budget needs to cover its
/// cost, and regular polling waits until then. An expedited request may borrow one request ahead. A
/// change is therefore fetched immediately, and the next regular poll is delayed to compensate.
#[derive(Debug)]
pub(crate) struct Pacer {
    schedule: PollSchedule,
    /// The desired interval at the current level of activity.
    desired_interval: Duration,
    /// The bandwidth limit in bytes per second.
    rate: f64,
    /// The minimum number of bytes that a response is charged for.
    min_bytes: u64,
    /// The fraction of due requests that are expected to be sent rather than skipped.
    utilization: f64,
    share: f64,
    /// The costs of the most recent requests.
    recent_costs: VecDeque<ResponseCost>,
    due: Instant,
    /// The time at which the budget will have covered all requests so far.
    paid_until: Instant,
    in_flight_since: Option<Instant>,
    last_sent: Instant,
    /// Whether a change occurred while a request was in flight, so that its response may be stale.
    needs_refetch: bool,
}

/// How long a cluster must go without changes to count as idle.
pub(crate) const IDLE_AFTER: Duration = Duration::from_secs(20);

/// The number of recent costs to store. The lowest time is used, because time spent waiting for a
/// busy manager is not load caused by skep.
const COST_HISTORY_LEN: usize = 5;
/// The minimum interval between requests triggered by opening a view. It prevents a held key from
/// sending a request for every row.
const MIN_VIEW_INTERVAL: Duration = Duration::from_millis(150);

impl Pacer {
    /// Creates a pacer whose first request is due immediately.
    pub fn new(schedule: PollSchedule, budget: Budget, now: Instant) -> Self {
        Self {
            schedule,
            desired_interval: schedule.active,
            rate: budget.rate * schedule.weight,
            min_bytes: 0,
            utilization: 1.0,
            share: budget.share * schedule.weight,
            recent_costs: VecDeque::with_capacity(COST_HISTORY_LEN),
            due: now,
            paid_until: now,
            in_flight_since: None,
            last_sent: now,
            needs_refetch: false,
        }
    }

    /// Returns true if a request should be sent now.
    pub fn is_due(&self, now: Instant) -> bool {
        self.in_flight_since.is_none() && now >= self.due
    }

    /// Returns true if a request is due within half of `other`'s interval.
    pub fn is_due_with(&self, other: &Self, now: Instant) -> bool {
        self.is_due(now + other.desired_interval / 2)
    }

    /// Returns when the next request is due, or `None` while one is in flight.
    pub fn due(&self) -> Option<Instant> {
        self.in_flight_since.is_none().then_some(self.due)
    }

    /// Returns true if a request is in flight.
    pub fn is_in_flight(&self) -> bool {
        self.in_flight_since.is_some()
    }

    /// Returns when the request in flight was sent.
    pub fn sent_at(&self) -> Option<Instant> {
        self.in_flight_since
    }

    /// Records that a request was sent.
    pub fn in_flight_since(&mut self, now: Instant) {
        self.in_flight_since = Some(now);
        self.last_sent = now;
    }

    /// Records a response and schedules the next request.
    pub fn record_response(&mut self, price: ResponseCost, now: Instant) {
        self.in_flight_since = None;
        // A skipped request is free and does not predict the cost of the next one.
        if !price.time.is_zero() {
            if self.recent_costs.len() == COST_HISTORY_LEN {
                self.recent_costs.pop_front();
            }
            self.recent_costs.push_back(price);
            // Allow a debt of two intervals. A cap of one would forgive the cost of
            // every expedited request.
            self.paid_until = (self.paid_until.max(now) + self.payback_time())
                .min(now + 2 * self.schedule.max_interval);
        }
        self.due = (now + self.desired_interval)
            .max(self.paid_until.min(now + self.schedule.max_interval));
        if std::mem::take(&mut self.needs_refetch) {
            self.expedite(now);
        }
    }

    /// Skips a request that is unnecessary or already covered by another request.
    pub fn skip(&mut self, now: Instant) {
        self.record_response(ResponseCost::default(), now);
    }

    /// Defers the next request until the given time.
    pub fn defer(&mut self, until: Instant) {
        self.due = until;
    }

    /// Makes a request due immediately after a change, unless a recent request has already borrowed
    /// from the budget.
    pub fn expedite(&mut self, now: Instant) {
        if self.in_flight_since.is_some() {
            self.needs_refetch = true;
            return;
        }
        self.due = self.due.min(self.earliest_borrow(now));
    }

    /// Makes the next request due at `at`, or later if a recent request has already borrowed from
    /// the budget.
    pub fn request_at(&mut self, at: Instant) {
        self.due = self.earliest_borrow(at);
    }

    /// Returns the first time, no earlier than `from`, at which a request may borrow
    /// from the budget.
    fn earliest_borrow(&self, from: Instant) -> Instant {
        self.paid_until.checked_sub(self.payback_time()).map_or(from, |at| at.max(from))
    }

    /// Schedules a prompt retry after a failure.
    pub fn retry(&mut self, now: Instant) {
        self.due = self.due.min(now + self.schedule.active);
    }

    /// Makes a request due regardless of the budget, because the user opened a view that needs it.
    pub fn expedite_for_view(&mut self, now: Instant) {
        if self.in_flight_since.is_some() {
            self.needs_refetch = true;
            self.paid_until = now;
            return;
        }
        let spacing = MIN_VIEW_INTERVAL.max(self.cost().time * 4);
        self.due = self.due.min((self.last_sent + spacing).max(now));
    }

    /// Scales the interval from the active rate to the idle rate as
    /// `idle_time` approaches [`IDLE_AFTER`].
    pub fn update_interval(&mut self, idle_time: Duration, now: Instant) {
        let idle_fraction = (idle_time.as_secs_f64() / IDLE_AFTER.as_secs_f64()).min(1.0);
        let slowdown = self.schedule.idle.as_secs_f64() / self.schedule.active.as_secs_f64();
        self.set_interval(self.schedule.active.mul_f64(slowdown.powf(idle_fraction)), now);
    }

    /// Sets the desired interval. A shorter interval also advances the next request.
    pub fn set_interval(&mut self, desired_interval: Duration, now: Instant) {
        if desired_interval < self.desired_interval {
            self.due =
                self.due.min((self.last_sent + desired_interval).max(self.paid_until).max(now));
        }
        self.desired_interval = desired_interval;
    }

    /// Sets the minimum number of bytes that a response is charged for.
    pub fn set_min_bytes(&mut self, bytes: u64) {
        self.min_bytes = bytes;
    }

    /// Sets the fraction of due requests that are expected to be sent. The budget for the skipped
    /// ones goes to other kinds of request.
    pub fn set_utilization(&mut self, utilization: f64) {
        self.utilization = utilization;
    }

    /// Returns the budget needed to poll at the desired interval.
    fn demand(&self) -> Budget {
        let price = self.cost();
        let interval_secs = self.desired_interval.as_secs_f64();
        Budget {
            share: price.time.as_secs_f64() * self.utilization / interval_secs,
            rate: price.bytes as f64 * self.utilization / interval_secs,
        }
    }

    /// Assigns a new budget. If `reschedule_at` is set, the last request is charged again under the
    /// new budget and the next one is rescheduled.
    fn set_budget(&mut self, budget: Budget, reschedule_at: Option<Instant>) {
        self.share = budget.share;
        self.rate = budget.rate;
        if let Some(now) = reschedule_at
            .filter(|_| self.in_flight_since.is_none() && !self.recent_costs.is_empty())
        {
            self.paid_until = self.last_sent + self.payback_time();
            self.due = (self.last_sent + self.desired_interval).max(self.paid_until).max(now);
        }
    }

    /// Returns the effective polling interval, including any delay imposed by the budget.
    pub fn interval(&self) -> Duration {
        self.desired_interval.max(self.payback_time())
    }

    fn cost(&self) -> ResponseCost {
        // The tasks of a small service are listed quickly, which shows nothing about
        // a large service.
        let min_bytes = self.recent_costs.back().map_or(0, |last| last.bytes / 4);
        let comparable = self.recent_costs.iter().filter(|cost| cost.bytes >= min_bytes);
        let time = comparable.map(|cost| cost.time).min().unwrap_or_default();
        let bytes = self.recent_costs.back().map_or(0, |p| p.bytes.max(self.min_bytes));
        ResponseCost { time, bytes, ..ResponseCost::default() }
    }

    /// Returns the time that the budget needs to cover one request.
    fn payback_time(&self) -> Duration {
        let price = self.cost();
        let time = price.time.as_secs_f64() / self.share.max(1e-6);
        let transfer_time = price.bytes as f64 / self.rate.max(1.0);
        Duration::from_secs_f64(time.max(transfer_time).min(86_400.0))
            .min(self.schedule.max_interval)
    }
}

/// Distributes `budget` among `pacers`. Pass the current time as `reschedule_at` if the
/// budget has changed.
pub(crate) fn distribute_budget(
    budget: Budget,
    pacers: &mut [&mut Pacer],
    reschedule_at: Option<Instant>,
) {
    let allocate = |field: fn(Budget) -> f64| {
        let demands: Vec<_> =
            pacers.iter().map(|p| (field(p.demand()), p.schedule.weight)).collect();
        fair_shares(field(budget), &demands)
    };
    let shares = allocate(|budget| budget.share);
    let rates = allocate(|budget| budget.rate);
    for ((pacer, share), rate) in pacers.iter_mut().zip(shares).zip(rates) {
        pacer.set_budget(Budget { share, rate }, reschedule_at);
    }
}

/// Divides `total` among `(demand, weight)` pairs using weighted max-min fairness.
///
/// Whatever an entry does not need is shared among the others. The entry still keeps its own
/// allocation as headroom for urgent requests.
fn fair_shares(total: f64, demands: &[(f64, f64)]) -> Vec<f64> {
    let mut remaining = total;
    let mut unsatisfied: Vec<usize> = (0..demands.len()).collect();
    let mut shares = vec![0.0; demands.len()];
    loop {
        let weights: f64 = unsatisfied.iter().map(|i| demands[*i].1).sum();
        for i in &unsatisfied {
            shares[*i] = remaining * demands[*i].1 / weights.max(1e-9);
        }
        let (satisfied, greedy): (Vec<usize>, Vec<usize>) =
            unsatisfied.iter().partition(|i| demands[**i].0 <= shares[**i]);
        if satisfied.is_empty() || greedy.is_empty() {
            return shares;
        }
        remaining -= satisfied.iter().map(|i| demands[*i].0).sum::<f64>();
        unsatisfied = greedy;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Budget = Budget { share: 0.05, rate: f64::INFINITY };
    const SCHEDULE: PollSchedule = PollSchedule {
        active: Duration::from_secs(1),
        idle: Duration::from_secs(5),
        max_interval: Duration::from_secs(3_600),
        weight: 0.5,
    };

    fn cost(ms: u64) -> ResponseCost {
        ResponseCost { time: Duration::from_millis(ms), bytes: 1_000, ..ResponseCost::default() }
    }

    fn time_until_due(pacer: &Pacer, now: Instant) -> Duration {
        pacer.due().expect("no request is in flight").duration_since(now)
    }

    #[test]
    fn large_service_that_keeps_changing_stays_within_the_budget() {
        let large = ResponseCost { bytes: 5 << 20, ..cost(1_000) };
        for responses in [[large, large], [large, cost(2)]] {
            let start = Instant::now();
            let schedule = PollSchedule { max_interval: Duration::from_secs(30), ..SCHEDULE };
            let mut pacer = Pacer::new(schedule, BUDGET, start);
            let mut now = start;
            let mut busy = Duration::ZERO;
            for response in responses.into_iter().cycle().take(40) {
                pacer.in_flight_since(now);
                now += response.time;
                busy += response.time;
                pacer.record_response(response, now);
                pacer.expedite(now);
                now = pacer.due().unwrap();
            }
            assert!(
                busy.div_duration_f64(now - start) <= BUDGET.share,
                "{busy:?} of {:?}",
                now - start
            );
        }
    }

    #[test]
    fn expensive_request_is_throttled_and_expediting_borrows_from_budget() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        pacer.in_flight_since(now);
        assert!(!pacer.is_due(now));
        pacer.record_response(cost(1), now);
        assert_eq!(time_until_due(&pacer, now), Duration::from_secs(1));
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        pacer.in_flight_since(now);
        pacer.record_response(cost(1_000), now);
        assert_eq!(time_until_due(&pacer, now), Duration::from_secs(40), "1 s of work at 2.5%");
        pacer.expedite(now);
        assert_eq!(pacer.due(), Some(now), "a change is fetched immediately, regardless of cost");
        pacer.in_flight_since(now);
        pacer.record_response(cost(1_000), now);
        assert_eq!(
            time_until_due(&pacer, now),
            Duration::from_secs(80),
            "the next poll repays the debt"
        );
        pacer.expedite(now);
        assert_eq!(
            time_until_due(&pacer, now),
            Duration::from_secs(40),
            "expediting again must not exceed the budget"
        );
    }

    #[test]
    fn slow_outlier_is_ignored_and_interval_is_capped() {
        let now = Instant::now();
        let schedule = PollSchedule { max_interval: Duration::from_secs(10), ..SCHEDULE };
        let mut pacer = Pacer::new(schedule, BUDGET, now);
        for ms in [1, 1, 5_000] {
            pacer.in_flight_since(now);
            pacer.record_response(cost(ms), now);
        }
        assert_eq!(time_until_due(&pacer, now), Duration::from_secs(1));
        for _ in 0..10 {
            pacer.in_flight_since(now);
            pacer.record_response(cost(9_000), now);
        }
        assert_eq!(time_until_due(&pacer, now), Duration::from_secs(10));
        assert_eq!(pacer.interval(), Duration::from_secs(10));
    }

    #[test]
    fn change_during_request_triggers_another_request() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        pacer.in_flight_since(now);
        pacer.expedite(now);
        pacer.record_response(cost(2), now);
        assert_eq!(pacer.due(), Some(now));
    }

    #[test]
    fn opening_a_view_bypasses_budget_but_is_throttled() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        for _ in 0..5 {
            pacer.in_flight_since(now);
            pacer.record_response(cost(20), now);
        }
        pacer.expedite_for_view(now);
        assert_eq!(time_until_due(&pacer, now), MIN_VIEW_INTERVAL);
        assert!(pacer.is_due(now + MIN_VIEW_INTERVAL));
    }

    #[test]
    fn polling_slows_when_idle_and_speeds_up_on_activity() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        let mut requests = 0;
        let mut at = now;
        while at < now + IDLE_AFTER {
            pacer.update_interval(at - now, at);
            pacer.in_flight_since(at);
            pacer.record_response(cost(1), at);
            at = pacer.due().unwrap();
            requests += 1;
        }
        assert!((9..=11).contains(&requests), "expected about 10 requests, got {requests}");
        pacer.update_interval(IDLE_AFTER * 10, at);
        pacer.in_flight_since(at);
        pacer.record_response(cost(1), at);
        assert_eq!(time_until_due(&pacer, at), Duration::from_secs(5));
        let later = at + Duration::from_secs(3);
        pacer.update_interval(Duration::ZERO, later);
        assert!(pacer.is_due(later));
    }

    #[test]
    fn bandwidth_limit_delays_next_request() {
        let now = Instant::now();
        let budget = Budget { share: 1.0, rate: 100.0 };
        let mut pacer = Pacer::new(SCHEDULE, budget, now);
        pacer.in_flight_since(now);
        pacer.record_response(cost(1), now);
        assert_eq!(
            time_until_due(&pacer, now),
            Duration::from_secs(20),
            "1,000 bytes at 50 bytes/s"
        );
    }

    #[test]
    fn unused_budget_is_redistributed() {
        let now = Instant::now();
        let pacer_with_cost = |ms| {
            let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
            pacer.in_flight_since(now);
            pacer.record_response(cost(ms), now);
            pacer
        };
        let mut cheap = pacer_with_cost(2);
        let mut expensive = pacer_with_cost(500);
        distribute_budget(BUDGET, &mut [&mut cheap, &mut expensive], None);
        assert!((expensive.share - 0.048).abs() < 1e-9, "{}", expensive.share);
        assert_eq!(cheap.interval(), Duration::from_secs(1));
        let mut a = pacer_with_cost(500);
        let mut b = pacer_with_cost(500);
        distribute_budget(BUDGET, &mut [&mut a, &mut b], None);
        assert!((a.share - 0.025).abs() < 1e-9 && (b.share - 0.025).abs() < 1e-9);
    }

    #[test]
    fn bandwidth_is_shared_fairly_and_small_responses_are_rounded_up() {
        let now = Instant::now();
        let pacer_with_cost = |bytes| {
            let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
            pacer.in_flight_since(now);
            pacer.record_response(ResponseCost { bytes, ..cost(1) }, now);
            pacer
        };
        let mut small = pacer_with_cost(100);
        let mut large = pacer_with_cost(50_000);
        let budget = Budget { rate: 1_100.0, ..BUDGET };
        distribute_budget(budget, &mut [&mut small, &mut large], None);
        assert_eq!((small.interval(), large.interval()).1, Duration::from_secs(50));
        assert_eq!(small.interval(), Duration::from_secs(1));
        small.set_min_bytes(1_000);
        distribute_budget(budget, &mut [&mut small, &mut large], Some(now));
        assert!(small.interval() > Duration::from_millis(1_800), "{:?}", small.interval());

        small.set_min_bytes(0);

        // When the budget changes, the last request is charged again under the new budget.
        assert!(time_until_due(&large, now) > Duration::from_secs(50));
        distribute_budget(BUDGET, &mut [&mut small, &mut large], Some(now));
        assert_eq!(time_until_due(&large, now), Duration::from_secs(1));
    }

    #[test]
    fn budget_of_skipped_requests_goes_to_other_kinds() {
        let now = Instant::now();
        let [mut skipping, mut busy] = [(); 2].map(|()| {
            let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
            pacer.record_response(cost(1), now);
            pacer
        });
        let budget = Budget { rate: 500.0, ..BUDGET };
        distribute_budget(budget, &mut [&mut skipping, &mut busy], None);
        assert_eq!(busy.interval(), Duration::from_secs(4));
        skipping.set_utilization(0.0);
        distribute_budget(budget, &mut [&mut skipping, &mut busy], None);
        assert_eq!(busy.interval(), Duration::from_secs(2));
    }

    #[test]
    fn scheduled_requests_borrow_at_most_one_request_ahead() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        let delay = Duration::from_millis(150);
        for expected in [delay, delay, Duration::from_secs(40)] {
            pacer.request_at(now + delay);
            assert_eq!(time_until_due(&pacer, now), expected);
            pacer.in_flight_since(now);
            pacer.record_response(cost(1_000), now);
        }
    }

    #[test]
    fn unix_socket_is_rate_limited_only_in_low_bandwidth_mode() {
        let socket = Endpoint::Unix("/s".into());
        let tcp = "tcp://10.0.0.1:2375";
        let tcp = Endpoint::parse(tcp, None).expect("an endpoint");
        let rate = |budget: Budget, endpoint| budget.for_endpoint(endpoint).rate;
        assert!(rate(Budget::default(), &socket).is_infinite());
        assert!((rate(Budget::default(), &tcp) - Budget::DEFAULT_RATE).abs() < 1e-9);
        assert!((rate(Budget::new(0.05, true), &socket) - Budget::LOW_BANDWIDTH_RATE).abs() < 1e-9);
    }

    #[test]
    fn view_opened_during_request_is_fetched_right_after_it() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        for _ in 0..2 {
            pacer.in_flight_since(now);
            pacer.expedite_for_view(now);
            pacer.record_response(cost(1_000), now);
            assert_eq!(pacer.due(), Some(now), "earlier costs must not delay the request");
        }
    }

    #[test]
    fn failed_request_is_retried_soon_and_deferred_request_waits() {
        let now = Instant::now();
        let mut pacer = Pacer::new(SCHEDULE, BUDGET, now);
        pacer.in_flight_since(now);
        pacer.record_response(cost(1_000), now);
        pacer.retry(now);
        assert_eq!(time_until_due(&pacer, now), SCHEDULE.active);
        pacer.defer(now + Duration::from_secs(60));
        assert_eq!(time_until_due(&pacer, now), Duration::from_secs(60));
    }
}
