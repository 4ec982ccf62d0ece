//! Describes the changes between specs with the names of the objects that they refer to.

use serde_json::Value;

use super::Store;
use crate::{
    Service,
    spec::{Difference, named_differences},
};

impl Store {
    /// Describes the changes between two specs, most important first, with secrets masked.
    pub fn describe_differences(&self, before: &Value, after: &Value) -> Vec<Difference> {
        named_differences(before, after, &|id| self.name_of_id(id))
    }

    /// Returns the texts of [`Self::describe_differences`].
    pub fn differences(&self, before: &Value, after: &Value) -> Vec<String> {
        self.describe_differences(before, after).into_iter().map(|each| each.text).collect()
    }

    /// Like [`Self::differences`], for specs as JSON. The list is empty if either can't be parsed.
    pub fn changes(&self, before: &str, after: &str) -> Vec<String> {
        if before == after {
            return Vec::new();
        }
        match (serde_json::from_str(before), serde_json::from_str(after)) {
            (Ok(before), Ok(after)) => self.differences(&before, &after),
            _ => Vec::new(),
        }
    }

    /// Describes the differences between a service's previous and current specs. Returns an empty
    /// list if there is no previous spec, or if only a drain or a rebalance has changed it.
    pub fn last_changes(&self, service: &Service) -> Vec<String> {
        let previous = service.previous.as_ref().filter(|_| !service.last_write_was_move());
        previous.map(|previous| self.changes(previous, &service.spec)).unwrap_or_default()
    }

    /// Returns the name of the network or the node with this ID.
    fn name_of_id(&self, id: &str) -> Option<&str> {
        self.network_name(id).or_else(|| self.node(&id.into()).map(|node| &*node.hostname))
    }
}
