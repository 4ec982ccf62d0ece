//! Predicts the effect of a node change on the node's tasks and on the Swarm's quorum.

use super::{
    Prediction, cause::Cause, eviction::merge_impacts,
    interrupted_updates::interrupted_update_risks, predict,
};
use crate::{
    action::plan::{Document, NodeChange, Risk, node::node},
    cluster::{
        Availability, EvictionImpact, Mode, Node, NodeState, Role, Service, Store, Task, TaskState,
        is_eligible, needed, simulate_eviction, violates_constraints,
    },
    text::pluralize,
};

impl NodeChange {
    /// Predicts the effect on the node's tasks and on the Swarm's quorum.
    pub(super) fn predict(&self, document: &Document, store: &Store) -> Prediction {
        let mut prediction = Prediction::default();
        let Some(node) = node(document, store) else {
            prediction.summary = "effect unknown: the node has not been loaded yet".into();
            return prediction;
        };
        if *self == Self::Remove {
            prediction = predict_removal(node, store);
        } else {
            prediction.leaving = simulate_eviction(store, node, self.stop_predicate(node, store));
            prediction.summary = self.summary(node, &prediction.leaving, store);
            self.add_node_risks(node, store, &mut prediction);
            add_service_risks(store, &mut prediction);
        }
        prediction.risks.extend(interrupted_update_risks(
            node,
            store,
            self.stop_predicate(node, store),
        ));
        prediction
    }

    fn add_node_risks(&self, node: &Node, store: &Store, prediction: &mut Prediction) {
        let Prediction { risks, quorum_risk, leaving: evictions, .. } = prediction;
        let quorum = || store.quorum();
        match self {
            Self::Availability(Availability::Drain) => {
                let has_other_node = store.nodes().any(|n| n.id != node.id && is_schedulable(n));
                if count_live_tasks(node, store) > 0 && !has_other_node {
                    risks.push(Risk::NoOtherNode);
                }
                // A node is usually drained in order to shut it down.
                let after = quorum().with_node_down(&node.id);
                if quorum().has_active_vote(&node.id) && after.fault_tolerance().is_none() {
                    risks.push(Risk::ManagerNeededForQuorum {
                        node: node.hostname.to_string(),
                        remaining: after.reachable(),
                        total: after.total(),
                        needed: after.needed(),
                    });
                }
                return;
            }
            Self::Role(Role::Manager) => {
                risks.extend((!node.is_up()).then(|| Risk::UnreachableManager(node.state.clone())));
                let total = quorum().total() + 1;
                *quorum_risk = (total % 2 == 0).then_some(Risk::EvenManagerCount(total));
            }
            Self::Role(_) => {
                let after = quorum().without(&node.id);
                let (left, total) = (after.reachable(), after.total());
                *quorum_risk = (after.fault_tolerance() == Some(0))
                    .then_some(Risk::NoFaultTolerance { remaining: left, total });
                risks.extend(node.is_leader().then_some(Risk::LeaderElection));
            }
            Self::Availability(_) | Self::Labels(_) | Self::Remove => {}
        }
        let evicted = evictions.iter().filter_map(|tasks| store.service(&tasks.service));
        let mut services: Vec<String> = evicted.map(|service| service.name.to_string()).collect();
        services.sort_unstable();
        risks.extend((!services.is_empty()).then_some(Risk::ConstraintsViolated { services }));
    }

    fn summary(&self, node: &Node, evictions: &[EvictionImpact], store: &Store) -> String {
        let tasks = || self.task_summary(node, evictions, store);
        let quorum = || store.quorum();
        let managers = quorum().total();
        match self {
            Self::Availability(Availability::Drain) => {
                eviction_summary(evictions, "no tasks are running on this node")
            }
            Self::Availability(Availability::Pause) => {
                "no tasks are affected; new tasks go to other nodes".into()
            }
            Self::Availability(_) => format!(
                "{}; the node accepts new tasks. Tasks that moved away return only when their \
                 service is redeployed",
                tasks()
            ),
            Self::Role(Role::Manager) => {
                let spare = (quorum().reachable() + 1).checked_sub(needed(managers + 1));
                format!(
                    "{}; managers {managers} → {}: {}",
                    tasks(),
                    managers + 1,
                    describe_fault_tolerance(spare)
                )
            }
            Self::Role(_) => {
                let after = quorum().without(&node.id);
                let (total, spare) = (after.total(), after.fault_tolerance());
                format!(
                    "{}; managers {} → {total}: {}",
                    tasks(),
                    total + 1,
                    describe_fault_tolerance(spare)
                )
            }
            Self::Labels(_) | Self::Remove => tasks(),
        }
    }

    /// Returns a predicate for the tasks that the Swarm stops on the node. A drain stops all of
    /// them, and other changes stop those whose constraints no longer hold. A removal also orphans
    /// tasks that have already been replaced.
    fn stop_predicate(&self, node: &Node, store: &Store) -> impl Fn(&Task) -> bool {
        let (after, removes) = (self.applied_to(node), *self == Self::Remove);
        let drains = *self == Self::Availability(Availability::Drain);
        let breaks = |node: &Node, task: &Task| violates_constraints(store, node, task);
        move |task| {
            removes || task.is_wanted() && (drains || breaks(&after, task) && !breaks(node, task))
        }
    }

    /// Summarizes the tasks that stop or start because the node meets different constraints.
    fn task_summary(&self, node: &Node, evictions: &[EvictionImpact], store: &Store) -> String {
        let (global, pending) = count_starting_tasks(node, &self.applied_to(node), store);
        let mut parts = Vec::new();
        if !evictions.is_empty() || global + pending == 0 {
            parts.push(eviction_summary(evictions, "no tasks are affected"));
        }
        if global > 0 {
            let (singular, plural) =
                ("task of a global service starts", "tasks of global services start");
            parts.push(pluralize(global, singular, plural));
        }
        if pending > 0 {
            let (singular, plural) =
                ("pending task may start here", "pending tasks may start here");
            parts.push(pluralize(pending, singular, plural));
        }
        parts.join("; ")
    }
}

fn is_schedulable(node: &Node) -> bool {
    node.state == NodeState::Ready && node.availability == Availability::Active
}

fn predict_removal(node: &Node, store: &Store) -> Prediction {
    if node.never_joined() {
        let summary = "the entry is removed; this node never ran any tasks".into();
        return Prediction { summary, ..Prediction::default() };
    }
    let summary = match store.tasks_on(&node.id).filter(|t| !t.state.is_terminal()).count() {
        0 => "the node is removed; any containers on it are left as they are".into(),
        n => format!("the node is removed and {} orphaned", pluralize(n, "task is", "tasks are")),
    };
    Prediction {
        summary,
        risks: node
            .is_up()
            .then(|| Risk::NodeMayBeRunning(node.state.clone()))
            .into_iter()
            .collect(),
        is_destructive: true,
        stops: count_live_tasks(node, store) as u64,
        ..Prediction::default()
    }
}

/// Adds the prediction for each service that has tasks evicted.
fn add_service_risks(store: &Store, node: &mut Prediction) {
    let mut risks = Vec::new();
    for evictions in &node.leaving {
        let Some(service) = store.service(&evictions.service) else { continue };
        let prediction = predict(service, Cause::Eviction(evictions), store);
        node.stops += prediction.stops;
        node.is_destructive |= prediction.is_destructive;
        risks.extend(prediction.risks);
    }
    node.risks.extend(merge_impacts(risks.into_iter()));
}

/// Summarizes where evicted tasks go, or returns `if_none` if no task stops.
fn eviction_summary(evictions: &[EvictionImpact], if_none: &str) -> String {
    let part = |tasks: fn(&EvictionImpact) -> u64, singular, plural| {
        let total: u64 = evictions.iter().map(tasks).sum();
        (total > 0).then(|| pluralize(total, singular, plural))
    };
    let stops = [
        part(
            EvictionImpact::successful_moves,
            "task moves to another node",
            "tasks move to other nodes",
        ),
        part(
            |l| l.rescheduled() - l.successful_moves(),
            "task stops and its replacement fails",
            "tasks stop and their replacements fail",
        ),
        part(
            |l| l.unschedulable,
            "task stops and fits on no other node",
            "tasks stop and fit on no other node",
        ),
        part(
            |l| l.not_restarted,
            "task stops and is not replaced",
            "tasks stop and are not replaced",
        ),
        part(|l| if l.global { l.tasks } else { 0 }, "global task stops", "global tasks stop"),
    ];
    let mut parts: Vec<String> = stops.into_iter().flatten().collect();
    if parts.is_empty() {
        parts.push(if_none.to_owned());
    }
    parts.extend(part(
        |l| l.waiting,
        "task moves after its restart delay",
        "tasks move after their restart delay",
    ));
    parts.join("; ")
}

/// Counts the tasks that can start on `node` only once it has changed to `after`. Returns the
/// number of new global tasks and the number of pending tasks.
fn count_starting_tasks(node: &Node, after: &Node, store: &Store) -> (usize, usize) {
    let becomes_eligible =
        |service: &&Service| is_eligible(service, after) && !is_eligible(service, node);
    let is_pending = |t: &&Task| t.is_wanted() && t.state == TaskState::Pending && t.node.is_none();
    let (mut global, mut pending) = (0, 0);
    for service in store.services().filter(becomes_eligible) {
        if service.mode == Mode::Global {
            let is_service_task = |t: &Task| t.service == service.id && t.is_wanted();
            global += usize::from(!store.tasks_on(&node.id).any(is_service_task));
        } else {
            pending += store.tasks_of(&service.id).filter(is_pending).count();
        }
    }
    (global, pending)
}

fn count_live_tasks(node: &Node, store: &Store) -> usize {
    store.tasks_on(&node.id).filter(|t| t.is_live() && t.is_wanted()).count()
}

/// Describes how many more managers can fail without losing quorum.
fn describe_fault_tolerance(spare: Option<usize>) -> String {
    match spare {
        None | Some(0) => "losing any manager then loses quorum".into(),
        Some(1) => "the Swarm will tolerate one manager failure".into(),
        Some(n) => format!("the Swarm will tolerate {n} manager failures"),
    }
}
