//! Tracks a removal until the object is no longer listed.

use super::{ActionTracker, Phase};
use crate::{
    action::plan::{Change, NodeChange},
    cluster::Store,
};

impl ActionTracker {
    /// Returns true if the action removes its target.
    pub(super) fn is_removal(&self) -> bool {
        matches!(self.change, Change::Remove | Change::Node(NodeChange::Remove))
    }

    /// Returns true if the action has finished removing a service.
    pub fn has_removed_service(&self) -> bool {
        self.change == Change::Remove
            && self.phase == Phase::Done
            && self.target.service().is_some()
    }

    /// Updates the progress of a removal. The executor has already confirmed that the engine no
    /// longer has the object.
    pub(super) fn update_removal(&mut self, store: &Store) {
        let is_listed = self.target.service().is_some_and(|id| store.service(id).is_some());
        self.phase = if is_listed { Phase::Converging } else { Phase::Done };
    }
}
