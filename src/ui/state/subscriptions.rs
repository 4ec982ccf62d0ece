//! Tells a session what is on screen, and avoids repeating what the session already knows.

use std::{collections::HashMap, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{NodeId, ServiceId, Timestamp};
use skep_session::Command;

/// Minimum interval between user activity notifications to the session.
const ACTIVITY_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two readings of a host that is not on screen. It is shorter than the time for
/// which a reading is valid.
const HOST_INTERVAL: Duration = Duration::from_secs(120);
/// How often the connected nodes are looked up. There can be thousands of nodes.
const HOST_LOOKUP_INTERVAL: Duration = Duration::from_secs(10);

/// What the session was last asked to watch. Each method returns a command only if one is needed.
#[derive(Default)]
pub(super) struct Subscriptions {
    services: Vec<ServiceId>,
    nodes: Vec<NodeId>,
    /// When each host that is not on screen was last read.
    host_reads: HashMap<NodeId, Timestamp>,
    hosts_looked_up_at: Option<Timestamp>,
    container_node: Option<NodeId>,
    shows_meters: bool,
    is_background: bool,
    /// When the session was last notified of user activity.
    last_activity: Option<Timestamp>,
}

impl Subscriptions {
    /// Sets the services to poll more often.
    pub fn set_services(&mut self, mut ids: Vec<ServiceId>) -> Option<Command> {
        ids.shared_sort();
        ids.dedup();
        update(&mut self.services, ids).map(Command::PollServices)
    }

    /// Sets the nodes to stay connected to.
    pub fn set_nodes(&mut self, mut ids: Vec<NodeId>) -> Option<Command> {
        ids.retain(|node| !node.as_str().is_empty());
        ids.shared_sort();
        ids.dedup();
        update(&mut self.nodes, ids).map(Command::PollNodes)
    }

    /// Sets whether those nodes have meters on screen.
    pub fn set_meters(&mut self, shows_meters: bool) -> Option<Command> {
        update(&mut self.shows_meters, shows_meters).map(Command::ShowMeters)
    }

    pub fn is_host_lookup_due(&self, now: Timestamp) -> bool {
        self.hosts_looked_up_at.is_none_or(|at| at.age(now) >= HOST_LOOKUP_INTERVAL)
    }

    /// Reads those of the `connected` hosts that are due, so that a full disk is noticed in any view.
    pub fn read_hosts(&mut self, connected: Vec<NodeId>, now: Timestamp) -> Vec<Command> {
        self.hosts_looked_up_at = Some(now);
        self.host_reads.retain(|_, read_at| read_at.age(now) < HOST_INTERVAL);
        let mut commands = Vec::new();
        for node in connected {
            if !self.nodes.contains(&node) && !self.host_reads.contains_key(&node) {
                self.host_reads.insert(node.clone(), now);
                commands.push(Command::PollNode(node));
            }
        }
        commands
    }

    /// Sets the node whose containers are listed.
    pub fn set_container_node(&mut self, node: Option<NodeId>) -> Option<Command> {
        update(&mut self.container_node, node).map(Command::Containers)
    }

    /// Sets whether the cluster is off screen.
    pub fn set_background(&mut self, is_background: bool) -> Option<Command> {
        update(&mut self.is_background, is_background).map(Command::Background)
    }

    /// Records user activity. Notifications are throttled, because keys can arrive in bursts.
    pub fn record_activity(&mut self, now: Timestamp) -> Option<Command> {
        let is_due = self.last_activity.is_none_or(|at| at.age(now) >= ACTIVITY_INTERVAL);
        is_due.then(|| {
            self.last_activity = Some(now);
            Command::UserActive
        })
    }
}

/// Stores `new` in `current`, and returns it if the two differed.
fn update<T: Clone + PartialEq>(current: &mut T, new: T) -> Option<T> {
    (*current != new).then(|| {
        current.clone_from(&new);
        new
    })
}
