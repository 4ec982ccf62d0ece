//! The result of predicting a change.

use skep_cluster::{ServiceId, hosts::NodeQuery, scheduling::EvictionImpact};

use super::Uptime;
use crate::plan::risk::{Severity, Warning, WarningId};

/// The predicted effect of a change on one object.
#[derive(Debug, Default)]
pub(in crate::plan) struct Prediction {
    /// A one-line description, such as `replaces 3 tasks, 1 at a time, stop-first`.
    pub summary: String,
    pub uptime: Uptime,
    pub warnings: Vec<Warning>,
    /// The lookups on the nodes that the warnings depend on.
    pub query: NodeQuery,
    /// The risk to the Swarm's quorum. In a plan for several nodes, only the last one applies.
    pub quorum_warning: Option<Warning>,
    /// For a demotion, the number of reachable managers that remain.
    pub remaining_managers: Option<usize>,
    /// Requires a typed confirmation even if no warning is a [`Severity::Danger`].
    pub is_destructive: bool,
    /// Running tasks that are replaced or stopped.
    pub restarts: u64,
    /// The rollout may stall before it reaches all of the tasks in `restarts`.
    pub restarts_is_upper_bound: bool,
    /// Tasks for which the scheduler finds no node.
    pub unplaced: u64,
    /// Running tasks that stop and get no replacement on the same node or in the same slot.
    pub stops: u64,
    /// For a node, the tasks that are evicted from it.
    pub leaving: Vec<EvictionImpact>,
    /// For a node, the global services whose task on it is replaced, with that task's image.
    pub replaced: Vec<(ServiceId, String)>,
}

impl Prediction {
    /// Adds the warnings of `other` and their lookups.
    pub fn absorb(&mut self, other: Self) {
        self.warnings.extend(other.warnings);
        self.query.merge(other.query);
    }

    pub fn has(&self, id: WarningId) -> bool {
        self.warnings.iter().any(|warning| warning.id == id)
    }

    pub fn is_dangerous(&self) -> bool {
        let mut warnings = self.warnings.iter().chain(&self.quorum_warning);
        self.is_destructive || warnings.any(|warning| warning.severity == Severity::Danger)
    }
}
