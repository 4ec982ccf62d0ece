//! Swarm configs. The content of a config is fetched only when the user views it.

use std::sync::Arc;

use super::stack_of;
use crate::{ConfigId, Timestamp, wiring::HostReference};

/// The metadata of a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub id: ConfigId,
    /// The Raft index of the last change, which an update request must include.
    pub version: u64,
    pub name: Arc<str>,
    /// Labels, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// The size of the content in bytes.
    pub size: u64,
    /// True if the content is a template that refers to the slot number.
    pub uses_slot: bool,
    /// The hosts that the content names.
    pub references: Vec<HostReference>,
    pub created: Option<Timestamp>,
    /// The time of the last label change. Everything else in a config is immutable.
    pub updated: Option<Timestamp>,
}

/// Returns true if a template refers to the slot, which is also part of the task's name.
pub fn uses_slot(template: &[u8]) -> bool {
    [".Task.Slot", ".Task.Name"]
        .iter()
        .any(|field| memchr::memmem::find(template, field.as_bytes()).is_some())
}

impl Config {
    /// Returns the name of the stack that the config belongs to.
    pub fn stack(&self) -> Option<&Arc<str>> {
        stack_of(&self.labels)
    }
}
