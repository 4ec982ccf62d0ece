//! Selects the failed tasks whose container exit details are worth requesting from their nodes.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use super::Watcher;
use crate::{
    cluster::{Node, NodeId, ServiceId, Store, Task, TaskId, TaskState, Timestamp},
    session::Command,
    triage::{Problem, RuleId},
};

/// The number of tracked tasks above which deleted tasks are pruned.
const PRUNE_THRESHOLD: usize = 1_000;
/// Maximum requests per service in [`RATE_LIMIT_WINDOW`], because tasks in a crash loop tend to exit
/// the same way. A task that the manager has pruned no longer counts, since its details are gone.
const MAX_REQUESTS_PER_WINDOW: usize = 3;
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(120);
/// The time before a failed login is tried again. Hosts ban clients that fail often.
const LOGIN_INTERVAL: Duration = Duration::from_secs(15 * 60);

/// Deduplicates and rate-limits requests for the exit details of failed tasks.
#[derive(Debug, Default)]
pub(super) struct ExitRequests {
    /// The requested tasks, each with whether it had stopped by then.
    tasks: HashSet<(TaskId, bool)>,
    /// For each service, the requests that count toward its limit.
    recent: HashMap<ServiceId, Vec<(TaskId, Timestamp)>>,
    /// The time of the last login to each node that has not connected since.
    logins: HashMap<NodeId, Timestamp>,
}

impl ExitRequests {
    /// Returns a request for the failed tasks that are evidence for an open problem and have not
    /// been requested yet. A node that is not among the `connected` ones is included only for a
    /// task that is worth a login.
    pub fn next<'a>(
        &mut self,
        store: &Store,
        problems: &[Arc<Problem>],
        connected: impl Iterator<Item = &'a NodeId>,
        now: Timestamp,
    ) -> Option<Command> {
        let connected: HashSet<&NodeId> = connected.collect();
        self.logins.retain(|node, at| !connected.contains(node) && at.age(now) < LOGIN_INTERVAL);
        self.recent.retain(|_, requests| {
            requests.retain(|(id, at)| at.age(now) < RATE_LIMIT_WINDOW && store.task(id).is_some());
            !requests.is_empty()
        });
        let mut requests = Vec::new();
        for task in tasks_to_inspect(store, problems) {
            let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
            let needs_login = !connected.contains(node);
            let is_reachable = !needs_login
                || task.needs_exit_details()
                    && !self.logins.contains_key(node)
                    && store.node(node).is_some_and(Node::is_up);
            if is_reachable && self.try_request(task, now) {
                self.logins.extend(needs_login.then(|| (node.clone(), now)));
                requests.push((task.id.clone(), node.clone(), Arc::clone(container)));
            }
        }
        self.prune(store);
        (!requests.is_empty()).then_some(Command::ContainerExits(requests))
    }

    /// Returns true and records the request if `task` is new and its service is within the limit.
    fn try_request(&mut self, task: &Task, now: Timestamp) -> bool {
        let recent = self.recent.entry(task.service.clone()).or_default();
        let allowed = recent.len() < MAX_REQUESTS_PER_WINDOW
            && self.tasks.insert((task.id.clone(), task.state.is_terminal()));
        recent.extend(allowed.then(|| (task.id.clone(), now)));
        allowed
    }

    /// Drops deleted tasks once too many tasks are tracked.
    fn prune(&mut self, store: &Store) {
        if self.tasks.len() > PRUNE_THRESHOLD {
            self.tasks.retain(|(task, _)| store.task(task).is_some());
        }
    }
}

impl Watcher {
    /// Returns the tasks whose containers may explain an open problem. A task may appear repeatedly.
    pub fn tasks_to_inspect(&self) -> impl Iterator<Item = &Task> {
        tasks_to_inspect(self.store(), self.problems())
    }
}

/// Returns the evidence that has failed, has exited unexpectedly or is stuck in its health check.
fn tasks_to_inspect<'a>(
    store: &'a Store,
    problems: &'a [Arc<Problem>],
) -> impl Iterator<Item = &'a Task> {
    problems.iter().flat_map(move |problem| {
        let is_stuck = problem.cause == Some(RuleId::StuckStarting);
        let evidence = evidence_task_ids(std::slice::from_ref(problem));
        evidence.filter_map(|id| store.task(id)).filter(move |task| {
            task.state.is_failure()
                || task.completed_unexpectedly()
                || is_stuck && task.state == TaskState::Starting
        })
    })
}

/// Returns the tasks that the open problems and their related problems cite as evidence.
pub(super) fn evidence_task_ids(problems: &[Arc<Problem>]) -> impl Iterator<Item = &TaskId> {
    problems
        .iter()
        .filter(|problem| problem.resolved_at.is_none())
        .flat_map(|problem| std::iter::once(problem).chain(&problem.related))
        .flat_map(|problem| &problem.evidence)
        .filter_map(|evidence| evidence.task.as_ref())
}
