//! Slots without a running task: done, between two runs, or given up. Everything that counts tasks
//! uses this.

use std::{cmp::Reverse, time::Duration};

use hashbrown::HashMap;

use crate::cluster::{
    Mode, Place, RestartCondition, Service, ServiceId, Store, Task, TaskCheck, TaskState, Timestamp,
};

/// Tasks of a service that are many.
const MANY: usize = 1_000;

/// A task that was healthy for this long is a server rather than a one-shot.
const MIN_SERVER_UPTIME: Duration = Duration::from_secs(120);

/// State of a slot without a running task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idle {
    /// Its task ended well, and is not started again: nothing more is to come.
    Done,
    /// Its task ended well, and the next run waits for the restart delay, until then.
    NextRun(Timestamp),
    /// The slot should have a running task, but the restart policy prevents a replacement.
    GivenUp,
}

/// The slots of a service that rest, counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdleSlots {
    /// [`Idle::Done`]
    pub done: u64,
    /// [`Idle::NextRun`]
    pub waiting: u64,
    /// [`Idle::GivenUp`]
    pub given_up: u64,
    /// When the first of those that wait runs; none when none waits.
    pub next_run: Option<Timestamp>,
}

impl IdleSlots {
    fn count(slots: impl Iterator<Item = Idle>) -> Self {
        let mut all = Self::default();
        for rest in slots {
            match rest {
                Idle::Done => all.done += 1,
                Idle::GivenUp => all.given_up += 1,
                Idle::NextRun(at) => {
                    all.waiting += 1;
                    all.next_run = Some(all.next_run.map_or(at, |first| first.min(at)));
                }
            }
        }
        all
    }
}

/// Facts about a slot.
#[derive(Default)]
struct SlotFacts<'t> {
    /// A task of it runs, or is about to.
    is_busy: bool,
    /// Its task that waits to be started.
    waits: Option<&'t Task>,
    /// Its task that waited on a node that has been removed.
    lost: Option<&'t Task>,
    /// The one that ended last.
    last: Option<&'t Task>,
    /// The last one that was not shut down: a task that waited on a lost node is shut down when the node returns.
    ended: Option<&'t Task>,
    /// One that is told to stop and has run; on a lost node it stays so for a day.
    stops: Option<&'t Task>,
}

/// The slots among a service's tasks that rest. The orchestrator shuts an ended task down and creates the
/// next in one transaction (swarmkit `orchestrator/restart`): where there is none, none is to come.
pub fn rests<'t>(tasks: impl Iterator<Item = &'t Task>) -> HashMap<Place<'t>, Idle> {
    slot_facts(tasks).into_iter().filter_map(|(place, slot)| Some((place, slot.rest()?))).collect()
}

fn slot_facts<'t>(tasks: impl Iterator<Item = &'t Task>) -> HashMap<Place<'t>, SlotFacts<'t>> {
    let mut slots: HashMap<Place<'t>, SlotFacts<'t>> = HashMap::new();
    // What a scale-down takes away belongs to no slot any more.
    for task in tasks.filter(|t| t.desired != TaskState::Remove) {
        let slot = slots.entry(task.place()).or_default();
        if task.went_with_its_node() {
            // That is no run. One that waited is found dead when it is due, and another one waits for the
            // delay once more.
            slot.lost = slot.lost.or((task.desired == TaskState::Ready).then_some(task));
        } else if task.state.is_terminal() && !task.is_wanted() {
            // Not by the time of their states: a node that comes back tells those anew.
            let is_newest =
                |last: Option<&Task>| last.is_none_or(|last| task.created > last.created);
            if is_newest(slot.last) {
                slot.last = Some(task);
            }
            if task.state != TaskState::Shutdown && is_newest(slot.ended) {
                slot.ended = Some(task);
            }
        } else if !task.is_wanted() {
            let has_run = task.state.number() > TaskState::Ready.number();
            let is_newer = slot.stops.is_none_or(|other| task.created > other.created);
            slot.stops = if has_run && is_newer { Some(task) } else { slot.stops };
        } else if task.desired == TaskState::Ready && task.err.is_empty() {
            slot.waits = Some(task);
        } else {
            slot.is_busy = true;
        }
    }
    slots
}

impl Service {
    /// Returns the idle slots among this service's `tasks`. Unlike [`rests`], this also uses the
    /// service's ports and replica count to find slots that should be running and never will be.
    pub fn idle_slots<'t>(
        &self,
        tasks: impl Iterator<Item = &'t Task>,
    ) -> HashMap<Place<'t>, Idle> {
        let slots = slot_facts(tasks);
        let classify = |slot: &SlotFacts<'_>| match (slot.rest()?, slot.last?) {
            (Idle::Done, last) if !self.ports.is_empty() || was_healthy_server(last) => {
                Some(Idle::GivenUp)
            }
            // A global service needs no task on a node that stopped matching its constraints.
            (Idle::GivenUp, last) if self.mode.is_global() && last.was_evicted() => None,
            (idle, _) => Some(idle),
        };
        let mut idle: HashMap<_, _> =
            slots.iter().filter_map(|(place, slot)| Some((*place, classify(slot)?))).collect();
        if let Mode::Replicated(replicas) = self.mode {
            // A scale-down can leave a slot with only old tasks, which looks the same as a drained
            // slot. Count only as many stopped slots as the service is missing, newest first.
            let mut stopped: Vec<&Task> =
                slots.values().filter_map(SlotFacts::unreplaced).collect();
            stopped.sort_by_key(|task| (Reverse(task.since), task.slot));
            let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
            stopped.truncate(replicas.saturating_sub(slots.len() - stopped.len()));
            idle.extend(stopped.into_iter().map(|task| (task.place(), Idle::GivenUp)));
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
    let TaskCheck::Own(check) = task.spec.health else { return false };
    let lifetime = task.created.zip(task.since).map(|(created, exited)| created.age(exited));
    let startup = task.spec.restart.delay.saturating_add(check.patience());
    lifetime.is_some_and(|lifetime| lifetime.saturating_sub(startup) >= MIN_SERVER_UPTIME)
}

impl<'t> SlotFacts<'t> {
    /// Returns the slot's last task if the orchestrator stopped it, as in a drain, and the restart
    /// policy prevented a replacement.
    fn unreplaced(&self) -> Option<&'t Task> {
        let last = self.last.filter(|task| task.state == TaskState::Shutdown)?;
        let has_successor = self.is_busy
            || self.waits.or(self.lost).is_some()
            || self.stops.is_some_and(|task| task.created > last.created);
        (!has_successor && limits_restarts(last)).then_some(last)
    }

    fn rest(&self) -> Option<Idle> {
        let last = self.waits.and(self.ended).or(self.last).filter(|_| !self.is_busy)?;
        // The run that one after it has ended is over, whatever a lost node last said of it.
        if self.stops.is_some_and(|stops| stops.created > last.created) {
            return None;
        }
        let policy = &last.spec.restart;
        let ended_well = last.state == TaskState::Complete;
        let delays = if self.waits.is_some() { 1 } else { 2 };
        if let Some(next) = self.waits.or(self.lost) {
            let delay = i64::try_from(policy.delay.as_nanos()).unwrap_or(i64::MAX);
            let at = next.created?.shifted(delay.saturating_mul(delays));
            return (ended_well && policy.repeats()).then_some(Idle::NextRun(at));
        }
        if ended_well && policy.ends_with_success() {
            return Some(Idle::Done);
        }
        let ended = ended_well || matches!(last.state, TaskState::Failed | TaskState::Rejected);
        (ended && limits_restarts(last)).then_some(Idle::GivenUp)
    }
}

/// Returns true if the restart policy of `task` allows no restarts or a limited number.
fn limits_restarts(task: &Task) -> bool {
    let policy = &task.spec.restart;
    policy.condition == RestartCondition::None || policy.max_attempts > 0
}

impl Store {
    /// Counts a service's slots that rest. Those of many tasks are not counted with each piece of a list:
    /// then it is still to be done.
    pub(in crate::cluster) fn reckon_rests(&mut self, id: &ServiceId) -> bool {
        let Some(group) = self.by_service.get(id) else { return true };
        if group.tasks.len() > MANY && !self.lists.is_empty() {
            return false;
        }
        let tally = group.tally;
        let may_be_idle = |service: &Service| {
            tally.complete + tally.failed > 0
                || matches!(service.mode, Mode::Replicated(replicas) if tally.wanted < replicas)
        };
        let is_known = |t: &&Task| {
            t.slot > 0 || t.node.as_ref().is_none_or(|node| self.nodes.contains_key(node))
        };
        let rests = match self.service(id) {
            Some(service) if self.tasks_known && may_be_idle(service) => IdleSlots::count(
                service.idle_slots(self.tasks_of(id).filter(is_known)).into_values(),
            ),
            _ => IdleSlots::default(),
        };
        self.by_service.entry_ref(id).or_default().rests = rests;
        true
    }
}
