//! Connects to one node's engine: resolves the address, logs in, and verifies the node ID.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::{NoReach, NodeReach, known_node::WithinReach, registry::OwnNode};
use crate::{
    cluster::{Node, NodeId},
    connect::{
        Connector, Endpoint, NodeAddress, NodeRoute, NodeSettings, SshError, SshPrompts, node_route,
    },
    engine::{Engine, NodeInfo},
    session::clock::wall,
    text::brief,
};

/// Limits concurrent logins across the process, because sshd rejects bursts of connections.
static LOGINS: Semaphore = Semaphore::const_new(8);

/// The maximum number of login attempts when sshd reports too many concurrent connections.
const TRIES: u32 = 3;

/// The engine label that marks nodes of the embedded Swarm. Their addresses don't lead to real
/// hosts.
const EMBEDDED: &str = "skep.embedded";

/// Connects to a node, using the address that the current manager reports for it.
pub(super) async fn log_in(
    settings: Arc<NodeSettings>,
    manager: Option<OwnNode>,
    node: NodeId,
    ask: SshPrompts,
) -> Result<WithinReach, NoReach> {
    let Some((manager, own)) = manager else {
        return Err(NoReach::new("no manager is connected", "skep will retry automatically"));
    };
    if node == own {
        let mut engine = manager;
        let info = engine.node_info(wall).await;
        let info =
            info.map_err(|e| NoReach::new(e.to_string(), "skep will retry automatically"))?;
        let reach = NodeReach::over(engine.way(), false);
        return checked(engine, info, reach, &node, &own_name(&node));
    }
    let known = manager.node(&node).await;
    let known = known.map_err(|error| NoReach {
        gone: error.misses(node.as_str()),
        ..NoReach::new(error.to_string(), "check that the node is still in the Swarm")
    })?;
    if known.engine_labels.iter().any(|(key, _)| &**key == EMBEDDED) {
        let hint = "on a real Swarm, skep connects over SSH (see 'skep help nodes')";
        return Err(NoReach::new("the embedded Swarm has no machines to log in to", hint));
    }
    let raft = known.manager.as_ref().map(|m| &*m.addr);
    let address = NodeAddress::new(node.as_str(), &known.hostname, raft, &known.addr);
    let route = node_route(&settings, &address, manager.endpoint());
    let route = route.map_err(|why| NoReach::new(why, hint(&settings)))?;
    let _turn = LOGINS.acquire().await;
    let connector = connect(&route, manager.connector(), ask).await;
    let connector = connector.map_err(|error| refused(&settings, &route, &known, &error))?;
    let mut engine = Engine::new(connector);
    let info = engine.node_info(wall).await;
    let info = info.map_err(|e| NoReach::new(e.to_string(), hint(&settings)))?;
    let reach = NodeReach::over(engine.way(), route.jump);
    checked(engine, info, reach, &node, &known.hostname)
}

fn own_name(node: &NodeId) -> String {
    node.short().to_owned()
}

async fn connect(
    route: &NodeRoute,
    manager: &Connector,
    ask: SshPrompts,
) -> Result<Connector, SshError> {
    let mut tries = 0;
    loop {
        tries += 1;
        let through = route.jump.then(|| manager.clone());
        let connector = Connector::to_node(route.endpoint.clone(), through);
        match connector.log_in(ask).await {
            Ok(()) => return Ok(connector),
            Err(error) if error.is_busy() && tries < TRIES => {}
            Err(error) => return Err(error),
        }
    }
}

/// Verifies that the engine belongs to `node`. Addresses get reused, and a hostname may resolve to
/// a different machine.
fn checked(
    engine: Engine,
    info: NodeInfo,
    reach: NodeReach,
    node: &NodeId,
    hostname: &str,
) -> Result<WithinReach, NoReach> {
    if info.node.as_ref() == Some(node) {
        return Ok(WithinReach { engine, info, reach });
    }
    let at = engine.endpoint();
    let found = match &info.node {
        None => format!("{} (not in a Swarm)", info.hostname),
        Some(other) => format!("node {} ({})", info.hostname, other.short()),
    };
    let why = format!("{at}: expected {hostname} but reached {found}");
    Err(NoReach::new(brief(&why), "fix the node's address in the config file or in DNS"))
}

fn refused(settings: &NodeSettings, route: &NodeRoute, node: &Node, error: &SshError) -> NoReach {
    let through = if route.jump { " through the manager" } else { "" };
    let why = format!("{}{through}: {error}", route.endpoint);
    let hint = match &route.endpoint {
        Endpoint::Ssh(_) if error.answerable => {
            "run 'skep nodes --login' to log in to all nodes interactively".to_owned()
        }
        _ if node.is_up() => hint(settings),
        _ => "the Swarm also reports this node as down".to_owned(),
    };
    NoReach { answerable: error.answerable, ..NoReach::new(brief(&why), hint) }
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
        let answers = |node: Option<&str>| {
            let engine = Engine::new(Connector::new(Endpoint::default_socket()));
            let mut info = NodeInfo::default();
            info.node = node.map(NodeId::from);
            info.hostname = "n4".into();
            checked(engine, info, NodeReach::Local, &NodeId::from("id3"), "n3")
        };
        assert!(answers(Some("id3")).is_ok());
        let no = answers(Some("id4")).unwrap_err();
        assert!(no.why.contains("expected n3 but reached node n4 (id4)"), "{}", no.why);
        let no = answers(None).unwrap_err();
        assert!(no.why.contains("reached n4 (not in a Swarm)"), "{}", no.why);
    }
}
