//! Predicts the blast radius of losing a node.

use std::{collections::HashSet, sync::Arc};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Node, ServiceId, Store, TaskState,
    scheduling::{services_at_risk_on, simulate_eviction},
    wiring::Affected,
};

/// How the loss of a node affects one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceImpact {
    pub service: ServiceId,
    pub name: String,
    /// The number of the service's tasks that are running on the node.
    pub lost_tasks: u64,
    /// The number of the service's tasks that are running on all nodes.
    pub running_tasks: u64,
    /// The number of tasks on the node that are starting, failing or waiting.
    pub pending_tasks: u64,
    /// True if no other node can run the lost tasks.
    pub is_unschedulable: bool,
    /// The error that the current spec fails with. Replacement tasks will fail the same way.
    pub spec_error: Option<Arc<str>>,
    /// True for a global service, whose tasks are not rescheduled.
    pub global: bool,
    /// True if fewer than half of the replicas would remain.
    pub halved: bool,
    /// A local volume whose data would stay behind on the node.
    pub volume: Option<Arc<str>>,
}

impl ServiceImpact {
    /// Returns true if the service would be down until it is rescheduled.
    pub fn goes_down(&self) -> bool {
        self.lost_tasks > 0 && self.lost_tasks >= self.running_tasks && !self.global
    }

    /// Returns true if the service loses running tasks and their replacements will fail.
    pub fn replacements_fail(&self) -> bool {
        self.lost_tasks > 0 && self.spec_error.is_some()
    }

    /// Summarizes the affected tasks, such as `loses 1 of 3` or `1 task is not running yet`.
    pub fn summary(&self) -> String {
        let verb = if self.pending_tasks == 1 { "is" } else { "are" };
        let pending_tasks =
            format!("{} {verb} not running yet", pluralize(self.pending_tasks, "task", "tasks"));
        match (self.lost_tasks, self.pending_tasks) {
            (0, _) => pending_tasks,
            (lost_tasks, 0) => format!("loses {lost_tasks} of {}", self.running_tasks),
            (lost_tasks, _) => {
                format!("loses {lost_tasks} of {}, {pending_tasks}", self.running_tasks)
            }
        }
    }
}

/// The predicted effect of losing a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlastRadius {
    /// The services that have tasks on the node, most affected first.
    pub services: Vec<ServiceImpact>,
    /// The sites and clients of the services that go down.
    pub affected: Option<Affected>,
    /// The number of tasks that cannot be rescheduled although others of their service can.
    pub unschedulable_tasks: usize,
    /// The remaining, total and required number of managers. `None` if the node is a worker.
    pub managers: Option<(usize, usize, usize)>,
    /// The number of tasks that were running when the node was last seen. `None` if it is up.
    pub lost: Option<usize>,
}

/// Predicts the effect of losing `node` in the cluster's current state.
pub fn blast_radius(store: &Store, node: &Node) -> BlastRadius {
    let leaving = simulate_eviction(store, node, |_| true);
    let halved: HashSet<ServiceId> =
        services_at_risk_on(store, &node.id).into_iter().map(|(id, _)| id).collect();
    let mut services: Vec<ServiceImpact> = leaving
        .iter()
        .filter_map(|service_move| {
            let service = store.service(&service_move.service)?;
            Some(ServiceImpact {
                service: service_move.service.clone(),
                name: service.name.to_string(),
                lost_tasks: service_move.running,
                pending_tasks: (service_move.tasks + service_move.waiting)
                    .saturating_sub(service_move.running),
                running_tasks: service_move.running + service_move.running_elsewhere,
                is_unschedulable: service_move.has_unschedulable && service_move.rescheduled() == 0,
                spec_error: service_move
                    .spec_error
                    .clone()
                    .filter(|_| service_move.rescheduled() > 0),
                global: service_move.global,
                halved: halved.contains(&service_move.service),
                volume: service.local_volume().map(|volume| Arc::clone(&volume.source)),
            })
        })
        .collect();
    services.shared_sort_by(|a, b| {
        (b.goes_down(), b.is_unschedulable, b.lost_tasks)
            .cmp(&(a.goes_down(), a.is_unschedulable, a.lost_tasks))
            .then(a.name.cmp(&b.name))
    });
    let managers = node.manager.as_ref().map(|_| {
        let after = store.quorum().with_node_down(&node.id);
        (after.reachable(), after.total(), after.needed())
    });
    let moved = leaving.iter().filter(|service_move| service_move.rescheduled() > 0);
    let unschedulable_tasks =
        moved.map(|service_move| service_move.unschedulable).sum::<u64>() as usize;
    let lost = (!node.is_up())
        .then(|| store.tasks_on(&node.id).filter(|task| task.state == TaskState::Running).count());
    let down = leaving.iter().filter(|impact| impact.running > 0 && impact.running_elsewhere == 0);
    let affected = store.affected_by(down.map(|impact| &impact.service));
    BlastRadius { services, affected, unschedulable_tasks, managers, lost }
}

impl BlastRadius {
    /// Returns true if too few managers would remain to reschedule any task.
    pub fn loses_quorum(&self) -> bool {
        self.managers.is_some_and(|(left, _, needed)| left < needed)
    }

    /// Describes all effects, most serious first.
    pub fn describe(&self) -> Vec<String> {
        let mut lines = self.warnings();
        if let Some(lost) = self.lost {
            let tasks = pluralize(lost, "task was", "tasks were");
            lines.push(format!("already down: {tasks} running when the node was last seen"));
        } else if self.services.is_empty() {
            lines.push("no tasks are running on this node".into());
        } else if self.unschedulable_tasks == 0
            && !self.loses_quorum()
            && self.services.iter().any(|impact| !impact.global)
            && !self.services.iter().any(|impact| impact.is_unschedulable)
        {
            lines.push("all tasks can be rescheduled on other nodes".into());
        }
        lines
    }

    /// Describes the effects on quorum and services, without the purely informational lines.
    pub fn warnings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some((left, total, needed)) = self.managers {
            lines.push(if left < needed {
                format!("quorum is lost: {left} of {total} managers left, {needed} needed")
            } else if left == needed {
                format!(
                    "quorum holds with {left} of {total} managers but can't survive another failure"
                )
            } else {
                format!("quorum holds: {left} of {total} managers left, {needed} needed")
            });
        }
        if self.loses_quorum() {
            lines.push("no tasks are rescheduled until a manager returns".into());
        }
        let names_where = |predicate: fn(&ServiceImpact) -> bool| -> Vec<&str> {
            self.services.iter().filter(|h| predicate(h)).map(|h| &*h.name).collect()
        };
        let down = names_where(|h| h.is_unschedulable && h.goes_down());
        if !down.is_empty() {
            let (verb, pronoun) = if down.len() == 1 { ("goes", "it") } else { ("go", "them") };
            lines.push(format!("{} {verb} down: no other node can run {pronoun}", name_list(down)));
        }
        let fewer = names_where(|h| h.is_unschedulable && !h.goes_down() && h.lost_tasks > 0);
        if !fewer.is_empty() {
            lines.push(format!("no other node can run the lost replicas of {}", name_list(fewer)));
        }
        let bound = names_where(|h| h.is_unschedulable && h.lost_tasks == 0);
        if !bound.is_empty() {
            let pronoun = if bound.len() == 1 { "it" } else { "they" };
            lines.push(format!(
                "only this node can run {}, so {pronoun} can't be rescheduled",
                name_list(bound)
            ));
        }
        for impact in self.services.iter().filter(|h| h.replacements_fail()) {
            let name = &impact.name;
            let error = impact.spec_error.as_deref().unwrap_or_default();
            lines.push(format!("{name}: replacement tasks will fail like the last one: {error}"));
        }
        let global =
            names_where(|h| h.global && h.lost_tasks > 0 && h.lost_tasks >= h.running_tasks);
        if !global.is_empty() {
            let verb = if global.len() == 1 { "runs" } else { "run" };
            lines.push(format!("{} {verb} only on this node", name_list(global)));
        }
        let interrupted =
            names_where(|h| h.goes_down() && !h.is_unschedulable && !h.replacements_fail());
        if !interrupted.is_empty() {
            let recovery = if self.loses_quorum() { "quorum is restored" } else { "rescheduled" };
            lines.push(format!(
                "{} until {recovery}: {}",
                pluralize(interrupted.len(), "service is down", "services are down"),
                name_list(interrupted)
            ));
        }
        for impact in self
            .services
            .iter()
            .filter(|h| h.goes_down() && !h.is_unschedulable && !h.replacements_fail())
        {
            if let Some(volume) = &impact.volume {
                lines.push(format!(
                    "{} restarts without its data: local volume {volume} stays on this node",
                    impact.name
                ));
            }
        }
        lines.extend(self.affected.iter().map(|affected| format!("this affects {affected}")));
        let halved = names_where(|h| {
            h.halved && !h.goes_down() && !h.is_unschedulable && !h.replacements_fail()
        });
        if !halved.is_empty() {
            lines.push(format!(
                "{}: {}",
                pluralize(
                    halved.len(),
                    "service drops below half of its replicas",
                    "services drop below half of their replicas"
                ),
                name_list(halved)
            ));
        }
        let short = names_where(|h| {
            h.lost_tasks > 0
                && !h.goes_down()
                && !h.is_unschedulable
                && !h.replacements_fail()
                && !h.global
                && !h.halved
        });
        if !short.is_empty() {
            lines.push(format!(
                "{}: {}",
                pluralize(
                    short.len(),
                    "service loses replicas but stays up",
                    "services lose replicas but stay up"
                ),
                name_list(short)
            ));
        }
        if self.unschedulable_tasks > 0 {
            lines.push(format!(
                "{} can't be rescheduled",
                pluralize(self.unschedulable_tasks, "task", "tasks")
            ));
        }
        lines
    }
}
