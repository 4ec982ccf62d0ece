//! Connects to one node's engine: resolves the address, logs in, and verifies the node ID.

use std::{sync::Arc, time::Duration};

use skep_base::text::truncate_message;
use skep_cluster::{Availability, Node, NodeId};
use skep_engine::{
    Engine, NodeInfo,
    connect::{
        Connector, Endpoint, NodeAddress, NodeRoute, NodeSettings, RouteError, SshError,
        SshErrorKind, node_route,
        prompts::{PendingLogin, ui_login_hint, ui_login_key},
    },
};
use tokio::{sync::Semaphore, time::sleep};

use super::{NodeAccess, NodeAccessError, node_entry::NodeConnection, swarm_route::SwarmRoute};
use crate::access::{clock::wall_clock, nodes::pool::EngineAndNode};

/// Limits concurrent logins across the process, because sshd rejects bursts of connections.
static LOGIN_PERMITS: Semaphore = Semaphore::const_new(8);

/// The maximum number of login attempts when sshd reports too many concurrent connections.
const MAX_LOGIN_ATTEMPTS: u32 = 3;
const THROTTLE_DELAY: Duration = Duration::from_millis(300);

const MANAGER_ONLY_HINT: &str = "see 'skep help manager-only'";

/// Connects to a node, using the address that the current manager reports for it.
pub(super) async fn log_in(
    settings: Arc<NodeSettings>,
    swarm_route: Arc<SwarmRoute>,
    manager: Option<EngineAndNode>,
    node: NodeId,
) -> Result<NodeConnection, NodeAccessError> {
    let Some((manager, manager_node)) = manager else {
        return Err(NodeAccessError::new(
            "no manager is connected",
            "skep will retry automatically",
        ));
    };

    if node == manager_node {
        let mut engine = manager;
        let info = engine.probed_node_info(wall_clock).await;
        let info =
            info.map_err(|e| NodeAccessError::new(e.to_string(), "skep will retry automatically"))?;
        let access = NodeAccess::from_transport(engine.transport(), false);
        return verify_identity(engine, info, access, &node, &fallback_name(&node));
    }

    if settings.manager_only {
        return Err(NodeAccessError::new(RouteError::ManagerOnly.to_string(), MANAGER_ONLY_HINT));
    }

    let details = manager.node(&node).await;
    let details = details.map_err(|error| NodeAccessError {
        node_removed: error.is_not_found(node.as_str()),
        ..NodeAccessError::new(error.to_string(), "check that the node is still in the Swarm")
    })?;

    let route = route_to(&settings, &details, &manager);
    if details.is_embedded()
        && !route.as_ref().is_ok_and(|r| matches!(r.endpoint, Endpoint::Unix(_)))
    {
        let hint = "on a real Swarm, skep connects over SSH (see 'skep help nodes')";
        return Err(NodeAccessError::new("the simulated Swarm has no machines to log in to", hint));
    }
    if details.is_embedded_without_ssh() && swarm_route.agreed_access().is_none() {
        let error = NodeAccessError::new("the simulated node rejects SSH", "see 'skep help nodes'");
        return Err(with_offer(error, &swarm_route, &details));
    }
    let route = route.map_err(|error| NodeAccessError::new(error.to_string(), hint(&settings)));
    let direct = async { log_in_directly(&settings, &route?, &manager, &details).await };
    match direct.await {
        Err(error) if details.is_up() && !details.is_embedded() => {
            let manager = (&manager, &manager_node);
            Box::pin(log_in_via_swarm(&settings, &swarm_route, manager, &details, error)).await
        }
        result => result,
    }
}

/// Connects to `node` over its own SSH server or TCP port.
async fn log_in_directly(
    settings: &NodeSettings,
    route: &NodeRoute,
    manager: &Engine,
    node: &Node,
) -> Result<NodeConnection, NodeAccessError> {
    let _turn = LOGIN_PERMITS.acquire().await;
    let connector = Connector::to_node(route, manager.connector());
    if let Err(error) = connect(&connector).await {
        let name = node.hostname.to_string();
        let login = error.needs_prompt().then_some(PendingLogin { name, connector });
        return Err(NodeAccessError { login, ..login_error(settings, route, node, &error) });
    }
    identify(settings, connector, route.jump, node).await
}

/// Connects to `node` through the Swarm if the user has agreed to that. Otherwise, returns the
/// `error` of the direct login with advice about this route.
async fn log_in_via_swarm(
    settings: &NodeSettings,
    swarm_route: &SwarmRoute,
    manager: (&Engine, &NodeId),
    node: &Node,
    error: NodeAccessError,
) -> Result<NodeConnection, NodeAccessError> {
    if let Some(access) = swarm_route.agreed_access() {
        let socket = match route_to(settings, node, manager.0).map(|route| route.endpoint) {
            Ok(Endpoint::Ssh(target)) => target.socket,
            _ => None,
        };
        let connector = swarm_route.connect(access, manager, (node, socket.as_deref())).await;
        let connector = connector.map_err(|reason| {
            let reason = format!("no access through the Swarm: {reason}");
            NodeAccessError::new(truncate_message(&reason), "see 'skep help via-swarm'")
        })?;
        return identify(settings, connector, false, node).await;
    }
    Err(with_offer(error, swarm_route, node))
}

/// Adds the advice to connect through the Swarm, if that could resolve the `error` of `node`.
fn with_offer(
    mut error: NodeAccessError,
    swarm_route: &SwarmRoute,
    node: &Node,
) -> NodeAccessError {
    if swarm_route.is_possible() && node.availability == Availability::Active {
        error.offered_host = Some(node.hostname.to_string());
        error.hint = match ui_login_key() {
            Some(_) if error.needs_prompt() => error.hint,
            Some(key) => format!("press {key} to connect through the Swarm, or {}", error.hint),
            None => format!("pass --via-swarm, or {}", error.hint),
        };
    }
    error
}

/// Returns the connection over `connector`, provided that it leads to `node`.
async fn identify(
    settings: &NodeSettings,
    connector: Connector,
    jump: bool,
    node: &Node,
) -> Result<NodeConnection, NodeAccessError> {
    let mut engine = Engine::new(connector);
    let info = engine.node_info(wall_clock).await;
    let info = info.map_err(|e| NodeAccessError::new(e.to_string(), hint(settings)))?;
    let access = NodeAccess::from_transport(engine.transport(), jump);
    verify_identity(engine, info, access, &node.id, &node.hostname)
}

/// Returns the route to the engine of `node`.
pub fn route_to(
    settings: &NodeSettings,
    node: &Node,
    manager: &Engine,
) -> Result<NodeRoute, RouteError> {
    let raft_addr = node.manager.as_ref().map(|m| &*m.addr);
    let address = NodeAddress::new(node.id.as_str(), &node.hostname, raft_addr, &node.addr);
    node_route(settings, &address, manager.endpoint())
}

fn fallback_name(node: &NodeId) -> String {
    node.short().to_owned()
}

async fn connect(connector: &Connector) -> Result<(), SshError> {
    for _ in 1..MAX_LOGIN_ATTEMPTS {
        match connector.log_in().await {
            Err(error) if error.kind == SshErrorKind::Throttled => sleep(THROTTLE_DELAY).await,
            result => return result.map(drop),
        }
    }
    connector.log_in().await.map(drop)
}

/// Verifies that the engine belongs to `node`. Addresses get reused, and a hostname may resolve to
/// a different machine.
fn verify_identity(
    engine: Engine,
    info: NodeInfo,
    access: NodeAccess,
    node: &NodeId,
    hostname: &str,
) -> Result<NodeConnection, NodeAccessError> {
    if info.node.as_ref() == Some(node) {
        return Ok(NodeConnection { engine, info, access });
    }
    let endpoint = engine.endpoint();
    let found = match &info.node {
        None => format!("{} (not in a Swarm)", info.hostname),
        Some(other) => format!("node {} ({})", info.hostname, other.short()),
    };
    let reason = format!("{endpoint}: expected {hostname} but reached {found}");
    Err(NodeAccessError::new(
        truncate_message(&reason),
        "fix the node's address in the config file or in DNS",
    ))
}

fn login_error(
    settings: &NodeSettings,
    route: &NodeRoute,
    node: &Node,
    error: &SshError,
) -> NodeAccessError {
    let through = if route.jump { " through the manager" } else { "" };
    let reason = format!("{}{through}: {error}", route.endpoint);
    let hint = match &route.endpoint {
        Endpoint::Ssh(_) if error.needs_prompt() => ui_login_hint().unwrap_or_else(|| {
            let hint = match error.kind {
                SshErrorKind::UnknownHostKey => "run 'skep nodes --login' to verify the host keys",
                _ => "set up an SSH key, or test a password with 'skep nodes --login'",
            };
            hint.to_owned()
        }),
        _ if error.kind == SshErrorKind::ChangedHostKey => {
            "verify the new fingerprint on the node first".to_owned()
        }
        _ if !node.is_up() => "the Swarm also reports this node as down".to_owned(),
        _ if route.jump => {
            format!("{}, with jump = false if the manager forbids TCP forwarding", hint(settings))
        }
        _ => hint(settings),
    };
    NodeAccessError::new(truncate_message(&reason), hint)
}

fn hint(settings: &NodeSettings) -> String {
    if settings.config.is_set() {
        "check [nodes] in the config file (see 'skep help nodes')".into()
    } else {
        "configure the login under [nodes] in the config file (see 'skep help nodes')".into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_with_wrong_node_id_is_rejected() {
        let verify = |node: Option<&str>| {
            let engine = Engine::new(Connector::new(Endpoint::default_socket()));
            let mut info = NodeInfo::default();
            info.node = node.map(NodeId::from);
            info.hostname = "n4".into();
            verify_identity(engine, info, NodeAccess::Local, &NodeId::from("id3"), "n3")
        };
        assert!(verify(Some("id3")).is_ok());
        let error = verify(Some("id4")).unwrap_err();
        assert!(error.reason.contains("expected n3 but reached node n4 (id4)"), "{}", error.reason);
        let error = verify(None).unwrap_err();
        assert!(error.reason.contains("reached n4 (not in a Swarm)"), "{}", error.reason);
    }
}
