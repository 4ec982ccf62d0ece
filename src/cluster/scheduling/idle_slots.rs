//! Classifies slots that have no running task as done, between runs, or given up. All task counts
//! take this into account.

use std::{cmp::Reverse, time::Duration};

use hashbrown::HashMap;

use crate::cluster::{
    Mode, RestartCondition, Service, ServiceId, SlotKey, Store, Task, TaskHealthCheck, TaskState,
    Timestamp,
};

/// The task count above which a service's idle slots are not recounted while a list is streaming.
const LARGE_SERVICE_TASKS: usize = 1_000;

/// A task that was healthy for this long is a server rather than a one-shot.
const MIN_SERVER_UPTIME: Duration = Duration::from_secs(120);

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

/// The tasks that determine the state of one slot.
#[derive(Default)]
struct SlotTasks<'t> {
    /// True if a task is running or about to run.
    is_busy: bool,
    /// The task that is waiting for its restart delay.
    waiting: Option<&'t Task>,
    /// A task that was waiting for its restart delay when its node was removed.
    lost: Option<&'t Task>,
    /// The newest task that has terminated.
    last: Option<&'t Task>,
    /// The newest terminated task that is not in state `shutdown`. A task that was waiting on a
    /// lost node is shut down when the node returns, which says nothing about the last run.
    last_exited: Option<&'t Task>,
    /// The newest task that has started and is now being stopped. On a lost node, a task stays in
    /// this state for a day.
    stopping: Option<&'t Task>,
}

/// Returns the idle slots among the `tasks` of one service.
///
/// The orchestrator shuts down an exited task and creates its replacement in one transaction
/// (swarmkit `orchestrator/restart`). If there is no replacement now, there will never be one.
pub fn classify_idle_slots<'t>(
    tasks: impl Iterator<Item = &'t Task>,
) -> HashMap<SlotKey<'t>, IdleState> {
    group_by_slot(tasks)
        .into_iter()
        .filter_map(|(key, slot)| Some((key, slot.idle_state()?)))
        .collect()
}

fn group_by_slot<'t>(tasks: impl Iterator<Item = &'t Task>) -> HashMap<SlotKey<'t>, SlotTasks<'t>> {
    let mut slots: HashMap<SlotKey<'t>, SlotTasks<'t>> = HashMap::new();
    // Tasks that a scale-down is removing no longer occupy a slot.
    for task in tasks.filter(|t| t.desired != TaskState::Remove) {
        let slot = slots.entry(task.slot_key()).or_default();
        if task.was_orphaned_by_node_removal() {
            // This does not count as a run. If the task was waiting, the engine notices that it is
            // dead when the delay ends, and its replacement waits for the full delay again.
            slot.lost = slot.lost.or((task.desired == TaskState::Ready).then_some(task));
        } else if task.state.is_terminal() && !task.is_wanted() {
            // Compare creation times, because a node that reconnects refreshes state timestamps.
            let is_newest =
                |last: Option<&Task>| last.is_none_or(|last| task.created > last.created);
            if is_newest(slot.last) {
                slot.last = Some(task);
            }
            if task.state != TaskState::Shutdown && is_newest(slot.last_exited) {
                slot.last_exited = Some(task);
            }
        } else if !task.is_wanted() {
            let has_run = task.state.ordinal() > TaskState::Ready.ordinal();
            let is_newer = slot.stopping.is_none_or(|other| task.created > other.created);
            slot.stopping = if has_run && is_newer { Some(task) } else { slot.stopping };
        } else if task.desired == TaskState::Ready && task.err.is_empty() {
            slot.waiting = Some(task);
        } else {
            slot.is_busy = true;
        }
    }
    slots
}

impl Service {
    /// Returns the idle slots among this service's `tasks`. Unlike [`idle`], this also uses the
    /// service's ports and replica count to find slots that should be running and never will be.
    pub fn idle_slots<'t>(
        &self,
        tasks: impl Iterator<Item = &'t Task>,
    ) -> HashMap<SlotKey<'t>, IdleState> {
        let slots = group_by_slot(tasks);
        let classify = |slot: &SlotTasks<'_>| match (slot.idle_state()?, slot.last?) {
            (IdleState::Done, last) if !self.ports.is_empty() || was_healthy_server(last) => {
                Some(IdleState::GivenUp)
            }
            // A global service needs no task on a node that stopped matching its constraints.
            (IdleState::GivenUp, last) if self.mode.is_global() && last.was_evicted() => None,
            (idle, _) => Some(idle),
        };
        let mut idle: HashMap<_, _> =
            slots.iter().filter_map(|(key, slot)| Some((*key, classify(slot)?))).collect();
        if let Mode::Replicated(replicas) = self.mode {
            // A scale-down can leave a slot with only old tasks, which looks the same as a drained
            // slot. Count only as many stopped slots as the service is missing, newest first.
            let mut stopped: Vec<&Task> =
                slots.values().filter_map(SlotTasks::unreplaced).collect();
            stopped.sort_by_key(|task| (Reverse(task.since), task.slot));
            let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
            stopped.truncate(replicas.saturating_sub(slots.len() - stopped.len()));
            idle.extend(stopped.into_iter().map(|task| (task.slot_key(), IdleState::GivenUp)));
        }
        idle
    }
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

impl<'t> SlotTasks<'t> {
    /// Returns the slot's last task if the orchestrator stopped it, as in a drain, and the restart
    /// policy prevented a replacement.
    fn unreplaced(&self) -> Option<&'t Task> {
        let last = self.last.filter(|task| task.state == TaskState::Shutdown)?;
        let has_successor = self.is_busy
            || self.waiting.or(self.lost).is_some()
            || self.stopping.is_some_and(|task| task.created > last.created);
        (!has_successor && limits_restarts(last)).then_some(last)
    }

    fn idle_state(&self) -> Option<IdleState> {
        let last = self.waiting.and(self.last_exited).or(self.last).filter(|_| !self.is_busy)?;
        // A newer task is being stopped, so `last` no longer describes the slot, whatever a lost
        // node last reported.
        if self.stopping.is_some_and(|stopping| stopping.created > last.created) {
            return None;
        }
        let policy = &last.spec.restart;
        let succeeded = last.state == TaskState::Complete;
        let delays = if self.waiting.is_some() { 1 } else { 2 };
        if let Some(next) = self.waiting.or(self.lost) {
            let delay = i64::try_from(policy.delay.as_nanos()).unwrap_or(i64::MAX);
            let at = next.created?.add_nanos(delay.saturating_mul(delays));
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
    pub(in crate::cluster) fn recount_idle_slots(&mut self, id: &ServiceId) -> bool {
        let Some(group) = self.by_service.get(id) else { return true };
        if group.tasks.len() > LARGE_SERVICE_TASKS && !self.lists.is_empty() {
            return false;
        }
        let tally = group.tally;
        let may_be_idle = |service: &Service| {
            tally.complete + tally.failed > 0
                || matches!(service.mode, Mode::Replicated(replicas) if tally.desired < replicas)
        };
        let is_known = |t: &&Task| {
            t.slot > 0 || t.node.as_ref().is_none_or(|node| self.nodes.contains_key(node))
        };
        let idle = match self.service(id) {
            Some(service) if self.tasks_known && may_be_idle(service) => IdleSlots::count(
                service.idle_slots(self.tasks_of(id).filter(is_known)).into_values(),
            ),
            _ => IdleSlots::default(),
        };
        self.by_service.entry_ref(id).or_default().idle = idle;
        true
    }
}
