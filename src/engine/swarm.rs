//! Requests that concern the Swarm itself: its settings, its join tokens and its lock.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use skep_cluster::{JoinRole, UnlockKey};

use super::{client::Engine, error::Result, gate::Limits};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(30);
/// The engine responds to an unlock only once the Swarm has a leader, which may take other unlocks.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(10);

impl Engine {
    /// Returns the Swarm's document, which includes the join tokens.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn inspect_swarm(&self) -> Result<Value> {
        self.get_json("/swarm").await
    }

    /// Returns the state of this node's Swarm membership, such as `locked` or `pending`.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn local_node_state(&self) -> Result<String> {
        let info = self.get_json("/info").await?;
        Ok(info["Swarm"]["LocalNodeState"].as_str().unwrap_or_default().to_owned())
    }

    /// Replaces the join token for `role`. The request also replaces the Swarm's whole spec, so
    /// `spec` must be the one that was read together with `version`.
    ///
    /// # Errors
    /// See [`Engine::update_service`].
    pub async fn rotate_join_token(
        &self,
        role: JoinRole,
        version: u64,
        spec: &Value,
    ) -> Result<()> {
        let flag = match role {
            JoinRole::Worker => "rotateWorkerToken",
            JoinRole::Manager => "rotateManagerToken",
        };
        let path = format!("/swarm/update?version={version}&{flag}=true");
        self.post(&path, Bytes::from(spec.to_string()), UPDATE_TIMEOUT).await.map(drop)
    }

    /// Unlocks this manager.
    ///
    /// # Errors
    /// Fails if the engine rejects the key, or does not respond in time.
    pub async fn unlock(&self, key: &UnlockKey) -> Result<()> {
        let body = Bytes::from(json!({ "UnlockKey": key.expose() }).to_string());
        self.post("/swarm/unlock", body, UNLOCK_TIMEOUT).await.map(drop)
    }

    pub(super) async fn get_json(&self, path: &str) -> Result<Value> {
        let body = self.get(path, READ_TIMEOUT, Limits::OPTIONAL).await?.read_body().await?;
        serde_json::from_slice(&body).map_err(|error| self.invalid_response(path, &error))
    }
}
