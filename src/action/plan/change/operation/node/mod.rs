//! The operations on nodes.

mod availability;
mod labels;
mod remove;
mod role;

use std::collections::BTreeMap;

use serde_json::Value;
use skep_cluster::{Availability, Delta, Node, Role, Store, Timestamp};

use super::Operation;
use crate::plan::{
    effects::{Prediction, SpecUpdate},
    object::{Document, Profile, Refusal, command::quote_arg},
};
pub(in crate::plan) use availability::predict_drain;
pub use labels::{LabelError, diff_labels, format_labels, parse_labels};

/// A change to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// Sets whether the scheduler may place tasks on the node.
    Availability(Availability),
    /// Promotes or demotes the node.
    Role(Role),
    /// Sets labels, or removes those whose value is `None`. Other labels are preserved.
    Labels(BTreeMap<String, Option<String>>),
    /// Removes the node from the Swarm.
    Remove,
}

/// The state of a node after a change was written, apart from the tasks that must leave it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeChangeState {
    /// The Swarm has not acted on the change yet.
    Pending,
    InEffect,
    /// A later write changed the setting again. Holds a description of the difference.
    Overwritten(String),
}

/// The behavior of one kind of node change.
pub(super) trait NodeOperation {
    fn profile(&self) -> Profile;

    /// Edits the node's spec.
    fn apply(&self, spec: &mut Value) -> Result<(), Refusal>;

    /// Returns the equivalent `docker` command. `name` is already quoted.
    fn command(&self, name: &str, before: &Value) -> String;

    /// Returns `node` as it will be after the change.
    fn simulate(&self, node: &Node) -> Node;

    /// Predicts the effect on the node's tasks and on the Swarm's quorum.
    fn predict(&self, node: &Node, store: &Store) -> Prediction;

    /// Compares `node`, which was read after the write, with the request.
    fn progress(&self, node: &Node, store: &Store) -> NodeChangeState;

    /// Checks that the change does not damage the Swarm.
    fn check(&self, _node: &Node, _store: &Store) -> Result<(), Refusal> {
        Ok(())
    }

    /// Returns true if every task must leave the node.
    fn evicts_all_tasks(&self) -> bool {
        false
    }

    /// Returns true if the node stops being a manager.
    fn demotes(&self) -> bool {
        false
    }
}

impl NodeChange {
    pub(super) fn operation(&self) -> Box<dyn NodeOperation + '_> {
        match self {
            Self::Availability(to) => Box::new(availability::SetAvailability(to)),
            Self::Role(Role::Manager) => Box::new(role::Promote),
            Self::Role(_) => Box::new(role::Demote),
            Self::Labels(labels) => Box::new(labels::SetLabels(labels)),
            Self::Remove => Box::new(remove::Remove),
        }
    }

    /// Compares `node`, which was read after the write, with the request.
    pub fn progress(&self, node: &Node, store: &Store) -> NodeChangeState {
        self.operation().progress(node, store)
    }

    /// Returns true if every task must leave the node.
    pub fn evicts_all_tasks(&self) -> bool {
        self.operation().evicts_all_tasks()
    }

    /// Returns true if the node stops being a manager.
    pub fn demotes(&self) -> bool {
        self.operation().demotes()
    }

    /// Simulates this change in `store`, so that the rest of the plan can account for it.
    pub fn simulate(&self, documents: &[Document], store: &mut Store) {
        let operation = self.operation();
        let is_changed = |n: &Node| documents.iter().any(|d| d.target.node() == Some(&n.id));
        let changed = |n: &Node| if is_changed(n) { operation.simulate(n) } else { n.clone() };
        let nodes = store.nodes().map(changed).collect();
        store.apply(Delta::Nodes(nodes), Timestamp::from(0));
    }
}

/// Adapts a node operation by looking up its node in the store.
pub(super) struct OnNode<'a>(pub(super) Box<dyn NodeOperation + 'a>);

fn find_node<'s>(document: &Document, store: &'s Store) -> Option<&'s Node> {
    store.node(document.target.node()?)
}

impl Operation for OnNode<'_> {
    fn profile(&self) -> Profile {
        self.0.profile()
    }

    fn check(&self, document: &Document, store: &Store) -> Result<(), Refusal> {
        find_node(document, store).map_or(Ok(()), |node| self.0.check(node, store))
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let mut spec = document.spec.clone();
        self.0.apply(&mut spec).map(|()| spec)
    }

    fn command(&self, document: &Document, name: &str, _: &Value) -> String {
        self.0.command(&quote_arg(name), &document.spec)
    }

    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        match find_node(update.document, store) {
            Some(node) => self.0.predict(node, store),
            None => Prediction {
                summary: "effect unknown: the node has not been loaded yet".into(),
                ..Prediction::default()
            },
        }
    }
}
