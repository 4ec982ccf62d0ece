//! Collects the warnings of a stack plan into one list for display.

use std::cmp::Reverse;

use super::{StackAction, StackChange, StackPlan, StackWarning};
use crate::action::plan::{Risk, Severity, Warning};

impl StackPlan {
    /// Returns the text of all warnings and notes, most severe first. A warning that applies to
    /// several objects appears once, with their names.
    pub fn notices(&self) -> Vec<(Severity, String)> {
        let (unchanged, changed): (Vec<&StackChange>, Vec<&StackChange>) =
            self.changes.iter().partition(|change| change.action == StackAction::Unchanged);
        let mut notices = group_warnings(&changed);
        notices.extend(self.warnings.iter().map(|w| (w.severity(), w.to_string())));
        notices.extend(group_warnings(&unchanged));
        notices.extend(self.images.iter().map(|text| (Severity::Note, text.clone())));
        notices.sort_by_key(|(severity, _)| Reverse(*severity));
        notices
    }
}

fn group_warnings(changes: &[&StackChange]) -> Vec<(Severity, String)> {
    let mut groups: Vec<(&StackWarning, Vec<&str>)> = Vec::new();
    for change in changes {
        // A changed config is already reported as a blocker.
        for warning in change.warnings.iter().filter(|w| **w != StackWarning::ConfigChanged) {
            match groups.iter_mut().find(|(other, _)| *other == warning) {
                Some((_, names)) => names.push(&change.name),
                None => groups.push((warning, vec![&change.name])),
            }
        }
    }
    let text = |warning: &StackWarning, names: &[&str]| match warning {
        // These already name their service.
        StackWarning::Service(Warning {
            risk: Risk::VolumeMayMove { .. } | Risk::NewTasksFail { .. },
            ..
        }) => warning.to_string(),
        _ => format!("{}: {warning}", names.join(", ")),
    };
    groups.iter().map(|(warning, names)| (warning.severity(), text(warning, names))).collect()
}
