//! The issues that a network check reports, with their likely causes.

/// The kinds of issue, with causes before their possible symptoms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IssueKind {
    /// Nodes can't exchange packets, and one of them lacks the address that the Swarm has for it.
    WrongAddress,
    /// Nodes don't list each other as peers.
    GossipBlocked,
    /// Nodes are peers, but no packets pass between their tasks.
    DataPathBlocked,
    /// Only small packets pass.
    Mtu,
    /// A node has an entry for a task that has stopped.
    StaleEntry,
    /// A node has no entry for a running task.
    MissingEntry,
    /// A service's name resolves to the wrong addresses.
    StaleDns,
    /// A task doesn't reply, although others on its node do.
    TaskUnreachable,
    /// A service needs a virtual IP on a node whose kernel has no IPVS.
    NoIpvs,
    /// A virtual IP rejects connections that the service's tasks accept.
    VirtualIp,
    /// A service publishes a port, but its task listens on no TCP port that could be meant.
    NotListening,
    /// The task listens on the target port, but not on all its addresses.
    BoundAddress,
    /// The task listens on another port than the target port.
    WrongTargetPort,
    /// A node does not forward a routing mesh port to a server that works.
    BrokenMesh,
    /// A published port rejects connections for an unknown reason.
    PortUnreachable,
}

impl IssueKind {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::WrongAddress => "wrong-address",
            Self::GossipBlocked => "gossip-blocked",
            Self::DataPathBlocked => "data-path-blocked",
            Self::Mtu => "mtu",
            Self::StaleEntry => "stale-entry",
            Self::MissingEntry => "missing-entry",
            Self::StaleDns => "stale-dns",
            Self::TaskUnreachable => "task-unreachable",
            Self::NoIpvs => "no-ipvs",
            Self::VirtualIp => "virtual-ip",
            Self::NotListening => "not-listening",
            Self::BoundAddress => "bound-address",
            Self::WrongTargetPort => "wrong-target-port",
            Self::BrokenMesh => "broken-mesh",
            Self::PortUnreachable => "port-unreachable",
        }
    }

    /// Returns the likely cause and the fix.
    pub fn hint(self) -> &'static str {
        match self {
            Self::WrongAddress => {
                "An address behind NAT works only if ports 7946 and 4789 are forwarded and open. \
                 Otherwise, rejoin the node with its own address in --advertise-addr, which stops \
                 its tasks. The only manager loses all services if it leaves, so add other \
                 managers first."
            }
            Self::GossipBlocked => {
                "Port 7946 is probably blocked. Open TCP and UDP port 7946 and UDP port 4789 \
                 between the nodes. A node that has just come back may need a minute to rejoin."
            }
            Self::DataPathBlocked => {
                "UDP port 4789 (or the Swarm's --data-path-port) is probably blocked. Open it \
                 between the nodes. An encrypted network also needs IP protocol 50 (ESP)."
            }
            Self::Mtu => {
                "The MTU between the nodes is lower than the network expects. Raise it, or \
                 recreate the network with --opt com.docker.network.driver.mtu=N."
            }
            Self::StaleEntry | Self::MissingEntry | Self::StaleDns | Self::VirtualIp => {
                "The node's service discovery is out of date, which is normal for a minute after \
                 any node restarts. If it stays that way, run skep node drain and skep node \
                 activate. Restarting the engine also works, but stops its containers."
            }
            Self::NoIpvs => {
                "Virtual IPs and the routing mesh need the ip_vs kernel module. For an LXC guest, \
                 load it on the host. Otherwise, use endpoint mode dnsrr and publish ports in host \
                 mode."
            }
            Self::NotListening => {
                "The server has not opened its port. See the service's logs, or stop publishing \
                 the port."
            }
            Self::BoundAddress => "Configure the server to listen on 0.0.0.0.",
            Self::WrongTargetPort => "Change the target port, or the port that the server uses.",
            Self::BrokenMesh => {
                "Fix the issues above first, if there are any. Otherwise, a firewall reload may \
                 have removed Docker's iptables rules. Drain the node and restart its engine to \
                 restore them."
            }
            Self::PortUnreachable => {
                "Check that the server listens on the target port, and that the node's firewall \
                 allows the published port."
            }
            Self::TaskUnreachable => {
                "The node may have an outdated route to the task. Replace that task with skep task \
                 restart."
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkIssue {
    pub kind: IssueKind,
    /// The name of the node that most likely needs attention.
    pub node: String,
    pub message: String,
}

/// Describes the result of [`skep_cluster::Node::wrong_address`] in a clause.
pub fn describe_wrong_address(node: &str, address: std::net::IpAddr) -> String {
    let fault =
        if address.is_loopback() { "no other node can reach" } else { "its host does not have" };
    format!("{node} is known by the address {address}, which {fault}")
}
