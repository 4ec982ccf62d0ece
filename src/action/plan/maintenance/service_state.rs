//! The running counts with which the result of an operation is verified and reported.

use std::fmt;

use skep_base::text::pluralize;
use skep_cluster::{Service, Store, Task, scheduling::has_surplus_slots};

/// How many of a service's tasks are running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceState {
    pub name: String,
    /// The number of tasks that are running and are meant to.
    pub running: u64,
    /// The number of tasks that should be running, without the extra replicas.
    pub desired: u64,
    pub extra_replicas: u64,
    /// True if the count may still change without anyone's help.
    pub is_changing: bool,
}

impl ServiceState {
    pub fn of(service: &Service, store: &Store) -> Self {
        let tasks = || store.tasks_of(&service.id);
        let running =
            tasks().filter(|task| task.is_wanted() && store.is_running(task)).count() as u64;
        let progress = store.service_progress(service);
        let own = service
            .handover_marker()
            .filter(|marker| marker.temporary_replicas() == progress.desired);
        let extra_replicas = own.map_or(0, |marker| marker.settings.extra_replicas);
        let idle = progress.idle.done + progress.idle.waiting;
        let desired = progress.desired.saturating_sub(extra_replicas.saturating_add(idle));
        // A slot in which a task with this spec has just failed is not expected to recover.
        let follows_failure = |task: &Task| {
            let earlier =
                tasks().filter(|other| other.slot == task.slot && other.created < task.created);
            earlier
                .max_by_key(|other| other.created)
                .is_some_and(|last| last.failed() && last.spec == task.spec)
        };
        let is_starting = |task: &Task| {
            task.is_wanted()
                && !store.is_running(task)
                && task.err.is_empty()
                && !follows_failure(task)
        };
        let is_stopping = |task: &Task| task.is_stopping() && store.is_running(task);
        let is_changing = running > progress.desired
            || has_surplus_slots(store, service)
            || running < desired && tasks().any(|task| is_starting(task) || is_stopping(task));
        Self { name: service.name.to_string(), running, desired, extra_replicas, is_changing }
    }

    pub fn is_short(&self) -> bool {
        self.running < self.desired
    }
}

impl fmt::Display for ServiceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}/{} running", self.name, self.running, self.desired)?;
        match self.extra_replicas {
            0 => Ok(()),
            extra => write!(f, ", scaled up by {}", pluralize(extra, "replica", "replicas")),
        }
    }
}
