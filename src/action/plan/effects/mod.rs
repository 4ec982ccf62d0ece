//! Predicts what a change does to running tasks.
//!
//! Every plan that replaces or moves tasks calls [`predict`], whether the cause is a new spec (force,
//! update, edit, rollback, deploy) or an eviction (drain, label or role change).

mod eviction;
mod failures;
pub(super) mod interrupted;
pub(super) mod placement;
pub(super) mod removal;
pub(super) mod reruns;
pub(super) mod scaling;
mod spec_risks;
mod update;
mod volumes;

use serde_json::Value;

pub(super) use self::{eviction::merge_impacts, update::SpecUpdate};
use super::{Change, Document, Risk, Severity};
use crate::cluster::{Leaving, Service, Store};

/// The reason why a service's tasks are replaced or moved.
#[derive(Clone, Copy)]
pub(super) enum Cause<'a> {
    /// The service gets a new spec.
    Update(SpecUpdate<'a>),
    /// The Swarm stops the service's tasks on one node.
    Eviction(&'a Leaving),
}

/// The predicted effect of a change on one object.
#[derive(Debug, Default)]
pub(super) struct Prediction {
    /// A one-line description, such as `replaces 3 tasks, 1 at a time, stop-first`.
    pub summary: String,
    pub risks: Vec<Risk>,
    /// The risk to the Swarm's quorum. In a plan for several nodes, only the last one applies.
    pub quorum_risk: Option<Risk>,
    /// Requires a typed confirmation even if no risk is a [`Severity::Danger`].
    pub is_destructive: bool,
    /// Running tasks that are replaced or stopped.
    pub restarts: u64,
    /// The rollout may stall before it reaches all of the tasks in `restarts`.
    pub restarts_is_upper_bound: bool,
    /// Tasks for which the scheduler finds no node.
    pub unplaced: u64,
    /// Running tasks that stop and get no replacement on the same node or in the same slot.
    pub stops: u64,
    /// For a node, the tasks that are evicted from it.
    pub leaving: Vec<Leaving>,
}

impl Prediction {
    pub fn is_dangerous(&self) -> bool {
        let mut risks = self.risks.iter().chain(&self.quorum_risk);
        self.is_destructive || risks.any(|risk| risk.severity() == Severity::Danger)
    }
}

/// Predicts what happens to the tasks of `service`.
pub(super) fn predict(service: &Service, cause: Cause<'_>, store: &Store) -> Prediction {
    let mut prediction = match cause {
        Cause::Update(update) => update.predict(service, store),
        Cause::Eviction(leaving) => eviction::predict(service, leaving),
    };
    prediction.risks.extend(volumes::may_move(service, cause, store));
    if let Some(risk) = failures::new_tasks_fail(service, cause, store) {
        // An eviction gives up running tasks for the failing ones, and no rollback restores them.
        prediction.is_destructive |= matches!(cause, Cause::Eviction(..));
        prediction.risks.push(risk);
    }
    prediction
}

/// Predicts the effect of `change`, which gives the object in `document` the spec `after`.
pub(super) fn describe(
    document: &Document,
    after: &Value,
    change: &Change,
    store: &Store,
) -> Prediction {
    let update = SpecUpdate { document, after, change: change.parts().0 };
    let service = document.target.service().and_then(|id| store.service(id));
    let mut prediction = match (change, service) {
        (Change::Node(change), _) => return change.predict(document, store),
        (Change::Remove, _) => return removal::predict(document, store),
        (_, Some(service)) => predict(service, Cause::Update(update), store),
        (_, None) => Prediction {
            summary: "effect unknown: the service has not been loaded yet".into(),
            ..Prediction::default()
        },
    };
    prediction.risks.extend(spec_risks::collect(update, change.parts().1, service, store));
    prediction
}

/// Returns true if the new spec makes the orchestrator replace tasks. Only the task template and the
/// endpoint spec do (swarmkit `orchestrator/task.go`).
pub(super) fn replaces(document: &Document, after: &Value) -> bool {
    ["TaskTemplate", "EndpointSpec"].iter().any(|part| document.spec[part] != after[part])
}

/// Counts the service's running tasks that are not being shut down.
fn running(service: &Service, store: &Store) -> u64 {
    store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted()).count() as u64
}
