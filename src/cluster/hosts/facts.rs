//! What a node shows about itself that the managers don't know: its containers and its host.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use crate::{
    Container, ContainerState, DataKind, Membership, Node, NodeId, Port, ServiceId, Store, Task,
    TaskState, Timestamp,
    wiring::{Proxy, StandaloneProxy},
};

/// How long an engine may take to stop a container after its grace period.
const STOP_TIME: Duration = Duration::from_secs(10);
/// How long the task list may lag behind a node that has started a container or has just come back.
const SETTLE_TIME: Duration = Duration::from_secs(60);

/// When a node that is not connected yet is worth a login. Hosts ban clients that fail often.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Login {
    /// Only if the user has configured node access.
    IfConfigured,
    /// Also if the manager is reached over SSH.
    IfExpected,
    Always,
}

/// What to read on one node.
#[derive(Clone, Debug)]
pub struct HostQuery {
    pub node: Node,
    pub login: Login,
    /// True to run the script that reads the [`HostFacts`].
    pub reads_facts: bool,
    /// The TCP ports whose listening processes are needed.
    pub ports: BTreeSet<u32>,
    /// The names and IDs of the overlay networks that standalone containers can join.
    pub overlay_networks: Arc<BTreeSet<Arc<str>>>,
}

/// The response to a [`HostQuery`].
#[derive(Clone, Debug)]
pub enum HostReading {
    Contents(HostContents),
    /// The node is down, and this is what responds at its address.
    Lost(Liveness),
    Unreadable(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    NoResponse,
    /// The host responds, but skep can't log in.
    HostResponds,
    EngineStopped,
    /// The engine responds, but no longer as this node.
    LeftSwarm,
    EngineResponds,
}

#[derive(Clone, Debug, Default)]
pub struct HostContents {
    /// The containers that are running or paused.
    pub containers: Vec<Container>,
    /// The standalone containers on overlay networks that have stopped or may be proxies.
    pub standalone: Vec<ContainerDetails>,
    pub facts: Option<HostFacts>,
}

/// What an inspection adds to a standalone container.
#[derive(Clone, Debug)]
pub struct ContainerDetails {
    pub container: Container,
    pub has_restart_policy: bool,
    /// The reason that the engine could not start the container, or an empty string.
    pub error: Arc<str>,
    pub stopped_at: Option<Timestamp>,
    /// The published ports, which the container list omits for a stopped container.
    pub ports: Vec<Port>,
    pub proxy: Option<Proxy>,
}

/// What `/proc` shows on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostFacts {
    pub lacks_ipvs: bool,
    /// The host's IPv4 addresses.
    pub addresses: BTreeSet<IpAddr>,
    /// The ID and the name of the process that listens on each requested port.
    pub listeners: BTreeMap<u32, (u32, String)>,
}

/// The latest reading of a node.
#[derive(Clone, Debug)]
pub struct Host {
    pub read_at: Timestamp,
    pub reading: HostReading,
    /// The containers that were running although their tasks had ended, each with its service.
    pub leftovers: Vec<(ServiceId, Container)>,
    pub(crate) proxies: Vec<StandaloneProxy>,
}

impl Host {
    pub fn contents(&self) -> Option<&HostContents> {
        let HostReading::Contents(contents) = &self.reading else { return None };
        Some(contents)
    }
}

impl HostFacts {
    /// Returns true if the host is known not to have `address`.
    pub fn lacks(&self, address: IpAddr) -> bool {
        address.is_ipv4()
            && !address.is_unspecified()
            && !self.addresses.is_empty()
            && !self.addresses.contains(&address)
    }
}

impl Node {
    /// Returns the address at which the other managers expect this one.
    pub fn raft_address(&self) -> Option<IpAddr> {
        Some(self.manager.as_ref()?.addr.parse::<SocketAddr>().ok()?.ip())
    }

    /// Returns the node's address in the Swarm if that can't lead to its host directly. An address
    /// behind NAT can work, so this only explains a failure that was observed.
    pub fn wrong_address(&self, facts: Option<&HostFacts>) -> Option<IpAddr> {
        let address = self.raft_address().or(self.addr.parse().ok())?;
        (address.is_loopback() || facts.is_some_and(|facts| facts.lacks(address)))
            .then_some(address)
    }
}

impl Task {
    /// Returns true if the task ended as it does after `docker restart` on its container.
    pub fn may_have_been_restarted(&self) -> bool {
        self.completed_unexpectedly() || self.failed() && matches!(self.exit_code, Some(137 | 143))
    }
}

impl Store {
    pub fn host(&self, node: &NodeId) -> Option<&Host> {
        self.hosts.get(node)
    }

    /// Returns the readings of the nodes that are up, in the order of their IDs.
    pub fn hosts(&self) -> impl Iterator<Item = (&Node, &Host)> {
        self.hosts
            .iter()
            .filter_map(|(id, host)| Some((self.node(id).filter(|node| node.is_up())?, host)))
    }

    /// Returns the number of nodes that are up and whose containers have been read.
    pub fn inspected_nodes(&self) -> usize {
        self.hosts().filter(|(_, host)| host.contents().is_some()).count()
    }

    /// Returns true if the containers of every node that is up have been read.
    pub fn has_inspected_all_nodes(&self) -> bool {
        self.inspected_nodes()
            == self.nodes().filter(|node| node.is_up() && !node.never_joined()).count()
    }

    pub fn host_facts(&self, node: &NodeId) -> Option<&HostFacts> {
        self.host(node)?.contents()?.facts.as_ref()
    }

    /// Returns true if `node` is known to lack IPVS, without which no virtual IP works there.
    pub fn lacks_ipvs(&self, node: &NodeId) -> bool {
        self.host_facts(node).is_some_and(|facts| facts.lacks_ipvs)
    }

    /// Returns the sorted names of the nodes that are known to lack IPVS.
    pub fn nodes_without_ipvs(&self) -> BTreeSet<&str> {
        self.hosts()
            .filter(|(node, _)| self.lacks_ipvs(&node.id))
            .map(|(node, _)| &*node.hostname)
            .collect()
    }

    pub(crate) fn record_host(&mut self, id: NodeId, mut reading: HostReading, at: Timestamp) {
        self.hosts.retain(|id, _| self.nodes.contains_key(id));
        let Some(node) = self.node(&id) else { return };
        let mut leftovers = Vec::new();
        let mut proxies = Vec::new();
        if let HostReading::Contents(contents) = &mut reading {
            // A light reading has no facts, which doesn't make the earlier ones wrong.
            contents.facts = contents.facts.take().or_else(|| self.host_facts(&id).cloned());
            // The comparison is made at once, because any task can end after this reading.
            let leftover = |container: &Container| {
                Some((self.leftover_of(container, node, at)?, container.clone()))
            };
            leftovers.extend(contents.containers.iter().filter_map(leftover));
            proxies.extend(
                contents
                    .standalone
                    .iter()
                    .filter_map(|details| StandaloneProxy::new(self, &id, details)),
            );
        }
        if !proxies.is_empty() || self.host(&id).is_some_and(|host| !host.proxies.is_empty()) {
            self.invalidate_wiring();
        }
        self.hosts.insert(id.clone(), Host { read_at: at, reading, leftovers, proxies });
        self.bump_revision(DataKind::Nodes);
        // A round reads many nodes, so the cluster-wide rules are throttled as they are for tasks.
        self.dirty.node_tasks.insert(id);
    }

    /// Returns the service of a container that runs although its task has ended.
    pub fn leftover_of(
        &self,
        container: &Container,
        node: &Node,
        now: Timestamp,
    ) -> Option<ServiceId> {
        if container.state != ContainerState::Running {
            return None;
        }
        // A node that has been away stops its old containers when it reconnects.
        let is_settled = node.updated.is_none_or(|at| at.age(now) >= SETTLE_TIME);
        match self.membership(container, &node.id) {
            Membership::Task(id) => {
                let task = self.task(&id).filter(|task| task.state.is_terminal())?;
                // A container that has already exited once is not using up its grace period.
                let grace = if task.may_have_been_restarted() {
                    Duration::ZERO
                } else {
                    task.spec.stop_grace
                };
                let is_overdue = task.since?.age(now) > grace.saturating_add(STOP_TIME);
                (is_overdue && (is_settled || task.state != TaskState::Orphaned))
                    .then(|| task.service.clone())
            }
            // The manager has pruned the task, unless the task is newer than the list.
            Membership::Unlisted => {
                let service = self.service_by_name(container.task_name.split('.').next()?)?;
                let age = container.created?.age(self.tasks_listed_at(&service.id)?);
                (is_settled && age >= SETTLE_TIME).then(|| service.id.clone())
            }
            Membership::OtherSwarm | Membership::Standalone | Membership::Unknown => None,
        }
    }
}
