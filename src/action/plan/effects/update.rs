//! Predicts which tasks a new service spec replaces, stops and starts.

use std::{collections::BTreeMap, time::Duration};

use serde_json::Value;
use skep_base::text::{format_duration_exact, pluralize};
use skep_cluster::{
    Service, Store, Task,
    scheduling::{may_run, unmet_constraint},
    spec::{endpoint_fingerprint, template_fingerprint},
};

use super::{
    Prediction, Starts, Turnover,
    placement::{self, with_placement_of},
    reruns::{self, count_outdated_in_paused_update, count_outdated_in_unfinished_update},
    running_tasks,
    scaling::{
        count_empty_slots, count_stopped_tasks, is_excluded, running, scale_down_summary,
        scale_up_summary,
    },
};
use crate::plan::{Document, Profile, Request, Risk, RolloutRole, document::replicas};

/// The number of nodes that a summary names.
const MAX_NODES_NAMED: usize = 6;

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
enum TaskMatch {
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
        let eligible_nodes = || {
            let service = self.document.target.service().and_then(|id| store.service(id));
            let updated = service.map(|service| with_placement_of(service, self.after));
            updated
                .map_or(0, |updated| store.nodes().filter(|n| may_run(&updated, n)).count() as u64)
        };
        replicas(self.after).unwrap_or_else(eligible_nodes)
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

    /// Counts the running tasks that compare to the new spec as `expected`.
    fn count_tasks(self, expected: TaskMatch, service: &Service, store: &Store) -> u64 {
        let template = template_fingerprint(self.after);
        let updated = with_placement_of(service, self.after);
        let constraints = &updated.constraints;
        // The template's fingerprint excludes placement, so check the task's node instead.
        let is_well_placed = |task: &Task| {
            let node = task.node.as_ref().and_then(|node| store.node(node));
            task.spec.constraints == *constraints
                || node.is_some_and(|node| unmet_constraint(constraints, node).is_none())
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
            .count() as u64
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

    pub(super) fn predict(self, service: &Service, store: &Store) -> Prediction {
        let placement = placement::predict(self, service, store);
        let stops = count_stopped_tasks(self.after, service, store);
        let replaced =
            placement.stalled_after.unwrap_or_else(|| self.outdated_tasks(service, store));
        let mut risks: Vec<Risk> = self.scale_to_zero_risk(service, store).into_iter().collect();
        if let Some(tasks) =
            count_outdated_in_paused_update(service, store).filter(|_| !self.replaces_tasks())
        {
            risks.push(Risk::ResumesPausedUpdate { tasks });
        }
        match self.count_tasks(TaskMatch::KeepsOldPorts, service, store) {
            0 => {}
            tasks => risks.push(Risk::PortsNotApplied { tasks }),
        }
        risks.extend(self.rerun_risks(service, store));
        risks.extend(placement.risks);
        Prediction {
            summary: placement
                .summary
                .unwrap_or_else(|| self.summary(service, placement.may_not_finish, store)),
            risks,
            restarts: if service.mode.is_job() {
                store.tally(&service.id).running
            } else {
                replaced + stops
            },
            restarts_is_upper_bound: placement.may_not_finish,
            unplaced: placement.unplaced,
            stops,
            ..Prediction::default()
        }
    }

    /// Returns the tasks that stop and start. `updated` is `service` with the new spec.
    pub(super) fn turnover<'s>(
        self,
        service: &Service,
        updated: &'s Service,
        store: &'s Store,
    ) -> Turnover<'s> {
        let desired = self.desired_tasks(store);
        let running = running_tasks(service, store);
        let replaces = self.outdated_tasks(service, store) > 0;
        let adds = self.replaces_tasks() || self.replicas().1 > self.replicas().0;
        let starts = match desired {
            0 => (!running.is_empty()).then_some(Starts::Later),
            _ if replaces => Some(Starts::Replacements),
            _ => (adds && desired > running.len() as u64).then_some(Starts::Additions),
        };
        let stops = replaces || count_stopped_tasks(self.after, service, store) > 0;
        let is_new_digest = updated.image != service.image && updated.image.contains('@');
        Turnover {
            is_image_resolved: is_new_digest && self.profile.rollout != RolloutRole::EarlierSpec,
            ..Turnover::new(updated, if stops { running } else { Vec::new() }, starts)
        }
    }

    fn scale_to_zero_risk(self, service: &Service, store: &Store) -> Option<Risk> {
        let (Some(1..), Some(0)) = self.replicas() else { return None };
        let missing = store.service_progress(service);
        let idle = (running(service, store) == 0 && missing.is_satisfied()).then_some(missing.idle);
        match idle {
            Some(idle) if idle.waiting > 0 => Some(Risk::NextRunCanceled),
            Some(idle) if idle.done > 0 => None,
            _ if service.mode.is_job() => Some(Risk::JobScaledToZero),
            _ => Some(Risk::AllReplicasStop),
        }
    }

    fn rerun_risks(self, service: &Service, store: &Store) -> Vec<Risk> {
        let desired = replicas(self.after);
        let empty = count_empty_slots(self.document, self.after, service, store);
        if desired == Some(0) {
            Vec::new()
        } else if let Some(job) = reruns::predict_job_rerun(service, desired, store) {
            job.risks
        } else if self.replaces_tasks() {
            let mut risks = reruns::predict_idle_slot_starts(service, empty, store).risks;
            if !self.is_rollback() {
                risks.extend(reruns::early_exit_risk(self.policy(), service, store));
            }
            risks
        } else if self.is_rollback() {
            reruns::predict_rollback_reruns(service, empty, store).risks
        } else {
            Vec::new()
        }
    }

    fn summary(self, service: &Service, may_not_finish: bool, store: &Store) -> String {
        let (from, to) = self.replicas();
        if let Some(summary) =
            reruns::predict_job_rerun(service, to, store).and_then(|job| job.summary)
        {
            return summary;
        }
        let up_to = if may_not_finish { "up to " } else { "" };
        let surviving = self.surviving_tasks(service, store);
        let room = placement::capacity_after(self, service, store).tasks;
        let empty = count_empty_slots(self.document, self.after, service, store)
            .map(|empty| empty.min(room.saturating_sub(surviving)));
        let stops = count_stopped_tasks(self.after, service, store);
        let mut parts = Vec::new();
        if service.mode.is_global() && stops > 0 {
            let tasks = pluralize(stops, "running task stops", "running tasks stop");
            parts.push(format!("{tasks} because of the new constraints"));
        }
        if self.replaces_tasks() || count_outdated_in_unfinished_update(service, store).is_some() {
            match self.outdated_tasks(service, store) {
                0 if parts.is_empty() => parts.push("no running task is replaced".to_owned()),
                0 => {}
                replaced => {
                    parts.push(format!("{up_to}{}", rollout(self.policy(), replaced, surviving)));
                }
            }
        }
        if self.replaces_tasks() {
            let starts = reruns::predict_idle_slot_starts(service, empty, store).summary;
            parts.extend(starts.map(|starts| format!("{up_to}{starts}")));
        } else if self.is_rollback() {
            parts.extend(reruns::predict_rollback_reruns(service, empty, store).summary);
        }
        match from.zip(to) {
            Some((from, to)) if to < from => {
                parts.push(scale_down_summary(from, to, stops));
            }
            Some((from, to)) if to > from => parts.push(scale_up_summary(from, to, room)),
            _ => {}
        }
        if parts.is_empty() {
            return "no tasks are affected".into();
        }
        parts.extend(
            current_nodes(service, store).map(|nodes| format!("existing tasks run on {nodes}")),
        );
        parts.join("; ")
    }
}

/// Describes how `policy` replaces `replaced` of `running` tasks.
fn rollout(policy: &Value, replaced: u64, running: u64) -> String {
    let setting =
        |key: &str, default| policy[key].as_str().filter(|s| !s.is_empty()).unwrap_or(default);
    let parallelism = policy["Parallelism"].as_u64().unwrap_or(1);
    let batch = match parallelism {
        0 => "all at once".to_owned(),
        n => format!("{n} at a time"),
    };
    let delay = Duration::from_nanos(policy["Delay"].as_u64().unwrap_or(0));
    let delay = if delay.is_zero() {
        String::new()
    } else {
        format!(", {} apart", format_duration_exact(delay))
    };
    let order = setting("Order", "stop-first");
    let stops_all = replaced == running && (parallelism == 0 || parallelism >= replaced);
    let downtime = if order == "stop-first" && stops_all { " (brief downtime)" } else { "" };
    format!(
        "{}, {batch}{delay}, {order}{downtime}; on failure: {}",
        pluralize(replaced, "running task is replaced", "running tasks are replaced"),
        setting("FailureAction", "pause"),
    )
}

/// Lists the nodes that run the service, such as `node1 ×2, node3`.
fn current_nodes(service: &Service, store: &Store) -> Option<String> {
    let mut tasks_by_node: BTreeMap<&str, u64> = BTreeMap::new();
    let tasks = store.tasks_of(&service.id).filter(|t| store.is_running(t) && t.is_wanted());
    for node in tasks.filter_map(|task| task.node.as_ref()) {
        *tasks_by_node.entry(store.hostname(node)).or_default() += 1;
    }
    let mut names: Vec<String> = tasks_by_node
        .iter()
        .take(MAX_NODES_NAMED)
        .map(|(name, n)| if *n > 1 { format!("{name} ×{n}") } else { (*name).to_owned() })
        .collect();
    if tasks_by_node.len() > MAX_NODES_NAMED {
        names.push(format!("{} more", tasks_by_node.len() - MAX_NODES_NAMED));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

/// Returns true if the new spec makes the orchestrator replace tasks. Only the task template and
/// the endpoint spec do (swarmkit `orchestrator/task.go`).
pub(in crate::plan) fn replaces_tasks(document: &Document, after: &Value) -> bool {
    ["TaskTemplate", "EndpointSpec"].iter().any(|part| document.spec[part] != after[part])
}
