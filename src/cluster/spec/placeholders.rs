//! Resolves Swarm's template placeholders, such as `{{.Task.Slot}}`, as the engine does for a task.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;

use crate::{Mount, Node, Service, TaskId};

static ACTION: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\{\{(.*?)\}\}").expect("the pattern is valid"));
/// Matches a label in either notation, or any other field.
static FIELD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"index\s+\.Service\.Labels\s+"([^"]*)"|\.Service\.Labels\.(\w+)|(?:\.\w+){2,}"#)
        .expect("the pattern is valid")
});

/// The objects that provide the values for one task.
#[derive(Clone, Copy)]
pub struct Placeholders<'s> {
    pub service: &'s Service,
    /// The slot, which is ignored for a global service.
    pub slot: u64,
    /// `None` for a task that doesn't exist yet.
    pub task: Option<&'s TaskId>,
    pub node: Option<&'s Node>,
}

impl Placeholders<'_> {
    /// Returns `mount` as the task gets it.
    pub fn resolve_mount(&self, mount: &Mount) -> Mount {
        Mount {
            source: self.resolve(&mount.source).into(),
            target: self.resolve(&mount.target).into(),
            device: self.resolve(&mount.device).into(),
            ..mount.clone()
        }
    }

    /// Resolves the placeholders in every string of `value`.
    pub fn resolve_in(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.resolve(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.resolve_in(item)),
            Value::Object(map) => map.values_mut().for_each(|inner| self.resolve_in(inner)),
            _ => {}
        }
    }

    /// Resolves the placeholders in `text`. In an expression, each field becomes a string literal
    /// and the engine evaluates the rest.
    pub fn resolve(&self, text: &str) -> String {
        if !text.contains("{{") {
            return text.to_owned();
        }

        let resolve_action = |action: &Captures<'_>| {
            let expression = action[1].trim();
            let only_field = FIELD.captures(expression).filter(|field| &field[0] == expression);
            let value = only_field.and_then(|field| self.value_of(&field));
            // The engine would evaluate a value that looks like a template.
            value.filter(|value| !value.contains('{')).unwrap_or_else(|| {
                let to_literal = |field: &Captures<'_>| match self.value_of(field) {
                    Some(value) => Value::from(value).to_string(),
                    None => field[0].to_owned(),
                };
                FIELD.replace_all(&action[0], to_literal).into_owned()
            })
        };
        ACTION.replace_all(text, resolve_action).into_owned()
    }

    fn value_of(&self, field: &Captures<'_>) -> Option<String> {
        let service = self.service;
        if let Some(key) = field.get(1).or_else(|| field.get(2)) {
            let label = service.labels.iter().find(|(name, _)| &**name == key.as_str());
            return Some(label.map(|(_, value)| value.to_string()).unwrap_or_default());
        }
        Some(match &field[0] {
            ".Service.ID" => service.id.to_string(),
            ".Service.Name" => service.name.to_string(),
            ".Node.ID" => self.node?.id.to_string(),
            ".Node.Hostname" => self.node?.hostname.to_string(),
            ".Node.Platform.OS" => self.node?.os.to_string(),
            ".Node.Platform.Architecture" => self.node?.arch.to_string(),
            ".Task.ID" => self.task?.to_string(),
            ".Task.Slot" => self.slot()?,
            ".Task.Name" => format!("{}.{}.{}", service.name, self.slot()?, self.task?),
            _ => return None,
        })
    }

    /// Returns the slot as the engine spells it. For a global service, that is the node's ID.
    fn slot(&self) -> Option<String> {
        if self.service.mode.is_global() {
            Some(self.node?.id.to_string())
        } else {
            Some(self.slot.to_string())
        }
    }
}
