//! Simulates rolling updates and rollbacks, including their parallelism, delay, monitoring period
//! and failure action.

use serde_json::{Map, Value, json};

use super::{
    orchestrator::{mode_of, replicas, template_text},
    render::time,
    sim::{Nanos, SECOND, Sim, SimService, SimState, SimTask},
    update::{SimSlot, Update},
};

struct UpdatePolicy {
    parallelism: usize,
    delay: Nanos,
    monitor: Nanos,
    failure_action: String,
    max_failure_ratio: f64,
    start_first: bool,
}

fn policy(spec: &Value, rollback: bool) -> UpdatePolicy {
    let config = &spec[if rollback { "RollbackConfig" } else { "UpdateConfig" }];
    let monitor = config["Monitor"].as_i64().filter(|m| *m > 0).unwrap_or(5 * SECOND);
    UpdatePolicy {
        parallelism: match config["Parallelism"].as_u64().unwrap_or(1) {
            0 => usize::MAX,
            n => usize::try_from(n).unwrap_or(usize::MAX),
        },
        delay: config["Delay"].as_i64().unwrap_or(0),
        monitor,
        failure_action: config["FailureAction"]
            .as_str()
            .filter(|a| !a.is_empty())
            .unwrap_or("pause")
            .to_owned(),
        max_failure_ratio: config["MaxFailureRatio"].as_f64().unwrap_or(0.0),
        start_first: config["Order"] == "start-first",
    }
}

impl Sim {
    /// Sets a new spec, as `POST /services/{id}/update` does, and starts its rollout.
    pub fn update_service(&mut self, id: &str, spec: Value, rollback: bool) {
        let index = self.next_version();
        let now = self.now;
        let Some(old_vips) = self.services.get_mut(id).map(|s| std::mem::take(&mut s.vips)) else {
            return;
        };
        let vips = self.vips(&spec, &old_vips);
        let Some(service) = self.services.get_mut(id) else { return };
        service.vips = vips;
        let old = std::mem::replace(&mut service.spec, spec);
        let template = template_text(&service.spec);
        let endpoint_changed = old["EndpointSpec"] != service.spec["EndpointSpec"];
        let replaces_tasks = template != service.template || endpoint_changed;
        service.template = template;
        service.version = index;
        service.updated = now;
        let unfinished = service.update.take().is_some();
        service.update_status = None;
        service.attempts.clear();
        let attributes = attributes(&old, &service.spec);
        service.previous = Some(old);
        let name = service.name().to_owned();
        if (replaces_tasks || unfinished) && mode_of(&service.spec) != "ReplicatedJob" {
            self.start_update(id, rollback);
            if !endpoint_changed {
                self.skip_up_to_date_slots(id);
            }
        }
        let mut event_attributes = json!({ "name": name });
        for (key, value) in attributes {
            event_attributes[key] = value.into();
        }
        self.event("service", "update", id, event_attributes);
        self.dirty.insert(id.to_owned());
    }

    /// Returns true if an update keeps `task`. A change of only the placement replaces a task only
    /// if its node violates the new constraints.
    pub fn is_up_to_date(&self, task: &SimTask, service: &SimService) -> bool {
        let without_placement = |template: &str| {
            let mut fields: Map<String, Value> = serde_json::from_str(template).ok()?;
            fields.shift_remove("Placement");
            Some(fields)
        };
        let node = task.node.as_ref().and_then(|id| self.nodes.get(id));
        task.template == service.template
            || node.is_some_and(|node| self.meets_constraints(service, node))
                && without_placement(&task.template) == without_placement(&service.template)
    }

    /// Removes slots that have an up-to-date task from the update's queue, and stops
    /// their other tasks.
    fn skip_up_to_date_slots(&mut self, id: &str) {
        let Some(mut update) = self.services.get_mut(id).and_then(|s| s.update.take()) else {
            return;
        };
        let service = &self.services[id];
        let tasks = service.tasks.iter().filter_map(|n| Some((*n, self.tasks.get(n)?)));
        let current: Vec<_> =
            tasks.filter(|(_, t)| t.should_run() && self.is_up_to_date(t, service)).collect();
        let mut kept = Vec::new();
        update.waiting.retain(|target| {
            let found = current.iter().find(|(_, t)| match &target.node {
                Some(_) => t.node == target.node,
                None => t.slot == target.slot,
            });
            kept.extend(found.map(|(number, _)| (target.clone(), *number)));
            found.is_none()
        });
        for (target, number) in kept {
            self.stop_old(id, &target, number);
        }
        if let Some(service) = self.services.get_mut(id) {
            service.update = Some(update);
        }
    }

    fn start_update(&mut self, id: &str, rollback: bool) {
        // Scale down first. Otherwise, the slot that is being replaced could be the one to go.
        if mode_of(&self.services[id].spec) == "Replicated" {
            self.remove_extra_slots(id);
        }
        let service = &self.services[id];
        let mut waiting = Vec::new();
        if mode_of(&service.spec) == "Global" {
            for node in self.nodes.values().filter(|n| self.is_eligible(service, n)) {
                waiting.push(SimSlot { slot: 0, node: Some(node.id.clone()) });
            }
        } else {
            waiting.extend(
                self.desired_slots(id).into_iter().map(|slot| SimSlot { slot, node: None }),
            );
        }
        waiting.reverse();
        let update = Update {
            total: waiting.len(),
            waiting,
            current: Vec::new(),
            monitored: Vec::new(),
            next_at: self.now,
            failed: 0,
            rollback,
        };
        let (state, message) = if rollback {
            ("rollback_started", "rollback in progress")
        } else {
            ("updating", "update in progress")
        };
        self.set_status(id, state, message, false);
        if let Some(service) = self.services.get_mut(id) {
            service.update = Some(update);
        }
    }

    fn set_status(&mut self, id: &str, state: &str, message: &str, is_complete: bool) {
        let index = self.next_version();
        let now = self.now;
        let Some(service) = self.services.get_mut(id) else { return };
        let old = service.update_status.as_ref().map_or(Value::Null, |s| s["State"].clone());
        let started = service
            .update_status
            .as_ref()
            .map_or_else(|| time(now).into(), |s| s["StartedAt"].clone());
        let mut status = json!({ "State": state, "StartedAt": started, "Message": message });
        if is_complete {
            status["CompletedAt"] = time(now).into();
        }
        service.update_status = Some(status);
        service.version = index;
        service.updated = now;
        let mut attributes = json!({ "name": service.name(), "updatestate.new": state });
        if let Some(old) = old.as_str() {
            attributes["updatestate.old"] = old.into();
        }
        self.event("service", "update", id, attributes);
    }

    /// Advances every update in progress.
    pub fn run_updates(&mut self) {
        let ids: Vec<String> =
            self.services.values().filter(|s| s.update.is_some()).map(|s| s.id.clone()).collect();
        for id in ids {
            let Some(mut update) = self.services.get_mut(&id).and_then(|s| s.update.take()) else {
                continue;
            };
            let in_progress = self.run_update(&id, &mut update);
            if in_progress && let Some(service) = self.services.get_mut(&id) {
                service.update = Some(update);
            }
        }
    }

    /// Advances one update. Returns false once it has ended.
    fn run_update(&mut self, id: &str, update: &mut Update) -> bool {
        let policy = policy(&self.services[id].spec, update.rollback);
        let mut failed_task = None;
        // Start monitoring new tasks that are running, and count those that failed.
        let current = std::mem::take(&mut update.current);
        for (target, number) in current {
            match self.tasks.get(&number).map(|t| t.state) {
                Some(SimState::Running) => {
                    update.monitored.push((number, self.now + policy.monitor));
                    if policy.start_first {
                        self.stop_old(id, &target, number);
                    }
                    update.next_at = self.now + policy.delay;
                }
                Some(state) if state > SimState::Running => {
                    failed_task = Some(number);
                    update.failed += 1;
                    update.next_at = self.now + policy.delay;
                }
                Some(_) => update.current.push((target, number)),
                None => {}
            }
        }
        let now = self.now;
        let mut failed_monitored = Vec::new();
        update.monitored.retain(|(number, until)| {
            let state = self.tasks.get(number).map(|t| t.state);
            if state.is_some_and(|s| s == SimState::Failed || s == SimState::Rejected) {
                failed_monitored.push(*number);
                return false;
            }
            now < *until
        });
        update.failed += failed_monitored.len();
        failed_task = failed_task.or(failed_monitored.first().copied());
        if let Some(number) = failed_task
            && update.failed as f64 > policy.max_failure_ratio * update.total as f64
            && policy.failure_action != "continue"
        {
            return self.update_failed(id, update, &policy.failure_action, number);
        }
        while update.current.len() < policy.parallelism && self.now >= update.next_at {
            let Some(target) = update.waiting.pop() else { break };
            if !policy.start_first {
                self.stop_old(id, &target, 0);
            }
            let number = self.create(id, target.slot, target.node.clone(), 0);
            update.current.push((target, number));
        }
        if update.waiting.is_empty() && update.current.is_empty() && update.monitored.is_empty() {
            let (state, message) = if update.rollback {
                ("rollback_completed", "rollback completed")
            } else {
                ("completed", "update completed")
            };
            self.set_status(id, state, message, true);
            self.dirty.insert(id.to_owned());
            return false;
        }
        true
    }

    fn update_failed(
        &mut self,
        id: &str,
        update: &Update,
        failure_action: &str,
        number: u64,
    ) -> bool {
        let task = self.tasks.get(&number).map_or(String::new(), |t| t.id.clone());
        let reason = format!("due to failure or early termination of task {task}");
        self.dirty.insert(id.to_owned());
        if update.rollback {
            self.set_status(id, "rollback_paused", &format!("rollback paused {reason}"), false);
            return false;
        }
        if failure_action == "rollback"
            && let Some(previous) = self.services[id].previous.clone()
        {
            let Some(service) = self.services.get_mut(id) else { return false };
            // Like the engine, discard the failed spec after an automatic rollback.
            service.spec = previous;
            service.previous = None;
            service.template = template_text(&service.spec);
            self.start_update(id, true);
            self.set_status(id, "rollback_started", &format!("update rolled back {reason}"), false);
            return false;
        }
        self.set_status(id, "paused", &format!("update paused {reason}"), false);
        false
    }

    fn stop_old(&mut self, id: &str, target: &SimSlot, new: u64) {
        let old: Vec<u64> = self.services[id]
            .tasks
            .iter()
            .copied()
            .filter(|n| {
                let task = &self.tasks[n];
                let on_target_node = target.node.is_none() || task.node == target.node;
                *n != new && task.slot == target.slot && on_target_node && task.should_run()
            })
            .collect();
        for number in old {
            self.stop_task(number, SimState::Shutdown);
        }
    }
}

/// Returns the attributes of a service update event, except for `name`.
fn attributes(old: &Value, new: &Value) -> Vec<(&'static str, String)> {
    let mut out = Vec::new();
    let image =
        |s: &Value| s["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or("").to_owned();
    if image(old) != image(new) {
        out.push(("image.old", image(old)));
        out.push(("image.new", image(new)));
    }
    if mode_of(new) == "Replicated" && replicas(old) != replicas(new) {
        out.push(("replicas.old", replicas(old).to_string()));
        out.push(("replicas.new", replicas(new).to_string()));
    }
    out
}
