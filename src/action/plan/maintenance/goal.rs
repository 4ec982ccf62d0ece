//! Derives the next write of a graceful drain or a rebalance from the cluster's state.
//!
//! Progress is stored only in the labels of the node and the services. Starting, resuming after a
//! crash and undoing are therefore the same loop.

use skep_base::text::name_list;
use skep_cluster::{
    Availability, Mode, Node, NodeId, Service, ServiceId, Store, Task, Timestamp, UpdateStatus,
    spec::{ForcedUpdate, HandoverSettings},
};

use super::{
    Obstacle,
    handover::{Handover, HandoverStep},
};
use crate::plan::{
    change::{MaintenanceWrite, unfinished::Maintenance},
    object::Target,
};

/// Whether an operation is carried to its end or reverted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Finish,
    /// Restores the specs and the node. Tasks that have already moved stay where they are.
    Undo,
}

/// A service whose handover has not started yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedHandover {
    pub service: ServiceId,
    pub tasks: u64,
    /// True if a forced update moves the service's only task. Otherwise, the service is scaled.
    pub forces_update: bool,
}

impl PlannedHandover {
    pub(super) fn by_scaling(service: &ServiceId, tasks: u64) -> Self {
        Self { service: service.clone(), tasks, forces_update: false }
    }
}

/// What the user has approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Goal {
    pub operation: Maintenance,
    pub direction: Direction,
    pub handovers: Vec<PlannedHandover>,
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
    #[error("someone else has changed {0}")]
    Overwritten(String),
    #[error("Swarm began to replace tasks of {0} that the plan did not cover")]
    TasksReplaced(String),
    #[error("{0} keeps its extra replicas until you resume or roll back its paused update")]
    UpdatePaused(String),
    #[error(
        "{0} keeps its extra replicas, because Swarm could stop a running task and keep a failing \
         one. Fix the failing tasks, or scale the service yourself"
    )]
    UnsafeScaleDown(String),
    /// Holds the names of the services.
    #[error("replicas are missing in {0}")]
    TasksMissing(String),
    /// Holds the names of the services.
    #[error("Swarm has not stopped the extra tasks of {0}")]
    ExtraTasksRunning(String),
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

fn count_tasks_on(service: &ServiceId, node: &NodeId, store: &Store) -> u64 {
    store.tasks_on(node).filter(|task| task.service == *service && task.is_wanted()).count() as u64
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
        let mut write = None;
        let mut stuck = None;
        let mut awaited = Vec::new();
        for (service, marker) in &marked {
            let handover = Handover::new(service, marker, store, now);
            let step = match self.direction {
                _ if !has_current_tasks(&service.id) => HandoverStep::Wait,
                Direction::Finish => handover.finish(),
                Direction::Undo => handover.cancel(),
            };
            match step {
                HandoverStep::Fail(failure) => return Next::Fail(failure),
                HandoverStep::Stuck(failure) => stuck = Some(Next::Fail(failure)),
                HandoverStep::Wait => awaited.push(&*service.name),
                HandoverStep::Ready => {}
                HandoverStep::Write(step) => {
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
                Some(node) => self.continue_drain(node, wait.or(stuck), store),
                None => Next::Fail(Failure::Changed(store.node_label(id))),
            },
            // The node stays paused until no constraint excludes it, or the Swarm
            // would evict tasks.
            (Maintenance::Drain(id), Direction::Undo) => {
                wait.unwrap_or(if store.node(id).is_some_and(Node::has_drain_label) {
                    Next::Write(id.clone().into(), MaintenanceWrite::ReleaseNode)
                } else {
                    stuck.unwrap_or(Next::Done)
                })
            }
            // Services take turns, because one may need the capacity that another frees.
            (Maintenance::Rebalance, Direction::Finish) => {
                wait.or(stuck).unwrap_or_else(|| self.start_rebalancing(store))
            }
            (Maintenance::Rebalance, Direction::Undo) => wait.or(stuck).unwrap_or(Next::Done),
        }
    }

    fn continue_drain(&self, node: &Node, wait: Option<Next>, store: &Store) -> Next {
        let write = |write| Next::Write(node.id.clone().into(), write);
        if node.availability == Availability::Drain && !node.has_drain_label() {
            let is_alive = |t: &Task| store.is_running(t) || t.is_stopping() && node.is_up();
            return wait.unwrap_or(if store.tasks_on(&node.id).any(is_alive) {
                Next::Wait(format!("the tasks on {} to stop", node.hostname))
            } else {
                Next::Done
            });
        }
        if node.availability == Availability::Active || !node.has_drain_label() {
            return write(MaintenanceWrite::PauseNode);
        }
        let planned = self.handovers.iter().filter_map(|planned| store.service(&planned.service));
        let mut unstarted = planned.filter(|service| {
            let drained = service.handover_marker().and_then(|marker| marker.settings.drain);
            drained.as_ref() != Some(&node.id) && count_tasks_on(&service.id, &node.id, store) > 0
        });
        if let Some(service) = unstarted.next() {
            let is_updating = service.update.as_ref().is_some_and(UpdateStatus::is_unfinished);
            if is_updating || service.handover_marker().is_some() {
                return Next::Fail(Failure::Changed(service.name.to_string()));
            }
            let settings = HandoverSettings {
                drain: Some(node.id.clone()),
                extra_replicas: count_tasks_on(&service.id, &node.id, store),
                ..HandoverSettings::default()
            };
            return Next::Write(service.id.clone().into(), MaintenanceWrite::Handover(settings));
        }
        if let Some(wait) = wait {
            return wait;
        }
        // The plan did not cover a task that arrived later, so the drain must not stop it.
        let running = store.tasks_on(&node.id).filter(|t| t.is_wanted() && store.is_running(t));
        let mut services = running.filter_map(|task| store.service(&task.service));
        let is_covered = |service: &&Service| {
            let drained = service.handover_marker().and_then(|marker| marker.settings.drain);
            self.evicted.contains(&service.id) || drained.as_ref() == Some(&node.id)
        };
        match services.find(|service| !is_covered(service)) {
            Some(service) => Next::Fail(Failure::Changed(service.name.to_string())),
            None => write(MaintenanceWrite::DrainNode),
        }
    }

    fn start_rebalancing(&self, store: &Store) -> Next {
        let mut moves = self
            .handovers
            .iter()
            .filter_map(|planned| Some((store.service(&planned.service)?, planned)));
        let Some((service, planned)) = moves.next() else { return Next::Done };
        if Obstacle::to_rebalance(service, store).is_some()
            || planned.forces_update != (service.mode == Mode::Replicated(1))
        {
            return Next::Fail(Failure::Changed(service.name.to_string()));
        }
        let mut settings = HandoverSettings::default();
        if planned.forces_update {
            settings.forced_update = Some(ForcedUpdate::Started);
        } else {
            settings.extra_replicas = planned.tasks;
        }
        Next::Write(service.id.clone().into(), MaintenanceWrite::Handover(settings))
    }
}
