//! The client for one Docker Engine. Every request goes through the [`Gate`].
//!
//! bollard is not used here because it never sends the API version, fails a whole list on one
//! unknown enum value, loses fields on a round trip, and lets a silent stream hang forever (all
//! observed with 0.21.1).

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;

use super::{
    error::{EngineError, Result},
    gate::{Answer, Cost, Gate, Limits},
};
use crate::{
    connect::{Connector, Endpoint, SshPrompts, Way},
    grant::{ShellGrant, WriteGrant},
};

/// The oldest supported API version (Docker 20.10), which introduced service status counts.
pub(super) const API_MIN: &str = "1.41";
/// The newest supported API version (Engine 29.7). The engine drops spec fields that are newer
/// than the API version of a write, so this constant must keep up with new engine releases.
pub(super) const API_MAX: &str = "1.55";

/// The time and bandwidth that one response consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Price {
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
}

impl Engine {
    /// Creates a read-only client. No request is sent yet.
    pub fn new(connector: Connector) -> Self {
        Self { gate: Gate::new(connector, API_MIN) }
    }

    /// Returns a client that shares this client's connections and may send the granted writes.
    pub fn for_writing(&self, grant: &WriteGrant) -> Self {
        Self { gate: self.gate.for_writing(grant) }
    }

    /// Returns a client that shares this client's connections and may start shells.
    pub fn for_shell(&self, grant: &ShellGrant) -> Self {
        Self { gate: self.gate.for_shell(grant) }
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
        self.gate.connector().log_in(SshPrompts::Never).await.map_err(|error| EngineError::Ssh {
            endpoint: self.endpoint().to_string(),
            said: error.to_string(),
        })
    }

    /// Returns the transport used to reach the engine.
    pub fn way(&self) -> Way {
        self.gate.connector().way()
    }

    /// Returns the API version in use.
    pub fn api(&self) -> &str {
        self.gate.api()
    }

    /// Returns the cumulative cost of all requests sent so far.
    pub fn cost(&self) -> Cost {
        self.gate.cost()
    }

    /// Sends a GET request. `path` must start with `/` and must not include an API version.
    pub(super) async fn get(
        &self,
        path: &str,
        deadline: Duration,
        limits: Limits,
    ) -> Result<Answer> {
        self.gate.send(Method::GET, path, None, deadline, limits).await
    }

    /// Sends a POST request with a JSON body. The gate rejects the request without a grant.
    pub(super) async fn post(&self, path: &str, body: Bytes, deadline: Duration) -> Result<Bytes> {
        let sent = self.gate.send(Method::POST, path, Some(body), deadline, Limits::WHOLE);
        sent.await?.whole().await
    }

    /// Like [`Engine::post`], but also sends registry credentials.
    pub(super) async fn post_with(
        &self,
        path: &str,
        body: Bytes,
        credentials: Option<&str>,
        deadline: Duration,
    ) -> Result<Bytes> {
        self.gate.post_with(path, body, credentials, deadline).await?.whole().await
    }

    /// Sends a DELETE request. The gate rejects the request without a grant.
    pub(super) async fn delete(&self, path: &str, deadline: Duration) -> Result<()> {
        let sent = self.gate.send(Method::DELETE, path, None, deadline, Limits::WHOLE);
        sent.await?.whole().await.map(drop)
    }
}
