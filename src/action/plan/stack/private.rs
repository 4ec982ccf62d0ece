//! Prepares the plan and the drift of a stack for text that is stored or passed on.

use skep_cluster::{Drift, spec::FieldDiff};

use super::{StackAction, StackChange, StackPlan, StackWarning};
use crate::spec::{PrivateValues, StackObject, diff, fields::fields};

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
        let reverted = self.warnings.iter_mut().filter_map(|warning| match warning {
            StackWarning::RevertsDrift { changes, .. } => Some(changes),
            _ => None,
        });
        let texts = [&mut self.descriptions, &mut self.restart_reasons].into_iter().chain(reverted);
        for text in texts.flatten() {
            *text = private.hide_in_description(text, &self.before, &self.after);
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
