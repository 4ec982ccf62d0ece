//! Looks up a single network.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use bollard::Docker;
use bytes::Bytes;
use skep_cluster::{Network, NetworkId, Timestamp};

use super::{client::Engine, error::Result, gate::Limits};

/// Timeout for the response headers of optional lookups.
const TIMEOUT: Duration = Duration::from_secs(5);
/// From this API version on, inspecting a network that Swarm couldn't allocate fails.
const STRICT_INSPECT_API: &str = "1.52";

impl Engine {
    /// Returns the JSON of a Swarm network from the list, after inspecting it has failed.
    ///
    /// Engine 29 can't inspect a network that Swarm couldn't allocate. While such a network exists,
    /// inspecting another one by name can fail too.
    pub async fn uninspectable_network(&self, id_or_name: &str) -> Option<Bytes> {
        if self.is_api_before(STRICT_INSPECT_API) {
            return None;
        }
        let mut networks = self.list_json("networks").await.ok()?;
        networks.retain(|network| network["Scope"] == "swarm");
        let find = |key: &str| networks.iter().find(|network| network[key] == id_or_name);
        find("Id").or_else(|| find("Name")).map(|network| network.to_string().into())
    }

    /// Looks up a network that is missing from the network list.
    /// Returns `None` if it does not exist.
    ///
    /// Services can attach to node-local networks, which the engine does not list.
    ///
    /// # Errors
    /// Returns an error if the network cannot be read.
    pub async fn unlisted_network(&self, id: &NetworkId) -> Result<Option<Network>> {
        let inspect =
            |docker: Docker| async move { docker.inspect_network(id.as_str(), None).await };
        let network = match self.call(TIMEOUT, Limits::OPTIONAL, inspect).await {
            Ok(network) => network,
            Err(error) if error.is_not_found(id.as_str()) => return Ok(None),
            Err(error) => return Err(error),
        };
        let pairs = |map: Option<HashMap<String, String>>| {
            let map: BTreeMap<String, String> = map.unwrap_or_default().into_iter().collect();
            map.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
        };
        let text = |text: Option<String>| text.unwrap_or_default().into();
        Ok(Some(Network {
            id: id.clone(),
            name: text(network.name),
            driver: text(network.driver),
            scope: text(network.scope),
            subnets: Vec::new(),
            ipv6: network.enable_ipv6.unwrap_or_default(),
            internal: network.internal.unwrap_or_default(),
            attachable: network.attachable.unwrap_or_default(),
            ingress: network.ingress.unwrap_or_default(),
            options: pairs(network.options),
            labels: pairs(network.labels),
            created: network.created.and_then(|at| Timestamp::parse(&at.to_string())),
        }))
    }
}
