//! Overlay networks as the engines see them.
//!
//! Managers assign addresses, but the nodes exchange them by gossip on port 7946. A node's view of
//! a network can therefore differ from the manager's task list, which still looks healthy.

mod ports;
mod probe;

use std::{
    collections::HashSet,
    net::{IpAddr, SocketAddr},
};

use skep_base::sort::SharedSort;

pub use self::ports::{ConnectResult, PortRun, PortTargets, PublishedPort, parse_socket};
pub use self::probe::{
    PingResult, ProbeOutput, ProbeRun, ProbeTargets, ServiceTarget, TaskTarget, VipResult,
};
use super::{Network, NetworkId, Node, NodeId, NodeState, Store, Task, TaskId};

/// The number of networks whose peers are polled in a Swarm that has no ingress network.
const MAX_POLLED_NETWORKS: usize = 4;

/// One engine's view of an overlay network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkView {
    /// The advertised addresses of the network's nodes, including the engine's own. Empty if the
    /// engine has not joined the network.
    pub peers: Vec<IpAddr>,
    /// The tasks that the engine's DNS server and load balancer know.
    pub entries: Vec<ServiceEntry>,
}

/// A task in an engine's service discovery table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceEntry {
    /// The container's name, which has the form `SERVICE.SLOT.TASK_ID`.
    pub name: String,
    pub address: IpAddr,
}

/// A container that belongs to no service, with its address on an overlay network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandaloneContainer {
    pub network: NetworkId,
    pub node: NodeId,
    pub address: IpAddr,
}

impl ServiceEntry {
    pub fn task_id(&self) -> TaskId {
        self.name.rsplit('.').next().unwrap_or_default().into()
    }
}

impl Network {
    pub fn is_overlay(&self) -> bool {
        &*self.driver == "overlay"
    }
}

impl Node {
    /// Returns the IP addresses by which the manager knows this node.
    pub fn ip_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let raft = self.manager.as_ref().and_then(|m| m.addr.parse::<SocketAddr>().ok());
        self.addr.parse::<IpAddr>().ok().into_iter().chain(raft.map(|raft| raft.ip()))
    }

    /// Returns true if one of the node's addresses is in `peers`.
    pub fn is_among(&self, peers: &[IpAddr]) -> bool {
        self.ip_addresses().any(|address| peers.contains(&address))
    }
}

impl Task {
    /// Returns the task's first address on `network`.
    pub fn address_on(&self, network: &NetworkId) -> Option<IpAddr> {
        self.held_addresses().iter().find(|a| a.network == *network).map(|a| a.address)
    }
}

/// Selects the networks whose peers reveal a node that is cut off from gossip. Every node joins the
/// ingress network, so no other network is needed if it exists.
pub fn peer_networks<'n>(networks: impl Iterator<Item = &'n Network>) -> Vec<NetworkId> {
    let mut overlays: Vec<&Network> = networks.filter(|network| network.is_overlay()).collect();
    overlays.shared_sort_by_key(|network| (!network.ingress, network.created));
    let has_ingress = overlays.first().is_some_and(|network| network.ingress);
    overlays.truncate(if has_ingress { 1 } else { MAX_POLLED_NETWORKS });
    overlays.into_iter().map(|network| network.id.clone()).collect()
}

impl Store {
    /// Returns the overlay networks, sorted by name.
    pub fn overlay_networks(&self) -> Vec<&Network> {
        let mut overlays: Vec<&Network> = self.networks().filter(|n| n.is_overlay()).collect();
        overlays.shared_sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        overlays
    }

    /// Returns true if `task` runs on a ready node and is not being stopped.
    pub fn is_serving(&self, task: &Task) -> bool {
        let node = task.node.as_ref().and_then(|id| self.node(id));
        self.is_running(task)
            && task.is_wanted()
            && node.is_some_and(|node| node.state == NodeState::Ready)
    }

    /// Returns the serving tasks that have an address on `network`.
    pub fn serving_tasks<'s>(&'s self, network: &'s NetworkId) -> impl Iterator<Item = &'s Task> {
        let services = self.relations().on_network(network).iter();
        let tasks = services.flat_map(|service| self.tasks_of(service));
        tasks.filter(|task| self.is_serving(task) && task.address_on(network).is_some())
    }

    /// Records the standalone containers, which only a network check reads from the manager.
    pub fn set_standalone_containers(&mut self, containers: Vec<StandaloneContainer>) {
        self.observations.standalone = containers;
    }

    pub fn standalone_containers<'s>(
        &'s self,
        network: &'s NetworkId,
    ) -> impl Iterator<Item = &'s StandaloneContainer> {
        self.observations.standalone.iter().filter(move |container| container.network == *network)
    }

    /// Returns the ready nodes that must be peers of `network`, sorted by name.
    pub fn network_members(&self, network: &Network) -> Vec<&Node> {
        let mut hosts: HashSet<&NodeId> =
            self.serving_tasks(&network.id).filter_map(|task| task.node.as_ref()).collect();
        hosts.extend(self.standalone_containers(&network.id).map(|container| &container.node));
        let is_member = |node: &&Node| {
            node.state == NodeState::Ready && (network.ingress || hosts.contains(&node.id))
        };
        let mut members: Vec<&Node> = self.nodes().filter(is_member).collect();
        members.shared_sort_by(|a, b| (&a.hostname, &a.id).cmp(&(&b.hostname, &b.id)));
        members
    }

    /// Returns true if each of `peers` is the address of a known node.
    ///
    /// Behind NAT or with several interfaces, a node may advertise an address that differs from the
    /// one that the manager sees. A node that seems to be missing may then be one of those peers.
    pub fn knows_all_peers(&self, peers: &[IpAddr]) -> bool {
        let known: HashSet<IpAddr> = self.nodes().flat_map(Node::ip_addresses).collect();
        peers.iter().all(|peer| known.contains(peer))
    }
}
