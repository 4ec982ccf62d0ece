//! The slots of a service that is followed, and the tasks that speak for them.

use std::collections::BTreeMap;

use super::Bar;
use crate::cluster::{Idle, Mode, NodeState, Place, Service, Store, Task, TaskState, may_run};

/// Number of slots wanted.
pub(super) fn total(service: &Service, store: &Store, slots: &Slots<'_>) -> u64 {
    match &service.mode {
        Mode::Replicated(n) => *n,
        Mode::ReplicatedJob { total, .. } => *total,
        // The nodes are refused, or not read yet.
        _ if store.nodes().len() == 0 => store.missing(service).desired,
        Mode::Global | Mode::GlobalJob | Mode::Other(_) => {
            let may = store.nodes().filter(|n| may_run(service, n)).count();
            // A node that is paused keeps the task it has.
            let others = slots.iter().filter(|(place, newest)| {
                newest.is_done(service) && !has_place(place, service, store)
            });
            (may + others.count()) as u64
        }
    }
}

/// Whether a global service is to have a task there.
fn has_place((_, node): &Place<'_>, service: &Service, store: &Store) -> bool {
    node.and_then(|id| store.node(id)).is_some_and(|node| may_run(service, node))
}

/// The slots, and the task that speaks for each.
pub(super) type Slots<'s> = BTreeMap<Place<'s>, Newest<'s>>;

/// The task that speaks for a slot.
pub(super) struct Newest<'s> {
    pub task: &'s Task,
    /// Its work is done, or done until its next run.
    pub rests: bool,
}

impl Newest<'_> {
    /// Whether it is as the service wants it.
    pub fn is_done(&self, service: &Service) -> bool {
        let fresh = self.task.spec.template == service.template;
        if service.mode.is_job() {
            fresh && self.task.state == TaskState::Complete
        } else {
            let runs = self.task.is_wanted() && self.task.state == TaskState::Running;
            fresh && (runs || self.rests)
        }
    }

    /// Whether it ran when its node last reported, and may have ended since: after an election all nodes have to
    /// report anew.
    pub fn is_unheard(&self, store: &Store) -> bool {
        let node = self.task.node.as_ref().and_then(|id| store.node(id));
        self.task.state == TaskState::Running && node.is_some_and(|n| n.state == NodeState::Unknown)
    }
}

/// The task that speaks for each slot: the lowest desired state, then the lowest state, as the CLI
/// chooses (`tasksBySlot`); only tasks made from the service's spec as it is now.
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

/// The bars of its slots.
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
    // The engine leaves gaps in the numbers when it scales down.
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
