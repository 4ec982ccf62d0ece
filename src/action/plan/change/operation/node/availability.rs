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
    risk::{Warning, WarningId},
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
    let mut warnings = Vec::new();
    let can_take_tasks = |other: &Node| {
        other.id != node.id
            && other.state == NodeState::Ready
            && other.availability == Availability::Active
    };
    if count_live_tasks(node, store) > 0 && !store.nodes().any(can_take_tasks) {
        let text = "All tasks on this node stay down because no other node is ready and active.";
        warnings.push(Warning::danger(WarningId::NoOtherNode, text));
    }
    // A node is usually drained in order to shut it down.
    let after = store.quorum().with_node_down(&node.id);
    if store.quorum().has_active_vote(&node.id) && after.fault_tolerance().is_none() {
        let name = &node.hostname;
        let text = match after.total() {
            1 => format!("{name} is the only manager. Don't shut it down after the drain."),
            total => format!(
                "Don't shut {name} down after the drain. That leaves {} of {total} managers, and \
                 quorum needs {}.",
                after.reachable(),
                after.needed()
            ),
        };
        warnings.push(Warning::caution(WarningId::ManagerNeededForQuorum, text));
    }
    let mut prediction = predict_evictions(node, stops, store);
    prediction.summary = eviction_summary(&prediction.leaving, "no tasks are running on this node");
    prediction.warnings.splice(0..0, warnings);
    prediction
}
