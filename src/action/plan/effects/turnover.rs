//! Describes which tasks of a service a change stops and starts.

use serde_json::Value;
use skep_cluster::{
    Node, NodeId, Service, Store, Task,
    scheduling::{Replacement, may_run_image},
    spec::items,
};

use super::running_tasks;
use crate::plan::risk::Starts;

/// The tasks of one service that stop and start.
pub(in crate::plan) struct Turnover<'a> {
    /// The service, with the placement, image, mounts and labels that it has after the change.
    pub service: &'a Service,
    /// The service before the change, unless it is new.
    pub before: Option<&'a Service>,
    pub placer: Placer,
    pub rollout: RolloutOrder,
    /// True if some replicas are removed on request, and the others keep running.
    pub is_scale_down: bool,
    /// The running tasks that may stop.
    pub stopping: Vec<&'a Task>,
    pub starts: Option<Starts>,
    /// The node that the tasks are evicted from.
    pub vacated: Option<&'a NodeId>,
    /// True if the registry has just returned the image's digest, so that it needs no lookup.
    pub is_image_resolved: bool,
    /// True for a rollback, which must not wait for a download.
    pub is_urgent: bool,
}

/// Who chooses the nodes of the tasks that take over the service's data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Placer {
    /// No such task starts.
    Nobody,
    Swarm,
    /// skep starts the tasks where their data is, as it does after a transfer.
    Skep,
}

/// The settings that decide which node the replacement of a task gets.
#[derive(Clone, Copy, Default)]
pub(in crate::plan) struct RolloutOrder {
    pub starts_first: bool,
    /// True if several tasks are replaced at once.
    pub is_parallel: bool,
    /// True if the spec has placement preferences, which override an even spread.
    pub has_preferences: bool,
}

impl RolloutOrder {
    /// Reads the order of a rollout that follows `policy` to the spec `after`.
    pub(super) fn new(policy: &Value, after: &Value) -> Self {
        Self {
            starts_first: policy["Order"] == "start-first",
            is_parallel: policy["Parallelism"].as_u64().is_some_and(|tasks| tasks != 1),
            has_preferences: !items(&after["TaskTemplate"]["Placement"]["Preferences"]).is_empty(),
        }
    }
}

impl<'a> Turnover<'a> {
    /// Describes a change that stops `stopping`, and has Swarm replace them if `starts` is set.
    pub fn new(service: &'a Service, stopping: Vec<&'a Task>, starts: Option<Starts>) -> Self {
        Self {
            service,
            before: Some(service),
            placer: if starts == Some(Starts::Replacements) {
                Placer::Swarm
            } else {
                Placer::Nobody
            },
            rollout: RolloutOrder::default(),
            is_scale_down: false,
            stopping,
            starts,
            vacated: None,
            is_image_resolved: false,
            is_urgent: false,
        }
    }

    /// Describes a transfer, which stops all tasks of `service` and starts them with their data.
    pub fn of_transfer(service: &'a Service, store: &'a Store) -> Self {
        let tasks = running_tasks(service, store);
        Self { placer: Placer::Skep, ..Self::new(service, tasks, Some(Starts::Replacements)) }
    }

    /// Returns the replacement of running tasks, if its image should be downloaded ahead.
    pub(super) fn replacement(&self) -> Option<Replacement> {
        if self.starts != Some(Starts::Replacements) || self.stopping.is_empty() || self.is_urgent {
            return None;
        }
        Some(Replacement {
            service: self.service.clone().into(),
            from: self.stopping.iter().filter_map(|task| task.node.clone()).collect(),
            starts_first: self.rollout.starts_first,
            vacated: self.vacated.cloned(),
        })
    }

    /// Returns the nodes that may get a new task.
    pub(super) fn candidates<'s>(&self, store: &'s Store) -> Vec<&'s Node> {
        let service = self.service;
        let data_node =
            if self.starts == Some(Starts::Later) { service.stopped_on() } else { None };
        let is_candidate = |node: &&Node| {
            Some(&node.id) != self.vacated
                && data_node.as_ref().is_none_or(|id| *id == node.id)
                && may_run_image(service, node)
        };
        store.nodes().filter(is_candidate).collect()
    }
}
