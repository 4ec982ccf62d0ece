//! Derives the next write for one service that has a temporary spec.

use std::{collections::BTreeSet, time::Duration};

use skep_cluster::{
    Availability, Mode, NodeId, Service, Store, Task, Timestamp, UpdateStatus,
    scheduling::{Slots, is_safe_to_scale_down, occupied_slots},
    spec::{ForcedUpdate, HandoverMarker, HandoverSettings},
};

use super::Failure;
use crate::plan::change::MaintenanceWrite;

/// How long a replacement may wait for a node.
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the scheduler may take to place a new task or to reject it.
const PLACEMENT_TIME: Duration = Duration::from_secs(5);

/// What one service needs next.
pub(super) enum HandoverStep {
    Write(MaintenanceWrite),
    Wait,
    /// The extra replicas are running, so the node can be drained.
    Ready,
    /// The operation must be undone.
    Fail(Failure),
    /// No write is safe. The other services go on.
    Stuck(Failure),
}

pub(super) struct Handover<'s> {
    service: &'s Service,
    marker: &'s HandoverMarker,
    slots: Slots<'s>,
    store: &'s Store,
    now: Timestamp,
}

impl<'s> Handover<'s> {
    pub fn new(
        service: &'s Service,
        marker: &'s HandoverMarker,
        store: &'s Store,
        now: Timestamp,
    ) -> Self {
        Self { service, marker, slots: occupied_slots(store, service), store, now }
    }

    fn name(&self) -> String {
        self.service.name.to_string()
    }

    fn tasks(&self) -> impl Iterator<Item = &'s Task> {
        self.slots.values().flatten().copied()
    }

    fn runs(&self, task: &Task) -> bool {
        task.is_wanted() && self.store.is_running(task)
    }

    fn has_task_on(&self, node: &NodeId) -> bool {
        self.tasks().any(|task| task.is_wanted() && task.node.as_ref() == Some(node))
    }

    fn has_one_task_per_slot(&self) -> bool {
        self.slots.values().all(|tasks| tasks.len() == 1)
    }

    fn all_run(&self) -> bool {
        self.has_one_task_per_slot()
            && self.service.mode == Mode::Replicated(self.slots.len() as u64)
            && self.tasks().all(|task| self.runs(task))
    }

    /// Returns true if every slot has a single task, which has the current spec.
    fn is_up_to_date(&self) -> bool {
        self.has_one_task_per_slot()
            && self.tasks().all(|task| task.spec.template == self.service.template)
    }

    fn is_scaled_up(&self) -> bool {
        self.marker.settings.extra_replicas > 0
            && self.service.mode == Mode::Replicated(self.marker.temporary_replicas())
    }

    fn unfinished_update(&self) -> Option<&'s UpdateStatus> {
        self.service.update.as_ref().filter(|update| update.is_unfinished())
    }

    fn is_older_than(&self, task: &Task, age: Duration) -> bool {
        task.created.is_some_and(|at| at.age(self.now) >= age)
    }

    /// Returns true while a task is about to get a node, which changes what a scale-down removes.
    fn is_placing(&self) -> bool {
        let is_unplaced = |task: &&Task| task.node.is_none() && task.err.is_empty();
        self.tasks().filter(is_unplaced).any(|task| !self.is_older_than(task, PLACEMENT_TIME))
    }

    fn can_scale_down(&self) -> bool {
        is_safe_to_scale_down(self.store, &self.slots, self.marker.replicas)
    }

    /// Returns the error of a replacement that has failed or that has waited too long for a node.
    fn replacement_error(&self) -> Option<&'s str> {
        let is_unschedulable = |task: &&Task| {
            task.node.is_none() && !task.err.is_empty() && self.is_older_than(task, PENDING_TIMEOUT)
        };
        let update = self.unfinished_update();
        let since = update.map_or(self.service.updated, |update| update.started);
        let failed = self.store.tasks_of(&self.service.id);
        let failed = failed.filter(|task| task.failed() && task.created >= since);
        let task = self.tasks().find(is_unschedulable).or(failed.max_by_key(|task| task.created));
        let paused = update.filter(|update| !update.is_running());
        task.map(|task| &*task.err).or(paused.map(|update| &*update.message))
    }

    /// Waits for the replacements, unless one of them can't start.
    fn wait_for_replacements(&self) -> HandoverStep {
        self.replacement_error().map_or(HandoverStep::Wait, |error| {
            HandoverStep::Fail(Failure::Replacement {
                service: self.name(),
                error: error.to_owned(),
            })
        })
    }

    /// Returns the next step toward the end of the handover.
    pub fn finish(&self) -> HandoverStep {
        let settings = &self.marker.settings;
        if settings.is_canceled() {
            return self.cancel();
        }
        if settings.extra_replicas > 0 {
            return self.finish_scaling();
        }
        if self.all_run() && self.is_up_to_date() {
            HandoverStep::Write(MaintenanceWrite::Restore)
        } else {
            self.wait_for_replacements()
        }
    }

    /// Returns the node of a drain, once its availability has been set.
    fn drained_node(&self) -> Option<&'s NodeId> {
        let node = self.store.node(self.marker.settings.drain.as_ref()?)?;
        (node.availability == Availability::Drain).then_some(&node.id)
    }

    fn finish_scaling(&self) -> HandoverStep {
        let drain = self.marker.settings.drain.as_ref();
        if let Some(node) = self.drained_node() {
            return self.finish_after_drain(node);
        }
        if !self.is_scaled_up() {
            return HandoverStep::Fail(Failure::Overwritten(self.name()));
        }
        // Scaling starts an update only if the engine finds a task's spec outdated.
        if self.unfinished_update().is_some() {
            return HandoverStep::Fail(Failure::TasksReplaced(self.name()));
        }
        if !self.all_run() {
            return self.wait_for_replacements();
        }
        let Some(node) = drain else { return HandoverStep::Write(MaintenanceWrite::Restore) };
        let elsewhere = self.tasks().filter(|task| task.node.as_ref() != Some(node)).count() as u64;
        if elsewhere >= self.marker.replicas {
            HandoverStep::Ready
        } else {
            HandoverStep::Fail(Failure::Changed(self.name()))
        }
    }

    /// Scales down as soon as that is safe. The drain has replaced the node's tasks once more.
    /// While those replacements are still starting, the scale-down removes them and not
    /// an older task.
    fn finish_after_drain(&self, node: &NodeId) -> HandoverStep {
        if !self.is_scaled_up() || self.unfinished_update().is_some() {
            self.cancel()
        } else if self.has_task_on(node) || self.is_placing() {
            HandoverStep::Wait
        } else if self.can_scale_down() {
            HandoverStep::Write(MaintenanceWrite::Restore)
        } else if self.replacement_error().is_some() || self.tasks().any(|task| !task.is_wanted()) {
            self.cancel()
        } else {
            HandoverStep::Wait
        }
    }

    /// Returns the next step toward undoing the handover.
    pub fn cancel(&self) -> HandoverStep {
        let current = &self.marker.settings;
        match current.forced_update {
            None => self.withdraw_replacements(),
            Some(_) if self.is_up_to_date() && self.all_run() => {
                HandoverStep::Write(MaintenanceWrite::Restore)
            }
            // The old task is up to date again, so the engine drops its replacement.
            Some(ForcedUpdate::Started) => {
                HandoverStep::Write(MaintenanceWrite::Handover(HandoverSettings {
                    forced_update: Some(ForcedUpdate::Reverted),
                    ..current.clone()
                }))
            }
            Some(ForcedUpdate::Reverted) if self.is_up_to_date() => {
                HandoverStep::Write(MaintenanceWrite::Restore)
            }
            Some(ForcedUpdate::Reverted) => HandoverStep::Wait,
        }
    }

    /// Restoring the spec at once could stop a running task in favor of a replacement that is not
    /// running. The nodes of such replacements are therefore excluded first, and new tasks are
    /// blocked. The replacement's slot then gets a second task, and a scale-down removes such slots
    /// first.
    fn withdraw_replacements(&self) -> HandoverStep {
        let current = &self.marker.settings;
        let write = |settings| HandoverStep::Write(MaintenanceWrite::Handover(settings));
        let unchanged =
            HandoverSettings { drain: current.drain.clone(), ..HandoverSettings::default() };
        let extra_replicas = if self.is_scaled_up() { current.extra_replicas } else { 0 };
        if self.is_scaled_up() && !current.blocks_new_tasks {
            // Any write would restart an update that is not skep's.
            match self.unfinished_update() {
                Some(update) if update.is_running() => return HandoverStep::Wait,
                Some(_) => return HandoverStep::Stuck(Failure::UpdatePaused(self.name())),
                None if self.is_placing() => return HandoverStep::Wait,
                None => {}
            }
            // After the drain, the replacements share their nodes with the tasks that must keep
            // running. Excluding those nodes is riskier than a scale-down that is already safe.
            match self.drained_node() {
                Some(node) if self.has_task_on(node) => return HandoverStep::Wait,
                Some(_) if self.can_scale_down() => {
                    return HandoverStep::Write(MaintenanceWrite::Restore);
                }
                _ => {}
            }
        }
        let mut nodes = self.nodes_of_unready_replacements();
        if nodes.is_empty() || current.is_stuck {
            let is_safe = !self.is_scaled_up() || self.can_scale_down();
            return match (is_safe, current.blocks_new_tasks) {
                // With a step in between, `docker service rollback` can't bring the block back.
                (true, true) => write(unchanged),
                (true, false) => HandoverStep::Write(MaintenanceWrite::Restore),
                (false, true) => {
                    write(HandoverSettings { extra_replicas, is_stuck: true, ..unchanged })
                }
                (false, false) => HandoverStep::Stuck(Failure::UnsafeScaleDown(self.name())),
            };
        }
        if current.blocks_new_tasks {
            if nodes.iter().all(|node| current.excluded.contains(node)) {
                return HandoverStep::Wait;
            }
            nodes.extend(current.excluded.iter().cloned());
        }
        let excluded = nodes.into_iter().collect();
        write(HandoverSettings { extra_replicas, excluded, blocks_new_tasks: true, ..unchanged })
    }

    /// Returns the nodes of the tasks that are not running and that could displace a running task.
    fn nodes_of_unready_replacements(&self) -> BTreeSet<NodeId> {
        if !self.is_scaled_up() {
            return BTreeSet::new();
        }

        let tasks = self.slots.values().filter(|tasks| tasks.len() == 1).flatten();
        tasks.filter(|task| !self.runs(task)).filter_map(|task| task.node.clone()).collect()
    }
}
