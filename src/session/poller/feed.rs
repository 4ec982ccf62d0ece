//! An engine event stream that reopens automatically.
//!
//! Proxies close streams that are idle for a few minutes, which does not mean that the connection
//! is lost. The stream is reopened from its original start time, and duplicate events are dropped.
//! The engine replays at most 256 events. Older changes are picked up by the next list requests.

use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    time::{Duration, Instant},
};

use skep_base::backoff::Backoff;
use skep_cluster::{EngineEvent, Timestamp};
use skep_engine::{Engine, EngineError, EventStream};

use crate::access::clock::wall_clock;

/// The maximum number of events that the engine replays, and so the number to deduplicate against.
const MAX_REPLAYED_EVENTS: usize = 256;
/// A stream that stayed open for this long is reopened without backoff.
const STABLE_STREAM_AGE: Duration = Duration::from_secs(5);
/// The maximum plausible clock difference between managers, in nanoseconds.
const MAX_CLOCK_SKEW_NANOS: i64 = 3_600_000_000_000;

type OpeningStream = Pin<Box<dyn Future<Output = Result<EventStream, EngineError>> + Send>>;

enum FeedState {
    Open(EventStream, Instant),
    Opening(OpeningStream),
    /// Backing off until the given time.
    BackingOff(Instant),
    Forbidden,
}

pub(crate) enum FeedItem {
    Events(Vec<EngineEvent>),
    /// The stream was reopened. Lists must be refreshed in case events were missed.
    Reopened,
}

pub(crate) struct Feed {
    engine: Engine,
    since: Timestamp,
    /// The manager's clock minus the local clock, in nanoseconds.
    skew: i64,
    state: FeedState,
    recent: VecDeque<EngineEvent>,
    backoff: Backoff,
}

impl Feed {
    /// Opens the event stream. If events are forbidden, returns an inactive feed and the reason.
    pub async fn open(
        engine: Engine,
        since: Timestamp,
    ) -> Result<(Self, Option<String>), EngineError> {
        let (state, forbidden_reason) = match engine.events(since).await {
            Ok(stream) => (FeedState::Open(stream, Instant::now()), None),
            Err(error) if error.is_forbidden() => (FeedState::Forbidden, Some(error.brief())),
            // Polling finds every change without the stream.
            Err(error @ EngineError::SessionLimit { .. }) => {
                (FeedState::Forbidden, Some(error.brief()))
            }
            Err(error) => return Err(error),
        };
        let recent = VecDeque::new();
        let backoff = Backoff::default();
        let skew = wall_clock().nanos_until(since);
        Ok((Self { engine, since, skew, state, recent, backoff }, forbidden_reason))
    }

    /// Returns the time of the oldest event that the stream can deliver.
    pub fn since(&self) -> Timestamp {
        self.since
    }

    /// Returns true if the stream is currently open.
    pub fn is_open(&self) -> bool {
        matches!(self.state, FeedState::Open(..))
    }

    /// Returns true if the stream was reopened without backoff, so the replay covers the gap.
    pub fn is_steady(&self) -> bool {
        self.backoff.is_fresh()
    }

    /// Returns true if the endpoint forbids the event stream.
    pub fn is_forbidden(&self) -> bool {
        matches!(self.state, FeedState::Forbidden)
    }

    /// Waits for the next item. This method is cancel safe.
    ///
    /// # Errors
    /// Returns an error if the connection to the engine is lost, rather than just the stream.
    pub async fn next(&mut self) -> Result<FeedItem, EngineError> {
        loop {
            match &mut self.state {
                FeedState::Open(stream, opened_at) => match stream.next().await {
                    Ok(Some(events)) => return Ok(FeedItem::Events(self.deduplicate(events))),
                    // Reopening checks the engine, so don't report a lost connection yet.
                    Ok(None)
                    | Err(
                        EngineError::ConnectionLost { .. }
                        | EngineError::ClosedBeforeRequest { .. },
                    ) => {
                        if opened_at.elapsed() > STABLE_STREAM_AGE {
                            self.backoff = Backoff::default();
                            self.reopen();
                        } else {
                            self.back_off();
                        }
                    }
                    Err(error) => return Err(error),
                },
                FeedState::BackingOff(until) => {
                    tokio::time::sleep_until((*until).into()).await;
                    self.reopen();
                }
                FeedState::Opening(opening) => match opening.await {
                    Ok(stream) => {
                        self.state = FeedState::Open(stream, Instant::now());
                        return Ok(FeedItem::Reopened);
                    }
                    Err(error) if error.is_connection_error() => return Err(error),
                    Err(error) => {
                        tracing::debug!(%error, "failed to reopen the event stream");
                        self.back_off();
                    }
                },
                FeedState::Forbidden => std::future::pending().await,
            }
        }
    }

    fn back_off(&mut self) {
        self.state = FeedState::BackingOff(Instant::now() + self.backoff.next_delay());
    }

    /// Starts reopening the stream. The engine is checked first, because it often reveals why the
    /// stream ended: the Swarm lost its leader, or the engine is shutting down.
    fn reopen(&mut self) {
        let engine = self.engine.clone();
        let since = self.since;
        self.state = FeedState::Opening(Box::pin(async move {
            engine.diagnose_stall().await?;
            engine.events(since).await
        }));
    }

    /// Drops duplicate events. An implausible timestamp (well before the stream started, or in the
    /// future) is replaced with the arrival time.
    fn deduplicate(&mut self, events: Vec<EngineEvent>) -> Vec<EngineEvent> {
        let mut new_events: Vec<_> =
            events.into_iter().filter(|e| !self.recent.contains(e)).collect();
        self.recent.extend(new_events.iter().cloned());
        let excess = self.recent.len().saturating_sub(MAX_REPLAYED_EVENTS);
        self.recent.drain(..excess);
        let now = wall_clock().add_nanos(self.skew);
        let plausible =
            self.since.add_nanos(-MAX_CLOCK_SKEW_NANOS)..=now.add_nanos(MAX_CLOCK_SKEW_NANOS);
        for event in new_events.iter_mut().filter(|event| !plausible.contains(&event.at)) {
            event.at = now;
        }
        new_events
    }
}

#[cfg(test)]
mod tests {
    use skep_engine::connect::{Connector, Endpoint};

    use super::*;

    fn feed() -> Feed {
        Feed {
            engine: Engine::new(Connector::new(Endpoint::Unix("/none".into()))),
            since: Timestamp::from_secs(1),
            skew: wall_clock().nanos_until(Timestamp::from_secs(1)),
            state: FeedState::Forbidden,
            recent: VecDeque::new(),
            backoff: Backoff::default(),
        }
    }

    fn events(offsets: std::ops::Range<usize>) -> Vec<EngineEvent> {
        let event = |at: usize| EngineEvent {
            at: Timestamp::from_secs(at as i64 + 1),
            kind: "service".into(),
            action: "update".into(),
            id: "web".into(),
            attributes: Vec::new(),
        };
        offsets.map(event).collect()
    }

    #[tokio::test]
    async fn implausible_event_time_is_replaced_with_arrival_time() {
        let since = wall_clock();
        let mut feed = Feed { since, skew: 0, ..feed() };
        for wrong in [Timestamp::from_secs(-5), since.add_nanos(2 * MAX_CLOCK_SKEW_NANOS)] {
            let event = EngineEvent { at: wrong, ..events(0..1).remove(0) };
            let received = feed.deduplicate(vec![event.clone()]);
            assert!(
                received[0].at >= since && received[0].at <= wall_clock(),
                "{}",
                received[0].at
            );
            assert_eq!(
                feed.deduplicate(vec![event]),
                [],
                "the replayed event is still a duplicate"
            );
        }
        let event = EngineEvent { at: since.add_nanos(5), ..events(0..1).remove(0) };
        assert_eq!(feed.deduplicate(vec![event.clone()]), [event]);
    }

    #[tokio::test]
    async fn replayed_events_are_delivered_once() {
        let mut feed = feed();
        assert_eq!(feed.deduplicate(events(0..3)).len(), 3);
        assert_eq!(
            feed.deduplicate(events(0..5)),
            events(3..5),
            "only the new events are delivered"
        );
        assert_eq!(feed.deduplicate(events(5..5 + MAX_REPLAYED_EVENTS)).len(), MAX_REPLAYED_EVENTS);
        let all = 5..5 + MAX_REPLAYED_EVENTS;
        assert_eq!(feed.deduplicate(events(all)), [], "a full replay is deduplicated");
        assert_eq!(feed.recent.len(), MAX_REPLAYED_EVENTS, "the history is bounded");
        assert!(feed.is_forbidden());
    }
}
