//! Predicts which tasks leave a node or start on it when the node changes.

use std::collections::BTreeSet;

use skep_base::text::{name_list, pluralize};
use skep_cluster::{
    Mode, Mount, Node, NodeId, Service, Store, Task, TaskState,
    scheduling::{
        EvictionImpact, awaits_activation, is_eligible, meets_constraints, simulate_eviction,
        violates_constraints,
    },
};

use super::{
    Prediction, assess_handover, cause::Cause, eviction::impact_warnings, interrupted_update_risks,
    service::predict, spec_risks::major_version_risk, wiring::affected_warning,
};
use crate::plan::{
    object::constraints::is_pin,
    risk::{DataLoss, Suggestion, Warning, WarningId},
};

const NO_EFFECT: &str = "no tasks are affected";

/// Predicts the eviction of the tasks on `node` that match `stops`. The summary is left empty.
pub(in crate::plan) fn predict_evictions(
    node: &Node,
    stops: impl Fn(&Task) -> bool,
    store: &Store,
) -> Prediction {
    let leaving = simulate_eviction(store, node, &stops);
    let mut prediction = Prediction { leaving, ..Prediction::default() };
    add_service_risks(&node.id, store, &mut prediction);
    prediction.warnings.extend(interrupted_update_risks(node, store, stops));
    prediction
}

/// Predicts the tasks that stop or start because `node` meets different constraints once it has
/// changed to `after`.
pub(in crate::plan) fn predict_constraints(node: &Node, after: &Node, store: &Store) -> Prediction {
    let violates = |node: &Node, task: &Task| violates_constraints(store, node, task);
    let stops = |task: &Task| task.is_wanted() && violates(after, task) && !violates(node, task);
    let mut prediction = predict_evictions(node, stops, store);

    let evicted = prediction.leaving.iter().filter_map(|tasks| store.service(&tasks.service));
    let mut services: Vec<String> = evicted.map(|service| service.name.to_string()).collect();
    services.sort_unstable();
    if !services.is_empty() {
        let text = format!(
            "Tasks of {} stop because the node no longer meets their constraints.",
            name_list(&services)
        );
        let warning = Warning::danger(WarningId::ConstraintsViolated, text);
        prediction.warnings.insert(0, warning.affecting(services));
    }

    let (global, pending) = count_starting_tasks(node, after, store);
    let mut parts = Vec::new();
    if !prediction.leaving.is_empty() || global + pending == 0 {
        parts.push(eviction_summary(&prediction.leaving, NO_EFFECT));
    }
    if global > 0 {
        parts.push(pluralize(
            global,
            "task of a global service starts",
            "tasks of global services start",
        ));
    }
    if pending > 0 {
        parts.push(pluralize(
            pending,
            "pending task may start here",
            "pending tasks may start here",
        ));
    }
    Prediction { summary: parts.join("; "), ..prediction }
}

/// Predicts the activation of `node`, which then is `after`.
pub(in crate::plan) fn predict_activation(node: &Node, after: &Node, store: &Store) -> Prediction {
    let mut prediction = predict_constraints(node, after, store);
    let tasks = store.tasks_on(&node.id);
    let tasks = tasks.filter_map(|task| Some((task, store.service(&task.service)?)));
    let outdated = Vec::from_iter(tasks.filter(|(task, s)| awaits_activation(task, s, store)));
    if outdated.is_empty() {
        return prediction;
    }

    let replaced = pluralize(
        outdated.len(),
        "outdated task of a global service is replaced",
        "outdated tasks of global services are replaced",
    );
    prediction.summary = if prediction.summary == NO_EFFECT {
        replaced
    } else {
        format!("{replaced}; {}", prediction.summary)
    };

    let mut services = Vec::from_iter(outdated.iter().map(|(_, s)| s.name.to_string()));
    services.sort_unstable();
    let text = format!(
        "Swarm replaces the outdated tasks of {} on this node immediately, without the update \
         policy or an automatic rollback.",
        name_list(services)
    );
    prediction.warnings.push(Warning::note(WarningId::ActivationReplacesTasks, text));

    for (task, service) in outdated {
        let images = [&*task.spec.image, &*service.image];
        let mounts = [&task.spec.mounts[..], &service.mounts[..]];
        prediction.warnings.extend(major_version_risk(&service.name, images, mounts));
        prediction.replaced.push((service.id.clone(), task.image_tag().to_owned()));
    }
    prediction
}

/// Adds the prediction for each service that has tasks evicted.
fn add_service_risks(id: &NodeId, store: &Store, node: &mut Prediction) {
    let mut warnings = Vec::new();
    for evictions in &node.leaving {
        let Some(service) = store.service(&evictions.service) else { continue };
        let prediction = predict(service, Cause::Eviction(evictions), store);
        node.stops += prediction.stops;
        node.is_destructive |= prediction.is_destructive;
        warnings.extend(prediction.warnings);

        let (mut move_warnings, query) = assess_handover(service, id, store);
        // The data of a task that gets no replacement waits for it.
        if evictions.rescheduled() == 0 {
            move_warnings.retain(|warning| !warning.data_loss().is_some_and(DataLoss::is_move));
        }
        warnings.extend(move_warnings);
        let is_pinned = service.constraints.iter().any(|constraint| is_pin(constraint));
        if is_pinned && service.mode == Mode::Replicated(1) && service.local_volume().is_some() {
            warnings.push(move_note(&service.name));
        }
        node.query.merge(query);
    }
    node.warnings.extend(warnings);
    node.warnings.extend(impact_warnings(&node.leaving, store));

    let down = node.leaving.iter().filter(|l| l.running > 0 && l.running_elsewhere == 0);
    node.warnings
        .extend(store.affected_by(down.map(|leaving| &leaving.service)).map(affected_warning));
}

/// Returns the note for an evicted service that is pinned to the node with its local volume.
fn move_note(service: &str) -> Warning {
    let text =
        format!("To run {service} on another node with its data, use 'skep service move' first.");
    Warning::note(WarningId::MovableWithData, text)
        .for_service(service)
        .suggesting(Suggestion::Move(service.to_owned()))
}

/// Summarizes where evicted tasks go, or returns `if_none` if no task stops.
pub(in crate::plan) fn eviction_summary(evictions: &[EvictionImpact], if_none: &str) -> String {
    let part = |tasks: fn(&EvictionImpact) -> u64, singular, plural| {
        let total: u64 = evictions.iter().map(tasks).sum();
        (total > 0).then(|| pluralize(total, singular, plural))
    };
    let stops = [
        part(
            EvictionImpact::successful_moves,
            "task moves to another node",
            "tasks move to other nodes",
        ),
        part(
            |impact| impact.rescheduled() - impact.successful_moves(),
            "task stops and its replacement fails",
            "tasks stop and their replacements fail",
        ),
        part(
            |impact| impact.unschedulable,
            "task stops and fits on no other node",
            "tasks stop and fit on no other node",
        ),
        part(
            |impact| impact.not_restarted,
            "task stops and is not replaced",
            "tasks stop and are not replaced",
        ),
        part(
            |impact| if impact.global { impact.tasks } else { 0 },
            "global task stops",
            "global tasks stop",
        ),
    ];
    let mut parts: Vec<String> = stops.into_iter().flatten().collect();
    if parts.is_empty() {
        parts.push(if_none.to_owned());
    }
    parts.extend(part(
        |impact| impact.waiting,
        "task moves after its restart delay",
        "tasks move after their restart delay",
    ));
    parts.join("; ")
}

/// Counts the tasks that can start on `node` only once it has changed to `after`. Returns the
/// number of new global tasks and the number of pending tasks.
fn count_starting_tasks(node: &Node, after: &Node, store: &Store) -> (usize, usize) {
    let becomes_eligible =
        |service: &&Service| is_eligible(service, after) && !is_eligible(service, node);
    let is_pending = |t: &&Task| t.is_wanted() && t.state == TaskState::Pending && t.node.is_none();
    let mut global = 0;
    let mut pending = 0;
    for service in store.services().filter(becomes_eligible) {
        if service.mode == Mode::Global {
            let is_service_task = |t: &Task| t.service == service.id && t.is_wanted();
            global += usize::from(!store.tasks_on(&node.id).any(is_service_task));
        } else {
            pending += store.tasks_of(&service.id).filter(is_pending).count();
        }
    }
    (global, pending)
}

pub(in crate::plan) fn count_live_tasks(node: &Node, store: &Store) -> usize {
    store.tasks_on(&node.id).filter(|t| t.is_live() && t.is_wanted()).count()
}

/// Returns the services, the data and the labels that depend on `node` being part of the Swarm.
pub(in crate::plan) fn removal_risks(node: &Node, store: &Store) -> Vec<Warning> {
    let mut services = Vec::new();
    let mut places = BTreeSet::new();
    for service in store.services().filter(|service| !service.mode.is_job()) {
        let mut allowed = store.nodes().filter(|n| meets_constraints(&service.constraints, n));
        let is_last_node =
            allowed.next().is_some_and(|only| only.id == node.id) && allowed.next().is_none();
        if is_last_node {
            services.push(service.name.to_string());
        }

        let mut tasks = store.tasks_on(&node.id);
        let has_run_here = service.stopped_on().as_ref() == Some(&node.id)
            || tasks.any(|task| task.service == service.id && task.container.is_some());
        let is_on_disk = |mount: &&Mount| mount.is_local_volume() || mount.host_path().is_some();
        for mount in service.mounts.iter().filter(is_on_disk) {
            if (has_run_here || is_last_node)
                && mount.holds_data()
                && !service.discards(&mount.target)
            {
                places.insert(format!("{} of {}", mount.source, service.name));
            }
        }
    }
    services.sort_unstable();

    let mut warnings = Vec::new();
    if !services.is_empty() {
        let text = format!("No other node meets the constraints of {}.", name_list(services));
        warnings.push(Warning::caution(WarningId::LastEligibleNode, text));
    }
    // A host that has already joined again has its data, but none of its labels.
    if !places.is_empty() && store.successor(node).is_none() {
        let text = format!("The data in {} stays on the node's disk.", name_list(places));
        warnings.push(Warning::caution(WarningId::DataStaysOnNode, text));
    }
    if !node.labels.is_empty() {
        let labels = node.labels.iter().map(|(key, value)| format!("{key}={value}"));
        let text = format!(
            "The node's labels are deleted: {}. Add them again if the host rejoins.",
            Vec::from_iter(labels).join(", ")
        );
        warnings.push(Warning::caution(WarningId::NodeLabelsDeleted, text));
    }
    warnings
}
