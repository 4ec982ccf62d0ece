//! Recognizes expected delays that should not be reported, such as task startup and shutdown
//! and restart delays.

use std::time::Duration;

use hashbrown::HashMap;
use skep_cluster::{
    Availability, Node, NodeId, NodeState, Service, ServiceProgress, SlotKey, Store, Task,
    TaskHealthCheck, TaskState, Timestamp,
    history::{IdleState, TaskHistory},
    scheduling::{supports_platform, unmet_constraint},
};

use super::{Context, ServiceContext};
use crate::facts::error_class::{ErrorClass, classify};

/// How long to wait before reporting a task that no node can run. A user may be moving a label
/// from one node to another.
const UNSCHEDULABLE_GRACE: Duration = Duration::from_secs(3);
/// The time within which a task that ran out of disk space is retried.
const DISK_FULL_RETRY: Duration = Duration::from_secs(10);
/// How long a service that was serving may be without a task, only because its health check is rare.
const HEALTH_INTERVAL_GRACE: Duration = Duration::from_secs(60);

impl ServiceContext<'_> {
    /// Returns the interval of the health check, and since when `task` has been waiting for it, if
    /// that interval keeps a service down that was serving.
    pub fn blocking_health_interval(&self, task: &Task) -> Option<(Duration, Timestamp)> {
        let TaskHealthCheck::Defined(check) = task.spec.health else { return None };
        let is_job = self.service.mode.is_job() || self.service.is_cron_job();
        let is_blocking = task.state == TaskState::Starting
            && check.interval > HEALTH_INTERVAL_GRACE
            && self.running.is_empty()
            && !is_job
            && self.has_replaced_serving_task(task);
        if !is_blocking {
            return None;
        }

        let node = task.node.as_ref().and_then(|id| self.cx.store.node(id));
        let start_interval = check.interval_in_start_period(node.and_then(Node::engine_major));
        let delay = if start_interval.is_some() { check.start_period } else { Duration::ZERO };
        Some((check.interval, task.since.or(task.created)?.saturating_add(delay)))
    }

    /// Returns true if a task of the service was running until `task` took its place.
    fn has_replaced_serving_task(&self, task: &Task) -> bool {
        let Some(created) = task.created else { return false };
        let max_gap = self.cx.thresholds.grace.saturating_add(task.spec.restart.delay);
        let has_served = |old: &Task| {
            // The state of a stopped task doesn't show whether its own first check had passed.
            let first_check = match old.spec.health {
                TaskHealthCheck::Defined(check) => check.interval,
                TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => Duration::ZERO,
            };
            let lifetime = old.created.zip(old.since).map(|(from, to)| from.age(to));
            old.container.is_some() && !old.never_started() && lifetime > Some(first_check)
        };
        // A completed task was a run of a periodic job.
        let ended = |old: &&&Task| old.state.is_terminal() && old.state != TaskState::Complete;
        let mut earlier = self.tasks().iter().filter(ended);
        let has_stopped_one = earlier
            .any(|old| has_served(old) && old.since.is_some_and(|end| end.age(created) <= max_gap));
        has_stopped_one || !self.lost.is_empty()
    }

    /// Returns true if a waiting task's error is unlikely to clear on its own. Resource and port
    /// conflicts often clear shortly after the previous task stops.
    pub fn has_persistent_error(&self, task: &Task) -> bool {
        self.has_no_eligible_node(task) && self.cx.has_elapsed(task.created, UNSCHEDULABLE_GRACE)
            || self.cx.has_elapsed(self.slot_vacated_at(task), self.cx.thresholds.grace)
    }

    /// Returns true if a task was evicted and no node can run it, even if resources are freed.
    fn has_no_eligible_node(&self, task: &Task) -> bool {
        let is_unavailable = |node: &Node| match node.state {
            NodeState::Ready => node.availability != Availability::Active,
            NodeState::Down => true,
            // The node may reconnect at any moment.
            _ => false,
        };
        let is_ineligible = |node: &Node| {
            is_unavailable(node)
                || unmet_constraint(&task.spec.constraints, node).is_some()
                || !supports_platform(&task.spec.platforms, node)
        };
        task.node.is_none()
            && matches!(classify(task), Some(ErrorClass::Unschedulable(_)))
            && self.slot_vacated_at(task).is_some()
            && self.cx.store.nodes_known()
            && self.cx.store.nodes().all(is_ineligible)
    }

    /// Returns when the previous task in the slot of `task` ended, or is due to end.
    fn slot_vacated_at(&self, task: &Task) -> Option<Timestamp> {
        self.slot_ended_at(task.slot_key())
    }

    /// Returns the last time that a task ended in `slot`, or the deadline of one that is stopping.
    pub fn slot_ended_at(&self, slot: SlotKey<'_>) -> Option<Timestamp> {
        self.history.tasks.slot(slot).tasks().filter_map(|t| end_time(self.cx.store, t)).max()
    }

    /// Returns true if a waiting task has been in its state for too long. The limit allows for
    /// image pulls, health check intervals and the restart delay.
    pub fn is_late(&self, task: &Task) -> bool {
        if let Some((_, since)) = self.blocking_health_interval(task)
            && self.cx.has_elapsed(since, HEALTH_INTERVAL_GRACE)
        {
            return true;
        }

        let thresholds = self.cx.thresholds;
        let since = task.since.or(task.created);
        let (since, limit) = match &task.state {
            TaskState::Preparing => (since, thresholds.preparing),
            TaskState::Starting => {
                let health_check_timeout = match task.spec.health {
                    TaskHealthCheck::Defined(check) => check.max_startup_time(),
                    TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => Duration::ZERO,
                };
                (since, thresholds.starting.max(health_check_timeout))
            }
            _ if task.desired == TaskState::Ready => {
                let since = task.created.max(self.slot_vacated_at(task));
                let limit = task.spec.restart.delay.saturating_add(thresholds.grace);
                // The task may have run and exited since the service's tasks were last fetched.
                let fetched_at = self.cx.store.tasks_listed_at(&self.service.id);
                if since
                    .zip(fetched_at)
                    .is_some_and(|(since, fetched_at)| fetched_at < since.saturating_add(limit))
                {
                    self.cx.has_elapsed(Some(self.cx.now), thresholds.grace);
                    return false;
                }
                (since, limit)
            }
            TaskState::Ready => (task.updated, thresholds.grace),
            _ => (since, thresholds.grace),
        };
        self.cx.has_elapsed(since, limit)
    }

    /// Returns true if the service has been missing tasks for longer than startup should take.
    pub fn is_overdue(&self) -> bool {
        let cx = self.cx;
        let grace = self.cx.thresholds.grace;
        let changed = self.service.updated;
        // The replacement for a lost task gets the normal startup time, as it does after a drain.
        let replaced = |lost: &Task| self.waiting.iter().any(|t| t.slot_key() == lost.slot_key());
        if self.lost.iter().any(|lost| !replaced(lost))
            && cx.has_elapsed(self.degraded_since().exact().max(changed), grace)
        {
            return true;
        }
        let is_late = self.waiting.iter().any(|task| self.is_late(task));
        // If a replica has no task at all, give the orchestrator time to create one after the last
        // change or exit.
        let lacks_tasks = (self.waiting.len() as u64) < self.missing.shortfall();
        let ended = || self.tasks().iter().filter_map(|task| end_time(cx.store, task)).max();
        let emptied = cx.store.emptied_at(&self.service.id);
        is_late || (lacks_tasks && cx.has_elapsed(changed.max(ended()).max(emptied), grace))
    }

    /// Returns true if the slot has completed its work or is waiting for its next run.
    pub fn is_idle(&self, slot: SlotKey<'_>) -> bool {
        matches!(self.idle_slots.get(&slot), Some(IdleState::Done | IdleState::NextRun(_)))
    }

    /// Returns true if any currently failing task is on `node`.
    pub fn fails_on(&self, node: &NodeId) -> bool {
        let failed = self.failure_streak.iter().filter(|(_, now)| *now).map(|(task, _)| *task);
        let waiting = self
            .waiting
            .iter()
            .copied()
            .filter(|t| !t.err.is_empty() && self.has_persistent_error(t));
        failed.chain(waiting).any(|task| task.node.as_ref() == Some(node))
    }
}

/// Returns when a task ended. For a task that is stopping on a live node, returns the end of its
/// stop grace period. Returns `None` if the task is still live or the time is unknown.
fn end_time(store: &Store, task: &Task) -> Option<Timestamp> {
    let is_up = || task.node.as_ref().and_then(|id| store.node(id)).is_none_or(Node::is_up);
    if task.is_stopping() && is_up() {
        return Some(task.updated?.saturating_add(task.spec.stop_grace));
    }
    // A task that is rejected during its restart delay is not replaced until the delay expires.
    let delay =
        if task.ended_in_restart_delay() { task.spec.restart.delay } else { Duration::ZERO };
    task.since.filter(|_| task.state.is_terminal()).map(|end| end.saturating_add(delay))
}

/// Returns a service's task counts and idle slots. A slot whose next run is overdue is not idle.
pub(super) fn counts_and_idle_slots<'t>(
    cx: &Context<'_>,
    service: &Service,
    tasks: &TaskHistory<'t>,
) -> (ServiceProgress, HashMap<SlotKey<'t>, IdleState>) {
    let mut missing = cx.store.service_progress(service);
    if service.mode.is_job() {
        return (missing, HashMap::new());
    }
    let mut idle_slots = tasks.idle_slots(service, cx.store);
    idle_slots.retain(|_, idle| {
        let overdue =
            matches!(idle, IdleState::NextRun(at) if cx.has_elapsed(*at, cx.thresholds.grace));
        missing.idle.waiting = missing.idle.waiting.saturating_sub(u64::from(overdue));
        !overdue
    });
    (missing, idle_slots)
}

/// Returns true if a task failed or is waiting because the disk is full.
pub fn has_disk_full_error(task: &Task) -> bool {
    let is_relevant = task.state.is_failure() || !task.state.is_terminal();
    is_relevant && classify(task) == Some(ErrorClass::DiskFull)
}

/// Returns true if a task has started on `node` since the last disk-full error there.
pub fn has_space_again(cx: &Context<'_>, node: &NodeId) -> bool {
    let newest =
        cx.store.tasks_on(node).filter(|task| has_disk_full_error(task)).map(|t| t.since).max();
    newest.is_some_and(|newest| {
        // Use the creation time of finished tasks, which may have started before the error.
        let has_run = |task: &Task| task.container.is_some() && !task.never_started();
        let started = |task: &Task| match task.state {
            TaskState::Running => task.since > newest,
            _ => task.state.is_terminal() && task.created > newest && has_run(task),
        };
        cx.has_elapsed(newest, DISK_FULL_RETRY) && cx.store.tasks_on(node).any(started)
    })
}
