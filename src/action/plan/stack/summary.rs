//! Describes a stack plan for display: its one-line summary, its warnings and its symbols.

use std::cmp::Reverse;

use super::{StackAction, StackChange, StackPlan, StackWarning};
use crate::{
    action::plan::{Risk, Severity, Warning},
    text::pluralize,
};

impl StackAction {
    /// Returns the symbol that is shown before an object: `+`, `~`, `±`, `-` or `=`.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Create => "+",
            Self::Update => "~",
            Self::Replace => "±",
            Self::Remove => "-",
            Self::Unchanged => "=",
        }
    }
}

impl StackPlan {
    /// Summarizes the plan, as in `1 to create, 2 to update; 4 running tasks restart or stop`.
    pub fn summary(&self) -> String {
        if !self.has_changes() && self.changes.iter().any(|change| change.is_written()) {
            return "nothing to change; registry credentials to refresh".into();
        }
        if !self.has_changes() {
            return "nothing to change".into();
        }
        let parts = [
            (StackAction::Create, "to create"),
            (StackAction::Update, "to update"),
            (StackAction::Replace, "to replace"),
            (StackAction::Remove, "to remove"),
            (StackAction::Unchanged, "unchanged"),
        ];
        let counts = parts.into_iter().map(|(action, label)| (self.count(action), label));
        let counts: Vec<String> =
            counts.filter(|(n, _)| *n > 0).map(|(n, label)| format!("{n} {label}")).collect();
        let restarts: u64 = self.changes.iter().filter_map(|change| change.restarts).sum();
        let only_removes = self.count(StackAction::Update) + self.count(StackAction::Replace) == 0;
        let tasks = match restarts {
            0 if self.changes.iter().all(|change| change.action == StackAction::Create) => {
                return counts.join(", ");
            }
            0 => "no running task restarts".to_owned(),
            n if only_removes => pluralize(n, "running task stops", "running tasks stop"),
            1 => "1 running task restarts or stops".into(),
            n => format!("{n} running tasks restart or stop"),
        };
        format!("{}; {tasks}", counts.join(", "))
    }

    /// Returns the closest Docker command, which may write more than the plan does.
    pub fn command(&self) -> &str {
        &self.command
    }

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
