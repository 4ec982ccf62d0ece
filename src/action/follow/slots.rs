//! Groups a tracked service's tasks by slot and picks the task that represents each slot.

use std::collections::BTreeMap;

use super::Bar;
use crate::cluster::{Idle, Mode, NodeState, Place, Service, Store, Task, TaskState, may_run};

/// Returns the desired number of slots.
pub(super) fn total(service: &Service, store: &Store, slots: &Slots<'_>) -> u64 {
    match &service.mode {
        Mode::Replicated(n) => *n,
        Mode::ReplicatedJob { total, .. } => *total,
        // The node list is forbidden or has not been loaded yet.
        _ if store.nodes().len() == 0 => store.missing(service).desired,
        Mode::Global | Mode::GlobalJob | Mode::Other(_) => {
            let may = store.nodes().filter(|n| may_run(service, n)).count();
            // A paused node keeps its existing task.
            let others = slots.iter().filter(|(place, newest)| {
                newest.is_done(service) && !has_place(place, service, store)
            });
            (may + others.count()) as u64
        }
    }
}

/// Returns true if a global service should have a task on the slot's node.
fn has_place((_, node): &Place<'_>, service: &Service, store: &Store) -> bool {
    node.and_then(|id| store.node(id)).is_some_and(|node| may_run(service, node))
}

/// The representative task of each slot.
pub(super) type Slots<'s> = BTreeMap<Place<'s>, Newest<'s>>;

/// The task that represents a slot.
pub(super) struct Newest<'s> {
    pub task: &'s Task,
    /// True if the task has finished its work, for good or until its next run.
    pub rests: bool,
}

impl Newest<'_> {
    /// Returns true if the task uses the current spec and has reached its desired state.
    pub fn is_done(&self, service: &Service) -> bool {
        let fresh = self.task.spec.template == service.template;
        if service.mode.is_job() {
            fresh && self.task.state == TaskState::Complete
        } else {
            let runs = self.task.is_wanted() && self.task.state == TaskState::Running;
            fresh && (runs || self.rests)
        }
    }

    /// Returns true if the task's running state may be stale, because its node has not reported
    /// since the last leader election.
    pub fn is_unheard(&self, store: &Store) -> bool {
        let node = self.task.node.as_ref().and_then(|id| store.node(id));
        self.task.state == TaskState::Running && node.is_some_and(|n| n.state == NodeState::Unknown)
    }
}

/// Picks a task for each slot, considering only tasks of the current spec. Like the Docker CLI's
/// `tasksBySlot`, this prefers the lowest desired state and then the lowest actual state.
pub(super) fn slots<'s>(service: &Service, store: &'s Store) -> Slots<'s> {
    let mut slots = Slots::new();
    // A job keeps its template when only its number of completions changes.
    let is_fresh = |t: &&Task| store.is_up_to_date(t, service) && service.is_of_this_run(t);
    let resting = service.idle_slots(store.tasks_of(&service.id).filter(is_fresh));
    for task in store.tasks_of(&service.id).filter(is_fresh) {
        let node = task.node.as_ref().and_then(|n| store.node(n));
        let is_up = node.is_none_or(crate::cluster::Node::is_up);
        if task.desired.number() == 0 || task.state.number() == 0 || !is_up {
            continue;
        }
        let slot = task.place();
        let rank = |t: &Task| (t.desired.number(), t.state.number());
        match slots.get(&slot) {
            Some(known) if rank(known.task) <= rank(task) => {}
            _ => {
                let rest = resting.get(&slot);
                let rests = matches!(rest, Some(Idle::Done | Idle::NextRun(_)));
                slots.insert(slot, Newest { task, rests });
            }
        }
    }
    slots
}

/// Returns a progress bar for each slot.
pub(super) fn bars(service: &Service, store: &Store, slots: &Slots<'_>, total: u64) -> Vec<Bar> {
    let label = |(number, node): &Place<'_>| match node {
        Some(id) => store.hostname(id).to_owned(),
        None => format!("slot {number}"),
    };
    if service.mode.is_global() {
        let mut bars: Vec<Bar> = slots
            .iter()
            .filter(|(slot, newest)| has_place(slot, service, store) || newest.is_done(service))
            .map(|(slot, newest)| Bar { label: label(slot), state: newest.task.state.clone() })
            .collect();
        bars.sort_by(|a, b| a.label.cmp(&b.label));
        return bars;
    }
    // Scaling down leaves gaps in the slot numbers.
    let mut own: Vec<_> = slots.iter().collect();
    if own.len() as u64 > total {
        own.retain(|(_, newest)| newest.rests || newest.task.is_wanted());
    }
    let mut bars: Vec<Bar> = own
        .into_iter()
        .map(|(slot, newest)| Bar { label: label(slot), state: newest.task.state.clone() })
        .collect();
    bars.truncate(usize::try_from(total).unwrap_or(usize::MAX));
    while (bars.len() as u64) < total {
        bars.push(Bar { label: String::new(), state: TaskState::New });
    }
    bars
}
