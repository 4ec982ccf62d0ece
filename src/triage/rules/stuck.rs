//! Rules for tasks that are stuck before `running`. The states in order are new, allocated,
//! pending, assigned, accepted, preparing, ready and starting (swarmkit `api/types.proto`).
//!
//! [`ServiceContext::is_late`] decides how long a task may stay in each state.

use std::{collections::BTreeSet, time::Duration};

use skep_base::text::{format_duration_exact, name_list, pluralize};
use skep_cluster::{Node, NodeState, Task, TaskHealthCheck, TaskState};

use super::health::with_check_diagnosis;
use crate::{
    facts::context::{Context, ServiceContext},
    problem::{CauseEdge, Remedy, wording::predicate},
    rules::finding::Finding,
};

/// Returns the tasks without an error that have been in one of `states` for too long.
fn stuck_tasks<'a>(s: &ServiceContext<'a>, states: &[TaskState]) -> Vec<&'a Task> {
    let waiting = s.waiting.iter().copied();
    waiting
        .filter(|t| t.err.is_empty() && states.contains(&t.state))
        .filter(|t| s.is_late(t))
        .collect()
}

fn stuck_finding(
    s: &ServiceContext<'_>,
    tasks: Vec<&Task>,
    state: &str,
    explanation: &str,
) -> Option<Finding> {
    (!tasks.is_empty()).then(|| {
        let location = match s.format_hostnames(&tasks) {
            hosts if hosts.is_empty() => hosts,
            hosts => format!(" on {hosts}"),
        };
        let message = format!(
            "{} in {state}{}",
            pluralize(tasks.len(), "task stuck", "tasks stuck"),
            location
        );
        Finding::cause(message)
            .explanation(explanation)
            .remedy(Remedy::Tasks, "inspect the tasks")
            .tasks(s.cx, tasks)
    })
}

/// Explains tasks stuck in `new`, which are waiting for the allocator to assign network resources.
pub fn new(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = stuck_tasks(s, &[TaskState::New]);
    stuck_finding(
        s,
        tasks,
        "new",
        "The manager can't allocate an address or VIP. A network is out of addresses, or the \
         leader is overloaded.",
    )
}

/// Explains tasks stuck in `pending` without an error, which the scheduler has not processed yet.
pub fn pending(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = stuck_tasks(s, &[TaskState::Pending]);
    stuck_finding(
        s,
        tasks,
        "pending",
        "The scheduler has not assigned a node yet. Many tasks are queued, or the leader is \
         overloaded.",
    )
}

/// Explains tasks stuck in `allocated`, a state that normally lasts for milliseconds.
pub fn allocated(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = stuck_tasks(s, &[TaskState::Allocated]);
    stuck_finding(
        s,
        tasks,
        "allocated",
        "The scheduler has not picked up the task. The leader is overloaded or has just changed.",
    )
}

/// Explains tasks stuck in `assigned` or `accepted`. Blames the node if it is not ready.
pub fn assigned(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = stuck_tasks(s, &[TaskState::Assigned, TaskState::Accepted]);
    let offline_node = tasks.iter().find_map(|t| {
        let node = s.cx.store.node(t.node.as_ref()?)?;
        (node.state != NodeState::Ready).then(|| node.id.clone())
    });
    let explanation = "The node has not started the task. It is offline, or its engine is busy or \
        hung.";
    let mut finding = stuck_finding(s, tasks, "assigned", explanation)?;
    finding.caused_by = offline_node.map(CauseEdge::NodeFailure);
    Some(finding)
}

/// Explains tasks stuck in `preparing`, where the node pulls the image and sets up
/// networks and volumes.
pub fn preparing(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = stuck_tasks(s, &[TaskState::Preparing]);
    let image = tasks.first().map_or("", |task| task.image_tag());
    let explanation = format!(
        "The node is still pulling {image} or setting up a volume or network. The image may be \
         large, or the registry slow or unreachable."
    );
    stuck_finding(s, tasks, "preparing (image pull or volume setup)", &explanation)
}

/// Explains tasks stuck in `starting` beyond both the threshold and their health check's own time
/// limit. Either the container has not started or its health check has not passed.
pub fn starting(s: &ServiceContext<'_>) -> Option<Finding> {
    let mut tasks = stuck_tasks(s, &[TaskState::Starting]);
    tasks.retain(|task| pending_interval(s, task).is_none());
    if tasks.is_empty() {
        return None;
    }
    let location = s.format_hostnames(&tasks);
    let task_count = pluralize(tasks.len(), "task stuck", "tasks stuck");
    let (suffix, explanation) = match tasks.first().map(|t| t.spec.health) {
        Some(TaskHealthCheck::Defined(_)) => (
            ", waiting for the health check",
            "The health check has not passed yet. The application starts slowly, or the check is \
             misconfigured.",
        ),
        Some(TaskHealthCheck::Disabled) => {
            ("", "The engine has not started the container. It is busy or hung.")
        }
        Some(TaskHealthCheck::Inherited) | None => (
            "",
            "Either the engine has not started the container, or a health check defined in the \
             image has not passed yet.",
        ),
    };
    let finding = Finding::cause(format!("{task_count} in starting on {location}{suffix}"))
        .explanation(explanation)
        .remedy(Remedy::Tasks, "inspect the tasks")
        .remedy(Remedy::Logs, "read the startup output");
    Some(with_check_diagnosis(finding, s, &tasks).tasks(s.cx, tasks))
}

/// Returns the interval of the health check, if it has to pass before `task` is checked.
fn pending_interval(s: &ServiceContext<'_>, task: &Task) -> Option<Duration> {
    let (interval, since) = s.blocking_health_interval(task)?;
    (!s.cx.has_elapsed(since, interval)).then_some(interval)
}

/// Explains an outage in which the new tasks only wait for their first health check.
pub fn health_check_pending(s: &ServiceContext<'_>) -> Option<Finding> {
    let mut tasks = stuck_tasks(s, &[TaskState::Starting]);
    tasks.retain(|task| pending_interval(s, task).is_some());
    let interval = format_duration_exact(pending_interval(s, tasks.first()?)?);
    let finding = Finding::cause(format!("waiting for a health check that runs every {interval}"))
        .explanation(
            "A task gets no requests until its health check has passed, and the first check runs \
             only after one interval.",
        )
        .remedy(Remedy::Edit, "shorten the interval of the health check (--health-interval)");
    Some(finding.tasks(s.cx, tasks))
}

/// Returns true if `task` is waiting for its node's engine. A starting task counts only if it has
/// no health check to wait for.
pub(crate) fn waits_for_its_node(task: &Task) -> bool {
    use TaskState::{Accepted, Assigned, Preparing, Starting};
    matches!(task.state, Assigned | Accepted | Preparing)
        || task.state == Starting && task.spec.health == TaskHealthCheck::Disabled
}

/// Returns true if `task` has been waiting for its node's engine for too long.
fn is_stalled(cx: &Context<'_>, task: &Task) -> bool {
    let limit = match task.state {
        TaskState::Preparing => cx.thresholds.preparing,
        TaskState::Starting => cx.thresholds.starting,
        // A working node accepts a task at once.
        _ => cx.thresholds.stuck,
    };
    task.is_wanted() && waits_for_its_node(task) && cx.has_elapsed(task.since, limit)
}

/// The number of services with stuck tasks from which their node is blamed.
const MIN_STALLED_SERVICES: usize = 2;

/// Reports a ready node on which the new tasks of several services are stuck, and none starts.
///
/// The thresholds are [`crate::Thresholds::stuck`], [`crate::Thresholds::preparing`] and
/// [`crate::Thresholds::starting`].
pub fn node_stalled(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let store = cx.store;
    let stuck = Vec::from_iter(store.tasks_on(&node.id).filter(|task| is_stalled(cx, task)));
    let services = BTreeSet::from_iter(stuck.iter().map(|task| &task.service));
    if services.len() < MIN_STALLED_SERVICES
        || node.state != NodeState::Ready
        || store.leaderless().is_some()
    {
        return None;
    }
    // The services already have alerts, so only a full investigation adds this explanation.
    if !store.has_searched_logs() && store.observations().oldest_event.is_none() {
        return None;
    }

    let since = stuck.iter().filter_map(|task| task.since).min();
    let has_started_others =
        store.tasks_on(&node.id).any(|t| t.state == TaskState::Running && t.since > since);
    // A slow registry holds up the same services on every node.
    let mut replicas = services
        .iter()
        .flat_map(|service| store.tasks_of(service))
        .filter(|task| is_stalled(cx, task));
    if has_started_others || replicas.any(|task| task.node.as_ref() != Some(&node.id)) {
        return None;
    }

    let statement =
        predicate(format!("is ready, but has started none of its {} new tasks", stuck.len()));
    let finding = Finding::warning(statement, since)
        .explanation(format!(
            "The tasks belong to {}. The node's disk, its engine or its \
            connection to a registry may have stalled.",
            name_list(services.iter().filter_map(|id| Some(&*store.service(id)?.name)))
        ))
        .remedy(Remedy::NodeLogs, "read the engine's log")
        .remedy(Remedy::Drain, "move the tasks to other nodes");
    Some(finding.tasks(cx, stuck))
}
