//! The keys of the Actions panel: roll back, restore an update policy, and dismiss.

use skep_session::StackRequest;

use crate::{actions::ActionKind, operate::Operator};

impl Operator<'_> {
    pub(crate) fn roll_back_failed_action(&mut self) {
        if self.cluster.operations.stack_to_roll_back().is_some() {
            return self.roll_back_deploy();
        }
        match self.cluster.rollback_change() {
            Some((service, change)) => self.read_and_plan(vec![service.into()], change),
            None => match self.cluster.operations.last_removed_service(self.cluster.model.live()) {
                Some(removal) => {
                    let request = StackRequest::RecreateService(Box::new(removal.step().clone()));
                    self.start(request);
                }
                None => self.cluster.show_toast("No action has failed."),
            },
        }
    }

    /// Plans to restore the update policy from before a canary rollout.
    pub(crate) fn restore_policy(&mut self) {
        let store = self.cluster.model.live();
        if let Some((operation, policies)) = self.cluster.operations.canary_stack(store) {
            let stack = operation.request.stack().to_owned();
            let is_promotion = !operation.follow.is_finished();
            let request = StackRequest::RestorePolicies { stack, policies, is_promotion };
            return self.start(request);
        }
        match self.cluster.policy_to_restore() {
            Some((service, change)) => self.read_and_plan(vec![service.into()], change),
            None => self.cluster.show_toast("No canary to promote or update policy to restore."),
        }
    }

    pub(crate) fn dismiss(&mut self) {
        if let Some(stack) = self.cluster.operations.failed_stack() {
            let key = self.cluster.key_hint(ActionKind::Rollback);
            let message = format!(
                "Dismissed the failed deploy of {stack}. To roll back, press {key} on the stack."
            );
            self.cluster.show_sticky_toast(message);
        }
        self.cluster.operations.runner.dismiss_finished();
        self.cluster.operations.jobs.retain(|job| !job.is_finished());
    }
}
