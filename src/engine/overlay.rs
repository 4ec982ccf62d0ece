//! Reads an engine's own view of an overlay network.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use serde::Deserialize;
use skep_base::text::truncate_message;
use skep_cluster::{
    NetworkId, TaskId,
    overlay::{NetworkView, ServiceEntry},
};

use super::{
    client::{Engine, ResponseCost},
    error::Result,
    gate::Limits,
    lists::percent_encode,
    logs::LogRequest,
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node gets to respond through the manager.
const NODE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireView {
    peers: Option<Vec<WirePeer>>,
    services: Option<BTreeMap<String, WireService>>,
}

#[derive(Deserialize)]
struct WirePeer {
    #[serde(rename = "IP", default)]
    ip: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireService {
    tasks: Option<Vec<WireEntry>>,
}

#[derive(Deserialize)]
struct WireEntry {
    #[serde(rename = "Name", default)]
    name: String,
    #[serde(rename = "EndpointIP", default)]
    ip: String,
}

impl From<WireView> for NetworkView {
    fn from(view: WireView) -> Self {
        let peers = view.peers.into_iter().flatten().filter_map(|peer| peer.ip.parse().ok());
        // The unnamed service holds standalone containers and each node's load balancer.
        let services = view.services.into_iter().flatten().filter(|(name, _)| !name.is_empty());
        let entries = services.flat_map(|(_, service)| service.tasks.unwrap_or_default());
        let entries = entries.filter_map(|entry| {
            let address = entry.ip.parse().ok()?;
            Some(ServiceEntry { name: truncate_message(&entry.name).into_owned(), address })
        });
        Self { peers: peers.collect(), entries: entries.collect() }
    }
}

impl Engine {
    /// Returns this engine's view of a network, and the cost of the request. The view includes
    /// service entries only if `with_entries` is set.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn network_view(
        &self,
        id: &NetworkId,
        with_entries: bool,
    ) -> Result<(NetworkView, ResponseCost)> {
        let query = if with_entries { "?verbose=true" } else { "" };
        let path = format!("/networks/{}{query}", percent_encode(id.as_str()));
        let started_at = Instant::now();
        let response = self.get(&path, TIMEOUT, Limits::OPTIONAL).await?;
        let time = started_at.elapsed();
        let body = response.read_body().await?;
        let view: WireView = serde_json::from_slice(&body)
            .map_err(|error| self.invalid_response("/networks/{id}", &error.to_string()))?;
        let cost = ResponseCost { time, bytes: body.len() as u64, ..ResponseCost::default() };
        Ok((view.into(), cost))
    }

    /// Returns true if the node that runs `task` responds to this manager at this moment.
    ///
    /// A node's state lags behind by up to 20 seconds. A request for zero lines of a task's log is
    /// the only read that the manager forwards to the node, and it hangs if the node is gone.
    pub async fn reaches_node_of(&self, task: &TaskId) -> bool {
        let request = LogRequest { follow: false, tail: Some(0), since: None };
        let read = async { self.task_logs(task, request).await?.next().await };
        matches!(tokio::time::timeout(NODE_RESPONSE_TIMEOUT, read).await, Ok(Ok(None)))
    }
}
