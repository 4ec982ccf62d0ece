//! Swarm networks and their subnets.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use ipnet::{IpNet, Ipv4Net};

use super::{Node, stack_of};
use crate::{NetworkId, Timestamp};

/// The label on built-in networks such as `host` and `bridge`. Services can join them, but they do
/// not appear in the Swarm's network list.
const PREDEFINED_LABEL: &str = "com.docker.swarm.predefined";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    pub id: NetworkId,
    pub name: Arc<str>,
    /// The network driver, such as `overlay` or `macvlan`.
    pub driver: Arc<str>,
    /// Either `swarm`, or `local` for a network that exists on a single node.
    pub scope: Arc<str>,
    pub subnets: Vec<Subnet>,
    /// True if IPv6 is enabled.
    pub ipv6: bool,
    /// True if the network has no external connectivity.
    pub internal: bool,
    /// True if standalone containers can attach to the network.
    pub attachable: bool,
    /// True for the ingress network, which carries the routing mesh for published ports.
    pub ingress: bool,
    /// Driver options, sorted by key.
    pub options: Vec<(Arc<str>, Arc<str>)>,
    /// Labels, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    pub created: Option<Timestamp>,
}

/// One IPAM address pool of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subnet {
    /// The subnet in CIDR notation, such as `10.0.1.0/24`.
    pub subnet: Arc<str>,
    /// The range that addresses are assigned from, or empty for the whole subnet.
    pub range: Arc<str>,
    /// The gateway address, or empty if none is set.
    pub gateway: Arc<str>,
    /// The number of addresses that are reserved for other uses.
    pub reserved: u64,
}

/// Nodes sorted by address, so that many subnets can be checked against many nodes.
pub struct NodesByAddress<'n>(Vec<(IpAddr, &'n Node)>);

impl<'n> FromIterator<&'n Node> for NodesByAddress<'n> {
    fn from_iter<I: IntoIterator<Item = &'n Node>>(nodes: I) -> Self {
        let with_address = |node: &'n Node| Some((node.addr.parse().ok()?, node));
        let mut nodes = Vec::from_iter(nodes.into_iter().filter_map(with_address));
        nodes.sort_unstable_by_key(|(address, _)| *address);
        Self(nodes)
    }
}

impl Subnet {
    pub fn contains(&self, address: IpAddr) -> bool {
        self.subnet.parse::<IpNet>().is_ok_and(|subnet| subnet.contains(&address))
    }
    /// Returns the number of assignable addresses in `subnets`, or `None` if none is IPv4.
    pub fn total_capacity(subnets: &[Self]) -> Option<u64> {
        subnets.iter().filter_map(Self::address_capacity).reduce(u64::saturating_add)
    }

    /// Returns the first by name of the `nodes` whose address is in the subnet. Tasks on an overlay
    /// network with this subnet can't reach that address.
    pub fn hidden_node<'n>(&self, nodes: &NodesByAddress<'n>) -> Option<&'n Node> {
        let subnet: IpNet = self.subnet.parse().ok()?;
        let first = nodes.0.partition_point(|(address, _)| *address < subnet.network());
        let inside = nodes.0[first..].iter().take_while(|(address, _)| subnet.contains(address));
        inside.map(|(_, node)| *node).min_by_key(|node| &node.hostname)
    }

    /// Returns the number of assignable IPv4 addresses. This excludes reserved addresses, and the
    /// network, broadcast and gateway addresses if they are in the range.
    ///
    /// Returns `None` for an invalid subnet and for IPv6, which never runs out.
    fn address_capacity(&self) -> Option<u64> {
        let (first, last) = bounds(&self.subnet)?;
        if self.range.is_empty() {
            return Some((last - first + 1).saturating_sub(3 + self.reserved));
        }
        let (from, to) = bounds(&self.range)?;
        // If no gateway is configured, Docker takes one from the range.
        let gateway = bounds(&format!("{}/32", self.gateway)).map_or(from, |(address, _)| address);
        let special: BTreeSet<u64> = [first, last, gateway].into();
        let special = special.range(from..=to).count() as u64;
        Some((to - from + 1).saturating_sub(special + self.reserved))
    }
}

/// Returns the first and last address of an IPv4 CIDR range, or `None` for any other text.
fn bounds(range: &str) -> Option<(u64, u64)> {
    let range: Ipv4Net = range.parse().ok()?;
    Some((range.network().to_bits().into(), range.broadcast().to_bits().into()))
}

impl Network {
    /// Returns the number of assignable IPv4 addresses, or `None` if there is no IPv4 subnet.
    pub fn address_capacity(&self) -> Option<u64> {
        Subnet::total_capacity(&self.subnets)
    }

    /// Formats the subnets as a comma-separated list.
    pub fn format_subnets(&self) -> String {
        self.subnets.iter().map(|s| &*s.subnet).collect::<Vec<_>>().join(", ")
    }

    /// Returns true if traffic between nodes is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.options.iter().any(|(key, value)| &**key == "encrypted" && &**value != "false")
    }

    /// Returns true for a built-in network that exists on every node.
    pub fn is_predefined(&self) -> bool {
        self.labels.iter().any(|(key, value)| &**key == PREDEFINED_LABEL && &**value == "true")
    }

    /// Returns the name of the stack that the network belongs to.
    pub fn stack(&self) -> Option<&Arc<str>> {
        stack_of(&self.labels)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_excludes_special_and_reserved_addresses() {
        let capacity = Subnet::total_capacity;
        let plain = |subnet: &str| Subnet { subnet: subnet.into(), ..Subnet::default() };
        assert_eq!(capacity(&[plain("10.0.0.0/29")]), Some(5));
        assert_eq!(capacity(&[plain("10.0.0.0/24"), plain("10.0.1.0/24")]), Some(506));
        assert_eq!(capacity(&[plain("10.0.0.0/24"), plain("fd00::/64")]), Some(253));
        for invalid in ["fd00::/64", "nonsense", "10.0.0.0/99", "10.0.0.0", "/24", ""] {
            assert_eq!(capacity(&[plain(invalid)]), None, "{invalid}");
        }
        // The network, broadcast and gateway addresses count only if they are inside the range.
        let range = |range: &str, gateway: &str| Subnet {
            range: range.into(),
            gateway: gateway.into(),
            ..plain("10.44.0.0/24")
        };
        for (ip_range, gateway, expected) in [
            ("10.44.0.248/29", "10.44.0.254", 6),
            ("10.44.0.128/25", "10.44.0.254", 126),
            ("10.44.0.128/25", "10.44.0.1", 127),
            ("10.44.0.64/26", "10.44.0.1", 64),
            ("10.44.0.64/26", "", 63),
            ("10.44.0.0/26", "10.44.0.1", 62),
            ("10.44.0.0/24", "10.44.0.1", 253),
            ("10.44.0.255/32", "10.44.0.1", 0),
        ] {
            assert_eq!(
                capacity(&[range(ip_range, gateway)]),
                Some(expected),
                "{ip_range} {gateway}"
            );
        }
        let partial = Subnet { range: "10.0.0.64/28".into(), reserved: 2, ..plain("10.0.0.0/24") };
        assert_eq!(capacity(&[partial]), Some(13));
    }
}
