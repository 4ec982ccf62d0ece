//! Allocates IP addresses in a simulated network.

use std::{net::Ipv4Addr, sync::Arc};

/// The allocatable addresses of a network.
pub(in crate::demo) struct Pool {
    /// The network's JSON as it appears in task attachments.
    pub network: Arc<str>,
    first: u32,
    size: u32,
    /// Number of addresses that have been allocated at least once.
    used: u32,
    pub free: Vec<u32>,
    prefix_len: u32,
}

/// An address allocated to a task.
pub(in crate::demo) struct Address {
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
    /// Creates a pool for a subnet such as `10.0.1.0/24`, reserving the first address for the
    /// gateway.
    pub fn new(subnet: &str, network: Arc<str>) -> Option<Self> {
        let (base, prefix_len) = subnet.split_once('/')?;
        let (base, prefix_len) = (base.parse::<Ipv4Addr>().ok()?, prefix_len.parse::<u32>().ok()?);
        let size =
            (1_u32 << 32_u32.checked_sub(prefix_len).filter(|free| *free < 32)?).checked_sub(3)?;
        Some(Self {
            network,
            first: u32::from(base).checked_add(2)?,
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
