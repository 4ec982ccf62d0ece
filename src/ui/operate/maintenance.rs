//! Plans and runs graceful drains and rebalances, and offers to recover unfinished ones.

use std::time::Duration;

use skep_action::{
    follow::MaintenanceTracker,
    plan::maintenance::{Direction, Maintenance, MaintenanceRequest},
};
use skep_cluster::Subject;
use skep_session::lifecycle::Request;

use crate::operate::Operator;

/// How long a step may take before the operation is undone.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(15 * 60);

impl Operator<'_> {
    /// Plans a rebalance of the selected services, or of all services if none is selected.
    pub(crate) fn plan_rebalance(&mut self, selection: &[Subject]) {
        self.plan_maintenance(MaintenanceRequest::Rebalance(self.services(selection)));
    }

    /// Offers to undo the operation in progress, or to finish or undo an unfinished one. A running
    /// job is canceled at once, and undoes its own writes.
    pub(crate) fn recover_maintenance(&mut self) {
        if self.cluster.cancel_job() {
            return;
        }
        let operations = &self.cluster.operations;
        let running = operations.runner.running_maintenance().map(MaintenanceTracker::operation);
        match running.or(operations.unfinished.first()).cloned() {
            Some(operation) => self.plan_recovery(operation, Direction::Finish),
            None if self.recover_move() => {}
            None => self.cluster.show_toast("No graceful drain or rebalance is unfinished."),
        }
    }

    /// Offers to finish or undo the graceful drain of a selected node. Returns false if there is
    /// none. Changing such a node's availability directly would stop tasks.
    pub(super) fn recover_drain(&mut self, selection: &[Subject], direction: Direction) -> bool {
        let unfinished = Maintenance::unfinished(self.cluster.model.live());
        let selected = unfinished.into_iter().find(|operation| {
            matches!(operation, Maintenance::Drain(id) if selection.contains(&Subject::Node(id.clone())))
        });
        selected.map(|operation| self.plan_recovery(operation, direction)).is_some()
    }

    fn plan_recovery(&mut self, operation: Maintenance, direction: Direction) {
        let may_finish = direction == Direction::Finish
            && self.cluster.operations.runner.running_maintenance().is_none();
        let finish = may_finish.then(|| self.finish_request(&operation)).flatten();
        self.plan_maintenance(finish.unwrap_or(MaintenanceRequest::Undo(operation)));
    }

    /// Returns the request that finishes `operation`, if that is still possible.
    fn finish_request(&self, operation: &Maintenance) -> Option<MaintenanceRequest> {
        let store = self.cluster.model.live();
        let request = MaintenanceRequest::finish(operation, store);
        request.plan(self.cluster.no, store).is_ok().then_some(request)
    }

    /// Shows the plan of `request`, unless this process is running another drain or rebalance.
    pub(crate) fn plan_maintenance(&mut self, request: MaintenanceRequest) {
        let plan = match request.plan(self.cluster.no, self.cluster.model.live()) {
            Ok(plan) => plan,
            Err(reason) => return self.cluster.show_sticky_toast(reason.to_string()),
        };
        let operation = &plan.goal.operation;
        let direction = plan.goal.direction;
        let running = self.cluster.operations.runner.running_maintenance();
        if let Some(running) = running
            && !(running.can_be_canceled()
                && running.operation() == operation
                && direction == Direction::Undo)
        {
            let message = format!("Wait for the current operation: {}", running.title());
            return self.cluster.show_toast(message);
        }
        if plan.is_empty() && plan.services.is_empty() {
            return self.cluster.show_toast(plan.summary());
        }

        let alternative = match direction {
            _ if !plan.is_resumed || running.is_some() => None,
            Direction::Finish => Some(MaintenanceRequest::Undo(operation.clone())),
            Direction::Undo => self.finish_request(operation),
        };
        let mut review = self.new_operation(Request::Maintenance(request));
        review.alternative = alternative;
        self.resume(review);
    }
}
