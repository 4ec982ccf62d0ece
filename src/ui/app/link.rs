//! Connection state and data freshness, as presented in the UI.

use std::{borrow::Cow, time::Duration};

use crate::{
    cluster::{ELECTION, Gravity, Leaderless, Timestamp},
    text::exact,
    triage::Severity,
    ui::app::cluster::Cluster,
};

/// The connection state shown to the user.
#[derive(Clone, Debug)]
pub enum LinkState {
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
        why: String,
        /// When the next attempt will be made.
        next: Timestamp,
    },
}

/// How long a new connection must stay up before it is reported as restored.
const HOLDS: Duration = Duration::from_secs(15);

/// Maximum number of distinct disconnect reasons to remember.
const REASONS: usize = 8;

/// Tracks disconnects and reconnects so that a flapping connection is logged only once.
#[derive(Default)]
pub(in crate::ui) struct LinkNews {
    /// The distinct disconnect reasons since the last stable connection.
    lost: Vec<String>,
    /// The time of the latest reconnect and the message to log if it proves stable.
    restored: Option<(Timestamp, String)>,
}

impl LinkNews {
    /// Records a disconnect. Returns true if its reason is new and should be logged.
    pub fn lost(&mut self, why: &str) -> bool {
        self.restored = None;
        let is_new = self.lost.iter().all(|told| told != why);
        if is_new {
            // Some errors contain unique details, so the list must be bounded.
            self.lost.truncate(REASONS - 1);
            self.lost.insert(0, why.to_owned());
        }
        is_new
    }

    /// Records a reconnect at time `at`.
    pub fn restored(&mut self, at: Timestamp, said: String) {
        self.restored = Some((at, said));
    }

    /// Takes the time and message of the latest reconnect once the connection is stable.
    fn held(&mut self, now: Timestamp) -> Option<(Timestamp, String)> {
        let told = self.restored.take_if(|(at, _)| at.age(now) >= HOLDS)?;
        self.lost.clear();
        Some(told)
    }
}

/// Seconds without updates after which the data is stale. Nodes are polled every three seconds.
const SILENCE: u64 = 6;

/// The overall health of a cluster, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterHealth {
    Lost,
    Critical,
    Silent,
    /// The node, service or task list is unavailable.
    Unknown,
    Connecting,
    Warning,
    Ok,
}

impl Cluster {
    /// Summarizes the cluster's connection state and problems.
    pub(in crate::ui) fn health(&self) -> ClusterHealth {
        match (&self.link.state, self.loud().map(|p| p.severity).max()) {
            (LinkState::Lost { .. }, _) => ClusterHealth::Lost,
            (LinkState::Connecting { .. }, _) => ClusterHealth::Connecting,
            _ if !self.is_live() => ClusterHealth::Silent,
            (_, Some(Severity::Critical)) => ClusterHealth::Critical,
            (_, Some(_)) => ClusterHealth::Warning,
            _ if self.silent_list().is_some() => ClusterHealth::Silent,
            _ if self.model.store.unread().unjudged().is_some() => ClusterHealth::Unknown,
            _ => ClusterHealth::Ok,
        }
    }

    /// Returns the state of the managers if the Swarm has no leader.
    pub(in crate::ui) fn leaderless(&self) -> Option<&Leaderless> {
        self.model.live().leaderless().filter(|_| matches!(self.link.state, LinkState::Lost { .. }))
    }

    /// Adds a journal entry once a restored connection has proved stable.
    pub(in crate::ui) fn tell_of_link(&mut self) {
        if let Some((at, said)) = self.link.news.held(self.now) {
            self.note(at.shifted(self.link.skew), said, Gravity::Good);
        }
    }

    /// Returns the reason for a lost connection, preferring lost quorum over the connection error.
    pub(in crate::ui) fn why_lost(&self) -> Option<Cow<'_, str>> {
        let LinkState::Lost { why, .. } = &self.link.state else { return None };
        let Some(leaderless) = self.leaderless() else { return Some(why.into()) };
        if let Some(quorum) = self.loud().find(|p| p.rule == "quorum-lost") {
            return Some((&quorum.message).into());
        }
        if leaderless.since.age(self.now.shifted(self.link.skew)) < ELECTION {
            let takes = exact(ELECTION);
            return Some(format!("{why}; leader election can take up to {takes}").into());
        }
        Some(why.into())
    }

    /// Returns the name of a list that the manager is not responding to, and for how long.
    pub(in crate::ui) fn silent_list(&self) -> Option<(&'static str, Duration)> {
        let (part, since) = self.model.live().unread().silent()?;
        Some((part.word(), since.age(self.now.shifted(self.link.skew))))
    }

    pub fn is_read_only(&self) -> bool {
        self.settings.grant.is_none()
    }

    /// Returns true if the cluster is connected and has sent an update recently.
    pub fn is_live(&self) -> bool {
        matches!(self.link.state, LinkState::Live { .. }) && self.data_age().as_secs() < SILENCE
    }

    /// Returns the time since the last update from the cluster.
    pub fn data_age(&self) -> std::time::Duration {
        self.link.last_heard.map_or(std::time::Duration::ZERO, |at| at.age(self.now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_connection_is_logged_once() {
        let at = |secs: i64| Timestamp::from_secs(1_000 + secs);
        let mut news = LinkNews::default();
        assert!(news.lost("connection reset"));
        for secs in 0..60 {
            news.restored(at(secs), "reconnected".into());
            assert_eq!(news.held(at(secs + 1)), None);
            assert!(!news.lost("connection reset"), "the reason was already logged");
            assert_eq!(news.held(at(secs + 60)), None, "the connection is still down");
        }
        assert!(news.lost("connection refused"), "a new reason should be logged");
        assert!(!news.lost("connection reset"), "alternating reasons should not be logged again");
        news.restored(at(100), "reconnected".into());
        assert_eq!(news.held(at(115)), Some((at(100), "reconnected".into())));
        assert_eq!(news.held(at(130)), None, "a reconnect should be logged only once");
        assert!(news.lost("connection refused"), "a stable connection should reset the reasons");
    }
}
