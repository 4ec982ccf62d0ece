//! The client for one Docker Engine. Every request goes through the [`Gate`].

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use hyper::Method;
use skep_cluster::grant::{CleanupGrant, ShellGrant, WriteGrant};

use super::{
    error::Result,
    gate::{EngineResponse, Gate, Limits, Traffic},
    probe::parse_api_version,
    transport_error::ssh_error,
};
use crate::connect::{Connector, Endpoint, Transport};

/// The oldest supported API version (Docker 20.10), which introduced service status counts.
pub(super) const API_MIN: &str = "1.41";
/// The newest supported API version (Engine 29.10). The engine drops spec fields that are newer
/// than the API version of a write, so this constant must keep up with new engine releases.
pub(super) const API_MAX: &str = "1.57";

/// The time and bandwidth that one response consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResponseCost {
    /// Time from sending the request to receiving the headers. This approximates the load on the
    /// engine, which builds the whole response before it sends the first byte.
    pub time: Duration,
    /// Size of the response in bytes.
    pub bytes: u64,
    /// Time that skep spent decoding the response.
    pub decoding: Duration,
}

/// A client for one Docker Engine. Clones are cheap and share a connection pool.
#[derive(Clone, Debug)]
pub struct Engine {
    pub(super) gate: Gate,
    /// The response to the probe's `/info`, which also describes the manager's own node.
    pub(super) first_info: Arc<OnceLock<Bytes>>,
    pub(super) truncated_logs: crate::logs::TruncatedLogs,
}

impl Engine {
    /// Creates a read-only client. No request is sent yet.
    pub fn new(connector: Connector) -> Self {
        Self {
            gate: Gate::new(connector, API_MIN),
            first_info: Arc::default(),
            truncated_logs: Default::default(),
        }
    }

    /// Returns a client that shares this client's connections and may send the granted writes.
    pub fn for_writing(&self, grant: &WriteGrant) -> Self {
        Self { gate: self.gate.for_writing(grant), ..self.clone() }
    }

    /// Returns a client that shares this client's connections and may start shells.
    pub fn for_shell(&self, grant: &ShellGrant) -> Self {
        Self { gate: self.gate.for_shell(grant), ..self.clone() }
    }

    /// Returns a client that shares this client's connections and may remove images and volumes.
    pub fn for_cleanup(&self, grant: &CleanupGrant) -> Self {
        Self { gate: self.gate.for_cleanup(grant), ..self.clone() }
    }

    /// Returns a client that shares this client's connections and may copy volumes and images.
    pub fn for_transfer(&self, write: &WriteGrant, shell: &ShellGrant) -> Self {
        Self { gate: self.gate.for_transfer(write, shell), ..self.clone() }
    }

    pub fn endpoint(&self) -> &Endpoint {
        self.gate.connector().endpoint()
    }

    /// Returns the connector. Clones of the connector share its connections.
    pub fn connector(&self) -> &Connector {
        self.gate.connector()
    }

    /// Logs in over SSH if the endpoint requires it, without prompting the user.
    pub(super) async fn log_in(&self) -> Result<()> {
        self.connector()
            .log_in()
            .await
            .map(drop)
            .map_err(|error| ssh_error(self.connector(), &error))
    }

    /// Returns the transport used to reach the engine.
    pub fn transport(&self) -> Transport {
        self.gate.connector().transport()
    }

    /// Returns the API version in use.
    pub fn api(&self) -> &str {
        self.gate.api()
    }

    /// Returns true if the API version in use is older than `version`, such as `1.44`.
    pub fn is_api_before(&self, version: &str) -> bool {
        parse_api_version(self.api()) < parse_api_version(version)
    }

    /// Returns the cumulative cost of all requests sent so far.
    pub fn cost(&self) -> Traffic {
        self.gate.traffic()
    }

    /// Sends a GET request. `path` must start with `/` and must not include an API version.
    pub(super) async fn get(
        &self,
        path: &str,
        timeout: Duration,
        limits: Limits,
    ) -> Result<EngineResponse> {
        self.gate.send(Method::GET, path, None, timeout, limits).await
    }

    /// Sends a POST request with a JSON body. The gate rejects the request without a grant.
    pub(super) async fn post(&self, path: &str, body: Bytes, timeout: Duration) -> Result<Bytes> {
        let request = self.gate.send(Method::POST, path, Some(body), timeout, Limits::BUFFERED);
        request.await?.read_body().await
    }

    /// Like [`Engine::post`], but also sends registry credentials.
    pub(super) async fn post_with_auth(
        &self,
        path: &str,
        body: Bytes,
        credentials: Option<&str>,
        timeout: Duration,
    ) -> Result<Bytes> {
        self.gate.post_with_credentials(path, body, credentials, timeout).await?.read_body().await
    }

    /// Sends a DELETE request. The gate rejects the request without a grant.
    pub(super) async fn delete(&self, path: &str, timeout: Duration) -> Result<()> {
        let request = self.gate.send(Method::DELETE, path, None, timeout, Limits::BUFFERED);
        request.await?.read_body().await.map(drop)
    }
}
