//! Finds the address at which a node reaches one of its containers.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use ipnet::IpNet;
use serde::Deserialize;
use skep_base::sort::SharedSort;

use crate::{
    client::Engine,
    error::{EngineError, Result},
    gate::Limits,
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The network that connects the tasks on overlay networks to their node.
const GATEWAY_BRIDGE: &str = "/networks/docker_gwbridge";

/// The network details of a running container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerNetwork {
    /// The main process, as the engine sees it.
    pub pid: u64,
    /// The ID of the container's image.
    pub image: String,
    /// The address that the node can reach. A container on internal networks has none.
    pub address: Option<IpAddr>,
    /// The TCP ports that the container or its image exposes, in ascending order.
    pub exposed_ports: Vec<u16>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireBridge {
    containers: Option<HashMap<String, WireEndpoint>>,
}

#[derive(Deserialize)]
struct WireEndpoint {
    #[serde(rename = "IPv4Address", default)]
    address: String,
}

impl Engine {
    /// Returns the network details of a container on this node, or `None` if it isn't running.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn container_network(&self, id: &str) -> Result<Option<ContainerNetwork>> {
        let (details, gateway_address) =
            tokio::join!(self.container_details(id, TIMEOUT), self.gateway_bridge_address(id));
        let details = match details {
            Err(error) if error.is_container_not_found() => return Ok(None),
            details => details?,
        };
        let Some(state) = details.state.filter(|state| state.running == Some(true)) else {
            return Ok(None);
        };
        let networks = details.network_settings.and_then(|all| all.networks).unwrap_or_default();
        let address = match networks.get("bridge") {
            Some(bridge) => bridge.ip_address.as_deref().and_then(|address| address.parse().ok()),
            None if networks.contains_key("host") => Some(Ipv4Addr::LOCALHOST.into()),
            None => gateway_address?,
        };
        let exposed = details.config.and_then(|config| config.exposed_ports).unwrap_or_default();
        let mut exposed_ports: Vec<u16> =
            exposed.iter().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok()).collect();
        exposed_ports.shared_sort();
        Ok(Some(ContainerNetwork {
            pid: state.pid.and_then(|pid| pid.try_into().ok()).unwrap_or(0),
            image: details.image.unwrap_or_default(),
            address,
            exposed_ports,
        }))
    }

    /// Returns a container's address on the gateway bridge, which inspecting the container omits.
    async fn gateway_bridge_address(&self, container: &str) -> Result<Option<IpAddr>> {
        let response = match self.get(GATEWAY_BRIDGE, TIMEOUT, Limits::OPTIONAL).await {
            Err(EngineError::NotFound { .. }) => return Ok(None),
            response => response?,
        };
        let bridge: WireBridge = serde_json::from_slice(&response.read_body().await?)
            .map_err(|error| self.invalid_response(GATEWAY_BRIDGE, &error.to_string()))?;
        let endpoint = bridge.containers.and_then(|mut containers| containers.remove(container));
        Ok(endpoint.and_then(|endpoint| endpoint.address.parse::<IpNet>().ok()).map(|a| a.addr()))
    }
}
