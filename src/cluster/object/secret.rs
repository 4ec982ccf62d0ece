//! Swarm secrets. The Docker API never returns the content of a secret.

use std::sync::Arc;

use super::stack_of;
use crate::{SecretId, Timestamp};

/// The metadata of a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret {
    pub id: SecretId,
    /// The Raft index of the last change, which an update request must include.
    pub version: u64,
    pub name: Arc<str>,
    /// Labels, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// The plugin that provides the content, or `None` if the Swarm stores it.
    pub driver: Option<Arc<str>>,
    /// True if the content is a template that is expanded for each task.
    pub is_templated: bool,
    pub created: Option<Timestamp>,
    /// The time of the last label change. Everything else in a secret is immutable.
    pub updated: Option<Timestamp>,
}

impl Secret {
    /// Returns the name of the stack that the secret belongs to.
    pub fn stack(&self) -> Option<&Arc<str>> {
        stack_of(&self.labels)
    }
}
