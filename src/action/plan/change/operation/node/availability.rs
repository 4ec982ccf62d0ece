//! Drains, pauses or activates a node.

use serde_json::Value;
use skep_cluster::{Availability, Node, NodeState, Store, Task};

use super::{NodeChangeState, NodeOperation};
use crate::plan::{
    change::unfinished::Maintenance,
    effects::{
        Prediction,
        node::{
            count_live_tasks, eviction_summary, predict_activation, predict_constraints,
            predict_evictions,
        },
    },
    object::{Names, Profile, Refusal, Request, RolloutRole, Targets, document::set_field},
    risk::Risk,
};

pub(super) struct SetAvailability<'a>(pub &'a Availability);

impl NodeOperation for SetAvailability<'_> {
    fn profile(&self) -> Profile {
        let (name, done_label) = match self.0 {
            Availability::Drain => ("drain", Some("drained")),
            Availability::Pause => ("pause", None),
            _ => ("activate", None),
        };
        Profile {
            names: Names::all(name),
            targets: Targets::Nodes,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label,
        }
    }

    fn check(&self, node: &Node, store: &Store) -> Result<(), Refusal> {
        // A graceful drain sets the availability itself. Another change would stop its tasks.
        let drain = Maintenance::Drain(node.id.clone());
        if Maintenance::unfinished(store).contains(&drain) {
            return Err(Refusal::UnfinishedDrain(drain.recovery_hint(store)));
        }
        Ok(())
    }

    fn apply(&self, spec: &mut Value) -> Result<(), Refusal> {
        if spec["Availability"] == self.0.as_str() {
            return Err(Refusal::NoEffect(format!("availability is already set to {}", self.0)));
        }
        Ok(set_field(spec, &["Availability"], self.0.as_str())?)
    }

    fn command(&self, name: &str, _: &Value) -> String {
        format!("docker node update --availability {} {name}", self.0)
    }

    fn simulate(&self, node: &Node) -> Node {
        Node { availability: self.0.clone(), ..node.clone() }
    }

    fn predict(&self, node: &Node, store: &Store) -> Prediction {
        if self.evicts_all_tasks() {
            return predict_drain(node, Task::is_wanted, store);
        }
        let after = self.simulate(node);
        if *self.0 == Availability::Pause {
            let summary = "no tasks are affected; new tasks go to other nodes".into();
            return Prediction { summary, ..predict_constraints(node, &after, store) };
        }

        let prediction = predict_activation(node, &after, store);
        let summary = format!(
            "{}; the node accepts new tasks. Tasks that moved away don't return by themselves",
            prediction.summary
        );
        Prediction { summary, ..prediction }
    }

    fn progress(&self, node: &Node, _: &Store) -> NodeChangeState {
        if node.availability == *self.0 {
            return NodeChangeState::InEffect;
        }
        NodeChangeState::Overwritten(format!("availability {} → {}", self.0, node.availability))
    }

    fn evicts_all_tasks(&self) -> bool {
        *self.0 == Availability::Drain
    }
}

/// Predicts a drain that stops the tasks that match `stops`.
pub(in crate::plan) fn predict_drain(
    node: &Node,
    stops: impl Fn(&Task) -> bool,
    store: &Store,
) -> Prediction {
    let mut risks = Vec::new();
    let can_take_tasks = |other: &Node| {
        other.id != node.id
            && other.state == NodeState::Ready
            && other.availability == Availability::Active
    };
    if count_live_tasks(node, store) > 0 && !store.nodes().any(can_take_tasks) {
        risks.push(Risk::NoOtherNode);
    }
    // A node is usually drained in order to shut it down.
    let after = store.quorum().with_node_down(&node.id);
    if store.quorum().has_active_vote(&node.id) && after.fault_tolerance().is_none() {
        risks.push(Risk::ManagerNeededForQuorum {
            node: node.hostname.to_string(),
            remaining: after.reachable(),
            total: after.total(),
            needed: after.needed(),
        });
    }
    let mut prediction = predict_evictions(node, stops, store);
    prediction.summary = eviction_summary(&prediction.leaving, "no tasks are running on this node");
    prediction.risks.splice(0..0, risks);
    prediction
}
