//! Swarm nodes, as reported by a manager.

use std::sync::Arc;

use super::{Resources, open_enum::open_enum};
use crate::{NodeId, Timestamp};

open_enum! {
    Role { Manager = "manager", Worker = "worker" }
}
open_enum! {
    /// Whether the scheduler may assign tasks to a node.
    Availability { Active = "active", Pause = "pause", Drain = "drain" }
}
open_enum! {
    /// The state of a node according to the manager's dispatcher.
    NodeState { Unknown = "unknown", Down = "down", Ready = "ready", Disconnected = "disconnected" }
}
open_enum! {
    /// Whether the other managers can reach a manager.
    Reachability { Reachable = "reachable", Unreachable = "unreachable", Unknown = "unknown" }
}

/// The Raft status of a manager node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    /// True if this manager is the Raft leader.
    pub leader: bool,
    /// Reachability as seen by the leader.
    pub reachability: Reachability,
    /// The Raft listen address, as `host:port`.
    pub addr: Arc<str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    /// The Raft index of the node's last change.
    pub version: u64,
    /// The hostname, which is not guaranteed to be unique.
    pub hostname: Arc<str>,
    /// The desired role.
    pub role: Role,
    pub availability: Availability,
    /// The state, based on the node's heartbeats.
    pub state: NodeState,
    /// The reason for the state, such as `heartbeat failure`.
    pub message: Arc<str>,
    /// The IP address. If the engine reports `0.0.0.0`, the manager address is used instead.
    pub addr: Arc<str>,
    /// The Raft status, or `None` for a worker.
    pub manager: Option<Manager>,
    /// Engine version.
    pub engine: Arc<str>,
    /// The operating system, such as `linux` or `windows`.
    pub os: Arc<str>,
    /// The CPU architecture, such as `x86_64` or `aarch64`.
    pub arch: Arc<str>,
    /// CPU capacity in billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory capacity in bytes.
    pub memory: u64,
    /// The amount of each generic resource, sorted by kind.
    pub generic: Vec<(Arc<str>, u64)>,
    /// Node labels, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// Engine labels, sorted by key.
    pub engine_labels: Vec<(Arc<str>, Arc<str>)>,
    /// A fingerprint of the root certificate that the node trusts, or 0 if it has not reported one.
    pub trust_root_fingerprint: u64,
    /// The time when the node joined the Swarm.
    pub created: Option<Timestamp>,
    /// The time when a manager last updated the node object.
    pub updated: Option<Timestamp>,
}

impl Node {
    /// Returns the node's total resources.
    pub fn capacity(&self) -> Resources {
        let generic = self.generic.clone();
        Resources { nano_cpus: self.nano_cpus, memory: self.memory, generic }
    }

    /// Returns true for a node of the embedded Swarm. Its address does not lead to a real host.
    pub fn is_embedded(&self) -> bool {
        self.engine_labels.iter().any(|(key, _)| &**key == "skep.embedded")
    }

    /// Returns true for a node of the embedded Swarm that simulates a host without SSH access.
    pub fn is_embedded_without_ssh(&self) -> bool {
        self.engine_labels
            .iter()
            .any(|(key, value)| (&**key, &**value) == ("skep.embedded", "no-ssh"))
    }

    /// Returns true unless the node is `down`. The Docker CLI uses the same rule to decide whether
    /// a node's tasks count as running.
    pub fn is_up(&self) -> bool {
        self.state != NodeState::Down
    }

    /// Returns true if the node received a certificate but never reported in, which means that its
    /// join was interrupted. Such a node runs no tasks and misses no heartbeats, so it stays
    /// `unknown` forever (measured).
    pub fn never_joined(&self) -> bool {
        self.state == NodeState::Unknown && self.engine.is_empty()
    }

    /// Returns true if the leader can't reach this manager even though its heartbeats arrive.
    ///
    /// Either the manager port is blocked, or one Raft message took more than 2 s. The latter
    /// happens on busy hosts and clears with the next message.
    pub fn is_up_but_unreachable(&self) -> bool {
        let unreachable = |m: &Manager| m.reachability == Reachability::Unreachable;
        self.state != NodeState::Down && self.manager.as_ref().is_some_and(unreachable)
    }

    /// Returns true if the node is the Raft leader.
    pub fn is_leader(&self) -> bool {
        self.manager.as_ref().is_some_and(|m| m.leader)
    }
}
