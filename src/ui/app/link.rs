//! The connection and the age of the data, as the screen shows them.

use std::{borrow::Cow, time::Duration};

use crate::{
    cluster::{ELECTION, Gravity, Leaderless, Timestamp},
    text::exact,
    triage::Severity,
    ui::app::cluster::Cluster,
};

/// The connection, as the screen shows it.
#[derive(Clone, Debug)]
pub enum LinkState {
    /// Trying for the first time, or again.
    Connecting {
        /// The endpoint that is tried.
        endpoint: String,
    },
    /// Live.
    Live {
        /// The endpoint in use.
        endpoint: String,
    },
    /// Gone.
    Lost {
        /// The endpoint that was tried last.
        endpoint: String,
        /// The reason.
        why: String,
        /// Time of the next try.
        next: Timestamp,
    },
}

/// A link that lasts so long is told as restored; one that is lost before was never.
const HOLDS: Duration = Duration::from_secs(15);

/// Reasons of losses that are remembered.
const REASONS: usize = 8;

/// Losses and returns of the link, for the journal: one that is lost again and again is told once.
#[derive(Default)]
pub(in crate::ui) struct LinkNews {
    /// Why it was lost, each reason once, until there is one that holds.
    lost: Vec<String>,
    /// Time of its return, and the text that tells it.
    restored: Option<(Timestamp, String)>,
}

impl LinkNews {
    /// Notes a loss. Returns whether it is to be told.
    pub fn lost(&mut self, why: &str) -> bool {
        self.restored = None;
        let is_new = self.lost.iter().all(|told| told != why);
        if is_new {
            // Some reasons are never the same twice.
            self.lost.truncate(REASONS - 1);
            self.lost.insert(0, why.to_owned());
        }
        is_new
    }

    /// Notes that there is a link again since `at`.
    pub fn restored(&mut self, at: Timestamp, said: String) {
        self.restored = Some((at, said));
    }

    /// The return of a link that holds by now, once, with its time.
    fn held(&mut self, now: Timestamp) -> Option<(Timestamp, String)> {
        let told = self.restored.take_if(|(at, _)| at.age(now) >= HOLDS)?;
        self.lost.clear();
        Some(told)
    }
}

/// Seconds after which data that does not come is called silent: nodes are asked every three.
const SILENCE: u64 = 6;

/// Health of a cluster, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterHealth {
    Lost,
    Critical,
    Silent,
    /// Nodes, services or tasks can't be read.
    Unknown,
    Connecting,
    Warning,
    Ok,
}

impl Cluster {
    /// Its link and its problems in one word.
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

    /// State of the managers while the Swarm has no leader.
    pub(in crate::ui) fn leaderless(&self) -> Option<&Leaderless> {
        self.model.live().leaderless().filter(|_| matches!(self.link.state, LinkState::Lost { .. }))
    }

    /// Tells the journal of a link that was restored and holds.
    pub(in crate::ui) fn tell_of_link(&mut self) {
        if let Some((at, said)) = self.link.news.held(self.now) {
            self.note(at.shifted(self.link.skew), said, Gravity::Good);
        }
    }

    /// Why nothing is heard, if the link is lost: that quorum is lost, or else what the link says.
    pub(in crate::ui) fn why_lost(&self) -> Option<Cow<'_, str>> {
        let LinkState::Lost { why, .. } = &self.link.state else { return None };
        let Some(leaderless) = self.leaderless() else { return Some(why.into()) };
        if let Some(quorum) = self.loud().find(|p| p.rule == "quorum-lost") {
            return Some((&quorum.message).into());
        }
        if leaderless.since.age(self.now.shifted(self.link.skew)) < ELECTION {
            let takes = exact(ELECTION);
            return Some(format!("{why}; an election ends within {takes}").into());
        }
        Some(why.into())
    }

    /// The list that is asked for in vain, and for how long.
    pub(in crate::ui) fn silent_list(&self) -> Option<(&'static str, Duration)> {
        let (part, since) = self.model.live().unread().silent()?;
        Some((part.word(), since.age(self.now.shifted(self.link.skew))))
    }

    /// Whether this cluster can't be written to.
    pub fn is_read_only(&self) -> bool {
        self.settings.grant.is_none()
    }

    /// Whether what is on the screen flows.
    pub fn is_live(&self) -> bool {
        matches!(self.link.state, LinkState::Live { .. }) && self.data_age().as_secs() < SILENCE
    }

    /// Age of the data.
    pub fn data_age(&self) -> std::time::Duration {
        self.link.last_heard.map_or(std::time::Duration::ZERO, |at| at.age(self.now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_does_not_hold_is_lost_once() {
        let at = |secs: i64| Timestamp::from_secs(1_000 + secs);
        let mut news = LinkNews::default();
        assert!(news.lost("it broke off"));
        for secs in 0..60 {
            news.restored(at(secs), "connected again".into());
            assert_eq!(news.held(at(secs + 1)), None);
            assert!(!news.lost("it broke off"), "told already");
            assert_eq!(news.held(at(secs + 60)), None, "there is none");
        }
        assert!(news.lost("connection refused"), "another reason");
        assert!(!news.lost("it broke off"), "one manager after the other");
        news.restored(at(100), "connected again".into());
        assert_eq!(news.held(at(115)), Some((at(100), "connected again".into())));
        assert_eq!(news.held(at(130)), None, "told once");
        assert!(news.lost("connection refused"), "it had held");
    }
}
