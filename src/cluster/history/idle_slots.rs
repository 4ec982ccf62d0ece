//! Classifies slots that have no running task as done, between runs, or given up. All task counts
//! take this into account.

use std::{cmp::Reverse, time::Duration};

use hashbrown::HashMap;
use skep_base::sort::SharedSort;

use super::slots::{SlotHistory, TaskHistory};
use crate::{
    Mode, RestartCondition, Service, ServiceId, SlotKey, Store, Task, TaskHealthCheck, TaskState,
    Timestamp,
};

/// The task count above which a service's idle slots are not recounted while a list is streaming.
const LARGE_SERVICE_TASKS: usize = 1_000;

/// A task that was healthy for this long is a server rather than a one-shot.
const MIN_SERVER_UPTIME: Duration = Duration::from_secs(120);

/// A task that ran for this long is a server, even without a health check.
const MIN_UNCHECKED_SERVER_UPTIME: Duration = Duration::from_secs(7 * 86_400);

/// The state of a slot that has no running task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleState {
    /// The task exited successfully and will not be restarted.
    Done,
    /// The task exited successfully, and the next run starts at this time, after the restart delay.
    NextRun(Timestamp),
    /// The slot should have a running task, but the restart policy prevents a replacement.
    GivenUp,
}

/// The number of a service's idle slots in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdleSlots {
    /// The number of slots in [`IdleState::Done`].
    pub done: u64,
    /// The number of slots in [`IdleState::NextRun`].
    pub waiting: u64,
    /// The number of slots in [`IdleState::GivenUp`].
    pub given_up: u64,
    /// The earliest time at which a waiting slot runs again.
    pub next_run: Option<Timestamp>,
}

impl IdleSlots {
    fn count(slots: impl Iterator<Item = IdleState>) -> Self {
        let mut counts = Self::default();
        for state in slots {
            match state {
                IdleState::Done => counts.done += 1,
                IdleState::GivenUp => counts.given_up += 1,
                IdleState::NextRun(at) => {
                    counts.waiting += 1;
                    counts.next_run = Some(counts.next_run.map_or(at, |first| first.min(at)));
                }
            }
        }
        counts
    }
}

/// Returns the idle slots among the `tasks` of one service, judging by the tasks alone.
///
/// The orchestrator shuts down an exited task and creates its replacement in one transaction
/// (swarmkit `orchestrator/restart`). If there is no replacement now, there will never be one.
pub fn classify_idle_slots<'t>(
    tasks: impl Iterator<Item = &'t Task>,
) -> HashMap<SlotKey<'t>, IdleState> {
    let history = TaskHistory::new(tasks);
    let slots = history.slots().filter_map(VacantSlot::new);
    slots.filter_map(|slot| Some((slot.last.slot_key(), slot.idle_state()?))).collect()
}

impl Service {
    /// Returns the idle slots among this service's `tasks`. See [`TaskHistory::idle_slots`].
    pub fn idle_slots<'t>(
        &self,
        tasks: impl Iterator<Item = &'t Task>,
        store: &Store,
    ) -> HashMap<SlotKey<'t>, IdleState> {
        TaskHistory::new(tasks).idle_slots(self, store)
    }
}

impl<'t> TaskHistory<'t> {
    /// Returns the idle slots. Unlike [`classify_idle_slots`], this also uses the service's routes,
    /// clients and replica count to find slots that should be running and never will be.
    pub fn idle_slots(&self, service: &Service, store: &Store) -> HashMap<SlotKey<'t>, IdleState> {
        let mut idle = HashMap::new();
        let mut stopped = Vec::new();
        for slot in self.slots().filter_map(VacantSlot::new) {
            let last = slot.last;
            let state = match slot.idle_state() {
                Some(IdleState::Done) if was_server(last, service, store) => {
                    Some(IdleState::GivenUp)
                }
                // A global service needs no task on a node that stopped matching its constraints.
                Some(IdleState::GivenUp) if service.mode.is_global() && last.was_evicted() => None,
                state => state,
            };
            idle.extend(state.map(|state| (last.slot_key(), state)));
            // The orchestrator stopped the task, as in a drain, and was not allowed to replace it.
            if last.state == TaskState::Shutdown && slot.next.is_none() && limits_restarts(last) {
                stopped.push(last);
            }
        }
        if let Mode::Replicated(replicas) = service.mode
            && !stopped.is_empty()
        {
            // A scale-down can leave a slot with only old tasks, which looks the same as a drained
            // slot. Count only as many stopped slots as the service is missing, newest first.
            let slots = self.slots().filter(|slot| slot.tasks().any(occupies_slot)).count();
            stopped.shared_sort_by_key(|task| (Reverse(task.since), task.slot));
            let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
            stopped.truncate(replicas.saturating_sub(slots - stopped.len()));
            idle.extend(stopped.into_iter().map(|task| (task.slot_key(), IdleState::GivenUp)));
        }
        idle
    }
}

/// Returns false for a task that a scale-down is removing.
fn occupies_slot(task: &Task) -> bool {
    task.desired != TaskState::Remove
}

/// Returns true if `task`, which exited with code 0, should have kept running. A host shutdown ends
/// a server that way, and the restart condition `on-failure` then leaves it down.
fn was_server(task: &Task, service: &Service, store: &Store) -> bool {
    let is_scheduled = service.labels.iter().any(|(key, _)| key.starts_with("swarm.cronjob."));
    let lifetime = task.created.zip(task.since).map(|(created, exited)| created.age(exited));
    let is_relied_on = || {
        lifetime.is_some_and(|lifetime| lifetime >= MIN_UNCHECKED_SERVER_UPTIME)
            || service.has_router_labels()
            || store.wiring().clients_of(&service.id).next().is_some()
    };
    !service.ports.is_empty()
        || was_healthy_server(task)
        || !service.mode.is_job() && !is_scheduled && is_relied_on()
}

/// Returns true if `task` ran for minutes with a passing health check.
///
/// The manager does not report health. However, the engine kills a container whose check keeps
/// failing, so a task that outlived all retries must have passed. Having a check is not enough,
/// because migrations often inherit the check of the application through a YAML anchor.
fn was_healthy_server(task: &Task) -> bool {
    let TaskHealthCheck::Defined(check) = task.spec.health else { return false };
    let lifetime = task.created.zip(task.since).map(|(created, exited)| created.age(exited));
    let startup = task.spec.restart.delay.saturating_add(check.max_startup_time());
    lifetime.is_some_and(|lifetime| lifetime.saturating_sub(startup) >= MIN_SERVER_UPTIME)
}

/// A slot whose last task has terminated, and in which no task is running or about to run.
struct VacantSlot<'t> {
    last: &'t Task,
    /// The task that is waiting for its restart delay.
    next: Option<&'t Task>,
}

impl<'t> VacantSlot<'t> {
    fn new(slot: SlotHistory<'_, 't>) -> Option<Self> {
        let newest = |predicate: fn(&Task) -> bool| {
            slot.newest(|t| predicate(t) && occupies_slot(t) && !t.was_orphaned_by_node_removal())
        };
        let is_due =
            |t: &Task| t.is_wanted() && (t.desired != TaskState::Ready || !t.err.is_empty());
        if newest(is_due).is_some() {
            return None;
        }
        let waiting = newest(Task::is_wanted);
        // A task that was waiting on a lost node is shut down when the node returns, which says
        // nothing about the last run.
        let exited = newest(|t| !t.is_live() && t.state != TaskState::Shutdown);
        let last = waiting.and(exited).or_else(|| newest(|t| !t.is_live()))?;
        // A newer task has started and is being stopped, so `last` no longer describes the slot.
        // On a lost node, a task stays in this state for a day.
        let stopping =
            newest(|t| t.is_stopping() && t.state.ordinal() > TaskState::Ready.ordinal());
        if stopping.is_some_and(|stopping| stopping.created > last.created) {
            return None;
        }
        let lost =
            || slot.newest(|t| t.was_orphaned_by_node_removal() && t.desired == TaskState::Ready);
        Some(Self { last, next: waiting.or_else(lost) })
    }

    fn idle_state(&self) -> Option<IdleState> {
        let last = self.last;
        let policy = &last.spec.restart;
        let succeeded = last.state == TaskState::Complete;
        if let Some(next) = self.next {
            // If the node of the waiting task was removed, the engine notices that when the delay
            // ends. The replacement then waits for the full delay again.
            let delays = if next.was_orphaned_by_node_removal() { 2 } else { 1 };
            let at = next.created?.saturating_add(policy.delay.saturating_mul(delays));
            return (succeeded && policy.is_periodic()).then_some(IdleState::NextRun(at));
        }
        if succeeded && policy.stops_on_success() {
            return Some(IdleState::Done);
        }
        let has_exited = succeeded || matches!(last.state, TaskState::Failed | TaskState::Rejected);
        (has_exited && limits_restarts(last)).then_some(IdleState::GivenUp)
    }
}

/// Returns true if the restart policy of `task` allows no restarts or a limited number.
fn limits_restarts(task: &Task) -> bool {
    let policy = &task.spec.restart;
    policy.condition == RestartCondition::None || policy.max_attempts > 0
}

impl Store {
    /// Recounts the idle slots of a service. Returns false if the count was deferred, which avoids
    /// recounting a large service for every chunk of a task list.
    pub(crate) fn recount_idle_slots(&mut self, id: &ServiceId) -> bool {
        let Some(group) = self.by_service.get(id) else { return true };
        if group.tasks.len() > LARGE_SERVICE_TASKS && !self.lists.is_empty() {
            return false;
        }
        let tally = group.tally;
        // Swarm always replaces a failed task unless its restart policy has a limit.
        let may_stay_down =
            |task: &Task| task.state == TaskState::Complete || limits_restarts(task);
        let may_be_idle = |service: &Service| {
            let has_ended_tasks = tally.complete + tally.failed > 0
                || matches!(service.mode, Mode::Replicated(replicas) if tally.desired < replicas);
            has_ended_tasks && self.tasks_of(id).any(may_stay_down)
        };
        let is_known = |t: &&Task| {
            t.slot > 0 || t.node.as_ref().is_none_or(|node| self.nodes.contains_key(node))
        };
        let idle = match self.service(id) {
            Some(service) if self.tasks_known() && may_be_idle(service) => IdleSlots::count(
                service.idle_slots(self.tasks_of(id).filter(is_known), self).into_values(),
            ),
            _ => IdleSlots::default(),
        };
        self.by_service.entry_ref(id).or_default().idle = idle;
        true
    }
}
