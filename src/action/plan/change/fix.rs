//! Edits that remove the cause of a warning, which a plan offers on a key.

use serde_json::Value;

use super::{Change, Plan};
use crate::plan::{
    object::{DocumentError, RolloutRole, constraints::add_constraint, document::set_field},
    risk::{Fix, Warning},
};

impl Fix {
    /// Returns the value that this fix writes for `warning`, or `None` if it does not help.
    pub(in crate::plan) fn value_for(self, warning: &Warning) -> Option<&str> {
        let (fix, value) = warning.fix.as_ref()?;
        (*fix == self).then_some(value)
    }

    pub(in crate::plan) fn apply(self, spec: &mut Value, value: &str) -> Result<(), DocumentError> {
        match self {
            Self::Pin => add_constraint(spec, value),
            Self::StopFirst => {
                // A policy that lacks this field would replace all tasks at once.
                if spec["UpdateConfig"].is_null() {
                    set_field(spec, &["UpdateConfig", "Parallelism"], 1)?;
                }
                set_field(spec, &["UpdateConfig", "Order"], value)
            }
            Self::EarlierBuild => {
                set_field(spec, &["TaskTemplate", "ContainerSpec", "Image"], value)
            }
        }
    }
}

impl Plan {
    /// Returns the value that `fix` would write, if it helps this plan's only service.
    pub fn fix_value(&self, fix: Fix) -> Option<&str> {
        let [step] = self.steps.as_slice() else { return None };
        if step.target.node().is_some() {
            return None;
        }
        self.warnings.iter().find_map(|warning| fix.value_for(warning))
    }

    /// Returns a change that writes this plan's spec with `fix` applied.
    pub fn fixed_change(&self, fix: Fix) -> Option<Change> {
        let value = self.fix_value(fix)?;
        let step = self.steps.first()?;
        // A canary policy must not become permanent.
        let mut spec = match step.change.split_canary() {
            (change, Some(_)) => change.apply(self.documents.first()?).ok()?,
            (_, None) => step.after.clone(),
        };
        fix.apply(&mut spec, value).ok()?;
        let change = match step.change.profile().rollout {
            RolloutRole::EarlierSpec => Change::Restore(Box::new(spec)),
            _ => Change::Spec(Box::new(spec)),
        };
        Some(change.with_modifiers_of(&step.change))
    }
}
