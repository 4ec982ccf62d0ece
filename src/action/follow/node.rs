//! Tracks a node change until the node reaches the requested state.

use std::{collections::BTreeSet, fmt};

use skep_base::text::name_list;
use skep_cluster::{
    Availability, Mode, Node, NodeId, NodeState, Role, ServiceId, Store, Task, TaskState,
    Timestamp,
    scheduling::{EvictionImpact, running_elsewhere, violates_constraints},
};

use super::{Phase, phase::later_write_message};
use crate::plan::{NodeChange, NodeChangeState};

/// The reason why a node can't take over from the next one that is shut down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unready {
    State(NodeState),
    /// The node is a manager that the other managers can't reach.
    Unreachable,
}

impl Unready {
    /// A manager that returns can be ready several seconds before it is reachable (measured).
    pub fn of(node: &Node, store: &Store) -> Option<Self> {
        if node.state != NodeState::Ready {
            return Some(Self::State(node.state.clone()));
        }
        let has_no_vote = node.role == Role::Manager && !store.quorum().has_active_vote(&node.id);
        has_no_vote.then_some(Self::Unreachable)
    }
}

impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State(state) => write!(f, "not ready ({state})"),
            Self::Unreachable => f.write_str("not reachable as a manager"),
        }
    }
}

/// The progress of a change to a node's availability, role or labels.
#[derive(Clone, Debug)]
pub(super) struct NodeProgress {
    /// Number of tasks that have moved to other nodes.
    pub moved: u64,
    /// Number of tasks that are expected to move.
    pub to_move: u64,
    /// Lists the services that are left with too few tasks.
    pub shortfall: Option<String>,
    /// Lists the services whose tasks Swarm goes on to replace. That is no failure.
    pub replacements: Option<String>,
    /// The reason why an activated node accepts no tasks yet.
    pub unready: Option<Unready>,
    change: NodeChange,
    /// The tasks that are expected to leave the node, by service.
    leaving: Vec<EvictionImpact>,
    started_at: Timestamp,
}

impl NodeProgress {
    pub fn new(change: &NodeChange, leaving: &[EvictionImpact], started_at: Timestamp) -> Self {
        let change = change.clone();
        let leaving = leaving.to_vec();
        Self {
            moved: 0,
            to_move: 0,
            shortfall: None,
            replacements: None,
            unready: None,
            change,
            leaving,
            started_at,
        }
    }

    /// Updates the progress and returns the new phase. `node` is `None` if it has been removed.
    pub fn update(&mut self, node: Option<&Node>, store: &Store) -> Phase {
        self.to_move = 0;
        let Some(node) = node else { return Phase::Failed("the node was removed".into()) };
        let is_in_effect = match self.change.progress(node, store) {
            NodeChangeState::Pending => false,
            NodeChangeState::InEffect => true,
            NodeChangeState::Overwritten(difference) => {
                return Phase::Superseded(later_write_message(&difference));
            }
        };
        let is_done = self.update_evacuation(node, store) && is_in_effect;
        let activates = self.change == NodeChange::Availability(Availability::Active);
        self.unready = Unready::of(node, store).filter(|_| activates);
        if activates {
            self.replacements = describe_replacements(node, store);
        }
        if is_done && self.unready.is_none() { Phase::Done } else { Phase::Converging }
    }

    /// Updates the task counts. Returns true if all tasks that must leave the node have stopped and
    /// their replacements are running elsewhere.
    fn update_evacuation(&mut self, node: &Node, store: &Store) -> bool {
        let is_drain = self.change.evicts_all_tasks();
        let is_affected =
            |t: &Task| self.leaving.iter().any(|leaving| leaving.service == t.service);
        let must_leave =
            |t: &&Task| is_drain || is_affected(t) && violates_constraints(store, node, t);
        let remaining = store.tasks_on(&node.id).filter(|t| node.is_up() && may_be_running(t));
        let remaining = remaining.filter(must_leave).count();
        let mut done = 0;
        let mut warnings = Vec::new();
        for leaving in &self.leaving {
            let Some(service) = store.service(&leaving.service) else {
                done += leaving.successful_moves();
                continue;
            };
            let progress = store.service_progress(service);
            let running_now = running_elsewhere(store, &leaving.service, &node.id);
            let moved = running_now
                .saturating_sub(leaving.running_elsewhere)
                .min(leaving.successful_moves());
            let blocked = self.blocked_replacement(&leaving.service, &node.id, store);
            let is_short = !leaving.global && !progress.is_satisfied();
            // Don't wait for replacements that can't be scheduled or that fail. While the old tasks
            // are still stopping, the service doesn't appear to be missing any.
            let is_settled = remaining == 0 && (!is_short || blocked.is_some());
            done += if is_settled { leaving.successful_moves() } else { moved };
            if let Some(reason) = leaving.no_restart.filter(|_| is_short) {
                let running = progress.running;
                let desired = progress.desired;
                warnings.push(format!("{} {running}/{desired}: {reason}", service.name));
            } else if is_short
                && (leaving.unschedulable > 0 || leaving.spec_error.is_some() || blocked.is_some())
            {
                let predicted =
                    leaving.spec_error.as_deref().unwrap_or("no other node can run its task");
                let cause = blocked.map_or(predicted, |t| &*t.err);
                let running = progress.running;
                let desired = progress.desired;
                warnings.push(format!("{} {running}/{desired}: {cause}", service.name));
            }
        }
        self.to_move = self.leaving.iter().map(EvictionImpact::successful_moves).sum();
        self.moved = done;
        self.shortfall = (!warnings.is_empty()).then(|| warnings.join("; "));
        remaining == 0 && self.moved >= self.to_move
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

/// Names the global services whose outdated tasks Swarm replaces on a node that was just activated.
/// The activation is done before that, so its success must not seem to include them.
fn describe_replacements(node: &Node, store: &Store) -> Option<String> {
    let outdated_service = |task: &Task| {
        let service = store.service(&task.service).filter(|s| s.mode == Mode::Global)?;
        (may_be_running(task) && !store.is_up_to_date(task, service)).then_some(&*service.name)
    };
    let names = BTreeSet::from_iter(store.tasks_on(&node.id).filter_map(outdated_service));
    (!names.is_empty())
        .then(|| format!("Swarm is still replacing its tasks of {}", name_list(names)))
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
