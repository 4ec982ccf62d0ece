//! Allocates IP addresses in a simulated network.

use std::{net::Ipv4Addr, sync::Arc};

use ipnet::Ipv4Net;

/// The allocatable addresses of a network.
pub(crate) struct Pool {
    /// The network's JSON as it appears in task attachments.
    pub network: Arc<str>,
    first: u32,
    size: u32,
    /// Number of addresses that have been allocated at least once.
    used: u32,
    pub free: Vec<u32>,
    prefix_len: u8,
}

/// An address allocated to a task.
pub(crate) struct Address {
    /// The network ID.
    pub network_id: Arc<str>,
    /// The network as JSON.
    pub network: Arc<str>,
    /// The address in CIDR notation.
    pub text: String,
    /// The address as an integer.
    pub number: u32,
}

impl Pool {
    /// Creates a pool for a subnet such as `10.0.1.0/24`, reserving the first address
    /// for the gateway.
    pub fn new(subnet: &str, network: Arc<str>) -> Option<Self> {
        let subnet: Ipv4Net = subnet.parse().ok()?;
        let prefix_len = subnet.prefix_len();
        // The network, gateway and broadcast addresses can't be allocated.
        let size = subnet.hostmask().to_bits().checked_sub(2)?;
        Some(Self {
            network,
            first: subnet.addr().to_bits().checked_add(2)?,
            size,
            used: 0,
            free: Vec::new(),
            prefix_len,
        })
    }

    /// Allocates a free address, or returns `None` if the pool is exhausted.
    pub fn allocate(&mut self) -> Option<u32> {
        if self.used < self.size {
            self.used += 1;
            return Some(self.first.wrapping_add(self.used - 1));
        }
        self.free.pop()
    }

    /// Formats an address in CIDR notation.
    pub fn text(&self, number: u32) -> String {
        format!("{}/{}", Ipv4Addr::from(number), self.prefix_len)
    }
}
