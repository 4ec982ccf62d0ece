//! Runs bollard, the typed Docker client, on top of the gate.
//!
//! bollard builds each request and decodes its response. The gate sends the request, so the
//! allow-list, the grants, the limits and the counters apply as they do to any other request.
//!
//! Use bollard for small responses only. It decodes a whole response in memory, and one unknown
//! enum value fails all of it. Never use it to read an object that is then written back, because it
//! drops unknown fields. Streams don't work, because the gate reads each response to its end first.

use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bollard::{BollardRequest, Docker, errors::Error as BollardError};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Full};
use hyper::{Request, Response, body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use skep_base::text::truncate_message;

use super::{
    client::Engine,
    error::{EngineError, Result},
    gate::{Limits, bare_path, strip_api_version},
};

/// bollard's own timeout. It is longer than any timeout of the gate, so it never fires.
const BOLLARD_TIMEOUT_SECS: u64 = 3_600;

impl Engine {
    /// Makes one bollard call. `timeout` applies to the response headers and `limits` to the body.
    ///
    /// bollard percent-encodes IDs and names, so pass them as they are.
    ///
    /// ```ignore
    /// let inspect = |docker: Docker| async move { docker.inspect_container(id, None).await };
    /// let image = self.call(TIMEOUT, Limits::OPTIONAL, inspect).await?;
    /// ```
    pub(super) async fn call<T, F>(
        &self,
        timeout: Duration,
        limits: Limits,
        call: impl FnOnce(Docker) -> F,
    ) -> Result<T>
    where
        F: Future<Output = std::result::Result<T, BollardError>>,
    {
        // bollard's decoding errors don't name the request, so the transport records it.
        let request_label = Arc::new(OnceLock::new());
        let engine = self.clone();
        let label = Arc::clone(&request_label);
        let transport = move |request: BollardRequest| {
            label.get_or_init(|| {
                format!("{} /{}", request.method(), bare_path(request.uri().path()))
            });
            let engine = engine.clone();
            async move {
                let response = engine.send_for_bollard(request, timeout, limits).await;
                response
                    .map_err(|error| BollardError::IOError { err: std::io::Error::other(error) })
            }
        };
        let docker = Docker::connect_with_custom_transport(
            transport,
            Some("http://docker"),
            BOLLARD_TIMEOUT_SECS,
            bollard::API_DEFAULT_VERSION,
        )
        .map_err(|error| self.internal_error(&error))?;
        call(docker).await.map_err(|error| match (gate_error(&error), request_label.get()) {
            (Some(error), _) => error.clone(),
            (None, Some(request)) => EngineError::NotDocker {
                endpoint: self.endpoint().to_string(),
                reason: format!("{request}: {}", truncate_message(&error.to_string())),
            },
            (None, None) => self.internal_error(&error),
        })
    }

    /// Sends a request that bollard built through the gate, with the negotiated API version.
    async fn send_for_bollard(
        &self,
        request: BollardRequest,
        timeout: Duration,
        limits: Limits,
    ) -> Result<Response<Incoming>> {
        let (head, body) = request.into_parts();
        let path = strip_api_version(head.uri.path_and_query().map_or("/", |path| path.as_str()));
        let body = body.collect().await.map_err(|error| self.internal_error(&error))?.to_bytes();
        let body = Some(body).filter(|body| !body.is_empty());
        let response = self.gate.send(head.method.clone(), path, body, timeout, limits).await?;
        let body = response.read_body().await?;
        into_incoming(body).await.map_err(|error| self.internal_error(&error))
    }

    fn internal_error(&self, error: &impl ToString) -> EngineError {
        EngineError::Internal { endpoint: self.endpoint().to_string(), reason: error.to_string() }
    }
}

/// Returns the gate's error if that is what made a bollard call fail.
fn gate_error(error: &BollardError) -> Option<&EngineError> {
    let BollardError::IOError { err } = error else { return None };
    err.get_ref()?.downcast_ref()
}

/// Converts a checked body into a successful response of the only type that bollard accepts.
///
/// bollard can't be given the engine's own response, because it would read the body without a size
/// limit or a timeout. An [`Incoming`] body can only come from a connection, so this function makes
/// one in memory.
async fn into_incoming(body: Bytes) -> hyper::Result<Response<Incoming>> {
    let (client, server) = tokio::io::duplex(64 << 10);
    let respond = service_fn(move |_| {
        std::future::ready(Ok::<_, Infallible>(Response::new(Full::new(body.clone()))))
    });
    let server =
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(server), respond);
    let (mut sender, client) = hyper::client::conn::http1::handshake(TokioIo::new(client)).await?;
    tokio::spawn(futures_util::future::join(server, client));
    sender.send_request(Request::new(Empty::<Bytes>::new())).await
}

#[cfg(test)]
mod tests {
    use bollard::query_parameters::RemoveImageOptions;

    use super::*;
    use crate::connect::{Connector, Endpoint};

    #[tokio::test]
    async fn write_without_a_grant_is_not_sent() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::new(Connector::new(Endpoint::Unix(dir.path().join("none.sock"))));
        let remove = |docker: Docker| async move {
            docker.remove_image("app", None::<RemoveImageOptions>, None).await
        };
        let result = engine.call(Duration::from_secs(1), Limits::BUFFERED, remove).await;
        assert!(matches!(result, Err(EngineError::ReadOnly { .. })), "{result:?}");
        assert_eq!(engine.cost().requests, 0);
    }
}
