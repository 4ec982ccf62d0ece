//! Compares the ports that routes lead to with the sockets on which a task listens.

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use skep_base::text::name_list;

use super::Route;
use crate::{Node, NodeId, Service, ServiceId, Store, Task, Timestamp};

/// How long a server may take to open its ports after its task has started.
const STARTUP_TIME: Duration = Duration::from_secs(60);

/// The reason that a task can't accept connections to a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenFault {
    /// The task listens on the port, but at an address that the connections don't arrive at.
    BoundAddress(SocketAddr),
    /// The task listens on `others`, which no route uses, instead of `port`.
    WrongPort {
        port: u32,
        others: Vec<u16>,
    },
    NotListening(u32),
}

/// Returns the reason that connections to `port` fail, if a task listens on `listeners`.
///
/// The connections arrive at one of `addresses`, which is empty if that address is unknown.
/// `routed_ports` are the task's ports that some route leads to.
pub fn listen_fault(
    (port, addresses): (u32, &[IpAddr]),
    routed_ports: &[u32],
    listeners: &[SocketAddr],
) -> Option<ListenFault> {
    let mut on_port = listeners.iter().filter(|socket| u32::from(socket.port()) == port);
    if on_port.clone().any(|s| s.ip().is_unspecified() || addresses.contains(&s.ip())) {
        return None;
    }
    if let Some(socket) = on_port.next() {
        return Some(ListenFault::BoundAddress(*socket));
    }
    // Docker's DNS server listens on a loopback address in every task.
    let others = listeners.iter().filter(|socket| !socket.ip().is_loopback());
    let others = others.map(SocketAddr::port).filter(|p| !routed_ports.contains(&u32::from(*p)));
    let others = Vec::from_iter(others.collect::<BTreeSet<u16>>());
    Some(if others.is_empty() {
        ListenFault::NotListening(port)
    } else {
        ListenFault::WrongPort { port, others }
    })
}

impl ListenFault {
    /// Returns the value in JSON output.
    pub fn id(&self) -> &'static str {
        match self {
            Self::BoundAddress(_) => "bound-address",
            Self::WrongPort { .. } => "wrong-target-port",
            Self::NotListening(_) => "not-listening",
        }
    }

    pub fn fix(&self) -> &'static str {
        match self {
            Self::BoundAddress(_) => "Configure the server to listen on 0.0.0.0.",
            Self::WrongPort { .. } => "Correct the port, or configure the server to use it.",
            Self::NotListening(_) => "The server has not opened its port. See the service's logs.",
        }
    }
}

/// Formats the text that follows the service's name.
impl fmt::Display for ListenFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BoundAddress(socket) => write!(f, "listens only on {socket}"),
            Self::NotListening(port) => write!(f, "does not listen on port {port}"),
            Self::WrongPort { port, others } => {
                let others: Vec<String> = others.iter().map(u16::to_string).collect();
                let others = name_list(others.iter().map(String::as_str));
                write!(f, "listens on {others}, not on port {port}")
            }
        }
    }
}

/// The task whose sockets stand for those of its service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketQuery {
    pub service: ServiceId,
    pub node: NodeId,
    /// The node's name.
    pub host: String,
    pub container: Arc<str>,
    /// True for a task of the simulated Swarm, which has no process to inspect.
    pub is_simulated: bool,
    /// True if the task has only just started, so that its ports may still open.
    pub is_starting: bool,
    /// The task's addresses on its networks.
    addresses: Vec<IpAddr>,
    routed_ports: Vec<u32>,
}

/// The listening sockets of a task, or the reason that they could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketCheck {
    pub query: SocketQuery,
    pub listeners: Result<Vec<SocketAddr>, String>,
}

impl Store {
    /// Returns the serving task that represents `service`: the oldest with its current spec.
    pub fn representative_task(&self, service: &Service) -> Option<&Task> {
        let tasks = self.tasks_of(&service.id).filter(|task| self.is_serving(task));
        tasks.min_by_key(|task| (!self.is_up_to_date(task, service), task.since, &task.id))
    }

    /// Returns the query for the sockets of `service`, or `None` if it has no serving task.
    pub fn socket_query(&self, service: &Service, now: Timestamp) -> Option<SocketQuery> {
        let task = self.representative_task(service)?;
        let node = task.node.clone()?;
        Some(SocketQuery {
            service: service.id.clone(),
            is_simulated: self.node(&node).is_some_and(Node::is_embedded),
            host: self.node_label(&node),
            node,
            container: task.container.clone()?,
            is_starting: task.since.is_some_and(|at| at.age(now) < STARTUP_TIME),
            addresses: task.attachments.iter().map(|attachment| attachment.address).collect(),
            routed_ports: self
                .wiring()
                .routes_to(&service.id)
                .filter_map(Route::tcp_port)
                .collect(),
        })
    }

    /// Returns a query for each service that passes `filter` and has a route to a TCP port.
    pub fn route_socket_queries(
        &self,
        now: Timestamp,
        filter: impl Fn(&Service) -> bool,
    ) -> Vec<SocketQuery> {
        let routes = self.wiring().routes().iter().filter(|route| route.tcp_port().is_some());
        let ids: BTreeSet<&ServiceId> = routes.map(|route| &route.service).collect();
        let services = ids.into_iter().filter_map(|id| self.service(id)).filter(|s| filter(s));
        services.filter_map(|service| self.socket_query(service, now)).collect()
    }
}

impl SocketCheck {
    pub fn unreadable(query: SocketQuery, reason: &str) -> Self {
        Self {
            listeners: Err(format!("can't read the sockets on {}: {reason}", query.host)),
            query,
        }
    }

    /// Returns the reason that the task can't accept connections to `port` from its networks.
    pub fn fault_on(&self, port: u32) -> Option<ListenFault> {
        listen_fault((port, &self.query.addresses), &[], self.listeners.as_ref().ok()?)
    }

    /// Returns true if the task is known not to listen on a port that a route leads to.
    pub fn has_closed_port(&self) -> bool {
        self.query.routed_ports.iter().any(|port| self.fault_on(*port).is_some())
    }

    /// Returns true if `fault` may disappear once the server has finished starting.
    pub fn may_be_starting(&self, fault: &ListenFault) -> bool {
        self.query.is_starting && !matches!(fault, ListenFault::BoundAddress(_))
    }

    /// Returns the reason that the task can't serve `route`.
    pub fn route_fault(&self, route: &Route) -> Option<ListenFault> {
        // A published port leads to the ingress network or to the node's bridge.
        let addresses = route.router().map_or(&[][..], |_| &self.query.addresses);
        let listeners = self.listeners.as_ref().ok()?;
        let port = route.tcp_port().filter(|_| !route.may_be_unused())?;
        listen_fault((port, addresses), &self.query.routed_ports, listeners)
    }
}
