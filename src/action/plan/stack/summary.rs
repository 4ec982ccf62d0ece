//! Builds the outline of a stack plan.

use std::{cmp::Reverse, collections::HashSet};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Drift,
    spec::{field_label, without_image_label},
};

use super::{Blocker, StackChange, StackPlan, StackWarning, image_changes::is_same_tag};
use crate::{
    plan::{
        object::policy::set_policy,
        review::{
            Level, ObjectChange, OutlineLine, PlanOutline, ServiceRow, StackAction, Suggestion,
            outline::sort_rows,
        },
        risk::{Risk, Severity, Warning, notices},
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
            not_checked: self.not_checked.clone(),
            services: self.rows.clone(),
            suggestion: Suggestion::find(self.risks()),
            commands: if self.is_standalone() { self.commands() } else { Vec::new() },
            confirm: self.can_be_applied().then(|| self.confirm.clone()),
            confirm_name: Some(self.stack.clone()),
            leads_with_changes: self.is_deploy,
            ..PlanOutline::new(&title, &self.summary())
        };
        self.add_lines(&mut outline);
        if self.has_changes() {
            outline.verdict = self.verdict.clone();
            outline.changes.push(OutlineLine::Effect(self.summary()));
        }
        outline
    }

    /// Lists all objects. The table has the services, so their lines are details.
    fn add_lines(&self, outline: &mut PlanOutline) {
        let (mut changed, unchanged): (Vec<&StackChange>, Vec<&StackChange>) =
            self.changes.iter().partition(|change| change.is_change());
        let row_of = |change: &StackChange| self.rows.iter().position(|r| r.name == change.name);
        changed.shared_sort_by_cached_key(|change| match change.kind {
            StackObject::Service => row_of(change),
            _ => Some(usize::from(!change.is_dangerous())),
        });
        for change in changed {
            let is_service = change.kind == StackObject::Service;
            let lines = if is_service { &mut outline.details } else { &mut outline.changes };
            lines.push(OutlineLine::Object(ObjectChange {
                action: change.action,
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
        let has_clients = |w: &StackWarning| matches!(w, StackWarning::ClientsKeepOldSecret { .. });
        if self.warnings.iter().any(has_clients) {
            outline.changes.extend(self.order_lines());
        } else {
            outline.details.extend(self.order_lines());
        }
    }

    /// Returns a row for each service that changes, worst first. Edits come before reverted drift.
    pub(super) fn service_rows(
        &self,
        names: &[(&str, &str)],
        drift: Option<&Drift>,
    ) -> Vec<ServiceRow> {
        let rotated = self.changes.iter().find(|change| change.kind != StackObject::Service);
        let rotated = rotated.filter(|_| self.is_one_at_a_time);
        let drifted = drift.map_or(&[][..], |drift| &drift.services);
        let mut only_reverted = HashSet::new();
        let to_row = |change: &StackChange| {
            // The canary policy is the same for every service, and the notes describe it.
            let [before, mut after] = [&change.before, &change.after].map(without_image_label);
            if let Some(policy) = change.original_policy.as_ref().filter(|_| self.monitor.is_some())
            {
                set_policy(&mut after, policy);
            }
            let mut row = ServiceRow::of_specs(&change.name, [&before, &after], names);
            if let Some(drift) = drifted.iter().find(|drift| *drift.name == *change.name)
                && change.reverted_drift().is_some()
            {
                let mut reverted = ServiceRow::of_specs("", [&before, &drift.specs[0]], names);
                // The digest of the deployed tag may have been resolved or have moved since.
                if is_same_tag(&after, &drift.specs[0]) && !is_same_tag(&before, &after) {
                    reverted.changes.extend(row.image_change.clone());
                }
                row.changes.shared_sort_by_key(|text| reverted.changes.contains(text));
                if row.changes.iter().all(|text| reverted.changes.contains(text))
                    && row.removals == reverted.removals
                {
                    only_reverted.insert(change.name.clone());
                }
                let texts = row.changes.iter_mut().chain(&mut row.removals);
                for text in texts.chain(&mut row.image_change) {
                    if reverted.changes.contains(text) || reverted.removals.contains(text) {
                        text.insert_str(0, "revert: ");
                    }
                }
            }
            if let Some(rotated) = rotated {
                row.changes = vec![format!("{} {}", rotated.kind.as_str(), self.stack)];
            }
            row.uptime = change.uptime;
            row.tasks = change.restarts.unwrap_or(0);
            change.warnings.iter().filter_map(StackWarning::risk).for_each(|r| row.add_risk(r));
            row
        };
        let is_changed =
            |change: &&StackChange| change.kind == StackObject::Service && change.is_change();
        let mut rows: Vec<_> = self.changes.iter().filter(is_changed).map(to_row).collect();
        sort_rows(&mut rows);
        rows.shared_sort_by_key(|row| {
            only_reverted.contains(&row.name) && row.level() < Level::Dangerous
        });
        rows
    }

    pub(super) fn all_warnings(&self) -> impl Iterator<Item = &StackWarning> {
        self.changes.iter().flat_map(|change| &change.warnings).chain(&self.warnings)
    }

    pub(super) fn risks(&self) -> impl Iterator<Item = &Risk> {
        self.all_warnings().filter_map(StackWarning::risk)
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
        if !self.has_changes() && self.changes.iter().any(|change| change.refreshes_credentials) {
            return "nothing to change; registry credentials to refresh".into();
        }
        if !self.has_changes() && self.changes.iter().any(StackChange::is_written) {
            return "nothing to change; a deploy only records the current images".into();
        }
        if !self.has_changes() && self.can_be_applied() {
            return "nothing to change unless a secret differs from its file".into();
        }
        if !self.has_changes() && !self.excluded.is_empty() {
            return "nothing to change apart from the excluded services".into();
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
        let shown = self
            .changes
            .iter()
            .map(|c| if c.is_change() { c.action } else { StackAction::Unchanged });
        let counts = parts
            .into_iter()
            .map(|(action, label)| (shown.clone().filter(|a| *a == action).count(), label));
        let counts = counts.chain([(self.excluded.len(), "excluded")]);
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
        let named = self.risks().filter(|risk| risk.service().is_some());
        let mut notices = notices(named.cloned().map(Warning::from));
        notices.extend(drift_notice(&changed));
        notices.extend(group_warnings(&changed));
        let own = self.warnings.iter().filter(|warning| is_listed_by_object(warning));
        notices.extend(own.map(|warning| (warning.severity(), warning.to_string())));
        notices.extend(group_warnings(&unchanged));
        notices.extend(self.images.iter().map(|text| (Severity::Note, text.clone())));
        notices.shared_sort_by_key(|(severity, _)| Reverse(*severity));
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
        effects.extend(self.reverted_drift().map(ToString::to_string));
        effects
    }

    fn reverted_drift(&self) -> Option<&StackWarning> {
        self.warnings.iter().find(|warning| matches!(warning, StackWarning::RevertsDrift { .. }))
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

/// Returns one warning for all reverted drift. The details of each service list its changes.
fn drift_notice(changes: &[&StackChange]) -> Option<(Severity, String)> {
    let drifted = Vec::from_iter(
        changes.iter().filter_map(|change| Some((&change.name, change.reverted_drift()?))),
    );
    let subject = match drifted[..] {
        [(name, StackWarning::RevertsDrift { by: Some(by), .. })] => format!("{name} ({by})"),
        [(name, _)] => name.clone(),
        _ => format!("{} services", drifted.len()),
    };
    Some((
        drifted.first()?.1.severity(),
        format!("Reverts changes since the last deploy in {subject}."),
    ))
}

fn group_warnings(changes: &[&StackChange]) -> Vec<(Severity, String)> {
    let mut groups: Vec<(&StackWarning, Vec<&str>)> = Vec::new();
    for change in changes {
        for warning in change.warnings.iter().filter(|warning| is_listed_by_object(warning)) {
            match groups.iter_mut().find(|(other, _)| *other == warning) {
                Some((_, names)) => names.push(&change.name),
                None => groups.push((warning, vec![&change.name])),
            }
        }
    }
    let text = |warning, names: &[&str]| format!("{}: {warning}", name_list(names.iter().copied()));
    groups.iter().map(|(warning, names)| (warning.severity(), text(warning, names))).collect()
}

/// Returns false for a warning that names its own service, or that another statement covers.
fn is_listed_by_object(warning: &StackWarning) -> bool {
    !matches!(warning, StackWarning::ConfigChanged | StackWarning::RevertsDrift { .. })
        && warning.risk().is_none_or(|risk| risk.service().is_none() && !risk.is_in_verdict())
}
