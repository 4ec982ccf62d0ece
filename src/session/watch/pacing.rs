//! Adjusts polling intervals to the level of cluster and user activity.

use std::time::{Duration, Instant};

use super::Watch;
use crate::{
    cluster::Part,
    engine::Price,
    session::watch::{
        budget::{Budget, CALM, Pace, Rhythm, share_out},
        hot_services::Surprise,
        refusals::Refusals,
        usage::RequestKind,
    },
};

/// Builds a schedule. `busy` and `calm` are in milliseconds, and `longest` is in seconds.
const fn rhythm(busy: u64, calm: u64, longest: u64, weight: f64) -> Rhythm {
    Rhythm {
        busy: Duration::from_millis(busy),
        calm: Duration::from_millis(calm),
        longest: Duration::from_secs(longest),
        weight,
    }
}

pub(super) const PULSE: Rhythm = rhythm(2_000, 6_000, 60, 0.2);
/// Changed services are fetched within two seconds, no matter how busy the manager is.
const CHANGED: Rhythm = rhythm(2_000, 5_000, 2, 0.2);
const NODES: Rhythm = rhythm(3_000, 30_000, 60, 0.1);
const IN_VIEW: Rhythm = rhythm(700, 5_000, 20, 0.25);
const HOT: Rhythm = rhythm(900, 10_000, 30, 0.15);
const SWEEP: Rhythm = rhythm(10_000, 120_000, 900, 0.2);
/// Networks, secrets and configs are refreshed on events. Polling while the cluster is active
/// catches lost events, and an idle cluster is effectively never polled. A list is fetched within
/// two seconds of an event, no matter how expensive it is.
const OBJECTS: Rhythm = rhythm(60_000, 86_400_000, 2, 0.1);

/// The schedule for each request kind, in the order of [`RequestKind::ALL`].
pub(super) const RHYTHMS: [Rhythm; RequestKind::ALL.len()] =
    [PULSE, CHANGED, NODES, IN_VIEW, HOT, SWEEP, OBJECTS, OBJECTS, OBJECTS];

/// How long visible tasks are polled at the fast rate after a key press.
const ATTENTION: Duration = Duration::from_secs(30);

/// The interval in seconds of `watch -n2 docker service ls`, the baseline for skep's idle traffic.
/// That command sends two requests per refresh.
const WATCH: f64 = 2.0;
/// The fraction of the `watch` baseline that skep may use while idle. The margin leaves room for
/// the initial load, so that skep stays below the baseline in every minute.
const BELOW_WATCH: f64 = 0.7;
/// The fraction of the `watch` baseline that skep may use when there is no event stream.
const WITHOUT_EVENTS: f64 = 0.85;

impl Watch {
    pub(super) fn pace(&mut self, kind: RequestKind) -> &mut Pace {
        &mut self.paces[kind as usize]
    }

    pub(super) fn hurry(&mut self, kinds: &[RequestKind], now: Instant) {
        for kind in kinds {
            // Events trigger a retry of any rejected list except tasks, which is too large to
            // request that often.
            if Refusals::part(*kind) != Some(Part::Tasks) {
                self.refused.hurry(*kind);
            }
            self.pace(*kind).hurry(now);
        }
    }

    /// Records the cost of a response and redistributes the budget.
    pub(super) fn paid(&mut self, kind: RequestKind, price: Price, now: Instant) {
        if price.time.is_zero() {
            // Without a response, there is no cost or latency to measure.
            return self.pace(kind).skip(now);
        }
        self.quickest = self.quickest.min(price.time);
        // Subtract network latency, but always attribute some of the time to the manager.
        let time = (price.time.saturating_sub(self.quickest)).max(price.time / 8);
        let price = Price { time, ..price };
        self.meter.add(kind, price);
        self.pace(kind).done(price, now);
        if kind == RequestKind::Pulse {
            self.counted = price.bytes;
        }
        self.share_out(now);
    }

    /// Returns true if the user pressed a key recently.
    pub(super) fn is_attended(&self, now: Instant) -> bool {
        self.attended.is_some_and(|at| now.duration_since(at) < ATTENTION)
    }

    /// Distributes the budget among the request kinds.
    ///
    /// Without recent key presses or external changes, the budget is capped below the cost of
    /// `watch docker service ls`. Crash-looping and pending tasks do not lift the cap.
    pub(super) fn share_out(&mut self, now: Instant) {
        let share = if self.feed.is_open() { BELOW_WATCH } else { WITHOUT_EVENTS };
        let watch = self.counted as f64 / WATCH * share;
        let is_changed = self.prompted.is_some_and(|at| now.duration_since(at) < CALM);
        let is_free = self.is_attended(now) || is_changed || self.counted == 0;
        let (rate, least) = if is_free {
            (self.budget.rate, 0)
        } else {
            (self.budget.rate.min(watch), self.counted / 2)
        };
        let anew = (is_free != std::mem::replace(&mut self.is_free, is_free)).then_some(now);
        for kind in RequestKind::ALL {
            // Changed services must be fetched promptly, so their small responses are not rounded
            // up.
            self.pace(kind).count_at_least(if kind == RequestKind::Changed { 0 } else { least });
        }
        let mut paces: Vec<&mut Pace> = self.paces.iter_mut().collect();
        share_out(Budget { rate, ..self.budget }, &mut paces, anew);
    }

    /// Records an external change, which temporarily raises the budget and speeds up polling.
    pub(super) fn prompt(&mut self, now: Instant) {
        self.prompted = Some(now);
        self.share_out(now);
        self.stir(Surprise::FULL, now);
    }

    /// Speeds up all polling after a change. The more surprising the change, the longer this lasts.
    pub(super) fn stir(&mut self, surprise: Surprise, now: Instant) {
        if let Some(since) = now.checked_sub(CALM.mul_f64(1.0 - surprise.0)) {
            self.stirred = self.stirred.max(since);
        }
        self.rest(now);
    }

    /// Updates the polling intervals, which grow with the time since the last activity.
    pub(super) fn rest(&mut self, now: Instant) {
        let quiet = now.duration_since(self.stirred);
        for kind in RequestKind::ALL {
            // Changed services are fetched individually and nodes emit events, so the full task and
            // node lists are only a safety net and speed up less. The same applies to the full
            // service list unless the user is active.
            let is_net = matches!(kind, RequestKind::Sweep | RequestKind::Nodes)
                || kind == RequestKind::Pulse && !self.is_attended(now);
            let quiet = if is_net { quiet.max(CALM / 2) } else { quiet };
            self.pace(kind).rest(quiet, now);
        }
        if self.is_attended(now) {
            self.pace(RequestKind::InView).rest(Duration::ZERO, now);
        }
        if !self.feed.is_open() {
            self.pace(RequestKind::Pulse).rest(Duration::ZERO, now);
        }
        if self.feed.is_refused() {
            // Without events, polling is the only way to detect changes to these objects.
            for kind in [RequestKind::Nodes].into_iter().chain(RequestKind::OBJECTS) {
                self.pace(kind).rest(Duration::ZERO, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::watch::budget::Budget;

    /// This must hold regardless of the cost of the list and the number of events.
    #[test]
    fn object_lists_are_fetched_soon_after_an_event_and_rarely_otherwise() {
        let mut now = Instant::now();
        let mut pace = Pace::new(OBJECTS, Budget::default(), now);
        let price = Price { time: Duration::from_millis(500), ..Price::default() };
        for _ in 0..10 {
            pace.sent(now);
            pace.done(price, now);
            pace.hurry(now);
            let due = pace.due().expect("no request is in flight");
            assert!(due <= now + Duration::from_secs(2), "{:?}", due - now);
            now = due;
        }
        pace.rest(CALM, now);
        pace.sent(now);
        pace.done(price, now);
        let due = pace.due().expect("no request is in flight");
        assert!(due >= now + Duration::from_secs(3_600), "{:?}", due - now);
    }
}
