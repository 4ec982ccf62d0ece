//! Derives the next write of a graceful drain or a rebalance from the cluster's state.
//!
//! Progress is stored only in the labels of the node and the services. Starting, resuming after a
//! crash and undoing are therefore the same loop.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::Obstacle;
use crate::{
    action::plan::{MaintenanceWrite, Target},
    cluster::{
        Availability, Mode, Node, NodeId, Service, ServiceId, Store, Task, Timestamp, UpdateStatus,
        spec::{MoveMarker, MoveSettings},
    },
    text::name_list,
};

/// How long a replacement may wait for a node.
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);

/// Identifies an operation by the labels that it leaves in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Maintenance {
    Drain(NodeId),
    Rebalance,
}

impl Maintenance {
    fn of(marker: &MoveMarker) -> Self {
        marker.settings.drain.clone().map_or(Self::Rebalance, Self::Drain)
    }

    /// Returns the operations that were interrupted or are still in progress.
    pub fn unfinished(store: &Store) -> Vec<Self> {
        let nodes = store.nodes().filter(|node| node.has_drain_label());
        let mut found: BTreeSet<Self> = nodes.map(|node| Self::Drain(node.id.clone())).collect();
        found.extend(store.services().filter_map(|s| Some(Self::of(&s.move_marker()?))));
        found.into_iter().collect()
    }

    /// Returns the services that have a temporary spec from this operation, sorted by name.
    pub fn marked_services<'s>(&self, store: &'s Store) -> Vec<(&'s Service, MoveMarker)> {
        let marked = store.services().filter_map(|service| Some((service, service.move_marker()?)));
        let mut marked: Vec<_> = marked.filter(|(_, marker)| Self::of(marker) == *self).collect();
        marked.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        marked
    }

    pub fn title(&self, store: &Store) -> String {
        match self {
            Self::Drain(node) => format!("drain {} gracefully", store.node_label(node)),
            Self::Rebalance => "rebalance".to_owned(),
        }
    }
}

/// Whether an operation is carried to its end or reverted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Finish,
    /// Restores the specs and the node. Tasks that have already moved stay where they are.
    Undo,
}

/// A service whose move has not started yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub service: ServiceId,
    pub tasks: u64,
}

/// What the user has approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Goal {
    pub operation: Maintenance,
    pub direction: Direction,
    pub moves: Vec<PlannedMove>,
    /// The services whose tasks a drain may stop before their replacements run.
    pub evicted: Vec<ServiceId>,
}

/// The reason why an operation can't be finished.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("a replacement for {service} did not start: {error}")]
    Replacement { service: String, error: String },
    /// Holds the name of the node or service.
    #[error("{0} has changed since the plan was made")]
    Changed(String),
    #[error("timed out waiting for {0}")]
    TimedOut(String),
    #[error("{0}")]
    Write(String),
    #[error("it was canceled")]
    Canceled,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    Write(Target, MaintenanceWrite),
    /// Holds a phrase that can follow "waiting for".
    Wait(String),
    /// The operation must be undone.
    Fail(Failure),
    Done,
}

/// The tasks of a service that should be running, by slot.
type Slots<'s> = BTreeMap<u64, Vec<&'s Task>>;

fn slots<'s>(service: &Service, store: &'s Store) -> Slots<'s> {
    let mut slots = Slots::new();
    for task in store.tasks_of(&service.id).filter(|task| task.is_wanted()) {
        slots.entry(task.slot).or_default().push(task);
    }
    slots
}

fn has_task_on(service: &ServiceId, node: &NodeId, store: &Store) -> bool {
    store.tasks_on(node).any(|task| task.service == *service && task.is_wanted())
}

impl Goal {
    /// Returns the next step. `has_current_tasks` returns true if the store's tasks of a service
    /// reflect the last write to it.
    pub fn next(
        &self,
        store: &Store,
        now: Timestamp,
        has_current_tasks: impl Fn(&ServiceId) -> bool,
    ) -> Next {
        let marked = self.operation.marked_services(store);
        let (mut write, mut awaited) = (None, Vec::new());
        for (service, marker) in &marked {
            let step = if !has_current_tasks(&service.id) {
                Ok(None)
            } else if self.direction == Direction::Undo || marker.settings.is_canceled() {
                Ok(cancel_move(service, marker, store))
            } else {
                finish_move(service, marker, store, now)
            };
            match step {
                Err(failure) => return Next::Fail(failure),
                Ok(None) => awaited.push(&*service.name),
                Ok(Some(step)) => {
                    write.get_or_insert(Next::Write(service.id.clone().into(), step));
                }
            }
        }
        if let Some(write) = write {
            return write;
        }
        let wait = (!awaited.is_empty()).then(|| Next::Wait(name_list(awaited)));
        match (&self.operation, self.direction) {
            (Maintenance::Drain(id), Direction::Finish) => match store.node(id) {
                Some(node) => self.continue_drain(node, wait, store),
                None => Next::Fail(Failure::Changed(store.node_label(id))),
            },
            // The node stays paused until no constraint excludes it, or the Swarm would evict tasks.
            (Maintenance::Drain(id), Direction::Undo) => {
                wait.unwrap_or(match store.node(id).is_some_and(Node::has_drain_label) {
                    true => Next::Write(id.clone().into(), MaintenanceWrite::ReleaseNode),
                    false => Next::Done,
                })
            }
            // Services take turns, because one may need the capacity that another frees.
            (Maintenance::Rebalance, Direction::Finish) => {
                wait.unwrap_or_else(|| self.start_rebalancing(store))
            }
            (Maintenance::Rebalance, Direction::Undo) => wait.unwrap_or(Next::Done),
        }
    }

    fn continue_drain(&self, node: &Node, wait: Option<Next>, store: &Store) -> Next {
        let write = |write| Next::Write(node.id.clone().into(), write);
        if node.availability == Availability::Drain && !node.has_drain_label() {
            let is_alive = |t: &Task| store.is_running(t) || t.is_stopping() && node.is_up();
            return wait.unwrap_or(match store.tasks_on(&node.id).any(is_alive) {
                true => Next::Wait(format!("the tasks on {} to stop", node.hostname)),
                false => Next::Done,
            });
        }
        if node.availability == Availability::Active || !node.has_drain_label() {
            return write(MaintenanceWrite::PauseNode);
        }
        let planned = self.moves.iter().filter_map(|planned| store.service(&planned.service));
        let mut unstarted = planned.filter(|service| {
            let drained = service.move_marker().and_then(|marker| marker.settings.drain);
            drained.as_ref() != Some(&node.id) && has_task_on(&service.id, &node.id, store)
        });
        if let Some(service) = unstarted.next() {
            let is_updating = service.update.as_ref().is_some_and(UpdateStatus::is_unfinished);
            if is_updating || service.move_marker().is_some() {
                return Next::Fail(Failure::Changed(service.name.to_string()));
            }
            let (drain, excluded) = (Some(node.id.clone()), vec![node.id.clone()]);
            let settings = MoveSettings { drain, excluded, ..MoveSettings::default() };
            return Next::Write(service.id.clone().into(), MaintenanceWrite::Move(settings));
        }
        if let Some(wait) = wait {
            return wait;
        }
        // The plan did not cover a task that arrived later, so the drain must not stop it.
        let running = store.tasks_on(&node.id).filter(|t| t.is_wanted() && store.is_running(t));
        let mut services = running.filter_map(|task| store.service(&task.service));
        match services.find(|service| !self.evicted.contains(&service.id)) {
            Some(service) => Next::Fail(Failure::Changed(service.name.to_string())),
            None => write(MaintenanceWrite::DrainNode),
        }
    }

    fn start_rebalancing(&self, store: &Store) -> Next {
        let mut moves = self
            .moves
            .iter()
            .filter_map(|planned| Some((store.service(&planned.service)?, planned)));
        let Some((service, planned)) = moves.next() else { return Next::Done };
        if Obstacle::to_rebalance(service, store).is_some() {
            return Next::Fail(Failure::Changed(service.name.to_string()));
        }
        let settings = MoveSettings { extra_replicas: planned.tasks, ..MoveSettings::default() };
        Next::Write(service.id.clone().into(), MaintenanceWrite::Move(settings))
    }
}

/// Returns the write that ends a move, or `None` while the replacements are starting.
fn finish_move(
    service: &Service,
    marker: &MoveMarker,
    store: &Store,
    now: Timestamp,
) -> Result<Option<MaintenanceWrite>, Failure> {
    let name = || service.name.to_string();
    let failure = |error: &str| Failure::Replacement { service: name(), error: error.to_owned() };
    let slots = slots(service, store);
    let is_unschedulable = |task: &&&Task| {
        let is_overdue = task.created.is_some_and(|at| at.age(now) >= PENDING_TIMEOUT);
        task.node.is_none() && !task.err.is_empty() && is_overdue
    };
    if let Some(task) = slots.values().flatten().find(is_unschedulable) {
        return Err(failure(&task.err));
    }
    let failed = store.tasks_of(&service.id).filter(|task| task.failed());
    let failed = failed.max_by_key(|task| task.created);
    let has_one_task_per_slot = slots.values().all(|tasks| tasks.len() == 1);
    let is_finished = if let Some(node) = &marker.settings.drain {
        let unfinished = service.update.as_ref().filter(|update| update.is_unfinished());
        if let Some(paused) = unfinished.filter(|update| !update.is_running()) {
            let failed = failed.filter(|task| task.created >= paused.started);
            return Err(failure(failed.map_or(&*paused.message, |task| &*task.err)));
        }
        unfinished.is_none() && has_one_task_per_slot && !has_task_on(&service.id, node, store)
    } else {
        if service.mode != Mode::Replicated(marker.temporary_replicas()) {
            return Err(Failure::Changed(name()));
        }
        let all_run = has_one_task_per_slot
            && slots.len() as u64 == marker.temporary_replicas()
            && slots.values().flatten().all(|task| store.is_running(task));
        match failed.filter(|task| !all_run && task.created >= service.updated) {
            Some(task) => return Err(failure(&task.err)),
            None => all_run,
        }
    };
    Ok(is_finished.then_some(MaintenanceWrite::Restore))
}

/// Returns the next write that undoes a move, or `None` until the Swarm has reacted to the last.
///
/// Restoring the spec at once could stop a running task in favor of a replacement that is not
/// running. The nodes of such replacements are therefore excluded first, and new tasks are blocked.
/// In a drain, the engine then drops the replacement and keeps the old task. In a rebalance, the
/// replacement's slot gets a second task, and a scale-down removes such slots first.
fn cancel_move(service: &Service, marker: &MoveMarker, store: &Store) -> Option<MaintenanceWrite> {
    let current = &marker.settings;
    let is_scaled_up =
        current.extra_replicas > 0 && service.mode == Mode::Replicated(marker.temporary_replicas());
    let mut nodes: BTreeSet<NodeId> = BTreeSet::new();
    for tasks in slots(service, store).values() {
        let endangers_running_task = match current.drain {
            Some(_) => tasks.iter().any(|task| store.is_running(task)),
            None => is_scaled_up && tasks.len() == 1,
        };
        if endangers_running_task {
            let unready = tasks.iter().filter(|task| !store.is_running(task));
            nodes.extend(unready.filter_map(|task| task.node.clone()));
        }
    }
    let unchanged = MoveSettings { drain: current.drain.clone(), ..MoveSettings::default() };
    if nodes.is_empty() {
        // With a step in between, `docker service rollback` can't bring the block back.
        return Some(match current.blocks_new_tasks {
            true => MaintenanceWrite::Move(unchanged),
            false => MaintenanceWrite::Restore,
        });
    }
    if current.blocks_new_tasks {
        if nodes.iter().all(|node| current.excluded.contains(node)) {
            return None;
        }
        nodes.extend(current.excluded.iter().cloned());
    }
    Some(MaintenanceWrite::Move(MoveSettings {
        extra_replicas: if is_scaled_up { current.extra_replicas } else { 0 },
        excluded: nodes.into_iter().collect(),
        blocks_new_tasks: true,
        ..unchanged
    }))
}
