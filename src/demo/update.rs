//! The state of a rolling update. It is separate from `updater` to avoid an import
//! cycle with `sim`.

use super::sim::Nanos;

/// A rolling update in progress.
pub(super) struct Update {
    /// Slots (or nodes of a global service) still on the old template.
    pub(super) waiting: Vec<SimSlot>,
    /// Slots being replaced, with their new task.
    pub(super) current: Vec<(SimSlot, u64)>,
    /// New running tasks, each with the time at which its monitoring period ends.
    pub(super) monitored: Vec<(u64, Nanos)>,
    pub(super) next_at: Nanos,
    pub(super) total: usize,
    pub(super) failed: usize,
    pub(super) rollback: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SimSlot {
    pub(super) slot: u64,
    pub(super) node: Option<String>,
}

impl Update {
    /// Returns the slots that the update is currently replacing.
    pub fn slots(&self) -> Vec<u64> {
        self.current.iter().map(|(p, _)| p.slot).collect()
    }
}
