//! Standalone containers on attachable overlay networks. They prevent the removal of the network.

use std::time::Duration;

use serde_json::{Value, json};
use skep_cluster::{
    hosts::{AttachedContainer, NetworkInUse},
    overlay::StandaloneContainer,
};

use super::{
    client::Engine,
    error::Result,
    gate::Limits,
    lists::{encode_json, percent_encode},
};

/// Maximum number of containers that are looked up and named for one network.
const MAX_CONTAINERS: usize = 10;
const SHORT_ID_LEN: usize = 12;
const TIMEOUT: Duration = Duration::from_secs(10);

impl Engine {
    /// Returns the standalone containers on any node that are attached to the network `id`, if
    /// there are any.
    ///
    /// # Errors
    /// Fails if the tasks can't be listed.
    pub async fn network_in_use(&self, id: &str) -> Result<Option<NetworkInUse>> {
        let tasks = self.attachment_tasks().await?;
        let attached: Vec<(&Value, &str, &Value)> = items(&tasks)
            .filter_map(|task| {
                let container = task["Spec"]["NetworkAttachmentSpec"]["ContainerID"].as_str()?;
                let link =
                    items(&task["NetworksAttachments"]).find(|a| a["Network"]["ID"] == id)?;
                Some((task, container, link))
            })
            .collect();
        let Some((_, _, link)) = attached.first() else { return Ok(None) };
        let network = link["Network"]["Spec"]["Name"].as_str().unwrap_or(id).to_owned();

        // A manager knows container names only while one of its own containers uses the network.
        let path = format!("/networks/{}?verbose=true", percent_encode(id));
        let details = self.json(&path).await.unwrap_or_default();
        let mut containers = Vec::new();
        for (task, container, link) in attached.iter().take(MAX_CONTAINERS) {
            let node_id = task["NodeID"].as_str().unwrap_or_default();
            let node = self.json(&format!("/nodes/{}", percent_encode(node_id))).await;
            let node = node.unwrap_or_default();
            let short_id = || container.chars().take(SHORT_ID_LEN).collect();
            containers.push(AttachedContainer {
                name: container_name(&details, container, link).map_or_else(short_id, Into::into),
                node: node["Description"]["Hostname"].as_str().unwrap_or(node_id).to_owned(),
            });
        }
        let omitted = attached.len() - containers.len();
        Ok(Some(NetworkInUse { network, containers, omitted }))
    }

    /// Returns the running standalone containers on all overlay networks.
    ///
    /// # Errors
    /// Fails if the tasks can't be listed.
    pub async fn standalone_containers(&self) -> Result<Vec<StandaloneContainer>> {
        let container = |task: &Value, link: &Value| {
            task["Spec"]["NetworkAttachmentSpec"]["ContainerID"].as_str()?;
            let (address, _) = link["Addresses"][0].as_str()?.split_once('/')?;
            Some(StandaloneContainer {
                network: link["Network"]["ID"].as_str()?.into(),
                node: task["NodeID"].as_str()?.into(),
                address: address.parse().ok()?,
            })
        };
        let tasks = self.attachment_tasks().await?;
        let running = items(&tasks).filter(|task| task["Status"]["State"] == "running");
        let links = running
            .flat_map(|task| items(&task["NetworksAttachments"]).map(move |link| (task, link)));
        Ok(links.filter_map(|(task, link)| container(task, link)).collect())
    }

    /// Lists the hidden task that the Swarm has for each standalone container on its networks.
    async fn attachment_tasks(&self) -> Result<Value> {
        let filters =
            encode_json(&json!({ "runtime": ["attachment"], "desired-state": ["running"] }));
        self.json(&format!("/tasks?filters={filters}")).await
    }

    async fn json(&self, path: &str) -> Result<Value> {
        let body = self.get(path, TIMEOUT, Limits::BUFFERED).await?.read_body().await?;
        serde_json::from_slice(&body)
            .map_err(|error| self.invalid_response(path, &error.to_string()))
    }
}

/// Finds a container's name in a verbose network inspection: by ID if it is local, and
/// otherwise by address.
fn container_name<'a>(network: &'a Value, id: &str, attachment: &Value) -> Option<&'a str> {
    network["Containers"][id]["Name"].as_str().or_else(|| {
        let (address, _) = attachment["Addresses"][0].as_str()?.split_once('/')?;
        let mut endpoints = items(&network["Services"][""]["Tasks"]);
        endpoints.find(|endpoint| endpoint["EndpointIP"] == address)?["Name"].as_str()
    })
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_remote_containers_are_named() {
        let network = json!({
            "Containers": { "id1": { "Name": "local" } },
            "Services": { "": { "Tasks": [{ "Name": "remote", "EndpointIP": "10.0.1.4" }] } },
        });
        let at = |address: &str| json!({ "Addresses": [address] });
        assert_eq!(container_name(&network, "id1", &at("10.0.1.2/24")), Some("local"));
        assert_eq!(container_name(&network, "id2", &at("10.0.1.4/24")), Some("remote"));
        assert_eq!(container_name(&Value::Null, "id2", &at("10.0.1.4/24")), None);
    }
}
