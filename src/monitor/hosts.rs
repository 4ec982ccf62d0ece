//! Schedules the reading of each node's memory and disk usage. This module is pure.

use std::{collections::HashMap, time::Duration};

use skep_base::backoff::Backoff;
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{NodeId, Store, Timestamp};
use skep_session::access::{NodeAccess, NodeAccessStatus};

/// The number of nodes that are read at the same time.
pub const MAX_CONCURRENT_POLLS: usize = 8;
/// The number of nodes that are polled. Each of them keeps an SSH process running.
const MAX_POLLED_NODES: usize = 200;
/// How long a node may take to respond before it makes room for the next one.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest pause after failed logins. sshd counts the attempts, and may ban the address.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30 * 60);
const HOST_RULES: &str = "node-memory-low, node-disk-low and node-disk-filling";

#[derive(Debug, Default)]
struct Host {
    polled_at: Option<Timestamp>,
    is_polling: bool,
    /// The number of consecutive polls that could not connect.
    failures: u32,
    /// True if the last poll returned no metrics, and that was reported.
    is_unreadable: bool,
}

/// Polls the nodes that are up, a few at a time.
#[derive(Debug)]
pub struct HostPoller {
    interval: Duration,
    hosts: HashMap<NodeId, Host>,
}

impl HostPoller {
    /// Creates a poller. An interval of zero disables it.
    pub fn new(interval: Duration) -> Self {
        Self { interval, hosts: HashMap::new() }
    }

    pub fn is_enabled(&self) -> bool {
        !self.interval.is_zero()
    }

    /// Returns a line for the log if some nodes are never polled.
    pub fn limitation(&self, store: &Store) -> Option<String> {
        if !self.is_enabled() {
            return Some(format!("{HOST_RULES} can't fire: host_interval is 0 under [monitor]"));
        }
        let excess = store.nodes().len().saturating_sub(MAX_POLLED_NODES);
        (excess > 0).then(|| {
            let nodes = pluralize(excess, "node", "nodes");
            format!("{HOST_RULES} can't fire for {nodes}: only {MAX_POLLED_NODES} are polled")
        })
    }

    /// Returns the nodes to poll now. Report each result with [`Self::record`].
    pub fn take_due(&mut self, store: &Store, now: Timestamp) -> Vec<NodeId> {
        if !self.is_enabled() {
            return Vec::new();
        }
        // Forgetting a node while it is down also resets its retry delay after a reboot.
        self.hosts.retain(|id, _| store.node(id).is_some_and(|node| node.is_up()));
        for node in store.nodes().filter(|node| node.is_up()) {
            if self.hosts.len() < MAX_POLLED_NODES && !self.hosts.contains_key(&node.id) {
                self.hosts.insert(node.id.clone(), Host::default());
            }
        }
        let mut due = Vec::new();
        let mut room = MAX_CONCURRENT_POLLS;
        for (id, host) in &mut self.hosts {
            let age =
                host.polled_at.filter(|at| *at <= now).map_or(Duration::MAX, |at| at.age(now));
            let backoff = Backoff::new(self.interval, MAX_RETRY_DELAY).delay_after(host.failures);
            if host.is_polling && age < POLL_TIMEOUT {
                room = room.saturating_sub(1);
            } else if age >= backoff {
                due.push((id, host));
            }
        }
        due.shared_sort_by_key(|(id, host)| (host.polled_at, *id));
        let start = |(id, host): (&NodeId, &mut Host)| {
            host.polled_at = Some(now);
            host.is_polling = true;
            id.clone()
        };
        due.into_iter().take(room).map(start).collect()
    }

    /// Records a node's status. Returns a line for the log if its metrics have become unreadable,
    /// or readable again.
    pub fn record(
        &mut self,
        store: &Store,
        id: &NodeId,
        status: &NodeAccessStatus,
    ) -> Option<String> {
        let host = self.hosts.get_mut(id).filter(|host| host.is_polling)?;
        let error = match (&status.access, &status.machine) {
            (NodeAccess::Unreachable { reason, hint }, _) => Some(format!("{reason}; {hint}")),
            (_, Some(machine)) => machine.read_error.as_deref().map(str::to_owned).or_else(|| {
                machine.disk.is_none().then(|| "the size of its disk is unreadable".to_owned())
            }),
            // The login or the reading is still in progress.
            (_, None) => return None,
        };
        host.is_polling = false;
        host.failures = if status.machine.is_some() { 0 } else { host.failures.saturating_add(1) };
        let has_memory = status.machine.as_ref().is_some_and(|m| m.available_memory.is_some());
        let rules = if has_memory { "node-disk-low and node-disk-filling" } else { HOST_RULES };
        let was_unreadable = std::mem::replace(&mut host.is_unreadable, error.is_some());
        let name = store.hostname(id);
        match (error, was_unreadable) {
            (Some(error), false) => Some(format!("{rules} can't fire for {name}: {error}")),
            (None, true) => Some(format!("the host metrics of {name} are readable again")),
            _ => None,
        }
    }
}
