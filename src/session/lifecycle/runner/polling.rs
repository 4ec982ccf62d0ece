//! What a session must keep up to date for the trackers of a runner.

use skep_action::{
    follow::{ActionTracker, PlanTracker},
    plan::NodeChange,
};
use skep_cluster::{ServiceId, Store, Timestamp};

use super::Runner;

impl Runner {
    /// Returns the services whose tasks decide the results.
    pub fn polled_services(&self, store: &Store) -> Vec<ServiceId> {
        let mut services = Vec::new();
        for follow in self.follows.iter().filter(|follow| !follow.is_finished()) {
            services.extend(services_of_action(follow, store));
        }
        for stack in &self.stacks {
            services.extend(services_of_plan(&stack.follow, store));
        }
        services.extend(self.running_maintenance().into_iter().flat_map(|m| m.services(store)));
        services
    }

    /// Returns the names of the services whose specs decide the results. Returns `None` while a
    /// node is followed, whose tasks may belong to any service.
    pub fn polled_names(&self) -> Option<Vec<&str>> {
        if self.maintenance.is_some() || self.follows.iter().any(|f| f.target.node().is_some()) {
            return None;
        }
        let follows = self.follows.iter().map(|follow| follow.name.as_str());
        Some(follows.chain(self.stacks.iter().flat_map(|s| s.follow.service_names())).collect())
    }

    /// Returns true if the session should poll as often as it does for an active user.
    pub fn needs_fast_polling(&self, now: Timestamp) -> bool {
        self.trackers().any(|tracker| tracker.needs_fast_polling(now))
            || self.stacks.iter().any(|stack| !stack.follow.pending_dependencies().is_empty())
            || self.running_maintenance().is_some()
    }
}

fn services_of_action(action: &ActionTracker, store: &Store) -> Vec<ServiceId> {
    // A drain also waits for a task that has reached its node after the plan was made.
    let is_drain = action.step().change.node().is_some_and(NodeChange::evicts_all_tasks);
    let drained = if is_drain { action.target.node() } else { None };
    let remaining = drained.into_iter().flat_map(|node| store.tasks_on(node));
    let remaining = remaining.filter(|task| !task.state.is_terminal());
    action.services().chain(remaining.map(|task| &task.service)).cloned().collect()
}

fn services_of_plan(plan: &PlanTracker, store: &Store) -> Vec<ServiceId> {
    let dependencies = plan.pending_dependencies().iter();
    let dependencies = dependencies.filter_map(|needed| store.service_by_name(&needed.service));
    // A service that has converged can still fail while the others start.
    let is_running = !plan.is_finished();
    let written = plan.services.iter().filter(|service| is_running || !service.is_finished());
    let written = written.flat_map(ActionTracker::services);
    written.chain(dependencies.map(|service| &service.id)).cloned().collect()
}
