//! Predicts how the rollout of a new spec proceeds, and describes it.

use std::{collections::BTreeMap, time::Duration};

use serde_json::Value;
use skep_base::text::{format_duration_exact, pluralize};
use skep_cluster::{Service, Store};

use super::{
    HealthGap, Placer, Prediction, RequestGap, RolloutOrder, SpecUpdate, Turnover, Uptime,
    placement,
    reruns::{self, count_outdated_in_paused_update, count_outdated_in_unfinished_update},
    scaling::{
        count_empty_slots, count_stopped_tasks, running, running_tasks, scale_down_summary,
        scale_up_summary,
    },
    specified::with_spec,
    update::TaskMatch,
};
use crate::plan::{
    object::{RolloutRole, document::replicas},
    risk::{Consequence, Starts, Warning, WarningId},
};

/// The number of nodes that a summary names.
const MAX_NODES_NAMED: usize = 6;

impl SpecUpdate<'_> {
    pub(super) fn predict(self, service: &Service, store: &Store) -> Prediction {
        let placement = placement::predict(self, service, store);
        let stops = count_stopped_tasks(self.after, service, store);
        let replaced =
            placement.stalled_after.unwrap_or_else(|| self.outdated_tasks(service, store));

        let mut warnings: Vec<Warning> =
            self.scale_to_zero_risk(service, store).into_iter().collect();
        // A task that stops is not replaced.
        let paused = count_outdated_in_paused_update(service, store).unwrap_or(0);
        let tasks = paused.min(self.surviving_tasks(service, store));
        if !self.replaces_tasks() && tasks > 0 {
            let tasks = pluralize(tasks, "task that is still", "tasks that are still");
            let text =
                format!("This resumes the paused update and replaces {tasks} on the old spec.");
            warnings.push(Warning::danger(WarningId::ResumesPausedUpdate, text));
        }
        // The orchestrator does not replace a task that differs from the spec only in its placement,
        // even if the ports changed too.
        let with_old_ports = self.count_tasks(TaskMatch::KeepsOldPorts, service, store);
        if with_old_ports > 0 {
            let text = format!(
                "{} the old ports. Docker skips port changes after a placement change. Force an \
                 update to apply them.",
                pluralize(with_old_ports, "running task keeps", "running tasks keep"),
            );
            warnings.push(Warning::caution(WarningId::PortsNotApplied, text));
        }
        warnings.extend(self.paused_nodes_risk(service, store));
        warnings.extend(self.rerun_risks(service, store));
        warnings.extend(placement.warnings);

        Prediction {
            summary: placement
                .summary
                .unwrap_or_else(|| self.summary(service, placement.may_not_finish, store)),
            warnings,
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
        service: &'s Service,
        updated: &'s Service,
        store: &'s Store,
    ) -> Turnover<'s> {
        let desired = self.desired_tasks(store);
        let running = running_tasks(service, store);
        let replaces = self.outdated_tasks(service, store) > 0;
        let adds = self.replaces_tasks() || self.replicas().1 > self.replicas().0;
        let starts = if desired == 0 {
            (!running.is_empty()).then_some(Starts::Later)
        } else if replaces {
            Some(Starts::Replacements)
        } else if adds && desired > running.len() as u64 {
            Some(Starts::Additions)
        } else {
            None
        };

        let scales_down = count_stopped_tasks(self.after, service, store) > 0;
        let stopping = if scales_down || replaces && !self.replaces_tasks() {
            running
        } else if replaces {
            self.find_tasks(TaskMatch::Differs, service, store)
        } else {
            Vec::new()
        };

        let is_new_digest = updated.image != service.image && updated.image.contains('@');
        Turnover {
            before: Some(service),
            placer: if self.places_tasks(service, store) { Placer::Swarm } else { Placer::Nobody },
            rollout: RolloutOrder::new(self.policy(), self.after),
            is_scale_down: scales_down && !replaces && desired > 0,
            is_image_resolved: is_new_digest && self.profile.rollout != RolloutRole::EarlierSpec,
            is_urgent: self.profile.rollout != RolloutRole::NewSpec,
            ..Turnover::new(updated, stopping, starts)
        }
    }

    /// Returns true if a new task will take the place of one that runs or used to run. Additional
    /// replicas do not count, because they have no data yet.
    fn places_tasks(self, service: &Service, store: &Store) -> bool {
        let (from, to) = self.replicas();
        if to == Some(0) {
            // This is the last chance to warn with the node's name, because Swarm deletes the tasks.
            return running(service, store) > 0;
        }

        let revives = running(service, store) == 0 && (self.replaces_tasks() || from == Some(0));
        (revives || self.outdated_tasks(service, store) > 0)
            && placement::capacity_after(self, service, store).tasks > 0
    }

    fn scale_to_zero_risk(self, service: &Service, store: &Store) -> Option<Warning> {
        let (Some(1..), Some(0)) = self.replicas() else { return None };

        let progress = store.service_progress(service);
        let is_idle = running(service, store) == 0 && progress.is_satisfied();
        if service.is_cron_job() && running(service, store) == 0 {
            None
        } else if is_idle && progress.idle.waiting > 0 {
            Some(Warning::caution(
                WarningId::NextRunCanceled,
                "The next scheduled run will not start.",
            ))
        } else if is_idle && progress.idle.done > 0 {
            None
        } else if service.mode.is_job() {
            Some(Warning::caution(WarningId::JobScaledToZero, "The job will not run any tasks."))
        } else {
            Some(all_replicas_stop())
        }
    }

    fn rerun_risks(self, service: &Service, store: &Store) -> Vec<Warning> {
        let desired = replicas(self.after);
        let empty = count_empty_slots(self.document, self.after, service, store);
        if desired == Some(0) {
            Vec::new()
        } else if let Some(job) = reruns::predict_job_rerun(service, desired, store) {
            job.warnings
        } else if self.replaces_tasks() {
            let mut warnings = reruns::predict_idle_slot_starts(service, empty, store).warnings;
            if !self.is_rollback() {
                warnings.extend(reruns::early_exit_risk(self.policy(), service, store));
            }
            warnings
        } else if self.is_rollback() {
            reruns::predict_rollback_reruns(service, empty, store).warnings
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
                    let updated = with_spec(service, self.after);
                    let gap = HealthGap::find(&updated, self.after, None, store);
                    let rollout = rollout(self.policy(), replaced, surviving, gap);
                    parts.push(format!("{up_to}{rollout}"));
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

impl Uptime {
    /// Returns the uptime during `update`, whose task counts are in `prediction`.
    pub(super) fn of_update(
        update: SpecUpdate<'_>,
        service: &Service,
        prediction: &Prediction,
        store: &Store,
    ) -> Self {
        let running = running(service, store);
        let desired = update.desired_tasks(store);
        let (from, to) = update.replicas();
        let adds_tasks = desired > running && (update.replaces_tasks() || to > from);
        if running == 0 || service.mode.is_job() {
            return if adds_tasks { Self::Starts } else { Self::Unaffected };
        }

        let surviving = running.saturating_sub(prediction.stops);
        if surviving == 0 || prediction.has(WarningId::UpdateCausesOutage) {
            return Self::Down;
        }

        let replaced = prediction.restarts - prediction.stops;
        let up = surviving.saturating_sub(count_down_at_once(update.policy(), replaced));
        let updated = with_spec(service, update.after);
        if up == 0 {
            return Self::until_replaced(&updated, update.after, store);
        }
        if prediction.restarts == 0 && !adds_tasks {
            return Self::Unaffected;
        }

        if prediction.restarts == 0 {
            return Self::Up { up, running, gap: None };
        }

        let are_new_tasks_ready = has_health_check(update.after) || (replaced == 0 && !adds_tasks);
        // Clients know the old tasks, so the current endpoint and labels count too.
        let gap = [service, &updated]
            .into_iter()
            .find_map(|service| RequestGap::find(service, are_new_tasks_ready, store));
        Self::Up { up, running, gap }
    }
}

pub(super) fn all_replicas_stop() -> Warning {
    let text = "The service goes down because all replicas stop.";
    Warning::danger(WarningId::AllReplicasStop, text).causing(Consequence::Downtime)
}

/// Returns how many of the `replaced` tasks are down at the same time under `policy`.
fn count_down_at_once(policy: &Value, replaced: u64) -> u64 {
    if policy["Order"] == "start-first" {
        return 0;
    }
    placement::batch_size(policy, replaced)
}

fn has_health_check(spec: &Value) -> bool {
    let test = &spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Test"][0];
    test.as_str().is_some_and(|kind| kind != "NONE")
}

/// Describes how `policy` replaces `replaced` of `running` tasks.
fn rollout(policy: &Value, replaced: u64, running: u64, gap: Option<HealthGap>) -> String {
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
    let downtime = if order != "stop-first" || !stops_all {
        String::new()
    } else if let Some(gap) = gap {
        format!(" ({gap} of downtime)")
    } else {
        " (brief downtime)".to_owned()
    };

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
