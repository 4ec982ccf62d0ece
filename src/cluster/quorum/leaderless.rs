//! The state of a Swarm without a leader. List requests fail, and each manager can report only its
//! own view of the cluster.

use std::{sync::Arc, time::Duration};

use crate::Timestamp;

/// The longest time for which a manager reports "no leader" during a normal election.
///
/// This excludes the 10 to 20 s that a manager first waits for the old leader, during which `/info`
/// hangs. A candidate that starts a tick too early waits up to 10 s for the next round. Across 10
/// measured elections, the state lasted at most 1.7 s and usually never appeared.
pub const MAX_ELECTION_TIME: Duration = Duration::from_secs(12);

/// The longest time from losing a leader until another manager takes over.
pub const MAX_LEADER_FAILOVER_TIME: Duration = Duration::from_secs(30);

/// The response from a manager that has no leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManagerReport {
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
    pub responding: Vec<ManagerReport>,
    /// The number of configured endpoints that did not respond.
    pub unresponsive: usize,
}

impl Leaderless {
    /// Returns the total number of managers according to the responses, or 0 if none includes it.
    pub fn total(&self) -> usize {
        self.known_managers().len()
    }

    /// Returns the number of managers needed for quorum.
    pub fn needed(&self) -> usize {
        needed(self.total())
    }

    /// Returns true if every manager was queried and too few responded for an election to succeed.
    ///
    /// Managers that share an address count as one host, because the others are stale entries from
    /// before the host rejoined.
    pub fn is_quorum_lost(&self) -> bool {
        let responded = self.responding.len();
        let mut hosts: Vec<&str> = self.known_managers().iter().map(|(_, addr)| &**addr).collect();
        hosts.sort_unstable();
        hosts.dedup();
        !hosts.is_empty()
            && responded + self.unresponsive >= hosts.len()
            && responded < self.needed()
    }

    pub(crate) fn known_managers(&self) -> &[(Arc<str>, Arc<str>)] {
        let report = self.responding.iter().max_by_key(|a| a.managers.len());
        report.map_or(&[], |report| &report.managers)
    }
}

/// Returns the number of votes needed for quorum.
pub fn needed(voters: usize) -> usize {
    voters / 2 + 1
}
