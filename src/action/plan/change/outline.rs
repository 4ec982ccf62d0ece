//! Builds the outline of a change to services, nodes or other objects.

use skep_cluster::{Availability, Store};

use super::{Change, NodeChange, Plan, Step};
use crate::{
    plan::{
        effects::Uptime,
        object::{RolloutRole, document::runs_no_tasks},
        review::{
            ChangeKind, OutlineLine, PlanOutline, RowChange, ServiceRow, Verdict,
            outline::{object_names, sort_rows},
        },
        risk::{Loss, Suggestion, Warning, notices},
    },
    spec::StackObject,
};

impl Plan {
    pub fn outline(&self, store: &Store) -> PlanOutline {
        let services = self.service_rows(store);
        let mut outline = PlanOutline {
            verdict: Verdict::new(&services, &self.warnings, store),
            warnings: notices(&self.warnings),
            losses: self.losses(),
            losses_if_detached: self
                .warnings
                .iter()
                .filter_map(|w| w.loss_if_detached.clone())
                .collect(),
            suggestion: Suggestion::find(&self.warnings),
            not_checked: self.query.describe_gaps(store),
            commands: self.steps.iter().map(|step| step.command.clone()).collect(),
            confirm: self.can_be_applied().then(|| self.confirm.clone()),
            confirm_name: Some(self.confirm_name()),
            ..PlanOutline::new(&self.title, "")
        };
        if services.is_empty() && self.task_impacts.values().any(|impact| impact.stopped > 0) {
            outline.verdict = Verdict::neutral("Swarm stops tracking the node's tasks.");
        }
        match (self.steps.as_slice(), services.as_slice()) {
            ([step], [row]) if step.is_for_service() => outline.changes = row.lines(),
            _ => outline.set_table(services, &Vec::from_iter(&self.warnings), store),
        }
        for skipped in &self.skipped {
            if self.is_empty() || self.blockers().any(|blocker| blocker == skipped) {
                outline.blockers.push(skipped.to_string());
            } else {
                outline.changes.push(OutlineLine::Skipped(skipped.to_string()));
            }
        }
        for step in &self.steps {
            // The diff of a node or a network is short, and nothing else describes the change.
            let lines =
                if step.is_for_service() { &mut outline.details } else { &mut outline.changes };
            if self.steps.len() > 1 {
                lines.push(OutlineLine::Heading(step.title()));
            }
            if step.is_for_service() || step.target.node().is_some() {
                lines.push(OutlineLine::Effect(step.task_summary.clone()));
            }
            // The diff of a removal would be the object's whole spec.
            if step.after.is_null() {
                continue;
            }

            // The title and the table of a drain say more than its diff.
            let is_single_drain = self.steps.len() == 1 && step.is_drain();
            let has_table = !outline.services.is_empty();
            let lines = if is_single_drain && has_table { &mut outline.details } else { lines };
            lines.push(OutlineLine::Diff(step.diff.clone()));
        }
        outline
    }

    /// Like [`Self::outline`], with only the values of variables that are known to be harmless.
    pub fn outline_for_storage(&self, store: &Store) -> PlanOutline {
        let mut plan = self.clone();
        plan.steps.iter_mut().for_each(Step::hide_private_values);
        plan.outline(store)
    }

    fn losses(&self) -> Vec<Loss> {
        let side_effects = self.warnings.iter().filter(|warning| !self.is_requested(warning));
        side_effects.filter_map(|warning| warning.loss(self.notation)).collect()
    }

    /// Returns true if `warning` only describes what the user has asked for.
    fn is_requested(&self, warning: &Warning) -> bool {
        let mut services = self.steps.iter().filter(|step| step.is_for_service());
        let Some(step) = services.find(|step| Some(&step.name) == warning.service.as_ref()) else {
            return false;
        };

        let is_rollback = step.change.profile().rollout == RolloutRole::EarlierSpec;
        runs_no_tasks(&step.after) && warning.follows_from_stopping()
            || is_rollback && warning.is_about_data()
            || matches!(step.change, Change::StartUnpinned)
            || warning.follows_from_unmounting(&self.requested_unmounts)
    }

    /// Returns a row for each service that the plan writes, evicts or restarts, worst first.
    fn service_rows(&self, store: &Store) -> Vec<ServiceRow> {
        let names = Vec::from_iter(object_names(store));
        let mut rows: Vec<ServiceRow> = Vec::new();
        for (step, &(uptime, tasks)) in self.steps.iter().zip(&self.effects) {
            if step.is_for_service() {
                let row = ServiceRow::of_specs(&step.name, [&step.before, &step.after], &names);
                rows.push(ServiceRow { uptime, tasks, ..row });
            }
            let to_row = |leaving| ServiceRow::of_eviction(leaving, step.target.node(), store);
            for row in step.evictions.iter().filter_map(to_row) {
                match rows.iter_mut().find(|other| other.name == row.name) {
                    Some(other) => other.merge_eviction(&row, store),
                    None => rows.push(row),
                }
            }
        }
        for (id, images) in &self.replaced {
            rows.extend(store.service(id).map(|s| ServiceRow::of_activation(s, images, store)));
        }

        let only = self.steps.first().filter(|_| self.steps.len() == 1).map(|step| &step.name);
        for warning in &self.warnings {
            let name = warning.service.as_ref().or(warning.object.as_ref()).or(only);
            let row = rows.iter_mut().find(|row| Some(&row.name) == name);
            row.into_iter().for_each(|row| row.add_warning(warning));
        }
        sort_rows(&mut rows);
        rows
    }

    /// Returns true if some service has more than one task, so that a canary can
    /// protect the others.
    pub fn has_several_tasks(&self) -> bool {
        self.effects.iter().any(|(_, tasks)| *tasks > 1)
    }
}

impl Step {
    fn is_for_service(&self) -> bool {
        self.target.kind() == StackObject::Service.as_str()
    }

    fn is_drain(&self) -> bool {
        matches!(self.change, Change::Node(NodeChange::Availability(Availability::Drain)))
    }
}

impl ServiceRow {
    /// Lists the changes of a plan's only service, removals first.
    fn lines(&self) -> Vec<OutlineLine> {
        let is_new = self.changes.iter().any(|change| change.kind == ChangeKind::Existence);
        let sign = if is_new { "+" } else { "~" };

        let mut removals = Vec::new();
        let mut others = Vec::new();
        for RowChange { text, suffix, kind, .. } in &self.changes {
            match kind {
                // The title already shows that the service is created or removed.
                ChangeKind::Existence => {}
                ChangeKind::Removal => removals.push(OutlineLine::Removed(text.clone())),
                ChangeKind::Image | ChangeKind::Other => {
                    others.push(OutlineLine::Item(format!("{sign} {text}{suffix}")));
                }
            }
        }
        [removals, others].concat()
    }

    /// Adds the eviction of the same service from another node of the same plan.
    fn merge_eviction(&mut self, other: &Self, store: &Store) {
        self.tasks += other.tasks;
        self.changes = vec![RowChange::other("leaves several nodes")];
        // Each eviction counts only the tasks that the earlier ones have left.
        let running = store.service_by_name(&self.name).map_or(0, |service| {
            store.tasks_of(&service.id).filter(|task| store.is_running(task)).count() as u64
        });
        self.uptime = match self.uptime.min(other.uptime) {
            Uptime::Up { .. } if running <= self.tasks => {
                store.service_by_name(&self.name).map_or(Uptime::DownBriefly, |service| {
                    Uptime::until_restarted(service, None, store)
                })
            }
            Uptime::Up { gap, .. } => Uptime::Up { up: running - self.tasks, running, gap },
            worst => worst,
        };
    }
}
