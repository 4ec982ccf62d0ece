//! The parts of a request that a plan can't apply. The rest is applied, but that is no success.

use serde_json::Value;

use super::{Blocker, StackChange, StackPlan};
use crate::{
    plan::{
        review::StackAction,
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// Returns true if `warning` is about a difference from the request that remains after the plan
/// has been applied.
pub(super) fn is_unmet(warning: &Warning) -> bool {
    matches!(
        warning.id,
        WarningId::ImmutableObjectKept
            | WarningId::VolumeOptionsKept
            | WarningId::ScheduledServiceKept
    )
}

impl StackPlan {
    /// Returns the parts of the request that the plan leaves out, although the user wants them.
    pub fn unmet(&self) -> impl Iterator<Item = &Warning> {
        self.all_warnings().filter(|warning| is_unmet(warning))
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
        let text = format!(
            "Swarm can't change {} {} ({}). To replace it, give it a new name in the Compose file.",
            self.kind.as_str(),
            self.name,
            settings.join(", ")
        );
        self.warnings.push(Warning::caution(WarningId::ImmutableObjectKept, text).lasting());
        self.descriptions.extend(settings);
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
