//! Counts a tracked service's tasks by slot.

use std::collections::BTreeMap;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Mode, NodeState, Service, SlotKey, Store, Task, TaskState, Timestamp, history::IdleState,
    scheduling::may_run,
};

/// Maximum number of slots for which per-slot progress bars are shown.
pub const MAX_BARS: u64 = 20;

/// The progress bar of one slot, or of one node for a global service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// `slot 3` or a hostname. Empty if the slot has no task yet.
    pub label: String,
    /// The state of the slot's newest task.
    pub state: TaskState,
}

/// How many of a service's tasks are up to date.
#[derive(Clone, Debug, Default)]
pub struct TaskCounts {
    /// Number of slots whose task is up to date and running.
    pub done: u64,
    /// Desired number of slots.
    pub total: u64,
    /// Number of running tasks, updated or not.
    pub running: u64,
    /// True if all tasks counted in `done` ran to completion as intended.
    pub ran_to_completion: bool,
    /// One bar per slot. Empty if there are more than [`MAX_BARS`] slots.
    pub bars: Vec<Bar>,
    /// Creation time of the newest task counted in `done`.
    pub(super) newest_task_at: Option<Timestamp>,
    /// True if some tasks are on nodes that have not reported since a leader election.
    pub(super) awaits_node_reports: bool,
}

impl TaskCounts {
    pub(super) fn new(service: &Service, store: &Store) -> Self {
        let slots = slots(service, store);
        let done_slots = || slots.values().filter(|slot| slot.is_done(service));
        let total = desired_slots(service, store, &slots);
        let progress = store.service_progress(service);
        // A job's completed tasks no longer occupy slots.
        let completions = progress.job.map_or(0, |(completed, _)| completed.min(total));
        let done = completions.max(done_slots().count() as u64);
        let has_completed =
            |slot: &SlotTask<'_>| slot.is_idle || slot.task.state == TaskState::Complete;
        let awaits_node_list = total == 0 && service.mode.is_global() && store.nodes().len() == 0;
        Self {
            done,
            total,
            running: progress.running,
            ran_to_completion: done > 0 && done_slots().all(has_completed),
            bars: if total <= MAX_BARS { bars(service, store, &slots, total) } else { Vec::new() },
            newest_task_at: done_slots().filter_map(|slot| slot.task.created).max(),
            awaits_node_reports: awaits_node_list
                || done_slots().any(|slot| slot.awaits_node_report(store)),
        }
    }

    /// Returns the bar of the first slot whose task is not running yet.
    pub fn first_unstarted(&self) -> Option<&Bar> {
        self.bars.iter().find(|bar| bar.state.ordinal() < TaskState::Running.ordinal())
    }
}

/// Returns the desired number of slots.
fn desired_slots(service: &Service, store: &Store, slots: &Slots<'_>) -> u64 {
    match &service.mode {
        Mode::Replicated(n) => *n,
        Mode::ReplicatedJob { total, .. } => *total,
        // The node list is forbidden or has not been loaded yet.
        _ if store.nodes().len() == 0 => store.service_progress(service).desired,
        Mode::Global | Mode::GlobalJob | Mode::Other(_) => {
            let eligible = store.nodes().filter(|n| may_run(service, n)).count();
            // A paused node keeps its existing task.
            let ineligible = slots.iter().filter(|(slot, slot_task)| {
                slot_task.is_done(service) && !is_eligible_slot(slot, service, store)
            });
            (eligible + ineligible.count()) as u64
        }
    }
}

/// Returns true if a global service should have a task on the slot's node.
fn is_eligible_slot((_, node): &SlotKey<'_>, service: &Service, store: &Store) -> bool {
    node.and_then(|id| store.node(id)).is_some_and(|node| may_run(service, node))
}

/// The representative task of each slot.
type Slots<'s> = BTreeMap<SlotKey<'s>, SlotTask<'s>>;

/// The task that represents a slot.
struct SlotTask<'s> {
    task: &'s Task,
    /// True if the task has finished its work, for good or until its next run.
    is_idle: bool,
}

impl SlotTask<'_> {
    /// Returns true if the task uses the current spec and has reached its desired state.
    fn is_done(&self, service: &Service) -> bool {
        let is_current = self.task.spec.template == service.template;
        if service.mode.is_job() {
            is_current && self.task.state == TaskState::Complete
        } else {
            let is_running = self.task.is_wanted() && self.task.state == TaskState::Running;
            is_current && (is_running || self.is_idle)
        }
    }

    /// Returns true if the task's running state may be stale, because its node has not reported
    /// since the last leader election.
    fn awaits_node_report(&self, store: &Store) -> bool {
        let node = self.task.node.as_ref().and_then(|id| store.node(id));
        self.task.state == TaskState::Running && node.is_some_and(|n| n.state == NodeState::Unknown)
    }
}

/// Picks a task for each slot, considering only tasks of the current spec. Like the Docker CLI's
/// `tasksBySlot`, this prefers the lowest desired state and then the lowest actual state.
fn slots<'s>(service: &Service, store: &'s Store) -> Slots<'s> {
    let mut slots = Slots::new();
    // A job keeps its template when only its number of completions changes.
    let is_current = |t: &&Task| store.is_up_to_date(t, service) && service.is_current_iteration(t);
    let idle_slots = service.idle_slots(store.tasks_of(&service.id).filter(is_current), store);
    for task in store.tasks_of(&service.id).filter(is_current) {
        let node = task.node.as_ref().and_then(|n| store.node(n));
        let is_up = node.is_none_or(skep_cluster::Node::is_up);
        if task.desired.ordinal() == 0 || task.state.ordinal() == 0 || !is_up {
            continue;
        }
        let slot = task.slot_key();
        let rank = |t: &Task| (t.desired.ordinal(), t.state.ordinal());
        match slots.get(&slot) {
            Some(existing) if rank(existing.task) <= rank(task) => {}
            _ => {
                let idle = idle_slots.get(&slot);
                let is_idle = matches!(idle, Some(IdleState::Done | IdleState::NextRun(_)));
                slots.insert(slot, SlotTask { task, is_idle });
            }
        }
    }
    slots
}

/// Returns a progress bar for each slot.
fn bars(service: &Service, store: &Store, slots: &Slots<'_>, total: u64) -> Vec<Bar> {
    let label = |(number, node): &SlotKey<'_>| match node {
        Some(id) => store.hostname(id).to_owned(),
        None => format!("slot {number}"),
    };
    if service.mode.is_global() {
        let mut bars: Vec<Bar> = slots
            .iter()
            .filter(|(slot, slot_task)| {
                is_eligible_slot(slot, service, store) || slot_task.is_done(service)
            })
            .map(|(slot, slot_task)| Bar {
                label: label(slot),
                state: slot_task.task.state.clone(),
            })
            .collect();
        bars.shared_sort_by(|a, b| a.label.cmp(&b.label));
        return bars;
    }
    // Scaling down leaves gaps in the slot numbers.
    let mut shown: Vec<_> = slots.iter().collect();
    if shown.len() as u64 > total {
        shown.retain(|(_, slot_task)| slot_task.is_idle || slot_task.task.is_wanted());
    }
    let mut bars: Vec<Bar> = shown
        .into_iter()
        .map(|(slot, slot_task)| Bar { label: label(slot), state: slot_task.task.state.clone() })
        .collect();
    bars.truncate(usize::try_from(total).unwrap_or(usize::MAX));
    while (bars.len() as u64) < total {
        bars.push(Bar { label: String::new(), state: TaskState::New });
    }
    bars
}
