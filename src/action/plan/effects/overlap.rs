//! Detects changes that run two writers on data that allows only one.

use std::time::Duration;

use serde_json::Value;
use skep_base::text::{format_duration_exact, shell_quote};
use skep_cluster::{
    Mode, Mount, Node, Service, Store, Task,
    hosts::NodeQuery,
    scheduling::{OVERLAP_LABEL, Overlap, may_run},
    spec::{Placeholders, is_stopped_for_update, items},
    volumes::{Location, Storage},
};

use super::{Prediction, SpecUpdate, data::may_hold_data, running_tasks};
use crate::plan::risk::{Addition, Advice, Consequence, Fix, Loss, Warning, WarningId};

/// How long Swarm waits for a task to stop before it starts the replacement
/// anyway (swarmkit `orchestrator/restart`).
const MAX_WAIT_FOR_STOP: Duration = Duration::from_secs(60);
/// The words in a path that suggest separate files, which several servers can write side by side.
const FILE_STORE_WORDS: [&str; 10] = [
    "assets",
    "attachments",
    "html",
    "images",
    "logs",
    "media",
    "public",
    "static",
    "uploads",
    "www",
];

/// The reason why two copies of a service run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OverlapCause {
    StartFirst,
    /// The stop grace period is longer than Swarm waits.
    SlowStop,
    /// A one-replica service gets more replicas.
    ScaleUp,
}

/// Predicts whether `update` runs a second copy next to the only one. `updated` is `service` with
/// the new spec.
pub(super) fn predict_overlap(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Prediction {
    let mut prediction = Prediction::default();
    if is_stopped_for_update(&update.document.spec) && updated.mode != Mode::Replicated(0) {
        // An interrupted update has stopped the service, whose task may still be running.
        let tasks = store.tasks_of(&service.id);
        let grace = tasks.map(|task| task.spec.stop_grace).max().unwrap_or(MAX_WAIT_FOR_STOP);
        prediction.warnings.push(stops_first_note(&service.name, grace));
        return prediction;
    }

    let tasks = running_tasks(service, store);
    let Some(cause) = overlap_cause(update, &tasks, service, store) else { return prediction };
    let writers = Writers { service, updated, tasks, cause, store };

    // Waiting costs nothing, and a database may write its first files as it stops.
    let can_wait = cause == OverlapCause::SlowStop && update.replicas() == (Some(1), Some(1));
    if can_wait && (writers.must_run_alone() || !writers.common_locations().is_empty()) {
        let grace = writers.tasks.iter().map(|task| task.spec.stop_grace).max().unwrap_or_default();
        prediction.warnings.push(stops_first_note(&service.name, grace));
        return prediction;
    }
    writers.predict()
}

/// Notes that skep waits for the old task, because Swarm would not wait for the whole `grace` period.
fn stops_first_note(service: &str, grace: Duration) -> Warning {
    let grace = format_duration_exact(grace);
    let text = format!(
        "skep stops {service} before the update and waits up to {grace}, because Swarm would \
         start the new task after a minute."
    );
    let message = format!(
        "Two copies of {service} may write to its data at once, because it has {grace} to stop and \
         Swarm waits only a minute."
    );
    let advice = vec!["Omit --detach, so that skep can wait for it.".into()];
    let note = Warning::note(WarningId::StopsFirst, text).for_service(service);
    Warning { loss_if_detached: Some(Loss { message, advice }), ..note }
}

/// Predicts whether the replacements of the evicted `tasks` start before those have stopped.
pub(super) fn predict_overlap_of_eviction(
    tasks: Vec<&Task>,
    service: &Service,
    store: &Store,
) -> Prediction {
    if !may_stop_slowly(&tasks) {
        return Prediction::default();
    }
    // No replacement starts on the node that the tasks leave.
    let mut updated = service.clone();
    let nodes = tasks.iter().filter_map(|task| task.node.as_ref());
    updated.constraints.extend(nodes.map(|node| format!("node.id!={node}").into()));
    Writers { service, updated: &updated, tasks, cause: OverlapCause::SlowStop, store }.predict()
}

/// Returns the reason why `update` starts a new task while one of `tasks` is still running.
fn overlap_cause(
    update: SpecUpdate<'_>,
    tasks: &[&Task],
    service: &Service,
    store: &Store,
) -> Option<OverlapCause> {
    if matches!(update.replicas(), (Some(1), Some(2..))) {
        return Some(OverlapCause::ScaleUp);
    }
    if update.outdated_tasks(service, store) == 0 {
        return None;
    }

    if update.policy()["Order"] == "start-first" {
        Some(OverlapCause::StartFirst)
    } else if may_stop_slowly(tasks) {
        Some(OverlapCause::SlowStop)
    } else {
        None
    }
}

/// Returns true if one of `tasks` may take longer to stop than Swarm waits.
fn may_stop_slowly(tasks: &[&Task]) -> bool {
    tasks.iter().any(|task| task.spec.stop_grace > MAX_WAIT_FOR_STOP)
}

/// The old tasks of a service, and the new ones that start next to them.
struct Writers<'a> {
    service: &'a Service,
    updated: &'a Service,
    tasks: Vec<&'a Task>,
    cause: OverlapCause,
    store: &'a Store,
}

impl<'a> Writers<'a> {
    fn predict(&self) -> Prediction {
        let mut query = NodeQuery::default();
        let eligible = self.eligible_nodes();
        let mut common = self.common_locations();
        common.retain(|(_, location)| may_hold_data(location, &eligible, self.store, &mut query));

        let mut warnings = Vec::new();
        if self.must_run_alone() || !common.is_empty() {
            let mounts = Vec::from_iter(common.iter().map(|(mount, _)| *mount));
            warnings.push(self.warning(&mounts));
        }
        Prediction { warnings, query, ..Prediction::default() }
    }

    /// Warns that two copies write to `mounts`. There are none if only a label forbids the overlap.
    fn warning(&self, mounts: &[&Mount]) -> Warning {
        let service = &self.service.name;
        let effect = match mounts.first().map(|mount| &mount.source) {
            Some(path) if path.starts_with('/') => {
                format!("write to {path} at once and corrupt it")
            }
            Some(volume) => format!("write to the volume {volume} at once and corrupt it"),
            None => "run at once, despite skep.overlap=never".to_owned(),
        };
        let text = format!("Two copies of {service} may {effect}.");
        let order = (self.cause == OverlapCause::StartFirst).then(|| "stop-first".to_owned());
        let warning = Warning::danger(WarningId::CopiesOverlap, text)
            .for_service(service)
            .counting_as_loss()
            .with_advice(self.advice(mounts))
            .with_fix(Fix::StopFirst, order);
        if mounts.is_empty() { warning } else { warning.causing(Consequence::DataLoss) }
    }

    fn eligible_nodes(&self) -> Vec<&'a Node> {
        self.store.nodes().filter(|node| may_run(self.updated, node)).collect()
    }

    fn must_run_alone(&self) -> bool {
        self.updated.overlap() == Overlap::Never && self.service.mode == Mode::Replicated(1)
    }

    /// Returns the locations that an old task has to itself, and that a new task may write to.
    fn common_locations(&self) -> Vec<(&'a Mount, Location)> {
        let Self { service, updated, store, .. } = *self;
        if updated.overlap() == Overlap::Allow {
            return Vec::new();
        }

        let stays_writable = |old: &&Mount| {
            let is_same = |new: &Mount| new.source == old.source && new.subpath == old.subpath;
            updated.mounts.iter().any(|new| is_same(new) && !new.read_only)
                && !updated.discards(&old.target)
        };
        // An added replica has a new slot, whereas a replacement inherits the old one.
        let is_passed_on = |old: &&Mount| !old.is_per_slot() || self.cause != OverlapCause::ScaleUp;

        let mut common = Vec::new();
        for mount in service.exclusive_mounts().filter(stays_writable).filter(is_passed_on) {
            let locations =
                self.tasks.iter().filter_map(|task| location_of(mount, task, service, store));
            common.extend(locations.filter(|l| self.is_reachable(l)).map(|l| (mount, l)));
        }
        common
    }

    /// Returns true if a new task may start on a node from which it reaches `location`.
    fn is_reachable(&self, location: &Location) -> bool {
        let eligible = self.eligible_nodes();
        if !matches!(location.storage, Storage::Local(_)) {
            return !eligible.is_empty();
        }
        // A task that is stopping no longer counts toward the limit.
        let is_full = self.updated.max_per_node == 1 && self.cause != OverlapCause::SlowStop;
        !is_full && eligible.iter().any(|node| node.id == location.node)
    }

    fn advice(&self, mounts: &[&Mount]) -> Vec<Advice> {
        let name = shell_quote(&self.service.name);
        let avoid = match self.cause {
            OverlapCause::StartFirst => Advice::set("Stop the old task first", Addition::StopFirst),
            OverlapCause::SlowStop => Advice::Run(
                "Swarm waits only a minute for it, so stop it now and start it afterward",
                format!("skep service stop {name}"),
            ),
            OverlapCause::ScaleUp => Advice::Manual("Keep it at one replica.".into()),
        };
        if mounts.is_empty() || self.updated.overlap() == Overlap::Never {
            return vec![avoid];
        }

        if let [mount] = mounts
            && mount.is_config_file()
        {
            return vec![Advice::mount_read_only(mount)];
        }
        let allow = Advice::set(
            "If they can share it, allow that",
            Addition::label(OVERLAP_LABEL, "allow"),
        );
        if mounts.iter().all(|mount| is_file_store(mount)) {
            vec![allow]
        } else if self.cause == OverlapCause::ScaleUp {
            vec![allow, avoid]
        } else {
            vec![avoid, allow]
        }
    }
}

/// Returns the location that `task` of `service` has at `mount`.
fn location_of(mount: &Mount, task: &Task, service: &Service, store: &Store) -> Option<Location> {
    let id = task.node.as_ref()?;
    let placeholders =
        Placeholders { service, slot: task.slot, task: Some(&task.id), node: store.node(id) };
    let mount = placeholders.resolve_mount(mount);
    Location::of(&mount, &mount.target, id, store)
}

fn is_file_store(mount: &Mount) -> bool {
    let names = format!("{} {}", mount.source, mount.target).to_ascii_lowercase();
    let is_word = |word: &str| {
        FILE_STORE_WORDS
            .iter()
            .any(|known| known.trim_end_matches('s') == word.trim_end_matches('s'))
    };
    // Databases keep their files below /var/lib, whatever their volume is called.
    !mount.target.starts_with("/var/lib/")
        && names.split(|c: char| !c.is_ascii_alphabetic()).any(is_word)
}

/// Predicts whether `updated`, whose spec is `after`, gets storage on which another service already
/// runs the same program. `current` is the service as it is now, unless it is new.
pub(super) fn predict_second_server(
    current: Option<&Service>,
    updated: &Service,
    after: &Value,
    store: &Store,
) -> Prediction {
    let mut prediction = Prediction::default();
    if updated.mode.is_job() || updated.mode == Mode::Replicated(0) {
        return prediction;
    }

    let eligible = Vec::from_iter(store.nodes().filter(|node| may_run(updated, node)));
    for added in updated.mounts.iter().filter(|mount| adds_storage(mount, current, updated)) {
        for other in store.services().filter(|other| other.id != updated.id) {
            let Some(own) = other.exclusive_mounts().find(|own| is_same_storage(own, added)) else {
                continue;
            };
            if !runs_same_program(other, updated, after) {
                continue;
            }

            let tasks = running_tasks(other, store);
            let mut locations =
                tasks.iter().filter_map(|task| location_of(own, task, other, store));
            let is_contested = |location: Location| {
                let can_meet =
                    !added.is_local_volume() || eligible.iter().any(|n| n.id == location.node);
                can_meet && may_hold_data(&location, &eligible, store, &mut prediction.query)
            };
            if locations.any(is_contested) {
                prediction.warnings.push(second_server_warning(
                    &updated.name,
                    &other.name,
                    &added.source,
                ));
            }
        }
    }
    prediction
}

fn second_server_warning(service: &str, other: &str, mount: &str) -> Warning {
    let text = format!("{service} and {other} may write to {mount} at once and corrupt it.");
    let stop = format!("skep service stop {}", shell_quote(other));
    Warning::danger(WarningId::SecondServer, text)
        .for_service(service)
        .causing(Consequence::DataLoss)
        .counting_as_loss()
        .with_advice(vec![Advice::Run("Stop the old service first", stop)])
}

/// Returns true if `mount` is storage with a fixed name that `current` does not mount yet.
fn adds_storage(mount: &Mount, current: Option<&Service>, updated: &Service) -> bool {
    let has_fixed_name = !mount.is_anonymous_volume() && !mount.source.contains("{{");
    let is_mounted =
        current.is_some_and(|service| service.mounts.iter().any(|old| old.source == mount.source));
    mount.holds_data() && has_fixed_name && !is_mounted && !updated.discards(&mount.target)
}

/// A volume that exists keeps its options, so its name is enough to identify it.
fn is_same_storage(first: &Mount, second: &Mount) -> bool {
    let is_same_root = first.source == second.source
        || first.storage().is_some() && first.storage() == second.storage();
    is_same_root && first.subpath == second.subpath
}

/// Returns true if `other` runs the same program as `updated`, as happens after a rename. Different
/// programs that share a mount usually do so on purpose.
fn runs_same_program(other: &Service, updated: &Service, after: &Value) -> bool {
    let command = |spec: &Value| {
        ["Command", "Args"]
            .map(|field| items(&spec["TaskTemplate"]["ContainerSpec"][field]).to_vec())
    };
    other.image_parts().0 == updated.image_parts().0
        && ![other.overlap(), updated.overlap()].contains(&Overlap::Allow)
        && command(&serde_json::from_str(&other.spec).unwrap_or_default()) == command(after)
}
