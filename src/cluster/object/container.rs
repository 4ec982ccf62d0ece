//! Containers as listed by a node's engine, including those that are not part of the Swarm.

use std::sync::Arc;

use skep_base::sort::SharedSort;

use super::PortNumbers;
use super::open_enum::open_enum;
use crate::{ContainerId, NodeId, TaskId, Timestamp};

open_enum! {
    /// The lifecycle state of a container.
    ContainerState {
        Created = "created", Running = "running", Paused = "paused", Restarting = "restarting",
        Removing = "removing", Exited = "exited", Dead = "dead",
    }
}

/// The result of a container's health check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ContainerHealth {
    /// The container has no health check.
    #[default]
    None,
    /// The health check has not passed yet.
    Starting,
    Healthy,
    Unhealthy,
}

/// An exposed or published port of a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerPort {
    /// The host port, if the port is published.
    pub published: Option<u16>,
    /// The host address that the port is bound to, or empty for all addresses.
    pub address: Arc<str>,
    /// The container port.
    pub target: u16,
    /// One of `tcp`, `udp` or `sctp`.
    pub protocol: Arc<str>,
}

/// A container on a node. All of its strings are untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    pub id: ContainerId,
    /// The container name, without the leading slash.
    pub name: Arc<str>,
    /// The image reference that the container was created with.
    pub image: Arc<str>,
    pub command: Arc<str>,
    pub created: Option<Timestamp>,
    pub state: ContainerState,
    /// The engine's status text, such as `Up 3 minutes (healthy)` or `Exited (137) 2 hours ago`.
    pub status: Arc<str>,
    /// The exit code, if the container has exited.
    pub exit_code: Option<i64>,
    pub health: ContainerHealth,
    pub ports: Vec<ContainerPort>,
    /// The names of the networks that the container is attached to. If it has lost them, this holds
    /// the name or the ID of the network that it was created with.
    pub networks: Vec<Arc<str>>,
    /// True if the container would start without its networks. From Engine 29, a failed start
    /// removes them.
    pub has_lost_networks: bool,
    /// The task ID from the container's labels.
    pub task: Option<TaskId>,
    /// The task name without the ID suffix, such as `web.2`.
    pub task_name: Arc<str>,
    /// The node ID from the container's labels. It differs from the ID of the hosting node if the
    /// container belongs to another Swarm.
    pub node: Option<NodeId>,
    /// The Docker Compose project name, or empty if there is none.
    pub project: Arc<str>,
}

/// How a container relates to the Swarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The container belongs to a task that the manager lists.
    Task(TaskId),
    /// The container's task is no longer listed. The manager keeps only a few tasks per slot.
    Unlisted,
    /// The container belongs to another Swarm, or to one that the node has left.
    OtherSwarm,
    /// The container is not managed by Swarm.
    Standalone,
    /// The container belongs to some Swarm, but the task list is unavailable to confirm which.
    Unknown,
}

impl Container {
    /// Returns true if the container can still produce output.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state, ContainerState::Exited | ContainerState::Dead)
    }

    /// Formats the ports, such as `8080→80/tcp, 9000/tcp, 7000-7009→7000-7009/udp`.
    pub fn format_ports(&self) -> String {
        let mut ports = Vec::from_iter(&self.ports);
        ports.shared_sort_by_key(|port| (port.series(), port.target));

        let continues = |a: &&ContainerPort, b: &&ContainerPort| {
            a.series() == b.series() && b.target - a.target == 1
        };
        let mut runs = Vec::from_iter(ports.chunk_by(continues));
        runs.shared_sort_by_key(|run| (run.len() > 1, run[0]));

        let texts = runs.iter().map(|run| run[0].format_range(run[run.len() - 1]));
        Vec::from_iter(texts).join(", ")
    }
}

impl ContainerPort {
    /// Returns what all ports of a range have in common.
    fn series(&self) -> (&str, &str, Option<i32>) {
        let offset = self.published.map(|number| i32::from(number) - i32::from(self.target));
        (&self.protocol, &self.address, offset)
    }

    /// Formats the ports from this one to `last`.
    fn format_range(&self, last: &Self) -> String {
        let numbers =
            |first: u16, last: u16| PortNumbers { first: first.into(), last: last.into() };
        let target = format!("{}/{}", numbers(self.target, last.target), self.protocol);
        let Some((first, last)) = self.published.zip(last.published) else { return target };

        let published = numbers(first, last);
        match &*self.address {
            "" => format!("{published}→{target}"),
            address if address.contains(':') => format!("[{address}]:{published}→{target}"),
            address => format!("{address}:{published}→{target}"),
        }
    }
}
