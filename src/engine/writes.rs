//! Write requests: service and node updates, the steps of a deploy, and node removal.

use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;
use skep_base::text::truncate_message;
use skep_cluster::{NodeId, ServiceId};

use super::{client::Engine, error::Result, lists::percent_encode};

/// Timeout for a write. Writes wait for the Raft log and take 20 s to fail without quorum.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of warnings reported for one write.
const MAX_WARNINGS: usize = 10;

impl Engine {
    /// Updates a service's spec and returns the engine's warnings. `version` must be the service's
    /// current version. With `rollback`, the engine ignores `spec` and restores the previous spec.
    ///
    /// # Errors
    /// Returns [`super::EngineError::OutOfSequence`] if the service has changed since `version`.
    /// See [`super::EngineError::is_outcome_unknown`] for the errors that leave
    /// the outcome unknown.
    pub async fn update_service(
        &self,
        id: &ServiceId,
        version: u64,
        spec: &Value,
        rollback: bool,
    ) -> Result<Vec<String>> {
        let path = format!(
            "/services/{}/update?version={version}&registryAuthFrom=spec{}",
            percent_encode(id.as_str()),
            if rollback { "&rollback=previous" } else { "" },
        );
        let body = Bytes::from(spec.to_string());
        Ok(parse_warnings(&self.post(&path, body, WRITE_TIMEOUT).await?))
    }

    /// Updates a service and its registry credentials. If `credentials` is `None`, the service
    /// keeps its existing ones.
    ///
    /// # Errors
    /// See [`Engine::update_service`].
    pub async fn deploy_service(
        &self,
        id: &ServiceId,
        version: u64,
        spec: &Value,
        credentials: Option<&str>,
    ) -> Result<Vec<String>> {
        let path = format!(
            "/services/{}/update?version={version}&registryAuthFrom=spec",
            percent_encode(id.as_str()),
        );
        let body = Bytes::from(spec.to_string());
        Ok(parse_warnings(&self.post_with_auth(&path, body, credentials, WRITE_TIMEOUT).await?))
    }

    /// Creates a network, secret, config or service and returns the engine's warnings. `kind` is
    /// the API path segment, such as `secrets`.
    ///
    /// # Errors
    /// Returns the engine's message if it rejects the request. See
    /// [`super::EngineError::is_outcome_unknown`] for the errors that leave the outcome unknown.
    pub async fn create(
        &self,
        kind: &str,
        spec: &Value,
        credentials: Option<&str>,
    ) -> Result<Vec<String>> {
        let body = Bytes::from(spec.to_string());
        let path = format!("/{kind}/create");
        Ok(parse_warnings(&self.post_with_auth(&path, body, credentials, WRITE_TIMEOUT).await?))
    }

    /// Updates the labels of a secret or config. All of its other fields are immutable.
    ///
    /// # Errors
    /// See [`Engine::update_service`].
    pub async fn update_object(
        &self,
        kind: &str,
        id: &str,
        version: u64,
        spec: &Value,
    ) -> Result<()> {
        let path = format!("/{kind}/{}/update?version={version}", percent_encode(id));
        self.post(&path, Bytes::from(spec.to_string()), WRITE_TIMEOUT).await.map(drop)
    }

    /// Removes a service, network, secret or config.
    ///
    /// # Errors
    /// See [`Engine::create`].
    pub async fn remove(&self, kind: &str, id: &str) -> Result<()> {
        self.delete(&format!("/{kind}/{}", percent_encode(id)), WRITE_TIMEOUT).await
    }

    /// Stops a container on this node, and kills it if it is still running after `grace`.
    ///
    /// # Errors
    /// Fails with status 304 if the container has already stopped. See also [`Engine::create`].
    pub async fn stop_container(&self, container: &str, grace: Duration) -> Result<()> {
        let seconds = grace.as_millis().div_ceil(1_000);
        let path = format!("/containers/{}/stop?t={seconds}", percent_encode(container));
        self.post(&path, Bytes::new(), grace.saturating_add(WRITE_TIMEOUT)).await.map(drop)
    }

    /// Updates a node's availability, role and labels.
    ///
    /// # Errors
    /// See [`Engine::update_service`].
    pub async fn update_node(&self, id: &NodeId, version: u64, spec: &Value) -> Result<()> {
        let path = format!("/nodes/{}/update?version={version}", percent_encode(id.as_str()));
        self.post(&path, Bytes::from(spec.to_string()), WRITE_TIMEOUT).await.map(drop)
    }

    /// Removes a node from the Swarm. The node must be down and must not be a manager.
    ///
    /// # Errors
    /// See [`Engine::update_service`].
    pub async fn remove_node(&self, id: &NodeId) -> Result<()> {
        self.delete(&format!("/nodes/{}", percent_encode(id.as_str())), WRITE_TIMEOUT).await
    }
}

/// Extracts the warnings from the response to a write.
fn parse_warnings(body: &[u8]) -> Vec<String> {
    #[derive(serde::Deserialize, Default)]
    #[serde(rename_all = "PascalCase", default)]
    struct WriteResponse {
        warnings: Option<Vec<String>>,
        /// Creating a network returns a single warning instead of a list.
        warning: String,
    }
    let response: WriteResponse = serde_json::from_slice(body).unwrap_or_default();
    let warnings = response.warnings.unwrap_or_default();
    let all = warnings.iter().chain([&response.warning]).filter(|warning| !warning.is_empty());
    all.take(MAX_WARNINGS).map(|warning| truncate_message(warning).into_owned()).collect()
}
