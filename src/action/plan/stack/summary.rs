//! Builds the outline of a stack plan.

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::spec::field_label;

use super::{Blocker, StackChange, StackPlan, notices::is_marked_in_table};
use crate::{
    plan::{
        review::{ObjectChange, OutlineLine, PlanOutline, StackAction},
        risk::{Suggestion, Warning, WarningId},
    },
    spec::StackObject,
};

impl StackPlan {
    /// Returns the outline. `rotate_hint` explains how to create a new version of a config.
    pub fn outline(&self, title: String, rotate_hint: &str) -> PlanOutline {
        let prefix = if self.is_standalone() { "Blocked" } else { "Deploy blocked" };
        let blocker = |blocker: &Blocker| match blocker {
            Blocker::ConfigChanged { .. } => {
                format!("{prefix}: {blocker}. Configs are immutable. {rotate_hint}")
            }
            _ => format!("{prefix}: {blocker}"),
        };
        let mut outline = PlanOutline {
            blockers: self.blockers.iter().map(blocker).collect(),
            warnings: self.notices(),
            losses: self.losses(),
            losses_if_detached: self
                .all_warnings()
                .filter_map(|w| w.loss_if_detached.clone())
                .collect(),
            not_checked: self.not_checked.clone(),
            services: self.rows.clone(),
            suggestion: Suggestion::find(self.all_warnings()),
            commands: if self.is_standalone() { self.commands() } else { Vec::new() },
            confirm: self.can_be_applied().then(|| self.confirm.clone()),
            confirm_name: Some(self.stack.clone()),
            scope: self.scope.clone(),
            ..PlanOutline::new(&title, &self.summary())
        };
        self.add_lines(&mut outline);
        if self.has_changes() {
            outline.verdict = self.verdict.clone();
            let restarts = self.describe_restarts().map(OutlineLine::Effect);
            outline.details.splice(0..0, restarts);
        }
        outline
    }

    /// Lists all objects. The table has the services, so their lines are details.
    fn add_lines(&self, outline: &mut PlanOutline) {
        let (mut changed, unchanged): (Vec<&StackChange>, Vec<&StackChange>) = self
            .changes
            .iter()
            .partition(|change| change.is_change() || change.is_immutable_change());
        let row_of = |change: &StackChange| self.rows.iter().position(|r| r.name == change.name);
        changed.shared_sort_by_cached_key(|change| match change.kind {
            StackObject::Service => row_of(change),
            _ => Some(usize::from(!change.is_dangerous())),
        });
        for change in changed {
            let is_service = change.kind == StackObject::Service;
            let lines = if is_service { &mut outline.details } else { &mut outline.changes };
            lines.push(OutlineLine::Object(ObjectChange {
                action: change.requested_action(),
                kind: change.kind,
                name: change.name.clone(),
                descriptions: change.descriptions.clone(),
                effects: change.effects(),
                diff: change.diff_lines.clone(),
                is_diff_essential: self.is_standalone() && change.kind == StackObject::Config,
            }));
        }
        if !unchanged.is_empty() {
            let names = unchanged.iter().map(|change| change.name.clone()).collect();
            outline.details.push(OutlineLine::Unchanged(names));
        }

        // The order of a rotation matters to the user only if some services depend on others.
        if self.has_warning(WarningId::ClientsKeepOldSecret) {
            outline.changes.extend(self.order_lines());
        } else {
            outline.details.extend(self.order_lines());
        }
    }

    pub(super) fn all_warnings(&self) -> impl Iterator<Item = &Warning> {
        self.changes.iter().flat_map(|change| &change.warnings).chain(&self.warnings)
    }

    pub(super) fn has_warning(&self, id: WarningId) -> bool {
        self.all_warnings().any(|warning| warning.id == id)
    }

    /// Returns true if some service has more than one task, so that a canary can
    /// protect the others.
    pub fn has_several_tasks(&self) -> bool {
        self.changes.iter().any(|change| change.desired_tasks > 1)
    }

    /// Summarizes the plan, as in `1 to create, 2 to update; 4 running tasks restart or stop`.
    pub fn summary(&self) -> String {
        if self.changes.is_empty() && !self.blockers.is_empty() {
            return "nothing can be applied".into();
        }
        if !self.has_changes() && self.has_differences() {
            return "there are differences, but they can't be applied".into();
        }
        if !self.has_changes() && self.changes.iter().any(|change| change.refreshes_credentials) {
            return "nothing to change; registry credentials to refresh".into();
        }
        if !self.has_changes() && self.changes.iter().any(StackChange::is_written) {
            return "nothing to change; a deploy only records the current images".into();
        }
        if !self.has_changes() && self.has_warning(WarningId::SecretNotCompared) {
            return "nothing to change unless a secret differs from its file".into();
        }
        if !self.has_changes() && !self.excluded.is_empty() {
            return "nothing to change apart from the excluded services".into();
        }
        if !self.has_changes() {
            return "nothing to change".into();
        }
        let counts = self.counts(|_| true);
        match self.describe_restarts() {
            Some(restarts) => format!("{counts}; {restarts}"),
            None => counts,
        }
    }

    /// Counts the objects that `is_counted` selects, as in `1 to create, 2 to update`.
    pub(super) fn counts(&self, is_counted: impl Fn(&StackChange) -> bool) -> String {
        let parts = [
            (StackAction::Create, "to create"),
            (StackAction::Update, "to update"),
            (StackAction::Replace, "to replace"),
            (StackAction::Remove, "to remove"),
            (StackAction::Unchanged, "unchanged"),
        ];
        let counted = self.changes.iter().filter(|change| is_counted(change));
        let shown = Vec::from_iter(
            counted.map(|c| if c.is_change() { c.action } else { StackAction::Unchanged }),
        );
        let counts = parts
            .into_iter()
            .map(|(action, label)| (shown.iter().filter(|a| **a == action).count(), label));
        let counts = counts.chain([(self.excluded.len(), "excluded")]);
        let counts: Vec<String> =
            counts.filter(|(n, _)| *n > 0).map(|(n, label)| format!("{n} {label}")).collect();
        counts.join(", ")
    }

    /// Counts the running tasks that restart or stop, unless the plan only creates objects.
    fn describe_restarts(&self) -> Option<String> {
        let restarts: u64 = self.changes.iter().filter_map(|change| change.restarts).sum();
        let only_removes = self.count(StackAction::Update) + self.count(StackAction::Replace) == 0;
        Some(match restarts {
            0 if self.changes.iter().all(|change| change.action == StackAction::Create) => {
                return None;
            }
            0 => "no running task restarts".to_owned(),
            n if only_removes => pluralize(n, "running task stops", "running tasks stop"),
            1 => "1 running task restarts or stops".into(),
            n => format!("{n} running tasks restart or stop"),
        })
    }

    /// Returns the closest Docker command, which may write more than the plan does.
    pub fn command(&self) -> &str {
        &self.command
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
        let reverts = self.warnings.iter().filter(|warning| is_marked_in_table(warning));
        effects.extend(reverts.map(ToString::to_string));
        effects
    }

    pub(super) fn reverted_drift(&self) -> Option<&Warning> {
        self.warnings.iter().find(|warning| warning.id == WarningId::RevertsDrift)
    }

    /// Lists the fields that cause tasks to be replaced.
    fn restart_fields(&self) -> String {
        let affects_tasks =
            |path: &&str| ["TaskTemplate.", "EndpointSpec."].iter().any(|p| path.starts_with(p));
        let paths = self.fields.iter().map(|field| &*field.path).filter(affects_tasks);
        let mut fields: Vec<String> = paths.map(field_label).collect();
        fields.dedup();
        name_list(fields.iter().map(String::as_str))
    }
}
