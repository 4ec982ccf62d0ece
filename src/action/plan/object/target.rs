//! The object that a plan changes, and the names used to refer to it.

use skep_cluster::{NodeId, ServiceId, Store, Subject};

use super::Document;
use crate::spec::StackObject;

/// An object that a plan can create, change or remove.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    Service(ServiceId),
    Node(NodeId),
    /// A network, secret or config, identified by its ID.
    Object(StackObject, String),
    /// An object that does not exist yet, identified by its name.
    New(StackObject, String),
}

impl Target {
    /// Returns the target for `subject`, if a plan can change that kind of object directly.
    pub fn from_subject(subject: &Subject) -> Option<Self> {
        Some(match subject {
            Subject::Service(id) => Self::Service(id.clone()),
            Subject::Node(id) => Self::Node(id.clone()),
            Subject::Network(id) => Self::Object(StackObject::Network, id.to_string()),
            Subject::Secret(id) => Self::Object(StackObject::Secret, id.to_string()),
            Subject::Config(id) => Self::Object(StackObject::Config, id.to_string()),
            _ => return None,
        })
    }

    /// Returns the object's ID, or its name if it does not exist yet.
    pub fn id(&self) -> &str {
        match self {
            Self::Service(id) => id.as_str(),
            Self::Node(id) => id.as_str(),
            Self::Object(_, id) => id,
            Self::New(_, name) => name,
        }
    }

    /// Returns `service`, `node`, `network`, `secret` or `config`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Service(_) => "service",
            Self::Node(_) => "node",
            Self::Object(kind, _) | Self::New(kind, _) => kind.as_str(),
        }
    }

    /// Returns the service ID if the target is an existing service.
    pub fn service(&self) -> Option<&ServiceId> {
        match self {
            Self::Service(id) => Some(id),
            _ => None,
        }
    }

    /// Returns the node ID if the target is a node.
    pub fn node(&self) -> Option<&NodeId> {
        match self {
            Self::Node(id) => Some(id),
            _ => None,
        }
    }

    /// Returns the subject that identifies this object in the timeline.
    pub fn subject(&self) -> Subject {
        match self {
            Self::Service(id) => Subject::Service(id.clone()),
            Self::Node(id) => Subject::Node(id.clone()),
            Self::Object(StackObject::Network, id) => Subject::Network(id.as_str().into()),
            Self::Object(StackObject::Secret, id) => Subject::Secret(id.as_str().into()),
            Self::Object(StackObject::Config, id) => Subject::Config(id.as_str().into()),
            Self::Object(StackObject::Service, id) => Subject::Service(id.as_str().into()),
            Self::New(..) => Subject::Other,
        }
    }
}

impl From<ServiceId> for Target {
    fn from(id: ServiceId) -> Self {
        Self::Service(id)
    }
}

impl From<NodeId> for Target {
    fn from(id: NodeId) -> Self {
        Self::Node(id)
    }
}

/// Unambiguous names for an object. These differ from its plain name when nodes share a hostname.
pub(in crate::plan) struct TargetNames {
    /// The name shown on screen.
    pub display: String,
    /// The name that the user must type to confirm.
    pub confirmation: String,
    /// The name to pass to a `docker` command.
    pub argument: String,
}

impl TargetNames {
    /// Chooses the names for the object in `document`.
    pub fn new(document: &Document, store: &Store) -> Self {
        let name = document.name.clone();
        let node = document.target.node().and_then(|id| store.node(id));
        let ambiguous_node = node.filter(|node| store.has_duplicate_hostname(node));
        match ambiguous_node {
            Some(node) => Self {
                display: store.node_label(&node.id),
                confirmation: node.id.short().to_owned(),
                argument: node.id.to_string(),
            },
            // Docker would parse a name that starts with '-' as an option.
            None if name.starts_with('-') => Self {
                display: name.clone(),
                confirmation: name,
                argument: document.target.id().to_owned(),
            },
            None => Self { display: name.clone(), confirmation: name.clone(), argument: name },
        }
    }
}
