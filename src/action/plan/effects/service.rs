//! Combines the predictions for one service.

use skep_cluster::{Mount, Service, ServiceId, Store};

use super::{
    Prediction, SpecUpdate, Turnover, Uptime, cause::Cause, eviction, failures, memory, overlap,
    predict_moved_tag, rollout::all_replicas_stop, running_tasks, spec_risks, specified::with_spec,
    startup, subnets, volumes,
};
use crate::plan::{
    object::{Request, RolloutRole},
    risk::{Consequence, Warning, WarningId},
};

/// Predicts what happens to the tasks of `service`.
pub(super) fn predict(service: &Service, cause: Cause<'_>, store: &Store) -> Prediction {
    let mut prediction = match cause {
        Cause::Update(update) => predict_spec_change(update, service, store),
        Cause::Eviction(leaving) => eviction::predict(service, leaving),
    };

    if let Some(warning) = failures::new_task_failure_risk(service, cause, store) {
        // An eviction gives up running tasks for the failing ones, and no rollback restores them.
        prediction.is_destructive |= matches!(cause, Cause::Eviction(..));
        prediction.warnings.push(warning);
    }
    prediction
}

/// Predicts the rollout of a new spec, its risks to the data, and whether the new tasks can start.
fn predict_spec_change(update: SpecUpdate<'_>, service: &Service, store: &Store) -> Prediction {
    let before = &update.document.spec;
    let after = update.after;
    let updated = with_spec(service, after);

    let mut prediction = update.predict(service, store);
    prediction.uptime = Uptime::of_update(update, service, &prediction, store);
    prediction.absorb(memory::predict_limit(update, service, store));

    // The document may be newer than the store.
    let current = Service { mounts: Mount::all_in(before), ..service.clone() };
    prediction.absorb(overlap::predict_overlap(update, &current, &updated, store));
    prediction.absorb(overlap::predict_second_server(Some(&current), &updated, after, store));
    prediction.absorb(update.turnover(&current, &updated, store).assess(store));
    prediction.warnings.extend(volumes::recorded_node_note(&current, &updated, store));
    prediction.warnings.extend(volumes::missing_volume_risk(update, &current, &updated, store));

    prediction.absorb(startup::predict_startup(Some((service, before)), &updated, after, store));
    if update.profile.rollout == RolloutRole::EarlierSpec && update.replaces_tasks() {
        prediction.absorb(predict_moved_tag(before, after, service, store));
    }
    prediction
}

/// Returns the uptime and the risks to the data of a service that is removed.
pub(in crate::plan) fn assess_removal(id: &ServiceId, store: &Store) -> Prediction {
    let assess = |service| {
        let tasks = running_tasks(service, store);
        let uptime = Uptime::after_stop(service, tasks.len() as u64);
        Prediction { uptime, ..Turnover::new(service, tasks, None).assess(store) }
    };
    store.service(id).map(assess).unwrap_or_default()
}

/// Warns that the removal of a service stops its running tasks.
pub(in crate::plan) fn service_removed() -> Warning {
    Warning::danger(WarningId::ServiceRemoved, "The service goes down.")
        .causing(Consequence::Downtime)
}

/// Predicts the effect of writing a service's spec.
pub(in crate::plan) fn predict_update(update: SpecUpdate<'_>, store: &Store) -> Prediction {
    let service = update.document.target.service().and_then(|id| store.service(id));
    let mut prediction = match service {
        Some(service) => predict(service, Cause::Update(update), store),
        None => Prediction {
            summary: "effect unknown: the service has not been loaded yet".into(),
            uptime: Uptime::Unknown,
            warnings: match update.replicas() {
                (Some(1..), Some(0)) => vec![all_replicas_stop()],
                _ => Vec::new(),
            },
            ..Prediction::default()
        },
    };
    prediction.warnings.extend(spec_risks::collect(update, service, store));
    // A stack plan counts the addresses of all its services together.
    if update.profile.request != Request::Deploy {
        let written = [(update.document.name.as_str(), update.after)];
        prediction.warnings.extend(subnets::shortages(&written, &[], store));
    }
    prediction
}
