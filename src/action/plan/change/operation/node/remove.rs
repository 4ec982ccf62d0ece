//! Removes a node from the Swarm.

use serde_json::Value;
use skep_base::text::pluralize;
use skep_cluster::{Node, NodeState, Store};

use super::{NodeChangeState, NodeOperation};
use crate::plan::{
    effects::{
        Prediction, interrupted_update_risks,
        node::{count_live_tasks, removal_risks},
    },
    object::{Names, Profile, Refusal, Request, RolloutRole, Targets},
    risk::{Warning, WarningId},
};

pub(super) struct Remove;

impl NodeOperation for Remove {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("remove"),
            targets: Targets::SingleNode,
            request: Request::Remove,
            rollout: RolloutRole::None,
            done_label: Some("removed"),
        }
    }

    fn check(&self, node: &Node, _: &Store) -> Result<(), Refusal> {
        // As in Docker, a node that has left the Raft cluster can be removed regardless of its role
        // (swarmkit `controlapi/node.go`). This applies to the old
        // managers after `--force-new-cluster`.
        if node.manager.is_some() {
            return Err(Refusal::NodeIsManager);
        }
        // Ready is the only state in which the engine refuses to remove a node.
        if node.state == NodeState::Ready { Err(Refusal::NodeIsReady) } else { Ok(()) }
    }

    fn apply(&self, spec: &mut Value) -> Result<(), Refusal> {
        *spec = Value::Null;
        Ok(())
    }

    fn command(&self, name: &str, _: &Value) -> String {
        format!("docker node rm {name}")
    }

    fn simulate(&self, node: &Node) -> Node {
        node.clone()
    }

    fn predict(&self, node: &Node, store: &Store) -> Prediction {
        // A removal also orphans the tasks that have already been replaced.
        let mut warnings = interrupted_update_risks(node, store, |_| true);
        if node.never_joined() {
            let summary = "the entry is removed; this node never ran any tasks".into();
            return Prediction { summary, warnings, ..Prediction::default() };
        }
        if node.is_up() {
            let text = format!(
                "The node is {}. If it is still running, its tasks will be duplicated. Wait until \
                 it is down.",
                node.state
            );
            warnings.insert(0, Warning::caution(WarningId::NodeMayBeRunning, text));
        }
        warnings.extend(removal_risks(node, store));
        let summary = match store.tasks_on(&node.id).filter(|t| !t.state.is_terminal()).count() {
            0 => "the node is removed; any containers on it are left as they are".into(),
            n => {
                format!("the node is removed and {} orphaned", pluralize(n, "task is", "tasks are"))
            }
        };
        let stops = count_live_tasks(node, store) as u64;
        Prediction { summary, warnings, stops, is_destructive: true, ..Prediction::default() }
    }

    /// The removal is pending for as long as the node is listed.
    fn progress(&self, _: &Node, _: &Store) -> NodeChangeState {
        NodeChangeState::Pending
    }
}
