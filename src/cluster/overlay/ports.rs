//! The targets and the results of testing published TCP ports from the nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use skep_base::sort::SharedSort;

use super::ProbeOutput;
use crate::{NodeId, NodeState, PublishMode, ServiceId, Store};

/// The maximum number of ports that are tested.
const MAX_PORTS: usize = 48;
/// The maximum number of nodes on which they are tested.
const MAX_NODES: usize = 200;

/// The published TCP ports of the services that have a serving task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTargets {
    pub ports: Vec<PublishedPort>,
    /// The nodes to connect from, with their IPv4 addresses.
    pub nodes: BTreeMap<NodeId, Option<IpAddr>>,
    /// The number of ports that exceed the limit.
    pub omitted: usize,
    /// The newest Raft index among all tasks. A task with a higher one has changed since.
    pub version: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedPort {
    pub service: ServiceId,
    /// The port on the nodes, or 0 if each node chooses its own.
    pub published: u32,
    pub target: u32,
    /// True for the routing mesh, and false for host mode.
    pub is_mesh: bool,
    /// The nodes on which the port must accept connections.
    pub nodes: BTreeSet<NodeId>,
}

impl PortTargets {
    pub fn new(store: &Store) -> Self {
        let ready = store.nodes().filter(|node| node.state == NodeState::Ready);
        let ready: BTreeSet<NodeId> = ready.map(|node| node.id.clone()).collect();
        let mut ports = Vec::new();
        for service in store.services() {
            let tcp = service.ports.iter().filter(|port| &*port.protocol == "tcp");
            if store.tasks_of(&service.id).any(|task| store.is_serving(task)) {
                ports.extend(tcp.map(|port| (port, service)));
            }
        }
        ports.shared_sort_by_key(|(port, service)| (port.published, &service.name));
        let omitted = ports.len().saturating_sub(MAX_PORTS);
        let ports = ports.into_iter().take(MAX_PORTS).map(|(port, service)| {
            let is_mesh = port.mode != PublishMode::Host;
            let tasks = store.tasks_of(&service.id).filter(|task| store.is_serving(task));
            let hosts = tasks.filter_map(|task| task.node.clone());
            PublishedPort {
                service: service.id.clone(),
                published: port.published,
                target: port.target,
                is_mesh,
                nodes: match (port.published, is_mesh) {
                    (0, _) => BTreeSet::new(),
                    (_, true) => ready.clone(),
                    (_, false) => hosts.collect(),
                },
            }
        });
        let ports: Vec<PublishedPort> = ports.collect();
        let address = |id: &NodeId| {
            let node = store.node(id).filter(|node| !node.is_embedded())?;
            node.ip_addresses().find(|ip| ip.is_ipv4() && !ip.is_loopback() && !ip.is_unspecified())
        };
        let nodes = ready.iter().filter(|id| ports.iter().any(|port| port.nodes.contains(*id)));
        Self {
            nodes: nodes.take(MAX_NODES).map(|id| (id.clone(), address(id))).collect(),
            ports,
            omitted,
            version: store.tasks().map(|task| task.version).max().unwrap_or_default(),
        }
    }

    pub fn services(&self) -> BTreeSet<&ServiceId> {
        self.ports.iter().map(|port| &port.service).collect()
    }
}

/// The result of connecting to a port at a node's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectResult {
    /// The connection was forwarded to a container, which accepted it.
    Forwarded,
    /// A socket on the node itself accepted the connection.
    Local,
    Failed,
}

#[derive(Clone, Debug)]
pub struct PortRun {
    pub targets: PortTargets,
    /// The results on each node, or the reason that the node could not be tested.
    pub nodes: BTreeMap<NodeId, Result<ProbeOutput, String>>,
    /// The listening sockets in one task of each service whose task could be inspected.
    pub listeners: BTreeMap<ServiceId, Vec<SocketAddr>>,
}

/// Parses an address from `/proc/net/tcp` or `/proc/net/tcp6` of a little-endian host.
pub fn parse_socket(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..address.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?.to_le_bytes());
    }
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}
