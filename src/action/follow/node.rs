//! Tracks a node change until the node reaches the requested state.

use super::{Follow, Phase, changed_by_another};
use crate::{
    action::plan::NodeChange,
    cluster::{
        Availability, Leaving, Node, NodeId, Role, ServiceId, Store, Task, TaskState,
        breaks_constraints, running_elsewhere,
    },
};

impl Follow {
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
        if let Some(other) = other_setting(node, change) {
            self.is_overwritten = true;
            (self.phase, self.total) = (Phase::Failed(changed_by_another(&other)), 0);
            return;
        }
        let drains = *change == NodeChange::Availability(Availability::Drain);
        let have_left = self.have_left(node, drains, store);
        let is_so = match change {
            NodeChange::Availability(_) | NodeChange::Labels(_) => true,
            // A promotion is complete once the other managers can reach the node. A demotion is
            // complete once the node has no manager status.
            NodeChange::Role(Role::Manager) => store.quorum().keeps(id),
            NodeChange::Role(_) => node.manager.is_none(),
            NodeChange::Remove => false,
        };
        self.phase = if is_so && have_left { Phase::Done } else { Phase::Converging };
    }

    /// Updates the task counts. Returns true if all tasks that must leave the node have stopped and
    /// their replacements are running elsewhere.
    fn have_left(&mut self, node: &Node, drains: bool, store: &Store) -> bool {
        let is_told = |t: &Task| self.leaving.iter().any(|one| one.service == t.service);
        let leaves = |t: &&Task| drains || is_told(t) && breaks_constraints(store, node, t);
        let left = store.tasks_on(&node.id).filter(|t| node.is_up() && is_there(t));
        let left = left.filter(leaves).count();
        let (mut done, mut homeless) = (0, Vec::new());
        for one in &self.leaving {
            let Some(service) = store.service(&one.service) else {
                done += one.moves();
                continue;
            };
            let missing = store.missing(service);
            let now = running_elsewhere(store, &one.service, &node.id);
            let come = now.saturating_sub(one.elsewhere).min(one.moves());
            let in_vain = self.in_vain(&one.service, &node.id, store);
            let is_short = !one.global && !missing.none();
            // Don't wait for replacements that can't be scheduled or that fail. While the old tasks
            // are still stopping, the service doesn't appear to be missing any.
            let over = left == 0 && (!is_short || in_vain.is_some());
            done += if over { one.moves() } else { come };
            if let Some(reason) = one.no_restart.filter(|_| is_short) {
                let (running, desired) = (missing.running, missing.desired);
                homeless.push(format!("{} {running}/{desired}: {reason}", service.name));
            } else if is_short && (one.homeless > 0 || one.fails.is_some() || in_vain.is_some()) {
                let foreseen = one.fails.as_deref().unwrap_or("no other node can run its task");
                let why = in_vain.map_or(foreseen, |t| &*t.err);
                let (running, desired) = (missing.running, missing.desired);
                homeless.push(format!("{} {running}/{desired}: {why}", service.name));
            }
        }
        self.total = self.leaving.iter().map(Leaving::moves).sum();
        self.done = done;
        self.note = (!homeless.is_empty()).then(|| homeless.join("; "));
        left == 0 && self.done >= self.total
    }

    /// Returns the task that explains why no replacement is running: one that can't be scheduled,
    /// or else the newest replacement that failed.
    fn in_vain<'s>(
        &self,
        service: &ServiceId,
        left: &NodeId,
        store: &'s Store,
    ) -> Option<&'s Task> {
        let fails = |t: &&Task| {
            let is_new = t.created >= Some(self.begun) && t.node.as_ref() != Some(left);
            is_new && !t.err.is_empty() && (t.is_wanted() || t.state.is_failure())
        };
        let newest = store.tasks_of(service).filter(fails).max_by_key(|t| (t.created, &t.id));
        store.tasks_of(service).find(|t| has_no_place(t)).or(newest)
    }
}

/// Describes the setting that differs from the request because a later write changed it.
fn other_setting(node: &Node, change: &NodeChange) -> Option<String> {
    match change {
        NodeChange::Availability(to) if node.availability != *to => {
            Some(format!("availability {to} → {}", node.availability))
        }
        NodeChange::Role(to) if node.role != *to => Some(format!("role {to} → {}", node.role)),
        NodeChange::Labels(to) => {
            let now = |key: &str| node.labels.iter().find(|(one, _)| **one == *key);
            let same = to.iter().all(|(key, to)| now(key).map(|(_, v)| &**v) == to.as_deref());
            (!same).then(|| "labels differ".into())
        }
        _ => None,
    }
}

/// Returns true if the task is or may be running. A task that is waiting out its restart delay
/// is not running, although it stays on the node until the delay ends.
fn is_there(task: &Task) -> bool {
    !task.waits_for_its_delay() && (task.is_wanted() || task.is_stopping())
}

/// Returns true if the scheduler found no node for the task.
fn has_no_place(task: &Task) -> bool {
    task.is_wanted() && task.state == TaskState::Pending && !task.err.is_empty()
}
