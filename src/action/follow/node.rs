//! Tracks a node change until the node reaches the requested state.

use super::{ActionTracker, Phase, later_write_message};
use crate::{
    action::plan::NodeChange,
    cluster::{
        Availability, EvictionImpact, Node, NodeId, Role, ServiceId, Store, Task, TaskState,
        running_elsewhere, violates_constraints,
    },
};

impl ActionTracker {
    /// Updates the progress of a node change from the store.
    pub(super) fn update_node(&mut self, id: &NodeId, change: &NodeChange, store: &Store) {
        let Some(node) = store.node(id) else {
            self.total = 0;
            self.phase = match change {
                NodeChange::Remove => Phase::Done,
                _ => Phase::Failed("the node was removed".into()),
            };
            return;
        };
        if self.version.is_none_or(|version| node.version < version) {
            return;
        }
        if let Some(other) = overwritten_setting(node, change) {
            self.is_overwritten = true;
            (self.phase, self.total) = (Phase::Failed(later_write_message(&other)), 0);
            return;
        }
        let is_drain = *change == NodeChange::Availability(Availability::Drain);
        let is_evacuated = self.update_evacuation(node, is_drain, store);
        let is_in_effect = match change {
            NodeChange::Availability(_) | NodeChange::Labels(_) => true,
            // A promotion is complete once the other managers can reach the node. A demotion is
            // complete once the node has no manager status.
            NodeChange::Role(Role::Manager) => store.quorum().has_active_vote(id),
            NodeChange::Role(_) => node.manager.is_none(),
            NodeChange::Remove => false,
        };
        self.phase = if is_in_effect && is_evacuated { Phase::Done } else { Phase::Converging };
    }

    /// Updates the task counts. Returns true if all tasks that must leave the node have stopped and
    /// their replacements are running elsewhere.
    fn update_evacuation(&mut self, node: &Node, is_drain: bool, store: &Store) -> bool {
        let is_affected =
            |t: &Task| self.leaving.iter().any(|leaving| leaving.service == t.service);
        let must_leave =
            |t: &&Task| is_drain || is_affected(t) && violates_constraints(store, node, t);
        let remaining = store.tasks_on(&node.id).filter(|t| node.is_up() && may_be_running(t));
        let remaining = remaining.filter(must_leave).count();
        let (mut done, mut warnings) = (0, Vec::new());
        for leaving in &self.leaving {
            let Some(service) = store.service(&leaving.service) else {
                done += leaving.successful_moves();
                continue;
            };
            let missing = store.service_progress(service);
            let running_now = running_elsewhere(store, &leaving.service, &node.id);
            let moved = running_now
                .saturating_sub(leaving.running_elsewhere)
                .min(leaving.successful_moves());
            let blocked = self.blocked_replacement(&leaving.service, &node.id, store);
            let is_short = !leaving.global && !missing.is_satisfied();
            // Don't wait for replacements that can't be scheduled or that fail. While the old tasks
            // are still stopping, the service doesn't appear to be missing any.
            let is_settled = remaining == 0 && (!is_short || blocked.is_some());
            done += if is_settled { leaving.successful_moves() } else { moved };
            if let Some(reason) = leaving.no_restart.filter(|_| is_short) {
                let (running, desired) = (missing.running, missing.desired);
                warnings.push(format!("{} {running}/{desired}: {reason}", service.name));
            } else if is_short
                && (leaving.unschedulable > 0 || leaving.spec_error.is_some() || blocked.is_some())
            {
                let predicted =
                    leaving.spec_error.as_deref().unwrap_or("no other node can run its task");
                let cause = blocked.map_or(predicted, |t| &*t.err);
                let (running, desired) = (missing.running, missing.desired);
                warnings.push(format!("{} {running}/{desired}: {cause}", service.name));
            }
        }
        self.total = self.leaving.iter().map(EvictionImpact::successful_moves).sum();
        self.done = done;
        self.note = (!warnings.is_empty()).then(|| warnings.join("; "));
        remaining == 0 && self.done >= self.total
    }

    /// Returns the task that explains why no replacement is running: one that can't be scheduled,
    /// or else the newest replacement that failed.
    fn blocked_replacement<'s>(
        &self,
        service: &ServiceId,
        old_node: &NodeId,
        store: &'s Store,
    ) -> Option<&'s Task> {
        let is_failed_replacement = |t: &&Task| {
            let is_new = t.created >= Some(self.started_at) && t.node.as_ref() != Some(old_node);
            is_new && !t.err.is_empty() && (t.is_wanted() || t.state.is_failure())
        };
        let newest = store
            .tasks_of(service)
            .filter(is_failed_replacement)
            .max_by_key(|t| (t.created, &t.id));
        store.tasks_of(service).find(|t| is_unschedulable(t)).or(newest)
    }
}

/// Describes the setting that differs from the request because a later write changed it.
fn overwritten_setting(node: &Node, change: &NodeChange) -> Option<String> {
    match change {
        NodeChange::Availability(requested) if node.availability != *requested => {
            Some(format!("availability {requested} → {}", node.availability))
        }
        NodeChange::Role(requested) if node.role != *requested => {
            Some(format!("role {requested} → {}", node.role))
        }
        NodeChange::Labels(requested) => {
            let current_label = |key: &str| node.labels.iter().find(|(label, _)| **label == *key);
            let same = requested.iter().all(|(key, requested)| {
                current_label(key).map(|(_, v)| &**v) == requested.as_deref()
            });
            (!same).then(|| "labels differ".into())
        }
        _ => None,
    }
}

/// Returns true if the task is or may be running. A task that is waiting out its restart delay
/// is not running, although it stays on the node until the delay ends.
fn may_be_running(task: &Task) -> bool {
    !task.is_in_restart_delay() && (task.is_wanted() || task.is_stopping())
}

/// Returns true if the scheduler found no node for the task.
fn is_unschedulable(task: &Task) -> bool {
    task.is_wanted() && task.state == TaskState::Pending && !task.err.is_empty()
}
