//! Compares a new service spec with the old one and with the running tasks.

use std::time::Duration;

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{
    Mode, Service, Store, Task,
    scheduling::{is_skipped_by_updates, may_run, meets_constraints},
    spec::{endpoint_fingerprint, template_fingerprint},
};

use super::{
    reruns::count_outdated_in_unfinished_update,
    scaling::{count_stopped_tasks, is_excluded, running},
    specified::with_placement_of,
};
use crate::plan::{
    object::{Document, Profile, Request, document::replicas},
    risk::{Warning, WarningId},
};

/// A write of a service's spec.
#[derive(Clone, Copy)]
pub(in crate::plan) struct SpecUpdate<'a> {
    /// The service as it was read.
    pub document: &'a Document,
    /// The new spec.
    pub after: &'a Value,
    pub profile: Profile,
    /// For a canary rollout, how long each task is monitored.
    pub canary: Option<Duration>,
    /// The image reference as the user typed it.
    pub typed_image: Option<&'a str>,
}

/// How the orchestrator sees a running task in relation to a new spec.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskMatch {
    Current,
    /// The task counts as current, although it does not have the new ports.
    KeepsOldPorts,
    Differs,
}

impl<'a> SpecUpdate<'a> {
    pub(super) fn replaces_tasks(self) -> bool {
        replaces_tasks(self.document, self.after)
    }

    pub(super) fn is_rollback(self) -> bool {
        self.profile.request == Request::Rollback
    }

    /// Returns the replica counts before and after. A global service has none.
    pub(super) fn replicas(self) -> (Option<u64>, Option<u64>) {
        (replicas(&self.document.spec), replicas(self.after))
    }

    /// Returns the policy that controls this rollout.
    pub(super) fn policy(self) -> &'a Value {
        &self.after[if self.is_rollback() { "RollbackConfig" } else { "UpdateConfig" }]
    }

    /// Returns the number of tasks that the service should have afterwards.
    pub fn desired_tasks(self, store: &Store) -> u64 {
        if let Some(replicas) = replicas(self.after) {
            return replicas;
        }

        let Some(service) = self.document.target.service().and_then(|id| store.service(id)) else {
            return 0;
        };
        let updated = with_placement_of(service, self.after);
        store.nodes().filter(|node| may_run(&updated, node)).count() as u64
    }

    /// Counts the running tasks that keep their slots.
    pub(super) fn surviving_tasks(self, service: &Service, store: &Store) -> u64 {
        running(service, store).saturating_sub(count_stopped_tasks(self.after, service, store))
    }

    /// Counts the running tasks that the rollout would replace if every new task could be placed.
    /// Any write also resumes an unfinished update.
    pub(super) fn outdated_tasks(self, service: &Service, store: &Store) -> u64 {
        let outdated = if self.replaces_tasks() {
            self.differing_tasks(service, store)
        } else {
            count_outdated_in_unfinished_update(service, store).unwrap_or(0)
        };
        outdated.min(self.surviving_tasks(service, store))
    }

    /// Counts the running tasks that differ from the new spec. After a paused update, some tasks
    /// may already match it.
    fn differing_tasks(self, service: &Service, store: &Store) -> u64 {
        self.count_tasks(TaskMatch::Differs, service, store)
    }

    /// Counts the running tasks that compare to the new spec as `expected`, and that
    /// the rollout reaches.
    pub(super) fn count_tasks(self, expected: TaskMatch, service: &Service, store: &Store) -> u64 {
        let tasks = self.find_tasks(expected, service, store).into_iter();
        tasks.filter(|task| !is_skipped_by_updates(task, service, store)).count() as u64
    }

    /// Returns a note if the rollout skips outdated tasks on paused nodes.
    pub(super) fn paused_nodes_risk(self, service: &Service, store: &Store) -> Option<Warning> {
        if service.mode != Mode::Global || !self.replaces_tasks() {
            return None;
        }

        let outdated = self.find_tasks(TaskMatch::Differs, service, store).into_iter();
        let skipped = outdated.filter(|task| is_skipped_by_updates(task, service, store));
        let nodes = skipped.filter_map(|task| task.node.as_ref());
        let mut nodes = Vec::from_iter(nodes.map(|node| store.node_label(node)));
        nodes.sort_unstable();
        (!nodes.is_empty()).then(|| {
            let text = format!("{}: {}.", service.name, describe_paused_nodes(&nodes));
            Warning::note(WarningId::PausedNodesKeepOldSpec, text).for_service(&service.name)
        })
    }

    /// Returns the running tasks that compare to the new spec as `expected`.
    pub(super) fn find_tasks<'s>(
        self,
        expected: TaskMatch,
        service: &Service,
        store: &'s Store,
    ) -> Vec<&'s Task> {
        let template = template_fingerprint(self.after);
        let updated = with_placement_of(service, self.after);
        let constraints = &updated.constraints;

        // The template's fingerprint excludes placement, so check the task's node instead.
        let is_well_placed = |task: &Task| {
            let node = task.node.as_ref().and_then(|node| store.node(node));
            task.spec.constraints == *constraints
                || node.is_some_and(|node| meets_constraints(constraints, node))
        };

        // A task keeps the ports that it was created with.
        let endpoint = endpoint_fingerprint(&self.after.to_string());
        let same_endpoint = self.document.spec["EndpointSpec"] == self.after["EndpointSpec"];
        let has_new_ports = |task: &Task| {
            store.observations().endpoint_of(task).map_or(same_endpoint, |own| own == endpoint)
        };

        // The placement may also have changed in an earlier update that kept the task.
        let only_placement = self.changes_only_placement();
        let has_other_placement = |task: &Task| {
            only_placement
                || task.spec.constraints != *constraints
                || task.spec.max_per_node != updated.max_per_node
        };

        let compare = |task: &Task| {
            if Some(task.spec.template) != template || !is_well_placed(task) {
                TaskMatch::Differs
            } else if has_new_ports(task) {
                TaskMatch::Current
            } else if has_other_placement(task) {
                TaskMatch::KeepsOldPorts
            } else {
                TaskMatch::Differs
            }
        };
        let tasks = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
        tasks
            .filter(|task| compare(task) == expected && !is_excluded(task, &updated, store))
            .collect()
    }

    /// Returns true if placement is the only part of the task template that changes. The
    /// orchestrator then keeps every task whose node meets the new constraints, even if the
    /// endpoint spec changes too (measured; swarmkit `orchestrator/task.go`).
    pub(super) fn changes_only_placement(self) -> bool {
        self.document.spec["TaskTemplate"]["Placement"] != self.after["TaskTemplate"]["Placement"]
            && self.keeps_template_except("Placement")
    }

    /// Returns true if the task template stays the same, apart from `field`.
    pub(super) fn keeps_template_except(self, field: &str) -> bool {
        let rest = |spec: &Value| {
            let mut template = spec["TaskTemplate"].clone();
            if let Some(template) = template.as_object_mut() {
                template.shift_remove(field);
            }
            template
        };
        rest(&self.document.spec) == rest(self.after)
    }
}

/// Returns true if the new spec makes the orchestrator replace tasks. Only the task template and
/// the endpoint spec do (swarmkit `orchestrator/task.go`).
pub(in crate::plan) fn replaces_tasks(document: &Document, after: &Value) -> bool {
    ["TaskTemplate", "EndpointSpec"].iter().any(|part| document.spec[part] != after[part])
}

/// Describes the paused `nodes` that an update of a global service skips.
pub(crate) fn describe_paused_nodes(nodes: &[String]) -> String {
    let names = name_list(nodes);
    if nodes.len() == 1 {
        format!("{names} is paused, and keeps the old spec until it is activated")
    } else {
        format!("{names} are paused, and keep the old spec until they are activated")
    }
}
