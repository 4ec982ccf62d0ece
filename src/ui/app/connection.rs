//! Connection state and data freshness, as presented in the UI.

use std::{borrow::Cow, time::Duration};

use crate::{
    cluster::{EntryLevel, Leaderless, MAX_ELECTION_TIME, Timestamp},
    text::format_duration_exact,
    triage::Severity,
    ui::app::cluster::Cluster,
};

/// The connection state shown to the user.
#[derive(Clone, Debug)]
pub enum ConnectionState {
    /// A connection attempt is in progress.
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
pub(in crate::ui) struct ConnectionHistory {
    /// The distinct disconnect reasons since the last stable connection.
    lost: Vec<String>,
    /// The time of the latest reconnect and the message to log if it proves stable.
    restored: Option<(Timestamp, String)>,
}

impl ConnectionHistory {
    /// Records a disconnect. Returns true if its reason is new and should be logged.
    pub fn lost(&mut self, reason: &str) -> bool {
        self.restored = None;
        let is_new = self.lost.iter().all(|logged| logged != reason);
        if is_new {
            // Some errors contain unique details, so the list must be bounded.
            self.lost.truncate(MAX_REASONS - 1);
            self.lost.insert(0, reason.to_owned());
        }
        is_new
    }

    /// Records a reconnect at time `at`.
    pub fn restored(&mut self, at: Timestamp, message: String) {
        self.restored = Some((at, message));
    }

    /// Takes the time and message of the latest reconnect once the connection is stable.
    fn take_stable_reconnect(&mut self, now: Timestamp) -> Option<(Timestamp, String)> {
        let reconnect = self.restored.take_if(|(at, _)| at.age(now) >= STABLE_AFTER)?;
        self.lost.clear();
        Some(reconnect)
    }
}

/// Seconds without updates after which the data is stale. Nodes are polled every three seconds.
const STALE_AFTER_SECS: u64 = 6;

/// The overall health of a cluster, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterHealth {
    Lost,
    Critical,
    Stale,
    /// The node, service or task list is unavailable.
    Unknown,
    Connecting,
    Warning,
    Ok,
}

impl Cluster {
    /// Summarizes the cluster's connection state and problems.
    pub(in crate::ui) fn health(&self) -> ClusterHealth {
        match (&self.connection.state, self.active_problems().map(|p| p.severity).max()) {
            (ConnectionState::Lost { .. }, _) => ClusterHealth::Lost,
            (ConnectionState::Connecting { .. }, _) => ClusterHealth::Connecting,
            _ if !self.is_live() => ClusterHealth::Stale,
            (_, Some(Severity::Critical)) => ClusterHealth::Critical,
            (_, Some(_)) => ClusterHealth::Warning,
            _ if self.unresponsive_list().is_some() => ClusterHealth::Stale,
            _ if self.model.store().unavailable().essential_names().is_some() => {
                ClusterHealth::Unknown
            }
            _ => ClusterHealth::Ok,
        }
    }

    /// Returns the state of the managers if the Swarm has no leader.
    pub(in crate::ui) fn leaderless(&self) -> Option<&Leaderless> {
        self.model
            .live()
            .leaderless()
            .filter(|_| matches!(self.connection.state, ConnectionState::Lost { .. }))
    }

    /// Adds a journal entry once a restored connection has proved stable.
    pub(in crate::ui) fn log_stable_reconnect(&mut self) {
        if let Some((at, message)) = self.connection.history.take_stable_reconnect(self.now) {
            self.add_journal_entry(at.add_nanos(self.connection.skew), message, EntryLevel::Good);
        }
    }

    /// Returns the reason for a lost connection, preferring lost quorum over the connection error.
    pub(in crate::ui) fn disconnect_reason(&self) -> Option<Cow<'_, str>> {
        let ConnectionState::Lost { reason, .. } = &self.connection.state else { return None };
        let Some(leaderless) = self.leaderless() else { return Some(reason.into()) };
        if let Some(quorum) = self.active_problems().find(|p| p.rule == "quorum-lost") {
            return Some((&quorum.message).into());
        }
        if leaderless.since.age(self.now.add_nanos(self.connection.skew)) < MAX_ELECTION_TIME {
            let timeout = format_duration_exact(MAX_ELECTION_TIME);
            return Some(format!("{reason}; leader election can take up to {timeout}").into());
        }
        Some(reason.into())
    }

    /// Returns the name of a list that the manager is not responding to, and for how long.
    pub(in crate::ui) fn unresponsive_list(&self) -> Option<(&'static str, Duration)> {
        let (part, since) = self.model.live().unavailable().unresponsive()?;
        Some((part.as_str(), since.age(self.now.add_nanos(self.connection.skew))))
    }

    pub fn is_read_only(&self) -> bool {
        self.settings.grant.is_none()
    }

    /// Returns true if the cluster is connected and has sent an update recently.
    pub fn is_live(&self) -> bool {
        matches!(self.connection.state, ConnectionState::Live { .. })
            && self.data_age().as_secs() < STALE_AFTER_SECS
    }

    /// Returns the time since the last update from the cluster.
    pub fn data_age(&self) -> std::time::Duration {
        self.connection.last_update.map_or(std::time::Duration::ZERO, |at| at.age(self.now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_connection_is_logged_once() {
        let at = |secs: i64| Timestamp::from_secs(1_000 + secs);
        let mut history = ConnectionHistory::default();
        assert!(history.lost("connection reset"));
        for secs in 0..60 {
            history.restored(at(secs), "reconnected".into());
            assert_eq!(history.take_stable_reconnect(at(secs + 1)), None);
            assert!(!history.lost("connection reset"), "the reason was already logged");
            assert_eq!(
                history.take_stable_reconnect(at(secs + 60)),
                None,
                "the connection is still down"
            );
        }
        assert!(history.lost("connection refused"), "a new reason should be logged");
        assert!(
            !history.lost("connection reset"),
            "alternating reasons should not be logged again"
        );
        history.restored(at(100), "reconnected".into());
        assert_eq!(history.take_stable_reconnect(at(115)), Some((at(100), "reconnected".into())));
        assert_eq!(
            history.take_stable_reconnect(at(130)),
            None,
            "a reconnect should be logged only once"
        );
        assert!(history.lost("connection refused"), "a stable connection should reset the reasons");
    }
}
