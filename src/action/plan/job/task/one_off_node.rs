//! Chooses the node for a one-off command. Only the node of the service's task is sure to have its
//! image, its local volumes and the files of its bind mounts.

use std::sync::Arc;

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    Availability, Mount, Node, NodeState, Service, Store, Task, scheduling::unmet_constraint,
    spec::items, volumes::locate_data,
};

use super::refusal::TaskRefusal;
use crate::plan::risk::{Warning, WarningId};

/// Where a command runs.
pub(super) struct Placement<'s> {
    /// The node, or `None` if the scheduler chooses it.
    pub node: Option<&'s Node>,
    /// The task whose place the command takes.
    pub task: Option<&'s Task>,
    /// True if the command may run on a node that lacks the service's files.
    may_leave_data: bool,
}

impl<'s> Placement<'s> {
    /// Places a command for `service`. `spec` is the service's spec without temporary changes.
    pub fn new(service: &Service, spec: &Value, store: &'s Store) -> Result<Self, TaskRefusal> {
        let constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]).iter();
        let constraints: Vec<Arc<str>> =
            constraints.filter_map(Value::as_str).map(Arc::from).collect();
        let is_allowed = |node: &Node| unmet_constraint(&constraints, node).is_none();
        let accepts_tasks = |node: &Node| {
            node.state == NodeState::Ready
                && node.availability == Availability::Active
                && is_allowed(node)
        };
        let has_room = |node: &Node| store.has_room_on(node, &service.reserved);

        let mut homes = home_nodes(service, store);
        let first_home = homes.first().map(|(node, _)| *node);
        // The node may have left the Swarm since the service was stopped.
        let is_home_lost = first_home.map_or(service.stopped_on().is_some(), |n| !is_allowed(n));
        homes.retain(|(node, _)| accepts_tasks(node));
        let mut home = homes.iter().find(|(node, _)| has_room(node));
        // On any other node, a local volume would be empty.
        let volume = service
            .mounts
            .iter()
            .find(|m| m.is_local_volume() || m.is_named_volume() && m.host_path().is_some());
        if let Some(volume) = volume.filter(|_| !service.is_disposable()) {
            home = home.or(homes.first());
            if let Some(node) = first_home.filter(|_| home.is_none()) {
                let node = store.node_label(&node.id);
                let volume = volume.source.to_string();
                return Err(TaskRefusal::VolumeNodeUnavailable { node, volume });
            }
        }
        let allowed_count = store.nodes().filter(|node| is_allowed(node)).count();
        Ok(Self {
            node: home.map(|(node, _)| *node),
            task: home.and_then(|(_, task)| *task),
            may_leave_data: home.is_none()
                && !service.is_disposable()
                && (allowed_count > 1 || is_home_lost),
        })
    }

    /// Returns the warnings about the command's `mounts`.
    pub fn warnings(&self, mounts: &[Mount], store: &Store) -> Vec<Warning> {
        let volume = mounts.iter().find(|m| m.is_local_volume() && !m.read_only).map(|m| &m.source);
        let mut warnings = Vec::new();
        if !self.may_leave_data {
            if let Some(volume) = volume
                && self.task.is_some_and(|task| store.is_running(task))
            {
                let text = format!("The command shares the volume {volume} with a running task.");
                warnings.push(Warning::caution(WarningId::SharesVolume, text));
            }
            return warnings;
        }

        if let Some(volume) = volume {
            let text = format!(
                "The command may start on another node, where the local volume {volume} is empty. \
                 Pin the service to the node with its data first."
            );
            warnings.push(
                Warning::danger(WarningId::MayLeaveVolume, text).counting_as_loss().lasting(),
            );
        }
        let bind = mounts.iter().find(|m| m.host_path().is_some() && !m.source.ends_with(".sock"));
        if let Some(Mount { source: path, .. }) = bind {
            let text =
                format!("The command may start on another node, where {path} has other files.");
            warnings.push(Warning::caution(WarningId::MayLeaveBindMount, text));
        }
        warnings
    }
}

/// Returns the nodes that have the service's data, best first, each with its task.
fn home_nodes<'s>(service: &Service, store: &'s Store) -> Vec<(&'s Node, Option<&'s Task>)> {
    let with_node = |task: &'s Task| Some((store.node(task.node.as_ref()?)?, Some(task)));
    let mut tasks: Vec<&Task> = store.tasks_of(&service.id).collect();
    tasks.shared_sort_by_key(|task| (task.slot_key(), std::cmp::Reverse(task.created)));
    if tasks.iter().any(|task| store.is_running(task)) {
        return tasks.into_iter().filter(|t| store.is_running(t)).filter_map(with_node).collect();
    }
    let location = locate_data(service, store);
    let Some(node) = location.node().and_then(|id| store.node(id)) else { return Vec::new() };
    tasks.retain(|task| task.container.is_some() && task.node.as_ref() == Some(&node.id));
    vec![(node, tasks.first().copied())]
}
