//! Estimates how many IP addresses of a network are in use.
//!
//! Each task, each service VIP and each node with a task on the network uses one address. On the
//! ingress network, every node uses one. Standalone containers also use addresses, but managers do
//! not list them, so the counts are a lower bound.
//!
//! Without standalone containers the counts are exact. On a /28 with 13 usable addresses, nine
//! tasks run on three nodes and the tenth stays `new` (measured on 20.10, 26.1 and 28.5).

use std::collections::HashSet;

use super::{Network, NodeId, Store, Task};

/// The number of IPv4 addresses in use on a network, by owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AddressUsage {
    pub tasks: u64,
    /// The subset of `tasks` held by tasks that are shutting down.
    pub stopping: u64,
    /// Virtual IPs of services.
    pub vips: u64,
    /// Addresses that nodes use to reach their tasks, capped at the remaining capacity.
    pub nodes: u64,
    /// The number of assignable addresses, or `None` if the network has no IPv4 subnet.
    pub capacity: Option<u64>,
}

impl AddressUsage {
    /// Returns a lower bound on the number of addresses in use.
    pub fn used(&self) -> u64 {
        self.tasks + self.vips + self.nodes
    }

    /// Returns the percentage of addresses in use, if the capacity is known.
    pub fn percent(&self) -> Option<u64> {
        self.capacity.map(|capacity| (self.used() * 100).checked_div(capacity).unwrap_or(100))
    }
}

impl Store {
    /// Counts the addresses in use on `network`.
    pub fn address_usage(&self, network: &Network) -> AddressUsage {
        let services = self.relations().on_network(&network.id);
        let mut usage =
            AddressUsage { capacity: network.address_capacity(), ..AddressUsage::default() };
        let mut task_nodes: HashSet<&NodeId> = HashSet::new();
        let count_addresses = |task: &Task| {
            let attachments = task.held_addresses().iter().filter(|a| a.network == network.id);
            attachments.filter(|a| a.address.is_ipv4()).count() as u64
        };
        for id in services {
            let vips = self.service(id).into_iter().flat_map(|service| &service.vips);
            usage.vips +=
                vips.filter(|(net, addr)| *net == network.id && is_v4(addr)).count() as u64;
            for task in self.tasks_of(id) {
                let addresses = count_addresses(task);
                usage.tasks += addresses;
                usage.stopping += if task.is_wanted() { 0 } else { addresses };
                if addresses > 0 {
                    task_nodes.extend(&task.node);
                }
            }
        }
        usage.nodes = if network.ingress { self.nodes().len() } else { task_nodes.len() } as u64;
        // Node addresses are assigned last. If none is left for a node, its tasks are rejected.
        if let Some(capacity) = usage.capacity {
            usage.nodes = usage.nodes.min(capacity.saturating_sub(usage.tasks + usage.vips));
        }
        usage
    }

    /// Returns an upper bound on the addresses in use on `network` without scanning any tasks.
    pub fn max_address_usage(&self, network: &Network) -> u64 {
        let services = self.relations().on_network(&network.id);
        let tasks: u64 = services.iter().map(|id| self.tally(id).all).sum();
        // Allow two VIPs per service, because a spec can list the same network twice.
        tasks + services.len() as u64 * 2 + self.nodes().len() as u64
    }
}

/// Returns true if an address such as `10.0.1.2/24` is IPv4. IPv6 subnets never run out.
fn is_v4(address: &str) -> bool {
    !address.contains(':')
}
