//! Promotes a worker or demotes a manager.

use std::sync::Arc;

use serde_json::Value;
use skep_cluster::{Manager, Node, Reachability, Role, Store, needed};

use super::{NodeChangeState, NodeOperation};
use crate::plan::{
    effects::{Prediction, node::predict_constraints},
    object::{Names, Profile, Refusal, Request, RolloutRole, Targets, document::set_field},
    risk::{Warning, WarningId},
};

pub(super) struct Promote;

impl NodeOperation for Promote {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("promote"),
            targets: Targets::Nodes,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: None,
        }
    }

    fn apply(&self, spec: &mut Value) -> Result<(), Refusal> {
        set_role(spec, &Role::Manager)
    }

    fn command(&self, name: &str, _: &Value) -> String {
        format!("docker node promote {name}")
    }

    fn simulate(&self, node: &Node) -> Node {
        let reachability =
            if node.is_up() { Reachability::Reachable } else { Reachability::Unreachable };
        let manager = Manager { leader: false, reachability, addr: Arc::clone(&node.addr) };
        Node { role: Role::Manager, manager: Some(manager), ..node.clone() }
    }

    fn predict(&self, node: &Node, store: &Store) -> Prediction {
        let mut prediction = predict_constraints(node, &self.simulate(node), store);
        let total = store.quorum().total() + 1;
        let spare = (store.quorum().reachable() + 1).checked_sub(needed(total));
        prediction.summary += &describe_managers(total - 1, total, spare);
        if total.is_multiple_of(2) {
            let text = format!(
                "{total} managers are no more fault tolerant than {}. Use an odd number.",
                total - 1
            );
            prediction.quorum_warning = Some(Warning::caution(WarningId::EvenManagerCount, text));
        }
        if !node.is_up() {
            let text =
                format!("The node is {}. An unreachable manager weakens the quorum.", node.state);
            prediction.warnings.insert(0, Warning::danger(WarningId::UnreachableManager, text));
        }
        prediction
    }

    /// A promotion is complete once the other managers can reach the node.
    fn progress(&self, node: &Node, store: &Store) -> NodeChangeState {
        role_progress(node, &Role::Manager, store.quorum().has_active_vote(&node.id))
    }
}

pub(super) struct Demote;

impl NodeOperation for Demote {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("demote"),
            targets: Targets::SingleNode,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: Some("demoted"),
        }
    }

    fn check(&self, node: &Node, store: &Store) -> Result<(), Refusal> {
        let after = store.quorum().without(&node.id);
        let reachable = after.reachable();
        let total = after.total();
        let needed = after.needed();
        if total == 0 {
            Err(Refusal::LastManager)
        } else if reachable < needed {
            Err(Refusal::QuorumLost { reachable, total, needed })
        } else {
            Ok(())
        }
    }

    fn apply(&self, spec: &mut Value) -> Result<(), Refusal> {
        set_role(spec, &Role::Worker)
    }

    fn command(&self, name: &str, _: &Value) -> String {
        format!("docker node demote {name}")
    }

    fn simulate(&self, node: &Node) -> Node {
        Node { role: Role::Worker, manager: None, ..node.clone() }
    }

    fn predict(&self, node: &Node, store: &Store) -> Prediction {
        let mut prediction = predict_constraints(node, &self.simulate(node), store);
        let after = store.quorum().without(&node.id);
        let remaining = after.reachable();
        let total = after.total();
        let spare = after.fault_tolerance();
        prediction.summary += &describe_managers(total + 1, total, spare);
        if spare == Some(0) {
            let text = format!(
                "One more manager failure would lose quorum ({remaining} of {total} managers \
                 reachable)."
            );
            prediction.quorum_warning = Some(Warning::danger(WarningId::NoFaultTolerance, text));
        }
        prediction.remaining_managers = Some(remaining);
        if node.is_leader() {
            let text =
                "This node is the leader. The Swarm accepts no changes until it elects a new one.";
            prediction.warnings.insert(0, Warning::caution(WarningId::LeaderElection, text));
        }
        prediction
    }

    fn progress(&self, node: &Node, _: &Store) -> NodeChangeState {
        role_progress(node, &Role::Worker, node.manager.is_none())
    }

    fn demotes(&self) -> bool {
        true
    }
}

fn set_role(spec: &mut Value, role: &Role) -> Result<(), Refusal> {
    if spec["Role"] == role.as_str() {
        return Err(Refusal::NoEffect(format!("the node is already a {role}")));
    }
    Ok(set_field(spec, &["Role"], role.as_str())?)
}

fn role_progress(node: &Node, requested: &Role, is_in_effect: bool) -> NodeChangeState {
    if node.role != *requested {
        NodeChangeState::Overwritten(format!("role {requested} → {}", node.role))
    } else if is_in_effect {
        NodeChangeState::InEffect
    } else {
        NodeChangeState::Pending
    }
}

/// Describes the new number of managers. `spare` is how many can fail without losing quorum.
fn describe_managers(from: usize, to: usize, spare: Option<usize>) -> String {
    let tolerance = match spare {
        None | Some(0) => "losing any manager then loses quorum".into(),
        Some(1) => "the Swarm will tolerate one manager failure".into(),
        Some(n) => format!("the Swarm will tolerate {n} manager failures"),
    };
    format!("; managers {from} → {to}: {tolerance}")
}
