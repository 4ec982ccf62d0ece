//! Forwards a Docker client's read requests to the engine unchanged.

use std::time::Duration;

use bytes::Bytes;

use super::{
    client::Engine,
    error::Result,
    gate::{Limits, REGISTRY_AUTH},
};

/// Timeout for the response headers. The engine gives up on an unresponsive registry sooner.
const TIMEOUT: Duration = Duration::from_secs(45);

/// The response headers that a Docker client uses.
const FORWARDED_HEADERS: [&str; 7] = [
    "Content-Type",
    "Api-Version",
    "Docker-Experimental",
    "Ostype",
    "Server",
    "Swarm",
    "Builder-Version",
];

/// A response to forward to the client. It may have an error status.
#[derive(Clone, Debug)]
pub struct RelayedResponse {
    pub status: u16,
    /// The subset of the response headers that a Docker client uses.
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
}

impl Engine {
    /// Name of the header that carries registry credentials.
    pub const REGISTRY_AUTH: &'static str = REGISTRY_AUTH;

    /// Forwards a GET request. `path` starts with the client's API version, and `credentials` are
    /// the registry credentials that the client sent.
    ///
    /// # Errors
    /// Returns an error if the engine does not respond or the gate does not allow the request.
    pub async fn relay(&self, path: &str, credentials: Option<&str>) -> Result<RelayedResponse> {
        let response = self.gate.relay(path, credentials, TIMEOUT, Limits::BUFFERED).await?;
        let status = response.status();
        let values =
            FORWARDED_HEADERS.into_iter().map(|name| (name, response.header(name).to_owned()));
        let headers = values.filter(|(_, value)| !value.is_empty()).collect();
        Ok(RelayedResponse { status, headers, body: response.read_body().await? })
    }
}
