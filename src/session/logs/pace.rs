//! Keeps the readers of several logs at about the same timestamp.
//!
//! A merge by time must hold each line until the slowest log has reached it. Without a common pace,
//! it would hold most of the other logs in memory.

use std::collections::HashMap;

use tokio::sync::watch;

use crate::protocol::LogSourceId;

/// The position of each log that is being read.
#[derive(Default)]
pub(super) struct Pace(watch::Sender<HashMap<LogSourceId, i64>>);

/// A log for which the others wait until this value is dropped.
pub(super) struct PacedLog<'p> {
    pace: &'p Pace,
    source: LogSourceId,
}

impl Pace {
    /// Adds a log that is already open. An unopened log could deadlock, by waiting for the SSH
    /// session of a paused log.
    pub fn join(&self, source: &LogSourceId) -> PacedLog<'_> {
        self.0.send_modify(|positions| _ = positions.insert(source.clone(), 0));
        PacedLog { pace: self, source: source.clone() }
    }
}

impl PacedLog<'_> {
    /// Waits until all other logs have reached `position`. The slowest log never waits.
    pub async fn advance_to(&self, position: i64) {
        let positions = &self.pace.0;
        positions.send_modify(|positions| _ = positions.insert(self.source.clone(), position));
        let _ = positions.subscribe().wait_for(|all| all.values().all(|at| *at >= position)).await;
    }
}

impl Drop for PacedLog<'_> {
    fn drop(&mut self) {
        self.pace.0.send_modify(|positions| _ = positions.remove(&self.source));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn log_that_is_ahead_waits_until_the_others_catch_up_or_end() {
        let pace = Pace::default();
        let [fast, slow, failing] =
            ["a", "b", "c"].map(|id| pace.join(&LogSourceId::Task(id.into())));
        let mut waiting = pin!(fast.advance_to(20));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        drop(failing);
        assert_eq!(slow.advance_to(10).now_or_never(), Some(()));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        assert_eq!(slow.advance_to(20).now_or_never(), Some(()));
        assert_eq!(waiting.now_or_never(), Some(()));
    }
}
