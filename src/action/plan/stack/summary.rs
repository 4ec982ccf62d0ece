//! A plan in one line, and the signs of its actions.

use super::{StackAction, StackPlan};

impl StackAction {
    /// The sign before an object: `+`, `~`, `±`, `-`, `=`.
    pub fn sign(self) -> &'static str {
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
    /// `1 to create, 2 to update, 3 unchanged; 4 running tasks restart or stop`.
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
        let counts = parts.into_iter().map(|(action, words)| (self.count(action), words));
        let counts: Vec<String> =
            counts.filter(|(n, _)| *n > 0).map(|(n, words)| format!("{n} {words}")).collect();
        let restarts: u64 = self.changes.iter().filter_map(|change| change.restarts).sum();
        let tasks = match restarts {
            0 => "no running task restarts".to_owned(),
            1 => "1 running task restarts or stops".into(),
            n => format!("{n} running tasks restart or stop"),
        };
        format!("{}; {tasks}", counts.join(", "))
    }

    /// The docker command that does the same, and more.
    pub fn command(&self) -> &str {
        &self.command
    }
}
