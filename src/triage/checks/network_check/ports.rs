//! Interprets the connections to published ports, and finds the cause of those that failed.

use std::net::SocketAddr;

use skep_base::text::pluralize;
use skep_cluster::{
    NodeId,
    overlay::{ConnectResult, PortRun, PublishedPort},
    wiring::{ListenFault, listen_fault},
};

use super::{
    diagnosis::Diagnosis,
    issue::{IssueKind, NetworkIssue},
};

/// The state of a published port on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    NotTested,
    Ok,
    /// The connection was refused or timed out.
    Failed,
    /// The node accepted a connection to a routing mesh port without forwarding it to a task.
    NotRouted,
}

impl PortState {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::NotTested => "not-tested",
            Self::Ok => "ok",
            Self::Failed => "failed",
            Self::NotRouted => "not-routed",
        }
    }

    /// Returns the matrix cell and its explanation.
    pub(super) fn legend(self) -> (&'static str, &'static str) {
        match self {
            Self::NotTested => ("?", "not tested"),
            Self::Ok => ("ok", "connected"),
            Self::Failed => ("fail", "refused or timed out"),
            Self::NotRouted => ("hang", "accepted but not forwarded"),
        }
    }
}

/// One row of the port-by-node matrix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortResult {
    pub service: String,
    pub published: u32,
    pub target: u32,
    pub is_mesh: bool,
    /// The state on each node of the network, or `None` where the port is not published.
    pub states: Vec<Option<PortState>>,
}

impl Diagnosis<'_> {
    /// Records the issues of the published ports, and returns their states.
    pub(super) fn add_ports(&mut self, run: &PortRun) -> Vec<PortResult> {
        let store = self.store;
        for node in self.paths.nodes.clone() {
            let subject = format!("published ports on {}", store.node_label(node));
            match run.nodes.get(node) {
                Some(Ok(output)) if output.lacks_ipvs => self.add_missing_ipvs(node),
                Some(Err(reason)) => self.not_tested(subject, reason.as_str()),
                None if run.targets.ports.iter().any(|port| port.nodes.contains(node)) => {
                    self.not_tested(subject, "over the probe's limit");
                }
                _ => {}
            }
        }
        if run.targets.omitted > 0 {
            let ports = pluralize(run.targets.omitted, "published port", "published ports");
            self.not_tested(ports, "over the probe's limit");
        }
        run.targets.ports.iter().filter_map(|port| self.add_port(run, port)).collect()
    }

    fn add_port(&mut self, run: &PortRun, port: &PublishedPort) -> Option<PortResult> {
        let store = self.store;
        let service = store.service(&port.service)?.name.to_string();
        if port.published == 0 {
            let subject = format!("target port {} of {service}", port.target);
            self.not_tested(subject, "each node publishes it on a random port");
            return None;
        }
        let name = format!("port {} of {service}", port.published);
        let output = |node: &NodeId| run.nodes.get(node)?.as_ref().ok();
        let state = |node: &NodeId| match output(node).and_then(|o| o.ports.get(&port.published)) {
            None => PortState::NotTested,
            Some(ConnectResult::Failed) => PortState::Failed,
            // In host mode, Docker's userland proxy may be what accepts and forwards connections.
            Some(ConnectResult::Local) if port.is_mesh => PortState::NotRouted,
            Some(ConnectResult::Local | ConnectResult::Forwarded) => PortState::Ok,
        };
        let nodes = self.paths.nodes.clone();
        let states: Vec<_> =
            nodes.iter().map(|n| port.nodes.contains(*n).then(|| state(n))).collect();
        let has_failed = |node: &&NodeId| {
            port.nodes.contains(*node)
                && matches!(state(node), PortState::Failed | PortState::NotRouted)
        };
        let failed: Vec<&NodeId> = nodes.into_iter().filter(has_failed).collect();
        let is_working = states.contains(&Some(PortState::Ok));
        let listeners = run.listeners.get(&port.service);
        let server_issue =
            listeners.filter(|_| !is_working).and_then(|l| server_issue(run, port, l));

        if store.tasks_of(&port.service).any(|task| task.version > run.targets.version) {
            self.not_tested(name, "its tasks are changing");
            return None;
        } else if let Some((kind, cause)) = server_issue {
            let tasks = store.tasks_of(&port.service).filter(|task| store.is_serving(task));
            let host = tasks.filter_map(|task| task.node.as_ref()).min();
            let node = host.map(|node| store.node_label(node)).unwrap_or_default();
            let message = format!("Port {} is dead because {service} {cause}.", port.published);
            self.issues.push(NetworkIssue { kind, node, message });
        } else {
            let (kind, predicate) = if port.is_mesh && (is_working || listeners.is_some()) {
                (IssueKind::BrokenMesh, "does not route")
            } else {
                (IssueKind::PortUnreachable, "can't connect to")
            };
            for node in failed {
                // Missing IPVS has already been reported for all ports of the routing mesh.
                if !(port.is_mesh && output(node).is_some_and(|output| output.lacks_ipvs)) {
                    self.add_issue(kind, node, predicate, std::slice::from_ref(&name));
                }
            }
        }
        let PublishedPort { published, target, is_mesh, .. } = *port;
        Some(PortResult { service, published, target, is_mesh, states })
    }
}

/// Returns the reason that a task with these listening sockets can't serve `port`.
fn server_issue(
    run: &PortRun,
    port: &PublishedPort,
    listeners: &[SocketAddr],
) -> Option<(IssueKind, ListenFault)> {
    let siblings = run.targets.ports.iter().filter(|other| other.service == port.service);
    let published: Vec<u32> = siblings.map(|other| other.target).collect();
    let fault = listen_fault((port.target, &[]), &published, listeners)?;
    let kind = match fault {
        ListenFault::BoundAddress(_) => IssueKind::BoundAddress,
        ListenFault::WrongPort { .. } => IssueKind::WrongTargetPort,
        ListenFault::NotListening(_) => IssueKind::NotListening,
    };
    Some((kind, fault))
}
