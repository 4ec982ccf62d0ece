//! The parts of a request that a plan can't apply. The rest is applied, but that is no success.

use std::fmt;

use serde_json::Value;
use skep_base::text::name_list;

use super::{Blocker, StackChange, StackPlan, StackWarning};
use crate::{plan::review::StackAction, spec::StackObject};

/// A difference from the request that remains after the plan has been applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unmet {
    /// The files change these `settings` of a network, secret or config, which Swarm can't.
    Immutable { kind: StackObject, name: String, settings: Vec<String> },
    /// The files change these `options` of an existing volume. `nodes` are known to have it.
    VolumeOptions { volume: String, options: Vec<String>, nodes: Vec<String> },
    /// A rotation leaves a scheduled service on the old version. `command` would update it.
    ScheduledService { service: String, is_running: bool, command: String },
}

impl fmt::Display for Unmet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Immutable { kind, name, settings } => write!(
                f,
                "Swarm can't change {} {name} ({}). To replace it, give it a new name in the \
                 Compose file.",
                kind.as_str(),
                settings.join(", ")
            ),
            Self::VolumeOptions { volume, options, nodes } if nodes.is_empty() => write!(
                f,
                "Volume {volume} keeps its old options ({}). To replace it, give it a new name, \
                 or remove its services and then the volume on every node.",
                options.join(", ")
            ),
            Self::VolumeOptions { volume, options, nodes } => write!(
                f,
                "Volume {volume} keeps its old options ({}) on {}. To replace it, give it a new \
                 name, or stop its services and remove it there.",
                options.join(", "),
                name_list(nodes.iter().map(String::as_str))
            ),
            Self::ScheduledService { service, is_running: true, command } => write!(
                f,
                "{service} keeps the old version, because it is running. Rotate again after the \
                 run, or restart it with: {command}"
            ),
            Self::ScheduledService { service, is_running: false, command } => write!(
                f,
                "{service} keeps the old version, because an update would start a run. When a run \
                 is safe, use: {command}"
            ),
        }
    }
}

impl StackPlan {
    /// Returns the parts of the request that the plan leaves out, although the user wants them.
    pub fn unmet(&self) -> impl Iterator<Item = &Unmet> {
        self.all_warnings().filter_map(|warning| match warning {
            StackWarning::Unmet(unmet) => Some(unmet),
            _ => None,
        })
    }

    /// Returns true if the cluster differs from the request, even in a way that can't be applied.
    pub fn has_differences(&self) -> bool {
        let has_changed_secret = self.blockers.iter().any(Blocker::is_changed_secret);
        self.has_changes() || has_changed_secret || self.unmet().next().is_some()
    }
}

impl StackChange {
    /// Returns the action that the request asks for, even if Swarm can't apply it.
    pub fn requested_action(&self) -> StackAction {
        if self.is_immutable_change() { StackAction::Update } else { self.action }
    }

    /// Returns true for a network, secret or config that differs from the files, but isn't written.
    pub(super) fn is_immutable_change(&self) -> bool {
        self.kind != StackObject::Service
            && self.action == StackAction::Unchanged
            && !self.descriptions.is_empty()
    }

    /// Records that the files change `settings` that Swarm can't change, if there are any.
    pub(super) fn add_immutable(&mut self, settings: Vec<String>) {
        if settings.is_empty() {
            return;
        }
        self.descriptions.extend(settings.iter().cloned());
        let unmet = Unmet::Immutable { kind: self.kind, name: self.name.clone(), settings };
        self.warnings.push(StackWarning::Unmet(unmet));
    }
}

/// Resets the drivers in the new spec of a secret or config, because an update ignores them.
/// Describes those that differ.
pub(super) fn keep_drivers(before: &Value, after: &mut Value) -> Vec<String> {
    let mut settings = Vec::new();
    let Some(after) = after.as_object_mut() else { return settings };
    for (field, key) in [("Driver", "driver"), ("Templating", "template_driver")] {
        if before[field] == *after.get(field).unwrap_or(&Value::Null) {
            continue;
        }
        settings.push(format!("{key} changed"));
        match before.get(field) {
            Some(driver) => after.insert(field.into(), driver.clone()),
            None => after.shift_remove(field),
        };
    }
    settings
}
