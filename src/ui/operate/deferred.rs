//! Defers an operation until the task list has loaded. The services appear first, so a key can
//! arrive while the store has no tasks yet.

use skep_session::lifecycle::Reading;

use crate::operate::{
    Operator,
    pending::{Deferred, DeferredAction, PendingOperation},
};

impl Operator<'_> {
    /// Holds `operation` until the tasks have loaded or have turned out to be unavailable.
    pub(crate) fn wait_for_tasks(&mut self, operation: Deferred) {
        self.wait("Reading", "the tasks".to_owned(), PendingOperation::Deferred(operation));
    }

    /// Ends the wait if the tasks have loaded. Shows a deferred plan, or returns a deferred action
    /// for the workspace to perform.
    pub(crate) fn resume_deferred(&mut self) -> Option<DeferredAction> {
        self.resume_returned();
        if let Some((token, PendingOperation::Deferred(_))) = self.pending.read
            && self.cluster.model.live().is_loaded()
            && let Some(PendingOperation::Deferred(operation)) = self.finish_waiting(token)
        {
            self.cluster.dirty = true;
            match operation {
                Deferred::Action(action) => return Some(action),
                Deferred::Operation(review) => {
                    self.provide(*review, Reading::Cluster);
                }
                Deferred::Review(mut review, notice) => {
                    review.replan(self.cluster);
                    self.look_up_and_show(review, notice);
                }
            }
        }
        None
    }
}
