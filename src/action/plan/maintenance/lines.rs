//! Describes a maintenance plan, for both the TUI and the command line.

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Mode, Service, Store,
    scheduling::{EvictionImpact, Rebalancing},
};

use super::{
    Direction, Maintenance, MaintenancePlan, Obstacle, ServiceOutline, StartFirst, Treatment,
};
use crate::plan::{
    effects::Uptime,
    review::{OutlineLine, PlanOutline, RowChange, ServiceRow, outline::sort_rows},
    risk::{Notation, Severity, Suggestion, notices},
};

impl MaintenancePlan {
    pub fn outline(&self, store: &Store) -> PlanOutline {
        let mut outline = PlanOutline {
            warnings: self.notices(store),
            losses: self.warnings.iter().filter_map(|w| w.loss(Notation::Other)).collect(),
            not_checked: self.query.describe_gaps(store),
            suggestion: Suggestion::find(&self.warnings),
            confirm: (!self.is_empty()).then(|| self.confirm.clone()),
            confirm_name: Some(self.confirm_name.clone()),
            ..PlanOutline::new(&self.title, &self.summary())
        };
        outline.set_table(self.service_rows(store), &Vec::from_iter(&self.warnings), store);
        if outline.services.is_empty() {
            outline.changes = self.lines(store);
        } else {
            outline.changes = vec![OutlineLine::Effect(self.summary())];
            outline.details = self.lines(store);
        }
        outline
    }

    /// Returns a row for each service whose tasks stop or move, worst first.
    fn service_rows(&self, store: &Store) -> Vec<ServiceRow> {
        let drained =
            if let Maintenance::Drain(node) = &self.goal.operation { Some(node) } else { None };
        let to_row = |outline: &ServiceOutline| {
            let service = store.service(&outline.id)?;
            let handover = |change: String, tasks| ServiceRow {
                name: outline.name.clone(),
                changes: vec![RowChange::other(change)],
                tasks,
                uptime: Uptime::of_handover(service, store),
                ..ServiceRow::default()
            };
            let mut row = match &outline.treatment {
                Treatment::Evicted(obstacle, impact) => ServiceRow {
                    changes: vec![RowChange::other(format!("stops first ({obstacle})"))],
                    ..ServiceRow::of_eviction(impact, drained, store)?
                },
                Treatment::StartFirst(moved) => {
                    handover("replacements start first".into(), moved.tasks + moved.displaced)
                }
                Treatment::Rebalanced(moved) => handover(route(moved, store), moved.moves),
                Treatment::Resumed => {
                    ServiceRow { uptime: Uptime::Unknown, ..handover("in progress".into(), 0) }
                }
                Treatment::Skipped(_) => return None,
            };
            let own = self.warnings.iter().filter(|w| w.service.as_ref() == Some(&outline.name));
            own.for_each(|warning| row.add_warning(warning));
            Some(row)
        };
        let is_resumed = |outline: &ServiceOutline| outline.treatment == Treatment::Resumed;
        if self.services.iter().all(is_resumed) {
            return Vec::new();
        }
        let mut rows: Vec<ServiceRow> = self.services.iter().filter_map(to_row).collect();
        sort_rows(&mut rows);
        rows
    }

    pub fn summary(&self) -> String {
        let moves = pluralize(self.moved_tasks(), "task moves", "tasks move");
        match (&self.goal.operation, self.goal.direction) {
            (_, Direction::Undo) if self.is_empty() => "There is nothing to undo.".into(),
            (Maintenance::Drain(_), Direction::Undo) => "Restores the node and the specs. Tasks \
                that have moved stay where they are."
                .into(),
            (Maintenance::Rebalance, Direction::Undo) => {
                "Removes the extra replicas and restores the specs.".into()
            }
            (Maintenance::Drain(_), _) if self.is_resumed => "Waits for the remaining \
                replacements, drains the node and restores the specs."
                .into(),
            (Maintenance::Drain(_), _) if self.goal.handovers.is_empty() => {
                "Drains the node. No replacement can start first.".into()
            }
            (Maintenance::Drain(_), _) => {
                format!(
                    "Pauses the node, and drains it once the replacements run. {moves} this way."
                )
            }
            (Maintenance::Rebalance, _) if self.is_empty() && self.services.is_empty() => {
                "The tasks can't be spread more evenly.".into()
            }
            (Maintenance::Rebalance, _) if self.is_empty() => "No task can be moved.".into(),
            (Maintenance::Rebalance, _) if self.goal.handovers.is_empty() => {
                "Waits for the replacements and restores the specs.".into()
            }
            (Maintenance::Rebalance, _) => {
                format!("{moves}, one service at a time. Replacements start first.")
            }
        }
    }

    /// Returns the warnings and notes, most severe first.
    fn notices(&self, store: &Store) -> Vec<(Severity, String)> {
        let mut warnings = notices(&self.warnings);
        let mut notes = Vec::new();
        if self.is_resumed {
            notes.push("Make sure that no other skep is still working on this.".to_owned());
        }
        let moved =
            || self.goal.handovers.iter().filter_map(|planned| store.service(&planned.service));
        if moved().any(runs_twice) {
            notes.push(
                "If a service must never run twice, add the label skep.overlap=never.".into(),
            );
        }
        if self.goal.handovers.iter().any(|planned| planned.forces_update) {
            notes.push(
                "Don't deploy a service with one replica while it moves. A deploy stops its old \
                 task at once."
                    .into(),
            );
        }
        let has_unknown_template = |service: &Service| {
            service.configs.iter().any(|config| store.config(config.id.as_str()).is_none())
                || service.secrets.iter().any(|secret| store.secret(secret.id.as_str()).is_none())
        };
        if moved().any(has_unknown_template) {
            notes.push("Some configs or secrets were not checked for slot templates.".into());
        }
        if !self.goal.handovers.is_empty() {
            notes.push(
                "If a replacement fails, skep undoes the handover and keeps the old task.".into(),
            );
            notes.push(
                "After this, `docker service rollback` won't restore the previous versions of the \
                 moved services."
                    .into(),
            );
        }
        warnings.extend(notes.into_iter().map(|note| (Severity::Note, note)));
        warnings.shared_sort_by_key(|(severity, _)| std::cmp::Reverse(*severity));
        warnings
    }

    /// Returns what happens to each service, and for a rebalance the tasks per node.
    fn lines(&self, store: &Store) -> Vec<OutlineLine> {
        let mut sections = [
            "Stopped by the drain",
            "Replacements start first",
            "Already in progress",
            "Tasks per node",
            "Handovers",
            "Stays uneven",
        ]
        .map(|heading| (heading, Vec::new()));
        let [evicted, start_first, resumed, nodes, moves, skipped] = &mut sections;
        for service in &self.services {
            let caveats = || store.service(&service.id).map(caveats).unwrap_or_default();
            let (section, text) = match &service.treatment {
                Treatment::Evicted(obstacle, impact) => (&mut *evicted, eviction(obstacle, impact)),
                Treatment::StartFirst(moved) => (&mut *start_first, count(*moved) + &caveats()),
                Treatment::Resumed => (&mut *resumed, "has a temporary spec".to_owned()),
                Treatment::Rebalanced(rebalancing) => {
                    (&mut *moves, route(rebalancing, store) + &caveats())
                }
                Treatment::Skipped(obstacle) => (&mut *skipped, obstacle.to_string()),
            };
            section.1.push(format!("{}: {text}", service.name));
        }
        for (node, before, after) in self.nodes.iter().filter(|_| !self.goal.handovers.is_empty()) {
            let change = if before == after { String::new() } else { format!(" → {after}") };
            nodes.1.push(format!("{}: {before}{change}", store.node_label(node)));
        }
        let mut lines = Vec::new();
        for (heading, items) in sections.into_iter().filter(|(_, items)| !items.is_empty()) {
            lines.push(OutlineLine::Heading(heading.to_owned()));
            lines.extend(items.into_iter().map(OutlineLine::Item));
        }
        lines
    }
}

fn runs_twice(service: &Service) -> bool {
    service.mode == Mode::Replicated(1)
}

/// Describes what a handover means for the service's clients. Only a health check keeps the old
/// task running until its replacement can serve them.
fn caveats(service: &Service) -> String {
    let twice = if runs_twice(service) { ", briefly runs twice" } else { "" };
    let downtime = if service.health_check {
        "no downtime"
    } else {
        "requests may fail (no health check in its spec)"
    };
    format!("{twice}, {downtime}")
}

fn count(StartFirst { tasks, displaced }: StartFirst) -> String {
    let tasks = pluralize(tasks, "task", "tasks");
    match displaced {
        0 => tasks,
        _ => format!("{tasks}, and {} from crowded nodes", pluralize(displaced, "task", "tasks")),
    }
}

fn eviction(obstacle: &Obstacle, impact: &EvictionImpact) -> String {
    let outcome = if impact.global {
        "stops on this node"
    } else if impact.rescheduled() + impact.running_elsewhere == 0 {
        "stays down"
    } else if impact.has_unschedulable || impact.no_restart.is_some() {
        "stops and is not replaced"
    } else {
        "stops, then restarts elsewhere"
    };
    format!("{outcome} ({obstacle})")
}

/// Describes the handovers of a service, such as `2 tasks from node1, node2 to node3`.
fn route(rebalancing: &Rebalancing, store: &Store) -> String {
    let names = |gains: bool| {
        let changes = rebalancing.changes.iter().filter(|(_, (from, to))| (to > from) == gains);
        let mut names: Vec<&str> = changes.map(|(node, _)| store.hostname(node)).collect();
        names.sort_unstable();
        name_list(names)
    };
    let tasks = pluralize(rebalancing.moves, "task", "tasks");
    format!("{tasks} from {} to {}", names(false), names(true))
}
