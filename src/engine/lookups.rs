//! Infrequent typed API calls, made with bollard through the same gate as all other requests.
//!
//! bollard only accepts hyper's own response type and reads it without a size limit. The gate
//! therefore reads the response first, enforcing its limits, and replays it over an in-memory pipe.

use std::{
    collections::{BTreeMap, HashMap},
    pin::Pin,
    time::Duration,
};

use bollard::{BollardRequest, ClientVersion, Docker};
use bytes::Bytes;
use http_body_util::Empty;
use hyper::{Method, Request, Response, body::Incoming, client::conn::http1, http::request::Parts};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    client::Engine,
    error::{EngineError, Result},
    gate::{Gate, Limits, strip_api_version},
    lists::percent_encode,
};
use crate::cluster::{Network, NetworkId, Timestamp};

/// Timeout for the response headers of optional lookups.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Engine {
    /// Looks up a network that is missing from the network list. Returns `None` if it does not
    /// exist.
    ///
    /// Services can attach to node-local networks, which the engine does not list.
    ///
    /// # Errors
    /// Returns an error if the network cannot be read.
    pub async fn unlisted_network(&self, id: &NetworkId) -> Result<Option<Network>> {
        let (docker, path) = (self.bollard()?, percent_encode(id.as_str()));
        let network = match self.map_bollard_error(id, docker.inspect_network(&path, None).await) {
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

    /// Converts a bollard error into the gate error that it wraps, or else into a decoding error.
    fn map_bollard_error<T>(
        &self,
        id: &NetworkId,
        result: std::result::Result<T, bollard::errors::Error>,
    ) -> Result<T> {
        result.map_err(|error| {
            if let bollard::errors::Error::IOError { err } = &error
                && let Some(engine_error) =
                    err.get_ref().and_then(|e| e.downcast_ref::<EngineError>())
            {
                return engine_error.clone();
            }
            self.invalid_response(&format!("/networks/{id}"), &error.to_string())
        })
    }

    /// Creates a bollard client that sends its requests through the gate.
    fn bollard(&self) -> Result<Docker> {
        let gate = self.gate.clone();
        let transport = move |request: BollardRequest| {
            let gate = gate.clone();
            let (parts, _) = request.into_parts();
            Box::pin(async move { send_through_gate(&gate, &parts).await.map_err(io_error) })
                as Pin<Box<dyn Future<Output = _> + Send>>
        };
        let version = ClientVersion { major_version: 1, minor_version: 41 };
        // The gate's timeouts are shorter, so bollard's timeout never fires.
        let timeout_secs = Duration::from_secs(60).as_secs();
        Docker::connect_with_custom_transport(
            transport,
            Some("http://docker"),
            timeout_secs,
            &version,
        )
        .map_err(|e| EngineError::Internal {
            endpoint: self.endpoint().to_string(),
            reason: e.to_string(),
        })
    }
}

fn io_error(error: EngineError) -> bollard::errors::Error {
    bollard::errors::Error::IOError { err: std::io::Error::other(error) }
}

/// Sends a bollard request through the gate. Only reads are allowed, so there is no body. The gate
/// adds the API version, which bollard never sends.
async fn send_through_gate(gate: &Gate, request: &Parts) -> Result<Response<Incoming>> {
    let path = request.uri.path_and_query().map_or("/", |path| path.as_str());
    let path = strip_api_version(path);
    if request.method != Method::GET {
        let method = request.method.to_string();
        return Err(EngineError::ReadOnly { method, path: path.into() });
    }
    let response = gate.send(Method::GET, path, None, TIMEOUT, Limits::OPTIONAL).await?;
    let body = response.read_body().await?;
    into_hyper_response(body).await.map_err(|error| EngineError::Internal {
        endpoint: gate.connector().endpoint().to_string(),
        reason: error.to_string(),
    })
}

/// Wraps `body` in a hyper response by replaying it over an in-memory pipe.
async fn into_hyper_response(body: Bytes) -> std::result::Result<Response<Incoming>, hyper::Error> {
    let (client, mut server) = tokio::io::duplex(64 << 10);
    let (mut sender, connection) = http1::handshake(TokioIo::new(client)).await?;
    tokio::spawn(connection);
    tokio::spawn(async move {
        // The request is small enough to arrive in a single read.
        let _ = server.read(&mut [0; 1024]).await;
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
        let _ = server.write_all(head.as_bytes()).await;
        let _ = server.write_all(&body).await;
    });
    sender.send_request(Request::new(Empty::<Bytes>::new())).await
}
