//! The state of a Swarm without a leader. List requests fail, and each manager can report only its
//! own view of the cluster.

use std::{sync::Arc, time::Duration};

use super::Timestamp;

/// The longest time for which a manager reports "no leader" during a normal election.
///
/// This excludes the 10 to 20 s that a manager first waits for the old leader, during which `/info`
/// hangs. A candidate that starts a tick too early waits up to 10 s for the next round. Across 10
/// measured elections, the state lasted at most 1.7 s and usually never appeared.
pub const ELECTION: Duration = Duration::from_secs(12);

/// The longest time from losing a leader until another manager takes over.
pub const SUCCESSION: Duration = Duration::from_secs(30);

/// The response from a manager that has no leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answering {
    pub id: Arc<str>,
    /// The manager's hostname.
    pub name: Arc<str>,
    /// The node ID and Raft address of each manager that this one knows, including itself.
    pub managers: Vec<(Arc<str>, Arc<str>)>,
}

/// What skep can learn from the managers of a Swarm that has no leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaderless {
    /// The time when the missing leader was first noticed, by the manager's clock.
    pub since: Timestamp,
    /// The managers that responded.
    pub answering: Vec<Answering>,
    /// The number of configured endpoints that did not respond.
    pub silent: usize,
}

impl Leaderless {
    /// Returns the total number of managers according to the responses, or 0 if none includes it.
    pub fn total(&self) -> usize {
        self.known().len()
    }

    /// Returns the number of managers needed for quorum.
    pub fn needed(&self) -> usize {
        needed(self.total())
    }

    /// Returns true if every manager was queried and too few responded for an election to succeed.
    ///
    /// Managers that share an address count as one host, because the others are stale entries from
    /// before the host rejoined.
    pub fn is_certain(&self) -> bool {
        let answer = self.answering.len();
        let mut hosts: Vec<&str> = self.known().iter().map(|(_, addr)| &**addr).collect();
        hosts.sort_unstable();
        hosts.dedup();
        !hosts.is_empty() && answer + self.silent >= hosts.len() && answer < self.needed()
    }

    pub(super) fn known(&self) -> &[(Arc<str>, Arc<str>)] {
        let told = self.answering.iter().max_by_key(|a| a.managers.len());
        told.map_or(&[], |told| &told.managers)
    }
}

/// Returns the number of votes needed for quorum.
pub fn needed(voters: usize) -> usize {
    voters / 2 + 1
}
