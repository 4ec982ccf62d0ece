//! Defers an operation until the task list has loaded. The services appear first, so a key can
//! arrive while the store has no tasks yet.

use super::{
    Operator,
    operations::{Deferred, PendingOperation},
};

impl Operator<'_> {
    /// Starts `operation` once the tasks have loaded or have turned out to be unavailable.
    pub(in crate::ui) fn after_tasks_load(&mut self, operation: Deferred) {
        if !self.cluster.model.live().is_loaded() {
            self.wait("Reading", "the tasks".to_owned(), PendingOperation::Deferred(operation));
            return;
        }
        match operation {
            Deferred::Review(mut review, notice) => {
                review.replan(self.cluster);
                self.look_up_and_show(review, notice);
            }
            Deferred::CheckTags => self.check_tags(),
            Deferred::Rebalance(selection) => self.plan_rebalance(&selection),
            Deferred::Recover => self.recover_maintenance(),
        }
    }

    /// Starts the deferred operation if the tasks have loaded.
    pub(in crate::ui) fn resume_deferred(&mut self) {
        if let Some((token, PendingOperation::Deferred(_))) = self.cluster.operations.pending
            && self.cluster.model.live().is_loaded()
            && let Some(PendingOperation::Deferred(operation)) = self.finish_waiting(token)
        {
            self.cluster.dirty = true;
            self.after_tasks_load(operation);
        }
    }
}
