//! Creates tasks, moves them through their states, restarts and removes them, as swarmkit does.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use serde_json::Value;
use skep_base::sort::SharedSort;

use super::sim::{ImageBehavior, MS, Nanos, SECOND, Sim, SimService, SimState, SimTask};

/// Number of finished tasks retained per slot.
const TASK_HISTORY_LIMIT: usize = 5;

pub(super) fn mode_of(spec: &Value) -> &str {
    spec["Mode"].as_object().and_then(|m| m.keys().next()).map_or("Replicated", |k| k.as_str())
}

pub(super) fn replicas(spec: &Value) -> u64 {
    spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1)
}

/// Serializes a service's task template as it appears in tasks, without `Runtime`.
pub(super) fn template_text(spec: &Value) -> Arc<str> {
    let mut template = spec["TaskTemplate"].clone();
    if let Some(map) = template.as_object_mut() {
        map.shift_remove("Runtime");
    }
    template.to_string().into()
}

impl SimService {
    pub fn image(&self) -> &str {
        self.spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or("")
    }

    pub fn name(&self) -> &str {
        self.spec["Name"].as_str().unwrap_or("")
    }
}

impl SimTask {
    /// Returns true if the task's desired state is `running` or earlier.
    pub fn should_run(&self) -> bool {
        self.desired <= SimState::Running
    }

    /// Returns true if the task is in a terminal state.
    pub fn is_terminal(&self) -> bool {
        self.state > SimState::Running
    }
}

impl Sim {
    /// Creates missing tasks and stops surplus ones for every dirty service.
    pub fn reconcile(&mut self) {
        let dirty: Vec<String> = self.dirty.drain().collect();
        for id in dirty {
            let Some(service) = self.services.get(&id) else { continue };
            match mode_of(&service.spec) {
                "Replicated" => self.reconcile_replicated(&id),
                "Global" => self.reconcile_global(&id),
                "ReplicatedJob" => self.reconcile_job(&id),
                _ => {}
            }
            self.prune(&id);
        }
    }

    /// Returns the slots that a replicated service should have, in ascending order. A scale-down
    /// removes the slots on the nodes that have the most, and there first those that are not
    /// running. A scale-up fills the lowest gaps.
    pub fn desired_slots(&self, id: &str) -> Vec<u64> {
        let service = &self.services[id];
        let desired = usize::try_from(replicas(&service.spec)).unwrap_or(usize::MAX);
        let mut occupied: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        let tasks = service.tasks.iter().map(|number| &self.tasks[number]);
        for task in tasks.filter(|task| task.desired != SimState::Remove) {
            occupied.entry(task.slot).or_default().extend(task.should_run().then_some(task));
        }
        let mut slots: Vec<u64> = occupied.keys().copied().collect();
        if slots.len() > desired {
            slots.shared_sort_by_key(|slot| {
                occupied[slot].iter().all(|t| t.state != SimState::Running)
            });
            let mut counts: HashMap<&str, usize> = HashMap::new();
            let mut rank = |node| *counts.entry(node).and_modify(|n| *n += 1).or_insert(1);
            let node_of = |slot: &u64| match occupied[slot][..] {
                [task] => task.node.as_deref(),
                _ => None,
            };
            let mut ranked: Vec<(usize, u64)> = slots
                .iter()
                .map(|slot| (node_of(slot).map_or(usize::MAX, &mut rank), *slot))
                .collect();
            ranked.shared_sort_by_key(|(rank, _)| *rank);
            slots = ranked.into_iter().take(desired).map(|(_, slot)| slot).collect();
        }
        let missing = desired - slots.len();
        slots.extend((1..).filter(|slot| !occupied.contains_key(slot)).take(missing));
        slots.shared_sort();
        slots
    }

    /// Removes the tasks in slots that a replicated service should not have, and returns the slots
    /// that it should have.
    pub fn remove_extra_slots(&mut self, id: &str) -> Vec<u64> {
        let desired = self.desired_slots(id);
        let is_extra = |number: &u64| desired.binary_search(&self.tasks[number].slot).is_err();
        let extra: Vec<u64> = self.services[id].tasks.iter().copied().filter(is_extra).collect();
        for number in extra {
            self.stop_task(number, SimState::Remove);
        }
        desired
    }

    fn reconcile_replicated(&mut self, id: &str) {
        let desired = self.remove_extra_slots(id);
        let service = &self.services[id];
        // The updater creates the tasks for the slots that it is replacing.
        let busy: Vec<u64> = service.update.as_ref().map(|u| u.slots()).unwrap_or_default();
        let tasks = service.tasks.iter().map(|number| &self.tasks[number]);
        let occupied: std::collections::HashSet<u64> =
            tasks.filter(|task| task.should_run()).map(|task| task.slot).collect();
        for slot in desired {
            if !occupied.contains(&slot) && !busy.contains(&slot) && self.may_restart(id, slot) {
                self.create(id, slot, None, 0);
            }
        }
    }

    fn reconcile_global(&mut self, id: &str) {
        let nodes: Vec<String> = self
            .nodes
            .values()
            .filter(|n| self.is_eligible(&self.services[id], n))
            .map(|n| n.id.clone())
            .collect();
        let service = &self.services[id];
        let busy = service.update.as_ref().is_some_and(|u| !u.slots().is_empty());
        let tasks: Vec<u64> = service.tasks.clone();
        let mut occupied = std::collections::HashSet::new();
        for number in tasks {
            let task = &self.tasks[&number];
            let Some(node) = task.node.clone() else { continue };
            if !task.should_run() {
                continue;
            }
            let is_paused =
                self.nodes.get(&node).is_some_and(|n| n.up && n.spec["Availability"] == "pause");
            // An update skips a paused node, which catches up once it is active.
            let service = &self.services[id];
            let was_skipped = service.update.is_none() && !self.is_up_to_date(task, service);
            if nodes.contains(&node) && !was_skipped || is_paused {
                occupied.insert(node);
            } else {
                self.stop_task(number, SimState::Shutdown);
            }
        }
        for node in nodes {
            if !occupied.contains(&node) && !busy {
                self.create(id, 0, Some(node), 0);
            }
        }
    }

    fn reconcile_job(&mut self, id: &str) {
        let service = &self.services[id];
        let job = &service.spec["Mode"]["ReplicatedJob"];
        let total = job["TotalCompletions"].as_u64().unwrap_or(1);
        let max_concurrent = job["MaxConcurrent"].as_u64().unwrap_or(1);
        let service_tasks = || service.tasks.iter().map(|n| &self.tasks[n]);
        let done = service_tasks().filter(|t| t.state == SimState::Complete).count() as u64;
        let running = service_tasks().filter(|t| !t.is_terminal()).count() as u64;
        let used: std::collections::HashSet<u64> = service_tasks()
            .filter(|t| !t.is_terminal() || t.state == SimState::Complete)
            .map(|t| t.slot)
            .collect();
        let to_create =
            max_concurrent.saturating_sub(running).min(total.saturating_sub(done + running));
        let free: Vec<u64> = (1..=total)
            .filter(|s| !used.contains(s))
            .take(usize::try_from(to_create).unwrap_or(0))
            .collect();
        for slot in free {
            self.create(id, slot, None, 0);
        }
    }

    fn may_restart(&self, id: &str, slot: u64) -> bool {
        let service = &self.services[id];
        if service.tasks.first().is_some_and(|n| self.one_off_command(&self.tasks[n]).is_some()) {
            return false;
        }
        let policy = &service.spec["TaskTemplate"]["RestartPolicy"];
        let attempts = service.attempts.get(&slot).copied().unwrap_or(0);
        let max = policy["MaxAttempts"].as_u64().unwrap_or(0);
        (max == 0 || u64::from(attempts) <= max) && policy["Condition"] != "none" || attempts == 0
    }

    /// Creates a task that waits in the `ready` state until `delay` has passed, as after a restart.
    pub fn create(&mut self, service: &str, slot: u64, node: Option<String>, delay: Nanos) -> u64 {
        let id = self.id();
        let version = self.next_version();
        let number = self.next_task;
        self.next_task += 1;
        let addresses = self.allocate_addresses(service);
        let owner = &self.services[service];
        let task = SimTask {
            id: id.clone(),
            version,
            service: service.to_owned(),
            slot,
            node,
            state: SimState::New,
            desired: if delay > 0 { SimState::Ready } else { SimState::Running },
            created: self.now,
            updated: self.now,
            since: self.now,
            started: 0,
            message: "created",
            err: String::new(),
            exit: 0,
            container: None,
            template: Arc::clone(&owner.template),
            addresses,
            image: owner.image().to_owned(),
            start_at: self.now + delay,
        };
        self.tasks.insert(number, task);
        self.task_ids.insert(id, number);
        if let Some(owner) = self.services.get_mut(service) {
            owner.tasks.push(number);
        }
        self.schedule_step(40 * MS, number);
        number
    }

    /// Advances every task whose timer has expired.
    pub fn run_timers(&mut self) {
        while let Some(std::cmp::Reverse((at, number))) = self.timers.peek().copied() {
            if at > self.now {
                return;
            }
            self.timers.pop();
            self.step(number);
        }
    }

    /// Sets a task's state, releasing its addresses if the state is terminal.
    pub fn set_state(&mut self, number: u64, state: SimState, message: &'static str) {
        let index = self.next_version();
        let now = self.now;
        let Some(mut task) = self.tasks.remove(&number) else { return };
        let was_terminal = task.is_terminal();
        task.state = state;
        task.message = message;
        task.version = index;
        task.since = now;
        task.updated = now;
        if task.is_terminal() && !was_terminal {
            self.release_addresses(&task.addresses);
        }
        self.tasks.insert(number, task);
    }

    fn set_desired(&mut self, number: u64, desired: SimState) {
        let index = self.next_version();
        let now = self.now;
        if let Some(task) = self.tasks.get_mut(&number) {
            task.desired = desired;
            task.version = index;
            task.updated = now;
        }
    }

    /// Moves a task to its next state when it is due.
    fn step(&mut self, number: u64) {
        let Some(task) = self.tasks.get(&number) else { return };
        let reachable = task.node.as_ref().is_none_or(|n| self.nodes[n].up);
        if task.is_terminal() {
            if task.desired == SimState::Remove {
                self.delete_task(number);
            }
            return;
        }
        if !task.should_run() {
            if reachable {
                let was_running = task.state == SimState::Running;
                self.emit_exit(number, 143);
                self.set_state(number, SimState::Shutdown, "shutdown");
                if let Some(task) = self.tasks.get_mut(&number)
                    && was_running
                {
                    task.exit = 143;
                }
                if self.tasks[&number].desired == SimState::Remove {
                    self.schedule_step(200 * MS, number);
                }
                self.mark_service_dirty(number);
            }
            return;
        }
        if !reachable {
            return;
        }
        match task.state {
            SimState::New | SimState::Pending => self.place(number),
            SimState::Assigned => {
                self.set_state(number, SimState::Accepted, "accepted");
                self.schedule_step(30 * MS, number);
            }
            SimState::Accepted => self.prepare(number),
            SimState::Preparing => self.finish_preparing(number),
            SimState::Ready => {
                let wait = task.start_at - self.now;
                if wait > 0 {
                    self.schedule_step(wait, number);
                } else {
                    self.set_desired(number, SimState::Running);
                    self.set_state(number, SimState::Starting, "starting");
                    self.schedule_step(250 * MS, number);
                }
            }
            SimState::Starting => {
                self.set_state(number, SimState::Running, "started");
                let container = self.new_container_id();
                let now = self.now;
                let behavior = self.image_behavior(number);
                if let Some(task) = self.tasks.get_mut(&number) {
                    task.container = Some(container);
                    task.started = now;
                }
                if let ImageBehavior::Exit(after, _) = behavior {
                    self.schedule_step(after, number);
                }
                self.mark_service_dirty(number);
            }
            SimState::Running => {
                if let ImageBehavior::Exit(after, code) = self.image_behavior(number)
                    && self.now - self.tasks[&number].started >= after
                {
                    if code == 0 {
                        self.emit_exit(number, 0);
                        self.set_state(number, SimState::Complete, "finished");
                        self.set_desired(number, SimState::Shutdown);
                        self.mark_service_dirty(number);
                    } else {
                        let err = format!("task: non-zero exit ({code})");
                        self.fail(number, SimState::Failed, code, &err);
                    }
                }
            }
            _ => {}
        }
    }

    fn image_behavior(&self, number: u64) -> ImageBehavior {
        let task = &self.tasks[&number];
        match (self.behavior_of(&task.image, &task.template), self.one_off_command(task)) {
            (ImageBehavior::NoImage, _) => ImageBehavior::NoImage,
            (_, Some(command)) => ImageBehavior::Exit(SECOND, i64::from(command == ["false"])),
            (behavior, None) => behavior,
        }
    }

    /// Returns how a container of `image` behaves with the serialized task template `template`.
    pub fn behavior_of(&self, image: &str, template: &str) -> ImageBehavior {
        let image = image.split('@').next().unwrap_or("");
        match self.image_behaviors.get(image) {
            Some(ImageBehavior::NeedsEnv(name)) if !template.contains(&format!("\"{name}=")) => {
                return ImageBehavior::Exit(SECOND * 3 / 2, 1);
            }
            Some(ImageBehavior::NeedsEnv(_)) | None => {}
            Some(behavior) => return behavior.clone(),
        }
        let tag = image.rsplit_once(':').map_or("", |(_, tag)| tag);
        if ["missing", "broken", "nope", "doesnotexist"].contains(&tag) {
            return ImageBehavior::NoImage;
        }
        ImageBehavior::RunForever
    }

    /// Assigns a task to a node.
    pub fn assign(&mut self, number: u64, node: String) {
        if let Some(task) = self.tasks.get_mut(&number) {
            task.node = Some(node);
            task.err.clear();
        }
        self.set_state(number, SimState::Assigned, "scheduler assigned task to node");
        self.schedule_step(40 * MS, number);
    }

    fn prepare(&mut self, number: u64) {
        self.set_state(number, SimState::Preparing, "preparing");
        let task = &self.tasks[&number];
        let image = task.image.clone();
        let node = task.node.clone().unwrap_or_default();
        let pulled = self.nodes.get_mut(&node).is_none_or(|n| !n.images.insert(image));
        self.schedule_step(if pulled { 150 * MS } else { 900 * MS }, number);
    }

    fn finish_preparing(&mut self, number: u64) {
        if let ImageBehavior::NoImage = self.image_behavior(number) {
            let err = format!("No such image: {}", self.tasks[&number].image);
            return self.fail(number, SimState::Rejected, 0, &err);
        }
        self.set_state(number, SimState::Ready, "prepared");
        self.schedule_step(40 * MS, number);
    }

    /// Fails a task and creates a replacement that waits for the restart delay.
    pub fn fail(&mut self, number: u64, state: SimState, exit: i64, err: &str) {
        let is_removed = self.tasks.get(&number).is_some_and(|t| t.desired == SimState::Remove);
        self.emit_exit(number, exit);
        self.set_state(
            number,
            state,
            if state == SimState::Rejected { "preparing" } else { "started" },
        );
        self.set_desired(number, SimState::Shutdown);
        let Some(task) = self.tasks.get_mut(&number) else { return };
        task.err = err.to_owned();
        task.exit = exit;
        let service = task.service.clone();
        let slot = task.slot;
        let node = task.node.clone();
        let is_updating =
            self.services[&service].update.as_ref().is_some_and(|u| u.slots().contains(&slot));
        if let Some(owner) = self.services.get_mut(&service) {
            *owner.attempts.entry(slot).or_default() += 1;
        }
        let spec = &self.services[&service].spec;
        let delay = spec["TaskTemplate"]["RestartPolicy"]["Delay"].as_i64().unwrap_or(5 * SECOND);
        let mode = mode_of(spec);
        let needs_replacement = mode != "Replicated" || !is_removed;
        if needs_replacement
            && mode != "ReplicatedJob"
            && self.may_restart(&service, slot)
            && !is_updating
        {
            let node = if slot == 0 { node } else { None };
            self.create(&service, slot, node, delay.max(1));
        }
        self.dirty.insert(service);
    }

    /// Stops a task by setting its desired state, which must be `Shutdown` or `Remove`.
    pub fn stop_task(&mut self, number: u64, desired: SimState) {
        if self.tasks[&number].desired == desired {
            return;
        }
        self.set_desired(number, desired);
        self.schedule_step(200 * MS, number);
    }

    fn delete_task(&mut self, number: u64) {
        if let Some(task) = self.tasks.remove(&number) {
            self.task_ids.remove(&task.id);
            if let Some(service) = self.services.get_mut(&task.service) {
                service.tasks.retain(|n| *n != number);
            }
        }
    }

    /// Removes a service and its tasks, releasing the tasks' addresses.
    pub fn remove_service(&mut self, id: &str) {
        let tasks = self.services.get(id).map(|s| s.tasks.clone()).unwrap_or_default();
        for number in tasks {
            let running = self.tasks.get_mut(&number).filter(|task| !task.is_terminal());
            let addresses = running.map(|task| std::mem::take(&mut task.addresses));
            self.release_addresses(&addresses.unwrap_or_default());
            self.delete_task(number);
        }
        self.services.remove(id);
        self.dirty.remove(id);
    }

    /// Marks the task's service as needing reconciliation.
    pub fn mark_service_dirty(&mut self, number: u64) {
        let service = self.tasks[&number].service.clone();
        self.dirty.insert(service);
    }

    /// Removes all but the newest finished tasks in each slot.
    fn prune(&mut self, id: &str) {
        let service = &self.services[id];
        type SlotKey<'a> = (u64, Option<&'a str>);
        let mut dead: std::collections::HashMap<SlotKey<'_>, Vec<(Nanos, u64)>> =
            std::collections::HashMap::new();
        for number in &service.tasks {
            let task = &self.tasks[number];
            if task.is_terminal() && task.state != SimState::Complete {
                let node = if task.slot == 0 { task.node.as_deref() } else { None };
                dead.entry((task.slot, node)).or_default().push((task.created, *number));
            }
        }
        let mut gone = Vec::new();
        for mut slot in dead.into_values().filter(|s| s.len() > TASK_HISTORY_LIMIT) {
            slot.shared_sort();
            gone.extend(slot[..slot.len() - TASK_HISTORY_LIMIT].iter().map(|(_, n)| *n));
        }
        for number in gone {
            self.delete_task(number);
        }
    }

    /// Returns the tasks on `node` that are not in a terminal state.
    fn unfinished_on(&self, node: &str) -> Vec<u64> {
        let tasks = self.tasks.iter();
        tasks
            .filter(|(_, t)| t.node.as_deref() == Some(node) && !t.is_terminal())
            .map(|(n, _)| *n)
            .collect()
    }

    /// Removes a node and its tasks from the Swarm.
    pub fn remove_node(&mut self, id: &str) {
        for number in self.unfinished_on(id) {
            self.fail(number, SimState::Orphaned, 0, "");
        }
        self.nodes.remove(id);
        let all: Vec<String> = self.services.keys().cloned().collect();
        self.dirty.extend(all);
    }

    /// Reacts to a change in a node's role, state or availability by electing a leader if needed
    /// and moving tasks off the node.
    pub fn node_changed(&mut self, id: &str) {
        // Role changes are immediate here. On a real Swarm they take a second or two.
        if let Some(node) = self.nodes.get_mut(id) {
            node.manager = node.spec["Role"] == "manager";
            node.leader &= node.manager;
        }
        if !self.nodes.values().any(|n| n.leader)
            && let Some(next) = self.nodes.values_mut().find(|n| n.manager && n.up)
        {
            next.leader = true;
        }
        let node = &self.nodes[id];
        let usable = node.up && node.spec["Availability"] != "drain";
        for number in self.unfinished_on(id) {
            if !usable && self.tasks[&number].should_run() {
                self.stop_task(number, SimState::Shutdown);
            }
            // A node that comes back reports the current state of its tasks.
            self.schedule_step(300 * MS, number);
        }
        let all: Vec<String> = self.services.keys().cloned().collect();
        self.dirty.extend(all);
    }
}
