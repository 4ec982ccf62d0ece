//! Drives the trackers of deploys, service changes, drains and rebalances.
//!
//! These trackers decide from a [`Store`], which a front end already keeps, so they have no task or
//! connection of their own. The UI and the commands call the same methods, send the commands that
//! result, and differ only in how they render the tracker.

use skep_action::{
    follow::{ActionTracker, MaintenanceTracker, PlanTracker},
    plan::{ApprovedStack, StackPlan},
};
use skep_cluster::{ServiceId, StackDeploy, Store, Timestamp};
use skep_state::Record;

use super::{Command, Token};

/// A tracker that advances whenever the cluster's state changes.
pub trait Driver {
    /// Updates the tracker, and returns the request that is due. `store` is `None` while
    /// disconnected.
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command>;

    /// Returns the services whose tasks the session must keep up to date.
    fn polled(&self, store: &Store) -> Vec<ServiceId>;

    /// Returns true if the session should poll as often as it does for an active user.
    fn needs_polling(&self, now: Timestamp) -> bool;
}

impl Token {
    /// Marks the request for the document that the next write of a drain or rebalance changes.
    pub const MAINTENANCE: Self = Self(u64::MAX);
}

/// Hands `approved` to its tracker, and returns the command for the writes that need not wait.
pub fn start_deploy(tracker: &mut PlanTracker, approved: ApprovedStack) -> Option<Command> {
    if !approved.plan().is_sequential() {
        return Some(Command::Deploy(Box::new(approved)));
    }
    tracker.send_in_turn(approved);
    tracker.take_due_step().map(|stage| Command::Deploy(Box::new(stage)))
}

/// Returns the history records of a plan without changes, which still counts as a deploy. `now` is
/// the local time, like that of every other deploy in the history.
pub fn unchanged_records(plan: &StackPlan, user: &str, now: Timestamp) -> Vec<Record> {
    let specs = plan.unchanged_services(&StackDeploy { at: now, who: Some(user.into()) });
    let specs = (!specs.is_empty()).then_some(Record::Specs(specs));
    plan.undone.clone().map(Record::Undone).into_iter().chain(specs).collect()
}

impl Driver for ActionTracker {
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command> {
        match store {
            Some(store) => self.update(store, now),
            None => self.on_disconnect(),
        }
        None
    }

    fn polled(&self, _: &Store) -> Vec<ServiceId> {
        self.services().filter(|_| !self.is_finished()).cloned().collect()
    }

    fn needs_polling(&self, now: Timestamp) -> bool {
        self.needs_fast_polling(now)
    }
}

impl Driver for PlanTracker {
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command> {
        let Some(store) = store else {
            self.on_disconnect();
            return None;
        };
        self.update(store, now);
        self.take_due_step().map(|stage| Command::Deploy(Box::new(stage)))
    }

    fn polled(&self, store: &Store) -> Vec<ServiceId> {
        let dependencies = self.pending_dependencies().iter();
        let dependencies = dependencies.filter_map(|needed| store.service_by_name(&needed.service));
        // A service that has converged can still fail while the others start.
        let is_running = !self.is_finished();
        let written = self.services.iter().filter(|service| is_running || !service.is_finished());
        let written = written.flat_map(ActionTracker::services);
        written.chain(dependencies.map(|service| &service.id)).cloned().collect()
    }

    fn needs_polling(&self, now: Timestamp) -> bool {
        !self.pending_dependencies().is_empty()
            || self.services.iter().any(|service| service.needs_fast_polling(now))
    }
}

impl Driver for MaintenanceTracker {
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command> {
        let Some(store) = store else {
            self.on_disconnect(now);
            return None;
        };
        self.update(store, now).map(|target| Command::Documents(Token::MAINTENANCE, vec![target]))
    }

    fn polled(&self, store: &Store) -> Vec<ServiceId> {
        if self.is_finished() { Vec::new() } else { self.services(store) }
    }

    fn needs_polling(&self, _: Timestamp) -> bool {
        !self.is_finished()
    }
}
