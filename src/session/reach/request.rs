//! Sends one GET request from the manager's host to a published port of the Swarm.
//!
//! The URL's host is never resolved. It only fills in the `Host` header and the TLS server name.

use std::{io, net::SocketAddr, time::Duration};

use bytes::Bytes;
use http_body_util::Empty;
use hyper::{
    Request,
    header::{ACCEPT, CONTENT_LENGTH, HOST, LOCATION, USER_AGENT},
};
use hyper_util::rt::TokioIo;
use rustls::{CertificateError, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::TlsConnector;

use super::Tracer;
use crate::{
    action::plan::host_connection_command,
    cluster::{ConnectResult, ProbeOutput},
    connect::{Connector, Endpoint, TlsFiles, Transport, Tunnel},
    triage::reach::{Destination, Exchange, RequestError, Response, TargetUrl},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) async fn get(
    tracer: &Tracer<'_>,
    destination: Destination<'_>,
    url: &TargetUrl,
) -> Exchange {
    let mut certificate_error = None;
    let exchange = async {
        let address = address_of(tracer, destination)?;
        let mut verifies = url.is_https;
        loop {
            let Tunnel { reader, writer, lifeline: _lifeline } =
                open(tracer.manager, address).await?;
            let response = send(tokio::io::join(reader, writer), url, verifies);
            match timeout(RESPONSE_TIMEOUT, response).await.map_err(|_| RequestError::TimedOut)? {
                Ok(response) => return Ok(response),
                // The handshake has failed, so the request has not been sent yet.
                Err(error) => {
                    match describe_certificate_error(&error, &url.host).filter(|_| verifies) {
                        Some(text) => (certificate_error, verifies) = (Some(text), false),
                        None => return Err(RequestError::Protocol(error.to_string())),
                    }
                }
            }
        }
    };
    let result = exchange.await;
    Exchange { result, certificate_error }
}

fn address_of(
    tracer: &Tracer<'_>,
    destination: Destination<'_>,
) -> Result<SocketAddr, RequestError> {
    let Destination { node, port } = destination;
    if node.is_embedded() {
        return Err(RequestError::NotSent(
            "the simulated Swarm has no network to send a request to".into(),
        ));
    }
    let is_own_host = node.id.as_str() == &*tracer.store.info().manager_id
        && matches!(tracer.manager.endpoint(), Endpoint::Ssh(_) | Endpoint::Unix(_));
    let addresses = node.ip_addresses().filter(|ip| !ip.is_unspecified());
    let address =
        addresses.filter(|ip| is_own_host || !ip.is_loopback()).min_by_key(|ip| ip.is_loopback());
    let no_address = || RequestError::NotSent(format!("{} has no usable address", node.hostname));
    Ok(SocketAddr::new(address.ok_or_else(no_address)?, port))
}

/// Connects to `address`, and tells a closed port from a path that only skep can't use.
async fn open(manager: &Connector, address: SocketAddr) -> Result<Tunnel, RequestError> {
    let error = match timeout(CONNECT_TIMEOUT, manager.open_tunnel(address)).await {
        Ok(Ok(tunnel)) => return Ok(tunnel),
        Ok(Err(error)) => error,
        Err(elapsed) => elapsed.into(),
    };
    let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
    if !matches!(manager.endpoint(), Endpoint::Ssh(_)) {
        return Err(match is_refused && manager.transport() == Transport::Local {
            true => RequestError::Refused,
            false => {
                RequestError::NotSent(format!("this machine can't connect to {address}: {error}"))
            }
        });
    }
    // sshd gives the same response for a closed port as when it does not allow forwarding.
    let output = manager.run_on_host(&host_connection_command(address)).await.ok();
    let output = output.as_deref().and_then(ProbeOutput::parse).unwrap_or_default();
    Err(match output.ports.get(&address.port().into()) {
        Some(ConnectResult::Failed) => RequestError::Refused,
        _ => RequestError::NotSent(format!(
            "the manager's sshd did not forward a connection to {address}"
        )),
    })
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    url: &TargetUrl,
    verifies: bool,
) -> io::Result<Response> {
    if !url.is_https {
        return send_request(stream, url).await;
    }
    let config = TlsFiles { dir: None, verify: verifies }.load().map_err(|_| {
        // Without the system's CAs, no issuer is known.
        io::Error::other(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer))
    })?;
    let name = ServerName::try_from(url.host.clone()).map_err(io::Error::other)?;
    send_request(TlsConnector::from(config).connect(name, stream).await?, url).await
}

/// Sends the request and reads the head of the response. The body is never read.
async fn send_request(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    url: &TargetUrl,
) -> io::Result<Response> {
    let request = Request::get(&url.target)
        .header(HOST, url.authority())
        .header(USER_AGENT, concat!("skep/", env!("CARGO_PKG_VERSION")))
        .header(ACCEPT, "*/*")
        .body(Empty::<Bytes>::new())
        .map_err(io::Error::other)?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
    // Dropping the set closes the connection.
    let mut driver = tokio::task::JoinSet::new();
    driver.spawn(connection);
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    let header = |name| response.headers().get(name)?.to_str().ok();
    Ok(Response {
        status: response.status().as_u16(),
        location: header(LOCATION).filter(|_| response.status().is_redirection()).map(Into::into),
        content_length: header(CONTENT_LENGTH).and_then(|length| length.parse().ok()),
    })
}

fn describe_certificate_error(error: &io::Error, host: &str) -> Option<String> {
    use CertificateError as E;
    let rustls::Error::InvalidCertificate(reason) = error.get_ref()?.downcast_ref()? else {
        return None;
    };
    let problem = match reason {
        E::UnknownIssuer => "is not from a CA that this machine trusts",
        E::Expired | E::ExpiredContext { .. } => "has expired",
        E::NotValidYet | E::NotValidYetContext { .. } => "is not valid yet",
        E::NotValidForName | E::NotValidForNameContext { .. } => "is for another name",
        _ => "is invalid or self-signed",
    };
    Some(format!("the certificate of {host} {problem}"))
}
