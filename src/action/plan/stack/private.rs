//! Prepares the plan and the drift of a stack for text that is stored or passed on.

use skep_cluster::{Drift, spec::FieldDiff};

use super::{StackAction, StackChange, StackPlan, plan_risks::drift_warning};
use crate::{
    plan::risk::Details,
    spec::{PrivateValues, StackObject, diff, fields::fields},
};

impl StackPlan {
    /// Returns a plan with only the values of variables that are known to be harmless. It can be
    /// shown, but must not be applied.
    #[must_use]
    pub fn for_storage(&self) -> Self {
        let mut plan = self.clone();
        let private = &self.private_values;
        for change in plan.changes.iter_mut().filter(|c| c.kind == StackObject::Service) {
            let rows = plan.rows.iter_mut().filter(|row| row.name == change.name);
            for text in rows.flat_map(|row| &mut row.changes).map(|own| &mut own.text) {
                *text = private.hide_in_description(text, &change.before, &change.after);
            }
            change.hide_private_values(private);
        }
        plan
    }
}

impl StackChange {
    fn hide_private_values(&mut self, private: &PrivateValues) {
        let hide = |text: &mut String| {
            *text = private.hide_in_description(text, &self.before, &self.after)
        };
        self.descriptions.iter_mut().chain(&mut self.restart_reasons).for_each(hide);
        for warning in &mut self.warnings {
            if let Some(Details::RevertedDrift { mut changes, by }) = warning.details.clone() {
                changes.iter_mut().for_each(hide);
                *warning = drift_warning(changes, by);
            }
        }

        let (before, after) = private.hide_in_specs(&self.before, &self.after);
        self.fields = fields(&before, &after);
        if matches!(self.action, StackAction::Update | StackAction::Replace) {
            self.diff_lines = diff::specs(&before, &after);
        }
    }
}

/// Removes the values of variables from `drift` that are not known to be harmless.
pub fn hide_private_drift(drift: &mut Drift) {
    let private = PrivateValues::default();
    for service in &mut drift.services {
        let [before, after] = &service.specs;
        for text in &mut service.differences {
            *text = private.hide_in_description(text, before, after);
        }

        let (before, after) = private.hide_in_specs(before, after);
        let is_listed = |field: &FieldDiff| service.fields.iter().any(|own| own.path == field.path);
        service.fields = fields(&before, &after).into_iter().filter(is_listed).collect();
    }
}
