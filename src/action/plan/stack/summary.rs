//! Builds the preview of a stack plan.

use std::cmp::Reverse;

use super::{Blocker, StackAction, StackChange, StackPlan, StackWarning};
use crate::{
    action::{
        plan::{ObjectChange, Preview, PreviewLine, Severity, Warning},
        spec::StackObject,
    },
    text::{name_list, pluralize},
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
    /// Returns the preview. `rotate_hint` explains how to create a new version of a config.
    pub fn preview(&self, title: String, rotate_hint: &str) -> Preview {
        let prefix = if self.is_standalone() { "Blocked" } else { "Deploy blocked" };
        let blocker = |blocker: &Blocker| match blocker {
            Blocker::ConfigChanged { .. } => {
                format!("{prefix}: {blocker}. Configs are immutable. {rotate_hint}")
            }
            _ => format!("{prefix}: {blocker}"),
        };
        let can_apply = self.blockers.is_empty() && !self.steps().is_empty();
        Preview {
            blockers: self.blockers.iter().map(blocker).collect(),
            warnings: self.notices(),
            not_checked: self.not_checked.clone(),
            changes: self.change_lines(),
            commands: if self.is_standalone() { self.commands() } else { Vec::new() },
            confirm: can_apply.then(|| self.confirm.clone()),
            confirm_name: Some(self.stack.clone()),
            ..Preview::new(&title, &self.summary())
        }
    }

    /// Lists all objects. Services come first, starting with dangerous changes and then restarts.
    fn change_lines(&self) -> Vec<PreviewLine> {
        let (mut changed, unchanged): (Vec<&StackChange>, Vec<&StackChange>) =
            self.changes.iter().partition(|change| change.action != StackAction::Unchanged);
        changed.sort_by_key(|change| {
            let restarts = change.restarts.is_some_and(|tasks| tasks > 0);
            (change.kind != StackObject::Service, !change.is_dangerous(), !restarts)
        });
        let object = |change: &StackChange| {
            PreviewLine::Object(ObjectChange {
                action: change.action,
                kind: change.kind,
                name: change.name.clone(),
                descriptions: change.descriptions.clone(),
                effects: change.effects(),
                diff: change.diff_lines.clone(),
                is_diff_essential: self.is_standalone() && change.kind == StackObject::Config,
            })
        };
        let mut lines: Vec<PreviewLine> = changed.into_iter().map(object).collect();
        if !unchanged.is_empty() {
            lines.push(PreviewLine::Unchanged(unchanged.iter().map(|c| c.name.clone()).collect()));
        }
        lines.extend(self.order_lines());
        lines
    }

    /// Summarizes the plan, as in `1 to create, 2 to update; 4 running tasks restart or stop`.
    pub fn summary(&self) -> String {
        if self.changes.is_empty() && !self.blockers.is_empty() {
            return "nothing can be applied".into();
        }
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

impl StackChange {
    /// Describes the effect on the service's tasks.
    fn effects(&self) -> Vec<String> {
        let mut effects = Vec::new();
        if !self.restart_reasons.is_empty() && self.restart_reasons != self.descriptions {
            effects.push(format!("restart caused by: {}", self.restart_fields()));
        }
        effects.extend((!self.task_summary.is_empty()).then(|| self.task_summary.clone()));
        effects
    }

    /// Lists the fields that cause tasks to be replaced, using the last segment of each path.
    fn restart_fields(&self) -> String {
        let affects_tasks =
            |path: &&str| ["TaskTemplate.", "EndpointSpec."].iter().any(|p| path.starts_with(p));
        let paths = self.fields.iter().map(|field| &*field.path).filter(affects_tasks);
        // Label names can contain dots, so cut the path after `Labels`.
        let paths =
            paths.map(|path| path.find(".Labels.").map_or(path, |index| &path[..index + 7]));
        let mut fields: Vec<&str> = paths.filter_map(|path| path.rsplit('.').next()).collect();
        fields.dedup();
        name_list(fields)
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
        StackWarning::Service(Warning { risk, .. }) if risk.service().is_some() => {
            warning.to_string()
        }
        _ => format!("{}: {warning}", names.join(", ")),
    };
    groups.iter().map(|(warning, names)| (warning.severity(), text(warning, names))).collect()
}
