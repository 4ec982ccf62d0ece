//! Predicts whether the scheduler can place the tasks of a new spec.

use serde_json::Value;
use skep_base::text::pluralize;
use skep_cluster::{
    Mode, Port, PublishMode, Service, Store, Task,
    scheduling::{
        OldTasks, PlacementCapacity, StartFirstConflict, is_skipped_by_updates, meets_constraints,
        placement_capacity, start_first_conflict,
    },
};

use super::{
    SpecUpdate,
    reruns::count_outdated_in_unfinished_update,
    scaling::{is_excluded, running, running_tasks},
    specified::with_placement_of,
};
use crate::plan::risk::{
    Warning, WarningId,
    shortage::{Shortage, shortages},
};

/// How placement affects a rollout.
#[derive(Default)]
pub(super) struct PlacementOutcome {
    /// Replaces the usual summary if the rollout stalls.
    pub summary: Option<String>,
    pub warnings: Vec<Warning>,
    /// If the rollout stalls, the number of running tasks that it stops first.
    pub stalled_after: Option<u64>,
    /// The rollout may stall at any slot, so the task counts are upper bounds.
    pub may_not_finish: bool,
    /// The number of tasks for which the scheduler finds no node.
    pub unplaced: u64,
}

pub(super) fn predict(
    update: SpecUpdate<'_>,
    service: &Service,
    store: &Store,
) -> PlacementOutcome {
    let updated = with_placement_of(service, update.after);
    let space = capacity_after(update, service, store);
    let mut outcome =
        PlacementOutcome { unplaced: unplaced(&space, &updated), ..PlacementOutcome::default() };
    outcome.warnings.extend(cannot_finish(update, service, &space, store));
    outcome.may_not_finish = !outcome.warnings.is_empty();
    if !runs_only_on_paused_nodes(&updated, &space, store) {
        outcome.warnings.extend(shortages(&space, &updated).map(Shortage::unschedulable));
    }

    let surviving = update.surviving_tasks(service, store);
    if !update.replaces_tasks() || service.mode.is_job() {
        return outcome;
    }
    if surviving == 0 {
        let stops = running(service, store);
        if service.mode.is_global() && stops > 0 && space.tasks == 0 {
            outcome.warnings.push(outage_warning());
            outcome.summary = Some(stop_without_replacement(stops));
        }
        return outcome;
    }

    let outdated = update.outdated_tasks(service, store);
    let policy = update.policy();
    let rollout = Rollout { service, updated: &updated, space: &space, surviving, outdated, store };
    if policy["Order"] == "start-first" {
        rollout.predict_start_first(&mut outcome);
    } else {
        rollout.predict_stop_first(policy, &mut outcome);
    }
    outcome
}

/// A rollout of a service that has running tasks.
struct Rollout<'a> {
    service: &'a Service,
    /// The service with the new placement.
    updated: &'a Service,
    /// The room for tasks under the new spec.
    space: &'a PlacementCapacity,
    /// The number of running tasks that keep their slots.
    surviving: u64,
    /// The number of those tasks that have to be replaced.
    outdated: u64,
    store: &'a Store,
}

impl Rollout<'_> {
    /// Records a stall in `outcome` if no new task can start next to the old tasks.
    fn predict_start_first(&self, outcome: &mut PlacementOutcome) {
        let Self { service, updated, space, surviving, outdated, store } = *self;
        let beside = placement_capacity(updated, OldTasks::StartFirst, &[], store);
        if outdated > 0
            && let Some(reason) = start_first_blocker(updated, service, store)
        {
            let advice = if outcome.may_not_finish { "" } else { " Use stop-first." };
            let text = format!("The start-first update will hang: {}.{advice}", reason.explain());
            outcome.warnings.insert(0, Warning::caution(WarningId::StartFirstBlocked, text));
        } else if space.tasks > 0 && beside.tasks == 0 && outdated > 0 {
            outcome.warnings.extend(shortages(&beside, updated).map(Shortage::blocks_start_first));
        } else if space.tasks > 0 {
            return;
        }

        outcome.stalled_after = Some(0);
        outcome.unplaced = (outcome.unplaced + outdated).min(space.desired);
        let rest = keep_running(surviving, updated, store);
        outcome.summary = Some(format!("no task can be replaced; {rest}"));
    }

    /// Records a stall in `outcome` if the first batch stops and no replacement fits.
    fn predict_stop_first(&self, policy: &Value, outcome: &mut PlacementOutcome) {
        let Self { service, updated, space, surviving, outdated, store } = *self;
        if space.tasks > 0 || outdated == 0 {
            return;
        }

        let first_batch = batch_size(policy, outdated);
        let mut summary = stop_without_replacement(first_batch);
        match surviving - first_batch {
            0 => outcome.warnings.push(outage_warning()),
            rest => summary += &format!("; {}", keep_running(rest, updated, store)),
        }
        outcome.summary = Some(summary);
        outcome.stalled_after = Some(first_batch);

        // The updater takes slots in any order, so it may stall on slots without a running task.
        let slots = store.tasks_of(&service.id).filter(|task| task.is_wanted()).count() as u64;
        outcome.may_not_finish = slots > running(service, store) && policy["Parallelism"] != 0;
    }
}

/// Returns how many of the `outdated` tasks `policy` replaces at a time.
pub(super) fn batch_size(policy: &Value, outdated: u64) -> u64 {
    match policy["Parallelism"].as_u64().unwrap_or(1) {
        0 => outdated,
        parallelism => parallelism.min(outdated),
    }
}

/// Returns true if a global service needs no new task, and keeps running on nodes that are paused.
fn runs_only_on_paused_nodes(updated: &Service, space: &PlacementCapacity, store: &Store) -> bool {
    let stays = |task: &Task| {
        is_skipped_by_updates(task, updated, store) && !is_excluded(task, updated, store)
    };
    space.nodes == 0 && running_tasks(updated, store).into_iter().any(stays)
}

/// Counts the tasks of `service` that do not fit into `room`.
pub(super) fn unplaced(room: &PlacementCapacity, service: &Service) -> u64 {
    match service.mode {
        // A global service creates tasks only for eligible nodes.
        Mode::Global | Mode::GlobalJob if room.nodes == 0 => 0,
        // The tasks of a job can take turns, so room for one is enough for all.
        Mode::ReplicatedJob { total, .. } if room.tasks == 0 => total,
        _ => room.desired.saturating_sub(room.tasks),
    }
}

fn outage_warning() -> Warning {
    let text = "The service goes down because its tasks stop and no replacement can start.";
    Warning::danger(WarningId::UpdateCausesOutage, text)
}

fn stop_without_replacement(tasks: u64) -> String {
    let stops = pluralize(tasks, "running task stops", "running tasks stop");
    format!("{stops} and no replacement can start")
}

/// Describes the old tasks that a stalled update leaves. After any change to a node, and after an
/// election, Swarm stops those whose node violates the constraints of the `updated` service.
fn keep_running(tasks: u64, updated: &Service, store: &Store) -> String {
    let is_excluded = |task: &Task| {
        let node = task.node.as_ref().and_then(|id| store.node(id));
        node.is_some_and(|node| !meets_constraints(&updated.constraints, node))
    };
    if running_tasks(updated, store).into_iter().any(is_excluded) {
        pluralize(tasks, "task", "tasks") + " may stop when Swarm rechecks the constraints"
    } else {
        pluralize(tasks, "task keeps running", "tasks keep running")
    }
}

/// Returns the room for the service's tasks under the new spec.
pub(super) fn capacity_after(
    update: SpecUpdate<'_>,
    service: &Service,
    store: &Store,
) -> PlacementCapacity {
    // After a change of placement alone, the tasks on eligible nodes keep running.
    let keeps_tasks = update.changes_only_placement()
        && count_outdated_in_unfinished_update(service, store).is_none();
    let is_replaced = update.replaces_tasks() && !keeps_tasks || service.mode.is_job();
    let old = if is_replaced { OldTasks::StopFirst } else { OldTasks::KeepRunning };
    placement_capacity(&with_placement_of(service, update.after), old, &[], store)
}

/// Returns the reason why a start-first update could never replace a task.
fn start_first_blocker(
    updated: &Service,
    service: &Service,
    store: &Store,
) -> Option<StartFirstConflict> {
    let mut updated = updated.clone();
    updated.update_config.order = "start-first".into();
    // Only ports that the old tasks hold can conflict.
    let is_held = |port: &Port| {
        let mut held = service.ports.iter().filter(|held| held.mode == PublishMode::Host);
        held.any(|held| held.published == port.published)
    };
    updated.ports.retain(is_held);
    start_first_conflict(&updated, store)
}

/// Returns a warning if the rollout has room for only some of its tasks.
///
/// The engine waits for each new task to run, whatever the update order, and an old pending task
/// may take the room that was freed for a new one (measured on 26.1 and 29.7).
fn cannot_finish(
    update: SpecUpdate<'_>,
    service: &Service,
    space: &PlacementCapacity,
    store: &Store,
) -> Option<Warning> {
    let is_short = space.tasks > 0 && space.tasks < space.desired;
    let is_replaced = update.replaces_tasks()
        && (running(service, store) < space.desired || update.outdated_tasks(service, store) > 0);
    let rolls_out = is_replaced || count_outdated_in_unfinished_update(service, store).is_some();
    if !is_short || !rolls_out || service.mode.is_job() {
        return None;
    }

    let PlacementCapacity { tasks: capacity, desired, .. } = *space;
    // The engine does not wait for replicas that the same write adds, but they compete for room.
    let is_certain = update.replicas().0.is_none_or(|before| before > capacity);
    let text = format!(
        "The {} {} finish because only {capacity} of {desired} tasks fit. {} capacity first.",
        if update.is_rollback() { "rollback" } else { "update" },
        if is_certain { "can't" } else { "may not" },
        if service.mode.can_scale() { format!("Scale to {capacity} or add") } else { "Add".into() },
    );
    Some(Warning::caution(WarningId::UpdateCannotFinish, text))
}

/// Explains why some of the service's tasks can't be placed, and suggests a fix.
pub(crate) fn explain_shortage(service: &Service, store: &Store) -> Option<String> {
    let old = if service.is_updating() { OldTasks::StopFirst } else { OldTasks::KeepRunning };
    let room = placement_capacity(service, old, &[], store);
    let mut parts: Vec<String> = shortages(&room, service).map(|s| s.to_string()).collect();
    if room.tasks > 0 && service.mode.can_scale() {
        parts.push(format!("scale to {} or add capacity", room.tasks));
    }
    (room.tasks < room.desired).then(|| parts.join("; "))
}
