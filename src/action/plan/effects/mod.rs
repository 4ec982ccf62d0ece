//! Predicts what a change does to running tasks.
//!
//! Every plan that replaces or moves tasks calls `predict`, whether the cause is a new spec (force,
//! update, edit, rollback, deploy) or an eviction (drain, label or role change).

mod cause;
mod eviction;
mod failures;
mod interrupted_updates;
pub(super) mod node;
pub(super) mod placement;
mod prediction;
pub(super) mod reruns;
pub(super) mod scaling;
mod spec_risks;
mod update;
mod volumes;

use self::cause::Cause;
pub(super) use self::{
    interrupted_updates::interrupted_update_risks,
    prediction::Prediction,
    update::{SpecUpdate, replaces_tasks},
};
use super::Risk;
use crate::cluster::{Service, Store};

/// Predicts what happens to the tasks of `service`.
fn predict(service: &Service, cause: Cause<'_>, store: &Store) -> Prediction {
    let mut prediction = match cause {
        Cause::Update(update) => update.predict(service, store),
        Cause::Eviction(leaving) => eviction::predict(service, leaving),
    };
    prediction.risks.extend(volumes::volume_move_risk(service, cause, store));
    prediction.risks.extend(volumes::bind_mount_risk(service, cause));
    if let Some(risk) = failures::new_task_failure_risk(service, cause, store) {
        // An eviction gives up running tasks for the failing ones, and no rollback restores them.
        prediction.is_destructive |= matches!(cause, Cause::Eviction(..));
        prediction.risks.push(risk);
    }
    prediction
}

/// Predicts the effect of writing a service's spec.
pub(super) fn predict_update(update: SpecUpdate<'_>, store: &Store) -> Prediction {
    let service = update.document.target.service().and_then(|id| store.service(id));
    let mut prediction = match service {
        Some(service) => predict(service, Cause::Update(update), store),
        None => Prediction {
            summary: "effect unknown: the service has not been loaded yet".into(),
            risks: match update.replicas() {
                (Some(1..), Some(0)) => vec![Risk::AllReplicasStop],
                _ => Vec::new(),
            },
            ..Prediction::default()
        },
    };
    prediction.risks.extend(spec_risks::collect(update, service, store));
    prediction
}
