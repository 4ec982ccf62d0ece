//! The link from a problem to its cause in another object.

use std::fmt;

use skep_cluster::{NetworkId, NodeId, ServiceId, Subject, wiring::ListenFault};

/// The object that causes a finding, and the reason that it does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CauseEdge {
    /// The node has failed, and has taken tasks or a manager's vote with it.
    NodeFailure(NodeId),
    /// The tasks can run only on this node, which accepts none.
    OnlyNode(NodeId),
    /// The tasks get no address on this network.
    NoAddress(NetworkId),
    /// A logged error is about this server.
    Server(ServiceId, ServerFault),
    /// The failures started after this service was stopped.
    Stop { service: ServiceId, is_planned: bool },
    /// The failing requests go to this service.
    Backend(ServiceId),
    /// The failing requests pass through this proxy.
    Proxy(ServiceId),
    /// Too few managers are reachable.
    Quorum,
}

/// The reason that a server accepts no connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerFault {
    Stopped,
    ScaledToZero,
    Down,
    NotListening(ListenFault),
}

/// Formats the text that follows the server's name.
impl fmt::Display for ServerFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("is stopped"),
            Self::ScaledToZero => f.write_str("is scaled to 0"),
            Self::Down => f.write_str("is down"),
            Self::NotListening(fault) => fault.fmt(f),
        }
    }
}

impl CauseEdge {
    /// Returns the object that the edge leads to.
    pub fn subject(&self) -> Subject {
        match self {
            Self::NodeFailure(id) | Self::OnlyNode(id) => Subject::Node(id.clone()),
            Self::NoAddress(id) => Subject::Network(id.clone()),
            Self::Server(id, _) | Self::Stop { service: id, .. } => Subject::Service(id.clone()),
            Self::Backend(id) | Self::Proxy(id) => Subject::Service(id.clone()),
            Self::Quorum => Subject::Other,
        }
    }

    pub fn service(&self) -> Option<&ServiceId> {
        let (Self::Server(id, _) | Self::Stop { service: id, .. }) = self else { return None };
        Some(id)
    }
}
