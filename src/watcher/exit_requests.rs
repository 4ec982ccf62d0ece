//! Selects the failed tasks whose container exit details are worth requesting from their nodes.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use crate::{
    cluster::{NodeId, ServiceId, Store, Task, TaskId, Timestamp},
    session::Command,
    triage::Problem,
};

/// The number of tracked tasks above which deleted tasks are pruned.
const PRUNE_THRESHOLD: usize = 1_000;
/// Maximum requests per service in [`RATE_LIMIT_WINDOW`]. Tasks in a crash loop tend to exit the
/// same way.
const MAX_REQUESTS_PER_WINDOW: usize = 3;
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(120);

/// Deduplicates and rate-limits requests for the exit details of failed tasks.
#[derive(Debug, Default)]
pub(super) struct ExitRequests {
    tasks: HashSet<TaskId>,
    /// For each service, the start of the current window and the number of requests in it.
    counts: HashMap<ServiceId, (Timestamp, usize)>,
}

impl ExitRequests {
    /// Returns a request for the tasks on `nodes` that have failed, are evidence for an open
    /// problem, and have not been requested yet.
    pub fn next<'a>(
        &mut self,
        store: &Store,
        problems: &[Arc<Problem>],
        nodes: impl Iterator<Item = &'a NodeId>,
        now: Timestamp,
    ) -> Option<Command> {
        // Index the failed tasks, because there are far fewer of them than evidence entries.
        let failed: HashMap<&TaskId, &Task> = nodes
            .flat_map(|node| store.tasks_on(node))
            .filter(|task| task.state.is_failure() && !self.tasks.contains(&task.id))
            .map(|task| (&task.id, task))
            .collect();
        if failed.is_empty() {
            return None;
        }
        let mut requests = Vec::new();
        for task in evidence_task_ids(problems).filter_map(|id| failed.get(id)) {
            let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
            if self.try_request(task, now) {
                requests.push((task.id.clone(), node.clone(), Arc::clone(container)));
            }
        }
        self.prune(store);
        (!requests.is_empty()).then_some(Command::ContainerExits(requests))
    }

    /// Returns true and records the request if `task` is new and its service is within the limit.
    fn try_request(&mut self, task: &Task, now: Timestamp) -> bool {
        let (since, count) = self.counts.entry(task.service.clone()).or_insert((now, 0));
        if since.age(now) >= RATE_LIMIT_WINDOW {
            (*since, *count) = (now, 0);
        }
        let allowed = *count < MAX_REQUESTS_PER_WINDOW && self.tasks.insert(task.id.clone());
        *count += usize::from(allowed);
        allowed
    }

    /// Drops deleted tasks and services once too many tasks are tracked.
    fn prune(&mut self, store: &Store) {
        if self.tasks.len() > PRUNE_THRESHOLD {
            self.tasks.retain(|task| store.task(task).is_some());
            self.counts.retain(|service, _| store.service(service).is_some());
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::TaskReader;

    #[test]
    fn exit_requests_are_rate_limited_per_service() {
        let mut requests = ExitRequests::default();
        let task = |n: u32| {
            let json =
                format!(r#"[{{"ID":"t{n}","ServiceID":"web","Status":{{"State":"failed"}}}}]"#);
            TaskReader::default().feed(json.as_bytes()).unwrap().remove(0)
        };
        let at = |seconds: i64| Timestamp::from_nanos((seconds + 1) * 1_000_000_000);
        let count = |requests: &mut ExitRequests, from, now| {
            (from..from + 9).filter(|n| requests.try_request(&task(*n), at(now))).count()
        };
        assert_eq!(count(&mut requests, 0, 0), MAX_REQUESTS_PER_WINDOW);
        assert_eq!(count(&mut requests, 9, 100), 0);
        assert_eq!(
            count(&mut requests, 0, 120),
            MAX_REQUESTS_PER_WINDOW,
            "a new window should allow more requests"
        );
    }
}
