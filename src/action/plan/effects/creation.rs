//! Predicts the start of a service that doesn't exist yet.

use serde_json::Value;
use skep_base::text::pluralize;
use skep_cluster::{
    Mode, ServiceId, Store,
    scheduling::{OldTasks, placement_capacity},
};

use super::{
    Placer, Prediction, Turnover, Uptime, overlap::predict_second_server, placement::unplaced,
    running_tasks, scaling::scale_up_summary, spec_risks::labels_on_containers,
    specified::new_service, startup::predict_startup,
};
use crate::plan::{
    object::document::replicas,
    risk::{
        Starts,
        shortage::{Shortage, shortages},
    },
};

/// Predicts the placement of a service that will be created.
///
/// A service that is recreated passes the `id` of the old one. The services in `removed` free their
/// resources first.
pub(in crate::plan) fn predict_new_service(
    spec: &Value,
    id: &str,
    removed: &[ServiceId],
    store: &Store,
) -> Prediction {
    let new = new_service(spec, id);
    let room = placement_capacity(&new, OldTasks::StopFirst, removed, store);
    let warnings = shortages(&room, &new).map(Shortage::unschedulable).collect();

    let summary = match new.mode {
        Mode::Replicated(replicas) => scale_up_summary(0, replicas, room.tasks),
        _ if room.tasks == 0 => "no task starts".into(),
        Mode::ReplicatedJob { total, .. } => pluralize(total, "task starts", "tasks start"),
        _ => "a task starts on each eligible node".into(),
    };
    let mut prediction =
        Prediction { unplaced: unplaced(&room, &new), summary, warnings, ..Prediction::default() };

    let recreated = store.service(&new.id);
    prediction.absorb(predict_second_server(recreated, &new, spec, store));
    prediction.warnings.extend(labels_on_containers(&new.name, spec));
    prediction.absorb(predict_startup(None, &new, spec, store));

    let starts = (replicas(spec) != Some(0)).then_some(Starts::Additions);
    prediction.uptime = starts.map_or(Uptime::Unaffected, |_| Uptime::Starts);

    let replaced = recreated.map(|old| running_tasks(old, store)).unwrap_or_default();
    let starts = if replaced.is_empty() { starts } else { starts.and(Some(Starts::Replacements)) };
    let turnover = Turnover {
        before: recreated,
        placer: if starts.is_some() { Placer::Swarm } else { Placer::Nobody },
        is_image_resolved: new.image.contains('@'),
        ..Turnover::new(&new, replaced, starts)
    };
    prediction.absorb(turnover.assess(store));
    prediction
}
