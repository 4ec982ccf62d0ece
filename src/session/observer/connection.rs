//! The state of the connection to a cluster, and its recent disconnects.

use std::time::Duration;

use skep_cluster::Timestamp;

use crate::{Generation, ManagerStatus, Usage};

/// What the session has reported about its connection to a cluster.
pub struct Connection {
    pub state: ConnectionState,
    /// The configured managers.
    pub managers: Vec<ManagerStatus>,
    /// The most recently connected endpoint.
    pub last_endpoint: Option<String>,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
    /// The local time of the last update from the cluster.
    pub last_update: Option<Timestamp>,
    /// The session's most recent report of its API and network usage.
    pub usage: Option<Box<Usage>>,
    pub(super) generation: Generation,
}

impl Connection {
    pub(super) fn new(endpoint: String) -> Self {
        Self {
            state: ConnectionState::Connecting { endpoint },
            managers: Vec::new(),
            last_endpoint: None,
            skew: 0,
            last_update: None,
            usage: None,
            generation: Generation::default(),
        }
    }

    /// Returns true if a connection is established, even if the manager has stopped responding.
    pub fn is_connected(&self) -> bool {
        matches!(self.state, ConnectionState::Live { .. })
    }

    /// Returns true if the connection was lost or could not be established.
    pub fn is_lost(&self) -> bool {
        matches!(self.state, ConnectionState::Lost { .. })
    }
}

/// Whether a cluster is connected. A reconnection attempt does not leave the `Lost` state.
#[derive(Clone, Debug)]
pub enum ConnectionState {
    /// The first connection attempt is in progress.
    Connecting {
        endpoint: String,
    },
    Live {
        endpoint: String,
    },
    /// The connection was lost or could not be established.
    Lost {
        /// The most recently tried endpoint.
        endpoint: String,
        reason: String,
        /// When the next attempt will be made.
        retry_at: Timestamp,
    },
}

/// How long a new connection must stay up before it is reported as restored.
const STABLE_AFTER: Duration = Duration::from_secs(15);

/// Maximum number of distinct disconnect reasons to remember.
const MAX_REASONS: usize = 8;

/// Tracks disconnects and reconnects so that a flapping connection is logged only once.
#[derive(Default)]
pub(super) struct ConnectionHistory {
    /// The distinct disconnect reasons since the last stable connection.
    reasons: Vec<String>,
    /// The time of the latest reconnect and the message to log if it proves stable.
    reconnect: Option<(Timestamp, String)>,
}

impl ConnectionHistory {
    /// Records a disconnect. Returns true if its reason is new and should be logged.
    pub fn record_disconnect(&mut self, reason: &str) -> bool {
        self.reconnect = None;
        let is_new = self.reasons.iter().all(|logged| logged != reason);
        if is_new {
            // Some errors contain unique details, so the list must be bounded.
            self.reasons.truncate(MAX_REASONS - 1);
            self.reasons.insert(0, reason.to_owned());
        }
        is_new
    }

    /// Records a reconnect at time `at`.
    pub fn record_reconnect(&mut self, at: Timestamp, message: String) {
        self.reconnect = Some((at, message));
    }

    /// Takes the time and message of the latest reconnect once the connection is stable.
    pub fn take_stable_reconnect(&mut self, now: Timestamp) -> Option<(Timestamp, String)> {
        let reconnect = self.reconnect.take_if(|(at, _)| at.age(now) >= STABLE_AFTER)?;
        self.reasons.clear();
        Some(reconnect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_connection_is_logged_once() {
        let at = |secs: i64| Timestamp::from_secs(1_000 + secs);
        let mut history = ConnectionHistory::default();
        assert!(history.record_disconnect("connection reset"));
        for secs in 0..60 {
            history.record_reconnect(at(secs), "reconnected".into());
            assert_eq!(history.take_stable_reconnect(at(secs + 1)), None);
            assert!(
                !history.record_disconnect("connection reset"),
                "the reason was already logged"
            );
            assert_eq!(
                history.take_stable_reconnect(at(secs + 60)),
                None,
                "the connection is still down"
            );
        }
        assert!(history.record_disconnect("connection refused"), "a new reason should be logged");
        assert!(
            !history.record_disconnect("connection reset"),
            "alternating reasons should not be logged again"
        );
        history.record_reconnect(at(100), "reconnected".into());
        assert_eq!(history.take_stable_reconnect(at(115)), Some((at(100), "reconnected".into())));
        assert_eq!(
            history.take_stable_reconnect(at(130)),
            None,
            "a reconnect should be logged only once"
        );
        assert!(
            history.record_disconnect("connection refused"),
            "a stable connection should reset the reasons"
        );
    }
}
