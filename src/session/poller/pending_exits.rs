//! Tracks the tasks whose containers have exited, until the manager's task list confirms it.
//!
//! A node reports a task's new state to the manager shortly after the container event. A task list
//! that is requested too early still shows the task as running, and has to be requested again.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use skep_base::sort::SharedSort;
use skep_cluster::{ServiceId, TaskId};
use skep_engine::TaskExit;

use super::lists::TaskListSummary;

/// The delay before each request for an exited task. A manager normally knows the new state 40 to
/// 120 ms after the event, but a busy node can take seconds to report it. After the last request,
/// the task is left to regular polling.
const REQUEST_DELAYS: [Duration; 5] = [
    Duration::from_millis(150),
    Duration::from_millis(200),
    Duration::from_millis(600),
    Duration::from_secs(2),
    Duration::from_secs(5),
];
/// The maximum number of pending exits, which also limits the number of services in a request.
/// Further exits are left to regular polling.
const MAX_PENDING_EXITS: usize = 60;
/// How long after an exit more exits are expected.
const RECENT_EXIT_WINDOW: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct PendingExits {
    exits: HashMap<TaskId, PendingExit>,
    last_exit: Option<Instant>,
}

#[derive(Debug)]
struct PendingExit {
    service: ServiceId,
    /// The number of requests sent for this exit.
    requests: usize,
    /// When the next request is due, or `None` after the last one.
    due: Option<Instant>,
}

impl PendingExits {
    /// Records an exit that an engine has just reported.
    pub fn add(&mut self, exit: TaskExit, now: Instant) {
        self.last_exit = Some(now);
        if self.exits.len() < MAX_PENDING_EXITS {
            let due = Some(now + REQUEST_DELAYS[0]);
            let pending = PendingExit { service: exit.service, requests: 0, due };
            self.exits.entry(exit.task).or_insert(pending);
        }
    }

    /// Returns true if a container exited recently.
    pub fn has_recent_exit(&self, now: Instant) -> bool {
        self.last_exit.is_some_and(|at| now.duration_since(at) < RECENT_EXIT_WINDOW)
    }

    /// Drops the exits that have had their last request, and those of services for which `keep`
    /// returns false. Must not be called while a request is in flight.
    pub fn retain(&mut self, keep: impl Fn(&ServiceId) -> bool) {
        self.exits.retain(|_, exit| exit.due.is_some() && keep(&exit.service));
    }

    /// Returns when the next request is due, if one is needed.
    pub fn due(&self) -> Option<Instant> {
        self.exits.values().filter_map(|exit| exit.due).min()
    }

    /// Records a request and returns the services that it must cover.
    ///
    /// Exits that are not due yet are included without being counted, because the manager may
    /// already know about them.
    pub fn start_request(&mut self, now: Instant) -> Vec<ServiceId> {
        for exit in self.exits.values_mut().filter(|exit| exit.due.is_some_and(|at| at <= now)) {
            exit.requests += 1;
            exit.due = REQUEST_DELAYS.get(exit.requests).map(|delay| now + *delay);
        }
        let mut services: Vec<ServiceId> =
            self.exits.values().map(|exit| exit.service.clone()).collect();
        services.shared_sort();
        services.dedup();
        services
    }

    /// Removes the exits that a task list confirms, and returns their services.
    pub fn confirm(&mut self, list: &TaskListSummary) -> Vec<ServiceId> {
        let is_listed = |service: &ServiceId| list.fingerprints.iter().any(|(id, _)| id == service);
        self.exits
            .extract_if(|task, exit| is_listed(&exit.service) && !list.started.contains(task))
            .map(|(_, exit)| exit.service)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exit(service: &str, task: &str) -> TaskExit {
        TaskExit { service: service.into(), task: task.into() }
    }

    /// Builds the task list of `service`, in which the tasks in `started` are running.
    fn list(service: &str, started: &[&str]) -> TaskListSummary {
        TaskListSummary {
            fingerprints: vec![(service.into(), 0)],
            started: started.iter().map(|task| TaskId::from(*task)).collect(),
            ..TaskListSummary::default()
        }
    }

    #[test]
    fn exit_is_pending_until_its_service_is_listed_without_the_task() {
        let mut exits = PendingExits::default();
        let now = Instant::now();
        exits.add(exit("web", "t1"), now);
        assert!(exits.confirm(&list("db", &[])).is_empty());
        assert!(exits.confirm(&list("web", &["t1", "t2"])).is_empty());
        assert_eq!(exits.due(), Some(now + REQUEST_DELAYS[0]));
        assert_eq!(exits.confirm(&list("web", &["t2"])), [ServiceId::from("web")]);
        assert_eq!(exits.due(), None);
    }

    #[test]
    fn unconfirmed_exit_is_dropped_after_the_last_request() {
        let mut exits = PendingExits::default();
        let mut now = Instant::now();
        exits.add(exit("web", "t1"), now);
        for delay in REQUEST_DELAYS {
            now += delay;
            assert_eq!(exits.due(), Some(now));
            assert_eq!(exits.start_request(now), [ServiceId::from("web")]);
            exits.retain(|_| true);
        }
        assert!(exits.exits.is_empty());
    }

    #[test]
    fn burst_of_exits_is_limited_and_shares_one_request() {
        let mut exits = PendingExits::default();
        let now = Instant::now();
        for index in 0..MAX_PENDING_EXITS * 2 {
            exits.add(exit(["db", "web"][index % 2], &format!("t{index}")), now);
        }
        assert_eq!(exits.exits.len(), MAX_PENDING_EXITS);
        let services = exits.start_request(now + REQUEST_DELAYS[0]);
        assert_eq!(services, ["db", "web"].map(ServiceId::from));
    }
}
