//! The outages of nodes that have come back, and what their own logs show about them.

use crate::{EntryCategory, NodeId, Period, Store, Subject, Timestamp};

/// How long a node can be gone before it is marked down, in nanoseconds. This includes an election.
const DETECTION_DELAY: i64 = 60_000_000_000;
/// The allowance for the difference between a node's clock and the manager's, in nanoseconds.
const CLOCK_TOLERANCE: i64 = 5_000_000_000;
/// The maximum number of causes that are stored for a node.
const MAX_CAUSES: usize = 32;

/// An outage of a node that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    pub node: NodeId,
    /// The time when the node was marked down.
    pub lost_at: Timestamp,
    /// The period in which a boot or an engine start belongs to this outage.
    pub window: Period,
}

/// What happened on a node during an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutageVerdict {
    HostRebooted(Timestamp),
    /// `was_clean` is true if the engine was told to stop.
    EngineRestarted {
        at: Timestamp,
        was_clean: bool,
    },
    /// The engine kept running, which leaves the network or a stalled host.
    NoRestart,
    /// The logs show nothing, for the given reason.
    Unknown(String),
}

/// The result of reading a node's logs for an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutageCause {
    pub lost_at: Timestamp,
    pub verdict: OutageVerdict,
    /// The log lines that report an OOM kill or a full disk.
    pub quotes: Vec<(Timestamp, String)>,
}

impl OutageVerdict {
    /// Describes the verdict in a clause.
    pub fn describe(&self) -> String {
        match self {
            Self::HostRebooted(at) => {
                format!("the host rebooted at {}", at.format_time_with_zone())
            }
            Self::EngineRestarted { at, was_clean } => {
                let stop = if *was_clean { "was stopped" } else { "crashed or was killed" };
                format!("the engine {stop}, and restarted at {}", at.format_time_with_zone())
            }
            Self::NoRestart => {
                "the engine logged no restart, so suspect the network or overload".into()
            }
            Self::Unknown(reason) => format!("the cause is unknown ({reason})"),
        }
    }
}

impl Store {
    /// Returns the finished outages since `since` of the nodes that are up, unless their cause has
    /// been looked up.
    pub fn unexplained_outages(&self, since: Timestamp) -> Vec<Outage> {
        let mut outages = Vec::new();
        for node in self.nodes().filter(|node| node.is_up()) {
            let losses =
                self.observations().node(&node.id).into_iter().flat_map(|seen| &seen.losses);
            let losses =
                losses.filter(|at| **at >= since && self.outage_cause(&node.id, **at).is_none());
            outages.extend(losses.filter_map(|at| self.outage(&node.id, *at)));
        }
        outages
    }

    fn outage(&self, node: &NodeId, lost_at: Timestamp) -> Option<Outage> {
        let subject = Subject::Node(node.clone());
        let entries = self.journal().iter();
        let returns =
            entries.filter(|e| e.meaning == EntryCategory::NodeBack && e.subject == subject);
        let mut from = lost_at.add_nanos(-DETECTION_DELAY);
        for back_at in returns.map(|entry| entry.at) {
            if back_at >= lost_at {
                let window = Period { from, to: back_at.add_nanos(CLOCK_TOLERANCE) };
                return Some(Outage { node: node.clone(), lost_at, window });
            }
            from = from.max(back_at);
        }
        None
    }

    /// Returns the causes that have been looked up for a node's outages, oldest first.
    pub fn outage_causes(&self, node: &NodeId) -> &[OutageCause] {
        self.outage_causes.get(node).map_or(&[], Vec::as_slice)
    }

    /// Returns the cause of the outage in which `node` was marked down at `lost_at`.
    pub fn outage_cause(&self, node: &NodeId, lost_at: Timestamp) -> Option<&OutageCause> {
        self.outage_causes(node).iter().find(|cause| cause.lost_at == lost_at)
    }

    pub(crate) fn record_outage_cause(&mut self, node: NodeId, cause: OutageCause) {
        self.outage_causes.retain(|node, _| self.nodes.contains_key(node));
        let causes = self.outage_causes.entry(node).or_default();
        causes.retain(|known| known.lost_at != cause.lost_at);
        causes.insert(causes.partition_point(|known| known.lost_at < cause.lost_at), cause);
        causes.drain(..causes.len().saturating_sub(MAX_CAUSES));
        self.dirty.all = true;
    }
}
