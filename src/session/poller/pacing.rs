//! Adjusts polling intervals to the level of cluster and user activity.

use std::time::{Duration, Instant};

use skep_cluster::StatePart;
use skep_engine::ResponseCost;

use super::Poller;
use crate::poller::{
    budget::{Budget, IDLE_AFTER, Pacer, PollSchedule, distribute_budget},
    hot_services::Surprise,
    refusals::Refusals,
    usage::RequestKind,
};

/// Builds a schedule. `active` and `idle` are in milliseconds, and `max_interval` is in seconds.
const fn schedule(active: u64, idle: u64, max_interval: u64, weight: f64) -> PollSchedule {
    PollSchedule {
        active: Duration::from_millis(active),
        idle: Duration::from_millis(idle),
        max_interval: Duration::from_secs(max_interval),
        weight,
    }
}

/// The pulse finds crashes on nodes that skep is not connected to. The idle interval equals
/// Docker's default restart delay, which is how long a crashed task is missing from the counts.
pub(super) const PULSE: PollSchedule = schedule(2_000, 5_000, 60, 0.2);
/// The pulse's interval after a task has failed, when more failures are likely.
const INCIDENT_PULSE_INTERVAL: Duration = Duration::from_secs(1);
/// Changed services are fetched within two seconds, no matter how busy the manager is.
const CHANGED: PollSchedule = schedule(2_000, 5_000, 2, 0.2);
const NODES: PollSchedule = schedule(3_000, 30_000, 60, 0.1);
const IN_VIEW: PollSchedule = schedule(700, 5_000, 20, 0.25);
const HOT: PollSchedule = schedule(900, 10_000, 30, 0.15);
/// Exits trigger these requests, so the interval only determines how much budget they reserve. The
/// budget may delay them for minutes, because regular polling finds the same changes.
const EXITED: PollSchedule = schedule(10_000, 10_000, 900, 0.25);
const SWEEP: PollSchedule = schedule(10_000, 120_000, 900, 0.2);
/// Networks, secrets and configs are refreshed on events. Polling while the cluster is active
/// catches lost events, and an idle cluster is effectively never polled. A list is fetched within
/// two seconds of an event, no matter how expensive it is.
const OBJECTS: PollSchedule = schedule(60_000, 86_400_000, 2, 0.1);
/// No event reports a lost peer, so this small request is repeated even while the cluster is idle.
const PEERS: PollSchedule = schedule(45_000, 45_000, 120, 0.05);

/// The schedule for each request kind, in the order of [`RequestKind::ALL`].
pub(super) const SCHEDULES: [PollSchedule; RequestKind::ALL.len()] =
    [PULSE, CHANGED, NODES, IN_VIEW, HOT, EXITED, SWEEP, OBJECTS, OBJECTS, OBJECTS, PEERS];

/// How long visible tasks are polled at the fast rate after a key press.
const USER_ACTIVE_WINDOW: Duration = Duration::from_secs(30);

/// The interval in seconds of `watch -n2 docker service ls`, the baseline for skep's idle traffic.
/// That command sends two requests per refresh.
const BASELINE_INTERVAL_SECS: f64 = 2.0;
/// The fraction of the `watch` baseline that skep may use while idle. The margin leaves room for
/// the initial load, so that skep stays below the baseline in every minute.
const IDLE_BASELINE_SHARE: f64 = 0.7;
/// The fraction of the `watch` baseline that skep may use when there is no event stream.
const IDLE_BASELINE_SHARE_WITHOUT_EVENTS: f64 = 0.85;

/// Returns the fraction of due requests of this kind that have something to fetch.
///
/// In a quiet cluster, reserving budget for requests that are skipped would slow down the pulse.
fn utilization(kind: RequestKind, is_quiet: bool, has_recent_exit: bool) -> f64 {
    match kind {
        RequestKind::Exited if !has_recent_exit => 0.0,
        RequestKind::Changed | RequestKind::Hot if is_quiet => 0.0,
        // The visible tasks of a settled service are fetched only every second time.
        RequestKind::InView if is_quiet => 0.5,
        _ => 1.0,
    }
}

impl Poller {
    pub(super) fn pacer(&mut self, kind: RequestKind) -> &mut Pacer {
        &mut self.pacers[kind as usize]
    }

    pub(super) fn expedite(&mut self, kinds: &[RequestKind], now: Instant) {
        for kind in kinds {
            // Events trigger a retry of any rejected list except tasks, which is too large to
            // request that often.
            if Refusals::part(*kind) != Some(StatePart::Tasks) {
                self.refusals.expedite(*kind);
            }
            self.pacer(*kind).expedite(now);
        }
    }

    /// Records the cost of a response and redistributes the budget.
    pub(super) fn record_cost(&mut self, kind: RequestKind, cost: ResponseCost, now: Instant) {
        if cost.time.is_zero() {
            // Without a response, there is no cost or latency to measure.
            return self.pacer(kind).skip(now);
        }
        self.min_round_trip = self.min_round_trip.min(cost.time);
        // Subtract network latency, but always attribute some of the time to the manager.
        let time = (cost.time.saturating_sub(self.min_round_trip)).max(cost.time / 8);
        let cost = ResponseCost { time, ..cost };
        self.meter.add(kind, cost);
        self.pacer(kind).record_response(cost, now);
        if kind == RequestKind::Pulse {
            self.service_list_bytes = cost.bytes;
        }
        self.rebalance_budget(now);
    }

    /// Returns true if the user pressed a key recently.
    pub(super) fn is_user_active(&self, now: Instant) -> bool {
        self.last_keypress.is_some_and(|at| now.duration_since(at) < USER_ACTIVE_WINDOW)
    }

    /// Returns true if a task has failed recently and the cluster is not off screen.
    fn is_following_incident(&self, now: Instant) -> bool {
        !self.is_background && self.hot_services.has_recent_failure(now)
    }

    /// Distributes the budget among the request kinds.
    ///
    /// Without recent key presses, external changes or task failures, the budget is capped below
    /// the cost of `watch docker service ls`.
    pub(super) fn rebalance_budget(&mut self, now: Instant) {
        let share = if self.feed.is_open() {
            IDLE_BASELINE_SHARE
        } else {
            IDLE_BASELINE_SHARE_WITHOUT_EVENTS
        };
        let idle_rate = self.service_list_bytes as f64 / BASELINE_INTERVAL_SECS * share;
        let has_recent_change =
            self.last_external_change.is_some_and(|at| now.duration_since(at) < IDLE_AFTER);
        let has_full_budget = self.is_user_active(now)
            || has_recent_change
            || self.is_following_incident(now)
            || self.service_list_bytes == 0;
        let (rate, min_bytes) = if has_full_budget {
            (self.budget.rate, 0)
        } else {
            (self.budget.rate.min(idle_rate), self.service_list_bytes / 2)
        };
        let reschedule_at = (has_full_budget
            != std::mem::replace(&mut self.has_full_budget, has_full_budget))
        .then_some(now);
        let is_quiet = !has_full_budget && self.hot_services.is_quiet(now);
        let has_recent_exit = self.pending_exits.has_recent_exit(now);
        for kind in RequestKind::ALL {
            self.pacer(kind).set_utilization(utilization(kind, is_quiet, has_recent_exit));
            // Changed services must be fetched promptly, so their small responses are
            // not rounded up.
            self.pacer(kind).set_min_bytes(if kind == RequestKind::Changed {
                0
            } else {
                min_bytes
            });
        }
        let mut pacers: Vec<&mut Pacer> = self.pacers.iter_mut().collect();
        distribute_budget(Budget { rate, ..self.budget }, &mut pacers, reschedule_at);
    }

    /// Records an external change, which temporarily raises the budget and speeds up polling.
    pub(super) fn record_external_change(&mut self, now: Instant) {
        self.last_external_change = Some(now);
        self.rebalance_budget(now);
        self.record_activity(Surprise::FULL, now);
    }

    /// Speeds up all polling after a change. The more surprising the change, the longer this lasts.
    pub(super) fn record_activity(&mut self, surprise: Surprise, now: Instant) {
        if let Some(since) = now.checked_sub(IDLE_AFTER.mul_f64(1.0 - surprise.0)) {
            self.last_activity = self.last_activity.max(since);
        }
        self.update_intervals(now);
    }

    /// Updates the polling intervals, which grow with the time since the last activity.
    pub(super) fn update_intervals(&mut self, now: Instant) {
        let idle_time = now.duration_since(self.last_activity);
        for kind in RequestKind::ALL {
            // Changed services are fetched individually and nodes emit events, so the full task and
            // node lists are only a safety net and speed up less. The same applies to the full
            // service list unless the user is active.
            let is_safety_net = matches!(kind, RequestKind::Sweep | RequestKind::Nodes)
                || kind == RequestKind::Pulse && !self.is_user_active(now);
            let idle_time = if is_safety_net { idle_time.max(IDLE_AFTER / 2) } else { idle_time };
            self.pacer(kind).update_interval(idle_time, now);
        }
        if self.is_user_active(now) {
            self.pacer(RequestKind::InView).update_interval(Duration::ZERO, now);
        }
        if !self.feed.is_open() {
            self.pacer(RequestKind::Pulse).update_interval(Duration::ZERO, now);
        }
        if self.is_following_incident(now) {
            self.pacer(RequestKind::Pulse).set_interval(INCIDENT_PULSE_INTERVAL, now);
        }
        if self.feed.is_forbidden() {
            // Without events, polling is the only way to detect changes to these objects.
            for kind in [RequestKind::Nodes].into_iter().chain(RequestKind::OBJECTS) {
                self.pacer(kind).update_interval(Duration::ZERO, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::poller::budget::Budget;

    /// The response sizes are those of a Swarm with 5 nodes and 20 services of 3 tasks.
    #[test]
    fn quiet_swarm_affords_the_idle_pulse_within_the_idle_budget() {
        let now = Instant::now();
        let service_list_bytes = 12_400_u64;
        let rate = service_list_bytes as f64 / BASELINE_INTERVAL_SECS * IDLE_BASELINE_SHARE;
        let budget = Budget { rate, ..Budget::default() };
        let mut pacers = RequestKind::ALL.map(|kind| {
            let bytes = match kind {
                RequestKind::Pulse => service_list_bytes,
                RequestKind::Nodes => 10_000,
                RequestKind::Sweep => 66_000,
                _ => service_list_bytes / 2,
            };
            let time = Duration::from_millis(1);
            let mut pacer = Pacer::new(SCHEDULES[kind as usize], budget, now);
            pacer.record_response(ResponseCost { time, bytes, ..ResponseCost::default() }, now);
            pacer.update_interval(IDLE_AFTER, now);
            pacer.set_utilization(utilization(kind, true, false));
            pacer
        });
        distribute_budget(budget, &mut pacers.each_mut(), None);
        assert_eq!(pacers[RequestKind::Pulse as usize].interval(), PULSE.idle);
    }

    /// This must hold regardless of the cost of the list and the number of events.
    #[test]
    fn object_lists_are_fetched_soon_after_an_event_and_rarely_otherwise() {
        let mut now = Instant::now();
        let mut pace = Pacer::new(OBJECTS, Budget::default(), now);
        let cost = ResponseCost { time: Duration::from_millis(500), ..ResponseCost::default() };
        for _ in 0..10 {
            pace.in_flight_since(now);
            pace.record_response(cost, now);
            pace.expedite(now);
            let due = pace.due().expect("no request is in flight");
            assert!(due <= now + Duration::from_secs(2), "{:?}", due - now);
            now = due;
        }
        pace.update_interval(IDLE_AFTER, now);
        pace.in_flight_since(now);
        pace.record_response(cost, now);
        let due = pace.due().expect("no request is in flight");
        assert!(due >= now + Duration::from_secs(3_600), "{:?}", due - now);
    }
}
