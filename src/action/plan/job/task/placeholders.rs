//! Resolves Swarm's template placeholders, such as `{{.Task.Slot}}`, for a one-off command.
//!
//! The engine would fill in the name and slot of the temporary service. The command would then get
//! a new, empty volume.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;
use skep_cluster::{Node, Service, Task};

static ACTION: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\{\{(.*?)\}\}").expect("the pattern is valid"));
/// Matches a label in either notation, or any other field.
static FIELD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"index\s+\.Service\.Labels\s+"([^"]*)"|\.Service\.Labels\.(\w+)|\.\w+\.\w+"#)
        .expect("the pattern is valid")
});

/// The objects whose values a command takes over.
pub(super) struct Placeholders<'s> {
    pub service: &'s Service,
    pub task: Option<&'s Task>,
    pub node: Option<&'s Node>,
}

impl Placeholders<'_> {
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
            ".Task.ID" => self.task?.id.to_string(),
            ".Task.Slot" => self.slot()?,
            ".Task.Name" => format!("{}.{}.{}", service.name, self.slot()?, self.task?.id),
            _ => return None,
        })
    }

    /// Returns the slot as the engine spells it. For a global service, that is the node's ID.
    fn slot(&self) -> Option<String> {
        if self.service.mode.is_global() {
            Some(self.node?.id.to_string())
        } else {
            Some(self.task.map_or(1, |task| task.slot).to_string())
        }
    }
}
