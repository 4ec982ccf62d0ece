//! Predicts the blast radius of losing a node.

use std::{collections::HashSet, sync::Arc};

use super::context::names;
use crate::cluster::{Node, ServiceId, Store, TaskState, leaving, not_spared};
use crate::text::count;

/// How the loss of a node affects one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    pub service: ServiceId,
    pub name: String,
    /// The number of the service's tasks that are running on the node.
    pub loses: u64,
    /// The number of the service's tasks that are running on all nodes.
    pub of: u64,
    /// The number of tasks on the node that are starting, failing or waiting.
    pub idle: u64,
    /// True if no other node can run the lost tasks.
    pub nowhere: bool,
    /// The error that the current spec fails with. Replacement tasks will fail the same way.
    pub fails: Option<Arc<str>>,
    /// True for a global service, whose tasks are not rescheduled.
    pub global: bool,
    /// True if fewer than half of the replicas would remain.
    pub halved: bool,
    /// A local volume whose data would stay behind on the node.
    pub volume: Option<Arc<str>>,
}

impl Hit {
    /// Returns true if the service would be down until it is rescheduled.
    pub fn ends(&self) -> bool {
        self.loses > 0 && self.loses >= self.of && !self.global
    }

    /// Returns true if the service loses running tasks and their replacements will fail.
    pub fn is_lost(&self) -> bool {
        self.loses > 0 && self.fails.is_some()
    }

    /// Summarizes the affected tasks, such as `loses 1 of 3` or `1 task is not running yet`.
    pub fn figures(&self) -> String {
        let does = if self.idle == 1 { "is" } else { "are" };
        let idle = format!("{} {does} not running yet", count(self.idle, "task", "tasks"));
        match (self.loses, self.idle) {
            (0, _) => idle,
            (loses, 0) => format!("loses {loses} of {}", self.of),
            (loses, _) => format!("loses {loses} of {}, {idle}", self.of),
        }
    }
}

/// The predicted effect of losing a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blast {
    /// The services that have tasks on the node, most affected first.
    pub hits: Vec<Hit>,
    /// The number of tasks that cannot be rescheduled although others of their service can.
    pub homeless: usize,
    /// The remaining, total and required number of managers. `None` if the node is a worker.
    pub managers: Option<(usize, usize, usize)>,
    /// The number of tasks that were running when the node was last seen. `None` if it is up.
    pub lost: Option<usize>,
}

/// Predicts the effect of losing `node` in the cluster's current state.
pub fn blast(store: &Store, node: &Node) -> Blast {
    let leaving = leaving(store, node, |_| true);
    let halved: HashSet<ServiceId> =
        not_spared(store, &node.id).into_iter().map(|(id, _)| id).collect();
    let mut hits: Vec<Hit> = leaving
        .iter()
        .filter_map(|one| {
            let service = store.service(&one.service)?;
            Some(Hit {
                service: one.service.clone(),
                name: service.name.to_string(),
                loses: one.running,
                idle: (one.tasks + one.waiting).saturating_sub(one.running),
                of: one.running + one.elsewhere,
                nowhere: one.is_bound && one.starts() == 0,
                fails: one.fails.clone().filter(|_| one.starts() > 0),
                global: one.global,
                halved: halved.contains(&one.service),
                volume: service.local_volume().map(|volume| Arc::clone(&volume.source)),
            })
        })
        .collect();
    hits.sort_by(|a, b| {
        (b.ends(), b.nowhere, b.loses)
            .cmp(&(a.ends(), a.nowhere, a.loses))
            .then(a.name.cmp(&b.name))
    });
    let managers = node.manager.as_ref().map(|_| {
        let after = store.quorum().losing(&node.id);
        (after.kept(), after.total(), after.needed())
    });
    let moved = leaving.iter().filter(|one| one.starts() > 0);
    let homeless = moved.map(|one| one.homeless).sum::<u64>() as usize;
    let lost = (!node.is_up())
        .then(|| store.tasks_on(&node.id).filter(|task| task.state == TaskState::Running).count());
    Blast { hits, homeless, managers, lost }
}

impl Blast {
    /// Describes all effects, most serious first.
    pub fn sentences(&self) -> Vec<String> {
        let mut said = self.warnings();
        if let Some(lost) = self.lost {
            let tasks = count(lost, "task was", "tasks were");
            said.push(format!("already down: {tasks} running when the node was last seen"));
        } else if self.hits.is_empty() {
            said.push("no tasks are running on this node".into());
        } else if self.homeless == 0
            && self.hits.iter().any(|hit| !hit.global)
            && !self.hits.iter().any(|hit| hit.nowhere)
        {
            said.push("all tasks can be rescheduled on other nodes".into());
        }
        said
    }

    /// Describes the effects on quorum and services, without the purely informational lines.
    pub fn warnings(&self) -> Vec<String> {
        let mut said = Vec::new();
        if let Some((left, all, needed)) = self.managers {
            said.push(if left < needed {
                format!("quorum is lost: {left} of {all} managers left, {needed} needed")
            } else if left == needed {
                format!(
                    "quorum holds with {left} of {all} managers but can't survive another failure"
                )
            } else {
                format!("quorum holds: {left} of {all} managers left, {needed} needed")
            });
        }
        let named = |is_so: fn(&Hit) -> bool| -> Vec<&str> {
            self.hits.iter().filter(|h| is_so(h)).map(|h| &*h.name).collect()
        };
        let down = named(|h| h.nowhere && h.ends());
        if !down.is_empty() {
            let (go, it) = if down.len() == 1 { ("goes", "it") } else { ("go", "them") };
            said.push(format!("{} {go} down: no other node can run {it}", names(down)));
        }
        let fewer = named(|h| h.nowhere && !h.ends() && h.loses > 0);
        if !fewer.is_empty() {
            said.push(format!("no other node can run the lost replicas of {}", names(fewer)));
        }
        let bound = named(|h| h.nowhere && h.loses == 0);
        if !bound.is_empty() {
            let they = if bound.len() == 1 { "it" } else { "they" };
            said.push(format!(
                "only this node can run {}, so {they} can't be rescheduled",
                names(bound)
            ));
        }
        for hit in self.hits.iter().filter(|h| h.is_lost()) {
            let (name, why) = (&hit.name, hit.fails.as_deref().unwrap_or_default());
            said.push(format!("{name}: replacement tasks will fail like the last one: {why}"));
        }
        let global = named(|h| h.global && h.loses > 0 && h.loses >= h.of);
        if !global.is_empty() {
            let runs = if global.len() == 1 { "runs" } else { "run" };
            said.push(format!("{} {runs} only on this node", names(global)));
        }
        let end = named(|h| h.ends() && !h.nowhere && !h.is_lost());
        if !end.is_empty() {
            said.push(format!(
                "{} until rescheduled: {}",
                count(end.len(), "service is down", "services are down"),
                names(end)
            ));
        }
        for hit in self.hits.iter().filter(|h| h.ends() && !h.nowhere && !h.is_lost()) {
            if let Some(volume) = &hit.volume {
                said.push(format!(
                    "{} restarts without its data: local volume {volume} stays on this node",
                    hit.name
                ));
            }
        }
        let halved = named(|h| h.halved && !h.ends() && !h.nowhere && !h.is_lost());
        if !halved.is_empty() {
            said.push(format!(
                "{}: {}",
                count(
                    halved.len(),
                    "service drops below half of its replicas",
                    "services drop below half of their replicas"
                ),
                names(halved)
            ));
        }
        let short = named(|h| {
            h.loses > 0 && !h.ends() && !h.nowhere && !h.is_lost() && !h.global && !h.halved
        });
        if !short.is_empty() {
            said.push(format!(
                "{}: {}",
                count(
                    short.len(),
                    "service loses replicas but stays up",
                    "services lose replicas but stay up"
                ),
                names(short)
            ));
        }
        if self.homeless > 0 {
            said.push(format!("{} can't be rescheduled", count(self.homeless, "task", "tasks")));
        }
        said
    }
}
