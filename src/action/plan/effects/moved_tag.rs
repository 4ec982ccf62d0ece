//! Detects a rollback to a tag that no longer names the build that the earlier tasks ran.

use std::collections::HashSet;

use serde_json::Value;
use skep_cluster::{
    Service, Store, Task,
    hosts::is_image_id,
    spec::{same_spec, template_fingerprint},
};

use super::Prediction;
use crate::{
    plan::{
        object::document::set_field,
        risk::{Fix, Warning, WarningId, short_digest},
    },
    spec::image::image_of,
};

const FORCE_UPDATE: [&str; 2] = ["TaskTemplate", "ForceUpdate"];
/// The number of forced updates that the search for an earlier task goes back.
const MAX_FORCED_UPDATES: usize = 30;

/// Predicts whether returning `service` from the spec `before` to the earlier spec `after` also
/// restores the earlier build.
pub(in crate::plan) fn predict_moved_tag(
    before: &Value,
    after: &Value,
    service: &Service,
    store: &Store,
) -> Prediction {
    let mut prediction = Prediction::default();
    let is_tag = |image: &&str| !image.contains('@') && !is_image_id(image);
    let Some(image) = image_of(after).filter(is_tag) else { return prediction };
    let earlier = last_task_of(after, service, store);
    prediction.query.nodes.extend(earlier.and_then(|task| task.node.clone()));
    let facts = store.node_facts();
    let builds = earlier.and_then(|task| {
        let current = facts.nodes.get(task.node.as_ref()?)?.image(image)?;
        Some((facts.image_id_of(task)?, &current.id))
    });
    let name = &service.name;
    let warning = match builds {
        Some((earlier, current)) if earlier != current => {
            let text = format!(
                "{name} does not get its earlier build back, because {image} now names a newer \
                 one. The earlier build is {}.",
                short_digest(earlier)
            );
            Warning::danger(WarningId::TagMoved, text)
                .with_fix(Fix::EarlierBuild, Some(earlier.to_string()))
        }
        // A forced update is how a rebuilt tag is usually deployed.
        None if is_forced_update(after, before) => {
            let text = format!(
                "This only restarts {name}. If {image} was rebuilt, it still runs the new build."
            );
            Warning::caution(WarningId::TagMoved, text)
        }
        _ => return prediction,
    };
    prediction.warnings.push(warning.for_service(name));
    prediction
}

/// Returns the most recent task that ran `spec`. A spec from the history has the service's current
/// force counter, so lower values match too.
fn last_task_of<'s>(spec: &Value, service: &Service, store: &'s Store) -> Option<&'s Task> {
    let counters = (0..=force_counter(spec)).rev().take(MAX_FORCED_UPDATES);
    let templates: HashSet<u64> =
        counters.filter_map(|n| template_fingerprint(&with_force_counter(spec, n))).collect();
    let ran_spec = |task: &&Task| {
        task.container.is_some()
            && task.spec.template != service.template
            && templates.contains(&task.spec.template)
    };
    store.tasks_of(&service.id).filter(ran_spec).max_by_key(|task| task.created)
}

/// Returns true if `later` is `earlier` after a forced update that changed nothing else.
fn is_forced_update(earlier: &Value, later: &Value) -> bool {
    let counter = force_counter(later);
    force_counter(earlier) != counter && same_spec(&with_force_counter(earlier, counter), later)
}

fn force_counter(spec: &Value) -> u64 {
    spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0)
}

fn with_force_counter(spec: &Value, counter: u64) -> Value {
    let mut spec = spec.clone();
    // A malformed spec matches no task either way.
    let _ = set_field(&mut spec, &FORCE_UPDATE, counter);
    spec
}
