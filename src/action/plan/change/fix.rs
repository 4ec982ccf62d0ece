//! Edits that remove the cause of a warning, which a plan offers on a key.

use serde_json::Value;

use super::{Change, Plan};
use crate::plan::{
    object::{DocumentError, RolloutRole, constraints::add_constraint, document::set_field},
    risk::{Advice, OverlapCause, Risk},
};

/// A kind of edit that removes the cause of a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fix {
    /// Adds a constraint that keeps the service on the node with its data or its image.
    Pin,
    /// Changes the update order to stop-first.
    StopFirst,
    /// Names the earlier build by its image ID.
    EarlierBuild,
}

impl Fix {
    /// Returns the value that this fix writes for `risk`, or `None` if it does not help.
    pub(in crate::plan) fn value_for(self, risk: &Risk) -> Option<&str> {
        match (self, risk) {
            (Self::Pin, Risk::VolumeSplit { pin, .. } | Risk::ImageUnavailable { pin, .. }) => {
                pin.as_deref()
            }
            (Self::Pin, _) => match risk.advice().first()? {
                Advice::Pin(pin) => Some(pin),
                _ => None,
            },
            (Self::StopFirst, Risk::CopiesOverlap { cause: OverlapCause::StartFirst, .. }) => {
                Some("stop-first")
            }
            (Self::EarlierBuild, Risk::TagMoved { earlier_build, .. }) => earlier_build.as_deref(),
            _ => None,
        }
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
        self.warnings.iter().find_map(|warning| fix.value_for(&warning.risk))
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
